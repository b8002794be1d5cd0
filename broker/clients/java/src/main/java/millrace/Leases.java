package millrace;

import com.google.gson.JsonArray;
import com.google.gson.JsonElement;
import com.google.gson.JsonObject;
import com.google.gson.JsonPrimitive;
import java.util.ArrayList;
import java.util.Collection;
import java.util.LinkedHashMap;
import java.util.List;
import java.util.Map;
import millrace.Exchange.Expected;
import millrace.MillraceException.BadAddress;
import millrace.MillraceException.Unavailable;

/**
 * The requests that take and settle the leases of a queue, with their fallbacks for older brokers.
 * {@code limit} bounds the silence in each attempt.
 */
record Leases(Transport transport, String path, double limit, Health health) {
    static final int RECEIPTS_MAX = 1000;

    static boolean isLost(String code) {
        return "receipt_expired".equals(code) || "receipt_invalid".equals(code);
    }

    /** The code for each receipt in the {@code failed} of a response, which may be null. */
    static Map<String, String> codes(JsonArray failed) {
        var codes = new LinkedHashMap<String, String>();
        for (JsonElement item : failed == null ? new JsonArray() : failed) {
            JsonObject failure = item.getAsJsonObject();
            codes.put(failure.get("receipt").getAsString(), failure.get("code").getAsString());
        }
        return codes;
    }

    /** Makes one attempt to receive. */
    Response receive(JsonObject fields, long wait) throws InterruptedException {
        return receive(fields, wait, null);
    }

    /** The same, without a warning if the broker refuses it with this code. */
    Response receive(JsonObject fields, long wait, String refusal) throws InterruptedException {
        fields.addProperty("wait_seconds", wait);
        return post("receive", fields, wait, new Expected("messages", refusal));
    }

    /** Makes one attempt to learn whether messages are ready. False if it may not ask. */
    boolean hasReady() throws InterruptedException {
        Request request = Request.builder("GET", path).build();
        Response response = send(request, 0, new Expected("counters", null));
        if (response.status() == 403) {
            return false;
        }
        if (response.checked().json() instanceof JsonObject queue
                && queue.get("counters") instanceof JsonObject counters
                && counters.get("ready") instanceof JsonPrimitive ready && ready.isNumber()) {
            return ready.getAsLong() > 0;
        }
        throw new BadAddress("the response is not that of a Millrace broker; check the URL");
    }

    List<Message> messages(Response response) {
        return Message.listOf(response, transport.settings.codec());
    }

    /** Makes one attempt to settle. Returns the codes of the receipts that failed. */
    Map<String, String> attempt(Settlement how, Collection<String> receipts, boolean inDoubt)
            throws InterruptedException {
        var fields = new JsonObject();
        fields.add("receipts", Json.GSON.toJsonTree(receipts.toArray(String[]::new)));
        String timeField = how.verb().equals("extend") ? "visibility_seconds" : "delay_seconds";
        fields.addProperty(timeField, how.seconds());
        fields.addProperty("reason", how.reason());
        if (inDoubt && how.equals(Settlement.ACK)) {
            fields.addProperty("late", true);
        }
        return codes(post(how.verb(), fields, 0, new Expected("failed", null)).list("failed"));
    }

    /** Repeats the request until each receipt has a result. Returns the codes of lost leases. */
    Map<String, String> settle(Settlement how, List<String> receipts, Retries retries)
            throws InterruptedException {
        var remaining = new ArrayList<>(receipts);
        var lost = new LinkedHashMap<String, String>();
        String feature = how.equals(Settlement.RELEASE) ? "release"
            : how.verb().equals("nack") && how.reason() != null ? "reason" : null;
        while (!remaining.isEmpty()) {
            List<String> part = remaining.subList(0, Math.min(remaining.size(), RECEIPTS_MAX));
            boolean fallsBack = feature != null && !transport.supports(feature);
            try {
                var failed = attempt(fallsBack ? fallback(how) : how, part, retries.inDoubt);
                part.clear();
                failed.forEach((receipt, code) -> {
                    if (isLost(code)) {
                        lost.put(receipt, code);
                    } else {
                        part.add(receipt);
                    }
                });
                if (!part.isEmpty()) {
                    String code = failed.get(part.get(0));
                    var error = new Unavailable(code, "some messages are unavailable");
                    error.inDoubt = failed.containsValue("outcome_unknown");
                    warn("retrying requests to", error.getMessage());
                    throw error;
                }
            } catch (MillraceException error) {
                if (feature == null || fallsBack || !transport.dropIfUnsupported(feature, error)) {
                    retries.after(error);
                }
            }
        }
        return lost;
    }

    void warn(String what, String why) {
        transport.log.warn(what + " " + path, why);
    }

    private static Settlement fallback(Settlement how) {
        return how.equals(Settlement.RELEASE)
            ? Settlement.nack(0L, null) : Settlement.nack(how.seconds(), null);
    }

    private Response post(String verb, JsonObject fields, long wait, Expected expected)
            throws InterruptedException {
        fields.entrySet().removeIf(field -> field.getValue().isJsonNull());
        var request = new Request("POST", path + "/" + verb, Map.of(), Json.encode(fields), true);
        return send(request, wait, expected);
    }

    private Response send(Request request, long wait, Expected expected)
            throws InterruptedException {
        try {
            Response response = transport.attempt(
                new Exchange.Call(request, new Patience(limit, wait), health::sending, expected));
            health.finished(!response.isNodeFailure());
            return response;
        } catch (MillraceException error) {
            health.finished(false);
            throw error;
        }
    }
}
