//! Reads lists and maps in requests. An empty one may arrive as an empty string, as null or as
//! `[]`, and a list of one string as that string. Also encodes the tokens of pages.

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use millrace_model::document::JsonDocument;
use serde::de::{DeserializeOwned, Error as _};
use serde::{Deserialize as _, Deserializer};
use serde_json::Value;

use super::form::has_keys;

/// Reads a list or a map.
pub(crate) fn read<'de, D, T>(deserializer: D) -> Result<T, D::Error>
where
    D: Deserializer<'de>,
    T: DeserializeOwned + Default,
{
    match JsonDocument::deserialize(deserializer)?.0 {
        Value::Null => Ok(T::default()),
        Value::Array(items) if items.is_empty() => Ok(T::default()),
        Value::String(text) if text.is_empty() => Ok(T::default()),
        item @ Value::String(_) => {
            serde_json::from_value(Value::Array(vec![item])).map_err(D::Error::custom)
        }
        value => {
            let is_repeated = value.as_array().is_some_and(|items| has_keys(items));
            let read = serde_json::from_value(value);
            read.map_err(|error| match is_repeated {
                true => D::Error::custom("Duplicated keys are not allowed."),
                false => D::Error::custom(error),
            })
        }
    }
}

/// The token of the page that begins after this name.
pub(crate) fn token(name: &str) -> String {
    URL_SAFE_NO_PAD.encode(name)
}

/// The name in a token.
pub(crate) fn after(token: &str) -> Option<String> {
    String::from_utf8(URL_SAFE_NO_PAD.decode(token).ok()?).ok()
}
