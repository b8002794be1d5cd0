package millrace;

import java.lang.System.Logger.Level;

/**
 * Slows a worker whose every call fails, so that it does not use up the attempts of a whole queue.
 * The pool's monitor guards it.
 */
final class Pace {
    private static final int FAILED_MESSAGES_MAX = 10;
    // A retry that fails again may be a bad message, which must not hold up the good ones.
    private static final int RETRY_PAUSE_LEVEL = 3;

    private final String path;
    private long failedInARow;
    /** Whether the latest failed call had no message on its first attempt. */
    private boolean wasRetry;
    private int pauses;

    Pace(String path) {
        this.path = path;
    }

    boolean isSlow() {
        return failedInARow >= FAILED_MESSAGES_MAX;
    }

    /** Takes a call that has ended with an error or timed out. */
    void failed(Batch batch) {
        boolean wasSlow = isSlow();
        failedInARow += batch.jobs.size();
        wasRetry = batch.jobs.stream().allMatch(job -> job.message.receiveCount() > 1);
        if (isSlow() && !wasSlow) {
            Log.write(Level.WARNING, "the worker of " + path + " is slowing down until a call "
                + "succeeds: its handler failed for " + failedInARow + " messages in a row");
        }
    }

    void restore() {
        failedInARow = 0;
        pauses = 0;
    }

    /** The seconds to wait before the next receive. */
    double nextPause() {
        pauses++;
        return Time.backoff(wasRetry ? Math.min(pauses, RETRY_PAUSE_LEVEL) : pauses);
    }
}
