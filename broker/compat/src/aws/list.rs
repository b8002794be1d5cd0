//! Deserializes lists and maps in requests, and encodes pagination tokens.

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use millrace_model::document::JsonDocument;
use serde::de::{DeserializeOwned, Error as _};
use serde::{Deserialize as _, Deserializer};
use serde_json::Value;

use super::form::are_tags;

/// Deserializes a list or a map. An empty one may arrive as an empty string, null or `[]`, and a
/// list of one string as that string.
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
            // `form` leaves tags in a list, instead of a map, only if a key is repeated.
            let has_duplicate_tags = value.as_array().is_some_and(|items| are_tags(items));
            serde_json::from_value(value).map_err(|error| {
                if has_duplicate_tags {
                    D::Error::custom("Duplicated keys are not allowed.")
                } else {
                    D::Error::custom(error)
                }
            })
        }
    }
}

/// Encodes the token for the page that starts after `name`.
pub(crate) fn encode_token(name: &str) -> String {
    URL_SAFE_NO_PAD.encode(name)
}

/// Decodes the name in a token.
pub(crate) fn decode_token(token: &str) -> Option<String> {
    String::from_utf8(URL_SAFE_NO_PAD.decode(token).ok()?).ok()
}
