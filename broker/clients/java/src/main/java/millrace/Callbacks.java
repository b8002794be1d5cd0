package millrace;

import java.util.concurrent.Executor;
import java.util.concurrent.ForkJoinPool;
import java.util.concurrent.RejectedExecutionException;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.atomic.AtomicInteger;

/** The threads that complete the application's futures, and so run its callbacks. */
final class Callbacks {
    private static final int THREADS = 64;
    private static final ThreadLocal<Callbacks> CURRENT = new ThreadLocal<>();

    private final ClassLoader loader = Thread.currentThread().getContextClassLoader();
    private final ForkJoinPool first = pool();
    /** For calls that callbacks make, whose results would else queue behind those that wait. */
    private final ForkJoinPool nested = pool();
    /** The application's, or null. */
    private final Executor executor;
    private final AtomicInteger unfinished = new AtomicInteger();

    Callbacks(Executor executor) {
        this.executor = executor;
    }

    /** This kind of pool starts a thread only if none is idle. */
    private ForkJoinPool pool() {
        return new ForkJoinPool(THREADS, pool -> {
            var thread = ForkJoinPool.defaultForkJoinWorkerThreadFactory.newThread(pool);
            thread.setName("millrace-callback");
            thread.setContextClassLoader(loader);
            return thread;
        }, null, true, 0, THREADS, 0, pool -> true, 1, TimeUnit.SECONDS);
    }

    /** Whether this thread is running a callback. */
    boolean isCurrent() {
        return CURRENT.get() == this;
    }

    /** Counts the callback before {@code announce} wakes a close, which must wait for it. */
    void execute(Runnable announce, Runnable callback, boolean isNested) {
        unfinished.incrementAndGet();
        announce.run();
        Runnable task = () -> run(callback);
        // A future must complete even if the executor is full or the client is closed.
        if (!offer(executor, task) && !offer(isNested ? nested : first, task)) {
            task.run();
        }
    }

    private static boolean offer(Executor executor, Runnable task) {
        try {
            if (executor != null) {
                executor.execute(task);
            }
            return executor != null;
        } catch (RejectedExecutionException e) {
            return false;
        }
    }

    private void run(Runnable callback) {
        Callbacks outer = CURRENT.get();
        CURRENT.set(this);
        try {
            callback.run();
        } finally {
            CURRENT.set(outer);
            if (unfinished.decrementAndGet() == 0) {
                synchronized (this) {
                    notifyAll();
                }
            }
        }
    }

    /** Waits until no callback is queued or running, unless this thread runs one. */
    synchronized void awaitIdle(double deadline) {
        Time.uninterruptibly(() -> {
            while (!isCurrent() && unfinished.get() > 0 && Time.now() < deadline) {
                TimeUnit.NANOSECONDS.timedWait(this, Time.nanosUntil(deadline));
            }
        });
    }

    /** The threads end when they have run what is queued. */
    void close() {
        first.shutdown();
        nested.shutdown();
    }
}
