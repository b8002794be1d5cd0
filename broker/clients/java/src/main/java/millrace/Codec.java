package millrace;

import java.lang.reflect.Type;

/**
 * Converts between an application's values and JSON, for {@link Event#of} and
 * {@link Message#data(Type)}. It is called on several threads at once. A checked exception reaches
 * the caller as the cause of an {@link IllegalArgumentException}.
 */
public interface Codec {
    /** The JSON text of a value. */
    String encode(Object value) throws Exception;

    /** The value of a JSON text, as an instance of the type. */
    Object decode(String json, Type type) throws Exception;

    /** Gson with exact numbers, {@code Optional}, and times in ISO 8601. */
    static Codec standard() {
        return GsonCodec.INSTANCE;
    }
}
