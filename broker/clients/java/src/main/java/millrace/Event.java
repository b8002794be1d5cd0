package millrace;

import com.google.gson.JsonElement;
import com.google.gson.JsonObject;
import com.google.gson.JsonPrimitive;
import java.nio.ByteBuffer;
import java.nio.charset.CharacterCodingException;
import java.nio.charset.StandardCharsets;
import java.time.Duration;
import java.time.Instant;
import java.time.temporal.ChronoUnit;
import java.util.Base64;
import java.util.Set;
import java.util.UUID;
import java.util.function.Function;

/** An event to publish. Immutable. The broker checks the values of its attributes. */
public final class Event {
    private static final Set<String> RESERVED = Set.of("specversion", "id", "type", "source",
        "subject", "datacontenttype", "data", "data_base64");

    /** Whether its data is an application's value that no client's codec will see. */
    final boolean bypassesCodec;
    private final JsonObject fields = new JsonObject();
    private final Duration delay;
    /** Gives the JSON text of the data. Null if {@link #fields} has the data, or there is none. */
    private final Function<Codec, String> data;

    private Event(Builder builder) {
        builder.fields.entrySet().forEach(it -> fields.add(it.getKey(), it.getValue()));
        builder.attributes.entrySet().forEach(it -> fields.add(it.getKey(), it.getValue()));
        delay = builder.delay;
        bypassesCodec = builder.bypassesCodec;
        String type = Json.text(builder.attributes, "datacontenttype");
        String encoded = type != null && Json.isMediaType(type) ? asJson(builder.plain) : null;
        data = encoded != null ? codec -> encoded : builder.encoder;
        if (data != null) {
            fields.remove("data");
            fields.remove("data_base64");
        }
    }

    /** The JSON in bytes, or the object or array in a string. Null if there is none. */
    private static String asJson(Object plain) {
        if (plain instanceof byte[] bytes) {
            try {
                String text =
                    StandardCharsets.UTF_8.newDecoder().decode(ByteBuffer.wrap(bytes)).toString();
                return JsonSyntax.isValid(text) ? text : null;
            } catch (CharacterCodingException e) {
                return null;
            }
        }
        return plain instanceof String text && JsonSyntax.isValid(text)
            && "{[".indexOf(text.strip().charAt(0)) >= 0 ? text : null;
    }

    /** Begins an event whose data the client's {@link Codec} encodes, each time that it is sent. */
    public static Builder of(Object data) {
        var builder = new Builder("application/json", "data", null, data);
        builder.encoder = codec -> {
            String json = Json.convert(() -> codec.encode(data));
            if (json == null || !JsonSyntax.isValid(json)) {
                throw new IllegalArgumentException("the codec did not return JSON");
            }
            return json;
        };
        return builder;
    }

    /** Begins an event whose data {@link Codec#standard} encodes now, such as a record or map. */
    public static Builder json(Object data) {
        JsonElement tree = GsonCodec.INSTANCE.tree(data);
        var builder = new Builder("application/json", "data", tree, data);
        builder.bypassesCodec = !(data instanceof JsonElement);
        return builder;
    }

    /** Begins an event whose data is this JSON text, for example from another JSON library. */
    public static Builder rawJson(String data) {
        return new Builder("application/json", "data", Json.parse(data), null);
    }

    /** Begins an event whose data is text. */
    public static Builder text(String data) {
        return new Builder("text/plain; charset=utf-8", "data", new JsonPrimitive(data), data);
    }

    /** Begins an event whose data is bytes. */
    public static Builder bytes(byte[] data) {
        var encoded = new JsonPrimitive(Base64.getEncoder().encodeToString(data));
        return new Builder("application/octet-stream", "data_base64", encoded, data);
    }

    /** Begins an event without data. */
    public static Builder empty() {
        return new Builder();
    }

    /** The CloudEvent with the defaults of one call, for {@link #write}. */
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

    /** The JSON text of a stamped event. Encoded data goes in as it is, to keep its digits. */
    String write(JsonObject stamped, Codec codec) {
        String text = Json.write(stamped);
        return data == null ? text
            : text.substring(0, text.length() - 1) + ",\"data\":" + data.apply(codec).strip() + "}";
    }

    /** The attributes of an event. A null string selects the default. */
    public static final class Builder {
        private final JsonObject fields = new JsonObject();
        private final JsonObject attributes = new JsonObject();
        private Duration delay;
        /** The data if it is a string or bytes, which a content type may declare to be JSON. */
        private Object plain;
        private Function<Codec, String> encoder;
        private boolean bypassesCodec;

        private Builder() { }

        private Builder(String contentType, String member, JsonElement data, Object given) {
            plain = given instanceof byte[] bytes ? bytes.clone() : given;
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

        /**
         * By default JSON, plain text or {@code application/octet-stream}, as the data is. With a
         * JSON type, bytes that are JSON and a string that is an object or array are sent as such.
         */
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
