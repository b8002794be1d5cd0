package millrace;

import java.nio.charset.StandardCharsets;

/** What to do with a lease: the route, and its delay or new length and its reason, if any. */
record Settlement(String verb, Long seconds, String reason) {
    static final Settlement ACK = new Settlement("ack", null, null);
    static final Settlement RELEASE = new Settlement("release", null, null);
    private static final int REASON_BYTES = 256;

    Settlement {
        if (reason != null) {
            // The broker refuses a longer reason, and half a character.
            byte[] bytes = reason.getBytes(StandardCharsets.UTF_8);
            int end = Math.min(bytes.length, REASON_BYTES);
            while (end < bytes.length && (bytes[end] & 0xC0) == 0x80) {
                end--;
            }
            reason = new String(bytes, 0, end, StandardCharsets.UTF_8);
        }
    }

    static Settlement nack(Long delay, String reason) {
        return new Settlement("nack", delay, reason);
    }

    static Settlement reject(String reason) {
        return new Settlement("reject", null, reason);
    }

    static Settlement extend(long lease) {
        return new Settlement("extend", lease, null);
    }

    boolean isVerdict() {
        return !verb.equals("extend");
    }

    boolean isReject() {
        return verb.equals("reject");
    }

    /** Whether the message will be received again. */
    boolean returnsMessage() {
        return verb.equals("nack") || verb.equals("release");
    }
}
