package millrace;

import com.google.gson.JsonArray;
import com.google.gson.JsonElement;
import com.google.gson.JsonNull;
import com.google.gson.JsonObject;
import com.google.gson.JsonParseException;
import com.google.gson.JsonParser;
import com.google.gson.JsonPrimitive;
import java.net.http.HttpHeaders;
import java.net.http.HttpResponse;
import java.nio.charset.StandardCharsets;
import java.util.Objects;
import java.util.Set;
import millrace.Exchange.Call;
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
    private final boolean isForeign;

    Response(String url, Call call, Contact contact, HttpResponse<byte[]> response) {
        status = response.statusCode();
        headers = response.headers();
        bytes = response.body();
        json = parse();

        isForeign = isForeign(call, contact);
        error = isForeign ? foreignError(url, contact) : classify(url, call.request().method);
        if (provesBroker(call)) {
            contact.make();
        }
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
        return status >= 500 || isForeign;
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

    private boolean isSuccess() {
        return status < 300 || status == 304;
    }

    /** Gateways have errors in JSON too, whose {@code code} is a number. */
    private boolean isProblem() {
        return status >= 400 && json instanceof JsonObject body
            && body.get("code") instanceof JsonPrimitive code && code.isString();
    }

    private boolean provesBroker(Call call) {
        if (!isSuccess() || isForeign) {
            return isProblem();
        }
        return call.expected().member() != null
            || json.isJsonObject() && headers.firstValue("x-request-id").isPresent();
    }

    /** Whether it is neither a broker's, nor an error with a meaning that a proxy may give. */
    private boolean isForeign(Call call, Contact contact) {
        if (!isSuccess()) {
            boolean hasNoBody = status >= 400 && call.request().method.equals("HEAD");
            return !isProblem() && !hasNoBody && status < 500 && !PROXY_REFUSALS.contains(status);
        }

        String member = call.expected().member();
        if (member != null) {
            return !(json instanceof JsonObject body && body.has(member));
        }
        // The application may call any route, but none of the API answers with a page.
        return contact.isMade() && call.request().path.startsWith("/v1/")
            && headers.firstValue("content-type").orElse("").startsWith("text/html");
    }

    private MillraceException foreignError(String url, Contact contact) {
        MillraceException foreign = contact.foreignResponse(
            url + " answers " + status + ", and not as a Millrace broker", "check the URL",
            status < 300);
        foreign.status = status;
        return foreign;
    }

    private MillraceException classify(String url, String method) {
        if (isSuccess()) {
            return null;
        }
        if (isProblem()) {
            return problem(status, json.getAsJsonObject());
        }
        if (method.equals("HEAD")) {
            return problem(
                status, "http_" + status, "a response to HEAD has no details; use GET to see them");
        }

        var failure = problem(status, "http_" + status, "a proxy at " + url + " failed");
        // Only the broker's own 503 promises that nothing has happened.
        failure.inDoubt = status >= 500;
        return failure;
    }
}
