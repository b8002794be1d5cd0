package millrace;

import com.google.gson.JsonArray;
import com.google.gson.JsonElement;
import com.google.gson.JsonNull;
import com.google.gson.JsonObject;
import com.google.gson.JsonParser;
import java.lang.reflect.Type;
import java.nio.charset.StandardCharsets;
import java.util.ArrayList;
import java.util.Base64;
import java.util.List;
import java.util.Optional;

/** A leased message. */
public final class Message {
    volatile boolean isCancelled;
    private final JsonObject received;
    /** The text of {@link #received}, since Gson reads some large numbers as strings. */
    private final String raw;
    private final JsonObject event;
    private final String receipt;
    private final Optional<String> key;
    private final Codec codec;

    private Message(JsonObject received, String raw, Codec codec) {
        this.codec = codec;
        this.raw = raw;
        this.received = received;
        event = received.getAsJsonObject("event");
        receipt = received.get("receipt").getAsString();
        key = attribute("partitionkey");
    }

    /** A message with this JSON data, for a unit test of a handler. */
    public static Message of(Object data) {
        return of(Event.json(data).build());
    }

    /** The first delivery of an event, for a unit test of a handler. */
    public static Message of(Event event) {
        return of(event, 1, Codec.standard());
    }

    /** Like {@link #of(Event)}, with the number of the attempt and the client's codec. */
    public static Message of(Event event, int receiveCount, Codec codec) {
        String raw = "{\"receipt\":\"test\",\"sequence\":1,\"receive_count\":" + receiveCount
            + ",\"event\":" + event.write(event.stamp(), codec) + "}";
        Json.encode(raw); // Refuses what a send would refuse.
        return new Message(JsonParser.parseString(raw).getAsJsonObject(), raw, codec);
    }

    static List<Message> listOf(Response response, Codec codec) {
        JsonArray items = response.list("messages");
        String body = new String(response.bytes(), StandardCharsets.UTF_8);
        var texts = Json.members(Json.members(body).get("messages"));
        var messages = new ArrayList<Message>();
        for (int at = 0; at < items.size(); at++) {
            messages.add(new Message(items.get(at).getAsJsonObject(), texts.get("" + at), codec));
        }
        return List.copyOf(messages);
    }

    /** The event's id. */
    public String id() {
        return Json.text(event, "id");
    }

    /** The event's type. */
    public String type() {
        return Json.text(event, "type");
    }

    /** The event's source. */
    public String source() {
        return Json.text(event, "source");
    }

    /** The event's subject. */
    public Optional<String> subject() {
        return attribute("subject");
    }

    /** The event's {@code partitionkey}. */
    public Optional<String> key() {
        return key;
    }

    /** The media type of the data. */
    public Optional<String> contentType() {
        return attribute("datacontenttype");
    }

    /** Any attribute as text, such as {@code traceparent}, {@code tracestate} or an extension. */
    public Optional<String> attribute(String name) {
        return Optional.ofNullable(Json.text(event, name));
    }

    /** The whole CloudEvent in its JSON form. */
    public JsonObject event() {
        return event;
    }

    /** JSON data or text. {@link JsonNull} if the event has other bytes or no data. */
    public JsonElement data() {
        if (event.has("data_base64") && contentType().filter(Json::isMediaType).isPresent()) {
            return JsonParser.parseString(text());
        }
        return event.has("data") ? event.get("data") : JsonNull.INSTANCE;
    }

    /**
     * JSON data, read by the client's {@link Codec} into a class such as a record. Bytes are read
     * as JSON too. The standard codec throws if a value does not fit its field.
     */
    public <T> T data(Class<T> type) {
        return data((Type) type);
    }

    /** Like {@link #data(Class)}, for a generic type such as {@code List<Order>}. */
    @SuppressWarnings("unchecked")
    public <T> T data(Type type) {
        String json = event.has("data") ? rawData() : text();
        return json.isEmpty() ? null : (T) Json.convert(() -> codec.decode(json, type));
    }

    /** The data as text: the exact JSON text, bytes read as UTF-8, and empty if there is none. */
    public String text() {
        if (!event.has("data")) {
            return new String(bytes(), StandardCharsets.UTF_8);
        }
        String json = rawData();
        boolean isText =
            json.startsWith("\"") && !contentType().map(Json::isMediaType).orElse(true);
        return isText ? data().getAsString() : json;
    }

    private String rawData() {
        return Json.members(Json.members(raw).get("event")).get("data");
    }

    /** The data as bytes: text and JSON in UTF-8, and empty if there is none. */
    public byte[] bytes() {
        return event.has("data") ? text().getBytes(StandardCharsets.UTF_8)
            : Base64.getDecoder().decode(attribute("data_base64").orElse(""));
    }

    /** Names the lease in the calls that settle it. */
    public String receipt() {
        return receipt;
    }

    /** The message's number in its queue. */
    public long sequence() {
        return received.get("sequence").getAsLong();
    }

    /** The number of this attempt, from 1. */
    public int receiveCount() {
        return received.has("receive_count") ? received.get("receive_count").getAsInt() : 1;
    }

    /** The origin of a dead letter, with {@code queue}, {@code reason} and {@code detail}. */
    public Optional<JsonObject> deadLetter() {
        return received.get("dead_letter") instanceof JsonObject origin
            ? Optional.of(origin) : Optional.empty();
    }

    /** Whether the handler should stop. Its thread is interrupted too, and its outcome ignored. */
    public boolean isCancelled() {
        return isCancelled;
    }

    @Override
    public String toString() {
        return "Message[id=" + id() + ", type=" + type() + ", sequence=" + sequence() + "]";
    }
}
