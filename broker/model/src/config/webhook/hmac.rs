//! The scheme `hmac`: a sender that the user describes.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::limit::WEBHOOK_TEXT_BYTES_MAX;
use crate::problem::Problem;

const BODY: &str = "{body}";
const TIMESTAMP: &str = "{timestamp}";

const ATTRIBUTES_MAX: usize = 16;

/// Attributes that have a setting of their own, or that the broker sets.
const RESERVED: [&str; 7] = [
    "id",
    "type",
    "specversion",
    "time",
    "datacontenttype",
    "dataschema",
    "data",
];

/// A signature that is an HMAC in one header.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct WebhookHmac {
    /// The header with the signature.
    pub header: String,
    /// The text before the signature in that header, such as `sha256=`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub prefix: Option<String>,
    /// The hash function.
    #[serde(default)]
    pub algorithm: HmacAlgorithm,
    /// How the signature is written.
    #[serde(default)]
    pub encoding: HmacEncoding,
    /// The signed text, such as `v0:{timestamp}:{body}`. It ends with `{body}`, the default.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub message: Option<String>,
    /// The header with `{timestamp}`, in seconds since 1970.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub timestamp_header: Option<String>,
    /// The header, or the JSON Pointer into the body, with the event's `id`. Default: a keyed hash
    /// of the signed text.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub id_from: Option<String>,
    /// The header, or the JSON Pointer into the body, with the event's `type`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub type_from: Option<String>,
    /// The character between the items of the signature's header. Default: a comma.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub separator: Option<String>,
    /// Instead of `timestamp_header`: the text before the time among those items, such as `t=`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub timestamp_prefix: Option<String>,
    /// For `source`, `subject` and extension attributes, the header or JSON Pointer with the value.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    #[schema(required = false)]
    pub attributes: BTreeMap<String, String>,
    /// The delivery with which the sender verifies the URL.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub challenge: Option<HmacChallenge>,
}

/// A delivery that is not stored, and gets `{"challenge": TOKEN}` as its response.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct HmacChallenge {
    /// The value at `type_from` by which it is recognized.
    #[serde(rename = "type")]
    pub kind: String,
    /// The header, or the JSON Pointer into the body, with the token.
    pub token_from: String,
}

/// The hash function of an HMAC.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "lowercase")]
pub enum HmacAlgorithm {
    /// SHA-1.
    Sha1,
    /// SHA-256.
    #[default]
    Sha256,
    /// SHA-512.
    Sha512,
}

/// How a signature is written.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "lowercase")]
pub enum HmacEncoding {
    /// Hexadecimal digits in either case.
    #[default]
    Hex,
    /// Base64 with padding.
    Base64,
}

impl WebhookHmac {
    /// The signed text before the body, with its placeholder.
    #[must_use]
    pub fn before_body(&self) -> &str {
        let message = self.message.as_deref().unwrap_or(BODY);
        message.strip_suffix(BODY).unwrap_or(message)
    }

    /// Whether it has a setting that release 0.3.0 lacks.
    pub(super) fn is_extended(&self) -> bool {
        let has_items = self.separator.is_some() || self.timestamp_prefix.is_some();
        has_items || !self.attributes.is_empty() || self.challenge.is_some()
    }

    pub(super) fn problems(&self) -> Vec<Problem> {
        let checks = self
            .signature_checks()
            .into_iter()
            .chain(self.event_checks());

        let mut problems = Vec::new();
        for (field, is_valid, expected) in checks {
            if !is_valid {
                let pointer = format!("/webhook/hmac/{field}");
                problems.push(Problem::new(
                    pointer,
                    "invalid_value",
                    format!("must be {expected}"),
                ));
            }
        }
        problems
    }

    /// Whether `message` is absent, or ends with the body and has no unknown placeholder.
    fn has_valid_message(&self) -> bool {
        let Some(message) = &self.message else {
            return true;
        };
        let literal_text = self.before_body().replace(TIMESTAMP, "");
        is_short(message) && message.ends_with(BODY) && !literal_text.contains(['{', '}'])
    }

    /// Whether exactly one setting locates the timestamp if it is signed, and none if it is not.
    fn has_matching_timestamp_source(&self) -> bool {
        let has_header = self.timestamp_header.is_some();
        let has_prefix = self.timestamp_prefix.is_some();
        if self.before_body().contains(TIMESTAMP) {
            has_header != has_prefix
        } else {
            !has_header && !has_prefix
        }
    }

    /// Checks the settings that verify a signature.
    #[rustfmt::skip]
    fn signature_checks(&self) -> [Check; 7] {
        let is_separator = |text: &str| matches!(text, "," | ";" | " ");
        [
            ("header", is_header(&self.header), HEADER),
            ("prefix", self.prefix.as_deref().is_none_or(is_prefix), PREFIX),
            ("separator", self.separator.as_deref().is_none_or(is_separator),
                "a comma, a semicolon or a space"),
            ("message", self.has_valid_message(),
                "a short text that ends with {body}, and has no other placeholder but {timestamp}"),
            ("timestamp_prefix", self.timestamp_prefix.as_deref().is_none_or(is_prefix), PREFIX),
            ("timestamp_header", self.timestamp_header.as_deref().is_none_or(is_header), HEADER),
            ("timestamp_header", self.has_matching_timestamp_source(),
                "set if and only if `message` has {timestamp}, unless `timestamp_prefix` is"),
        ]
    }

    /// Checks the settings that turn a request into an event.
    #[rustfmt::skip]
    fn event_checks(&self) -> [Check; 6] {
        let has_valid_names = self.attributes.len() <= ATTRIBUTES_MAX
            && self.attributes.keys().all(|name| is_attribute_name(name));
        let has_valid_locations = self.attributes.values().all(|location| is_location(location));

        let challenge = self.challenge.as_ref();
        let has_valid_token = challenge.is_none_or(|challenge| is_location(&challenge.token_from));
        let has_valid_type =
            challenge.is_none_or(|challenge| is_short(&challenge.kind) && self.type_from.is_some());

        [
            ("id_from", self.id_from.as_deref().is_none_or(is_location), LOCATION),
            ("type_from", self.type_from.as_deref().is_none_or(is_location), LOCATION),
            ("attributes", has_valid_names,
                "up to 16 of `source`, `subject`, and extension names of 1 to 20 lowercase letters \
                 and digits"),
            ("attributes", has_valid_locations,
                "header names, or JSON Pointers such as /shop, by attribute"),
            ("challenge/token_from", has_valid_token, LOCATION),
            ("challenge/type", has_valid_type,
                "a short text, and `type_from` must say where it is"),
        ]
    }
}

/// A field, whether it is valid, and what it must be.
type Check = (&'static str, bool, &'static str);

const HEADER: &str = "a header name";
const LOCATION: &str = "a header name, or a JSON Pointer such as /id";
const PREFIX: &str = "a short ASCII text";

fn is_short(text: &str) -> bool {
    (1..=WEBHOOK_TEXT_BYTES_MAX).contains(&text.len())
}

fn is_header(text: &str) -> bool {
    let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || b"-_.".contains(&byte);
    is_short(text) && text.bytes().all(is_allowed)
}

/// Whether a text locates a value in a request: it is a header name or a JSON Pointer.
fn is_location(text: &str) -> bool {
    is_header(text) || (is_short(text) && text.starts_with('/'))
}

fn is_prefix(text: &str) -> bool {
    is_short(text)
        && text
            .bytes()
            .all(|byte| byte == b' ' || byte.is_ascii_graphic())
}

fn is_attribute_name(text: &str) -> bool {
    let is_allowed = |byte: u8| byte.is_ascii_lowercase() || byte.is_ascii_digit();
    (1..=20).contains(&text.len()) && text.bytes().all(is_allowed) && !RESERVED.contains(&text)
}
