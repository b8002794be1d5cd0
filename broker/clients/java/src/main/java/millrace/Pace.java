package millrace;

import java.lang.System.Logger.Level;
import java.util.List;

/**
 * Slows a worker whose every call fails, so that it does not use up the attempts of a whole queue.
 * The pool's monitor guards it.
 */
final class Pace {
    private static final int FAILED_MESSAGES_MAX = 10;
    /** How long an outage may last before the worker looks for good messages behind the others. */
    private static final double PATIENCE_SECONDS = 30;
    /** Failures that recur within this time come from the same backlog, and get no patience. */
    private static final double RECURRENCE_SECONDS = 300;
    /** A retry that fails again may be a bad message, which must not hold up the good ones. */
    private static final int RETRY_PAUSE_LEVEL = 3;
    /** While first attempts pass, second ones get this pause, which keeps dead letters rare. */
    private static final double PASSING_PAUSE_SECONDS = 2;

    private final String path;
    private final boolean isEnabled;
    private long failedInARow;
    /** Whether any of those failures was a first attempt. */
    private boolean hasFailedFirst;
    /** The lowest receive count in the latest failed call. */
    private int failedAttempt = 1;
    private int pauses;
    private double passesFrom = Time.NEVER;
    private double restoredAt = Double.NEGATIVE_INFINITY;

    Pace(String path, boolean isEnabled) {
        this.path = path;
        this.isEnabled = isEnabled;
    }

    boolean isSlow() {
        return isEnabled && failedInARow >= FAILED_MESSAGES_MAX;
    }

    /** Whether messages that were never received should pass the failing ones at full speed. */
    boolean wantsUntried() {
        return isSlow() && Time.now() >= passesFrom;
    }

    /** Takes the messages of a call that has ended with an error or timed out. */
    void failed(List<Job> jobs) {
        boolean wasSlow = isSlow();
        failedInARow += jobs.size();
        failedAttempt = jobs.stream().mapToInt(job -> job.message.receiveCount()).min().orElse(1);
        hasFailedFirst |= failedAttempt == 1;
        if (wasSlow || !isSlow()) {
            return;
        }

        double now = Time.now();
        boolean isNew = hasFailedFirst && now > restoredAt + RECURRENCE_SECONDS;
        passesFrom = isNew ? now + PATIENCE_SECONDS : now;
        Log.write(Level.WARNING, "the worker of " + path + " is slowing down until a call "
            + "succeeds: its handler failed for " + failedInARow + " messages in a row; "
            + "slowDown(false) turns this off");
    }

    void restore() {
        if (isSlow()) {
            restoredAt = Time.now();
        }
        failedInARow = 0;
        hasFailedFirst = false;
        pauses = 0;
    }

    /** The seconds to wait before the next receive of one message. */
    double nextPause(boolean isPassing) {
        pauses++;
        if (failedAttempt > (isPassing ? 2 : 1)) {
            return Time.backoff(Math.min(pauses, RETRY_PAUSE_LEVEL));
        }
        return isPassing ? PASSING_PAUSE_SECONDS : Time.backoff(pauses);
    }
}
