//! Incoming webhooks: how a topic verifies the signed requests of a sender.

mod hmac;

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
pub use hmac::{HmacAlgorithm, HmacChallenge, HmacEncoding, WebhookHmac};

/// The JSON Pointer of a topic's webhook secrets.
pub const SECRETS: &str = "/webhook/secrets";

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
    /// Slack's events, commands and interactions.
    Slack,
    /// `X-Shopify-Hmac-Sha256`.
    Shopify,
    /// GitLab's signing token, or its secret token.
    Gitlab,
    /// `x-zm-signature`.
    Zoom,
    /// `Paddle-Signature`.
    Paddle,
}

impl WebhookScheme {
    /// How long the sender retries a delivery, in seconds; `None` if it does not, or is unknown.
    #[must_use]
    pub const fn retry_seconds(self) -> Option<u64> {
        const HOUR: u64 = 3_600;
        match self {
            // The schedule of the specification. That of Svix is shorter.
            Self::Standard => Some(76 * HOUR),
            Self::Stripe | Self::Paddle => Some(72 * HOUR),
            // With the option Delayed Events.
            Self::Slack => Some(24 * HOUR),
            Self::Shopify => Some(4 * HOUR),
            Self::Zoom => Some(2 * HOUR),
            Self::Github | Self::Gitlab | Self::Hmac => None,
        }
    }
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
                let detail = "only the scheme `hmac` has this";
                vec![Problem::new(
                    "/webhook/hmac",
                    "conflicting_settings",
                    detail,
                )]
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

        let is_invalid = |secret: &WebhookSecret| match secret {
            WebhookSecret::Plain(text) => self.key(text).is_none(),
            WebhookSecret::Sealed { .. } => false,
        };
        if let Some(index) = secrets.iter().position(is_invalid) {
            let detail = match self.scheme {
                WebhookScheme::Standard => {
                    "must be `whsec_` and at least 16 bytes in base64".into()
                }
                _ => format!("must have 1 to {WEBHOOK_TEXT_BYTES_MAX} bytes, on one line"),
            };
            let pointer = format!("{SECRETS}/{index}");
            problems.push(Problem::new(pointer, "invalid_value", detail));
        }
        problems
    }

    /// Whether it has a setting that requires [`crate::Feature::MoreSenders`].
    #[must_use]
    pub fn needs_more_senders(&self) -> bool {
        use WebhookScheme as S;
        let is_released = matches!(self.scheme, S::Github | S::Stripe | S::Standard | S::Hmac);
        !is_released || self.hmac.as_ref().is_some_and(WebhookHmac::is_extended)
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
        key.ok().filter(|key| key.len() >= 16)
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
            WebhookSecret::Sealed { key, .. } => {
                keys.iter().any(|sealing_key| key_id(sealing_key) == *key)
            }
        };
        self.secrets.iter().flatten().filter(is_usable).count()
    }

    /// Takes omitted secrets from `before`, if that has the same scheme.
    pub fn inherit_secrets(&mut self, before: Option<&Self>) {
        if self.secrets.is_none()
            && let Some(before) = before
            && before.scheme == self.scheme
        {
            self.secrets.clone_from(&before.secrets);
        }
    }
}

fn key_id(key: &[u8; 32]) -> String {
    STANDARD.encode(&digest::keyed(key, b"key id").0[..9])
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
