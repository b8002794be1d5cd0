package millrace;

import java.util.ArrayList;
import java.util.HashSet;
import java.util.List;
import java.util.Optional;
import java.util.Set;
import java.util.function.Predicate;
import millrace.Invoker.Outcome;

/** Turns the outcome of a call into the verdicts of its messages. The pool's monitor guards it. */
final class Judge {
    private final Pool pool;

    Judge(Pool pool) {
        this.pool = pool;
    }

    /** The messages that an error would fail now. Absent if it would narrow the batch down. */
    Optional<List<Message>> atStake(Batch batch) {
        if (canNarrow(batch)) {
            return Optional.empty();
        }
        return Optional.of(Job.messages(Job.held(failing(batch))));
    }

    /** The messages that are still held afterwards wait in the batch's {@link Narrowing}. */
    void apply(Batch batch, Outcome outcome) {
        Settlement verdict = outcome.verdict();
        Job named = namedJob(batch, outcome);
        if (named != null) {
            rejectNamed(batch, named, verdict);
        } else if ((outcome.isError() || verdict.isReject()) && canNarrow(batch)) {
            divide(batch, outcome);
        } else if (outcome.isError()) {
            fail(batch, verdict);
        } else if (verdict.returnsMessage()) {
            decide(batch, verdict);
            countSuccess(batch);
        } else {
            give(batch, among(batch, batch.part), verdict);
            countSuccess(batch);
        }
    }

    /** Gives the verdict to the messages that the handler has, and releases the others. */
    void decide(Batch batch, Settlement verdict) {
        batch.isDecided = true;
        give(batch, among(batch, batch.part), verdict);
        if (batch.narrowing != null) {
            give(batch, job -> true, Settlement.RELEASE);
        }
    }

    private boolean canNarrow(Batch batch) {
        return pool.options.narrow() && batch.part.size() > 1
            && batch.part.stream().anyMatch(Job::isHeld);
    }

    /** The one of several messages that a rejection names, or null. */
    private static Job namedJob(Batch batch, Outcome outcome) {
        if (outcome.namedReceipt() == null || batch.part.size() == 1) {
            return null;
        }
        return batch.part.stream()
            .filter(job -> job.message.receipt().equals(outcome.namedReceipt()))
            .findFirst().orElse(null);
    }

    private void rejectNamed(Batch batch, Job named, Settlement rejection) {
        give(batch, job -> job == named, rejection);

        if (batch.narrowing == null) {
            batch.narrowing = new Narrowing();
        }
        batch.narrowing.repeat(batch.part);
        countSuccess(batch);
    }

    private void divide(Batch batch, Outcome outcome) {
        if (batch.narrowing == null) {
            String cause =
                outcome.isError() ? outcome.verdict().reason() : "its rejection names no message";
            pool.leases.warn("narrowing down a failed batch of", cause);
            batch.narrowing = new Narrowing();
        }

        // This releases the messages behind one that the handler has returned itself.
        give(batch, job -> false, Settlement.RELEASE);
        batch.narrowing.halve(Job.held(batch.part));
        batch.narrowing.failuresInARow++;
    }

    private void fail(Batch batch, Settlement nack) {
        List<Job> failing = failing(batch);
        if (failing.size() > batch.part.size()) {
            pool.leases.warn("stopped narrowing down a batch of",
                "over " + Narrowing.FAILURES_MAX + " calls in a row have failed, so "
                    + failing.size() + " messages fail together");
        }

        give(batch, among(batch, failing), nack);
        pool.pace.failed(failing);
        if (batch.narrowing != null) {
            batch.narrowing.failuresInARow++;
        }
    }

    /** The messages that fail with the running handler, unless the batch is narrowed down. */
    private static List<Job> failing(Batch batch) {
        if (batch.narrowing == null || !batch.narrowing.isLastChance()) {
            return batch.part;
        }

        // A retry may be on its last attempt, so it fails only alone.
        List<Job> failing = new ArrayList<>(Job.held(batch.jobs));
        failing.removeIf(job -> job.message.receiveCount() > 1 && !batch.part.contains(job));
        return failing.isEmpty() ? batch.part : failing;
    }

    private void countSuccess(Batch batch) {
        pool.pace.restore();
        if (batch.narrowing != null) {
            batch.narrowing.failuresInARow = 0;
        }
    }

    /** A batch that is not narrowed down needs no set. */
    private static Predicate<Job> among(Batch batch, List<Job> jobs) {
        return jobs == batch.jobs ? job -> true : Set.copyOf(jobs)::contains;
    }

    /** Gives the verdict to each chosen message that has none. */
    private void give(Batch batch, Predicate<Job> isChosen, Settlement verdict) {
        // In order, no message may overtake an earlier one of its key that returns to the queue.
        var returningKeys = new HashSet<Optional<String>>();
        for (Job job : batch.jobs) {
            Optional<String> key = job.message.key();
            if (job.isHeld() && returningKeys.contains(key)) {
                pool.settler.settle(job, Settlement.RELEASE);
            } else if (job.isHeld() && isChosen.test(job)) {
                pool.settler.settle(job, verdict);
            }
            if (pool.isOrdered && job.verdict != null && job.verdict.returnsMessage()) {
                returningKeys.add(key);
            }
        }
    }
}
