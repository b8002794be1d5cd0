package millrace;

import java.time.Duration;
import java.util.Objects;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ExecutionException;
import java.util.function.BiConsumer;
import millrace.Pool.Order;

/** Calls a handler for the messages of a queue, and extends their leases meanwhile. */
public final class Worker implements AutoCloseable {
    final Pool pool;
    final Client client;
    final Result<Void> end;

    /** A worker's verdicts so far, whether or not the broker has confirmed them. */
    public record Counts(long acks, long nacks, long rejects) { }

    record Batching(int max, double waitSeconds) { }

    private Worker(Client client, Pool pool) {
        this.pool = pool;
        this.client = client;
        end = new Result<>(client.calls, Result.Kind.CHANGE);
    }

    /** Whether it has not ended yet. This suits a liveness check. */
    public boolean isRunning() {
        return !pool.hasEnded();
    }

    /**
     * Whether it is running, and the broker served its latest request: a readiness check. It is
     * also true while the first long poll waits.
     */
    public boolean isConnected() {
        return isRunning() && pool.leases.health().isConnected();
    }

    /** Its verdicts, including those that its handlers gave themselves. Also after its end. */
    public Counts counts() {
        return pool.counts();
    }

    /** Starts no further call, and releases the messages that wait. Running calls go on. */
    public void pause() {
        pool.setPaused(true);
    }

    /** Ends a {@link #pause}. */
    public void resume() {
        pool.setPaused(false);
    }

    /** Whether {@link #pause} was called, and {@link #resume} not since. */
    public boolean isPaused() {
        return pool.isPaused();
    }

    /** Like {@link #stop(Duration)}, with the builder's grace period. */
    public void stop() {
        pool.stop(pool.options.grace());
    }

    /** Stops receiving, and cancels the handlers that still run after the grace. Does not wait. */
    public void stop(Duration grace) {
        pool.stop(Time.seconds(grace, "grace"));
    }

    /** Completes when the worker has stopped, and fails if a permanent error was the cause. */
    public CompletableFuture<Void> ended() {
        return end.future;
    }

    /** Waits until the worker has stopped, and throws the permanent error that caused it. */
    public void await() throws InterruptedException {
        try {
            end.get();
        } catch (ExecutionException e) {
            throw e.getCause() instanceof RuntimeException cause
                ? cause : new IllegalStateException(e.getCause());
        }
    }

    /** Stops the worker, and waits until its messages are settled. */
    @Override
    public void close() {
        pool.refuseHandler();
        stop();
        end.join();
    }

    /** The options of a worker, from {@link MessageQueue#worker} or {@code batchWorker}. */
    public static final class Builder {
        private final Client client;
        private final String path;
        private final BatchHandler handler;
        private final boolean takesBatches;
        private final Batching batching;
        private int concurrency = 1;
        private Order order;
        private long lease = 30;
        private double handlerTimeout = 3600;
        private double grace = 20;
        private boolean untilEmpty;
        private boolean slowDown = true;
        private boolean narrow = true;
        private BiConsumer<Throwable, Message> onError;

        Builder(Client client, String path, BatchHandler handler, Batching batching) {
            this.client = client;
            this.path = path;
            this.handler = handler;
            takesBatches = batching != null;
            this.batching = takesBatches ? batching : new Batching(1, 0);
            order = takesBatches ? Order.AS_QUEUE : Order.UNSTATED;
        }

        /** Handlers at a time, each on its own thread: from 1, the default, to 1,000. */
        public Builder concurrency(int value) {
            if (value < 1 || value > 1000) {
                throw new IllegalArgumentException("concurrency must be from 1 to 1000");
            }
            concurrency = value;
            return this;
        }

        /**
         * One call for a key at a time, which needs a FIFO queue. False says that no order is
         * intended. Without either, a batch worker follows the queue's kind, and another worker
         * keeps no order, and warns if that breaks the order of a FIFO queue.
         */
        public Builder ordered(boolean value) {
            order = value ? Order.BY_KEY : Order.NONE;
            return this;
        }

        /** Replaces the queue's {@code visibility_seconds}: from 3 s to 12 h, by default 30 s. */
        public Builder lease(Duration value) {
            long seconds = Time.whole(value, "lease");
            if (seconds < 3 || seconds > 43_200) {
                throw new IllegalArgumentException("lease must be from 3 seconds to 12 hours");
            }
            lease = seconds;
            return this;
        }

        /** A handler is then cancelled, and its message nacked. By default an hour. */
        public Builder handlerTimeout(Duration value) {
            handlerTimeout = Time.positive(value, "handlerTimeout");
            return this;
        }

        /** After a stop, handlers are then cancelled, and their messages released: 20 s. */
        public Builder grace(Duration value) {
            grace = Time.seconds(value, "grace");
            return this;
        }

        /**
         * Works only until no message is ready: false. It waits for ready messages that the queue
         * holds back, but not for delayed ones or those of other consumers. If it may not read the
         * queue's counters, it ends once it holds no message and receives none.
         */
        public Builder untilEmpty(boolean value) {
            untilEmpty = value;
            return this;
        }

        /**
         * Slows down after 10 failed messages in a row, until a call succeeds, so that an outage
         * does not use up the attempts of a whole queue: true. After at most 30 s, messages that
         * were never tried pass the failing ones at full speed.
         */
        public Builder slowDown(boolean value) {
            slowDown = value;
            return this;
        }

        /**
         * Hands a failed batch over again in halves, until its bad messages are alone: true. If
         * false, an error, or a rejection that names no message, applies to the whole batch.
         */
        public Builder narrow(boolean value) {
            narrow = value;
            return this;
        }

        /**
         * Takes each error of the handler instead of the log, on the handler's thread and before
         * the nack. A retry, a reject and the outcome of a cancelled handler are no errors. For a
         * batch, it is called with each message that the error fails, and not if the batch is
         * {@link #narrow narrowed down} instead.
         */
        public Builder onError(BiConsumer<Throwable, Message> hook) {
            onError = Objects.requireNonNull(hook);
            return this;
        }

        /** Starts a worker in the background. It keeps the JVM running until it is stopped. */
        public Worker start() {
            // A frozen node must leave time to try the others before a lease ends.
            double limit = Math.min(client.transport.settings.requestTimeout(), lease / 6.0);
            var leases = new Leases(client.transport, path, limit, new Health());
            var options = new Pool.Options(concurrency, order, lease, handlerTimeout, grace,
                untilEmpty, slowDown, batching.max, batching.waitSeconds, narrow);
            var pool = new Pool(leases, options, new Invoker(path, handler, takesBatches, onError));

            var worker = new Worker(client, pool);
            client.start(worker);
            return worker;
        }

        /**
         * Works until the JVM shuts down, as on SIGINT or SIGTERM. The shutdown stops all workers
         * of the process together, waits for them, and flushes their clients. Throws a permanent
         * error. An interrupt stops this worker without grace.
         */
        public void run() throws InterruptedException {
            Shutdown.enter(client);
            try {
                Worker worker = start();
                try {
                    worker.await();
                } finally {
                    worker.stop(Duration.ZERO);
                    worker.close();
                }
            } finally {
                Shutdown.leave(client);
            }
        }
    }
}
