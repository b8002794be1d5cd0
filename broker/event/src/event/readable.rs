//! Parses JSON data leniently. `serde_json` rejects two things that the JSON grammar allows:
//! numbers beyond the range of a double, and lone surrogates. They are replaced, so that the rest
//! can be parsed.

use serde::de::IgnoredAny;
use serde_json::Value;

use crate::json::document;

/// Parses JSON text. Returns `None` if it is malformed, or nested too deeply.
pub(super) fn parse(text: &[u8]) -> Option<Value> {
    let text = text.strip_prefix(b"\xef\xbb\xbf").unwrap_or(text);
    if let Ok(value) = document::value(text) {
        return Some(value);
    }
    let text = std::str::from_utf8(text).ok()?;
    serde_json::from_str::<IgnoredAny>(text).ok()?;
    document::value(replace_unparsable_tokens(text).as_bytes()).ok()
}

/// Replaces the tokens that `serde_json` cannot parse. `text` must be well-formed JSON.
fn replace_unparsable_tokens(text: &str) -> String {
    let mut out = String::with_capacity(text.len());
    let mut rest = text;
    while let Some(at) = rest.find(|c: char| matches!(c, '"' | '-' | '0'..='9')) {
        out.push_str(&rest[..at]);
        rest = &rest[at..];
        rest = if rest.starts_with('"') {
            append_string(rest, &mut out)
        } else {
            append_number(rest, &mut out)
        };
    }
    out.push_str(rest);
    out
}

/// Appends the number at the start of `text`, clamped to a double's range, and returns the rest.
fn append_number<'a>(text: &'a str, out: &mut String) -> &'a str {
    let end = text.find(|c: char| !matches!(c, '0'..='9' | '+' | '-' | '.' | 'e' | 'E'));
    let (number, rest) = text.split_at(end.unwrap_or(text.len()));
    match number.parse::<f64>() {
        Ok(real) if real.is_infinite() => {
            let largest = f64::MAX.copysign(real);
            out.push_str(&format!("{largest:e}"));
        }
        _ => out.push_str(number),
    }
    rest
}

/// Appends the string at the start of `text`, with U+FFFD for each lone surrogate, and returns the
/// rest.
fn append_string<'a>(text: &'a str, out: &mut String) -> &'a str {
    out.push('"');
    let mut rest = &text[1..];
    while let Some(at) = rest.find(['"', '\\']) {
        out.push_str(&rest[..at]);
        rest = &rest[at..];
        if let Some(after) = rest.strip_prefix('"') {
            out.push('"');
            return after;
        }
        // In well-formed JSON, an ASCII character follows each backslash.
        let length = escape_length(rest);
        let (escape, after) = rest.split_at(length);
        let is_lone_surrogate =
            length == 6 && unit(escape).is_some_and(|unit| unit & 0xf800 == 0xd800);
        out.push_str(if is_lone_surrogate { "\\ufffd" } else { escape });
        rest = after;
    }
    out.push_str(rest);
    ""
}

/// Returns the bytes of the escape at the start of `text`. A surrogate pair counts as one escape.
fn escape_length(text: &str) -> usize {
    let high = |unit| (0xd800..0xdc00).contains(&unit);
    let low = |unit| (0xdc00..0xe000).contains(&unit);
    match unit(text) {
        None => 2,
        Some(first) if high(first) && text.get(6..).and_then(unit).is_some_and(low) => 12,
        Some(_) => 6,
    }
}

/// Returns the UTF-16 code unit of the escape `\uXXXX` at the start of `text`.
fn unit(text: &str) -> Option<u16> {
    let digits = text.strip_prefix("\\u")?.get(..4)?;
    u16::from_str_radix(digits, 16).ok()
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use proptest::prelude::*;
    use serde_json::json;

    use super::*;

    #[test]
    fn one_member_that_cannot_be_read_hides_no_other() {
        for (text, want) in [
            (
                r#"{"region":"eu","n":1e400}"#,
                json!({"region": "eu", "n": f64::MAX}),
            ),
            (r#"[-1E+999,"1e999",2]"#, json!([-f64::MAX, "1e999", 2])),
            (
                r#"{"a":"\ud800","b":"\uD83D\ude00"}"#,
                json!({"a": "\u{fffd}", "b": "😀"}),
            ),
            (
                r#"["\ud800\ud83d\ude00\\ud800\"\udc00"]"#,
                json!(["\u{fffd}😀\\ud800\"\u{fffd}"]),
            ),
            ("\u{feff}[1]", json!([1])),
        ] {
            assert_eq!(parse(text.as_bytes()), Some(want), "{text}");
        }
        for text in [
            "",
            "{",
            "[1e400",
            "[1e400,]",
            "\"\\ud8\"",
            "01e999",
            "\u{feff}\u{feff}1",
        ] {
            assert_eq!(parse(text.as_bytes()), None, "{text}");
        }
    }

    #[test]
    fn data_is_read_as_deep_as_a_publish_allows() {
        let levels = crate::limit::DATA_LEVELS_MAX;
        let text = format!("{}1e400{}", "[".repeat(levels), "]".repeat(levels));
        assert!(parse(text.as_bytes()).is_some());
    }

    proptest! {
        #[test]
        fn all_that_is_json_is_read(
            texts in proptest::collection::vec("(\\\\u[dD][89a-fA-F][0-9a-f]{2}|\\\\[\\\\\"nt/]|[ -!#-\\[\\]-~ü😀]){0,9}", 0..5),
            numbers in proptest::collection::vec("-?(0|[1-9][0-9]{0,320})(\\.[0-9]{1,9})?([eE][+-]?[0-9]{1,4})?", 0..5),
        ) {
            let strings = texts.iter().map(|text| format!("\"{text}\""));
            let items: Vec<_> = strings.chain(numbers).collect();
            let text = format!("[{}]", items.join(" , "));
            prop_assert!(serde_json::from_str::<IgnoredAny>(&text).is_ok(), "{}", text);
            let read = parse(text.as_bytes());
            prop_assert_eq!(read.and_then(|read| read.as_array().map(Vec::len)), Some(items.len()), "{}", text);
        }
    }
}
