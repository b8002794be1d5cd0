//! Push: a queue that posts its messages to an HTTP endpoint by itself.

use std::fmt;
use std::net::Ipv6Addr;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use serde::{Deserialize, Serialize};
use utoipa::openapi::schema::{ObjectBuilder, Type};
use utoipa::openapi::{RefOr, Schema};
use utoipa::{PartialSchema, ToSchema};

use crate::limit;
use crate::problem::Problem;

/// Where a queue posts its messages, and how (`docs/api.md`, Push).
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct Push {
    /// The endpoint: an `http` or `https` URL.
    #[schema(max_length = 2_048)]
    pub url: String,
    /// Form of the requests.
    #[serde(default)]
    pub format: PushFormat,
    /// Most requests at one time. Fewer while the endpoint fails.
    #[schema(minimum = 1, maximum = 1_000, default = 10)]
    #[serde(default = "in_flight", deserialize_with = "crate::whole::number")]
    pub max_in_flight: u32,
    /// Most messages a second; no limit when absent.
    #[schema(minimum = 1, maximum = 1_000_000)]
    #[serde(
        default,
        skip_serializing_if = "Option::is_none",
        deserialize_with = "crate::whole::optional"
    )]
    pub max_per_second: Option<u32>,
    /// How long the endpoint may take to answer, in seconds.
    #[schema(minimum = 1, maximum = 300, default = 15)]
    #[serde(default = "timeout_seconds", deserialize_with = "crate::whole::number")]
    pub timeout_seconds: u32,
    /// The keys that sign the requests (Standard Webhooks): one, or two while the key changes.
    /// Never shown; when absent, they stay as they are.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(max_items = 2)]
    pub secrets: Option<Vec<Secret>>,
    /// The key that signs notifications of the format `sns`, as the broker has made it for an
    /// endpoint of SNS. Never shown; when absent, it stays as it is.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub signing_key: Option<SigningKey>,
    /// What to ask the endpoint before the first message.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub handshake: Option<Handshake>,
    /// What requests of the format `sns` call the subscription.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false, max_length = 2_048)]
    pub subscription_arn: Option<String>,
    /// The media type of what requests of the format `sns` bring; `text/plain; charset=UTF-8` when
    /// absent.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false, max_length = 2_048)]
    pub content_type: Option<String>,
    /// Whether nothing is posted: messages stay in the queue until this is false again.
    #[serde(default)]
    pub paused: bool,
}

/// Form of the requests.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "lowercase")]
pub enum PushFormat {
    /// The data as the body, and the attributes as `ce-` headers.
    #[default]
    Binary,
    /// The whole event as JSON.
    Structured,
    /// Several events as a JSON array.
    Batch,
    /// The data as a text in the JSON object that Tencent CMQ posts (`docs/cmq.md`).
    Cmq,
    /// The data as the body, with the headers of Tencent CMQ.
    #[serde(rename = "cmq-simplified")]
    CmqSimplified,
    /// The data alone, with the headers of SNS: for endpoints that were written for SNS.
    Sns,
}

/// A way to ask whether an endpoint wants the messages.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "lowercase")]
pub enum Handshake {
    /// The `OPTIONS` request of the `CloudEvents` webhook specification.
    CloudEvents,
}

const fn in_flight() -> u32 {
    10
}

const fn timeout_seconds() -> u32 {
    15
}

impl Push {
    /// Pushes to an endpoint in the usual way.
    #[must_use]
    pub fn new(url: String) -> Self {
        Self {
            url,
            format: PushFormat::default(),
            max_in_flight: in_flight(),
            max_per_second: None,
            timeout_seconds: timeout_seconds(),
            secrets: None,
            signing_key: None,
            handshake: None,
            subscription_arn: None,
            content_type: None,
            paused: false,
        }
    }

    /// What is wrong with the configuration; pointers begin at the queue's configuration.
    #[must_use]
    pub fn problems(&self) -> Vec<Problem> {
        let secrets = self.secrets.as_ref().map_or(0, Vec::len) as u64;
        let checks = [
            (
                "max_in_flight",
                u64::from(self.max_in_flight),
                1,
                limit::PUSHES_IN_FLIGHT_MAX.into(),
            ),
            (
                "max_per_second",
                self.max_per_second.unwrap_or(1).into(),
                1,
                limit::EVENTS_PER_SECOND_MAX.into(),
            ),
            (
                "timeout_seconds",
                self.timeout_seconds.into(),
                1,
                limit::PUSH_TIMEOUT_SECONDS_MAX.into(),
            ),
            ("secrets", secrets, 0, limit::PUSH_SECRETS_MAX as u64),
        ];
        let wrong = checks
            .into_iter()
            .filter(|(_, value, least, most)| value < least || value > most);
        let wrong = wrong.map(|(field, value, least, most)| {
            let detail = format!("must be {least} to {most}, got {value}");
            Problem::new(format!("/push/{field}"), "out_of_range", detail)
        });
        let url = (!is_endpoint(&self.url))
            .then(|| Problem::new("/push/url", "invalid_url", NO_ENDPOINT));
        wrong.chain(url).chain(self.no_headers()).collect()
    }

    /// The problems of settings that are not valid as header values.
    fn no_headers(&self) -> impl Iterator<Item = Problem> {
        let texts = [
            ("subscription_arn", &self.subscription_arn),
            ("content_type", &self.content_type),
        ];
        let is_plain = |text: &String| {
            let is_letter = |it: u8| it == b' ' || it.is_ascii_graphic();
            (1..=limit::PUSH_URL_BYTES_MAX).contains(&text.len()) && text.bytes().all(is_letter)
        };
        let wrong = texts
            .into_iter()
            .filter(move |(_, text)| text.as_ref().is_some_and(|text| !is_plain(text)));
        wrong.map(|(field, _)| {
            let detail = "must be a text that a header can have: ASCII on one line";
            Problem::new(format!("/push/{field}"), "invalid_value", detail)
        })
    }

    /// The same, with the keys of `before` unless it names keys itself.
    #[must_use]
    pub fn with_secrets_of(mut self, before: Option<&Self>) -> Self {
        if self.secrets.is_none() {
            self.secrets = before.and_then(|before| before.secrets.clone());
        }
        self.secrets = self.secrets.filter(|secrets| !secrets.is_empty());
        if self.signing_key.is_none() {
            self.signing_key = before.and_then(|before| before.signing_key.clone());
        }
        self
    }
}

/// The message about a text that is no URL of an endpoint.
pub(crate) const NO_ENDPOINT: &str =
    "must be a URL as in https://example.com/hook, without a user, a password or a #fragment";

/// Whether a text is the URL of an endpoint: scheme, host, maybe a port, path and query.
pub(crate) fn is_endpoint(url: &str) -> bool {
    let rest = url
        .strip_prefix("https://")
        .or_else(|| url.strip_prefix("http://"));
    let Some(rest) = rest.filter(|_| url.len() <= limit::PUSH_URL_BYTES_MAX) else {
        return false;
    };
    let (authority, target) = rest.split_at(rest.find(['/', '?']).unwrap_or(rest.len()));
    let is_plain = |letter: u8| letter.is_ascii_graphic() && !b"\"#<>\\^`{|}".contains(&letter);
    is_authority(authority) && target.bytes().all(is_plain)
}

fn is_authority(authority: &str) -> bool {
    let (host, port) = match authority.rsplit_once(':') {
        Some((host, port)) if !port.ends_with(']') => (host, Some(port)),
        _ => (authority, None),
    };
    let has_port = port.is_none_or(|port| port.parse::<u16>().is_ok_and(|port| port > 0));
    let address = host
        .strip_prefix('[')
        .and_then(|host| host.strip_suffix(']'));
    let is_name = |host: &str| {
        let letters = host.bytes();
        !host.is_empty() && { letters }.all(|it| it.is_ascii_alphanumeric() || b"-._".contains(&it))
    };
    has_port && address.map_or_else(|| is_name(host), |it| it.parse::<Ipv6Addr>().is_ok())
}

/// A key that signs requests, in the text form of Standard Webhooks: `whsec_`, and 24 to 64 bytes
/// in base64. No log and no answer shows it.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub struct Secret(String);

/// Prefix of a secret.
const SECRET_MARK: &str = "whsec_";

/// Prefix of an encrypted secret, as the broker stores it.
const SEALED_MARK: &str = "sealed_";

impl Secret {
    /// The secret as it is stored, with these encrypted bytes of its key.
    #[must_use]
    pub fn sealed(bytes: &[u8]) -> Self {
        Self(format!("{SEALED_MARK}{}", STANDARD.encode(bytes)))
    }

    /// The bytes of the key, or the encrypted ones.
    ///
    /// # Errors
    /// The encrypted bytes.
    pub fn key(&self) -> Result<Vec<u8>, Vec<u8>> {
        match self.0.strip_prefix(SEALED_MARK) {
            Some(sealed) => Err(STANDARD.decode(sealed).unwrap_or_default()),
            None => Ok(decode(&self.0).expect("the text was checked when it was read")),
        }
    }
}

fn decode(text: &str) -> Option<Vec<u8>> {
    let key = STANDARD.decode(text.strip_prefix(SECRET_MARK)?).ok()?;
    (24..=64).contains(&key.len()).then_some(key)
}

impl TryFrom<String> for Secret {
    type Error = &'static str;

    fn try_from(text: String) -> Result<Self, Self::Error> {
        let is_sealed = text.starts_with(SEALED_MARK);
        match decode(&text) {
            Some(_) => Ok(Self(text)),
            None if is_sealed => Ok(Self(text)),
            None => Err("a secret is `whsec_` and 24 to 64 random bytes in base64"),
        }
    }
}

impl From<Secret> for String {
    fn from(secret: Secret) -> Self {
        secret.0
    }
}

impl fmt::Debug for Secret {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Secret")
    }
}

impl PartialSchema for Secret {
    fn schema() -> RefOr<Schema> {
        ObjectBuilder::new()
            .schema_type(Type::String)
            .pattern(Some("^whsec_[A-Za-z0-9+/]{32,86}={0,2}$"))
            .write_only(true)
            .into()
    }
}

impl ToSchema for Secret {}

/// A key that signs notifications, encrypted: only the broker makes one. No log and no answer shows
/// it.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub struct SigningKey(String);

/// Longest signing key, in characters: one of 4096 bits has 3,200.
const SIGNING_KEY_MAX: usize = 4_096;

impl SigningKey {
    /// A key as it is stored, with its encrypted bytes.
    #[must_use]
    pub fn sealed(bytes: &[u8]) -> Self {
        Self(STANDARD.encode(bytes))
    }

    /// The encrypted bytes.
    #[must_use]
    pub fn bytes(&self) -> Vec<u8> {
        STANDARD.decode(&self.0).unwrap_or_default()
    }
}

impl TryFrom<String> for SigningKey {
    type Error = &'static str;

    fn try_from(text: String) -> Result<Self, Self::Error> {
        let is_key = text.len() <= SIGNING_KEY_MAX && STANDARD.decode(&text).is_ok();
        match is_key {
            true => Ok(Self(text)),
            false => Err("a signing key is what the broker has made: encrypted bytes in base64"),
        }
    }
}

impl From<SigningKey> for String {
    fn from(key: SigningKey) -> Self {
        key.0
    }
}

impl fmt::Debug for SigningKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("SigningKey")
    }
}

impl PartialSchema for SigningKey {
    fn schema() -> RefOr<Schema> {
        ObjectBuilder::new()
            .schema_type(Type::String)
            .max_length(Some(SIGNING_KEY_MAX))
            .write_only(true)
            .into()
    }
}

impl ToSchema for SigningKey {}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use serde_json::json;

    use super::*;

    fn push(fields: &serde_json::Value) -> Push {
        let mut push = json!({"url": "https://example.com/hook"});
        push.as_object_mut()
            .unwrap()
            .extend(fields.as_object().unwrap().clone());
        serde_json::from_value(push).unwrap()
    }

    #[test]
    fn urls_of_endpoints_have_a_host_and_no_secrets() {
        for url in [
            "http://localhost:3000",
            "https://example.com/a/b?c=d&e=%20f",
            "https://[2001:db8::1]:8443/x",
            "http://[::1]",
            "https://10.0.0.1?x",
        ] {
            assert!(is_endpoint(url), "{url}");
        }
        for url in [
            "",
            "https://",
            "ftp://example.com",
            "example.com/hook",
            "https://user:secret@example.com",
            "https://example.com/#part",
            "https://example.com/with space",
            "https://example.com:0/",
            "https://example.com:99999/",
            "https://[1]/",
            "https:///path",
        ] {
            assert!(!is_endpoint(url), "{url}");
        }
        assert!(!is_endpoint(&format!(
            "https://example.com/{}",
            "x".repeat(2_048)
        )));
    }

    #[test]
    fn secrets_stay_until_others_are_named_and_are_never_told() {
        let secret = "whsec_MfKQ9r8GKYqrTwjUPD8ILPZIo2LaLaSw";
        let signed = push(&json!({ "secrets": [secret] }));
        assert!(!format!("{signed:?}").contains("MfKQ"), "{signed:?}");
        let plain = push(&json!({}));
        assert_eq!(plain.clone().with_secrets_of(Some(&signed)), signed);
        let none = push(&json!({"secrets": []}));
        assert_eq!(none.with_secrets_of(Some(&signed)), plain);
        for wrong in [
            "whsec_c2hvcnQ=",
            "MfKQ9r8GKYqrTwjUPD8ILPZIo2LaLaSw",
            "whsec_?",
        ] {
            assert!(Secret::try_from(wrong.to_owned()).is_err(), "{wrong}");
        }
    }

    #[test]
    fn numbers_past_their_ends_are_out_of_range() {
        assert_eq!(push(&json!({})).problems(), []);
        for field in ["max_in_flight", "max_per_second", "timeout_seconds"] {
            for number in [0, u32::MAX] {
                let problems = push(&json!({ field: number })).problems();
                assert_eq!(
                    problems[0].pointer,
                    format!("/push/{field}"),
                    "{problems:?}"
                );
            }
        }
    }
}
