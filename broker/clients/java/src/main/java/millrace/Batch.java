package millrace;

import java.util.ArrayList;
import java.util.Arrays;
import java.util.List;
import java.util.Optional;
import java.util.Set;
import millrace.Job.Lease;

/**
 * The messages of one call of a handler, and of the calls that narrow it down: just one message,
 * unless that is a batch handler. It occupies a slot until its leases are over and its handler has
 * returned. The pool's monitor guards it.
 */
final class Batch {
    /** How long the messages of a cancelled handler stay leased, so that it can return first. */
    static final double WIND_DOWN_SECONDS = 5;

    enum Stage { WAITING, RUNNING, RETURNED }

    final List<Job> jobs = new ArrayList<>();
    /** The messages of the current call: all, until the batch is narrowed down. */
    List<Job> part = jobs;
    /** Null until then. */
    Narrowing narrowing;
    /** From when it may start, which is in the future while it fills. Then when its call began. */
    double since;
    Stage stage = Stage.WAITING;
    /** Whether the worker has decided on all messages, and so no longer waits for the handler. */
    boolean isDecided;
    /** The handler's thread, while the handler runs on it. */
    Thread thread;
    /** How to settle it when its cancelled handler returns, and when to stop waiting for that. */
    Settlement parting;
    double partingDue;
    boolean hasTimedOut;

    Batch(double since) {
        this.since = since;
    }

    /** Whether it takes further messages. */
    boolean isFilling(double now) {
        return isWaiting() && now < since;
    }

    void stopFilling(double now) {
        since = Math.min(since, now);
    }

    boolean isWaiting() {
        return stage == Stage.WAITING && !isDecided;
    }

    boolean isRunning() {
        return stage == Stage.RUNNING;
    }

    boolean isCancelled() {
        return parting != null;
    }

    boolean isOver() {
        return !isRunning() && jobs.stream().noneMatch(Job::isLeased);
    }

    /** A message whose ack can go with the receive no longer counts. */
    boolean holdsSlot() {
        return isRunning()
            || jobs.stream().anyMatch(job -> job.isLeased() && job.lease != Lease.ACK_QUEUED);
    }

    /**
     * Adds the keys that no other call may have while this one runs. Messages that a subscription
     * delivered without a key are ordered under its name, which only the broker knows. It frees a
     * key when its lease ends, although a cancelled handler may still run.
     */
    void addBusyKeys(Set<Optional<String>> busy) {
        for (Job job : jobs) {
            if (job.message.key().isPresent() || isCancelled()) {
                busy.add(job.message.key());
            }
        }
    }

    boolean hasAnyKey(Set<Optional<String>> keys) {
        return jobs.stream().anyMatch(job -> keys.contains(job.message.key()));
    }

    /** Whether its handler is inside {@code System.exit}, which never returns. */
    boolean isExiting() {
        return thread != null && Arrays.stream(thread.getStackTrace()).anyMatch(frame ->
            frame.getClassName().equals("java.lang.Runtime")
                && frame.getMethodName().equals("exit"));
    }

    /** Cancels its running handler, whose outcome the settlement then replaces. */
    void cancel(Settlement instead) {
        if (!isRunning() || isCancelled()) {
            return;
        }

        parting = instead;
        partingDue = Time.now() + WIND_DOWN_SECONDS;
        part.forEach(job -> job.message.isCancelled = true);
        if (thread != null) {
            thread.interrupt();
        }
    }
}
