package millrace;

import java.util.Arrays;
import java.util.List;

/**
 * A worker's message. It occupies a slot until its lease is over and its handler has returned. The
 * pool's monitor guards it.
 */
final class Job {
    enum Stage { WAITING, RUNNING, RETURNED }

    enum Lease { HELD, SETTLING, ENDED }

    final Message message;
    /** When the request that last set the lease was sent. The broker's lease began no earlier. */
    double renewed;
    /** When it arrived, and then when its handler started. */
    double since = Time.now();
    Stage stage = Stage.WAITING;
    Lease lease = Lease.HELD;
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
        return isLeased() || isRunning();
    }

    boolean isLeased() {
        return lease != Lease.ENDED;
    }

    boolean isSettling() {
        return lease == Lease.SETTLING;
    }

    boolean isRunning() {
        return stage == Stage.RUNNING;
    }

    /** Whether its handler is inside {@code System.exit}, which never returns. */
    boolean isExiting() {
        return thread != null && Arrays.stream(thread.getStackTrace()).anyMatch(frame ->
            frame.getClassName().equals("java.lang.Runtime")
                && frame.getMethodName().equals("exit"));
    }

    void endLease() {
        lease = Lease.ENDED;
    }

    void cancel() {
        if (isRunning() && !message.isCancelled) {
            message.isCancelled = true;
            if (thread != null) {
                thread.interrupt();
            }
        }
    }
}
