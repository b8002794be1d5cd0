package millrace;

import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CompletionException;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.TimeoutException;
import java.util.concurrent.atomic.AtomicBoolean;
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

    /** A thread that waits for it takes the outcome itself, since the callbacks may all be busy. */
    private final class View extends CompletableFuture<T> {
        @Override
        public boolean cancel(boolean mayInterrupt) {
            return kind == Kind.READ && super.cancel(mayInterrupt);
        }

        @Override
        public T join() {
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
            return super.get();
        }

        @Override
        public T get(long timeout, TimeUnit unit)
                throws InterruptedException, ExecutionException, TimeoutException {
            if (!isDone()) {
                either().get(timeout, unit);
                report();
            }
            return super.get();
        }

        /** The application may also complete or cancel this future. */
        private CompletableFuture<?> either() {
            return anyOf(outcome, this).exceptionally(error -> null);
        }
    }

    Result(Calls calls, Kind kind) {
        this.calls = calls;
        this.kind = kind;
        isNested = calls.callbacks.isCurrent();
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
        try {
            future.complete(outcome.join());
        } catch (CompletionException e) {
            future.completeExceptionally(e.getCause());
        }
        calls.forget(this);
    }
}
