package millrace;

import java.time.Duration;

/** Thrown by a handler to get its message again. Unlike other exceptions, it is not logged. */
public class RetryException extends RuntimeException {
    private static final long serialVersionUID = 1;
    private static final long DELAY_SECONDS_MAX = 3_162_240_000L;

    final Long seconds;

    /** Retries after the queue's {@code retry_seconds}. The reason may be null. */
    public RetryException(String reason) {
        this(reason, null);
    }

    /** Retries after the delay, which is rounded up to whole seconds. */
    public RetryException(String reason, Duration delay) {
        super(reason);
        seconds = Time.whole(delay, "delay");
        if (seconds != null && seconds > DELAY_SECONDS_MAX) {
            throw new IllegalArgumentException("the delay exceeds " + DELAY_SECONDS_MAX + " s");
        }
    }
}
