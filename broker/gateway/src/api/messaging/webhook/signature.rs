//! Parses and verifies the signature headers of each webhook scheme.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use http::HeaderMap;
use millrace_model::config::webhook::{
    HmacAlgorithm, HmacEncoding, IncomingWebhook, WebhookHmac, WebhookScheme,
};
use millrace_model::{Timestamp, limit};
use millrace_trust::webhook::{Hash, from_hex, is_signed};

use crate::problem::Failure;

/// The signatures of a request, and the other inputs that are needed to verify them.
pub(super) struct Signature {
    hash: Hash,
    /// The text that precedes the body in the signed message.
    pub(super) signed_prefix: String,
    /// A sender signs with each of its secrets.
    signatures: Vec<Vec<u8>>,
    /// The signed time in seconds, if the scheme has one.
    seconds: Option<u64>,
}

impl Signature {
    /// Returns `None` if a header is missing or malformed.
    pub(super) fn read(webhook: &IncomingWebhook, headers: &HeaderMap) -> Option<Self> {
        let (signed_prefix, signatures, time) = match webhook.scheme {
            WebhookScheme::Github => {
                let hex = header(headers, "x-hub-signature-256")?.strip_prefix("sha256=")?;
                (String::new(), vec![from_hex(hex)?], None)
            }
            WebhookScheme::Stripe => {
                let items = header(headers, "stripe-signature")?.split(',');
                let items = items.map(str::trim);
                let time = items.clone().find_map(|it| it.strip_prefix("t="))?;
                let signatures = items
                    .filter_map(|it| from_hex(it.strip_prefix("v1=")?))
                    .collect();
                (format!("{time}."), signatures, Some(time))
            }
            WebhookScheme::Standard => {
                let [id, time, list] =
                    ["id", "timestamp", "signature"].map(|it| standard_header(headers, it));
                let items = list?.split(' ').filter_map(|it| it.strip_prefix("v1,"));
                let signatures = items.filter_map(|it| STANDARD.decode(it).ok()).collect();
                (format!("{}.{}.", id?, time?), signatures, time)
            }
            WebhookScheme::Hmac => return Self::read_hmac(webhook.hmac.as_ref()?, headers),
        };
        Self::new(Hash::Sha256, signed_prefix, signatures, time)
    }

    fn read_hmac(hmac: &WebhookHmac, headers: &HeaderMap) -> Option<Self> {
        let time = match &hmac.timestamp_header {
            Some(name) => Some(header(headers, name)?),
            None => None,
        };
        let decode = |text: &str| {
            let prefix = hmac.prefix.as_deref().unwrap_or("");
            let text = text.trim().strip_prefix(prefix)?;
            match hmac.encoding {
                HmacEncoding::Hex => from_hex(text),
                HmacEncoding::Base64 => STANDARD.decode(text).ok(),
            }
        };
        // Some senders list a signature for each secret, and others have a comma in the prefix.
        let value = header(headers, &hmac.header)?;
        let signatures = value.split(',').chain([value]).filter_map(decode).collect();
        let hash = match hmac.algorithm {
            HmacAlgorithm::Sha1 => Hash::Sha1,
            HmacAlgorithm::Sha256 => Hash::Sha256,
            HmacAlgorithm::Sha512 => Hash::Sha512,
        };
        Self::new(hash, hmac.before_body(time.unwrap_or("")), signatures, time)
    }

    fn new(
        hash: Hash,
        signed_prefix: String,
        signatures: Vec<Vec<u8>>,
        time: Option<&str>,
    ) -> Option<Self> {
        Some(Self {
            hash,
            signed_prefix,
            signatures,
            seconds: time.map(str::parse).transpose().ok()?,
        })
    }

    pub(super) fn is_valid(&self, keys: &[Vec<u8>], body: &[u8]) -> bool {
        let message = [self.signed_prefix.as_bytes(), body];
        is_signed(self.hash, keys, &message, &self.signatures)
    }

    /// Refuses a delivery that may have been recorded and replayed.
    pub(super) fn check_age(&self, now: Timestamp) -> Result<(), Failure> {
        let max = limit::WEBHOOK_AGE_SECONDS_MAX;
        match self.seconds.map(|it| it.abs_diff(now.0 / 1_000)) {
            Some(age) if age > max => {
                let detail = format!(
                    "the signed time is {age} s from the broker's clock, and may be {max} s at most"
                );
                Err(Failure::new("request_expired", detail))
            }
            _ => Ok(()),
        }
    }
}

/// Returns the value of a header, unless it is empty or not ASCII.
pub(super) fn header<'h>(headers: &'h HeaderMap, name: &str) -> Option<&'h str> {
    let value = headers.get(name)?.to_str().ok();
    value.filter(|it| !it.is_empty())
}

/// Returns a Standard Webhooks header, such as `webhook-id` for `id`. Svix uses the prefix `svix-`.
pub(super) fn standard_header<'h>(headers: &'h HeaderMap, name: &str) -> Option<&'h str> {
    let mut prefixes = ["webhook", "svix"].into_iter();
    prefixes.find_map(|prefix| header(headers, &format!("{prefix}-{name}")))
}
