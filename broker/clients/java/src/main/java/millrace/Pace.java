package millrace;

import java.lang.System.Logger.Level;

/**
 * Slows a worker whose every call fails, so that it does not use up the attempts of a whole queue.
 * The pool's monitor guards it.
 */
final class Pace {
    private static final int FAILED_MESSAGES_MAX = 10;

    private final String path;
    private long failedInARow;
    private int pauses;

    Pace(String path) {
        this.path = path;
    }

    boolean isSlow() {
        return failedInARow >= FAILED_MESSAGES_MAX;
    }

    /** Takes a call with so many messages that has ended with an error or timed out. */
    void failed(int messages) {
        boolean wasSlow = isSlow();
        failedInARow += messages;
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
        return Time.backoff(++pauses);
    }
}
