//! Push: the delivery of a queue's messages to an HTTP endpoint or a topic.

mod credential;
mod feed;
mod headers;
pub mod oauth;
#[cfg(test)]
mod tests;

use std::fmt;
use std::net::Ipv6Addr;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use serde::{Deserialize, Serialize};
use utoipa::openapi::schema::{ObjectBuilder, Type};
use utoipa::openapi::{RefOr, Schema};
use utoipa::{PartialSchema, ToSchema};

use crate::base::name::Name;
use crate::problem::{Problem, out_of_range};
use crate::{base::digest, limit};
pub use feed::{Reply, TOPIC_BLOCKED, UNPUBLISHABLE};
pub use headers::Headers;
use oauth::PushOAuth;

/// Where a queue posts its messages, and how (`docs/reference/api.md`, Push).
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct Push {
    /// The endpoint: an `http` or `https` URL. With `topic` it is empty, and can be omitted.
    #[schema(max_length = 2_048, required = true)]
    #[serde(default)]
    pub url: String,
    /// Publishes each message to this topic, instead of posting it to an endpoint.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub topic: Option<Name>,
    /// Publishes each response of the endpoint, together with its request.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub reply: Option<Reply>,
    /// Format of the requests.
    #[serde(default)]
    pub format: PushFormat,
    /// Maximum concurrent requests. Reduced while the endpoint fails, or responds with 429 or 503.
    #[schema(minimum = 1, maximum = 1_000, default = 10)]
    #[serde(default = "in_flight", deserialize_with = "crate::whole::number")]
    pub max_in_flight: u32,
    /// Maximum messages per second. Default: unlimited.
    #[schema(minimum = 1, maximum = 1_000_000)]
    #[serde(
        default,
        skip_serializing_if = "Option::is_none",
        deserialize_with = "crate::whole::optional"
    )]
    pub max_per_second: Option<u32>,
    /// Timeout for the endpoint's response, in seconds.
    #[schema(minimum = 1, maximum = 300, default = 15)]
    #[serde(default = "timeout_seconds", deserialize_with = "crate::whole::number")]
    pub timeout_seconds: u32,
    /// Statuses that make a message a dead letter at once, such as 400. Requires `dead_letter`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schema(max_items = 32)]
    pub reject_statuses: Vec<u16>,
    /// Signing keys for the requests (Standard Webhooks): one, or two during rotation. Write-only;
    /// omit to keep the stored keys.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(max_items = 2)]
    pub secrets: Option<Vec<Secret>>,
    /// The broker-generated key that signs notifications of the format `sns`. Write-only; omit to
    /// keep the stored key.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub signing_key: Option<SigningKey>,
    /// Custom headers of each request, such as `Authorization`. Values are never shown: responses
    /// have `null`, which keeps the stored value. When absent, all stay as they are; `{}` removes
    /// them. Values must be given again when the scheme, host, port or `ca` changes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub headers: Option<Headers>,
    /// PEM certificates of the authorities to trust for the endpoint, instead of the system's.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false, max_length = 16_384)]
    pub ca: Option<String>,
    /// Gets a bearer token for the requests with OAuth 2 client credentials.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub oauth: Option<Box<PushOAuth>>,
    /// The handshake to perform before the first message.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub handshake: Option<Handshake>,
    /// The subscription's name in requests of the format `sns`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false, max_length = 2_048)]
    pub subscription_arn: Option<String>,
    /// The content type of requests of the format `sns`. Default: `text/plain; charset=UTF-8`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false, max_length = 2_048)]
    pub content_type: Option<String>,
    /// Whether pushing is paused. Messages stay in the queue meanwhile.
    #[serde(default)]
    pub paused: bool,
}

/// Format of the requests.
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
    /// The data as a text in the JSON object that Tencent CMQ posts (`docs/migrate/cmq.md`).
    Cmq,
    /// The data as the body, with the headers of Tencent CMQ.
    #[serde(rename = "cmq-simplified")]
    CmqSimplified,
    /// The data alone, with the headers of SNS: for endpoints that were written for SNS.
    Sns,
}

/// A handshake that confirms that an endpoint accepts the messages.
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
    /// A push to `url` with the default settings.
    #[must_use]
    pub fn new(url: String) -> Self {
        Self {
            url,
            topic: None,
            reply: None,
            format: PushFormat::default(),
            max_in_flight: in_flight(),
            max_per_second: None,
            timeout_seconds: timeout_seconds(),
            reject_statuses: Vec::new(),
            secrets: None,
            signing_key: None,
            headers: None,
            ca: None,
            oauth: None,
            handshake: None,
            subscription_arn: None,
            content_type: None,
            paused: false,
        }
    }

    /// Validates the configuration. Pointers are relative to the queue's configuration.
    #[must_use]
    pub fn problems(&self) -> Vec<Problem> {
        let secret_count = self.secrets.as_ref().map_or(0, Vec::len) as u64;
        let ranges = [
            (
                "/push/max_in_flight",
                u64::from(self.max_in_flight),
                1,
                limit::PUSHES_IN_FLIGHT_MAX.into(),
            ),
            (
                "/push/max_per_second",
                self.max_per_second.unwrap_or(1).into(),
                1,
                limit::EVENTS_PER_SECOND_MAX.into(),
            ),
            (
                "/push/timeout_seconds",
                self.timeout_seconds.into(),
                1,
                limit::PUSH_TIMEOUT_SECONDS_MAX.into(),
            ),
            (
                "/push/secrets",
                secret_count,
                0,
                limit::PUSH_SECRETS_MAX as u64,
            ),
        ];
        let mut problems: Vec<_> = out_of_range(ranges).collect();

        if self.topic.is_some() {
            problems.extend(self.relay_problem());
            return problems;
        }

        if !is_endpoint(&self.url) {
            problems.push(Problem::new("/push/url", "invalid_url", NO_ENDPOINT));
        }
        problems.extend(self.header_setting_problems());
        problems.extend(self.headers.iter().flat_map(Headers::problems));
        problems.extend(self.ca_problem());
        problems.extend(self.oauth_problems());
        problems.extend(self.reject_statuses_problem());
        problems.extend(self.reply_problem());
        problems
    }

    fn reject_statuses_problem(&self) -> Option<Problem> {
        let statuses = &self.reject_statuses;
        let count_max = limit::PUSH_REJECT_STATUSES_MAX;
        if statuses.len() <= count_max && statuses.iter().all(|status| (300..600).contains(status))
        {
            return None;
        }

        let detail = format!("must have at most {count_max} statuses, each from 300 to 599");
        Some(Problem::new(
            "/push/reject_statuses",
            "out_of_range",
            detail,
        ))
    }

    fn ca_problem(&self) -> Option<Problem> {
        let bytes = self.ca.as_ref()?.len();
        let bytes_max = limit::PUSH_CA_BYTES_MAX;
        if bytes > bytes_max {
            let detail = format!("must have at most {bytes_max} bytes, got {bytes}");
            return Some(Problem::new("/push/ca", "out_of_range", detail));
        }

        if !self.url.starts_with("https://") {
            let detail = "a certificate authority requires an https:// URL";
            return Some(Problem::new("/push/ca", "invalid_value", detail));
        }
        None
    }

    /// The problems of the settings that are sent as header values.
    fn header_setting_problems(&self) -> Vec<Problem> {
        let settings = [
            ("subscription_arn", &self.subscription_arn),
            ("content_type", &self.content_type),
        ];

        let mut problems = Vec::new();
        for (field, value) in settings {
            if value.as_ref().is_some_and(|text| !is_header_value(text)) {
                let detail = "must be a valid header value: ASCII on one line";
                problems.push(Problem::new(
                    format!("/push/{field}"),
                    "invalid_value",
                    detail,
                ));
            }
        }
        problems
    }

    /// Identifies the server that gets the requests, by scheme, host, port and `ca`. With a reply,
    /// it also identifies who reads the responses.
    fn server(&self) -> String {
        let (scheme, rest) = self.url.split_once("://").unwrap_or_default();
        let authority = rest.split(['/', '?']).next().unwrap_or_default();
        let default_port = if scheme == "https" { ":443" } else { ":80" };
        let authority = authority.strip_suffix(default_port).unwrap_or(authority);
        let authority = authority.to_ascii_lowercase();

        let ca = self.ca.as_deref().unwrap_or_default();
        let ca: String = ca.split_whitespace().collect();
        let reader = self.response_reader().unwrap_or_default();
        digest::of(format!("{scheme} {authority} {ca}{reader}").as_bytes()).to_string()
    }

    /// Turns the header values and the client secret of a request into their stored form, for the
    /// current `url` and `ca`. `encrypt` returns `None` in a cluster that has no key.
    pub fn seal_credentials(&mut self, encrypt: impl Fn(&[u8]) -> Option<Vec<u8>>) {
        self.seal_client_secret(&encrypt);
        let server = self.server();
        if let Some(headers) = &mut self.headers {
            headers.seal(&server, encrypt);
        }
    }

    /// The names and values of the stored headers; `None` if a value cannot be decrypted.
    pub fn open_headers(
        &self,
        decrypt: impl Fn(&[u8]) -> Option<Vec<u8>>,
    ) -> Option<Vec<(&str, Vec<u8>)>> {
        match &self.headers {
            Some(headers) => headers.open(&self.server(), decrypt),
            None => Some(Vec::new()),
        }
    }

    /// The headers of `self` on top of those of `before`.
    fn merged_headers(&self, before: Option<&Self>) -> Headers {
        let before = before.and_then(|before| before.headers.as_ref());
        Headers::merged(self.headers.as_ref(), before)
    }

    /// The problems of credentials that would be missing if this push replaced `before`.
    #[must_use]
    pub fn missing_credentials(&self, before: Option<&Self>) -> Vec<Problem> {
        if self.topic.is_some() {
            return Vec::new();
        }

        let mut problems = self.merged_headers(before).missing_values(&self.server());
        problems.extend(self.oauth_conflict(before));
        problems.extend(self.inherited_secrets_problem(before));
        problems
    }

    /// Removes the keys and header values, which no response may contain.
    pub fn hide_secrets(&mut self) {
        self.secrets = None;
        self.signing_key = None;
        self.hide_client_secret();
        if let Some(headers) = &mut self.headers {
            headers.hide();
        }
    }

    /// Takes omitted keys and header values from `before`. Header values are never carried over to
    /// another server.
    #[must_use]
    pub fn with_secrets_of(mut self, before: Option<&Self>) -> Self {
        if self.topic.is_some() {
            return Self {
                secrets: None,
                headers: None,
                ..self
            };
        }

        if self.secrets.is_none() {
            self.secrets = before.and_then(|before| before.secrets.clone());
        }
        self.secrets = self.secrets.filter(|secrets| !secrets.is_empty());

        if self.signing_key.is_none() {
            self.signing_key = before.and_then(|before| before.signing_key.clone());
        }

        self.inherit_client_secret(before);
        self.headers = self.merged_headers(before).only_for(&self.server());
        self
    }
}

fn is_header_value(text: &str) -> bool {
    (1..=limit::PUSH_URL_BYTES_MAX).contains(&text.len())
        && text
            .bytes()
            .all(|byte| byte == b' ' || byte.is_ascii_graphic())
}

/// The error message for an invalid endpoint URL.
pub(crate) const NO_ENDPOINT: &str =
    "must be a URL such as https://example.com/hook, without a user, a password or a #fragment";

/// Whether a text is a valid endpoint URL: scheme, host, and optionally port, path and query.
pub(crate) fn is_endpoint(url: &str) -> bool {
    if url.len() > limit::PUSH_URL_BYTES_MAX {
        return false;
    }
    let after_scheme = url
        .strip_prefix("https://")
        .or_else(|| url.strip_prefix("http://"));
    let Some(rest) = after_scheme else {
        return false;
    };

    let (authority, path_and_query) = rest.split_at(rest.find(['/', '?']).unwrap_or(rest.len()));
    let is_allowed = |byte: u8| byte.is_ascii_graphic() && !b"\"#<>\\^`{|}".contains(&byte);
    is_authority(authority) && path_and_query.bytes().all(is_allowed)
}

/// Whether a text is a host, optionally with a port.
fn is_authority(authority: &str) -> bool {
    // A colon inside the brackets of an IPv6 address does not begin a port.
    let (host, port) = match authority.rsplit_once(':') {
        Some((host, port)) if !port.ends_with(']') => (host, Some(port)),
        _ => (authority, None),
    };

    let is_port_valid = port.is_none_or(|port| port.parse::<u16>().is_ok_and(|port| port > 0));
    is_port_valid && is_host(host)
}

/// Whether a text is a host name, an IPv4 address, or an IPv6 address in brackets.
fn is_host(host: &str) -> bool {
    let in_brackets = host
        .strip_prefix('[')
        .and_then(|rest| rest.strip_suffix(']'));
    if let Some(address) = in_brackets {
        return address.parse::<Ipv6Addr>().is_ok();
    }

    let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || b"-._".contains(&byte);
    !host.is_empty() && host.bytes().all(is_allowed)
}

/// A key that signs requests, in the text form of Standard Webhooks: `whsec_`, and 24 to 64 bytes
/// in base64. It never appears in logs or responses.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub struct Secret(String);

/// Prefix of a secret.
const SECRET_MARK: &str = "whsec_";

/// Prefix of an encrypted secret, as the broker stores it.
const SEALED_MARK: &str = "sealed_";

impl Secret {
    /// The stored form of a secret whose encrypted key is `bytes`.
    #[must_use]
    pub fn sealed(bytes: &[u8]) -> Self {
        Self(format!("{SEALED_MARK}{}", STANDARD.encode(bytes)))
    }

    /// The bytes of the key.
    ///
    /// # Errors
    /// The encrypted bytes, if the secret is in its stored form.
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
        if text.starts_with(SEALED_MARK) || decode(&text).is_some() {
            return Ok(Self(text));
        }
        Err("a secret must be `whsec_` followed by 24 to 64 random bytes in base64")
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

/// An encrypted, broker-generated key that signs notifications. It never appears in logs or
/// responses.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub struct SigningKey(String);

/// Longest signing key, in characters: one of 4096 bits has 3,200.
const SIGNING_KEY_MAX: usize = 4_096;

impl SigningKey {
    /// The stored form of a key that was encrypted to `bytes`.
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
        if text.len() <= SIGNING_KEY_MAX && STANDARD.decode(&text).is_ok() {
            return Ok(Self(text));
        }
        Err("a signing key must be one generated by the broker: encrypted bytes in base64")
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
