//! Attributes of messages.

use std::borrow::Cow;
use std::collections::BTreeMap;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use millrace_model::event::message::{MessageAttribute, is_own};
use millrace_model::event::{Attribute as Extension, is_extension};
use millrace_model::limit;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use super::is_xml;

/// All attributes of a message, by their names.
pub(crate) type Attributes = BTreeMap<String, Attribute>;

/// An attribute: a text, a number, or bytes.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub(crate) struct Attribute {
    /// `String`, `Number` or `Binary`, optionally followed by a dot and a custom type name.
    pub(crate) data_type: String,
    /// The value of a text or number.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) string_value: Option<String>,
    /// The value of bytes, in base64.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) binary_value: Option<String>,
}

impl Attribute {
    /// A text or number.
    #[cfg(test)]
    pub(crate) fn new(kind: &str, value: &str) -> Self {
        Self {
            data_type: kind.to_owned(),
            string_value: Some(value.to_owned()),
            binary_value: None,
        }
    }

    /// A text.
    #[cfg(test)]
    pub(crate) fn text(value: &str) -> Self {
        Self::new("String", value)
    }

    /// Bytes.
    #[cfg(test)]
    pub(crate) fn binary(kind: &str, value: &[u8]) -> Self {
        Self {
            data_type: kind.to_owned(),
            string_value: None,
            binary_value: Some(STANDARD.encode(value)),
        }
    }

    /// An attribute that an event has.
    pub(super) fn of(attribute: MessageAttribute) -> Self {
        let is_binary = attribute.base_kind() == "Binary";
        let MessageAttribute { kind, value, .. } = attribute;
        let (text, bytes) = match is_binary {
            true => (None, Some(value)),
            false => (Some(value), None),
        };
        Self {
            data_type: kind,
            string_value: text,
            binary_value: bytes,
        }
    }

    /// Whether the value is bytes.
    pub(crate) fn is_binary(&self) -> bool {
        self.kind() == "Binary"
    }

    /// `String`, `Number` or `Binary`.
    pub(crate) fn kind(&self) -> &str {
        self.data_type.split('.').next().unwrap_or("")
    }

    /// False only for an attribute of type `Number` whose value is not a number.
    pub(crate) fn is_number_or_text(&self) -> bool {
        let value = self.string_value.as_deref().unwrap_or("").trim();
        // `f64` also parses words such as `inf` and `NaN`.
        let is_digits = value
            .bytes()
            .all(|it| it.is_ascii_digit() || b"+-.eE".contains(&it));
        self.kind() != "Number" || is_digits && value.parse::<f64>().is_ok()
    }

    /// The value as bytes; `None` when there is none.
    pub(crate) fn bytes(&self) -> Option<Cow<'_, [u8]>> {
        let bytes: Cow<'_, [u8]> = match self.is_binary() {
            true => STANDARD.decode(self.binary_value.as_ref()?).ok()?.into(),
            false => self.string_value.as_ref()?.as_bytes().into(),
        };
        (!bytes.is_empty()).then_some(bytes)
    }

    /// The attribute as an extension of an event, if that comes back as the same attribute.
    pub(super) fn extension(&self, name: &str) -> Option<Extension> {
        let text = self.string_value.as_deref()?;
        if is_own(name) || !is_extension(name, text) {
            return None;
        }
        match self.data_type.as_str() {
            "String" => Some(Extension::Text(text.to_owned())),
            "Number" => {
                let number = text.parse::<i32>().ok()?;
                (number.to_string() == text).then_some(Extension::Integer(number))
            }
            _ => None,
        }
    }

    /// The stored form with a string value in base64, which JSON does not escape.
    pub(super) fn packed(&self) -> Value {
        match self.string_value.as_ref().filter(|_| !self.is_binary()) {
            Some(text) => {
                json!({ "DataType": self.data_type, "StringBase64": STANDARD.encode(text) })
            }
            None => json!({ "DataType": self.data_type, "BinaryValue": self.binary_value }),
        }
    }

    /// What is wrong with the attribute, in the words of AWS.
    pub(crate) fn problem(&self, name: &str) -> Option<String> {
        // SQS accepts letters beyond ASCII, although its message does not say so.
        let is_letter = |it: char| it.is_alphabetic() || it.is_ascii_digit() || "_-.".contains(it);
        if name.is_empty() || !name.chars().all(is_letter) {
            return Some(format!(
                "The message attribute name '{name}' is invalid. Attribute name can contain A-Z, \
                 a-z, 0-9, underscore (_), hyphen (-), and period (.) characters."
            ));
        }
        let small = name.to_ascii_lowercase();
        let is_reserved = small.starts_with("aws.") || small.starts_with("amazon.");
        let has_dots = name.starts_with('.') || name.ends_with('.') || name.contains("..");
        if is_reserved || has_dots || name.chars().count() > limit::NAME_BYTES_MAX {
            return Some(format!(
                "The message attribute name '{name}' is invalid: it must have at most 256 \
                 characters, must not begin with aws. or amazon., and must not have leading, \
                 trailing or consecutive periods."
            ));
        }
        if !["Binary", "Number", "String"].contains(&self.kind()) {
            return Some(format!(
                "The message attribute '{name}' has an invalid message attribute type, the set of \
                 supported type prefixes is Binary, Number, and String."
            ));
        }
        let kind = &self.data_type;
        if self.bytes().is_none() {
            return Some(format!(
                "Message (user) attribute '{name}' must contain a non-empty value of type '{kind}'."
            ));
        }
        let value = self.string_value.as_deref().unwrap_or("");
        if !self.is_number_or_text() {
            return Some(format!(
                "Can't cast the value of message (user) attribute '{name}' to a number."
            ));
        }
        let is_too_long = kind.len() > limit::NAME_BYTES_MAX;
        (is_too_long || !is_xml(value)).then(|| {
            format!(
                "The message attribute '{name}' is invalid: its type must have at most 256 \
                 characters, and its value may contain only XML 1.0 characters."
            )
        })
    }

    /// How many bytes it counts in the size of its message.
    pub(crate) fn size(&self, name: &str) -> usize {
        name.len() + self.data_type.len() + self.bytes().map_or(0, |bytes| bytes.len())
    }
}
