package millrace;

import java.util.List;

/** What a {@link Worker} does with several messages at once. It may block. */
@FunctionalInterface
public interface BatchHandler {
    /**
     * Like {@link Handler#handle}. The outcome is the verdict of each message that the handler has
     * not settled itself, as with {@link MessageQueue#reject}. The list is never empty.
     *
     * <p>After an error, or a {@link RejectException} that names no message, the batch is
     * {@link Worker.Builder#narrow narrowed down}. So the handler can see a message again: make it
     * idempotent or a transaction, and do not modify the messages.
     */
    void handle(List<Message> messages) throws Exception;
}
