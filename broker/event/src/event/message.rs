//! Converts between events and messages of SQS and SNS, which have a text and typed attributes.
//!
//! A message attribute becomes an extension if its name and value are valid for one. All other
//! attributes of the message are kept together, as JSON, in the extension `messageattributes`.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use serde::Deserialize;
use serde_json::value::RawValue;

use super::{Attribute, Data, Event, media_type};
use crate::json::depth;
use crate::limit;

/// The `type` of an event that was sent as a message without CloudEvents attributes.
pub const MESSAGE: &str = "millrace.message";

/// The `type` of an event whose data is an SNS notification.
pub const NOTIFICATION: &str = "millrace.notification";

/// The extension that holds the message attributes which cannot be extensions themselves.
pub const ATTRIBUTES: &str = "messageattributes";

/// The extension with a message's protocol-specific texts, as a JSON object.
pub const TEXTS: &str = "messagetexts";

/// The CloudEvents extension that orders the events of one source.
pub const SEQUENCE: &str = "sequence";

/// The extension with a deduplication id that a standard queue of SQS shows, and does not act on.
pub const IGNORED_ID: &str = "awsdeduplicationid";

/// The extension that lists the clusters which an event has left by a link.
pub const PATH: &str = "millracepath";

/// The extension that names the queue whose push has published an event.
pub const FEED_QUEUE: &str = "millracequeue";

/// The extension that names the retained event from which a push has made an event.
pub const FEED_ORIGIN: &str = "millraceorigin";

/// The extension with the `MessageId` of a message that a link has pulled from SQS.
pub const SQS_ID: &str = "awsmessageid";

/// The extension with the `DeadLetterQueueSourceArn` of such a message.
pub const SQS_SOURCE: &str = "awsdeadlettersource";

/// The W3C Trace Context, which has these names as extensions and as message attributes.
pub const TRACE: [&str; 2] = ["traceparent", "tracestate"];

/// Prefix of the message attributes that hold attributes of a CloudEvent.
const CLOUD_EVENT: &str = "ce_";

/// Extensions that do not become message attributes: the broker interprets them, or a message has a
/// separate field for them.
const OWN: [&str; 16] = [
    PATH,
    SQS_ID,
    SQS_SOURCE,
    ATTRIBUTES,
    TEXTS,
    SEQUENCE,
    IGNORED_ID,
    "authid",
    "awstraceheader",
    "deduplicationid",
    "deliverat",
    "expirytime",
    "partitionkey",
    "priority",
    "traceparent",
    "tracestate",
];

/// An attribute of a message.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MessageAttribute {
    /// The name.
    pub name: String,
    /// `String`, `Number` or `Binary`; a dot and a custom type of the sender may follow.
    pub kind: String,
    /// The text or number; bytes are in base64.
    pub value: String,
}

/// The value of an attribute in [`ATTRIBUTES`].
#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct PackedAttribute {
    data_type: String,
    string_value: Option<String>,
    binary_value: Option<String>,
    /// Replaces `string_value` where escaping would make the event too large.
    string_base64: Option<String>,
}

/// Whether the broker reserves this extension, so that it does not become a message attribute.
#[must_use]
pub fn is_own(extension: &str) -> bool {
    OWN.contains(&extension)
}

/// Converts the text of a message to data and its media type. A JSON object or array is JSON, so
/// that filters, schemas and plugins see into it. White space around the value stays in the data.
#[must_use]
pub fn data(text: String) -> (Data, &'static str) {
    let value = text.as_bytes().trim_ascii();
    let is_bracketed = matches!(
        (value.first(), value.last()),
        (Some(b'{'), Some(b'}')) | (Some(b'['), Some(b']'))
    );
    let is_json = is_bracketed
        && serde_json::from_str::<&RawValue>(&text).is_ok()
        && !depth::is_deeper(text.as_bytes(), limit::DATA_LEVELS_MAX);

    let bytes = Bytes::from(text);
    if is_json {
        (Data::Json(bytes), "application/json")
    } else {
        (Data::Text(bytes), "text/plain")
    }
}

/// The length of a text as the content of a JSON string.
#[must_use]
pub fn escaped_len(text: &str) -> usize {
    let width = |byte| match byte {
        b'"' | b'\\' | b'\x08' | b'\t' | b'\n' | b'\x0c' | b'\r' => 2,
        0..0x20 => 6,
        _ => 1,
    };
    text.bytes().map(width).sum()
}

impl Event {
    /// The number of extensions that count towards their limit. Links and pushes add theirs to
    /// any event.
    #[must_use]
    pub fn extension_count(&self) -> usize {
        let count = self.extensions.len();
        if count < limit::EXTENSIONS_MAX {
            return count;
        }

        let added = [PATH, FEED_QUEUE, FEED_ORIGIN].into_iter();
        count - added.filter(|name| self.extension(name).is_some()).count()
    }

    /// By how many bytes [`ATTRIBUTES`] is longer than its attributes as SQS counts them.
    #[must_use]
    pub fn attribute_encoding_bytes(&self) -> usize {
        let Some(text) = self.extension(ATTRIBUTES).map(Attribute::text) else {
            return 0;
        };
        let Ok(attributes) = serde_json::from_str::<Vec<(String, PackedAttribute)>>(&text) else {
            return 0;
        };

        let sizes = attributes.iter().map(|(name, attribute)| {
            let base64_values = [&attribute.binary_value, &attribute.string_base64];
            let decoded_bytes: usize = base64_values
                .into_iter()
                .flatten()
                .map(|base64| base64.len() / 4 * 3)
                .sum();
            let string_bytes = attribute.string_value.as_ref().map_or(0, String::len);
            name.len() + attribute.data_type.len() + string_bytes + decoded_bytes
        });
        text.len().saturating_sub(sizes.sum())
    }

    /// The data as a text; bytes are in base64.
    #[must_use]
    pub fn message_text(&self) -> String {
        match &self.data {
            Data::None => String::new(),
            Data::Json(bytes) | Data::Text(bytes) => String::from_utf8_lossy(bytes).into_owned(),
            Data::Binary(bytes) => match self.packed_text() {
                Some(text) => text.to_owned(),
                None => STANDARD.encode(bytes),
            },
        }
    }

    /// Text that is stored as bytes because its escaped form is too large. Smaller data is bytes
    /// because its publisher said so.
    fn packed_text(&self) -> Option<&str> {
        let Data::Binary(bytes) = &self.data else {
            return None;
        };
        if !media_type::is_utf8_text(self.content_type.as_deref()?) {
            return None;
        }
        let text = std::str::from_utf8(bytes).ok()?;
        (self.kind == MESSAGE || escaped_len(text) > limit::EVENT_BYTES_MAX).then_some(text)
    }

    /// Returns the event's message attributes. An event that was not sent as a message also gets
    /// `ce_type`, `ce_source` and so on.
    #[must_use]
    pub fn message_attributes(&self) -> Vec<MessageAttribute> {
        let extensions = self.extensions.iter().filter(|(name, _)| !is_own(name));
        let mut attributes: Vec<_> = extensions.map(of_extension).collect();

        let packed_json = self.extension(ATTRIBUTES).map(Attribute::text);
        let packed = packed_json
            .and_then(|json| serde_json::from_str::<Vec<(String, PackedAttribute)>>(&json).ok());
        attributes.extend(packed.into_iter().flatten().map(of_packed));

        if matches!(self.data, Data::Binary(_)) && self.packed_text().is_none() {
            attributes.push(text("dataencoding", "base64"));
        }
        if ![MESSAGE, NOTIFICATION].contains(&self.kind.as_str()) {
            attributes.extend(self.cloud_event_attributes());
        }
        attributes
    }

    /// The message attributes that a consumer gets, which include the trace. Filters do not see
    /// it, because tracing a producer must not change where its events go.
    #[must_use]
    pub fn delivered_attributes(&self) -> Vec<MessageAttribute> {
        let mut attributes = self.message_attributes();
        let has_trace = attributes
            .iter()
            .any(|attribute| TRACE.contains(&attribute.name.as_str()));
        if !has_trace {
            let extensions = self.extensions.iter();
            let trace = extensions.filter(|(name, _)| TRACE.contains(&name.as_str()));
            attributes.extend(trace.map(of_extension));
        }
        attributes
    }

    /// The attributes of a CloudEvent that was not sent as a message.
    fn cloud_event_attributes(&self) -> impl Iterator<Item = MessageAttribute> {
        let names = [
            "specversion",
            "id",
            "source",
            "type",
            "subject",
            "time",
            "datacontenttype",
            "dataschema",
        ];
        names.into_iter().filter_map(|name| {
            let value = self.attribute(name).filter(|value| !value.is_empty())?;
            Some(text(name, &value))
        })
    }
}

fn text(name: &str, value: &str) -> MessageAttribute {
    MessageAttribute {
        name: [CLOUD_EVENT, name].concat(),
        kind: "String".to_owned(),
        value: value.to_owned(),
    }
}

fn of_extension((name, value): &(String, Attribute)) -> MessageAttribute {
    let kind = match value {
        Attribute::Integer(_) => "Number",
        Attribute::Boolean(_) | Attribute::Text(_) => "String",
    };
    MessageAttribute {
        name: name.clone(),
        kind: kind.to_owned(),
        value: value.text().into_owned(),
    }
}

fn of_packed((name, packed): (String, PackedAttribute)) -> MessageAttribute {
    let unpacked = || String::from_utf8(STANDARD.decode(packed.string_base64?).ok()?).ok();
    let value = packed
        .string_value
        .or(packed.binary_value)
        .or_else(unpacked);
    MessageAttribute {
        name,
        kind: packed.data_type,
        value: value.unwrap_or_default(),
    }
}

impl MessageAttribute {
    /// `String`, `Number` or `Binary`, without the sender's custom type.
    #[must_use]
    pub fn base_kind(&self) -> &str {
        self.kind.split('.').next().unwrap_or_default()
    }
}
