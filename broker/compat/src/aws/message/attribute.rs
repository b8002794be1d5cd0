//! Message attributes: their validation, size and stored forms.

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

/// A message attribute with a string, number or binary value.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub(crate) struct Attribute {
    /// `String`, `Number` or `Binary`, optionally followed by a dot and a custom type name.
    pub(crate) data_type: String,
    /// The value of a `String` or `Number`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) string_value: Option<String>,
    /// The value of a `Binary`, in base64.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) binary_value: Option<String>,
}

impl Attribute {
    pub(crate) fn new(kind: &str, value: &str) -> Self {
        Self::from_model(MessageAttribute {
            name: String::new(),
            kind: kind.to_owned(),
            value: value.to_owned(),
        })
    }

    pub(crate) fn text(value: &str) -> Self {
        Self::new("String", value)
    }

    #[cfg(test)]
    pub(crate) fn binary(kind: &str, value: &[u8]) -> Self {
        Self::new(kind, &STANDARD.encode(value))
    }

    pub(super) fn from_model(attribute: MessageAttribute) -> Self {
        let is_binary = attribute.base_kind() == "Binary";
        let MessageAttribute { kind, value, .. } = attribute;
        let (text, bytes) = if is_binary {
            (None, Some(value))
        } else {
            (Some(value), None)
        };
        Self {
            data_type: kind,
            string_value: text,
            binary_value: bytes,
        }
    }

    pub(crate) fn is_binary(&self) -> bool {
        self.kind() == "Binary"
    }

    /// Returns the base type: `String`, `Number` or `Binary`.
    pub(crate) fn kind(&self) -> &str {
        self.data_type.split('.').next().unwrap_or("")
    }

    /// Returns false only for a `Number` whose value is not numeric.
    pub(crate) fn is_number_or_text(&self) -> bool {
        let value = self.string_value.as_deref().unwrap_or("").trim();
        // `f64` also parses words such as `inf` and `NaN`.
        let is_numeric = |byte: u8| byte.is_ascii_digit() || b"+-.eE".contains(&byte);
        self.kind() != "Number" || (value.bytes().all(is_numeric) && value.parse::<f64>().is_ok())
    }

    /// Returns the decoded value, or `None` if it is missing, empty or invalid base64.
    pub(crate) fn bytes(&self) -> Option<Cow<'_, [u8]>> {
        let bytes: Cow<'_, [u8]> = if self.is_binary() {
            STANDARD.decode(self.binary_value.as_ref()?).ok()?.into()
        } else {
            self.string_value.as_ref()?.as_bytes().into()
        };
        (!bytes.is_empty()).then_some(bytes)
    }

    /// Converts the attribute to a CloudEvents extension, if that conversion is lossless.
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

    /// Returns the stored form with a string value in base64, which needs no JSON escapes.
    pub(super) fn packed(&self) -> Value {
        match &self.string_value {
            Some(text) if !self.is_binary() => {
                json!({ "DataType": self.data_type, "StringBase64": STANDARD.encode(text) })
            }
            _ => json!({ "DataType": self.data_type, "BinaryValue": self.binary_value }),
        }
    }

    /// Returns whether this is a string that only other APIs allow: empty, or not valid in XML.
    pub(super) fn has_unusual_text(&self) -> bool {
        let text = self.string_value.as_deref();
        self.kind() == "String" && text.is_some_and(|text| text.is_empty() || !is_xml(text))
    }

    /// Returns SQS's error message if the attribute is invalid. In a forwarded message, a string
    /// can have any value.
    pub(crate) fn problem(&self, name: &str, is_forwarded: bool) -> Option<String> {
        // SQS accepts letters beyond ASCII, although its message does not say so.
        let is_allowed = |character: char| {
            character.is_alphabetic() || character.is_ascii_digit() || "_-.".contains(character)
        };
        if name.is_empty() || !name.chars().all(is_allowed) {
            return Some(format!(
                "The message attribute name '{name}' is invalid. Attribute name can contain A-Z, \
                 a-z, 0-9, underscore (_), hyphen (-), and period (.) characters."
            ));
        }

        let lowercase = name.to_ascii_lowercase();
        let is_reserved = lowercase.starts_with("aws.") || lowercase.starts_with("amazon.");
        let has_misplaced_dot = name.starts_with('.') || name.ends_with('.') || name.contains("..");
        if is_reserved || has_misplaced_dot || name.chars().count() > limit::NAME_BYTES_MAX {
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
        let is_exempt = is_forwarded && self.has_unusual_text();
        if self.bytes().is_none() && !is_exempt {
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
        (is_too_long || !(is_exempt || is_xml(value))).then(|| {
            format!(
                "The message attribute '{name}' is invalid: its type must have at most 256 \
                 characters, and its value may contain only XML 1.0 characters."
            )
        })
    }

    /// Returns the bytes that the attribute adds to the size of its message.
    pub(crate) fn size(&self, name: &str) -> usize {
        name.len() + self.data_type.len() + self.bytes().map_or(0, |bytes| bytes.len())
    }
}
