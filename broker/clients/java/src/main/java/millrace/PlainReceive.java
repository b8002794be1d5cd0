package millrace;

import com.google.gson.JsonObject;
import java.util.List;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.TimeUnit;
import millrace.MillraceException.Closed;

/** One call of {@link MessageQueue#receive}. It releases what its caller no longer takes. */
final class PlainReceive {
    /** Lets the broker finish a closed poll before it is asked what that has leased. */
    private static final double POLL_AGE_MIN = 0.5;

    private final Client client;
    private final Leases leases;
    private final JsonObject fields;
    private final long wait;
    private volatile boolean isAbandoned;
    private volatile List<Message> received;
    private boolean mayHoldLeases;
    private double sent;

    PlainReceive(Client client, Leases leases, JsonObject fields, long wait) {
        this.client = client;
        this.leases = leases;
        this.fields = fields;
        this.wait = wait;
    }

    CompletableFuture<List<Message>> start() {
        var retries = new Retries(client.deadline() + wait, false);
        // A receive without a wait has no name to repeat, so its response must be read.
        var future = client.calls.read(() -> receive(retries), wait > 0, wait > 0);
        future.whenComplete((messages, error) -> {
            boolean isOwn = error == null
                ? messages != null && messages == received : error instanceof MillraceException;
            if (!isOwn) {
                abandon();
            }
        });
        return future;
    }

    private synchronized List<Message> receive(Retries retries) throws InterruptedException {
        while (!isAbandoned) {
            try {
                sent = Time.now();
                received = leases.messages(leases.receive(fields, wait));
                return received;
            } catch (Exchange.InterruptedAfterSending e) {
                mayHoldLeases = true;
                throw e;
            } catch (MillraceException error) {
                mayHoldLeases |= wait > 0 && (error.inDoubt || error.status == 503);
                retries.after(error);
            }
        }
        return List.of();
    }

    private void abandon() {
        isAbandoned = true;
        try {
            client.calls.change(this::release, true);
        } catch (Closed e) {
            // The leases run out by themselves.
        }
    }

    /** The monitor makes it wait until {@link #receive} has ended. */
    private synchronized Void release() throws InterruptedException {
        var retries = new Retries(client.deadline(), false);
        while (received == null && mayHoldLeases) {
            TimeUnit.NANOSECONDS.sleep(Time.nanosUntil(sent + POLL_AGE_MIN));
            try {
                received = leases.messages(leases.receive(fields, 0));
            } catch (MillraceException error) {
                retries.after(error);
            }
        }
        if (received != null) {
            List<String> receipts = received.stream().map(Message::receipt).toList();
            leases.settle(Settlement.RELEASE, receipts, retries);
        }
        return null;
    }
}
