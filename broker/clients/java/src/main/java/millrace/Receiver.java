package millrace;

import com.google.gson.JsonObject;
import java.lang.System.Logger.Level;
import java.util.List;
import java.util.UUID;
import millrace.MillraceException.Unavailable;

/** Receives messages for the free slots of a pool, whose monitor also guards this state. */
final class Receiver {
    private static final long POLL_SECONDS_MAX = 20;
    /** Between the starts of two long polls that return nothing. */
    private static final double POLL_INTERVAL = 0.5;
    private static final long RETRY_AFTER_MAX = 30;
    /**
     * A close loses a response that is on its way. A queue with messages answers a poll at once,
     * so a stop gives the poll this long.
     */
    private static final double POLL_AGE_MIN = 1;

    private final Pool pool;
    private final Leases leases;
    private final Pool.Options options;
    private boolean takesAcks;
    private boolean hasEnded;
    /** The thread that waits in a long poll, and since when. */
    private Thread polling;
    private double pollSent;
    /** Names a receive until its response arrives, so that a repetition gets the same messages. */
    private String attempt;
    /** Whether a receive with that name may have leased messages. */
    private boolean mayHoldLeases;
    /** Whether the latest receive found nothing while the worker held nothing. */
    private boolean isDrained;
    private boolean hasLoggedHeldBack;

    Receiver(Pool pool, Leases leases) {
        this.pool = pool;
        this.leases = leases;
        options = pool.options;
    }

    /** Whether a receive leaves soon, so that acks need no request of their own. */
    boolean takesAcks() {
        return takesAcks;
    }

    boolean hasEnded() {
        return hasEnded;
    }

    /** Closes the connection of a long poll. Returns when to call again. */
    double endPoll() {
        if (polling != null) {
            if (Time.now() < pollSent + POLL_AGE_MIN) {
                return pollSent + POLL_AGE_MIN;
            }
            polling.interrupt();
            polling = null;
        }
        return Time.NEVER;
    }

    void run() {
        try {
            receiveUntilStopped();
            recover();
        } catch (InterruptedException | RuntimeException | Error e) {
            pool.fail(e);
        }
        synchronized (pool) {
            hasEnded = true;
            leaveAcks();
        }
    }

    private void receiveUntilStopped() throws InterruptedException {
        int failures = 0;
        while (awaitSlot()) {
            double next;
            try {
                next = receive();
                if (options.untilEmpty() && isDrained && !pool.isStopping()) {
                    stopUnlessReady();
                }
                failures = 0;
            } catch (MillraceException error) {
                if (!error.isTransient) {
                    throw error;
                }
                long asked = error.status == 503 ? 0 : Math.min(error.retryAfter, RETRY_AFTER_MAX);
                next = Time.now() + Math.max(Time.backoff(++failures), asked);
            }
            pauseUntil(next, options.untilEmpty() && failures == 0 && !isDrained);
        }
    }

    /** A rate limit, a pause, {@code max_leased} or a blocked key can hold ready messages back. */
    private void stopUnlessReady() throws InterruptedException {
        if (!leases.hasReady()) {
            pool.stop(options.grace());
        } else if (!hasLoggedHeldBack) {
            hasLoggedHeldBack = true;
            Log.LOGGER.log(Level.INFO,
                "the worker of " + leases.path() + " waits for ready messages that are held back");
        }
    }

    /** Returns false at a stop. */
    private boolean awaitSlot() throws InterruptedException {
        synchronized (pool) {
            takesAcks = true;
            while (!pool.isStopping() && pool.freeSlots() <= 0) {
                pool.await(Time.NEVER);
            }
            if (pool.isStopping()) {
                leaveAcks();
            }
            return !pool.isStopping();
        }
    }

    private void pauseUntil(double time, boolean orIdle) throws InterruptedException {
        synchronized (pool) {
            if (Time.now() < time) {
                leaveAcks();
            }
            while (!pool.isStopping() && Time.now() < time && !(orIdle && pool.isIdle())) {
                pool.await(time);
            }
        }
    }

    private void leaveAcks() {
        takesAcks = false;
        pool.notifyAll();
    }

    /** At a stop, asks what the last receive has leased, until the pool gives up. */
    private void recover() throws InterruptedException {
        var retries = new Retries(Time.NEVER, false);
        try {
            while (mayHoldLeases && !pool.hasEnded()) {
                try {
                    receive();
                } catch (MillraceException error) {
                    retries.after(error);
                }
            }
        } catch (MillraceException error) {
            warnOfLeases(error.getMessage());
        }
    }

    void warnOfLeases(String cause) {
        leases.transport().log.warn(
            "the last receive of " + leases.path() + " may have left messages leased", cause);
    }

    /** Makes one attempt. Returns the earliest time for the next. */
    private double receive() throws InterruptedException {
        var fields = new JsonObject();
        double sent = Time.now();
        List<Job> acks;
        long wait;
        boolean wasIdle;
        synchronized (pool) {
            wasIdle = pool.isIdle();
            fields.addProperty("max", Math.max(pool.freeSlots(), 1));
            acks = pool.takeAcks();
            // Acks are confirmed at once. A poll is short, since leases count from its start.
            wait = !acks.isEmpty() || pool.isStopping() || options.untilEmpty()
                ? 0 : Math.min(options.lease() / 3, POLL_SECONDS_MAX);
            if (wait > 0) {
                polling = Thread.currentThread();
                pollSent = sent;
                leaveAcks();
            }
        }
        fields.addProperty("visibility_seconds", options.lease());
        if (!acks.isEmpty()) {
            fields.add("ack", Json.GSON.toJsonTree(Job.receipts(acks).toArray(String[]::new)));
        }
        // A name costs the acks a commit of their own, so a busy unordered worker goes without.
        if (options.isOrdered() || wait > 0 || mayHoldLeases) {
            attempt = attempt != null ? attempt : UUID.randomUUID().toString();
            fields.addProperty("attempt", attempt);
        }
        if (options.isOrdered()) {
            boolean isSupported = leases.transport().supports("max_per_key");
            fields.addProperty(isSupported ? "max_per_key" : "max", 1);
        }
        try {
            Response response = post(fields, wait);
            List<Message> messages = leases.messages(response);
            // An interrupted poll can come back empty although the leader has leased.
            mayHoldLeases = wait > 0 && messages.isEmpty() && pool.isStopping();
            // After a release, the same name would repeat a receipt.
            attempt = mayHoldLeases ? attempt : null;
            synchronized (pool) {
                takesAcks = !pool.isStopping();
                pool.received(messages, sent, acks, Leases.codes(response.optionalList("failed")));
            }
            isDrained = wasIdle && messages.isEmpty();
            return messages.isEmpty() && acks.isEmpty() ? sent + POLL_INTERVAL : 0;
        } catch (MillraceException error) {
            mayHoldLeases |= fields.has("attempt") && (error.inDoubt || error.status == 503);
            pool.repeatAcks(acks);
            if (fields.has("max_per_key")) {
                if (error.code().equals("conflicting_settings")) {
                    error.detail = "an ordered worker needs a FIFO queue: " + error.detail;
                }
                // The caller repeats the request without the feature, and under the same name.
                error.isTransient |= leases.transport().dropIfUnsupported("max_per_key", error);
            }
            throw error;
        }
    }

    /** Absorbs the interrupt with which {@link #endPoll} ends the request. */
    private Response post(JsonObject fields, long wait) throws InterruptedException {
        try {
            return leases.receive(fields, wait);
        } catch (InterruptedException e) {
            if (pool.hasEnded()) {
                throw e;
            }
            var error = new Unavailable("unreachable", "the stop has ended the poll");
            error.inDoubt = e instanceof Exchange.InterruptedAfterSending;
            throw error;
        } finally {
            synchronized (pool) {
                polling = null;
                Thread.interrupted();
            }
        }
    }
}
