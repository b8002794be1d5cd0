package millrace;

/** Thrown by a handler to dead-letter its message, or to delete it if its queue cannot. */
public class RejectException extends RuntimeException {
    private static final long serialVersionUID = 1;

    /** The reason, which may be null, is stored with the dead letter. */
    public RejectException(String reason) {
        super(reason);
    }
}
