//! The builtins that depend only on their input and their argument, and have one output.

use jaq_core::ValT;

use crate::builtins::{contains, has, join, length, tonumber};
use crate::value::{Error, Value, ValueResult};

pub(super) fn nullary(name: &str) -> Option<fn(Value) -> ValueResult> {
    Some(match name {
        "add" => add,
        "ascii_downcase" => |value| Ok(text(&value)?.to_ascii_lowercase().into()),
        "ascii_upcase" => |value| Ok(text(&value)?.to_ascii_uppercase().into()),
        "length" => length,
        "not" => |value| Ok((!value.as_bool()).into()),
        "tonumber" => tonumber,
        "tostring" => |value| Ok(value.into_string()),
        "type" => |value| Ok(value.type_name().into()),
        _ => return None,
    })
}

pub(super) fn unary(name: &str) -> Option<fn(Value, Value) -> ValueResult> {
    Some(match name {
        "contains" => contains,
        "endswith" => |value, suffix| Ok(text(&value)?.ends_with(text(&suffix)?).into()),
        "has" => has,
        "join" => join,
        "startswith" => |value, prefix| Ok(text(&value)?.starts_with(text(&prefix)?).into()),
        _ => return None,
    })
}

fn add(values: Value) -> ValueResult {
    values
        .values()
        .try_fold(Value::Null, |sum, value| sum + value?)
}

/// Returns a string's text, or the error of jaq's string functions.
fn text(value: &Value) -> ValueResult<&str> {
    match value {
        Value::String(text) => Ok(text.as_str()),
        _ => Err(Error::typ(value.clone(), "string")),
    }
}
