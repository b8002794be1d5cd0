package millrace;

import java.time.Duration;
import java.util.Objects;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ExecutionException;
import java.util.function.BiConsumer;

/** Calls a handler for the messages of a queue, and extends their leases meanwhile. */
public final class Worker implements AutoCloseable {
    final Pool pool;
    final Client client;
    final Result<Void> end;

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

    /** The options of a worker, from {@link MessageQueue#worker}. */
    public static final class Builder {
        private final Client client;
        private final String path;
        private final Handler handler;
        private int concurrency = 1;
        private boolean isOrdered;
        private long lease = 30;
        private double handlerTimeout = 3600;
        private double grace = 20;
        private boolean untilEmpty;
        private BiConsumer<Throwable, Message> onError;

        Builder(Client client, String queue, String path, Handler handler) {
            Objects.requireNonNull(handler);
            this.client = client;
            this.path = path;
            this.handler = message -> client.tracing.process(queue, message, handler);
        }

        /** Handlers at a time, each on its own thread: from 1, the default, to 1,000. */
        public Builder concurrency(int value) {
            if (value < 1 || value > 1000) {
                throw new IllegalArgumentException("concurrency must be from 1 to 1000");
            }
            concurrency = value;
            return this;
        }

        /** One message of a key at a time. Set it for FIFO queues, and only for those. */
        public Builder ordered(boolean value) {
            isOrdered = value;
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
         * Takes each error of the handler instead of the log, on the handler's thread and before
         * the nack. A retry, a reject and the outcome of a cancelled handler are no errors.
         */
        public Builder onError(BiConsumer<Throwable, Message> hook) {
            onError = Objects.requireNonNull(hook);
            return this;
        }

        /** Starts a worker in the background. It keeps the JVM running until it is stopped. */
        public Worker start() {
            // A frozen node must leave time to try the others before a lease ends.
            double limit = Math.min(client.transport.settings.requestTimeout(), lease / 6.0);
            var pool = new Pool(new Leases(client.transport, path, limit, new Health()),
                new Pool.Options(concurrency, isOrdered, lease, handlerTimeout, grace, untilEmpty),
                new Invoker(path, handler, onError));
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
