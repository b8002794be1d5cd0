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
import java.util.HashMap;
import java.util.Map;
import java.util.concurrent.Callable;
import java.util.regex.Pattern;

/** Gson without its leniency, since one malformed event would fail its whole batch. */
final class Json {
    static final Gson GSON = new GsonBuilder().serializeNulls().create();
    private static final TypeAdapter<JsonElement> STRICT = GSON.getAdapter(JsonElement.class);
    private static final Pattern MEDIA_TYPE = Pattern.compile("(?is)[^;]*[/+]json\\s*(;.*)?");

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

    /** The broker's rule. A type such as {@code application/x-ndjson} is text. */
    static boolean isMediaType(String contentType) {
        return MEDIA_TYPE.matcher(contentType).matches();
    }

    static String write(JsonElement value) {
        return STRICT.toJson(value);
    }

    static byte[] encode(JsonElement value) {
        return encode(write(value));
    }

    static byte[] encode(String json) {
        try {
            CharBuffer text = CharBuffer.wrap(json.toCharArray());
            ByteBuffer bytes = StandardCharsets.UTF_8.newEncoder().encode(text);
            return Arrays.copyOf(bytes.array(), bytes.limit());
        } catch (CharacterCodingException e) {
            throw new IllegalArgumentException("a string has an unpaired surrogate", e);
        }
    }

    /** Calls a codec, which may throw anything. */
    static <T> T convert(Callable<T> codec) {
        try {
            return codec.call();
        } catch (RuntimeException e) {
            throw e;
        } catch (Exception e) {
            throw new IllegalArgumentException("the codec failed: " + e.getMessage(), e);
        }
    }

    /** The exact text of each member of a valid object or array, by its name or index. */
    static Map<String, String> members(String json) {
        var found = new HashMap<String, String>();
        String name = null;
        boolean inString = false;
        for (int at = 0, start = 0, depth = 0; at < json.length(); at++) {
            char next = json.charAt(at);
            if (next == '\\') {
                at++;
            } else if (inString || next == '"') {
                inString ^= next == '"';
            } else if (next == '{' || next == '[') {
                start = ++depth == 1 ? at + 1 : start;
            } else if (":,}]".indexOf(next) >= 0) {
                if (depth == 1) {
                    String text = json.substring(start, at).trim();
                    if (next == ':') {
                        name = parse(text).getAsString();
                    } else if (!text.isEmpty()) {
                        found.put(name != null ? name : String.valueOf(found.size()), text);
                    }
                    start = at + 1;
                }
                depth -= next == '}' || next == ']' ? 1 : 0;
            }
        }
        return found;
    }

    /** A member as text, or null if it is absent. */
    static String text(JsonObject object, String name) {
        JsonElement value = object.get(name);
        return value != null && value.isJsonPrimitive() ? value.getAsString() : null;
    }
}
