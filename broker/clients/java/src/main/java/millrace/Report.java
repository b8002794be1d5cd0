package millrace;

import java.util.List;

/**
 * The result of a flush or close with a time limit.
 *
 * @param failed the events that have failed since the previous report
 * @param pending the events that had no result when the limit ran out
 * @param errors the errors of the first ten failed events
 */
public record Report(long failed, int pending, List<Throwable> errors) {
    /** Whether no event has failed, and none is pending. */
    public boolean isSuccess() {
        return failed == 0 && pending == 0;
    }
}
