package millrace;

import com.google.gson.Gson;
import com.google.gson.GsonBuilder;
import com.google.gson.JsonElement;
import com.google.gson.JsonObject;
import com.google.gson.TypeAdapter;
import com.google.gson.stream.JsonReader;
import java.io.IOException;
import java.io.StringReader;
import java.nio.ByteBuffer;
import java.nio.CharBuffer;
import java.nio.charset.CharacterCodingException;
import java.nio.charset.StandardCharsets;
import java.util.Arrays;

/** Gson without its leniency, since one malformed event would fail its whole batch. */
final class Json {
    static final Gson GSON = new GsonBuilder().serializeNulls().create();
    private static final TypeAdapter<JsonElement> STRICT = GSON.getAdapter(JsonElement.class);

    private Json() { }

    static JsonElement parse(String text) {
        try {
            var reader = new JsonReader(new StringReader(text));
            JsonElement value = STRICT.read(reader);
            reader.peek(); // Throws if anything follows the value.
            return value;
        } catch (IOException e) {
            throw new IllegalArgumentException("the text is not JSON", e);
        }
    }

    static byte[] encode(JsonElement value) {
        try {
            CharBuffer text = CharBuffer.wrap(STRICT.toJson(value).toCharArray());
            ByteBuffer bytes = StandardCharsets.UTF_8.newEncoder().encode(text);
            return Arrays.copyOf(bytes.array(), bytes.limit());
        } catch (CharacterCodingException e) {
            throw new IllegalArgumentException("a string has an unpaired surrogate", e);
        }
    }

    /** A member as text, or null if it is absent. */
    static String text(JsonObject object, String name) {
        JsonElement value = object.get(name);
        return value != null && value.isJsonPrimitive() ? value.getAsString() : null;
    }
}
