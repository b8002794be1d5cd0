package millrace;

import java.util.regex.Matcher;
import java.util.regex.Pattern;

/**
 * Decides whether a text can enter a batch unchanged. Gson cannot: even its strict reader accepts
 * {@code TRUE} and control characters, and refuses some long numbers.
 */
final class JsonSyntax {
    private static final Pattern SCALAR =
        Pattern.compile("true|false|null|-?(?:0|[1-9]\\d*+)(?:\\.\\d++)?(?:[eE][+-]?\\d++)?");
    private static final Pattern ESCAPE = Pattern.compile("[\"\\\\/bfnrt]|u\\p{XDigit}{4}");

    private final String text;
    /** The closing brackets that are due, innermost last. */
    private final StringBuilder open = new StringBuilder();
    private int at;

    private JsonSyntax(String text) {
        this.text = text;
    }

    static boolean isValid(String text) {
        return new JsonSyntax(text).document();
    }

    private boolean document() {
        while (true) {
            if (skip('{') || skip('[')) {
                char closing = text.charAt(at - 1) == '{' ? '}' : ']';
                if (!skip(closing)) {
                    open.append(closing);
                    if (!name()) {
                        return false;
                    }
                    continue;
                }
            } else if (!(skip('"') ? restOfString() : skip(SCALAR))) {
                return false;
            }
            while (!open.isEmpty() && skip(open.charAt(open.length() - 1))) {
                open.setLength(open.length() - 1);
            }
            if (open.isEmpty()) {
                skipSpace();
                return at == text.length();
            } else if (!skip(',') || !name()) {
                return false;
            }
        }
    }

    /** Reads what precedes a value: its name in an object, and nothing in an array. */
    private boolean name() {
        return open.charAt(open.length() - 1) == ']' || skip('"') && restOfString() && skip(':');
    }

    private boolean restOfString() {
        while (at < text.length()) {
            char next = text.charAt(at++);
            if (next == '"') {
                return true;
            } else if (next < ' ' || next == '\\' && !skip(ESCAPE)) {
                return false;
            }
        }
        return false;
    }

    private boolean skip(char expected) {
        skipSpace();
        boolean isNext = at < text.length() && text.charAt(at) == expected;
        at += isNext ? 1 : 0;
        return isNext;
    }

    private boolean skip(Pattern pattern) {
        Matcher matcher = pattern.matcher(text).region(at, text.length());
        boolean isNext = matcher.lookingAt();
        at = isNext ? matcher.end() : at;
        return isNext;
    }

    private void skipSpace() {
        while (at < text.length() && " \t\r\n".indexOf(text.charAt(at)) >= 0) {
            at++;
        }
    }
}
