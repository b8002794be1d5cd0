package millrace;

import java.util.concurrent.TimeUnit;
import millrace.MillraceException.OutcomeUnknown;

/** The attempts of one request. No repetition starts after the deadline. */
final class Retries {
    /** Whether an earlier attempt may have had an effect. */
    boolean inDoubt;
    private final double deadline;
    private final boolean hasEffect;
    private int failures;

    Retries(double deadline, boolean hasEffect) {
        this.deadline = deadline;
        this.hasEffect = hasEffect;
    }

    /** Waits until the next attempt is due, or throws the final error. */
    void after(MillraceException error) throws InterruptedException {
        inDoubt |= error.inDoubt && hasEffect;
        double due = Time.now() + Math.max(Time.backoff(++failures), error.askedPause());
        if (error.isTransient && due < deadline) {
            TimeUnit.NANOSECONDS.sleep(Time.nanosUntil(due));
            // A suspended process may wake up after the broker has forgotten the request.
            if (Time.now() < deadline) {
                return;
            }
        }
        throw inDoubt ? new OutcomeUnknown(error) : error;
    }
}
