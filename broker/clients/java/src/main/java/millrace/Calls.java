package millrace;

import java.lang.System.Logger.Level;
import java.util.ArrayList;
import java.util.List;
import java.util.Set;
import java.util.concurrent.Callable;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.Executor;
import java.util.concurrent.ExecutorService;
import java.util.concurrent.Future;
import millrace.MillraceException.Closed;
import millrace.Result.Kind;

/** Runs a client's calls, and knows which of them have no result yet. */
final class Calls {
    /** A close or exit that takes longer says what it waits for. */
    static final double SILENT_SECONDS = 1;
    private static final int CONCURRENT_REQUESTS = 32;
    private static final int CALLBACK_SECONDS_AT_CLOSE = 5;
    private static final int ERRORS_MAX = 10;

    /** For work that lasts, and must not wait for a thread. */
    final ExecutorService threads = Threads.growing("io", false);
    final Callbacks callbacks;
    private final ExecutorService requests = Threads.bounded("request", CONCURRENT_REQUESTS, false);
    private final Set<Result<?>> open = ConcurrentHashMap.newKeySet();
    private final List<Throwable> errors = new ArrayList<>();
    private long failed;
    private boolean isClosed;

    Calls(Executor executor) {
        callbacks = new Callbacks(executor);
    }

    synchronized <T> Result<T> begin(Kind kind) {
        if (isClosed) {
            throw new Closed();
        }
        var result = new Result<T>(this, kind);
        open.add(result);
        return result;
    }

    void forget(Result<?> result) {
        open.remove(result);
    }

    synchronized void countFailure(Throwable error) {
        if (++failed <= ERRORS_MAX) {
            errors.add(error);
        }
    }

    /** Runs a call that cannot be cancelled, and that a flush waits for. */
    synchronized <T> Result<T> change(Callable<T> call, boolean isLongPoll) {
        Result<T> result = begin(Kind.CHANGE);
        (isLongPoll ? threads : requests).execute(() -> run(call, result));
        return result;
    }

    /** Runs a call that a close ends, and that a cancellation of its future may interrupt. */
    synchronized <T> CompletableFuture<T> read(
            Callable<T> call, boolean isLongPoll, boolean mayInterrupt) {
        Result<T> result = begin(Kind.READ);
        Future<?> task = (isLongPoll ? threads : requests).submit(() -> run(call, result));
        result.future.whenComplete((value, error) -> {
            if (!result.isDone()) {
                task.cancel(mayInterrupt);
                forget(result);
            }
        });
        return result.future;
    }

    void flush() throws InterruptedException {
        for (Result<?> result : changes()) {
            try {
                result.get();
            } catch (ExecutionException e) {
                // Its future reports it.
            }
        }
    }

    /** Runs no callback on this thread, since one could outlast the deadline. */
    Report flush(double deadline) throws InterruptedException {
        List<Result<?>> awaited = changes();
        Time.await(CompletableFuture.allOf(
            awaited.stream().map(Result::reported).toArray(CompletableFuture[]::new)), deadline);
        return report(pending(awaited));
    }

    /** Waits for the events, and returns how many have no result at the deadline. */
    int awaitEvents(double deadline) {
        List<Result<?>> awaited = changes();
        awaited.forEach(it -> it.await(deadline));
        return pending(awaited);
    }

    /** Waits until all changes have their results or the deadline passes, and then takes none. */
    void drain(double deadline) {
        int waiting = awaitEvents(Math.min(deadline, Time.now() + SILENT_SECONDS));
        if (waiting > 0) {
            Log.write(Level.WARNING, "close is waiting for " + waiting + " buffered events");
        }
        // Callbacks may publish further events.
        do {
            if (deadline == Time.NEVER) {
                changes().forEach(Result::join);
            } else {
                awaitEvents(deadline);
            }
            callbacks.awaitIdle(Math.min(deadline, Time.now() + CALLBACK_SECONDS_AT_CLOSE));
        } while (!closeIfIdle(deadline));
    }

    /** Fails what is left, and ends the threads. Returns how many events were left. */
    int close() {
        int abandoned = 0;
        for (Result<?> result : List.copyOf(open)) {
            abandoned += result.abandon() && result.kind == Kind.EVENT ? 1 : 0;
        }
        threads.shutdownNow();
        requests.shutdownNow();
        callbacks.close();
        if (abandoned > 0) {
            Log.write(Level.WARNING, "close gave up on " + abandoned + " buffered events");
        }
        return abandoned;
    }

    synchronized Report report(int pending) {
        var report = new Report(failed, pending, List.copyOf(errors));
        failed = 0;
        errors.clear();
        return report;
    }

    private List<Result<?>> changes() {
        return open.stream().filter(it -> it.kind != Kind.READ).toList();
    }

    private static int pending(List<Result<?>> results) {
        return (int) results.stream().filter(it -> it.kind == Kind.EVENT && !it.isDone()).count();
    }

    private synchronized boolean closeIfIdle(double deadline) {
        isClosed |= Time.now() >= deadline || changes().stream().allMatch(Result::isDone);
        return isClosed;
    }

    private static <T> void run(Callable<T> call, Result<T> result) {
        result.inDoubt = result.kind == Kind.CHANGE;
        try {
            result.finish(call.call(), null);
        } catch (Exception | Error e) {
            result.finish(null, e);
        }
    }
}
