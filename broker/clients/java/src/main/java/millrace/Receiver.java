package millrace;

import com.google.gson.JsonObject;
import java.lang.System.Logger.Level;
import java.util.List;
import java.util.UUID;
import millrace.MillraceException.Unavailable;
import millrace.Pool.Order;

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
    /** How the broker refuses {@code max_per_key} on a standard queue. */
    private static final String NOT_FIFO = "conflicting_settings";

    /** A slowed worker asks for {@code ONE} message, or for the {@code UNTRIED} ones. */
    private enum Demand { ANY, ONE, UNTRIED }

    /** What a receive asks for and carries, and the pool's state when it was sent. */
    private record Plan(
        double sent, Demand demand, int max, long waitSeconds, List<Job> acks, boolean wasIdle) { }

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
    /** Whether the latest receive asked for untried messages, and found none. */
    private boolean hasFoundNoUntried;
    private boolean hasLoggedHeldBack;
    private boolean hasWarnedOfOrder;

    Receiver(Pool pool, Leases leases) {
        this.pool = pool;
        this.leases = leases;
        options = pool.options;
    }

    /** Whether a receive leaves soon, so that acks need no request of their own. */
    boolean takesAcks() {
        return takesAcks && !pool.isPaused();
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
        for (Plan plan = awaitTurn(); plan != null; plan = awaitTurn()) {
            double next;
            try {
                next = receive(plan);
                boolean isActive = !pool.isStopping() && !pool.isPaused();
                if (options.untilEmpty() && isDrained && isActive) {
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
            Log.write(Level.INFO,
                "the worker of " + leases.path() + " waits for ready messages that are held back");
        }
    }

    /** Waits until a receive may leave. Returns null at a stop. */
    private Plan awaitTurn() throws InterruptedException {
        synchronized (pool) {
            awaitRoom();

            // A slowed worker takes all untried messages, and between them one other after a pause.
            boolean isPassing = pool.pace.wantsUntried() && leases.transport().supports("untried");
            boolean asksForUntried = isPassing && !hasFoundNoUntried;
            hasFoundNoUntried = false;
            if (pool.pace.isSlow() && !asksForUntried) {
                pauseWhileSlow(pool.pace.nextPause(isPassing));
                awaitRoom();
            }

            if (pool.isStopping()) {
                leaveAcks();
                return null;
            }
            return plan(asksForUntried ? Demand.UNTRIED : usualDemand());
        }
    }

    private Demand usualDemand() {
        synchronized (pool) {
            return pool.pace.isSlow() ? Demand.ONE : Demand.ANY;
        }
    }

    private void pauseWhileSlow(double seconds) throws InterruptedException {
        double pauseEnds = Time.now() + seconds;
        leaveAcks();
        while (!pool.isStopping() && pool.pace.isSlow() && Time.now() < pauseEnds) {
            pool.await(pauseEnds);
        }
    }

    private void awaitRoom() throws InterruptedException {
        takesAcks = true;
        while (!pool.isStopping() && (pool.isPaused() || pool.room() == 0)) {
            pool.await(Time.NEVER);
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
                    receive(plan(usualDemand()));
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
    private double receive(Plan plan) throws InterruptedException {
        JsonObject fields = fields(plan);
        try {
            return take(plan, post(fields, plan.waitSeconds));
        } catch (MillraceException error) {
            mayHoldLeases |= fields.has("attempt") && (error.inDoubt || error.status == 503);
            pool.settler.repeatAcks(plan.acks);
            if (fields.has("untried") && leases.transport().dropIfUnsupported("untried", error)) {
                Log.write(Level.WARNING,
                    leases.path() + ": this broker cannot let good messages pass failing ones");
                return 0;
            }
            if (!fields.has("max_per_key")) {
                throw error;
            }

            if (error.code().equals(NOT_FIFO)) {
                if (options.order() == Order.AS_QUEUE) {
                    pool.isOrdered = false;
                    return 0;
                }
                error.detail = "an ordered worker needs a FIFO queue: " + error.detail;
            }
            // The caller repeats the request without the feature, and under the same name.
            error.isTransient |= leases.transport().dropIfUnsupported("max_per_key", error);
            throw error;
        }
    }

    private Plan plan(Demand demand) {
        synchronized (pool) {
            double now = Time.now();
            int max = demand == Demand.ONE ? 1 : Math.max(pool.room(), 1);
            List<Job> acks = pool.settler.takeAcks();

            // Acks are confirmed at once.
            boolean isPrompt = options.untilEmpty() || demand == Demand.UNTRIED;
            boolean mayWait = acks.isEmpty() && !pool.isStopping() && !isPrompt;
            long wait = mayWait ? pollSeconds(now) : 0;
            if (wait > 0) {
                polling = Thread.currentThread();
                pollSent = now;
                leaveAcks();
            }
            return new Plan(now, demand, max, wait, acks, pool.isIdle());
        }
    }

    /** A poll is short, since leases count from its start, and ends with the batch it fills. */
    private long pollSeconds(double now) {
        double untilStart = pool.filling(now).map(batch -> batch.since - now).orElse(Time.NEVER);
        long longest = Math.min(options.lease() / 3, POLL_SECONDS_MAX);
        return Math.min(longest, (long) Math.ceil(untilStart));
    }

    private JsonObject fields(Plan plan) {
        var fields = new JsonObject();
        fields.addProperty("max", plan.max);
        fields.addProperty("visibility_seconds", options.lease());
        if (plan.demand == Demand.UNTRIED) {
            fields.addProperty("untried", true);
        }
        if (!plan.acks.isEmpty()) {
            fields.add("ack", Json.GSON.toJsonTree(Job.receipts(plan.acks).toArray(String[]::new)));
        }

        // A name costs the acks a commit of their own, so a busy unordered worker goes without.
        if (pool.isOrdered || plan.waitSeconds > 0 || mayHoldLeases) {
            attempt = attempt != null ? attempt : UUID.randomUUID().toString();
            fields.addProperty("attempt", attempt);
        }

        if (pool.isOrdered && leases.transport().supports("max_per_key")) {
            fields.addProperty("max_per_key", options.batchMax());
        } else if (pool.isOrdered) {
            fields.addProperty("max", 1);
        }
        return fields;
    }

    /** Gives the messages to the pool. Returns the earliest time for the next receive. */
    private double take(Plan plan, Response response) {
        List<Message> messages = leases.messages(response);
        warnOfLostOrder(response);

        // An interrupted poll can come back empty although the leader has leased.
        mayHoldLeases = plan.waitSeconds > 0 && messages.isEmpty() && pool.isStopping();
        // After a release, the same name would repeat a receipt.
        attempt = mayHoldLeases ? attempt : null;

        synchronized (pool) {
            takesAcks = !pool.isStopping();
            pool.settler.confirmAcks(plan.acks, Leases.codes(response.optionalList("failed")));
            if (plan.demand == Demand.ONE) {
                // Its message is a batch by itself, so that a failure costs one attempt.
                pool.stopFilling();
            }
            pool.add(messages, plan.sent);
            if (plan.demand != Demand.ANY || options.untilEmpty() && messages.isEmpty()) {
                pool.stopFilling();
            }
        }

        // A queue without untried messages may still have others.
        if (plan.demand == Demand.UNTRIED) {
            hasFoundNoUntried = messages.isEmpty();
            isDrained = false;
            return 0;
        }
        isDrained = plan.wasIdle && messages.isEmpty();
        return messages.isEmpty() && plan.acks.isEmpty() ? plan.sent + POLL_INTERVAL : 0;
    }

    private void warnOfLostOrder(Response response) {
        if (options.order() != Order.UNSTATED || options.concurrency() == 1 || hasWarnedOfOrder) {
            return;
        }
        if (response.headers().allValues("millrace-queue-kind").contains("fifo")) {
            hasWarnedOfOrder = true;
            Log.write(Level.WARNING, leases.path() + " is a FIFO queue, but its worker handles "
                + "messages of one key at the same time; set ordered(true) to keep their order, "
                + "or ordered(false) if none is intended");
        }
    }

    /** Absorbs the interrupt with which {@link #endPoll} ends the request. */
    private Response post(JsonObject fields, long wait) throws InterruptedException {
        boolean asksForKind = options.order() == Order.AS_QUEUE && pool.isOrdered;
        try {
            return leases.receive(fields, wait, asksForKind ? NOT_FIFO : null);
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
