package millrace;

import java.util.ArrayDeque;
import java.util.Deque;
import java.util.HashSet;
import java.util.List;
import java.util.Optional;

/** The parts of a batch that the handler has yet to get again. The pool's monitor guards it. */
final class Narrowing {
    /** So many failed calls in a row suggest an outage, in which further calls would fail too. */
    static final int FAILURES_MAX = 30;

    int failuresInARow;
    private final Deque<List<Job>> parts = new ArrayDeque<>();

    /** Whether one more failure ends the narrowing. */
    boolean isLastChance() {
        return failuresInARow >= FAILURES_MAX;
    }

    void repeat(List<Job> jobs) {
        parts.push(jobs);
    }

    void halve(List<Job> jobs) {
        int middle = (jobs.size() + 1) / 2;
        parts.push(jobs.subList(middle, jobs.size()));
        parts.push(jobs.subList(0, middle));
    }

    /** The messages of the next call. {@code held} are those without a verdict, at least one. */
    List<Job> nextPart(List<Job> held, boolean isOrdered) {
        if (isLastChance()) {
            return List.of(farthest(held, isOrdered));
        }

        List<Job> part = List.of();
        while (part.isEmpty()) {
            part = Job.held(parts.pop());
        }
        return part;
    }

    /** The last message that overtakes none of its key. It tells an outage from a bad stretch. */
    private static Job farthest(List<Job> held, boolean isOrdered) {
        var keys = new HashSet<Optional<String>>();
        Job farthest = null;
        for (Job job : held) {
            if (!isOrdered || keys.add(job.message.key())) {
                farthest = job;
            }
        }
        return farthest;
    }
}
