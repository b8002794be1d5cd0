package millrace;

import java.util.ArrayList;
import java.util.Comparator;
import java.util.EnumSet;
import java.util.LinkedHashMap;
import java.util.List;
import java.util.Map;
import java.util.Set;
import millrace.Job.Lease;

/** Extends and settles the leases of a pool, whose monitor also guards this state. */
final class Settler {
    /** The requests of which one at a time is in flight. */
    private enum Duty { ACK, VERDICT, EXTEND }

    private final Pool pool;
    private final Leases leases;
    private final long lease;
    private final List<Job> acks = new ArrayList<>();
    /** The releases, nacks and rejects that wait for a request, oldest first. */
    private final Map<Settlement, List<Job>> verdicts = new LinkedHashMap<>();
    private final Set<Duty> inFlight = EnumSet.noneOf(Duty.class);
    private long ackCount;
    private long nackCount;
    private long rejectCount;

    Settler(Pool pool) {
        this.pool = pool;
        leases = pool.leases;
        lease = pool.options.lease();
    }

    Worker.Counts counts() {
        return new Worker.Counts(ackCount, nackCount, rejectCount);
    }

    void settle(Job job, Settlement how) {
        count(how);
        job.verdict = how;
        if (how.equals(Settlement.ACK)) {
            job.lease = Lease.ACK_QUEUED;
            acks.add(job);
        } else {
            job.lease = Lease.SETTLING;
            verdicts.computeIfAbsent(how, key -> new ArrayList<>()).add(job);
        }
    }

    /** Gives up a lease that the application settles with a request of its own. */
    void leaveToApplication(Job job, Settlement how) {
        count(how);
        job.verdict = how;
        job.endLease();
    }

    private void count(Settlement how) {
        switch (how.verb()) {
            case "ack" -> ackCount++;
            case "nack" -> nackCount++;
            case "reject" -> rejectCount++;
            default -> { }
        }
    }

    boolean hasAcks() {
        return !acks.isEmpty();
    }

    /** Takes the oldest acks, as many as fit into a request. */
    List<Job> takeAcks() {
        List<Job> oldest = acks.subList(0, Math.min(acks.size(), Leases.RECEIPTS_MAX));
        List<Job> taken = List.copyOf(oldest);
        oldest.clear();

        taken.stream().filter(Job::isLeased).forEach(job -> job.lease = Lease.SETTLING);
        return taken;
    }

    /** Takes the result of the acks that a receive has carried. */
    void confirmAcks(List<Job> carried, Map<String, String> failed) {
        var unconfirmed = new ArrayList<Job>();
        for (Job job : carried) {
            String code = failed.get(job.message.receipt());
            if (code == null) {
                job.endLease();
            } else if (Leases.isLost(code)) {
                pool.lose(job, "it ended before the ack");
            } else {
                unconfirmed.add(job);
            }
        }
        repeatAcks(unconfirmed);
    }

    void repeatAcks(List<Job> unconfirmed) {
        if (!unconfirmed.isEmpty()) {
            pool.spawn(() -> send(unconfirmed, Settlement.ACK, true, () -> { }));
        }
    }

    /** Gives the waiting acks a request of their own, unless one is in flight. */
    void startAcks() {
        if (inFlight.add(Duty.ACK)) {
            List<Job> jobs = takeAcks();
            pool.spawn(() -> send(jobs, Settlement.ACK, false, () -> inFlight.remove(Duty.ACK)));
        }
    }

    /** One request at a time, since more could starve the extensions under a rate limit. */
    void startVerdicts() {
        if (!verdicts.isEmpty() && inFlight.add(Duty.VERDICT)) {
            // Releases go first: they share one request, and cost an attempt if a stop gives up.
            Settlement next = verdicts.containsKey(Settlement.RELEASE)
                ? Settlement.RELEASE : verdicts.keySet().iterator().next();
            List<Job> jobs = verdicts.remove(next);
            pool.spawn(() -> send(jobs, next, false, () -> inFlight.remove(Duty.VERDICT)));
        }
    }

    /** Starts an extension if one is due. Returns when to call again. */
    double startExtension(double now) {
        if (inFlight.contains(Duty.EXTEND)) {
            return Time.NEVER;
        }
        double due = extensionDue();
        if (now < due) {
            return due;
        }

        inFlight.add(Duty.EXTEND);
        pool.spawn(this::extend);
        return Time.NEVER;
    }

    private double extensionDue() {
        return pool.leased().mapToDouble(job -> job.renewed).min().orElse(Time.NEVER) + lease / 3.0;
    }

    /** Settles the jobs, and runs {@code then} under the monitor. */
    private void send(List<Job> jobs, Settlement how, boolean inDoubt, Runnable then) {
        var retries = new Retries(Time.NEVER, true);
        retries.inDoubt = inDoubt;
        try {
            Map<String, String> lost = leases.settle(how, Job.receipts(jobs), retries);
            if (!lost.isEmpty() && (how.equals(Settlement.ACK) || !retries.inDoubt)) {
                leases.warn("lost a lease of", "it ended before the " + how.verb());
            }
        } catch (InterruptedException | RuntimeException | Error e) {
            // Before the leases end, which could complete a stop without the error.
            pool.fail(e);
        }

        synchronized (pool) {
            jobs.forEach(Job::endLease);
            then.run();
            pool.notifyAll();
        }
    }

    /** Extends all leases. */
    private void extend() throws InterruptedException {
        int failures = 0;
        while (true) {
            boolean hasFilledRequest = extendOldest() == Leases.RECEIPTS_MAX;
            synchronized (pool) {
                if (Time.now() < extensionDue()) {
                    inFlight.remove(Duty.EXTEND);
                    pool.notifyAll();
                    return;
                }
            }

            // Large batches need several requests, and a pause after each would lose leases.
            if (!hasFilledRequest) {
                Thread.sleep((long) (1000 * Math.min(Time.backoff(++failures), lease / 12.0)));
            }
        }
    }

    /** Makes one attempt for the oldest leases. Returns how many it has extended. */
    private int extendOldest() throws InterruptedException {
        double sent = Time.now();
        List<Job> oldest;
        synchronized (pool) {
            oldest = pool.leased().sorted(Comparator.comparingDouble(job -> job.renewed))
                .limit(Leases.RECEIPTS_MAX).toList();
        }
        if (oldest.isEmpty()) {
            return 0;
        }

        try {
            var failed = leases.attempt(Settlement.extend(lease), Job.receipts(oldest), false);
            renew(oldest, failed, sent);
            return oldest.size() - failed.size();
        } catch (MillraceException error) {
            if (!error.isTransient) {
                pool.fail(error);
            }
            return 0;
        }
    }

    private void renew(List<Job> jobs, Map<String, String> failed, double sent) {
        synchronized (pool) {
            for (Job job : jobs) {
                String code = failed.get(job.message.receipt());
                // If it is being settled, that request reports the loss or has caused it.
                if (code == null || Leases.isLost(code) && job.isSettling()) {
                    job.renewed = sent;
                } else if (Leases.isLost(code) && job.isLeased()) {
                    pool.lose(job, code);
                }
            }
        }
    }
}
