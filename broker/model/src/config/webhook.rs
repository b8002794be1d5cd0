//! Incoming webhooks: how a topic verifies the signed requests of a sender.

use std::fmt;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use serde::{Deserialize, Serialize};
use utoipa::openapi::schema::{ObjectBuilder, Type};
use utoipa::openapi::{RefOr, Schema};
use utoipa::{PartialSchema, ToSchema};

use crate::base::digest;
use crate::limit::{PUSH_SECRETS_MAX, WEBHOOK_TEXT_BYTES_MAX};
use crate::problem::Problem;

/// The JSON Pointer of a topic's webhook secrets.
pub const SECRETS: &str = "/webhook/secrets";

const BODY: &str = "{body}";
const TIMESTAMP: &str = "{timestamp}";

/// The sender whose signed requests a topic accepts.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct IncomingWebhook {
    /// How requests are signed.
    pub scheme: WebhookScheme,
    /// The secrets as the sender shows them: one, or two during rotation. Write-only; omit to keep
    /// the stored ones. Without a secret, every request is refused.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(min_items = 1, max_items = 2)]
    pub secrets: Option<Vec<WebhookSecret>>,
    /// The details of the scheme `hmac`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub hmac: Option<WebhookHmac>,
}

/// How a sender signs its requests.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "lowercase")]
pub enum WebhookScheme {
    /// `X-Hub-Signature-256`.
    Github,
    /// `Stripe-Signature`.
    Stripe,
    /// Standard Webhooks, also with the header names of Svix.
    Standard,
    /// An HMAC in a header of your choice.
    Hmac,
}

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

/// A secret of a sender. It never appears in logs or responses.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(untagged, expecting = "a string")]
pub enum WebhookSecret {
    /// As a client sends it, and as a cluster without a shared key stores it.
    Plain(String),
    /// Encrypted.
    Sealed {
        /// The bytes in base64.
        sealed: String,
        /// Identifies the key that encrypted them.
        key: String,
    },
}

impl IncomingWebhook {
    /// Validates the configuration. Pointers are relative to the topic's configuration.
    #[must_use]
    pub fn problems(&self) -> Vec<Problem> {
        let mut problems = match (self.scheme == WebhookScheme::Hmac, &self.hmac) {
            (true, Some(hmac)) => hmac.problems(),
            (true, None) => {
                let detail = "the scheme `hmac` needs `hmac` with at least its `header`";
                vec![Problem::new("/webhook/hmac", "missing_field", detail)]
            }
            (false, Some(_)) => {
                let (code, detail) = ("conflicting_settings", "only the scheme `hmac` has this");
                vec![Problem::new("/webhook/hmac", code, detail)]
            }
            (false, None) => Vec::new(),
        };
        let Some(secrets) = &self.secrets else {
            return problems;
        };
        if !(1..=PUSH_SECRETS_MAX).contains(&secrets.len()) {
            let detail = "give one secret, or two during rotation";
            problems.push(Problem::new(SECRETS, "out_of_range", detail));
        }
        let is_wrong = |secret: &WebhookSecret| match secret {
            WebhookSecret::Plain(text) => self.key(text).is_none(),
            WebhookSecret::Sealed { .. } => false,
        };
        if let Some(at) = secrets.iter().position(is_wrong) {
            let detail = match self.scheme {
                WebhookScheme::Standard => {
                    "must be `whsec_` and at least 16 bytes in base64".into()
                }
                _ => format!("must have 1 to {WEBHOOK_TEXT_BYTES_MAX} bytes, on one line"),
            };
            let pointer = format!("{SECRETS}/{at}");
            problems.push(Problem::new(pointer, "invalid_value", detail));
        }
        problems
    }

    /// The HMAC key of a valid secret.
    fn key(&self, secret: &str) -> Option<Vec<u8>> {
        let has_size = (1..=WEBHOOK_TEXT_BYTES_MAX).contains(&secret.len());
        if !has_size || secret.contains(char::is_control) {
            return None;
        }
        if self.scheme != WebhookScheme::Standard {
            return Some(secret.into());
        }
        let key = STANDARD.decode(secret.strip_prefix("whsec_").unwrap_or(secret));
        key.ok().filter(|it| it.len() >= 16)
    }

    /// Encrypts the secrets of a valid configuration.
    pub fn seal(&mut self, key: &[u8; 32], encrypt: fn(&[u8; 32], &[u8]) -> Vec<u8>) {
        for secret in self.secrets.iter_mut().flatten() {
            if let WebhookSecret::Plain(text) = secret {
                let sealed = STANDARD.encode(encrypt(key, text.as_bytes()));
                let key = key_id(key);
                *secret = WebhookSecret::Sealed { sealed, key };
            }
        }
    }

    /// The HMAC keys of the secrets that are plain, or that `decrypt` can open.
    pub fn keys(&self, decrypt: impl Fn(&[u8]) -> Option<Vec<u8>>) -> Vec<Vec<u8>> {
        let key = |secret: &WebhookSecret| match secret {
            WebhookSecret::Plain(text) => self.key(text),
            WebhookSecret::Sealed { sealed, .. } => {
                let text = decrypt(&STANDARD.decode(sealed).ok()?)?;
                self.key(str::from_utf8(&text).ok()?)
            }
        };
        self.secrets.iter().flatten().filter_map(key).collect()
    }

    /// How many of the secrets a node with these sealing keys can read.
    #[must_use]
    pub fn usable_secrets(&self, keys: &[[u8; 32]]) -> usize {
        let is_usable = |secret: &&WebhookSecret| match secret {
            WebhookSecret::Plain(_) => true,
            WebhookSecret::Sealed { key, .. } => keys.iter().any(|it| key_id(it) == *key),
        };
        self.secrets.iter().flatten().filter(is_usable).count()
    }

    /// Takes omitted secrets from `before`, if that has the same scheme.
    pub fn inherit_secrets(&mut self, before: Option<&Self>) {
        if let Some(before) = before.filter(|it| self.secrets.is_none() && it.scheme == self.scheme)
        {
            self.secrets.clone_from(&before.secrets);
        }
    }
}

fn key_id(key: &[u8; 32]) -> String {
    STANDARD.encode(&digest::keyed(key, b"key id").0[..9])
}

impl WebhookHmac {
    /// The signed text before the body.
    #[must_use]
    pub fn before_body(&self, timestamp: &str) -> String {
        let message = self.message.as_deref().unwrap_or(BODY);
        let start = message.strip_suffix(BODY).unwrap_or(message);
        start.replace(TIMESTAMP, timestamp)
    }

    fn problems(&self) -> Vec<Problem> {
        let is_short = |text: &str| (1..=WEBHOOK_TEXT_BYTES_MAX).contains(&text.len());
        let is_header = |text: &str| {
            let is_letter = |it: u8| it.is_ascii_alphanumeric() || b"-_.".contains(&it);
            is_short(text) && text.bytes().all(is_letter)
        };
        let is_place = |text: &str| is_header(text) || (is_short(text) && text.starts_with('/'));
        let is_prefix = |text: &str| {
            is_short(text) && text.bytes().all(|it| it == b' ' || it.is_ascii_graphic())
        };
        let is_message = |text: &str| {
            is_short(text) && text.ends_with(BODY) && !self.before_body("").contains(['{', '}'])
        };
        let is_time_signed = self
            .message
            .as_ref()
            .is_some_and(|it| it.contains(TIMESTAMP));
        let (header, place) = (
            "a header name",
            "a header name, or a JSON Pointer such as /id",
        );
        let time = self.timestamp_header.as_deref();
        let checks = [
            ("header", is_header(&self.header), header),
            (
                "prefix",
                self.prefix.as_deref().is_none_or(is_prefix),
                "a short ASCII text",
            ),
            (
                "message",
                self.message.as_deref().is_none_or(is_message),
                "a short text that ends with {body}, and has no other placeholder but {timestamp}",
            ),
            ("timestamp_header", time.is_none_or(is_header), header),
            (
                "timestamp_header",
                time.is_some() == is_time_signed,
                "set if and only if `message` has {timestamp}",
            ),
            (
                "id_from",
                self.id_from.as_deref().is_none_or(is_place),
                place,
            ),
            (
                "type_from",
                self.type_from.as_deref().is_none_or(is_place),
                place,
            ),
        ];
        let wrong = checks.into_iter().filter(|(_, is_valid, _)| !is_valid);
        let problem = |(field, _, what)| {
            let pointer = format!("/webhook/hmac/{field}");
            Problem::new(pointer, "invalid_value", format!("must be {what}"))
        };
        wrong.map(problem).collect()
    }
}

impl fmt::Debug for WebhookSecret {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("WebhookSecret")
    }
}

impl PartialSchema for WebhookSecret {
    fn schema() -> RefOr<Schema> {
        ObjectBuilder::new()
            .schema_type(Type::String)
            .min_length(Some(1))
            .max_length(Some(WEBHOOK_TEXT_BYTES_MAX))
            .write_only(true)
            .into()
    }
}

impl ToSchema for WebhookSecret {}
