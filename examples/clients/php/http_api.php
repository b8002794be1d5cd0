<?php
// Publishes, sends and receives orders with the HTTP API. Nothing but PHP is needed.
// Unlike the client libraries, it has no retries, idempotency keys or lease extension.

declare(strict_types=1);

/** Asks the broker, and gives what it answers. */
function call(string $method, string $path, array $body): array
{
    $headers = ['Content-Type: application/json'];
    if ($token = getenv('MILLRACE_TOKEN')) {
        $headers[] = "Authorization: Bearer $token";
    }
    $request = ['method' => $method, 'header' => $headers, 'content' => json_encode((object) $body), 'ignore_errors' => true];
    $server = getenv('MILLRACE_SERVER') ?: 'http://127.0.0.1:7440';
    $answer = file_get_contents($server . $path, false, stream_context_create(['http' => $request]));
    $said = json_decode($answer, true, flags: JSON_THROW_ON_ERROR);
    if (isset($said['code'])) {
        throw new RuntimeException("{$said['code']}: {$said['detail']}");
    }
    return $said;
}

// The queue gets all events of the topic.
call('PUT', '/v1/queues/orders-php', ['visibility_seconds' => 30]);
call('PUT', '/v1/topics/shop-php', []);
call('PUT', '/v1/topics/shop-php/subscriptions/orders', ['to' => ['queue' => 'orders-php']]);

call('POST', '/v1/topics/shop-php/messages', ['sku' => 'a-1', 'count' => 3]);
call('POST', '/v1/queues/orders-php/messages', ['sku' => 'b-2', 'count' => 1]);

// Each receive acknowledges the previous messages, and waits up to a second for more.
$receipts = [];
do {
    $wanted = ['ack' => $receipts, 'max' => 10, 'wait_seconds' => 1];
    $messages = call('POST', '/v1/queues/orders-php/receive', $wanted)['messages'];
    foreach ($messages as $message) {
        echo 'received ', json_encode($message['event']['data']), "\n";
    }
    $receipts = array_column($messages, 'receipt');
} while ($receipts);
