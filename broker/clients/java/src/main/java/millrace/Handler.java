package millrace;

/** What a {@link Worker} does with each message. It may block. */
@FunctionalInterface
public interface Handler {
    /**
     * Returning acks the message, and throwing nacks it. See also {@link RetryException},
     * {@link RejectException} and {@link Message#isCancelled}. The library cannot see a future that
     * the handler starts, so join it before returning.
     */
    void handle(Message message) throws Exception;
}
