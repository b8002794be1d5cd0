package millrace;

import java.math.BigDecimal;
import java.math.BigInteger;
import java.math.MathContext;
import java.math.RoundingMode;
import java.util.function.Function;

/**
 * Reads JSON numbers exactly, except that {@code float} and {@code double} round. One that does not
 * fit throws an {@link ArithmeticException}.
 */
final class Numbers {
    private Numbers() { }

    /** The reader for a primitive type or its wrapper, or null for any other type. */
    static Function<String, Object> reader(Class<?> type) {
        return switch (type.getName()) {
            case "byte", "java.lang.Byte" -> text -> new BigDecimal(text).byteValueExact();
            case "short", "java.lang.Short" -> text -> new BigDecimal(text).shortValueExact();
            case "int", "java.lang.Integer" -> text -> new BigDecimal(text).intValueExact();
            case "long", "java.lang.Long" -> text -> new BigDecimal(text).longValueExact();
            case "float", "java.lang.Float" -> text -> checked(text, Float.valueOf(text));
            case "double", "java.lang.Double" -> text -> checked(text, Double.valueOf(text));
            default -> null;
        };
    }

    /** A {@code Long} or {@code Double} if that holds the number, and else a big one. */
    static Number untyped(String text) {
        if (text.chars().allMatch(it -> it == '-' || Character.isDigit(it))) {
            var whole = new BigInteger(text);
            return whole.bitLength() < Long.SIZE ? Long.valueOf(whole.longValue()) : whole;
        }
        Double binary = Double.valueOf(text);
        return keepsDigits(text, binary) ? binary : new BigDecimal(text);
    }

    private static Number checked(String text, Number binary) {
        // Some encoders write an infinite value as a string, which is no overflow.
        if (Double.isInfinite(binary.doubleValue()) && !text.endsWith("Infinity")) {
            throw new ArithmeticException("overflow");
        }
        return binary;
    }

    /** No binary number equals 0.1, so it is enough that the digits can be restored. */
    private static boolean keepsDigits(String text, Double binary) {
        if (!Double.isFinite(binary)) {
            return false;
        }
        BigDecimal decimal = new BigDecimal(text);
        var digits = new MathContext(decimal.precision(), RoundingMode.HALF_EVEN);
        return new BigDecimal(binary.toString()).compareTo(decimal) == 0
            || new BigDecimal(binary.doubleValue()).round(digits).compareTo(decimal) == 0;
    }
}
