package millrace;

import java.util.Objects;
import java.util.concurrent.CompletionStage;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.Future;

/** What a {@link Worker} does with each message. It may block. */
@FunctionalInterface
public interface Handler {
    /**
     * Returning acks the message, and throwing nacks it. See also {@link RetryException},
     * {@link RejectException} and {@link Message#isCancelled}. Wait for each send or other future,
     * with {@code join()} or {@link #awaiting}. As a safety net, the ack waits for the sends that
     * this thread has begun, but not for those of pools, limiters, callbacks and other threads.
     */
    void handle(Message message) throws Exception;

    /** Begins the work for a message, for example on an executor. */
    @FunctionalInterface
    interface Async {
        /** The future's outcome is that of the handler. Null means that nothing is left to do. */
        Future<?> begin(Message message) throws Exception;
    }

    /**
     * A handler that lasts until the returned future is done, and so is any future that this has as
     * its value. The future is never cancelled, since its work could go on unseen. That work can
     * ask {@link Message#isCancelled}.
     */
    static Handler awaiting(Async work) {
        Objects.requireNonNull(work);
        return message -> await(work.begin(message));
    }

    private static void await(Object work) throws ExecutionException {
        if (work instanceof Future<?> future) {
            await(Time.getUninterruptibly(future));
        } else if (work instanceof CompletionStage<?> stage) {
            await(stage.toCompletableFuture());
        }
    }
}
