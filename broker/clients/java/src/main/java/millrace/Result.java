package millrace;

import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CompletionException;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.TimeoutException;
import java.util.concurrent.atomic.AtomicBoolean;
import java.util.concurrent.atomic.AtomicInteger;
import millrace.MillraceException.Closed;
import millrace.MillraceException.OutcomeUnknown;

/** The outcome of a call, and the application's view of it, on which the library never relies. */
final class Result<T> {
    /** Only a read can be cancelled. A {@link Report} counts only events. */
    enum Kind { EVENT, CHANGE, READ }

    final Kind kind;
    final CompletableFuture<T> future = new View();
    /** Whether a request for it may have had an effect that is not known yet. */
    volatile boolean inDoubt;
    private final CompletableFuture<T> outcome = new CompletableFuture<>();
    private final AtomicBoolean isDecided = new AtomicBoolean();
    private final Calls calls;
    private final boolean isNested;
    /** Whether the application has taken the outcome, or added a callback. */
    private volatile boolean isSeen;
    private volatile boolean hasWaitTimedOut;
    /** How many dependents of the future are the library's own, at most. */
    private final AtomicInteger watchers = new AtomicInteger();

    /** A thread that waits for it takes the outcome itself, since the callbacks may all be busy. */
    private final class View extends CompletableFuture<T> {
        @Override
        public boolean cancel(boolean mayInterrupt) {
            return kind == Kind.READ && super.cancel(mayInterrupt);
        }

        /** Every method that adds a callback calls this. */
        @Override
        public <U> CompletableFuture<U> newIncompleteFuture() {
            isSeen = true;
            return super.newIncompleteFuture();
        }

        /** Another stage calls this to compose or combine with this one. */
        @Override
        public CompletableFuture<T> toCompletableFuture() {
            isSeen = true;
            return this;
        }

        @Override
        public boolean isCompletedExceptionally() {
            seeIfDone();
            return super.isCompletedExceptionally();
        }

        @Override
        public T getNow(T valueIfAbsent) {
            seeIfDone();
            return super.getNow(valueIfAbsent);
        }

        @Override
        public T join() {
            isSeen = true;
            either().join();
            report();
            return super.join();
        }

        @Override
        public T get() throws InterruptedException, ExecutionException {
            if (!isDone()) {
                either().get();
                report();
            }
            isSeen = true;
            return super.get();
        }

        @Override
        public T get(long timeout, TimeUnit unit)
                throws InterruptedException, ExecutionException, TimeoutException {
            if (!isDone()) {
                try {
                    either().get(timeout, unit);
                } catch (TimeoutException e) {
                    hasWaitTimedOut = true;
                    throw e;
                }
                report();
            }
            isSeen = true;
            return super.get();
        }

        private void seeIfDone() {
            if (isDone()) {
                isSeen = true;
            }
        }

        /** The application may also complete or cancel this future. */
        private CompletableFuture<?> either() {
            return anyOf(outcome, watch()).exceptionally(error -> null);
        }
    }

    Result(Calls calls, Kind kind) {
        this.calls = calls;
        this.kind = kind;
        isNested = calls.callbacks.isCurrent();
    }

    /** An event that has failed before it entered the buffer. */
    static <T> Result<T> failed(Calls calls, Throwable error) {
        var result = new Result<T>(calls, Kind.EVENT);
        result.isDecided.set(true);
        calls.countFailure(error);
        result.outcome.completeExceptionally(error);
        result.report();
        return result;
    }

    /** The future, for one dependent that is not the application's. */
    CompletableFuture<T> watch() {
        watchers.incrementAndGet();
        return future;
    }

    /** Completes with the future. Unlike {@code allOf}, this adds just one dependent to it. */
    CompletableFuture<?> reported() {
        return CompletableFuture.anyOf(watch(), new CompletableFuture<>());
    }

    /** Gives the future to the application. Callbacks that were added so far are the library's. */
    CompletableFuture<T> handOver(boolean canFailHandler) {
        isSeen = false;
        OwnCalls.add(this, canFailHandler);
        return future;
    }

    /** Whether the application has stopped waiting for it, so that its handler need not either. */
    boolean isGivenUp() {
        // `orTimeout` and `completeOnTimeout` add a callback, and complete the future themselves.
        return hasWaitTimedOut || isSeen && future.isDone() && !outcome.isDone();
    }

    /** The failure, if there is one and the application has not looked at it. Otherwise null. */
    Throwable unseenFailure() {
        if (!outcome.isCompletedExceptionally()) {
            return null;
        }
        // In this order, since completing the future turns its dependents into the flag.
        boolean isLookedAt = hasForeignDependents() || isSeen || hasWaitTimedOut;
        return isLookedAt ? null : outcome.handle((value, error) -> error).join();
    }

    /** {@code allOf} and {@code anyOf} call no method of their futures, and show only in this. */
    private boolean hasForeignDependents() {
        return future.getNumberOfDependents() > watchers.get();
    }

    /** Only the first outcome counts. */
    void finish(T value, Throwable error) {
        if (isDecided.compareAndSet(false, true)) {
            if (error != null && kind == Kind.EVENT) {
                calls.countFailure(error);
            }
            publish(value, error);
        }
    }

    /** Fails a call that a close has cut short. Returns false if it had its outcome. */
    boolean abandon() {
        boolean wasOpen = isDecided.compareAndSet(false, true);
        if (wasOpen) {
            publish(null, inDoubt ? new OutcomeUnknown(new Closed()) : new Closed());
        }
        return wasOpen;
    }

    private void publish(T value, Throwable error) {
        calls.callbacks.execute(() -> {
            if (error == null) {
                outcome.complete(value);
            } else {
                outcome.completeExceptionally(error);
            }
        }, this::report, isNested);
    }

    boolean isDone() {
        return isDecided.get();
    }

    /** Unlike {@link #isDone}, this is true only once the outcome can be read. */
    boolean hasOutcome() {
        return outcome.isDone();
    }

    /** Runs no callback. */
    void awaitInterruptibly() throws InterruptedException {
        Time.await(outcome, Time.NEVER);
    }

    /** Waits for the outcome, also if the thread is interrupted. Runs no callback. */
    void await(double deadline) {
        Time.uninterruptibly(() -> Time.await(outcome, deadline));
    }

    /** Waits for the outcome, also if the thread is interrupted, and reports it here. */
    void join() {
        outcome.exceptionally(error -> null).join();
        report();
    }

    /** Waits for the outcome, and reports it here. */
    T get() throws InterruptedException, ExecutionException {
        try {
            return outcome.get();
        } finally {
            report();
        }
    }

    private void report() {
        if (!outcome.isDone()) {
            return;
        }
        if (outcome.isCompletedExceptionally() && hasForeignDependents()) {
            isSeen = true;
        }

        try {
            future.complete(outcome.join());
        } catch (CompletionException e) {
            future.completeExceptionally(e.getCause());
        }
        calls.forget(this);
    }
}
