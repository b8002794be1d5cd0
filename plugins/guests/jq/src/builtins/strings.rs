//! Functions that convert and join strings.

use jaq_core::ValT;

use super::native::{Function, nullary, unary};
use crate::value::{Value, ValueResult};

pub(super) const FUNCTIONS: &[Function] = &[
    ("tojson", 0, |call| {
        nullary(call, |it| Ok(it.to_json(usize::MAX).into()))
    }),
    ("fromjson", 0, |call| nullary(call, fromjson)),
    ("tonumber", 0, |call| nullary(call, tonumber)),
    ("join", 1, |call| unary(call, join)),
    ("implode", 0, |call| nullary(call, implode)),
];

fn fromjson(json: Value) -> ValueResult {
    Value::parse(json.text()?).ok_or_else(|| json.unexpected("valid JSON"))
}

pub(crate) fn tonumber(value: Value) -> ValueResult {
    match &value {
        Value::Number(_) => Ok(value),
        Value::String(text) => Value::from_num(text.as_str()),
        _ => Err(value.unexpected("a number or string")),
    }
}

pub(crate) fn join(parts: Value, separator: Value) -> ValueResult {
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

/// An invalid code point becomes U+FFFD.
fn implode(codes: Value) -> ValueResult {
    let character = |code: &Value| {
        let code = code
            .number()
            .ok()
            .filter(|it| !it.is_nan())
            .ok_or_else(|| code.unexpected("a code point"))?;
        let valid = u32::try_from(code as i64).ok().and_then(char::from_u32);
        Ok(valid.unwrap_or(char::REPLACEMENT_CHARACTER))
    };
    let text: ValueResult<String> = codes.elements()?.iter().map(character).collect();
    text.map(Value::from)
}
