package millrace;

import com.google.gson.JsonObject;
import java.time.Duration;
import java.util.Collection;
import java.util.List;
import java.util.Map;
import java.util.Objects;
import java.util.Set;
import java.util.UUID;
import java.util.concurrent.CompletableFuture;
import millrace.MillraceException.LeaseLost;
import millrace.MillraceException.OutcomeUnknown;

/**
 * A queue, from {@link Client#queue}. The methods that take receipts fail with {@link LeaseLost} if
 * leases have ended. Their durations are rounded up to whole seconds. If a worker of this client
 * is handling a message, an ack, nack, reject or release replaces the worker's verdict.
 */
public final class MessageQueue {
    private static final int BATCH_MAX = 100;
    private static final Duration BATCH_WAIT = Duration.ofSeconds(1);

    private final Client client;
    private final String name;
    private final Leases leases;

    MessageQueue(Client client, String name) {
        this.client = client;
        this.name = name;
        leases = new Leases(client.transport, "/v1/queues/" + Request.segment(name),
            client.transport.settings.requestTimeout(), new Health());
    }

    /** The queue's name. */
    public String name() {
        return name;
    }

    /** Like {@link Topic#publish}. */
    public CompletableFuture<Accepted> send(Event event) {
        return client.producer.publish(name, leases.path(), event);
    }

    /** Begins a worker that calls the handler for the messages of this queue. */
    public Worker.Builder worker(Handler handler) {
        Objects.requireNonNull(handler);

        // The span includes the wait for the handler's sends, and their failure.
        Handler owning = message -> OwnCalls.run(message, () -> handler.handle(message));
        BatchHandler traced = messages -> client.tracing.process(name, messages.get(0), owning);
        return new Worker.Builder(client, leases.path(), traced, null);
    }

    /** Like {@link #batchWorker(int, Duration, BatchHandler)}, with 100 messages and a second. */
    public Worker.Builder batchWorker(BatchHandler handler) {
        return batchWorker(BATCH_MAX, BATCH_WAIT, handler);
    }

    /**
     * Begins a worker whose handler takes up to {@code max} messages, from 1 to 1,000. A batch
     * starts when it is full, or {@code wait} after its first message. On a FIFO queue it is
     * {@link Worker.Builder#ordered} by default.
     */
    public Worker.Builder batchWorker(int max, Duration wait, BatchHandler handler) {
        Objects.requireNonNull(handler);
        if (max < 1 || max > Leases.RECEIPTS_MAX) {
            throw new IllegalArgumentException("a batch must have from 1 to 1000 messages");
        }

        var batching = new Worker.Batching(max, Time.seconds(wait, "wait"));
        BatchHandler owning =
            messages -> OwnCalls.run(messages.get(0), () -> handler.handle(messages));
        return new Worker.Builder(client, leases.path(), owning, batching);
    }

    /** Like {@link #receive(int, Duration, Duration)}, with the queue's own lease time. */
    public CompletableFuture<List<Message>> receive(int max, Duration wait) {
        return receive(max, wait, null);
    }

    /**
     * Leases up to {@code max} messages, waiting up to {@code wait} for the first. Nothing extends
     * these leases. Cancelling the future ends the wait, and releases what was on its way.
     */
    public CompletableFuture<List<Message>> receive(int max, Duration wait, Duration lease) {
        long seconds = Time.whole(wait, "wait");
        var fields = new JsonObject();
        fields.addProperty("max", max);
        fields.addProperty("visibility_seconds", Time.whole(lease, "lease"));
        if (!wait.isZero()) {
            fields.addProperty("attempt", UUID.randomUUID().toString());
        }
        return new PlainReceive(client, leases, fields, seconds).start();
    }

    /** Deletes the messages. */
    public CompletableFuture<Void> ack(Collection<String> receipts) {
        // A handler's ack must not overtake the sends that it began.
        Throwable failedSend = OwnCalls.awaitSends();
        if (failedSend != null) {
            return CompletableFuture.failedFuture(failedSend);
        }
        return settle(Settlement.ACK, receipts);
    }

    /** Returns the messages after the queue's {@code retry_seconds}. */
    public CompletableFuture<Void> nack(Collection<String> receipts) {
        return nack(receipts, null, null);
    }

    /** Returns the messages after a delay. The delay and the reason may be null. */
    public CompletableFuture<Void> nack(
            Collection<String> receipts, Duration delay, String reason) {
        return settle(Settlement.nack(Time.whole(delay, "delay"), reason), receipts);
    }

    /** Dead-letters the messages, or deletes them if the queue cannot. The reason may be null. */
    public CompletableFuture<Void> reject(Collection<String> receipts, String reason) {
        return settle(Settlement.reject(reason), receipts);
    }

    /** Makes the leases end this long from now. */
    public CompletableFuture<Void> extend(Collection<String> receipts, Duration lease) {
        return settle(Settlement.extend(Time.whole(lease, "lease")), receipts);
    }

    /** Returns messages that were not tried, so that their receive does not count. */
    public CompletableFuture<Void> release(Collection<String> receipts) {
        return settle(Settlement.RELEASE, receipts);
    }

    private CompletableFuture<Void> settle(Settlement how, Collection<String> receipts) {
        List<String> copy = List.copyOf(receipts);
        if (how.isVerdict()) {
            client.announceVerdict(leases.path(), how, copy);
        }

        var retries = new Retries(client.deadline(), true);
        Result<Void> result = client.calls.change(() -> {
            Map<String, String> lost = leases.settle(how, copy, retries);
            if (lost.isEmpty()) {
                return null;
            }
            var error = new LeaseLost(
                lost.values().iterator().next(), lost.keySet().toArray(String[]::new));
            // An attempt without a response may be what ended the leases.
            boolean isUnknown = retries.inDoubt && !Set.of("ack", "extend").contains(how.verb());
            throw isUnknown ? new OutcomeUnknown(error) : error;
        }, false);
        return result.handOver(false);
    }
}
