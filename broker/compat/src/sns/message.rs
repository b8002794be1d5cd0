//! Validates SNS messages, and converts them to events.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering};

use data_encoding::HEXLOWER;
use millrace_model::catalog::Topic;
use millrace_model::event::message::{SEQUENCE, TEXTS};
use millrace_model::problem::excerpt;
use millrace_model::{Event, document, limit};
use serde::Deserialize;
use serde_json::Value;
use sha2::{Digest as _, Sha256};

use super::{attributes, fault, list};
use crate::aws::call::Call;
use crate::aws::fault::Fault;
use crate::aws::message::{self, Attribute, Attributes};

/// This many attributes fit into an event together with the broker's own extensions.
const ATTRIBUTES_MAX: usize = 50;

/// The longest subject, in characters.
const SUBJECT_MAX: usize = 99;

const SEQUENCES_PER_MS: u64 = 1_000_000;

/// A message to be published.
#[derive(Default, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub(super) struct Message {
    pub(super) id: String,
    message: String,
    subject: Option<String>,
    message_structure: Option<String>,
    #[serde(deserialize_with = "list::read")]
    message_attributes: Attributes,
    message_deduplication_id: Option<String>,
    message_group_id: Option<String>,
}

impl Message {
    /// Returns the size that counts towards limits: the text and the attributes.
    pub(super) fn size(&self) -> usize {
        let attributes = self.message_attributes.iter();
        let attributes = attributes.map(|(name, attribute)| attribute.size(name));
        self.message.len() + attributes.sum::<usize>()
    }

    /// Validates the message's content. `path` is its position in a batch request with a trailing
    /// dot, or empty for a single message.
    pub(super) fn check(&self, call: &Call, topic: &Topic, path: &str) -> Result<(), Fault> {
        let mut attributes = self.message_attributes.iter();
        if let Some((name, _)) = attributes.find(|(_, attribute)| attribute.data_type.is_empty()) {
            let name = excerpt(name.as_str());
            return Err(fault::null(&format!(
                "{path}messageAttributes.{name}.member.dataType"
            )));
        }

        if self.message.is_empty() {
            return Err(fault::parameter("Empty message"));
        }
        if self.size() > attributes::message_bytes_max(&topic.settings.config) {
            return Err(fault::parameter("Message too long"));
        }

        if let Some(subject) = &self.subject {
            if subject.is_empty() || subject.contains(char::is_control) {
                return Err(fault::parameter("Subject"));
            }
            if subject.chars().count() > SUBJECT_MAX {
                let message = "Subject must be less than 100 characters";
                return Err(fault::plain(message));
            }
        }

        let is_forwarded = message::forwarded::is_marked(&self.message_attributes);
        if self.message_attributes.len() > ATTRIBUTES_MAX && !is_forwarded {
            let message = format!("A message has at most {ATTRIBUTES_MAX} attributes.");
            return Err(fault::attribute(message));
        }
        for (name, attribute) in &self.message_attributes {
            check_attribute(name, attribute)?;
            let has_empty_label = attribute.data_type.strip_suffix('.') == Some(attribute.kind());
            if has_empty_label && call.settings.is_strict {
                return Err(fault::attribute(invalid_type(name)));
            }
        }
        Ok(())
    }

    fn check_fifo_ids(&self, topic: &Topic) -> Result<(), Fault> {
        let config = &topic.settings.config;
        let deduplication_id = self.message_deduplication_id.as_deref();
        if let Err(invalid) = message::check_ids(deduplication_id, self.message_group_id.as_deref())
        {
            let name = invalid.parameter;
            return Err(fault::parameter(format!(
                "The {name} parameter can only include alphanumeric and punctuation \
                 characters. 1 to 128 in length"
            )));
        }

        let has_deduplication_id = self.message_deduplication_id.is_some();
        let is_fifo = config.key_required;
        let reason = if is_fifo && self.message_group_id.is_none() {
            "The MessageGroupId parameter is required for FIFO topics"
        } else if is_fifo && !has_deduplication_id && !config.content_deduplication {
            "The topic should either have ContentBasedDeduplication enabled or \
             MessageDeduplicationId provided explicitly"
        } else if !is_fifo && has_deduplication_id {
            "MessageDeduplicationId Reason: The request includes MessageDeduplicationId \
             parameter that is not valid for this topic type"
        } else {
            return Ok(());
        };
        Err(fault::parameter(reason))
    }

    /// Converts the message to an event. Fails with `InvalidParameter` if the text does not fit
    /// `MessageStructure`, or the group id or deduplication id does not suit the topic.
    pub(super) fn into_event(self, call: &Call, topic: &Topic) -> Result<Event, Fault> {
        let now = call.now();
        let id = call.context().entropy().uuid(now).to_string();
        let config = &topic.settings.config;

        let structured_texts = match &self.message_structure {
            Some(structure) => Some(parse_texts(&self.message, structure)?),
            None => None,
        };
        self.check_fifo_ids(topic)?;
        let texts = structured_texts.unwrap_or(Texts {
            default: self.message,
            by_protocol: None,
        });

        let content_digest = || HEXLOWER.encode(&Sha256::digest(texts.default.as_bytes()));
        let is_fifo = config.key_required;
        let deduplication_id = match self.message_deduplication_id {
            None if is_fifo => Some(content_digest()),
            id => id,
        };

        let source = ["/topics/", topic.name.as_str()].concat();
        let format = call.context().format();
        let mut event = message::build_event(format, id, source, now, texts.default);
        event.subject = self.subject;
        let extensions = [
            (TEXTS, texts.by_protocol),
            (SEQUENCE, is_fifo.then(|| sequence(now.0))),
            ("partitionkey", self.message_group_id),
            ("deduplicationid", deduplication_id),
            ("awstraceheader", call.head.trace.clone()),
            ("authid", call.user()),
        ];
        message::add_extensions(&mut event, extensions);
        message::add_attributes(format, &mut event, self.message_attributes);
        Ok(event)
    }
}

/// Returns a 20-digit sequence number that increases on this node. It starts with the time, so
/// numbers from different nodes are ordered as well as their clocks agree.
fn sequence(now_ms: u64) -> String {
    static LAST: AtomicU64 = AtomicU64::new(0);
    let floor = now_ms * SEQUENCES_PER_MS;
    let next = |last: u64| floor.max(last + 1);
    let (Ok(last) | Err(last)) = LAST.try_update(Ordering::Relaxed, Ordering::Relaxed, |last| {
        Some(next(last))
    });
    let number = next(last);
    format!("{number:020}")
}

/// The texts of a message with `MessageStructure`.
#[derive(Debug, PartialEq, Eq)]
struct Texts {
    default: String,
    /// A JSON object with the texts for the supported protocols, if there are any.
    by_protocol: Option<String>,
}

fn parse_texts(message: &str, structure: &str) -> Result<Texts, Fault> {
    if structure != "json" {
        let message = "MessageStructure must be 'json' if provided";
        return Err(fault::plain(message));
    }
    let texts = document::object(message.as_bytes())
        .ok_or_else(|| fault::parameter("Message Structure - JSON message body failed to parse"))?;
    let text = |name: &str| texts.get(name).and_then(Value::as_str);
    let default = text("default").ok_or_else(|| {
        fault::parameter("Message Structure - No default entry in JSON message body")
    })?;

    let protocols = ["sqs", "http", "https"].into_iter();
    let by_protocol: BTreeMap<_, _> = protocols
        .filter_map(|name| Some((name, text(name)?)))
        .collect();
    Ok(Texts {
        default: default.to_owned(),
        by_protocol: (!by_protocol.is_empty()).then(|| message::extension_json(&by_protocol)),
    })
}

fn invalid_type(name: &str) -> String {
    format!(
        "The message attribute '{name}' has an invalid message attribute type, the set of \
         supported type prefixes is Binary, Number, and String."
    )
}

/// Validates a message attribute, with SNS's error messages.
fn check_attribute(name: &str, attribute: &Attribute) -> Result<(), Fault> {
    let invalid_character = name
        .chars()
        .find(|character| !character.is_ascii_alphanumeric() && !"_-.".contains(*character));
    let kind = attribute.kind();
    let full_type = &attribute.data_type;
    let (field, unused_value) = match kind {
        "Binary" => ("Binary", &attribute.string_value),
        _ => ("String", &attribute.binary_value),
    };

    let message = if name.is_empty() || name.len() >= limit::NAME_BYTES_MAX {
        "Length of message attribute name must be less than 256 bytes.".to_owned()
    } else if let Some(character) = invalid_character {
        format!(
            "Invalid non-alphanumeric character '#x{:X}' was found in the message attribute name. \
             Can only include alphanumeric characters, hyphens, underscores, or dots.",
            u32::from(character)
        )
    } else if name.starts_with('.') {
        "Invalid message attribute name starting with character '.' was found.".to_owned()
    } else if name.ends_with('.') {
        "Invalid message attribute name ending with character '.' was found.".to_owned()
    } else if name.contains("..") {
        "Message attribute name can not have successive '.' character.".to_owned()
    } else if !["Binary", "Number", "String"].contains(&kind) {
        invalid_type(name)
    } else if unused_value.as_ref().is_some_and(|value| !value.is_empty()) {
        format!("The message attribute '{name}' with type '{full_type}' must use field '{field}'.")
    } else if attribute.bytes().is_none() {
        format!(
            "The message attribute '{name}' must contain non-empty message attribute value for \
             message attribute type '{full_type}'."
        )
    } else if !attribute.is_number_or_text() {
        format!("Could not cast message attribute '{name}' value to number.")
    } else {
        return Ok(());
    };
    Err(fault::attribute(message))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn numbers_grow_and_begin_with_the_time() {
        let first = sequence(1_763_000_000_123);
        assert_eq!(first, "01763000000123000000");
        let (second, third) = (sequence(1_763_000_000_123), sequence(1_700_000_000_000));
        assert!(first < second && second < third, "{first} {second} {third}");
    }

    #[test]
    fn a_message_may_have_a_text_for_each_protocol() {
        let parse = |message: &str| parse_texts(message, "json").map_err(|fault| fault.message);
        let expected = |by_protocol: Option<&str>| Texts {
            default: "a".to_owned(),
            by_protocol: by_protocol.map(str::to_owned),
        };
        let parsed = parse(r#"{"default": "a", "sqs": "ü", "email": "c", "http": 1}"#);
        assert_eq!(parsed, Ok(expected(Some(r#"{"sqs":"ü"}"#))));
        assert_eq!(parse(r#"{"default": "a"}"#), Ok(expected(None)));
        for invalid in ["", "[]", r#"{"sqs": "a"}"#, r#"{"default": {}}"#] {
            assert!(parse(invalid).is_err(), "{invalid}");
        }
    }

    #[test]
    fn attributes_are_checked_in_the_words_of_sns() {
        let check = |name: &str, attribute: &Attribute| {
            let checked = check_attribute(name, attribute);
            checked.map_err(|fault| fault.message)
        };
        let text = Attribute::text("x");
        assert_eq!(check("a.b-c_1", &text), Ok(()));
        for (name, why) in [
            ("a^b", "'#x5E'"),
            (".a", "starting"),
            ("a.", "ending"),
            ("a..b", "successive"),
            ("", "Length"),
        ] {
            let refused = check(name, &text).expect_err("a wrong name");
            assert!(refused.contains(why), "{refused}");
        }
        let both = Attribute {
            binary_value: Some("AA==".to_owned()),
            ..text
        };
        let why = "The message attribute 'a' with type 'String' must use field 'String'.";
        assert_eq!(check("a", &both), Err(why.to_owned()));
        assert!(check("a", &Attribute::new("Text", "x")).is_err());
        assert!(check("a", &Attribute::new("String", "")).is_err());
        for number in ["7", "-1.50", "+3e-7"] {
            assert_eq!(check("a", &Attribute::new("Number.int", number)), Ok(()));
        }
        for other in ["inf", "seven", "1 2", "-"] {
            assert!(
                check("a", &Attribute::new("Number", other)).is_err(),
                "{other}"
            );
        }
    }
}
