package millrace;

import java.util.Arrays;
import java.util.List;

/**
 * A worker's message. It occupies a slot until its lease is over and its handler has returned. The
 * pool's monitor guards it.
 */
final class Job {
    final Message message;
    /** When the request that last set the lease was sent. The broker's lease began no earlier. */
    double renewed;
    /** When it arrived, and then when its handler started. */
    double since = Time.now();
    boolean isStarted;
    boolean isRunning;
    boolean isLeased = true;
    boolean isSettling;
    /** The handler's thread, while the handler runs on it. */
    Thread thread;
    /** How to settle it when its cancelled handler returns, and when to stop waiting for that. */
    Settlement parting;
    double partingDue;

    Job(Message message, double sent) {
        this.message = message;
        renewed = sent;
    }

    static List<String> receipts(List<Job> jobs) {
        return jobs.stream().map(job -> job.message.receipt()).toList();
    }

    boolean holdsSlot() {
        return isLeased || isRunning;
    }

    /** Whether its handler is inside {@code System.exit}, which never returns. */
    boolean isExiting() {
        return thread != null && Arrays.stream(thread.getStackTrace()).anyMatch(frame ->
            frame.getClassName().equals("java.lang.Runtime")
                && frame.getMethodName().equals("exit"));
    }

    void endLease() {
        isLeased = false;
        isSettling = false;
    }

    void cancel() {
        if (isRunning && !message.isCancelled) {
            message.isCancelled = true;
            if (thread != null) {
                thread.interrupt();
            }
        }
    }
}
