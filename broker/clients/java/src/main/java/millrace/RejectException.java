package millrace;

/** Thrown by a handler to dead-letter its message, or to delete it if its queue cannot. */
public class RejectException extends RuntimeException {
    private static final long serialVersionUID = 1;

    /** That of the message which it names, or null. */
    final String namedReceipt;

    /**
     * The reason, which may be null, is stored with the dead letter. A batch is
     * {@link Worker.Builder#narrow narrowed down} until the rejected message is alone.
     */
    public RejectException(String reason) {
        super(reason);
        namedReceipt = null;
    }

    /** Rejects only this message of a batch. The handler gets the other unsettled ones again. */
    public RejectException(String reason, Message message) {
        super(reason);
        namedReceipt = message == null ? null : message.receipt();
    }
}
