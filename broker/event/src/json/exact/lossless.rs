//! Compares event data as values, without rounding.
//!
//! A [`Value`] cannot hold every JSON number or string. Such a token becomes a *literal*: a string
//! of U+0000 and the token's text. A string that begins with U+0000 becomes a literal, too, so
//! different data never gives equal values. All functions take valid JSON.

use serde_json::Value;

use super::{after_string, survives_f64};
use crate::json::document;

/// The prefix of a literal in JSON text.
const LITERAL: &str = "\"\\u0000";

/// Parses JSON to a value that equals another one only if both texts mean the same. Returns `None`
/// if the text is nested too deeply.
#[must_use]
pub fn parse(json: &[u8]) -> Option<Value> {
    parse_with_literals(json, |number| !survives_f64(number))
}

/// Parses JSON to a value from which [`serialize`] restores every number as it was written.
#[must_use]
pub fn parse_verbatim(json: &[u8]) -> Option<Value> {
    parse_with_literals(json, |_| true)
}

/// Serializes a value of this module. A token that common parsers reject, such as `1e400`, is
/// written as a string.
#[must_use]
pub fn serialize(value: &Value) -> String {
    rewrite(&value.to_string(), |token| {
        let literal = token.starts_with(LITERAL).then_some(token)?;
        let literal: String = serde_json::from_str(literal).ok()?;
        let token = &literal[1..];
        Some(match document::value(token.as_bytes()) {
            Ok(_) => token.to_owned(),
            Err(_) => Value::from(token).to_string(),
        })
    })
}

/// JSON text without the white space between its tokens.
#[must_use]
pub fn compact(json: &str) -> String {
    rewrite(json, |_| None)
}

/// Whether an object has two members with one name, of which parsers keep only one.
#[must_use]
pub fn repeats_a_name(json: &str) -> bool {
    fn members(value: &Value) -> usize {
        match value {
            Value::Object(object) => object.len() + object.values().map(members).sum::<usize>(),
            Value::Array(items) => items.iter().map(members).sum(),
            _ => 0,
        }
    }

    // Outside of strings, each colon stands for one member.
    let written_members = rewrite(json, |_| Some(String::new())).matches(':').count();
    parse(json.as_bytes()).is_none_or(|parsed| members(&parsed) != written_members)
}

fn parse_with_literals(json: &[u8], is_literal_number: fn(&str) -> bool) -> Option<Value> {
    let json = rewrite(std::str::from_utf8(json).ok()?, |token| {
        let is_literal = if token.starts_with('"') {
            let has_lone_surrogate =
                || token.contains("\\u") && serde_json::from_str::<String>(token).is_err();
            token.starts_with(LITERAL) || has_lone_surrogate()
        } else {
            is_literal_number(token)
        };
        is_literal.then(|| Value::from(format!("\0{token}")).to_string())
    });
    document::value(json.as_bytes()).ok()
}

/// Drops white space, and replaces the strings and numbers for which `replace` returns a text.
fn rewrite(json: &str, replace: impl Fn(&str) -> Option<String>) -> String {
    let mut rewritten = String::with_capacity(json.len());
    let mut rest = json;
    while let Some(at) = rest.find(|character: char| matches!(character, '"' | '-' | '0'..='9')) {
        let (between, from_token) = rest.split_at(at);
        rewritten.extend(between.split_ascii_whitespace());

        rest = match from_token.strip_prefix('"') {
            Some(string) => after_string(string),
            None => from_token.trim_start_matches(|character: char| {
                matches!(character, '0'..='9' | '+' | '-' | '.' | 'e' | 'E')
            }),
        };
        let token = &from_token[..from_token.len() - rest.len()];
        rewritten.push_str(replace(token).as_deref().unwrap_or(token));
    }
    rewritten.extend(rest.split_ascii_whitespace());
    rewritten
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn values_are_equal_only_if_the_data_is() {
        let parsed = |json: &str| parse(json.as_bytes()).expect("JSON");
        let spelled = r#"{"b": "\u00e9", "a": 10.10}"#;
        assert_eq!(parsed(spelled), parsed(r#"{"a":10.1,"b":"é"}"#));
        for (one, other) in [
            ("123456789012345678901", "123456789012345678902"),
            ("1e400", "1e401"),
            ("1e400", r#""\u00001e400""#),
            (r#""\ud83d""#, r#""\ud83e""#),
        ] {
            assert_ne!(parsed(one), parsed(other));
        }
    }

    #[test]
    fn numbers_are_restored_as_they_were_written() {
        let restored = |json: &str| serialize(&parse_verbatim(json.as_bytes()).expect("JSON"));
        let json = r#"[10.10,123456789012345678901,"\u0000 1",true]"#;
        assert_eq!(restored(json), json);
        assert_eq!(restored("[ 1e400 ]"), r#"["1e400"]"#);
    }
}
