//! The OAuth 2 client credentials with which a push gets its tokens (RFC 6749, 4.4).

use std::collections::BTreeMap;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use super::credential::Credential;
use super::{NO_ENDPOINT, Push, is_endpoint};
use crate::base::digest;
use crate::limit;
use crate::problem::Problem;

/// How the text of a failure to get a token begins, in a queue's attempts.
pub const NO_TOKEN: &str = "no OAuth token";

/// The JSON Pointer of the client secret in a queue's configuration.
pub const CLIENT_SECRET: &str = "/push/oauth/client_secret";

/// Form fields that have a setting of their own, or hold a credential that `form` would show.
const RESERVED_FIELDS: [&str; 9] = [
    "audience",
    "client_assertion",
    "client_id",
    "client_secret",
    "grant_type",
    "password",
    "refresh_token",
    "resource",
    "scope",
];

/// The client credentials with which a push gets its bearer tokens.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct PushOAuth {
    /// The token endpoint: an `http` or `https` URL.
    #[schema(max_length = 2_048)]
    pub token_url: String,
    /// The client's identifier.
    #[schema(min_length = 1, max_length = 2_048)]
    pub client_id: String,
    /// Write-only; omit to keep the stored one. It must be given again when `token_url`, the push's
    /// `url`, or a `ca` changes. Without it, nothing is pushed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<String>, write_only, min_length = 1, max_length = 2_048)]
    client_secret: Option<Credential>,
    /// The scopes to request, separated by spaces.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(min_length = 1, max_length = 2_048)]
    pub scope: Option<String>,
    /// The API to request a token for, which servers such as Auth0 require.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(min_length = 1, max_length = 2_048)]
    pub audience: Option<String>,
    /// The resource to request a token for (RFC 8707), which servers such as AD FS require.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(min_length = 1, max_length = 2_048)]
    pub resource: Option<String>,
    /// Further form fields of the token request, at most 16. They are not secret.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub form: BTreeMap<String, String>,
    /// How the client's identifier and secret are sent.
    #[serde(default)]
    pub client_auth: ClientAuth,
    /// PEM certificates of the authorities to trust for the token endpoint, instead of the system's.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(max_length = 16_384)]
    pub ca: Option<String>,
}

/// How a client authenticates at the token endpoint.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "lowercase")]
pub enum ClientAuth {
    /// In an `Authorization` header (`client_secret_basic`).
    #[default]
    Basic,
    /// In the body (`client_secret_post`).
    Body,
}

impl PushOAuth {
    /// Whether the secret is in its stored form, which only the broker may create.
    #[must_use]
    pub fn has_stored_secret(&self) -> bool {
        matches!(self.client_secret, Some(Credential::Stored(_)))
    }

    /// The `Authorization` header for an identifier and a secret that are form-encoded.
    #[must_use]
    pub fn basic(id: &str, secret: &str) -> String {
        format!("Basic {}", STANDARD.encode(format!("{id}:{secret}")))
    }

    /// Validates the settings. No problem quotes a value, which could be the secret.
    fn problems(&self) -> Vec<Problem> {
        let mut problems = Vec::new();
        let mut add = |field: &str, code, detail: &str| {
            problems.push(Problem::new(format!("/push/oauth/{field}"), code, detail));
        };

        // A stored secret was validated before it was encrypted.
        let new_secret = match &self.client_secret {
            Some(Credential::Plain(text)) => Some(text),
            _ => None,
        };
        let texts = [
            ("client_id", Some(&self.client_id)),
            ("client_secret", new_secret),
            ("scope", self.scope.as_ref()),
            ("audience", self.audience.as_ref()),
            ("resource", self.resource.as_ref()),
        ];
        for (field, text) in texts {
            if text.is_some_and(|text| !is_valid_text(text)) {
                let bytes_max = limit::PUSH_URL_BYTES_MAX;
                let detail = format!("must have 1 to {bytes_max} bytes, on one line");
                add(field, "invalid_value", &detail);
            }
        }

        if let Some(detail) = self.form_problem() {
            add("form", "invalid_value", &detail);
        }
        if !is_endpoint(&self.token_url) {
            add("token_url", "invalid_url", NO_ENDPOINT);
        }

        let ca_bytes_max = limit::PUSH_CA_BYTES_MAX;
        if let Some(ca) = &self.ca
            && (ca.len() > ca_bytes_max || !self.token_url.starts_with("https://"))
        {
            let detail =
                format!("must have at most {ca_bytes_max} bytes, and needs an https:// URL");
            add("ca", "invalid_value", &detail);
        }
        problems
    }

    fn form_problem(&self) -> Option<String> {
        if let Some(name) = RESERVED_FIELDS
            .iter()
            .find(|name| self.form.contains_key(**name))
        {
            return Some(format!(
                "cannot have `{name}`: the broker sets the grant and the credentials, and `scope`, \
                 `audience` and `resource` are settings of `oauth`"
            ));
        }

        let fields_max = limit::OAUTH_FORM_FIELDS_MAX;
        let mut names_and_values = self.form.keys().chain(self.form.values());
        if self.form.len() <= fields_max && names_and_values.all(|text| is_valid_text(text)) {
            return None;
        }

        let bytes_max = limit::PUSH_URL_BYTES_MAX;
        Some(format!(
            "must have at most {fields_max} fields, whose names and values have 1 to {bytes_max} \
             bytes on one line"
        ))
    }
}

/// Whether a text is neither empty nor too long, and is on one line.
fn is_valid_text(text: &str) -> bool {
    (1..=limit::PUSH_URL_BYTES_MAX).contains(&text.len()) && !text.contains(char::is_control)
}

impl Push {
    pub(super) fn oauth_problems(&self) -> Vec<Problem> {
        self.oauth
            .iter()
            .flat_map(|oauth| oauth.problems())
            .collect()
    }

    /// Identifies who gets the secret, and who gets its tokens. A path can belong to another tenant,
    /// so the whole URLs count.
    fn oauth_servers(&self) -> String {
        let oauth = self.oauth.as_deref();
        let token_url = oauth.map_or("", |oauth| &oauth.token_url);
        let token_ca = oauth
            .and_then(|oauth| oauth.ca.as_deref())
            .unwrap_or_default();
        let token_ca: String = token_ca.split_whitespace().collect();

        let parts = ["oauth", &self.server(), &self.url, token_url, &token_ca];
        digest::of(parts.join(" ").as_bytes()).to_string()
    }

    /// Encrypts a new client secret. With invalid settings it stays as it is, so that its problem
    /// can be reported.
    pub(super) fn seal_client_secret(&mut self, encrypt: impl Fn(&[u8]) -> Option<Vec<u8>>) {
        let servers = self.oauth_servers();
        if let Some(oauth) = &mut self.oauth
            && oauth.problems().is_empty()
            && let Some(secret) = &mut oauth.client_secret
        {
            secret.seal(&servers, encrypt);
        }
    }

    /// The client secret; `None` if there is none, or it cannot be decrypted.
    pub fn open_client_secret(
        &self,
        decrypt: impl Fn(&[u8]) -> Option<Vec<u8>>,
    ) -> Option<Vec<u8>> {
        self.client_secret()?.open(&self.oauth_servers(), decrypt)
    }

    fn client_secret(&self) -> Option<&Credential> {
        self.oauth.as_ref()?.client_secret.as_ref()
    }

    /// The problem that `oauth` has if this push replaces `before`.
    pub(super) fn oauth_conflict(&self, before: Option<&Self>) -> Option<Problem> {
        self.oauth.as_ref()?;

        let headers = self.merged_headers(before);
        if headers
            .names()
            .any(|name| name.eq_ignore_ascii_case("authorization"))
        {
            let detail = "`oauth` sets the header Authorization: remove it from `headers`";
            return Some(Problem::new("/push/oauth", "conflicting_settings", detail));
        }

        let secret = self
            .client_secret()
            .or(before.and_then(Self::client_secret))?;
        if secret.is_for(&self.oauth_servers()) {
            return None;
        }
        let detail = "the stored secret is for another token URL, push URL or `ca`, or for another \
                      `reply`: provide it again";
        Some(Problem::new(CLIENT_SECRET, "invalid_value", detail))
    }

    /// Takes an omitted secret from `before`, unless that would give it to other servers.
    pub(super) fn inherit_client_secret(&mut self, before: Option<&Self>) {
        let servers = self.oauth_servers();
        let secret = self
            .client_secret()
            .or(before.and_then(Self::client_secret));
        let secret = secret.filter(|secret| secret.is_for(&servers)).cloned();
        if let Some(oauth) = &mut self.oauth {
            oauth.client_secret = secret;
        }
    }

    pub(super) fn hide_client_secret(&mut self) {
        if let Some(oauth) = &mut self.oauth {
            oauth.client_secret = None;
        }
    }
}
