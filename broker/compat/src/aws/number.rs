//! Deserializes integers, which arrive as JSON numbers, or as text in the query protocol.

use serde::{Deserialize, Deserializer};

#[derive(Deserialize)]
#[serde(untagged)]
enum Loose {
    Number(i64),
    Text(String),
}

/// Deserializes an optional integer from either form.
pub(crate) fn read<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Option<i64>, D::Error> {
    match Option::<Loose>::deserialize(deserializer)? {
        None => Ok(None),
        Some(Loose::Number(number)) => Ok(Some(number)),
        Some(Loose::Text(text)) => {
            let number = text.trim().parse();
            let invalid = |_| serde::de::Error::custom(format!("{text:?} is not a whole number"));
            number.map(Some).map_err(invalid)
        }
    }
}
