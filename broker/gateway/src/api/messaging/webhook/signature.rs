//! Verifies a delivery as its sender's row of the table describes.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use http::HeaderMap;
use millrace_model::config::webhook::HmacEncoding;
use millrace_model::{Timestamp, limit};
use millrace_trust::webhook::{from_hex, hmac, is_equal};

use super::sender::{Signing, Time};
use crate::problem::Failure;

/// A larger time is in milliseconds. In seconds, it would be after the year 5000.
const SECONDS_MAX: u64 = 100_000_000_000;

/// What a valid signature covers besides the body.
#[derive(Default)]
pub(super) struct Verified {
    /// The key that made it.
    pub(super) key: Vec<u8>,
    /// The text that precedes the body in the signed message.
    pub(super) signed_prefix: String,
    /// The signed time in seconds, if the scheme has one.
    seconds: Option<u64>,
}

/// The signatures of a request, and what they claim to cover.
struct Claim {
    signatures: Vec<Vec<u8>>,
    signed_prefix: String,
    seconds: Option<u64>,
}

impl Signing<'_> {
    /// Returns `None` unless the request was signed with one of `keys`.
    pub(super) fn verify(
        &self,
        headers: &HeaderMap,
        keys: &[Vec<u8>],
        body: &[u8],
    ) -> Option<Verified> {
        self.verify_signature(headers, keys, body)
            .or_else(|| self.verify_token(headers, keys))
    }

    /// Finds the key whose HMAC of the signed message is among the request's signatures.
    fn verify_signature(
        &self,
        headers: &HeaderMap,
        keys: &[Vec<u8>],
        body: &[u8],
    ) -> Option<Verified> {
        let claim = self.claim(headers)?;
        let message = [claim.signed_prefix.as_bytes(), body];

        let mut signing_keys = keys.iter().filter_map(|stored| self.signing_key(stored));
        let key = signing_keys.find(|key| {
            let expected = hmac(self.hash, key, &message);
            claim
                .signatures
                .iter()
                .any(|signature| is_equal(signature, &expected))
        })?;

        Some(Verified {
            key,
            signed_prefix: claim.signed_prefix,
            seconds: claim.seconds,
        })
    }

    /// Finds the key that the request carries as a plain token, if the sender has such a header.
    fn verify_token(&self, headers: &HeaderMap, keys: &[Vec<u8>]) -> Option<Verified> {
        let token = headers.get(self.token_header?)?.as_bytes();
        let key = keys.iter().find(|key| is_equal(key, token))?.clone();
        Some(Verified {
            key,
            ..Verified::default()
        })
    }

    /// Whether the request has the headers of this sender, whether they are right or not.
    pub(super) fn is_present(&self, headers: &HeaderMap) -> bool {
        self.claim(headers).is_some()
            || self
                .token_header
                .is_some_and(|name| headers.contains_key(name))
    }

    /// A secret that can also be sent as a token is stored as its text.
    fn signing_key(&self, stored: &[u8]) -> Option<Vec<u8>> {
        match self.token_header {
            Some(_) => STANDARD.decode(stored.strip_prefix(b"whsec_")?).ok(),
            None => Some(stored.to_vec()),
        }
    }

    /// Parses the signature headers. Returns `None` if one is missing or malformed.
    fn claim(&self, headers: &HeaderMap) -> Option<Claim> {
        let first_header = |names: &[&str]| names.iter().find_map(|name| header(headers, name));
        let value = first_header(&self.headers)?;
        // The whole value is an item too, since a prefix can contain the separator.
        let items = value.split(self.separator).chain([value]).map(str::trim);

        let time = match &self.time {
            Time::Unsigned => None,
            Time::Header(names) => Some(first_header(names)?),
            Time::Item(prefix) => Some(items.clone().find_map(|item| item.strip_prefix(prefix))?),
        };
        let number: Option<u64> = time.map(str::parse).transpose().ok()?;

        let mut signed_prefix = self.before_body.replace("{timestamp}", time.unwrap_or(""));
        if !self.id_headers.is_empty() {
            signed_prefix = signed_prefix.replace("{id}", first_header(self.id_headers)?);
        }

        let decode = |text: &str| match self.encoding {
            HmacEncoding::Hex => from_hex(text),
            HmacEncoding::Base64 => STANDARD.decode(text).ok(),
        };
        let signatures =
            Vec::from_iter(items.filter_map(|item| decode(item.strip_prefix(self.prefix)?)));
        (!signatures.is_empty()).then_some(Claim {
            signatures,
            signed_prefix,
            seconds: number.map(|time| {
                if time > SECONDS_MAX {
                    time / 1_000
                } else {
                    time
                }
            }),
        })
    }
}

impl Verified {
    /// Refuses a delivery that may have been recorded and replayed.
    pub(super) fn check_age(&self, now: Timestamp) -> Result<(), Failure> {
        let max = limit::WEBHOOK_AGE_SECONDS_MAX;
        match self.seconds.map(|signed| signed.abs_diff(now.0 / 1_000)) {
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
    value.filter(|value| !value.is_empty())
}
