//! Arbitrary JSON inside a configuration.
//!
//! Text from clients and plugins becomes a [`Value`] only through this module. `Value`'s own
//! deserializer parses the string of a member named `$serde_json::private::RawValue` as JSON, with
//! a fresh depth limit. So a few kilobytes could overflow the stack, and a stored document with
//! such a member could not be read again.

use std::fmt;

use serde::de::{Error, MapAccess, SeqAccess, Visitor};
use serde::{Deserialize, Deserializer, Serialize};
use serde_json::{Map, Value};
use utoipa::ToSchema;

use crate::json::depth;
use crate::limit;
use crate::problem::Problem;

/// A member name that `serde_json` reserves.
const RESERVED: &str = "$serde_json::private::RawValue";

/// An arbitrary JSON document inside a configuration.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, ToSchema)]
#[serde(transparent)]
pub struct JsonDocument(pub Value);

impl JsonDocument {
    /// The problem of a document at `pointer` that is nested too deeply to be stored.
    #[must_use]
    pub fn depth_problem(&self, pointer: &str) -> Option<Problem> {
        let levels_max = limit::DOCUMENT_LEVELS_MAX;
        depth::is_deeper(self.0.to_string().as_bytes(), levels_max).then(|| {
            let detail = format!("must be nested at most {levels_max} levels deep");
            Problem::new(pointer, "invalid_value", detail)
        })
    }
}

/// The value of JSON text.
///
/// # Errors
/// The text is not JSON, has more than 127 levels, or has a member with the reserved name.
pub fn value(text: &[u8]) -> serde_json::Result<Value> {
    serde_json::from_slice(text).map(|JsonDocument(value)| value)
}

/// Refuses the JSON text of a request of SQS, SNS or CMQ, or of one of its parameters, if it has
/// too many values. Parsed, a small value takes up to a hundred times its size.
///
/// # Errors
/// The text has more than [`limit::PARAMETER_VALUES_MAX`] values.
pub fn check_values(text: &[u8]) -> serde_json::Result<()> {
    let values_max = limit::PARAMETER_VALUES_MAX;
    if text.len() > values_max && depth::ValueCounts::of(text).values > values_max {
        return Err(Error::custom(format!("more than {values_max} JSON values")));
    }
    Ok(())
}

/// As [`value`], after [`check_values`].
///
/// # Errors
/// Those of both.
pub fn parameter(text: &[u8]) -> serde_json::Result<Value> {
    check_values(text)?;
    value(text)
}

/// The members of a JSON object; `None` for other values, and for text that [`value`] refuses.
#[must_use]
pub fn object(text: &[u8]) -> Option<Map<String, Value>> {
    match value(text) {
        Ok(Value::Object(members)) => Some(members),
        _ => None,
    }
}

/// Reads a field that may hold any value: `#[serde(deserialize_with = "document::optional")]`.
pub(crate) fn optional<'de, D: Deserializer<'de>>(reader: D) -> Result<Option<Value>, D::Error> {
    let document = Option::<JsonDocument>::deserialize(reader)?;
    Ok(document.map(|JsonDocument(value)| value))
}

impl<'de> Deserialize<'de> for JsonDocument {
    fn deserialize<D: Deserializer<'de>>(reader: D) -> Result<Self, D::Error> {
        reader.deserialize_any(ValueVisitor).map(Self)
    }
}

struct ValueVisitor;

impl<'de> Visitor<'de> for ValueVisitor {
    type Value = Value;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a JSON value")
    }

    fn visit_unit<E>(self) -> Result<Value, E> {
        Ok(Value::Null)
    }

    fn visit_bool<E>(self, value: bool) -> Result<Value, E> {
        Ok(value.into())
    }

    fn visit_i64<E>(self, value: i64) -> Result<Value, E> {
        Ok(value.into())
    }

    fn visit_u64<E>(self, value: u64) -> Result<Value, E> {
        Ok(value.into())
    }

    fn visit_f64<E>(self, value: f64) -> Result<Value, E> {
        Ok(value.into())
    }

    fn visit_str<E>(self, value: &str) -> Result<Value, E> {
        Ok(value.into())
    }

    fn visit_string<E>(self, value: String) -> Result<Value, E> {
        Ok(value.into())
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut seq: A) -> Result<Value, A::Error> {
        let mut items = Vec::new();
        while let Some(JsonDocument(item)) = seq.next_element()? {
            items.push(item);
        }
        Ok(Value::Array(items))
    }

    fn visit_map<A: MapAccess<'de>>(self, mut map: A) -> Result<Value, A::Error> {
        let mut members = Map::new();
        while let Some(name) = map.next_key::<String>()? {
            if name == RESERVED {
                let detail = format!("the member name {RESERVED} is reserved");
                return Err(A::Error::custom(detail));
            }
            members.insert(name, map.next_value::<JsonDocument>()?.0);
        }
        Ok(Value::Object(members))
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn values_are_read_as_they_were_written() {
        let all = json!({"a": [null, true, -1, u64::MAX, 0.5, "\"", {}], "b": {"c": []}});
        assert_eq!(value(all.to_string().as_bytes()).ok(), Some(all));
    }

    #[test]
    fn a_string_is_never_read_as_more_levels() {
        for name in [RESERVED.to_owned(), RESERVED.replace('$', "\\u0024")] {
            let text = format!(r#"[{{"{name}": "[[1]]"}}]"#);
            assert!(value(text.as_bytes()).is_err(), "{text}");
        }
    }
}
