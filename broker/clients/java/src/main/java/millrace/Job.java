package millrace;

import java.util.List;

/** A worker's message and its lease. The pool's monitor guards it. */
final class Job {
    /** An ack that is {@code ACK_QUEUED} waits for a request, and may go with the next receive. */
    enum Lease { HELD, ACK_QUEUED, SETTLING, ENDED }

    final Message message;
    final Batch batch;
    /** When the request that last set the lease was sent. The broker's lease began no earlier. */
    double renewed;
    Lease lease = Lease.HELD;
    /** The verdict that the worker or the application has given it, or null. */
    Settlement verdict;

    Job(Message message, Batch batch, double sent) {
        this.message = message;
        this.batch = batch;
        renewed = sent;
    }

    static List<String> receipts(List<Job> jobs) {
        return jobs.stream().map(job -> job.message.receipt()).toList();
    }

    static List<Message> messages(List<Job> jobs) {
        return jobs.stream().map(job -> job.message).toList();
    }

    static List<Job> held(List<Job> jobs) {
        return jobs.stream().filter(Job::isHeld).toList();
    }

    /** Whether it has its lease, and no verdict yet. */
    boolean isHeld() {
        return lease == Lease.HELD;
    }

    boolean isLeased() {
        return lease != Lease.ENDED;
    }

    boolean isSettling() {
        return isLeased() && !isHeld();
    }

    void endLease() {
        lease = Lease.ENDED;
    }
}
