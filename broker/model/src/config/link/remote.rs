//! The other end of a link, and its credentials.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::config::push::{Headers, is_endpoint};
use crate::{Name, Problem, Timestamp, base::digest, limit};

/// The other end of a link.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
#[schema(as = LinkRemote)]
pub struct Remote {
    /// The kind of system. Cannot be changed later.
    #[serde(default)]
    pub kind: RemoteKind,
    /// Millrace: the URLs of nodes, tried in turn. SQS: the queue URL. CMQ: the endpoint.
    #[schema(min_items = 1, max_items = 8)]
    pub urls: Vec<String>,
    /// The topic that an outbound link publishes to. Cannot be changed later.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub topic: Option<Name>,
    /// The queue of Millrace or CMQ. Cannot be changed later.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub queue: Option<Name>,
    /// The AWS region of an SQS queue.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(max_length = 64)]
    pub region: Option<String>,
    /// SQS: where requests go, if that is not the server in the queue URL.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub endpoint: Option<String>,
    /// PEM certificates of the authorities to trust, instead of the system's.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(max_length = 16_384)]
    pub ca: Option<String>,
    /// Millrace: `token`. SQS and CMQ: `key_id`, `secret` and optionally `session_token`. Responses
    /// show `null` values. `null` or an absent field keeps what is stored, and `{}` removes it.
    /// Values must be given again when `urls`, `endpoint` or `ca` changes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub credentials: Option<Headers>,
    /// When temporary credentials expire. The link warns a day before. It stays with them.
    #[serde(
        default,
        with = "crate::time::text::optional",
        skip_serializing_if = "Option::is_none"
    )]
    #[schema(value_type = Option<String>, format = DateTime)]
    pub credentials_expire_at: Option<Timestamp>,
}

/// The kind of system at the other end of a link.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub enum RemoteKind {
    /// Another Millrace cluster.
    #[default]
    Millrace,
    /// Amazon SQS.
    Sqs,
    /// Tencent CMQ.
    Cmq,
}

fn invalid(field: &str, detail: &str) -> Problem {
    Problem::new(format!("/remote/{field}"), "invalid_value", detail)
}

/// Whether a text is an endpoint URL without a query.
fn is_base_url(url: &str) -> bool {
    is_endpoint(url) && !url.contains('?')
}

/// Whether a text has the form of an AWS region.
fn is_region(text: &str) -> bool {
    (1..=64).contains(&text.len())
        && text
            .bytes()
            .all(|byte| byte.is_ascii_alphanumeric() || byte == b'-')
}

impl Remote {
    pub(super) fn problems(&self, is_inbound: bool) -> Vec<Problem> {
        [
            self.url_problem(),
            self.resource_problem(is_inbound),
            self.credentials_problem(),
        ]
        .into_iter()
        .flatten()
        .collect()
    }

    /// The first problem of `urls`, `endpoint` or `ca`.
    fn url_problem(&self) -> Option<Problem> {
        let urls_max = if self.kind == RemoteKind::Sqs {
            1
        } else {
            limit::LINK_URLS_MAX
        };
        let count = self.urls.len();
        if !(1..=urls_max).contains(&count) {
            let detail = format!("must have at least one URL and at most {urls_max}, got {count}");
            return Some(invalid("urls", &detail));
        }

        if let Some(index) = self.urls.iter().position(|url| !is_base_url(url)) {
            let pointer = format!("/remote/urls/{index}");
            let detail = "must be a URL such as https://example.com:7440, without a user or query";
            return Some(Problem::new(pointer, "invalid_url", detail));
        }

        if let Some(endpoint) = &self.endpoint {
            if self.kind != RemoteKind::Sqs {
                return Some(invalid("endpoint", "only SQS has an endpoint: use `urls`"));
            }
            if !is_base_url(endpoint) {
                return Some(invalid("endpoint", "must be a URL without a user or query"));
            }
        }

        self.ca_problem()
    }

    fn ca_problem(&self) -> Option<Problem> {
        let ca = self.ca.as_ref()?;
        if ca.len() > limit::PUSH_CA_BYTES_MAX {
            let detail = format!("must have at most {} bytes", limit::PUSH_CA_BYTES_MAX);
            return Some(invalid("ca", &detail));
        }

        let contacted_urls = match &self.endpoint {
            Some(endpoint) => std::slice::from_ref(endpoint),
            None => &self.urls,
        };
        if contacted_urls.iter().all(|url| url.starts_with("https://")) {
            return None;
        }
        Some(invalid(
            "ca",
            "a certificate authority requires https:// URLs",
        ))
    }

    /// The first problem of the fields that name the remote topic or queue.
    fn resource_problem(&self, is_inbound: bool) -> Option<Problem> {
        let is_sqs = self.kind == RemoteKind::Sqs;
        let (field, detail) = match (&self.topic, &self.queue) {
            _ if !is_inbound && self.kind != RemoteKind::Millrace => {
                ("kind", "an outbound link leads to Millrace")
            }
            _ if is_sqs && !self.region.as_deref().is_some_and(is_region) => {
                ("region", "must be the queue's region, such as eu-west-1")
            }
            _ if !is_sqs && self.region.is_some() => ("region", "only SQS has a region"),
            (Some(_), _) if is_inbound => ("topic", "an inbound link pulls from a queue"),
            (_, Some(_)) if is_sqs => ("queue", "must be omitted: the URL names the queue"),
            (None, None) if is_sqs => return None,
            (None, None) if is_inbound => ("queue", "the remote queue is required"),
            (None, None) | (Some(_), Some(_)) => ("topic", "specify either `topic` or `queue`"),
            _ => return None,
        };
        Some(invalid(field, detail))
    }

    fn credentials_problem(&self) -> Option<Problem> {
        let credentials = self.credentials.as_ref()?;
        let is_millrace = self.kind == RemoteKind::Millrace;
        let names = Vec::from_iter(credentials.names());

        // With the right names, only a value can be wrong.
        let detail = match (is_millrace, &names[..]) {
            (_, [])
            | (true, ["token"])
            | (false, ["key_id", "secret"] | ["key_id", "secret", "session_token"]) => {
                credentials.problems().pop()?.detail
            }
            (true, _) => "must have only `token`".to_owned(),
            (false, _) => "must have `key_id`, `secret` and optionally `session_token`".to_owned(),
        };
        Some(invalid("credentials", &detail))
    }

    /// Identifies who may get the credentials, so that an update cannot redirect stored ones.
    fn server(&self) -> String {
        let ca: String = self
            .ca
            .iter()
            .flat_map(|pem| pem.split_whitespace())
            .collect();
        let urls = Vec::from_iter(self.urls.iter().chain(&self.endpoint).map(String::as_str));
        digest::of(format!("link {} {ca}", urls.join(",")).as_bytes()).to_string()
    }

    /// Turns new credentials into their stored form. `encrypt` returns `None` without a key.
    pub fn seal(&mut self, encrypt: impl Fn(&[u8]) -> Option<Vec<u8>>) {
        let server = self.server();
        if let Some(credentials) = &mut self.credentials {
            credentials.seal(&server, encrypt);
        }
    }

    /// The stored credentials by name; `None` if they cannot be decrypted.
    pub fn open(
        &self,
        decrypt: impl Fn(&[u8]) -> Option<Vec<u8>>,
    ) -> Option<BTreeMap<String, String>> {
        let Some(credentials) = &self.credentials else {
            return Some(BTreeMap::new());
        };
        credentials
            .open(&self.server(), decrypt)?
            .into_iter()
            .map(|(name, value)| Some((name.to_owned(), String::from_utf8(value).ok()?)))
            .collect()
    }

    /// Removes the credential values, which no response may contain.
    pub fn hide_secrets(&mut self) {
        self.credentials.iter_mut().for_each(Headers::hide);
    }

    /// Its credentials on top of those of `before`.
    fn merged(&self, before: Option<&Self>) -> Headers {
        Headers::merged(
            self.credentials.as_ref(),
            before.and_then(|before| before.credentials.as_ref()),
        )
    }

    /// The problem of credentials that would have no value if this replaced `before`.
    #[must_use]
    pub fn missing_credentials(&self, before: Option<&Self>) -> Option<Problem> {
        let missing = self.merged(before).missing_values(&self.server());
        if missing.is_empty() {
            return None;
        }

        let detail = "no credentials are stored for these `urls` and `ca`: provide them again";
        Some(invalid("credentials", detail))
    }

    /// Whether it supplies its own credentials, and so uses no stored ones.
    #[must_use]
    pub fn has_own_credentials(&self) -> bool {
        let Some(credentials) = &self.credentials else {
            return false;
        };
        credentials.names().next().is_some() && self.missing_credentials(None).is_none()
    }

    /// Takes the omitted credentials from `before`, with their expiry.
    pub fn inherit(&mut self, before: Option<&Self>) {
        let is_new = self.has_own_credentials();
        self.credentials = self.merged(before).only_for(&self.server());

        if !is_new && self.credentials.is_some() {
            let stored_expiry = before.and_then(|before| before.credentials_expire_at);
            self.credentials_expire_at = self.credentials_expire_at.or(stored_expiry);
        }
    }
}
