package millrace;

import java.util.List;
import java.util.Set;
import java.util.concurrent.Callable;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CompletionException;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.ExecutorService;
import java.util.concurrent.ForkJoinPool;
import java.util.concurrent.ForkJoinTask;
import java.util.concurrent.ForkJoinWorkerThread;
import java.util.concurrent.Future;
import java.util.concurrent.TimeUnit;
import millrace.MillraceException.Closed;

/** Runs a client's calls, and hands their results to the application on separate threads. */
final class Calls {
    private static final int CONCURRENT_REQUESTS = 32;
    private static final int CALLBACK_SECONDS_AT_CLOSE = 5;

    /** For work that lasts, and must not wait for a thread. */
    final ExecutorService threads = Threads.growing("io", false);
    private final ExecutorService requests = Threads.bounded("request", CONCURRENT_REQUESTS);
    // This kind of pool adds a thread when a callback waits for another future.
    private final ForkJoinPool callbacks = new ForkJoinPool(
        Math.max(4, Runtime.getRuntime().availableProcessors()), Calls::callbackThread, null, true);
    private final Set<Result<?>> changes = ConcurrentHashMap.newKeySet();
    private final Set<Result<?>> reads = ConcurrentHashMap.newKeySet();
    private boolean isClosed;

    /** An outcome, and the application's view of it, on which the library never relies. */
    final class Result<T> {
        final CompletableFuture<T> future;
        private final CompletableFuture<T> outcome = new CompletableFuture<>();

        Result(boolean isCancellable) {
            future = isCancellable ? new CompletableFuture<>() : new CompletableFuture<>() {
                @Override
                public boolean cancel(boolean mayInterrupt) {
                    return false;
                }
            };
        }

        void finish(T value, Throwable error) {
            if (error == null ? outcome.complete(value) : outcome.completeExceptionally(error)) {
                callbacks.execute(this::report);
            }
        }

        /** Waits for the outcome, also if the thread is interrupted. */
        void join() {
            outcome.exceptionally(error -> null).join();
            report();
        }

        /** Waits for the outcome, and reports it here in case all callback threads are busy. */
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
            changes.remove(this);
            reads.remove(this);
        }
    }

    private static ForkJoinWorkerThread callbackThread(ForkJoinPool pool) {
        var thread = ForkJoinPool.defaultForkJoinWorkerThreadFactory.newThread(pool);
        thread.setName("millrace-callback");
        return thread;
    }

    /** Registers a change. It cannot be cancelled, and a flush waits for it. */
    synchronized <T> Result<T> begin() {
        checkOpen();
        var result = new Result<T>(false);
        changes.add(result);
        return result;
    }

    synchronized <T> CompletableFuture<T> change(Callable<T> call, boolean isLongPoll) {
        Result<T> result = begin();
        (isLongPoll ? threads : requests).execute(() -> run(call, result));
        return result.future;
    }

    /** Runs a call that a cancellation of its future or a close interrupts. */
    synchronized <T> CompletableFuture<T> read(Callable<T> call, boolean isLongPoll) {
        checkOpen();
        var result = new Result<T>(true);
        reads.add(result);
        Future<?> task = (isLongPoll ? threads : requests).submit(() -> run(call, result));
        result.future.whenComplete((value, error) -> {
            if (!result.outcome.isDone()) {
                task.cancel(true);
                reads.remove(result);
            }
        });
        return result.future;
    }

    void flush() throws InterruptedException {
        for (Result<?> result : List.copyOf(changes)) {
            try {
                result.get();
            } catch (ExecutionException e) {
                // Its future reports it.
            }
        }
    }

    void close() {
        // Callbacks may publish further events.
        do {
            List.copyOf(changes).forEach(Result::join);
            if (ForkJoinTask.getPool() != callbacks) {
                callbacks.awaitQuiescence(CALLBACK_SECONDS_AT_CLOSE, TimeUnit.SECONDS);
            }
        } while (!closeIfIdle());
        reads.forEach(read -> read.finish(null, new Closed()));
        threads.shutdownNow();
        requests.shutdownNow();
    }

    private synchronized boolean closeIfIdle() {
        isClosed |= changes.stream().allMatch(change -> change.outcome.isDone());
        return isClosed;
    }

    private void checkOpen() {
        if (isClosed) {
            throw new Closed();
        }
    }

    private static <T> void run(Callable<T> call, Result<T> result) {
        try {
            result.finish(call.call(), null);
        } catch (Exception | Error e) {
            result.finish(null, e);
        }
    }
}
