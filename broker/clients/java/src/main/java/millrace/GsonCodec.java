package millrace;

import com.google.gson.Gson;
import com.google.gson.GsonBuilder;
import com.google.gson.JsonArray;
import com.google.gson.JsonElement;
import com.google.gson.JsonIOException;
import com.google.gson.JsonObject;
import com.google.gson.JsonSyntaxException;
import com.google.gson.annotations.JsonAdapter;
import com.google.gson.annotations.SerializedName;
import java.lang.reflect.Field;
import java.lang.reflect.Modifier;
import java.lang.reflect.Type;
import java.util.Arrays;
import java.util.Collection;
import java.util.HashMap;
import java.util.Iterator;
import java.util.Map;
import java.util.Optional;

/** The standard codec. It refuses what Gson alone would silently change or drop. */
final class GsonCodec implements Codec {
    static final GsonCodec INSTANCE = new GsonCodec();
    /** The fields that Gson writes of an application's class, by their names in JSON. */
    static final ClassValue<Map<String, Field>> FIELDS = new ClassValue<>() {
        @Override
        protected Map<String, Field> computeValue(Class<?> type) {
            if (type.getSuperclass() == null || type.getName().startsWith("java.")) {
                return Map.of();
            }
            var fields = new HashMap<>(get(type.getSuperclass()));
            for (Field field : type.getDeclaredFields()) {
                if ((field.getModifiers() & (Modifier.STATIC | Modifier.TRANSIENT)) == 0
                        && !field.isSynthetic() && field.trySetAccessible()) {
                    SerializedName name = field.getAnnotation(SerializedName.class);
                    fields.put(name == null ? field.getName() : name.value(), field);
                }
            }
            return fields;
        }
    };
    private static final String ADVICE = "; use a record, or Event.of with a codec";

    private final Gson gson = new GsonBuilder().serializeNulls()
        .setObjectToNumberStrategy(in -> Numbers.untyped(in.nextString()))
        .registerTypeAdapterFactory(new Adapters()).create();

    private GsonCodec() { }

    @Override
    public String encode(Object value) {
        return Json.write(tree(value));
    }

    @Override
    public Object decode(String json, Type type) {
        Object value = gson.fromJson(json, type);
        if (value == null && type instanceof Class<?> target && isSkipped(target)) {
            throw new JsonSyntaxException("Gson cannot read the local " + target);
        }
        return value;
    }

    JsonElement tree(Object value) {
        try {
            JsonElement tree = gson.toJsonTree(value);
            checkComplete(value, tree);
            return tree;
        } catch (JsonIOException | IllegalAccessException e) {
            throw new IllegalArgumentException(
                "cannot write a " + value.getClass().getName() + " as JSON" + ADVICE, e);
        }
    }

    private static boolean isSkipped(Class<?> type) {
        return !Modifier.isStatic(type.getModifiers())
            && (type.isAnonymousClass() || type.isLocalClass());
    }

    /** Gson drops anonymous and local classes before it asks any adapter, so this looks after. */
    private static void checkComplete(Object value, JsonElement written)
            throws IllegalAccessException {
        if (value == null || value instanceof JsonElement
                || written != null && written.isJsonPrimitive()) {
            return;
        }
        Class<?> type = value.getClass();
        if (isSkipped(type) && (written == null || written.isJsonNull()) || type.isSynthetic()
                || type.getName().contains("jackson.databind.node.")) {
            throw new IllegalArgumentException("Gson would lose the content of " + type + ADVICE);
        }
        if (value instanceof Optional<?> optional) {
            checkComplete(optional.orElse(null), written);
        } else if (value instanceof Object[] array) {
            checkComplete(Arrays.asList(array), written);
        } else if (value instanceof Collection<?> items && written instanceof JsonArray array) {
            Iterator<JsonElement> elements = array.iterator();
            for (Object item : items) {
                checkComplete(item, elements.hasNext() ? elements.next() : null);
            }
        } else if (value instanceof Map<?, ?> map && written instanceof JsonObject object) {
            if (map.keySet().stream().map(String::valueOf).distinct().count() < map.size()) {
                throw new IllegalArgumentException("two keys of a map have the same text");
            }
            for (Map.Entry<?, ?> entry : map.entrySet()) {
                checkComplete(entry.getValue(), object.get(String.valueOf(entry.getKey())));
            }
        } else if (written instanceof JsonObject object
                && !type.isAnnotationPresent(JsonAdapter.class)) {
            for (Map.Entry<String, Field> field : FIELDS.get(type).entrySet()) {
                checkComplete(field.getValue().get(value), object.get(field.getKey()));
            }
        }
    }
}
