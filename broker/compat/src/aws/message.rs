//! Converts AWS messages to events, and back.
//!
//! A body that is a JSON object or array becomes JSON data, so that filters, schemas and plugins
//! can read its fields. Any other body becomes text. A message attribute becomes a CloudEvents
//! extension if its name and value are valid for one. All other attributes are stored together in
//! the extension `messageattributes`.

mod attribute;
mod digest;
pub(crate) mod forwarded;

use std::fmt::Write as _;

use millrace_gateway::rfc3339;
use millrace_model::event::message::{ATTRIBUTES, MESSAGE, MessageAttribute, TRACE, escaped_len};
use millrace_model::event::{Attribute as Extension, is_attribute_char, is_extension};
use millrace_model::{Data, Event, Feature, FormatVersion, Timestamp, limit};
use serde::Serialize;

pub(crate) use attribute::{Attribute, Attributes};
pub(crate) use digest::{attributes_md5, md5};
pub(crate) use millrace_model::event::message::data;

/// The longest `MessageGroupId` and `MessageDeduplicationId`, in bytes.
const ID_BYTES_MAX: usize = 128;

/// Upper bound for a stored event without its data and `messageattributes`. Ten extensions count
/// twice, because JSON escaping can double their size. The remainder is for context attributes.
const OTHER_BYTES_MAX: usize = (10 * 2 + 2) * limit::ATTRIBUTE_BYTES_MAX;

/// Attributes become extensions until an event has this many, which leaves room for the trace and
/// for `messageattributes`.
const EXTENSIONS_MAX: usize = limit::EXTENSIONS_MAX - TRACE.len() - 1;

/// Builds the event for a message body.
pub(crate) fn build_event(
    format: FormatVersion,
    id: String,
    source: String,
    now: Timestamp,
    body: String,
) -> Event {
    let (mut event_data, mut content_type) = data(body);
    // Nodes without `PaddedJson` would strip the white space around the JSON, so store it as text.
    if event_data.is_padded_json() && !format.has(Feature::PaddedJson) {
        event_data = Data::Text(event_data.bytes());
        content_type = "text/plain";
    }

    Event {
        id,
        source,
        kind: MESSAGE.to_owned(),
        time: Some(rfc3339::text(now)),
        content_type: Some(content_type.to_owned()),
        data: event_data,
        ..Event::default()
    }
}

/// A `MessageDeduplicationId` or `MessageGroupId` that AWS would refuse.
pub(crate) struct InvalidId<'a> {
    pub(crate) parameter: &'static str,
    pub(crate) id: &'a str,
}

/// Checks the length and characters of a message's ids.
pub(crate) fn check_ids<'a>(
    deduplication_id: Option<&'a str>,
    group_id: Option<&'a str>,
) -> Result<(), InvalidId<'a>> {
    let is_valid = |id: &str| {
        (1..=ID_BYTES_MAX).contains(&id.len()) && id.bytes().all(|byte| byte.is_ascii_graphic())
    };
    let check = |parameter, id: Option<&'a str>| match id {
        Some(id) if !is_valid(id) => Err(InvalidId { parameter, id }),
        _ => Ok(()),
    };
    check("MessageDeduplicationId", deduplication_id)?;
    check("MessageGroupId", group_id)
}

/// Adds a text extension to an event for each value that is present.
pub(crate) fn add_extensions<'a>(
    event: &mut Event,
    values: impl IntoIterator<Item = (&'a str, Option<String>)>,
) {
    for (name, value) in values {
        if let Some(text) = value {
            let extension = (name.to_owned(), Extension::Text(text));
            event.extensions.push(extension);
        }
    }
}

/// Adds message attributes to an event. Its data must already be set, because the data's size
/// decides how the attributes are encoded.
pub(crate) fn add_attributes(format: FormatVersion, event: &mut Event, attributes: Attributes) {
    let mut non_extensions = Vec::new();
    for (name, attribute) in attributes {
        // The trace also stays among the message attributes, where filters see it as in SNS.
        if TRACE.contains(&name.as_str())
            && let Some(text) = &attribute.string_value
            && is_extension(&name, text)
        {
            let value = Extension::Text(text.clone());
            event.extensions.push((name.clone(), value));
        }

        let fits = event.extensions.len() < EXTENSIONS_MAX;
        match attribute.extension(&name) {
            Some(value) if fits => event.extensions.push((name, value)),
            _ => non_extensions.push((name, attribute)),
        }
    }
    if non_extensions.is_empty() {
        return;
    }

    let mut text = extension_json(&non_extensions);
    // The extension is JSON within JSON, so a quote takes four bytes. If that could make the event
    // too large, the values are stored in base64.
    let data_base64_bytes = event.data.bytes().len() / 3 * 4;
    let stored_bytes = escaped_len(&text) + data_base64_bytes + OTHER_BYTES_MAX;
    if stored_bytes > limit::STORED_EVENT_BYTES_MAX && format.has(Feature::PackedAttributes) {
        let packed = non_extensions
            .iter()
            .map(|(name, attribute)| (name, attribute.packed()));
        text = extension_json(&packed.collect::<Vec<_>>());
    }

    let extension = (ATTRIBUTES.to_owned(), Extension::Text(text));
    event.extensions.push(extension);
}

/// Serializes a value as JSON for an extension, and escapes the characters that CloudEvents
/// forbids.
pub(crate) fn extension_json(value: &impl Serialize) -> String {
    let json = serde_json::to_string(value).expect("the keys are strings");
    let mut text = String::with_capacity(json.len());
    for character in json.chars() {
        if is_attribute_char(character) {
            text.push(character);
        } else {
            for unit in character.encode_utf16(&mut [0; 2]) {
                let _ = write!(text, "\\u{unit:04x}");
            }
        }
    }
    text
}

/// Returns the message attributes that a consumer receives with an event.
pub(crate) fn delivered_attributes(event: &Event) -> Attributes {
    let attributes = event.delivered_attributes().into_iter();
    let attributes =
        attributes.map(|attribute| (attribute.name.clone(), Attribute::from_model(attribute)));
    let mut attributes: Attributes = attributes.collect();

    if is_native_with_default_type(event) {
        for name in ["id", "source", "subject", "time"] {
            if let Some(value) = event.attribute(name).filter(|value| !value.is_empty()) {
                let name = format!("ce_{name}");
                let value = value.into_owned();
                let entry = attributes.entry(name.clone());
                let kind = "String".to_owned();
                entry.or_insert(Attribute::from_model(MessageAttribute {
                    name,
                    kind,
                    value,
                }));
            }
        }
    }
    attributes
}

/// Returns whether a native producer published the event with the type [`MESSAGE`], the default of
/// the client libraries. Events from the adapters have that type too, but their source is a queue
/// or topic.
fn is_native_with_default_type(event: &Event) -> bool {
    let source = &event.source;
    event.kind == MESSAGE && !source.starts_with("/queues/") && !source.starts_with("/topics/")
}

/// Returns whether `text` has only XML 1.0 characters, as query protocol clients require. The loop
/// has no early exit, so that the compiler can vectorize it.
pub(crate) fn is_xml(text: &str) -> bool {
    let is_control = |byte: u8| byte < b' ' && !matches!(byte, b'\t' | b'\n' | b'\r');
    let has_control = text.bytes().fold(false, |any, byte| any | is_control(byte));
    !has_control && (text.is_ascii() || !text.contains(['\u{fffe}', '\u{ffff}']))
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn sent(body: &str, attributes: Attributes) -> Event {
        let now = Timestamp(1_763_000_000_123);
        let (id, source) = ("1".to_owned(), "/queues/q".to_owned());
        let mut event = build_event(FormatVersion::MAX, id, source, now, body.to_owned());
        add_attributes(FormatVersion::MAX, &mut event, attributes);
        assert_eq!(event.problems(), []);
        Event::from_json(event.stored()).expect("a stored event is valid")
    }

    #[test]
    fn json_bodies_are_json_data_and_all_others_text() {
        for text in ["{\"a\": 1}", "[1,2]", " {}", "{}\r\n", "\t[]\n"] {
            assert!(matches!(data(text.to_owned()).0, Data::Json(_)), "{text:?}");
        }
        for text in [
            "", "1", "null", "\"a\"", " ", "{}\u{c}", "{a}", "[1,]", "{]",
        ] {
            assert!(matches!(data(text.to_owned()).0, Data::Text(_)), "{text:?}");
        }
        let deep = format!("{}{}", "[".repeat(1_000), "]".repeat(1_000));
        assert!(matches!(data(deep).0, Data::Text(_)));
    }

    #[test]
    fn simple_attributes_are_extensions() {
        let attributes = [
            ("region".to_owned(), Attribute::text("eu")),
            ("count".to_owned(), Attribute::new("Number", "7")),
            ("Region".to_owned(), Attribute::text("us")),
            ("big".to_owned(), Attribute::new("Number", "07")),
            ("priority".to_owned(), Attribute::text("a")),
            ("tags".to_owned(), Attribute::text("a,b")),
        ];
        let event = sent("x", attributes.clone().into());
        assert_eq!(event.attribute("region").as_deref(), Some("eu"));
        assert_eq!(event.attribute("count").as_deref(), Some("7"));
        // Filters by tags and routing keys see those of messages, too.
        assert_eq!(event.attribute("tags").as_deref(), Some("a,b"));
        assert_eq!(
            (event.attribute("big"), event.extension("priority")),
            (None, None)
        );
        assert_eq!(delivered_attributes(&event), attributes.into());
    }

    #[test]
    fn a_trace_crosses_in_both_directions() {
        let parent = "00-0b83fe3cd4a1840fa18b7af478905105-5d6daac7ec69e954-01";
        let trace = Attributes::from([("traceparent".to_owned(), Attribute::text(parent))]);
        let message = sent("x", trace.clone());
        assert_eq!(message.attribute("traceparent").as_deref(), Some(parent));
        assert_eq!(delivered_attributes(&message), trace);

        let mut native = sent("x", Attributes::new());
        let extension = ("traceparent".to_owned(), Extension::Text(parent.to_owned()));
        native.extensions.push(extension);
        assert_eq!(delivered_attributes(&native), trace);
        assert_eq!(native.message_attributes(), []);
    }

    #[test]
    fn native_events_with_the_default_type_expose_id_and_subject() {
        let mut event = sent("x", Attributes::new());
        (event.subject, event.time) = (Some("customer-7".to_owned()), None);
        assert_eq!(delivered_attributes(&event), Attributes::new());
        event.source = "/millrace/client".to_owned();
        let expected = [
            ("ce_id", "1"),
            ("ce_source", "/millrace/client"),
            ("ce_subject", "customer-7"),
        ];
        let expected = expected.map(|(name, value)| (name.to_owned(), Attribute::text(value)));
        assert_eq!(delivered_attributes(&event), Attributes::from(expected));
        assert_eq!(event.message_attributes(), []);
    }

    #[test]
    fn native_events_expose_their_context_attributes() {
        let text =
            r#"{"specversion":"1.0","id":"7","source":"/a","type":"b","data_base64":"AAE="}"#;
        let event = Event::from_json(text.into()).expect("an event");
        let attributes = delivered_attributes(&event);
        assert_eq!(event.message_text(), "AAE=");
        let names: Vec<_> = attributes.keys().map(String::as_str).collect();
        let expected = [
            "ce_dataencoding",
            "ce_id",
            "ce_source",
            "ce_specversion",
            "ce_type",
        ];
        assert_eq!(names, expected);
    }

    #[test]
    fn is_xml_rejects_characters_that_xml_forbids() {
        for text in ["", "a\tb\r\n", "grüße \u{7f}\u{fffd}\u{1f600}"] {
            assert!(is_xml(text), "{text:?}");
        }
        for text in ["\0", "a\u{1b}", "\u{fffe}", "ü\u{ffff}"] {
            assert!(!is_xml(text), "{text:?}");
        }
    }

    fn attribute() -> impl Strategy<Value = Attribute> {
        let kind = prop_oneof!["String", "Number", "String\\.[a-z]{1,5}", "Number\\.int"];
        let text = (
            kind,
            prop_oneof!["\\PC{1,20}", "-?[0-9]{1,12}", "[a-z\n\t]{1,9}"],
        );
        let text = text.prop_map(|(kind, value)| Attribute::new(&kind, &value));
        let binary = proptest::collection::vec(any::<u8>(), 1..20);
        prop_oneof![
            text,
            binary.prop_map(|bytes| Attribute::binary("Binary", &bytes))
        ]
    }

    proptest! {
        #[test]
        fn messages_round_trip(
            body in prop_oneof!["\\PC{0,40}", "[ \t\r\n]{0,2}\\{\"a\": ?[0-9]{1,3}\\}[ \t\r\n]{0,2}", "[{}\\[\\]\"\\\\a1:,\n\r]{0,12}"],
            attributes in proptest::collection::btree_map("[A-Za-z0-9_.-]{1,12}", attribute(), 0..5),
        ) {
            let event = sent(&body, attributes.clone());
            prop_assert_eq!(event.message_text(), body);
            prop_assert_eq!(delivered_attributes(&event), attributes);
        }
    }
}
