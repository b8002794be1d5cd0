package millrace;

import java.time.Duration;
import java.util.concurrent.ThreadLocalRandom;

/** The monotonic clock. Times are seconds in a double, so that "never" cannot overflow. */
final class Time {
    static final double NEVER = Double.POSITIVE_INFINITY;
    private static final long ORIGIN = System.nanoTime();

    private Time() { }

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
