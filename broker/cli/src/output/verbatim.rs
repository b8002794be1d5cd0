//! JSON documents whose event data stays as it was sent.
//!
//! A [`Value`] rounds long numbers, sorts members, and rejects valid JSON such as `1e400` or half a
//! surrogate pair. Event data must therefore never pass through one.

use std::collections::BTreeMap;

use serde::Serialize;
use serde_json::Value;
use serde_json::value::RawValue;

/// The member that holds the data of an event.
const DATA: &str = "data";

/// The member of a backtest's report that quotes event data.
const CHANGES: &str = "changes";

/// Members that a table shows as JSON text, because they are event data or contain it.
const SHOWN_AS_JSON: [&str; 2] = [DATA, "answer"];

/// How deep responses nest event data. The bound also limits the recursion of the parser.
const LEVELS_MAX: usize = 8;

/// The significant digits that are needed to distinguish all doubles.
const DOUBLE_DIGITS: usize = 17;

/// A JSON document in which every member named `data` or `changes` keeps its text.
#[derive(Debug, Serialize)]
#[serde(untagged)]
pub(crate) enum Verbatim {
    Object(BTreeMap<String, Self>),
    Array(Vec<Self>),
    Data(Box<RawValue>),
    Other(Value),
}

impl Verbatim {
    pub(crate) fn parse(json: &[u8]) -> serde_json::Result<Self> {
        Self::parse_nested(serde_json::from_slice(json)?, 0)
    }

    fn parse_nested(json: &RawValue, level: usize) -> serde_json::Result<Self> {
        let text = json.get();
        match text.bytes().next() {
            Some(b'{') if level < LEVELS_MAX => {
                let mut members = BTreeMap::new();
                for (name, value) in serde_json::from_str::<BTreeMap<String, &RawValue>>(text)? {
                    let value = if name == DATA || name == CHANGES {
                        Self::Data(value.to_owned())
                    } else {
                        Self::parse_nested(value, level + 1)?
                    };
                    members.insert(name, value);
                }
                Ok(Self::Object(members))
            }
            Some(b'[') if level < LEVELS_MAX => {
                let items = serde_json::from_str::<Vec<&RawValue>>(text)?.into_iter();
                let items = items.map(|item| Self::parse_nested(item, level + 1));
                items.collect::<Result<_, _>>().map(Self::Array)
            }
            _ => serde_json::from_str(text).map(Self::Other),
        }
    }

    /// Undoes [`Verbatim::view`] for the report of a backtest.
    pub(crate) fn from_report(view: &Value) -> Self {
        match view {
            Value::Object(members) => {
                let members = members.iter().map(|(name, value)| {
                    if name == CHANGES
                        && let Some(text) = value.as_str()
                        && let Ok(json) = RawValue::from_string(text.to_owned())
                    {
                        return (name.clone(), Self::Data(json));
                    }
                    (name.clone(), Self::from_report(value))
                });
                Self::Object(members.collect())
            }
            Value::Array(items) => Self::Array(items.iter().map(Self::from_report).collect()),
            other => Self::Other(other.clone()),
        }
    }

    pub(crate) fn member(&self, name: &str) -> Option<&Self> {
        match self {
            Self::Object(members) => members.get(name),
            _ => None,
        }
    }

    /// Returns the items of the array member `list`, or none if that member is missing.
    pub(crate) fn into_items(self, list: &str) -> Vec<Self> {
        let Self::Object(mut members) = self else {
            return Vec::new();
        };
        match members.remove(list) {
            Some(Self::Array(items)) => items,
            _ => Vec::new(),
        }
    }

    /// Converts the document for tables and decoding. Event data becomes a string: its compact JSON
    /// text, or its content if it is a JSON string.
    pub(crate) fn view(&self) -> Value {
        match self {
            Self::Object(members) => {
                let members = members.iter().map(|(name, value)| {
                    let is_json = SHOWN_AS_JSON.contains(&name.as_str());
                    (name, if is_json { value.text() } else { value.view() })
                });
                members.collect()
            }
            Self::Array(items) => items.iter().map(Self::view).collect(),
            Self::Data(_) => self.text(),
            Self::Other(value) => value.clone(),
        }
    }

    fn text(&self) -> Value {
        let json = serde_json::to_string(self).expect("all member names are strings");
        let string = serde_json::from_str::<Option<String>>(&json);
        string.unwrap_or_else(|_| Some(compact(&json))).into()
    }
}

/// Iterates over the characters of `json`, each with whether it is inside a string.
fn characters(json: &str) -> impl Iterator<Item = (char, bool)> {
    let mut in_string = false;
    let mut is_escaped = false;
    json.chars().map(move |character| {
        let was_in_string = in_string;
        if character == '"' && !is_escaped {
            in_string = !in_string;
        }
        is_escaped = character == '\\' && !is_escaped;
        (character, in_string || was_in_string)
    })
}

/// Removes the white space between the tokens of `json`.
pub(crate) fn compact(json: &str) -> String {
    // Tables of many megabytes pass through here, and iterators are slow without optimization.
    let bytes = json.as_bytes();
    let mut compacted = String::with_capacity(json.len());
    let mut in_string = false;
    let mut token_start = 0;
    let mut position = 0;
    while position < bytes.len() {
        match bytes[position] {
            b'"' => in_string = !in_string,
            b'\\' if in_string => position += 1,
            b' ' | b'\t' | b'\n' | b'\r' if !in_string => {
                if token_start < position {
                    compacted.push_str(&json[token_start..position]);
                }
                token_start = position + 1;
            }
            _ => {}
        }
        position += 1;
    }
    compacted.push_str(&json[token_start..]);
    compacted
}

/// Indents `json`, with each member and item on its own line.
pub(crate) fn indented(json: &str) -> String {
    let mut text = String::new();
    let mut level = 0;
    let mut previous = ' ';
    for (character, in_string) in characters(&compact(json)) {
        let token = if in_string { '"' } else { character };
        let follows_opening = matches!(previous, '{' | '[');
        let is_closing = matches!(token, '}' | ']');
        if follows_opening {
            level += 1;
        }
        if is_closing {
            level -= 1;
        }

        // If both hold, the object or array is empty, and stays on one line.
        if follows_opening != is_closing || previous == ',' {
            text.push('\n');
            text.push_str(&"  ".repeat(level));
        }
        text.push(character);
        if token == ':' {
            text.push(' ');
        }
        previous = token;
    }
    text
}

/// Returns the first number in `json` that a [`Value`] would change.
pub(crate) fn inexact_number(json: &str) -> Option<String> {
    let blanked =
        characters(json).map(|(character, in_string)| if in_string { ' ' } else { character });
    let blanked: String = blanked.collect();
    let tokens = blanked
        .split(|character: char| character.is_ascii_whitespace() || "[]{},:".contains(character));
    let mut numbers =
        tokens.filter(|token| token.contains(|character: char| character.is_ascii_digit()));
    numbers.find(|number| !is_exact(number)).map(str::to_owned)
}

fn is_exact(number: &str) -> bool {
    if !number.contains(['.', 'e', 'E']) {
        return number.parse::<i64>().is_ok() || number.parse::<u64>().is_ok();
    }
    let mantissa = number.split(['e', 'E']).next().unwrap_or_default();
    let digits = mantissa.replace(['-', '.'], "").trim_matches('0').len();
    let is_in_range = number.parse().is_ok_and(f64::is_normal);
    digits == 0 || (digits <= DOUBLE_DIGITS && is_in_range)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn tables_show_data_without_white_space_and_strings_without_quotes() {
        for (data, shown) in [
            (
                "{\"b\": 10.10,\n \"a\": \" \\\" \\\\\" }",
                r#"{"b":10.10,"a":" \" \\"}"#,
            ),
            (r#""a \"b\"""#, r#"a "b""#),
            (r#""\ud83d""#, r#""\ud83d""#),
        ] {
            let document = format!(r#"{{"event":{{"data":{data}}}}}"#);
            let document = Verbatim::parse(document.as_bytes()).expect("JSON");
            assert_eq!(document.view()["event"]["data"], shown);
        }
    }

    #[test]
    fn indented_text_looks_as_serde_prints_it() {
        let value = serde_json::json!({"a": [[], {}, [1, {"b": "{,:\"]"}]], "c": null});
        assert_eq!(indented(&value.to_string()), format!("{value:#}"));
    }

    #[test]
    fn numbers_that_a_value_would_change_are_found() {
        let exact = r#"[18446744073709551615, -1.50, 0.0, 1e300, true, "1e400"]"#;
        assert_eq!(inexact_number(exact), None);
        for number in [
            "18446744073709551616",
            "1234567890.123456789",
            "1e400",
            "1e-400",
        ] {
            let found = inexact_number(&format!(r#"{{"a":[1,{number}]}}"#));
            assert_eq!(found.as_deref(), Some(number));
        }
    }
}
