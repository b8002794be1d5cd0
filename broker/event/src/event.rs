//! A CloudEvent 1.0: the message as published, and its stored form.

mod batch;
mod binary;
mod check;
pub mod media_type;
pub mod message;
mod parse;
mod readable;
#[cfg(test)]
mod tests;

pub use check::{is_attribute_char, is_attribute_name, is_extension};

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use crate::time::Timestamp;

/// Extension attributes that hold the delivery options of an event.
const DELIVER_AT: &str = "deliverat";
const DEDUPLICATION_ID: &str = "deduplicationid";
const PARTITION_KEY: &str = "partitionkey";
const PRIORITY: &str = "priority";
const EXPIRY_TIME: &str = "expirytime";

/// Precedes JSON data in the stored form if the white space around the value belongs to the data,
/// as the final newline of a message body does. To other JSON readers the tab means nothing.
const PADDED_DATA: &str = ",\"data\"\t:";

/// A CloudEvent with parsed attributes. Its data is kept as it was received.
#[derive(Clone, Debug, Default)]
pub struct Event {
    /// `id`: unique within `source`.
    pub id: String,
    /// `source`: a URI reference.
    pub source: String,
    /// `type`: what happened.
    pub kind: String,
    /// `subject`, if any.
    pub subject: Option<String>,
    /// `time`, RFC 3339, as the producer wrote it.
    pub time: Option<String>,
    /// `datacontenttype`: the media type of the data.
    pub content_type: Option<String>,
    /// `dataschema`: a URI.
    pub schema: Option<String>,
    /// Extension attributes, in their original order. Names are lower-case letters and digits.
    pub extensions: Vec<(String, Attribute)>,
    /// The data.
    pub data: Data,
    /// The original CloudEvents JSON text, if the event arrived complete in that format. It is
    /// stored unchanged, so consumers get the same bytes. Must be cleared when any other field is
    /// changed.
    pub text: Option<Bytes>,
}

/// The value of an extension attribute.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(untagged)]
pub enum Attribute {
    /// A boolean.
    Boolean(bool),
    /// A 32-bit integer, the only numeric type of CloudEvents.
    Integer(i32),
    /// Any other type, as its canonical string.
    Text(String),
}

impl Attribute {
    /// The canonical text of the value, as filters and plugins see it.
    #[must_use]
    pub fn text(&self) -> std::borrow::Cow<'_, str> {
        match self {
            Self::Boolean(value) => value.to_string().into(),
            Self::Integer(value) => value.to_string().into(),
            Self::Text(value) => value.as_str().into(),
        }
    }
}

/// The data of an event.
#[derive(Clone, Debug, Default)]
pub enum Data {
    /// No data.
    #[default]
    None,
    /// Validated JSON text, as it was received. It may have white space around the value.
    Json(Bytes),
    /// Text (UTF-8, checked) of another media type, unescaped.
    Text(Bytes),
    /// Bytes that are neither JSON nor text.
    Binary(Bytes),
}

impl Data {
    /// The data as bytes, which are empty if there is no data.
    #[must_use]
    pub fn bytes(&self) -> Bytes {
        match self {
            Self::None => Bytes::new(),
            Self::Json(bytes) | Self::Text(bytes) | Self::Binary(bytes) => bytes.clone(),
        }
    }

    /// Whether this is JSON with white space around its value.
    #[must_use]
    pub fn is_padded_json(&self) -> bool {
        matches!(self, Self::Json(json) if json.trim_ascii().len() < json.len())
    }
}

impl Event {
    /// The value of an attribute by its CloudEvents name (`id`, `source`, `type`, `subject`,
    /// `time`, `datacontenttype`, `dataschema`, or an extension).
    #[must_use]
    pub fn attribute(&self, name: &str) -> Option<std::borrow::Cow<'_, str>> {
        match name {
            "id" => Some(self.id.as_str().into()),
            "source" => Some(self.source.as_str().into()),
            "type" => Some(self.kind.as_str().into()),
            "specversion" => Some("1.0".into()),
            "subject" => self.subject.as_deref().map(Into::into),
            "time" => self.time.as_deref().map(Into::into),
            "datacontenttype" => self.content_type.as_deref().map(Into::into),
            "dataschema" => self.schema.as_deref().map(Into::into),
            _ => self.extension(name).map(Attribute::text),
        }
    }

    /// The value of an extension attribute.
    #[must_use]
    pub fn extension(&self, name: &str) -> Option<&Attribute> {
        self.extensions
            .iter()
            .find(|(key, _)| key == name)
            .map(|(_, value)| value)
    }

    /// `deliverat`: the event is ready at this time, and not before.
    #[must_use]
    pub fn deliver_at(&self) -> Option<Timestamp> {
        Timestamp::read(&self.extension(DELIVER_AT)?.text())
    }

    /// `expirytime`: queues drop the event then, if nobody has received it.
    #[must_use]
    pub fn expires_at(&self) -> Option<Timestamp> {
        Timestamp::read(&self.extension(EXPIRY_TIME)?.text())
    }

    /// `deduplicationid`: of the events with one id, a topic or queue accepts the first one.
    #[must_use]
    pub fn deduplication_id(&self) -> Option<std::borrow::Cow<'_, str>> {
        self.extension(DEDUPLICATION_ID).map(Attribute::text)
    }

    /// `partitionkey`: groups related events. An empty key counts as absent.
    #[must_use]
    pub fn partition_key(&self) -> Option<std::borrow::Cow<'_, str>> {
        let key = self.extension(PARTITION_KEY).map(Attribute::text);
        key.filter(|key| !key.is_empty())
    }

    /// `priority`: a larger one is more urgent. Anything but an integer from 0 to
    /// [`limit::PRIORITY_MAX`] counts as absent.
    ///
    /// [`limit::PRIORITY_MAX`]: crate::limit::PRIORITY_MAX
    #[must_use]
    pub fn priority(&self) -> Option<u64> {
        let priority = self.extension(PRIORITY)?.text().parse().ok();
        priority.filter(|priority| *priority <= crate::limit::PRIORITY_MAX)
    }

    /// Parses the data, if it is JSON nested up to [`limit::DATA_LEVELS_MAX`]: either written as
    /// JSON, or in base64 with a JSON media type. A number beyond the range of a double becomes the
    /// largest double, and a lone surrogate becomes U+FFFD, so that one unparsable member does not
    /// hide the others.
    ///
    /// [`limit::DATA_LEVELS_MAX`]: crate::limit::DATA_LEVELS_MAX
    #[must_use]
    pub fn json_data(&self) -> Option<serde_json::Value> {
        match &self.data {
            Data::Json(bytes) => readable::parse(bytes),
            Data::Binary(bytes) if self.says_json() => readable::parse(bytes),
            _ => None,
        }
    }

    /// Whether the data has a JSON media type.
    #[must_use]
    pub fn says_json(&self) -> bool {
        let content_type = self.content_type.as_deref();
        content_type.is_some_and(media_type::is_json)
    }

    /// The stored form: the CloudEvents JSON text, ready to be sent to a consumer as it is.
    #[must_use]
    pub fn stored(&self) -> Bytes {
        match &self.text {
            Some(text) => text.clone(),
            None => self.encode(),
        }
    }

    fn encode(&self) -> Bytes {
        let data_bytes = match &self.data {
            Data::Json(json) => json.len(),
            // Escaped, or as base64.
            Data::Text(other) | Data::Binary(other) => other.len() / 3 * 4,
            Data::None => 0,
        };
        let mut text = Vec::with_capacity(data_bytes + 256);
        text.extend_from_slice(b"{\"specversion\":\"1.0\"");
        self.append_attributes(&mut text);
        self.data.append_to(&mut text);
        text.push(b'}');
        text.into()
    }

    fn append_attributes(&self, text: &mut Vec<u8>) {
        append_member(text, "id", &self.id);
        append_member(text, "source", &self.source);
        append_member(text, "type", &self.kind);
        let optional = [
            ("subject", &self.subject),
            ("time", &self.time),
            ("datacontenttype", &self.content_type),
            ("dataschema", &self.schema),
        ];
        for (name, value) in optional {
            if let Some(value) = value {
                append_member(text, name, value);
            }
        }
        for (name, value) in &self.extensions {
            assert!(is_attribute_name(name), "{name:?} was not checked");
            if let Attribute::Text(value) = value {
                append_member(text, name, value);
            } else {
                append_name(text, name);
                text.extend_from_slice(value.text().as_bytes());
            }
        }
    }
}

/// Appends a member after earlier ones. Names need no escaping, since they consist of lower-case
/// letters, digits and `_`.
fn append_member(text: &mut Vec<u8>, name: &str, value: &str) {
    append_name(text, name);

    // Without an early exit the check is vectorized, unlike serde_json's.
    let needs_escapes = value.bytes().fold(false, |any, byte| {
        any | (byte < b' ') | (byte == b'"') | (byte == b'\\')
    });
    if needs_escapes {
        return serde_json::to_writer(text, value).expect("a vector takes every write");
    }

    text.push(b'"');
    text.extend_from_slice(value.as_bytes());
    text.push(b'"');
}

fn append_name(text: &mut Vec<u8>, name: &str) {
    text.extend_from_slice(b",\"");
    text.extend_from_slice(name.as_bytes());
    text.extend_from_slice(b"\":");
}

impl Data {
    fn append_to(&self, text: &mut Vec<u8>) {
        match self {
            Self::None => {}
            // The data was validated when it was read. Parsing it again, as a `RawValue` would,
            // took a tenth of the time of writing an event.
            Self::Json(json) => {
                if self.is_padded_json() {
                    text.extend_from_slice(PADDED_DATA.as_bytes());
                } else {
                    append_name(text, "data");
                }
                text.extend_from_slice(json);
            }
            Self::Text(bytes) => {
                let data = std::str::from_utf8(bytes).expect("checked when it was read");
                append_member(text, "data", data);
            }
            Self::Binary(bytes) => {
                append_name(text, "data_base64");
                binary::write(text, bytes);
            }
        }
    }
}
