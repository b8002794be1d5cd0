//! Writes JSON as YAML that people can edit.

use serde_json::Value;

use crate::output;

/// A collection of scalars up to this length is written on one line.
const INLINE_CHARS_MAX: usize = 60;

/// Words that some YAML parsers read as booleans or null.
const TYPED_WORDS: [&str; 9] = ["null", "true", "false", "yes", "no", "on", "off", "y", "n"];

/// Formats one member of the top-level mapping.
pub(in crate::config::project) fn text(key: &str, value: &Value) -> String {
    member(key, value).join("\n") + "\n"
}

/// Returns the lines of one member of a mapping.
fn member(key: &str, value: &Value) -> Vec<String> {
    let name = string(key, false);
    match inline(key, value) {
        Some(text) => vec![format!("{name}: {text}")],
        None => {
            let head = format!("{name}:{}", if value.is_string() { " |-" } else { "" });
            let body = block(value).into_iter().map(|line| format!("  {line}"));
            [head].into_iter().chain(body).collect()
        }
    }
}

/// Returns the lines of a collection, or of a text that has several, without indentation.
fn block(value: &Value) -> Vec<String> {
    match value {
        Value::Object(members) => members
            .iter()
            .flat_map(|(key, value)| member(key, value))
            .collect(),
        Value::Array(items) => items.iter().flat_map(list_item).collect(),
        text => {
            let lines = text.as_str().unwrap_or_default().split('\n');
            lines.map(str::to_owned).collect()
        }
    }
}

/// Returns the lines of one item of a list. The first has the dash.
fn list_item(item: &Value) -> impl Iterator<Item = String> + use<> {
    let lines = match inline("", item) {
        Some(text) => vec![text],
        None => block(item),
    };
    let lines = lines.into_iter().enumerate();
    lines.map(|(index, line)| format!("{} {line}", if index == 0 { '-' } else { ' ' }))
}

/// Formats the value of the member `key` on one line. Returns `None` if it needs a block.
fn inline(key: &str, value: &Value) -> Option<String> {
    let is_expression = ["jq", "expression"].contains(&key);
    let text = match value {
        Value::String(text) if is_expression && fits_block(text) => return None,
        Value::String(text) => return Some(string(text, is_expression)),
        Value::Array(items) => {
            let items: Option<Vec<_>> = items.iter().map(|item| inline_scalar("", item)).collect();
            format!("[{}]", items?.join(", "))
        }
        Value::Object(members) => {
            let mut pairs = Vec::new();
            for (key, value) in members {
                pairs.push(format!(
                    "{}: {}",
                    string(key, false),
                    inline_scalar(key, value)?
                ));
            }
            format!("{{{}}}", pairs.join(", "))
        }
        other => return Some(other.to_string()),
    };

    (text.chars().count() <= INLINE_CHARS_MAX).then_some(text)
}

/// Like [`inline`], but returns `None` for a collection, since those are not nested on one line.
fn inline_scalar(key: &str, value: &Value) -> Option<String> {
    match value {
        Value::Object(_) | Value::Array(_) => None,
        _ => inline(key, value),
    }
}

fn is_printable(text: &str) -> bool {
    output::one_line(text) == text && !text.contains(['\u{feff}', '\u{fffe}', '\u{ffff}'])
}

/// Returns whether `text` has several lines, and a literal block keeps it as it is.
fn fits_block(text: &str) -> bool {
    text.contains('\n') && text.trim() == text && text.split('\n').all(is_printable)
}

/// Formats a string on one line, in quotes unless it is a word that YAML reads as text.
fn string(text: &str, needs_quotes: bool) -> String {
    let is_word_char = |letter: char| letter.is_ascii_alphanumeric() || "_-./".contains(letter);
    let is_word = text.starts_with(|letter: char| letter.is_ascii_alphabetic())
        && text.chars().all(is_word_char)
        && !TYPED_WORDS.contains(&text.to_ascii_lowercase().as_str());

    if is_word && !needs_quotes {
        text.to_owned()
    } else if is_printable(text) {
        format!("'{}'", text.replace('\'', "''"))
    } else {
        output::safe_json(&Value::from(text).to_string())
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::super::parse;
    use super::*;

    #[test]
    fn written_yaml_parses_to_the_same_value() {
        let value = json!({
            "texts": ["no", "007", "1.10", "", " a", "a: b # c", "it's", "a\nb", "\u{1b}\u{202e}", "é"],
            "<<": {"12": null, "nested": [[1, 2.5], [], {}, {"a": [{"b": true}]}]},
            "plugins": [{"jq": "# one\n\n  .a\n| .b"}, {"jq": "length"}, {"expression": " .a\n"}],
        });
        let yaml = text("all", &value);
        assert_eq!(parse(&yaml).expect(&yaml).value()["all"], value, "{yaml}");
        assert!(yaml.contains("jq: 'length'"), "{yaml}");
        assert!(yaml.contains("- jq: |-"), "{yaml}");
    }
}
