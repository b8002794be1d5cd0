package millrace;

import java.time.Duration;
import java.util.List;
import java.util.Optional;
import java.util.OptionalInt;

/** A failure of a call or a worker. The nested classes name the causes. */
public abstract class MillraceException extends RuntimeException {
    private static final long serialVersionUID = 1;

    /** Whether another attempt may succeed. */
    boolean isTransient;
    /** Whether the attempt may have had an effect. */
    boolean inDoubt;
    int status;
    String requestId;
    long retryAfter;
    String detail;
    String pointer;
    private final String code;

    private MillraceException(String code, String detail) {
        this.code = code;
        this.detail = detail;
    }

    /** The error of a response, or of one event in it. */
    static MillraceException of(int status, String code, String detail) {
        MillraceException error = switch (status) {
            case 401, 403 -> new AuthError(code, detail);
            case 404 -> new NotFound(code, detail);
            case 413 -> new TooLarge(code, detail);
            case 429 -> switch (code) {
                case "queue_full" -> new QueueFull(code, detail);
                case "too_many_wrong_tokens" -> new AuthError(code, detail);
                default -> new RateLimited(code, detail);
            };
            default -> status >= 500 ? new Unavailable(code, detail) : new Refused(code, detail);
        };
        error.status = status;
        error.isTransient |= status == 408 || status == 429 && !(error instanceof AuthError);
        error.inDoubt = status >= 500 && status != 503 && status != 507;
        return error;
    }

    /** The broker's error code, or one of the library's. */
    public String code() {
        return code;
    }

    /** The field, header or parameter that the broker refused, such as {@code /subject}. */
    public Optional<String> pointer() {
        return Optional.ofNullable(pointer).filter(it -> !it.isEmpty());
    }

    /** The HTTP status, if there was a response. */
    public OptionalInt status() {
        return status == 0 ? OptionalInt.empty() : OptionalInt.of(status);
    }

    /** The name of the request in the broker's log. */
    public Optional<String> requestId() {
        return Optional.ofNullable(requestId);
    }

    /** How long the broker asked to wait, or zero. */
    public Duration retryAfter() {
        return Duration.ofSeconds(retryAfter);
    }

    /** A 503 speaks for one node only, and a full queue may have room at any moment. */
    long askedPause() {
        return status == 503 || this instanceof QueueFull ? 0 : retryAfter;
    }

    @Override
    public String getMessage() {
        return code + ": " + detail + (requestId == null ? "" : " (request " + requestId + ")");
    }

    /** A URL is invalid, or what answers there is not a Millrace broker. */
    public static final class BadAddress extends MillraceException {
        private static final long serialVersionUID = 1;

        BadAddress(String detail) {
            super("bad_address", detail);
        }
    }

    /** A certificate cannot be read, or the client or the broker does not trust the other's. */
    public static final class CertificateError extends MillraceException {
        private static final long serialVersionUID = 1;

        CertificateError(String detail) {
            super("bad_certificate", detail);
        }
    }

    /** The token is missing or invalid, or lacks a permission. */
    public static final class AuthError extends MillraceException {
        private static final long serialVersionUID = 1;

        AuthError(String code, String detail) {
            super(code, detail);
        }
    }

    /** No node could be reached, or none could serve the request. It had no effect. */
    public static final class Unavailable extends MillraceException {
        private static final long serialVersionUID = 1;

        Unavailable(String code, String detail) {
            super(code, detail);
            isTransient = true;
        }
    }

    /** The request may have taken effect. Repeating it as a new request can make a duplicate. */
    public static final class OutcomeUnknown extends MillraceException {
        private static final long serialVersionUID = 1;

        OutcomeUnknown(RuntimeException last) {
            super("outcome_unknown",
                "the request may have taken effect; it ended with " + last.getMessage());
            initCause(last);
            if (last instanceof MillraceException known) {
                status = known.status;
                requestId = known.requestId;
            }
        }

        @Override
        public String getMessage() {
            // The text of the last failure has the request id already.
            return code() + ": " + detail;
        }
    }

    /** The broker refused the request or the event, and {@link #code} says why. */
    public static class Refused extends MillraceException {
        private static final long serialVersionUID = 1;

        Refused(String code, String detail) {
            super(code, detail);
        }
    }

    /** The topic, queue or other resource does not exist. */
    public static final class NotFound extends Refused {
        private static final long serialVersionUID = 1;

        NotFound(String code, String detail) {
            super(code, detail);
        }
    }

    /** The event or request is too large. */
    public static final class TooLarge extends Refused {
        private static final long serialVersionUID = 1;

        TooLarge(String code, String detail) {
            super(code, detail);
        }

        /** A new error, since the events of a request may share one. */
        TooLarge withBase64Hint() {
            var error = new TooLarge(code(),
                detail + "; bytes travel as base64, so about 768 KiB of them fill 1 MiB");
            error.status = status;
            error.pointer = pointer;
            error.requestId = requestId;
            return error;
        }
    }

    /** A queue stayed full until the client's timeout. */
    public static final class QueueFull extends Refused {
        private static final long serialVersionUID = 1;

        QueueFull(String code, String detail) {
            super(code, detail);
        }
    }

    /** A rate limit or quota lasts longer than the client's timeout. */
    public static final class RateLimited extends Refused {
        private static final long serialVersionUID = 1;

        RateLimited(String code, String detail) {
            super(code, detail);
        }
    }

    /** Some leases have ended. The other messages of the call were settled. */
    public static final class LeaseLost extends Refused {
        private static final long serialVersionUID = 1;

        private final String[] receipts;

        LeaseLost(String code, String[] receipts) {
            super(code, receipts.length + " of the receipts have no lease");
            this.receipts = receipts;
        }

        /** The receipts whose leases have ended. */
        public List<String> receipts() {
            return List.of(receipts);
        }
    }

    /** The event was not stored, since it would have overtaken a failed event with its key. */
    public static final class EarlierEventFailed extends MillraceException {
        private static final long serialVersionUID = 1;

        EarlierEventFailed(MillraceException earlier) {
            super("earlier_event_failed",
                "an earlier event with this key failed with " + earlier.getMessage());
        }
    }

    /** The thread was interrupted while it waited for room. The event was not sent. */
    public static final class BufferFull extends MillraceException {
        private static final long serialVersionUID = 1;

        BufferFull() {
            super("buffer_full", "the thread was interrupted while the buffer was full");
        }
    }

    /** Handlers that ignore their cancellation occupy the whole worker. */
    public static final class HandlersStuck extends MillraceException {
        private static final long serialVersionUID = 1;

        HandlersStuck(String queue) {
            super("handlers_stuck", "the handlers of " + queue + " ignore their cancellation");
        }
    }

    /** The client is closed. */
    public static final class Closed extends MillraceException {
        private static final long serialVersionUID = 1;

        Closed() {
            super("closed", "the client is closed");
        }
    }
}
