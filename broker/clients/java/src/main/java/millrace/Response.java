package millrace;

import com.google.gson.JsonArray;
import com.google.gson.JsonElement;
import com.google.gson.JsonNull;
import com.google.gson.JsonObject;
import com.google.gson.JsonParseException;
import com.google.gson.JsonParser;
import java.net.http.HttpHeaders;
import java.nio.charset.StandardCharsets;
import java.util.Objects;
import java.util.Set;
import millrace.MillraceException.BadAddress;

/** The response to a {@link Request}. */
public final class Response {
    private static final Set<Integer> PROXY_REFUSALS = Set.of(401, 403, 408, 413, 429);

    /** Null for a success. */
    final MillraceException error;
    private final int status;
    private final HttpHeaders headers;
    private final byte[] bytes;
    private final JsonElement json;

    Response(String url, String method, int status, HttpHeaders headers, byte[] bytes) {
        this.status = status;
        this.headers = headers;
        this.bytes = bytes;
        json = parse();
        error = classify(url, method);
    }

    /** The HTTP status. */
    public int status() {
        return status;
    }

    /** The HTTP headers. */
    public HttpHeaders headers() {
        return headers;
    }

    /** The body as it arrived. */
    public byte[] bytes() {
        return bytes.clone();
    }

    /** The parsed body, or {@link JsonNull} if it is empty or not JSON. */
    public JsonElement json() {
        return json;
    }

    /** Whether another node might do better. */
    boolean isNodeFailure() {
        return status >= 500 || error instanceof BadAddress;
    }

    Response checked() {
        if (error != null) {
            throw error;
        }
        return this;
    }

    /** A list in the body, also in that of an error, or null. */
    JsonArray optionalList(String name) {
        return json instanceof JsonObject body && body.get(name) instanceof JsonArray list
            ? list : null;
    }

    /** A list that every successful response of this route has. */
    JsonArray list(String name) {
        JsonArray list = checked().optionalList(name);
        if (list == null) {
            throw new BadAddress("the response is not that of a Millrace broker; check the URL");
        }
        return list;
    }

    /** The error for a problem document: the body, or the result of one event. */
    MillraceException problem(int problemStatus, JsonObject problem) {
        var error = problem(problemStatus, problem.get("code").getAsString(), describe(problem));
        error.pointer = Json.text(problem, "pointer");
        return error;
    }

    private static String describe(JsonObject problem) {
        var text = new StringBuilder(Objects.requireNonNullElse(Json.text(problem, "detail"), ""));
        String pointer = Json.text(problem, "pointer");
        if (pointer != null && !pointer.isEmpty()) {
            text.append(" (at ").append(pointer).append(')');
        }
        // The first of all problems is this one.
        for (int at = 1; problem.get("errors") instanceof JsonArray all && at < all.size(); at++) {
            if (all.get(at) instanceof JsonObject other) {
                text.append("; ").append(describe(other));
            }
        }
        return text.toString();
    }

    private MillraceException problem(int problemStatus, String code, String detail) {
        MillraceException problem = MillraceException.of(problemStatus, code, detail);
        problem.requestId = headers.firstValue("x-request-id").orElse(null);
        problem.retryAfter = headers.firstValue("retry-after")
            .filter(value -> value.matches("\\d{1,18}")).map(Long::valueOf).orElse(0L);
        return problem;
    }

    private JsonElement parse() {
        try {
            // Lenient, since the strict parser refuses some very long numbers, and one event must
            // not fail a receive.
            return headers.firstValue("content-type").orElse("").contains("json")
                ? JsonParser.parseString(new String(bytes, StandardCharsets.UTF_8))
                : JsonNull.INSTANCE;
        } catch (JsonParseException e) {
            return JsonNull.INSTANCE;
        }
    }

    private MillraceException classify(String url, String method) {
        if (status < 300 || status == 304) {
            return null;
        }
        if (status >= 400 && json instanceof JsonObject body && Json.text(body, "code") != null) {
            return problem(status, body);
        }
        if (status >= 400 && method.equals("HEAD")) {
            return problem(
                status, "http_" + status, "a response to HEAD has no details; use GET to see them");
        }
        if (status >= 500 || PROXY_REFUSALS.contains(status)) {
            var failure = problem(status, "http_" + status, "a proxy at " + url + " failed");
            // Only the broker's own 503 promises that nothing has happened.
            failure.inDoubt = status >= 500;
            return failure;
        }
        var stranger = new BadAddress(
            url + " answers " + status + ", and not as a Millrace broker; check the URL");
        stranger.status = status;
        return stranger;
    }
}
