package millrace;

import java.net.URI;
import java.net.URLDecoder;
import java.net.URLEncoder;
import java.net.http.HttpRequest;
import java.nio.charset.StandardCharsets;
import java.time.Duration;
import java.util.HashMap;
import java.util.Locale;
import java.util.Map;
import java.util.Set;

/** A call of any route except a stream, for {@link Client#request}. Immutable. */
public final class Request {
    private static final Set<String> READS = Set.of("GET", "HEAD", "OPTIONS");
    private static final Set<String> FRAMING = Set.of("accept-encoding", "transfer-encoding");
    private static final String RULE = "this cannot be sent unchanged as one request with one JSON "
        + "response: it is a stream, has an unusual method, a framing header, a path with . or .. "
        + "or of over 65000 bytes, or is an AWS or CMQ Action that needs POST";

    final String method;
    final String path;
    final Map<String, String> headers;
    final byte[] body;
    final boolean isIdempotent;
    final double waitSeconds;

    Request(String method, String path, Map<String, String> headers, byte[] body,
            boolean isIdempotent) {
        this(method, path, headers, body, isIdempotent, 0);
    }

    Request(String method, String path, Map<String, String> headers, byte[] body,
            boolean isIdempotent, double waitSeconds) {
        this.method = method;
        this.path = path;
        this.headers = Map.copyOf(headers);
        this.body = body;
        this.isIdempotent = isIdempotent;
        this.waitSeconds = waitSeconds;
    }

    /** Begins a request. The path, such as {@code /v1/queues}, may have an encoded query. */
    public static Builder builder(String method, String path) {
        return new Builder(method.toUpperCase(Locale.ROOT), path);
    }

    static String segment(String name) {
        // A proxy may resolve these, which would make a request one for another route.
        if (name.equals(".") || name.equals("..")) {
            throw new IllegalArgumentException("a name cannot be . or ..");
        }
        return escape(name);
    }

    static String escape(String text) {
        // The URL encoder would write a question mark instead.
        if (!StandardCharsets.UTF_8.newEncoder().canEncode(text)) {
            throw new IllegalArgumentException("a string has an unpaired surrogate");
        }
        return URLEncoder.encode(text, StandardCharsets.UTF_8)
            .replace("+", "%20").replace("%3A", ":");
    }

    /** For the log, and so without the query, which could have a secret. */
    String summary() {
        return method + " " + path.split("\\?", 2)[0];
    }

    boolean isRead() {
        return READS.contains(method);
    }

    /** The parts of a request. */
    public static final class Builder {
        private final String method;
        private final Map<String, String> headers = new HashMap<>();
        private String path;
        private byte[] body = {};
        private boolean isIdempotent;
        private double waitSeconds;

        private Builder(String method, String path) {
            if (!path.matches("/(?!/)[!-~&&[^#]]*")) {
                throw new IllegalArgumentException(
                    "the path must start with one / and be percent-encoded, as in /v1/queues");
            }
            this.method = method;
            this.path = URI.create(path).toString();
            isIdempotent = READS.contains(method) || Set.of("PUT", "DELETE").contains(method);
        }

        /** Adds a parameter to the query. */
        public Builder query(String name, Object value) {
            path += (path.contains("?") ? "&" : "?") + escape(name) + "=" + escape("" + value);
            return this;
        }

        /** Sets a header. The content type is JSON by default. */
        public Builder header(String name, String value) {
            try {
                HttpRequest.newBuilder().header(name, value);
            } catch (IllegalArgumentException e) {
                // Without the cause, which quotes a value that could be a secret.
                throw new IllegalArgumentException("the header " + name + " cannot be sent");
            }
            headers.put(name.toLowerCase(Locale.ROOT), value);
            return this;
        }

        /** Sets the body to a value that {@link Codec#standard} can write. */
        public Builder json(Object value) {
            body = Json.encode(GsonCodec.INSTANCE.tree(value));
            return this;
        }

        /** Sets the body to these bytes. */
        public Builder bytes(byte[] value) {
            body = value.clone();
            return this;
        }

        /** Whether to repeat it after an unknown outcome. By default reads, PUT and DELETE are. */
        public Builder idempotent(boolean value) {
            isIdempotent = value;
            return this;
        }

        /** Extends the timeouts by the time that the broker may take, as in a long poll. */
        public Builder waitTime(Duration value) {
            waitSeconds = Time.seconds(value, "waitTime");
            return this;
        }

        /** Makes the request. */
        public Request build() {
            if (!isPlain()) {
                throw new IllegalArgumentException(RULE);
            }
            return new Request(method, path, headers, body, isIdempotent, waitSeconds);
        }

        /** Whether it can be sent unchanged, as one request with one response. */
        private boolean isPlain() {
            String route = URI.create(path).getPath();
            String accept = headers.getOrDefault("accept", "").toLowerCase(Locale.ROOT);
            boolean isChanged = !method.matches("GET|HEAD|OPTIONS|POST|PUT|PATCH|DELETE")
                || path.length() > 65_000 || route.matches("(?s).*/\\.\\.?(/.*)?")
                || headers.keySet().stream().anyMatch(FRAMING::contains);
            boolean isStream =
                route.matches("/v1/queues/[^/]+/stream") || accept.contains("text/event-stream");
            boolean isRepeatedAction = !method.equals("POST") && !route.startsWith("/v1/")
                && URLDecoder.decode(path, StandardCharsets.UTF_8).matches("(?s).*[?&]Action=.*");
            return !isChanged && !isStream && !isRepeatedAction;
        }
    }
}
