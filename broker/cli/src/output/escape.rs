//! Keeps text from events, plugins and users from controlling a terminal or forging a line.

use std::fmt::Write as _;

/// Returns whether `character` is a control character, a line separator, or a bidirectional mark.
fn is_unsafe(character: char) -> bool {
    let is_bidirectional = matches!(
        character,
        '\u{61c}' | '\u{200e}' | '\u{200f}' | '\u{202a}'..='\u{202e}' | '\u{2066}'..='\u{2069}'
    );
    character.is_control() || is_bidirectional || matches!(character, '\u{2028}' | '\u{2029}')
}

/// Replaces unsafe characters with U+FFFD. Newlines and tabs stay.
pub(crate) fn sanitize_text(text: &str) -> String {
    text.replace(
        |character| is_unsafe(character) && !matches!(character, '\n' | '\t'),
        "\u{fffd}",
    )
}

/// Returns `text` as one line, with unsafe characters escaped: `\n`, `\u{1b}`.
pub fn one_line(text: &str) -> String {
    let mut line = String::with_capacity(text.len());
    for character in text.chars() {
        if is_unsafe(character) {
            line.extend(character.escape_default());
        } else {
            line.push(character);
        }
    }
    line
}

/// Escapes the unsafe characters in `json` without changing its value. JSON encoders escape only
/// those up to U+001F.
pub fn safe_json(json: &str) -> String {
    let mut safe = String::with_capacity(json.len());
    for character in json.chars() {
        match character {
            // These three occur only between tokens.
            '\n' | '\t' => safe.push(character),
            '\r' => safe.push(' '),
            _ if is_unsafe(character) => {
                let _ = write!(safe, "\\u{:04x}", u32::from(character));
            }
            _ => safe.push(character),
        }
    }
    safe
}

#[cfg(test)]
mod tests {
    use super::*;

    const HOSTILE: &str = "a\tb\nü \u{1b}[2J\u{9b}1m\u{202e}\r";

    #[test]
    fn control_characters_are_replaced_or_escaped() {
        assert_eq!(
            sanitize_text(HOSTILE),
            "a\tb\nü \u{fffd}[2J\u{fffd}1m\u{fffd}\u{fffd}"
        );
        assert_eq!(one_line(HOSTILE), r"a\tb\nü \u{1b}[2J\u{9b}1m\u{202e}\r");
    }

    #[test]
    fn escaped_json_has_the_same_value() {
        let safe = safe_json(&serde_json::to_string(HOSTILE).expect("a string"));
        assert!(!safe.contains(is_unsafe), "{safe:?}");
        let value: String = serde_json::from_str(&safe).expect("JSON");
        assert_eq!(value, HOSTILE);
    }
}
