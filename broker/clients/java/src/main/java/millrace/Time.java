package millrace;

import java.time.Duration;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.Future;
import java.util.concurrent.ThreadLocalRandom;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.TimeoutException;

/** The monotonic clock. Times are seconds in a double, so that "never" cannot overflow. */
final class Time {
    static final double NEVER = Double.POSITIVE_INFINITY;
    private static final long ORIGIN = System.nanoTime();

    interface Wait {
        void run() throws InterruptedException;
    }

    private Time() { }

    /** Repeats a wait until no interrupt ends it, and keeps the thread's flag. */
    static void uninterruptibly(Wait wait) {
        boolean wasInterrupted = false;
        while (true) {
            try {
                wait.run();
                break;
            } catch (InterruptedException e) {
                wasInterrupted = true;
            }
        }
        if (wasInterrupted) {
            Thread.currentThread().interrupt();
        }
    }

    /** Like {@link Future#get}, but no interrupt ends the wait. Keeps the thread's flag. */
    static Object getUninterruptibly(Future<?> future) throws ExecutionException {
        boolean wasInterrupted = false;
        try {
            while (true) {
                try {
                    return future.get();
                } catch (InterruptedException e) {
                    wasInterrupted = true;
                }
            }
        } finally {
            if (wasInterrupted) {
                Thread.currentThread().interrupt();
            }
        }
    }

    /** Waits until the future is done in any way, or until the time. */
    static void await(Future<?> future, double until) throws InterruptedException {
        try {
            if (!future.isDone() && now() < until) {
                future.get(nanosUntil(Math.min(until, 1e9)), TimeUnit.NANOSECONDS);
            }
        } catch (ExecutionException | TimeoutException e) {
            // The caller looks at the state itself.
        }
    }

    static double now() {
        return (System.nanoTime() - ORIGIN) / 1e9;
    }

    static long nanosUntil(double time) {
        return (long) Math.max(0, (time - now()) * 1e9);
    }

    static double seconds(Duration duration, String name) {
        if (duration.isNegative()) {
            throw new IllegalArgumentException(name + " cannot be negative");
        }
        return duration.getSeconds() + duration.getNano() / 1e9;
    }

    static double positive(Duration duration, String name) {
        if (duration.isZero()) {
            throw new IllegalArgumentException(name + " must be positive");
        }
        return seconds(duration, name);
    }

    /** Rounds up, since the broker counts whole seconds. Keeps null. */
    static Long whole(Duration duration, String name) {
        return duration == null ? null : Long.valueOf((long) Math.ceil(seconds(duration, name)));
    }

    /** The pause after so many failures in a row: from 50 ms up to 2 s, with jitter. */
    static double backoff(int failures) {
        double full = Math.min(0.025 * Math.pow(2, failures), 2);
        return full * ThreadLocalRandom.current().nextDouble(0.5, 1);
    }
}
