package millrace;

import com.google.gson.JsonElement;
import com.google.gson.JsonObject;
import com.google.gson.JsonPrimitive;
import java.time.Duration;
import java.time.Instant;
import java.time.temporal.ChronoUnit;
import java.util.Base64;
import java.util.Set;
import java.util.UUID;

/** An event to publish. Immutable. The broker checks the values of its attributes. */
public final class Event {
    private static final Set<String> RESERVED = Set.of("specversion", "id", "type", "source",
        "subject", "datacontenttype", "data", "data_base64");

    private final JsonObject fields = new JsonObject();
    private final Duration delay;

    private Event(Builder builder) {
        builder.fields.entrySet().forEach(it -> fields.add(it.getKey(), it.getValue()));
        builder.attributes.entrySet().forEach(it -> fields.add(it.getKey(), it.getValue()));
        delay = builder.delay;
    }

    /** Begins an event whose data is a value that Gson can write, such as a record or a map. */
    public static Builder json(Object data) {
        return new Builder("application/json", "data", Json.GSON.toJsonTree(data));
    }

    /** Begins an event whose data is this JSON text, for example from another JSON library. */
    public static Builder rawJson(String data) {
        return new Builder("application/json", "data", Json.parse(data));
    }

    /** Begins an event whose data is text. */
    public static Builder text(String data) {
        return new Builder("text/plain; charset=utf-8", "data", new JsonPrimitive(data));
    }

    /** Begins an event whose data is bytes. */
    public static Builder bytes(byte[] data) {
        var encoded = new JsonPrimitive(Base64.getEncoder().encodeToString(data));
        return new Builder("application/octet-stream", "data_base64", encoded);
    }

    /** Begins an event without data. */
    public static Builder empty() {
        return new Builder();
    }

    /** The CloudEvent in its JSON form, with the defaults of one call. */
    JsonObject stamp() {
        Instant now = Instant.now().truncatedTo(ChronoUnit.MILLIS);
        var event = new JsonObject();
        event.addProperty("specversion", "1.0");
        event.addProperty("id", UUID.randomUUID().toString());
        event.addProperty("type", "millrace.message");
        event.addProperty("source", "/millrace/client");
        event.addProperty("time", now.toString());
        fields.entrySet().forEach(it -> event.add(it.getKey(), it.getValue()));
        if (delay != null) {
            event.addProperty("deliverat", now.plusMillis(delay.toMillis()).toString());
        }
        return event;
    }

    /** The attributes of an event. A null string selects the default. */
    public static final class Builder {
        private final JsonObject fields = new JsonObject();
        private final JsonObject attributes = new JsonObject();
        private Duration delay;

        private Builder() { }

        private Builder(String contentType, String member, JsonElement data) {
            fields.addProperty("datacontenttype", contentType);
            fields.add(member, data);
        }

        /** By default a random UUID for each call that sends the event. */
        public Builder id(String id) {
            return set("id", id);
        }

        /** By default {@code millrace.message}. */
        public Builder type(String type) {
            return set("type", type);
        }

        /** By default {@code /millrace/client}. */
        public Builder source(String source) {
            return set("source", source);
        }

        /** What the event is about, within its source. */
        public Builder subject(String subject) {
            return set("subject", subject);
        }

        /** The {@code partitionkey}. Events with one key are stored in the order of the calls. */
        public Builder key(String key) {
            return set("partitionkey", key);
        }

        /** By default JSON, plain text or {@code application/octet-stream}, as the data is. */
        public Builder contentType(String contentType) {
            return set("datacontenttype", contentType);
        }

        /** The W3C trace context. By default it comes from the client's {@link Tracing}. */
        public Builder trace(String traceparent, String tracestate) {
            return set("traceparent", traceparent).set("tracestate", tracestate);
        }

        /** The time until delivery, by this machine's clock. Even zero overrides the queue's. */
        public Builder delay(Duration value) {
            Time.seconds(value, "delay");
            delay = value;
            return this;
        }

        /** A further attribute, such as {@code deduplicationid}. */
        public Builder extension(String name, String value) {
            return set(checked(name), value);
        }

        /** A further attribute, such as {@code priority}. */
        public Builder extension(String name, int value) {
            attributes.addProperty(checked(name), value);
            return this;
        }

        /** A further attribute. */
        public Builder extension(String name, boolean value) {
            attributes.addProperty(checked(name), value);
            return this;
        }

        /** Makes the event. */
        public Event build() {
            return new Event(this);
        }

        private Builder set(String name, String value) {
            if (value == null) {
                attributes.remove(name);
            } else {
                attributes.addProperty(name, value);
            }
            return this;
        }

        private static String checked(String name) {
            if (RESERVED.contains(name)) {
                throw new IllegalArgumentException(name + " cannot be an extension");
            }
            return name;
        }
    }
}
