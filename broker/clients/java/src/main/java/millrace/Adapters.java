package millrace;

import com.google.gson.Gson;
import com.google.gson.JsonElement;
import com.google.gson.JsonNull;
import com.google.gson.JsonObject;
import com.google.gson.JsonParser;
import com.google.gson.JsonPrimitive;
import com.google.gson.JsonSyntaxException;
import com.google.gson.TypeAdapter;
import com.google.gson.TypeAdapterFactory;
import com.google.gson.annotations.JsonAdapter;
import com.google.gson.annotations.SerializedName;
import com.google.gson.reflect.TypeToken;
import com.google.gson.stream.JsonReader;
import com.google.gson.stream.JsonToken;
import com.google.gson.stream.JsonWriter;
import java.io.IOException;
import java.lang.reflect.Field;
import java.lang.reflect.ParameterizedType;
import java.lang.reflect.Type;
import java.sql.Timestamp;
import java.time.DateTimeException;
import java.time.Duration;
import java.time.Instant;
import java.time.LocalDate;
import java.time.LocalDateTime;
import java.time.LocalTime;
import java.time.MonthDay;
import java.time.OffsetDateTime;
import java.time.OffsetTime;
import java.time.Period;
import java.time.Year;
import java.time.YearMonth;
import java.time.ZoneId;
import java.time.ZoneOffset;
import java.time.ZonedDateTime;
import java.time.format.DateTimeFormatter;
import java.util.Base64;
import java.util.Calendar;
import java.util.Date;
import java.util.GregorianCalendar;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.OptionalDouble;
import java.util.OptionalInt;
import java.util.OptionalLong;
import java.util.function.Function;

/** Teaches Gson strict numbers, booleans and enums, and times, optional values and base64. */
final class Adapters implements TypeAdapterFactory {
    private static final List<Class<?>> OPTIONALS =
        List.of(Optional.class, OptionalInt.class, OptionalLong.class, OptionalDouble.class);

    private final Map<Class<?>, TypeAdapter<?>> times = new HashMap<>();

    private interface Writer<T> {
        void write(JsonWriter out, T value) throws IOException;
    }

    private interface Reader<T> {
        T read(JsonReader in) throws IOException;
    }

    Adapters() {
        // These formatters always write the seconds, which RFC 3339 requires.
        time(LocalTime.class, DateTimeFormatter.ISO_LOCAL_TIME::format, LocalTime::parse);
        time(OffsetTime.class, DateTimeFormatter.ISO_OFFSET_TIME::format, OffsetTime::parse);
        time(LocalDateTime.class, DateTimeFormatter.ISO_DATE_TIME::format, LocalDateTime::parse);
        time(OffsetDateTime.class, DateTimeFormatter.ISO_DATE_TIME::format, OffsetDateTime::parse);
        time(ZonedDateTime.class, DateTimeFormatter.ISO_DATE_TIME::format, ZonedDateTime::parse);
        time(Instant.class, Object::toString, Instant::parse);
        time(LocalDate.class, Object::toString, LocalDate::parse);
        time(Year.class, Object::toString, Year::parse);
        time(YearMonth.class, Object::toString, YearMonth::parse);
        time(MonthDay.class, Object::toString, MonthDay::parse);
        time(Duration.class, Object::toString, Duration::parse);
        time(Period.class, Object::toString, Period::parse);
        time(ZoneId.class, Object::toString, ZoneId::of);
        time(ZoneOffset.class, Object::toString, ZoneOffset::of);
    }

    private <T> void time(Class<T> type, Function<T, String> format, Function<String, T> parse) {
        times.put(type, Adapters.<T>adapter(
            (out, it) -> out.value(format.apply(it)), in -> parse(in, type, parse)).nullSafe());
    }

    @Override
    @SuppressWarnings("unchecked")
    public <T> TypeAdapter<T> create(Gson gson, TypeToken<T> token) {
        Class<?> type = token.getRawType();
        if (OPTIONALS.contains(type)) {
            return (TypeAdapter<T>) optional(gson, token);
        }
        // A zone's own class is private to the JDK.
        TypeAdapter<?> time = times.getOrDefault(type, times.get(type.getSuperclass()));
        return (TypeAdapter<T>) (time != null ? time : amended(gson, (TypeToken<Object>) token));
    }

    /** Changes a part of what Gson does with a type, and still reads what Gson writes. */
    private TypeAdapter<Object> amended(Gson gson, TypeToken<Object> token) {
        Class<?> type = token.getRawType();
        if (type == boolean.class || type == Boolean.class) {
            TypeAdapter<Object> own = gson.getDelegateAdapter(this, token);
            return adapter(own::write, textOr(own, type, Adapters::truth));
        } else if (type.isEnum() && !type.isAnnotationPresent(JsonAdapter.class)) {
            TypeAdapter<Object> own = gson.getDelegateAdapter(this, token);
            return adapter(own::write, in -> parse(in, type, it -> constant(own, it))).nullSafe();
        }
        // By its name, since the module java.sql may be absent.
        if (type.getName().equals("java.sql.Timestamp")) {
            TypeAdapter<Object> own = gson.getDelegateAdapter(this, token);
            return adapter(own::write, textOr(own, type, text -> timestamp(own, text)));
        }
        Function<String, Object> number = Numbers.reader(type);
        boolean isCalendar = type == Calendar.class || type == GregorianCalendar.class;
        if (number == null && type != byte[].class && type != Date.class && !isCalendar) {
            return withEmptyOptionals(gson, token);
        }
        TypeAdapter<Object> own = gson.getDelegateAdapter(this, token);
        if (number != null) {
            return adapter(own::write, in -> parse(in, type, number)).nullSafe();
        } else if (type == Date.class) {
            return adapter((out, it) -> out.value(((Date) it).toInstant().toString()), own::read)
                .nullSafe();
        } else if (isCalendar) {
            return adapter((out, it) -> out.value(iso((Calendar) it)), textOr(own, type,
                text -> GregorianCalendar.from(ZonedDateTime.parse(text)))).nullSafe();
        }
        return adapter(own::write, textOr(own, type, Base64.getDecoder()::decode));
    }

    /** Gson would read any other text as false. */
    private static Object truth(String text) {
        if (!text.equalsIgnoreCase("true") && !text.equalsIgnoreCase("false")) {
            throw new IllegalArgumentException("neither true nor false");
        }
        return Boolean.valueOf(text);
    }

    /** Gson would read an unknown name as null. */
    private static Object constant(TypeAdapter<Object> own, String name) {
        return Optional.ofNullable(own.fromJsonTree(new JsonPrimitive(name)))
            .orElseThrow(() -> new IllegalArgumentException("no such constant"));
    }

    /** Gson would keep only the milliseconds. */
    private static Object timestamp(TypeAdapter<Object> own, String text) {
        try {
            return Timestamp.from(OffsetDateTime.parse(text).toInstant());
        } catch (DateTimeException e) {
            return own.fromJsonTree(new JsonPrimitive(text));
        }
    }

    private static String iso(Calendar time) {
        return DateTimeFormatter.ISO_OFFSET_DATE_TIME
            .format(time.toInstant().atZone(time.getTimeZone().toZoneId()));
    }

    private static Reader<Object> textOr(
            TypeAdapter<Object> own, Class<?> type, Function<String, Object> parse) {
        return in -> in.peek() == JsonToken.STRING ? parse(in, type, parse) : own.read(in);
    }

    private static TypeAdapter<?> optional(Gson gson, TypeToken<?> token) {
        Class<?> type = token.getRawType();
        if (type == OptionalInt.class) {
            return boxed(gson, Integer.class, it -> it.isPresent() ? it.getAsInt() : null,
                (Integer it) -> it == null ? OptionalInt.empty() : OptionalInt.of(it));
        } else if (type == OptionalLong.class) {
            return boxed(gson, Long.class, it -> it.isPresent() ? it.getAsLong() : null,
                (Long it) -> it == null ? OptionalLong.empty() : OptionalLong.of(it));
        } else if (type == OptionalDouble.class) {
            return boxed(gson, Double.class, it -> it.isPresent() ? it.getAsDouble() : null,
                (Double it) -> it == null ? OptionalDouble.empty() : OptionalDouble.of(it));
        }
        Type content = token.getType() instanceof ParameterizedType generic
            ? generic.getActualTypeArguments()[0] : Object.class;
        return Adapters.<Optional<?>, Object>boxed(
            gson, content, it -> it.orElse(null), Optional::ofNullable);
    }

    @SuppressWarnings("unchecked")
    private static <B, T> TypeAdapter<B> boxed(
            Gson gson, Type content, Function<B, T> unbox, Function<T, B> box) {
        var reader = (TypeAdapter<T>) gson.getAdapter(TypeToken.get(content));
        // By the value's own class, so that the fields of a subclass are kept.
        TypeAdapter<Object> writer = gson.getAdapter(Object.class);
        return adapter((out, it) -> writer.write(out, it == null ? null : unbox.apply(it)),
            in -> box.apply(reader.read(in)));
    }

    /** Gson would leave an absent member null. Returns null if the type has no optional field. */
    private TypeAdapter<Object> withEmptyOptionals(Gson gson, TypeToken<Object> token) {
        List<Map.Entry<String, Field>> fields = GsonCodec.FIELDS.get(token.getRawType()).entrySet()
            .stream().filter(it -> OPTIONALS.contains(it.getValue().getType())).toList();
        if (fields.isEmpty()) {
            return null;
        }
        TypeAdapter<Object> own = gson.getDelegateAdapter(this, token);
        return adapter(own::write, in -> {
            JsonElement tree = JsonParser.parseReader(in);
            for (Map.Entry<String, Field> field : fields) {
                SerializedName name = field.getValue().getAnnotation(SerializedName.class);
                List<String> aliases = name == null ? List.of() : List.of(name.alternate());
                if (tree instanceof JsonObject object && !object.has(field.getKey())
                        && aliases.stream().noneMatch(object::has)) {
                    object.add(field.getKey(), JsonNull.INSTANCE);
                }
            }
            return own.fromJsonTree(tree);
        });
    }

    private static <T> T parse(JsonReader in, Class<?> type, Function<String, T> parse)
            throws IOException {
        String path = in.getPath();
        try {
            return parse.apply(in.nextString());
        } catch (ArithmeticException | DateTimeException | IllegalArgumentException e) {
            throw new JsonSyntaxException(
                "the value at " + path + " does not fit the type " + type.getSimpleName(), e);
        }
    }

    private static <T> TypeAdapter<T> adapter(Writer<T> writer, Reader<T> reader) {
        return new TypeAdapter<>() {
            @Override
            public void write(JsonWriter out, T value) throws IOException {
                writer.write(out, value);
            }

            @Override
            public T read(JsonReader in) throws IOException {
                return reader.read(in);
            }
        };
    }
}
