//! Functions that convert, join and encode strings.

use base64::Engine;
use base64::engine::general_purpose::{STANDARD, STANDARD_NO_PAD};
use jaq_core::ValT;

use super::native::{Function, nullary, unary};
use crate::value::{Error, Value, ValueResult};

pub(super) const FUNCTIONS: &[Function] = &[
    ("tojson", 0, |call| {
        nullary(call, |it| Ok(it.to_json(usize::MAX).into()))
    }),
    ("fromjson", 0, |call| nullary(call, fromjson)),
    ("tonumber", 0, |call| nullary(call, tonumber)),
    ("join", 1, |call| unary(call, join)),
    // jaq defines @html, @uri, @urid, @base64 and @base64d with these.
    ("escape_html", 0, |call| nullary(call, escape_html)),
    ("encode_uri", 0, |call| nullary(call, encode_uri)),
    ("decode_uri", 0, |call| nullary(call, decode_uri)),
    ("encode_base64", 0, |call| nullary(call, encode_base64)),
    ("decode_base64", 0, |call| nullary(call, decode_base64)),
];

fn invalid(text: &Value, format: &str) -> Error {
    Error::str(format!("cannot parse {text} as {format}"))
}

fn fromjson(json: Value) -> ValueResult {
    Value::parse(json.text()?).ok_or_else(|| invalid(&json, "JSON"))
}

fn tonumber(value: Value) -> ValueResult {
    match &value {
        Value::Number(_) => Ok(value),
        Value::String(text) => Value::from_num(text.as_str()),
        _ => Err(value.unexpected("a number or string")),
    }
}

fn join(parts: Value, separator: Value) -> ValueResult {
    let mut joined = String::new();
    for (index, part) in parts.values().enumerate() {
        if index > 0 && separator != Value::Null {
            joined.push_str(separator.text()?);
        }
        match part? {
            Value::Null => {}
            part @ (Value::Array(_) | Value::Object(_)) => {
                return Err(part.unexpected("a string, number or boolean to join"));
            }
            part => joined.push_str(part.into_string().text()?),
        }
    }
    Ok(joined.into())
}

fn escape_html(text: Value) -> ValueResult {
    let mut escaped = String::new();
    for character in text.text()?.chars() {
        match character {
            '&' => escaped.push_str("&amp;"),
            '<' => escaped.push_str("&lt;"),
            '>' => escaped.push_str("&gt;"),
            '\'' => escaped.push_str("&apos;"),
            '"' => escaped.push_str("&quot;"),
            other => escaped.push(other),
        }
    }
    Ok(escaped.into())
}

fn encode_uri(text: Value) -> ValueResult {
    Ok(urlencoding::encode(text.text()?).into_owned().into())
}

fn decode_uri(text: Value) -> ValueResult {
    let decoded = urlencoding::decode(text.text()?).map_err(|_| invalid(&text, "a URI component"));
    Ok(decoded?.into_owned().into())
}

fn encode_base64(text: Value) -> ValueResult {
    Ok(STANDARD.encode(text.text()?).into())
}

fn decode_base64(text: Value) -> ValueResult {
    let decoded = STANDARD_NO_PAD.decode(text.text()?.trim_end_matches('='));
    let decoded = decoded.map_err(|_| invalid(&text, "Base64"))?;
    Ok(String::from_utf8_lossy(&decoded).into_owned().into())
}
