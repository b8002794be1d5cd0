package millrace;

import static org.junit.Assert.assertArrayEquals;
import static org.junit.Assert.assertEquals;
import static org.junit.Assert.assertFalse;
import static org.junit.Assert.assertThrows;
import static org.junit.Assert.assertTrue;

import com.google.gson.Gson;
import com.google.gson.JsonSyntaxException;
import com.google.gson.annotations.SerializedName;
import com.google.gson.reflect.TypeToken;
import java.io.IOException;
import java.lang.reflect.Type;
import java.math.BigDecimal;
import java.math.BigInteger;
import java.sql.Timestamp;
import java.time.Duration;
import java.time.Instant;
import java.time.LocalDate;
import java.time.OffsetDateTime;
import java.time.ZoneId;
import java.util.Calendar;
import java.util.Date;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.OptionalInt;
import java.util.UUID;
import java.util.concurrent.CompletableFuture;
import org.junit.Test;

/** Payloads arrive as they were meant, or not at all. */
public class CodecTest {
    record Order(int total) { }

    record Note(Optional<LocalDate> due, OptionalInt count, Optional<String> text) { }

    record Times(Instant at, OffsetDateTime local, Duration took, ZoneId zone, Date date) { }

    record Box(Object content) { }

    record Typed(Map<String, Integer> content) { }

    enum Kind { A, @SerializedName("c") C { } }

    record Choice(Kind kind, boolean isOn, Map<Kind, Boolean> others) { }

    private static Message message(String json) {
        return Message.of(Event.rawJson(json.replace('\'', '"')).build());
    }

    private static void assertRoundTrip(String json, Object value) {
        assertEquals(json.replace('\'', '"'), Message.of(value).text());
        assertEquals(value, Message.of(value).data(value.getClass()));
    }

    @Test
    public void aNumberThatDoesNotFitIsAnError() {
        Map<Class<?>, List<String>> cases = Map.of(
            int.class, List.of("40.99", "3000000000", "4294967336", "1e999999999"),
            long.class, List.of("18446744073709551615", "9223372036854775808", "0.5"),
            byte.class, List.of("200"), Short.class, List.of("40000"),
            double.class, List.of("1e400", "-1e400"), float.class, List.of("1e39"));
        cases.forEach((type, numbers) -> numbers.forEach(number -> assertThrows(
            number, JsonSyntaxException.class, () -> message(number).data(type))));
        assertThrows(JsonSyntaxException.class, () -> message("{'total':40.99}").data(Order.class));
    }

    @Test
    public void aNumberThatFitsIsExact() {
        assertEquals(new Order(40), message("{'total':4.0e1}").data(Order.class));
        assertEquals(9007199254740993L, (long) message("9007199254740993.0").data(long.class));
        assertEquals(0.1, message("0.10000000000000001").data(double.class), 0);
        assertEquals(40.99f, message("40.99").data(float.class), 0);
        String big = "18446744073709551615";
        String fine = "0.1000000000000000000001";
        assertEquals(List.of(3L, 9007199254740993L, 0.5, new BigInteger(big), new BigDecimal(fine)),
            message("[3,9007199254740993,0.5," + big + "," + fine + "]").data(List.class));
        assertRoundTrip("40.10", new BigDecimal("40.10"));
    }

    @Test
    public void floatAndDoubleRound() {
        assertEquals(0.12345679f, message("0.123456789").data(float.class), 0);
        assertEquals(16777216f, message("16777217").data(Float.class), 0);
        assertEquals(0.12345678901234568, message("0.12345678901234567890").data(double.class), 0);
        assertEquals(0, message("1e-400").data(double.class), 0);
        assertArrayEquals(new double[] {Double.NaN, Double.NEGATIVE_INFINITY},
            message("['NaN','-Infinity']").data(double[].class), 0);
    }

    @Test
    public void anUnknownConstantOrTruthValueIsAnError() {
        for (String json : List.of("{'kind':'B'}", "{'isOn':'yes'}", "{'others':{'B':true}}",
                "{'others':{'A':''}}")) {
            assertThrows(json, JsonSyntaxException.class, () -> message(json).data(Choice.class));
        }
        assertRoundTrip("{'kind':'c','isOn':true,'others':{'A':false}}",
            new Choice(Kind.C, true, Map.of(Kind.A, false)));
        assertEquals(new Choice(null, true, null),
            message("{'kind':null,'isOn':'true'}").data(Choice.class));
    }

    @Test
    public void aTestMessageRefusesAnUnpairedSurrogate() {
        assertThrows(IllegalArgumentException.class, () -> Message.of(Map.of("a", "\ud800")));
        assertEquals("\ud83d\ude00", Message.of("\ud83d\ude00").data(String.class));
    }

    @Test
    public void everydayTypesTravelInTheirStandardForms() {
        assertRoundTrip("{'at':'1970-01-01T00:00:01Z','local':'2026-01-02T03:04:00+01:00',"
            + "'took':'PT1M','zone':'Europe/Oslo','date':'1970-01-01T00:00:00.005Z'}",
            new Times(Instant.ofEpochSecond(1), OffsetDateTime.parse("2026-01-02T03:04+01:00"),
                Duration.ofMinutes(1), ZoneId.of("Europe/Oslo"), new Date(5)));
        assertRoundTrip("{'due':'2026-01-02','count':2,'text':null}",
            new Note(Optional.of(LocalDate.of(2026, 1, 2)), OptionalInt.of(2), Optional.empty()));
        assertEquals(new Note(Optional.empty(), OptionalInt.empty(), Optional.empty()),
            message("{}").data(Note.class));
        assertRoundTrip("'00000000-0000-0001-0000-000000000002'", new UUID(1, 2));
        Calendar now = Calendar.getInstance();
        assertEquals(now.toInstant(), Message.of(now).data(Calendar.class).toInstant());
        assertArrayEquals(new byte[] {1, -1}, message("'Af8='").data(byte[].class));
        assertArrayEquals(new byte[] {1, -1}, message("[1,-1]").data(byte[].class));
        List<Order> orders =
            message("[{'total':1}]").data(new TypeToken<List<Order>>() { }.getType());
        assertEquals(List.of(new Order(1)), orders);
    }

    @Test
    public void whatWouldBeLostIsRefused() {
        class Local {
            int total = 40;
        }

        Map<String, Integer> anonymous = new HashMap<>(Map.of("total", 40)) { };
        Runnable lambda = () -> { };
        for (Object lost : List.of(new Local(), anonymous, lambda, Double.NaN, Map.of(1, 1, "1", 2),
                new CompletableFuture<>())) {
            for (Object value : List.of(lost, new Box(lost), List.of(Map.of("a", lost)),
                    Optional.of(lost), new Object[] {lost})) {
                assertThrows(IllegalArgumentException.class, () -> Event.json(value));
            }
        }
        assertThrows(JsonSyntaxException.class, () -> message("{}").data(Local.class));
        assertEquals("{\"content\":{\"total\":40}}", Message.of(new Typed(anonymous)).text());
    }

    @Test
    public void aCodecThatFailsOrReturnsNoJsonIsAnError() {
        Codec codec = new Codec() {
            @Override
            public String encode(Object value) {
                return value.toString();
            }

            @Override
            public Object decode(String json, Type type) throws IOException {
                throw new IOException(json);
            }
        };
        assertThrows(IllegalArgumentException.class,
            () -> Message.of(Event.of("1, \"id\": 2").build(), 1, codec));
        Message message = Message.of(Event.of("[7]").key("k").build(), 3, codec);
        assertEquals(3, message.receiveCount());
        assertEquals(Optional.of("k"), message.key());
        var error = assertThrows(IllegalArgumentException.class, () -> message.data(List.class));
        assertEquals("[7]", error.getCause().getMessage());
    }

    @Test
    public void aTimestampKeepsItsMicrosecondsAndItsOlderFormIsRead() {
        Timestamp precise = Timestamp.from(Instant.parse("2027-01-02T03:04:05.123456Z"));
        assertEquals(precise, Message.of(precise).data(Timestamp.class));

        Timestamp whole = Timestamp.valueOf("2027-01-02 03:04:05");
        Message older = Message.of(Event.rawJson(new Gson().toJson(whole)).build());
        assertEquals(whole, older.data(Timestamp.class));
    }

    @Test
    public void onlyStrictJsonIsValid() {
        for (String text : List.of("0", " -0.5E+3\n", "[{}]", "{\"a\":[1,{\"\\u00e9\\n\":null}]}",
                "1" + "0".repeat(5000), "[".repeat(100_000) + "]".repeat(100_000))) {
            assertTrue(text, JsonSyntax.isValid(text));
        }
        for (String text : List.of("", "01", "1.", "TRUE", "[1,]", "[1}", "{\"a\"}", "{\"a\":1,}",
                "{1:2}", "[1 2]", "\"\t\"", "\"\\'\"", "\"\\u12\"", "\"a", "[]]", "\ufeff1")) {
            assertFalse(text, JsonSyntax.isValid(text));
        }
    }
}
