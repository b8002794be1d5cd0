//! What each scheme signs, and where its signatures are.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use http::HeaderMap;
use millrace_model::config::webhook::{
    HmacAlgorithm, HmacEncoding, IncomingWebhook, WebhookHmac, WebhookScheme,
};
use millrace_model::{Timestamp, limit};
use millrace_trust::webhook::{Hash, from_hex, is_signed};

use crate::problem::Failure;

/// What the headers of a request claim.
pub(super) struct Signed {
    hash: Hash,
    /// The signed text before the body.
    pub(super) start: String,
    /// One for each secret that the sender has.
    signatures: Vec<Vec<u8>>,
    /// The signed time in seconds, if the scheme has one.
    seconds: Option<u64>,
}

impl Signed {
    /// Returns `None` if a header is missing or malformed.
    pub(super) fn read(webhook: &IncomingWebhook, headers: &HeaderMap) -> Option<Self> {
        let (start, signatures, time) = match webhook.scheme {
            WebhookScheme::Github => {
                let hex = header(headers, "x-hub-signature-256")?.strip_prefix("sha256=")?;
                (String::new(), vec![from_hex(hex)?], None)
            }
            WebhookScheme::Stripe => {
                let items = header(headers, "stripe-signature")?.split(',');
                let values = |name| {
                    items
                        .clone()
                        .filter_map(move |it| it.trim().strip_prefix(name))
                };
                let time = values("t=").next()?;
                let signatures = values("v1=").filter_map(from_hex).collect();
                (format!("{time}."), signatures, Some(time))
            }
            WebhookScheme::Standard => {
                let [id, time, all] =
                    ["id", "timestamp", "signature"].map(|it| standard_header(headers, it));
                let all = all?.split(' ').filter_map(|it| it.strip_prefix("v1,"));
                let signatures = all.filter_map(|it| STANDARD.decode(it).ok()).collect();
                (format!("{}.{}.", id?, time?), signatures, time)
            }
            WebhookScheme::Hmac => return Self::of_hmac(webhook.hmac.as_ref()?, headers),
        };
        Self::new(Hash::Sha256, start, signatures, time)
    }

    fn of_hmac(hmac: &WebhookHmac, headers: &HeaderMap) -> Option<Self> {
        let time = match &hmac.timestamp_header {
            Some(name) => Some(header(headers, name)?),
            None => None,
        };
        let decode = |text: &str| {
            let text = text
                .trim()
                .strip_prefix(hmac.prefix.as_deref().unwrap_or(""))?;
            match hmac.encoding {
                HmacEncoding::Hex => from_hex(text),
                HmacEncoding::Base64 => STANDARD.decode(text).ok(),
            }
        };
        // Some senders list a signature for each secret, and others have a comma in the prefix.
        let whole = header(headers, &hmac.header)?;
        let signatures = whole.split(',').chain([whole]).filter_map(decode).collect();
        let hash = match hmac.algorithm {
            HmacAlgorithm::Sha1 => Hash::Sha1,
            HmacAlgorithm::Sha256 => Hash::Sha256,
            HmacAlgorithm::Sha512 => Hash::Sha512,
        };
        Self::new(hash, hmac.before_body(time.unwrap_or("")), signatures, time)
    }

    fn new(
        hash: Hash,
        start: String,
        signatures: Vec<Vec<u8>>,
        time: Option<&str>,
    ) -> Option<Self> {
        Some(Self {
            hash,
            start,
            signatures,
            seconds: time.map(str::parse).transpose().ok()?,
        })
    }

    pub(super) fn is_valid(&self, keys: &[Vec<u8>], body: &[u8]) -> bool {
        is_signed(
            self.hash,
            keys,
            &[self.start.as_bytes(), body],
            &self.signatures,
        )
    }

    /// Refuses a delivery that may have been recorded and replayed.
    pub(super) fn check_age(&self, now: Timestamp) -> Result<(), Failure> {
        let most = limit::WEBHOOK_AGE_SECONDS_MAX;
        match self.seconds.map(|it| it.abs_diff(now.0 / 1_000)) {
            Some(age) if age > most => {
                let detail = format!(
                    "the signed time is {age} s from the broker's clock, and may be {most} s at most"
                );
                Err(Failure::new("request_expired", detail))
            }
            _ => Ok(()),
        }
    }
}

/// A header that is text, and not empty.
pub(super) fn header<'h>(headers: &'h HeaderMap, name: &str) -> Option<&'h str> {
    let value = headers.get(name)?.to_str().ok();
    value.filter(|it| !it.is_empty())
}

/// A header of Standard Webhooks, such as `id`. Svix sends the same under its own name.
pub(super) fn standard_header<'h>(headers: &'h HeaderMap, name: &str) -> Option<&'h str> {
    let mut prefixes = ["webhook", "svix"].into_iter();
    prefixes.find_map(|prefix| header(headers, &format!("{prefix}-{name}")))
}
