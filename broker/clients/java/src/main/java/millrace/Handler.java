package millrace;

/** What a {@link Worker} does with each message. It may block. */
@FunctionalInterface
public interface Handler {
    /**
     * Returning acks the message, and throwing nacks it. See also {@link RetryException},
     * {@link RejectException} and {@link Message#isCancelled}.
     */
    void handle(Message message) throws Exception;
}
