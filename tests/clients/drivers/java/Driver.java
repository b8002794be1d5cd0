import com.google.gson.Gson;
import com.google.gson.JsonArray;
import com.google.gson.JsonElement;
import com.google.gson.JsonObject;
import com.google.gson.JsonParser;
import com.google.gson.JsonPrimitive;
import java.io.BufferedReader;
import java.io.IOException;
import java.io.InputStreamReader;
import java.nio.charset.StandardCharsets;
import java.nio.file.Files;
import java.nio.file.Path;
import java.time.Duration;
import java.util.Base64;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.concurrent.BlockingQueue;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CompletionException;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.Executor;
import java.util.concurrent.LinkedBlockingQueue;
import java.util.concurrent.atomic.AtomicInteger;
import millrace.Accepted;
import millrace.Client;
import millrace.Event;
import millrace.Message;
import millrace.MessageQueue;
import millrace.MillraceException;
import millrace.RejectException;
import millrace.Report;
import millrace.Request;
import millrace.Response;
import millrace.RetryException;
import millrace.Worker;

/** Drives the Java library for the conformance suite. ../../README.md has the protocol. */
public final class Driver {
    private static final Gson GSON = new Gson();
    private static final Executor OWN_THREAD = task -> new Thread(task).start();

    private final AtomicInteger numbers = new AtomicInteger();
    private final Map<Integer, BlockingQueue<Fields>> calls = new ConcurrentHashMap<>();
    private Client client;
    private Worker worker;

    private record Fields(JsonObject json) {
        Optional<JsonElement> get(String name) {
            return Optional.ofNullable(json.get(name)).filter(it -> !it.isJsonNull());
        }

        Optional<String> text(String name) {
            return get(name).map(JsonElement::getAsString);
        }

        Optional<Integer> number(String name) {
            return get(name).map(JsonElement::getAsInt);
        }

        Optional<Boolean> flag(String name) {
            return get(name).map(JsonElement::getAsBoolean);
        }

        Optional<Duration> time(String name) {
            return number(name).map(Duration::ofSeconds);
        }

        Optional<List<String>> list(String name) {
            return get(name).map(it -> List.of(GSON.fromJson(it, String[].class)));
        }

        String orNull(String name) {
            return text(name).orElse(null);
        }
    }

    public static void main(String[] args) throws IOException {
        var driver = new Driver();
        var input = new BufferedReader(new InputStreamReader(System.in, StandardCharsets.UTF_8));
        for (String line = input.readLine(); line != null; line = input.readLine()) {
            driver.obey(JsonParser.parseString(line).getAsJsonObject());
        }
        System.exit(0);
    }

    private static synchronized void emit(Object... pairs) {
        System.out.writeBytes((object(pairs) + "\n").getBytes(StandardCharsets.UTF_8));
        System.out.flush();
    }

    private static JsonObject object(Object... pairs) {
        var object = new JsonObject();
        for (int at = 0; at < pairs.length; at += 2) {
            Object value = pairs[at + 1];
            object.add((String) pairs[at],
                value instanceof JsonElement json ? json : GSON.toJsonTree(value));
        }
        return object;
    }

    /** Returns a future that completes after the reply. */
    CompletableFuture<?> obey(JsonObject json) {
        var command = new Fields(json);
        CompletableFuture<?> result;
        try {
            result = begin(command);
        } catch (MillraceException | IllegalArgumentException e) {
            result = CompletableFuture.failedFuture(e);
        }
        int ref = command.number("ref").orElseThrow();
        return result.whenComplete((value, error) -> {
            if (error == null) {
                emit("ref", ref, "ok", value);
            } else {
                Throwable cause = error instanceof CompletionException ? error.getCause() : error;
                emit("ref", ref, "error", show(cause));
            }
        });
    }

    private CompletableFuture<?> begin(Fields it) {
        switch (it.orNull("op")) {
            case "connect" -> connect(it);
            case "stop" -> it.time("grace").ifPresentOrElse(worker::stop, worker::stop);
            case "finish" -> orders(it.number("call").orElseThrow()).add(it);
            case "pause" -> worker.pause();
            case "resume" -> worker.resume();
            case "ping" -> { }
            default -> {
                return call(it);
            }
        }
        return CompletableFuture.completedFuture(null);
    }

    private CompletableFuture<?> call(Fields it) {
        MessageQueue queue = it.text("queue").map(client::queue).orElse(null);
        Duration lease = it.time("lease").orElse(null);
        Client current = client;
        return switch (it.orNull("op")) {
            case "publish" -> publish(it).thenApply(Driver::show);
            case "flush" -> CompletableFuture.supplyAsync(() -> flush(current, it), OWN_THREAD);
            case "close" -> CompletableFuture.supplyAsync(() -> close(current, it), OWN_THREAD);
            case "status" -> CompletableFuture.completedFuture(object("running", worker.isRunning(),
                "connected", worker.isConnected(), "paused", worker.isPaused()));
            case "counts" -> CompletableFuture.completedFuture(show(worker.counts()));
            case "work" -> work(queue, it);
            case "receive" -> queue
                .receive(it.number("max").orElseThrow(), it.time("wait").orElseThrow(), lease)
                .thenApply(messages -> messages.stream().map(Driver::show).toArray());
            case "ack", "nack", "reject", "extend", "release" -> settle(queue, it);
            case "request" -> request(it);
            default -> throw new IllegalStateException("unknown command " + it);
        };
    }

    private void connect(Fields it) {
        Client.Builder builder = Client.builder();
        it.list("urls").ifPresent(builder::urls);
        it.text("token").ifPresent(builder::token);
        it.text("token_file").ifPresent(f -> builder.token(() -> Files.readString(Path.of(f))));
        it.text("ca").map(Path::of).ifPresent(builder::ca);
        it.text("cert").map(Path::of).ifPresent(builder::cert);
        it.text("key").map(Path::of).ifPresent(builder::key);
        it.time("timeout").ifPresent(builder::timeout);
        it.time("request_timeout").ifPresent(builder::requestTimeout);
        it.number("buffer_bytes").ifPresent(builder::bufferBytes);
        it.flag("follow_leader").ifPresent(builder::followLeader);
        client = builder.build();
    }

    private static JsonObject flush(Client client, Fields it) {
        try {
            if (it.time("limit").isPresent()) {
                return show(client.flush(it.time("limit").get()));
            }
            client.flush();
            return null;
        } catch (InterruptedException e) {
            throw new IllegalStateException(e);
        }
    }

    private static JsonObject close(Client client, Fields it) {
        if (it.time("limit").isPresent()) {
            return show(client.close(it.time("limit").get()));
        }
        client.close();
        return null;
    }

    private CompletableFuture<?> request(Fields it) {
        Request.Builder builder = Request.builder(it.orNull("method"), it.orNull("path"));
        it.get("body").ifPresent(builder::json);
        it.flag("idempotent").ifPresent(builder::idempotent);
        it.time("wait").ifPresent(builder::waitTime);
        it.text("header").map(line -> line.split(": "))
            .ifPresent(parts -> builder.header(parts[0], parts[1]));
        return client.request(builder.build()).thenApply(Response::json);
    }

    private CompletableFuture<?> work(MessageQueue queue, Fields it) {
        Duration batchWait = it.time("batch_wait").orElse(Duration.ofSeconds(1));
        Worker.Builder builder = it.number("batch_max")
            .map(max -> queue.batchWorker(max, batchWait, messages -> handleBatch(queue, messages)))
            .orElseGet(() -> queue.worker(message -> handle(queue, message)));

        it.number("concurrency").ifPresent(builder::concurrency);
        it.flag("ordered").ifPresent(builder::ordered);
        it.time("lease").ifPresent(builder::lease);
        it.time("handler_timeout").ifPresent(builder::handlerTimeout);
        it.time("grace").ifPresent(builder::grace);
        it.flag("until_empty").ifPresent(builder::untilEmpty);
        it.flag("slow_down").ifPresent(builder::slowDown);
        it.flag("narrow").ifPresent(builder::narrow);
        if (it.flag("on_error").orElse(false)) {
            builder.onError(
                (error, message) -> emit("failure", error.getMessage(), "id", message.id()));
        }
        worker = builder.start();
        return worker.ended();
    }

    private BlockingQueue<Fields> orders(int call) {
        return calls.computeIfAbsent(call, number -> new LinkedBlockingQueue<>());
    }

    private void handle(MessageQueue queue, Message message) throws IOException {
        int number = numbers.incrementAndGet();
        emit("call", number, "message", show(message));
        finish(queue, List.of(message), awaitOrder(number, message));
    }

    private void handleBatch(MessageQueue queue, List<Message> messages) throws IOException {
        int number = numbers.incrementAndGet();
        emit("call", number, "messages", messages.stream().map(Driver::show).toArray());
        finish(queue, messages, awaitOrder(number, messages.get(0)));
    }

    private Fields awaitOrder(int number, Message message) {
        while (true) {
            try {
                Fields order = orders(number).take();
                calls.remove(number);
                return order;
            } catch (InterruptedException e) {
                if (message.isCancelled()) {
                    emit("cancelled", number);
                }
            }
        }
    }

    private void finish(MessageQueue queue, List<Message> messages, Fields order)
            throws IOException {
        for (JsonElement step : order.get("steps").orElse(new JsonArray()).getAsJsonArray()) {
            takeStep(queue, new Fields(step.getAsJsonObject()));
        }

        String reason = order.orNull("reason");
        RuntimeException verdict = switch (order.orNull("outcome")) {
            case "fail" -> throw new IOException(reason);
            case "retry" -> new RetryException(reason, order.time("delay").orElse(null));
            case "reject" -> rejection(reason, order.orNull("names"), messages);
            default -> null;
        };
        if (verdict != null) {
            throw order.flag("wrapped").orElse(false) ? new CompletionException(verdict) : verdict;
        }
    }

    private static RejectException rejection(String reason, String id, List<Message> messages) {
        return messages.stream().filter(message -> message.id().equals(id)).findFirst()
            .map(named -> new RejectException(reason, named))
            .orElseGet(() -> new RejectException(reason));
    }

    private void takeStep(MessageQueue queue, Fields step) {
        if (!step.orNull("op").equals("publish")) {
            settle(queue, step);
            return;
        }

        CompletableFuture<Accepted> result = publish(step);
        if (step.flag("look").orElse(false)) {
            try {
                result.join();
            } catch (CompletionException e) {
                // The handler has seen the failure, and goes on.
            }
        }
    }

    private CompletableFuture<Accepted> publish(Fields command) {
        Event event = event(command);
        return command.text("queue").map(name -> client.queue(name).send(event))
            .orElseGet(() -> client.topic(command.orNull("topic")).publish(event));
    }

    private static CompletableFuture<Void> settle(MessageQueue queue, Fields command) {
        List<String> receipts = command.list("receipts").orElseThrow();
        String reason = command.orNull("reason");
        return switch (command.orNull("op")) {
            case "ack" -> queue.ack(receipts);
            case "nack" -> queue.nack(receipts, command.time("delay").orElse(null), reason);
            case "reject" -> queue.reject(receipts, reason);
            case "extend" -> queue.extend(receipts, command.time("lease").orElseThrow());
            case "release" -> queue.release(receipts);
            default -> throw new IllegalStateException("unknown command " + command);
        };
    }

    private static Event event(Fields command) {
        var it = new Fields(command.json().getAsJsonObject("event"));
        Event.Builder builder = it.text("json").map(Event::rawJson)
            .or(() -> it.text("text").map(Event::text))
            .or(() -> it.text("base64").map(text -> Event.bytes(Base64.getDecoder().decode(text))))
            .orElseGet(Event::empty)
            .id(it.orNull("id")).type(it.orNull("type")).source(it.orNull("source"))
            .subject(it.orNull("subject")).key(it.orNull("key"))
            .contentType(it.orNull("content_type"))
            .trace(it.orNull("traceparent"), it.orNull("tracestate"));
        it.time("delay").ifPresent(builder::delay);
        for (var entry : it.get("extensions").orElse(object()).getAsJsonObject().entrySet()) {
            JsonPrimitive value = entry.getValue().getAsJsonPrimitive();
            if (value.isBoolean()) {
                builder.extension(entry.getKey(), value.getAsBoolean());
            } else if (value.isNumber()) {
                builder.extension(entry.getKey(), value.getAsInt());
            } else {
                builder.extension(entry.getKey(), value.getAsString());
            }
        }
        return builder.build();
    }

    private static JsonObject show(Worker.Counts counts) {
        return object("acks", counts.acks(), "nacks", counts.nacks(), "rejects", counts.rejects());
    }

    private static JsonObject show(Report it) {
        return object("failed", it.failed(), "pending", it.pending());
    }

    private static JsonObject show(Accepted it) {
        return object("id", it.id(), "sequence", it.sequence(), "duplicate", it.duplicate(),
            "deliveries", it.deliveries().isPresent() ? it.deliveries().getAsInt() : null);
    }

    private static JsonObject show(Message it) {
        JsonObject shown = object("id", it.id(), "type", it.type(), "source", it.source(),
            "subject", it.subject().orElse(null), "key", it.key().orElse(null),
            "content_type", it.contentType().orElse(null),
            "traceparent", it.attribute("traceparent").orElse(null),
            "tracestate", it.attribute("tracestate").orElse(null), "attributes", it.event(),
            "receipt", it.receipt(), "sequence", it.sequence(), "receive_count", it.receiveCount());
        if (it.event().has("data_base64")) {
            shown.addProperty("base64", Base64.getEncoder().encodeToString(it.bytes()));
        } else if (!it.data().isJsonNull()) {
            boolean isJson = it.contentType().orElse("/json").matches("[^;]*[/+]json(;.*)?");
            shown.addProperty(isJson ? "json" : "text", it.text());
        }
        return shown;
    }

    private static JsonObject show(Throwable error) {
        if (error instanceof MillraceException it) {
            return object("kind", it.getClass().getSimpleName(), "text", it.getMessage(),
                "code", it.code(), "request_id", it.requestId().orElse(null),
                "pointer", it.pointer().orElse(null),
                "status", it.status().isPresent() ? it.status().getAsInt() : null);
        }
        String kind = error instanceof IllegalArgumentException ? "InvalidArgument" : "Unexpected";
        return object("kind", kind, "text", error.toString());
    }
}
