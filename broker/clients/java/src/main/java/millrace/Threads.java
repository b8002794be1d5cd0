package millrace;

import java.util.concurrent.ExecutorService;
import java.util.concurrent.LinkedBlockingQueue;
import java.util.concurrent.SynchronousQueue;
import java.util.concurrent.ThreadFactory;
import java.util.concurrent.ThreadPoolExecutor;
import java.util.concurrent.TimeUnit;

/** Pools whose idle threads end within a second, so that only work delays the JVM's exit. */
final class Threads {
    private Threads() { }

    static ExecutorService growing(String name, boolean isDaemon) {
        return new ThreadPoolExecutor(0, Integer.MAX_VALUE, 1, TimeUnit.SECONDS,
            new SynchronousQueue<>(), factory(name, isDaemon));
    }

    static ExecutorService bounded(String name, int size, boolean isDaemon) {
        var pool = new ThreadPoolExecutor(size, size, 1, TimeUnit.SECONDS,
            new LinkedBlockingQueue<>(), factory(name, isDaemon));
        pool.allowCoreThreadTimeOut(true);
        return pool;
    }

    private static ThreadFactory factory(String name, boolean isDaemon) {
        return task -> {
            var thread = new Thread(task, "millrace-" + name);
            thread.setDaemon(isDaemon);
            return thread;
        };
    }
}
