//! The options of a push that gets its token with OAuth 2 client credentials.

use std::path::{Path, PathBuf};

use clap::{Args, ValueEnum};
use serde::Serialize;
use serde_json::{Map, Value};

use super::{read, read_ca};
use crate::failure::Usage;
use crate::input::values::Pair;
use crate::resource::Fields;

#[derive(Debug, Args)]
pub(super) struct OAuthOptions {
    /// Token endpoint, for OAuth 2 client credentials; an empty URL turns OAuth off
    #[arg(long = "push-oauth-token-url", value_name = "URL")]
    token_url: Option<String>,
    /// OAuth client ID
    #[arg(long = "push-oauth-client-id", value_name = "ID")]
    client_id: Option<String>,
    /// File containing the OAuth client secret; needed again with a new token URL or push URL
    #[arg(long = "push-oauth-secret-file", value_name = "FILE")]
    client_secret_file: Option<PathBuf>,
    /// OAuth scopes, separated by spaces; empty for none
    #[arg(long = "push-oauth-scope", value_name = "SCOPES")]
    scope: Option<String>,
    /// OAuth audience, for servers that require one; empty for none
    #[arg(long = "push-oauth-audience", value_name = "TEXT")]
    audience: Option<String>,
    /// OAuth resource (RFC 8707), for servers that require one; empty for none
    #[arg(long = "push-oauth-resource", value_name = "URI")]
    resource: Option<String>,
    /// Further form field of the token request; repeatable. An empty value removes it
    #[arg(long = "push-oauth-form", value_name = "NAME=VALUE")]
    form: Vec<Pair>,
    /// Where the client ID and secret are sent [default: basic]
    #[arg(long = "push-oauth-client-auth", value_enum, value_name = "WAY")]
    client_auth: Option<ClientAuth>,
    /// CA certificates for verifying the token endpoint (PEM); an empty file selects the system's
    #[arg(long = "push-oauth-ca", value_name = "FILE")]
    token_ca: Option<PathBuf>,
}

#[derive(Debug, Clone, Copy, ValueEnum, Serialize)]
#[serde(rename_all = "lowercase")]
enum ClientAuth {
    /// In an Authorization header
    Basic,
    /// In the body of the request
    Body,
}

impl OAuthOptions {
    /// Builds the push's new `oauth` if an option was given, or `null` to remove it. The rest is
    /// kept from `current`.
    pub(super) fn setting(&self, current: &Value) -> Result<Option<Value>, Usage> {
        let secret = self.client_secret_file.as_deref();
        let ca = self.token_ca.as_deref();
        let Fields(given) = Fields::default()
            .with("token_url", self.token_url.as_ref())
            .with("client_id", self.client_id.as_ref())
            .with("client_secret", secret.map(read_secret).transpose()?)
            .with("scope", self.scope.as_ref())
            .with("audience", self.audience.as_ref())
            .with("resource", self.resource.as_ref())
            .with("form", self.form_over(&current["form"]))
            .with("client_auth", self.client_auth)
            .with(
                "ca",
                ca.map(|file| read_ca("--push-oauth-ca", file))
                    .transpose()?,
            );
        if given.is_empty() {
            return Ok(None);
        }
        if given.len() == 1 && self.token_url.as_deref() == Some("") {
            return Ok(Some(Value::Null));
        }

        let mut setting = current.as_object().cloned().unwrap_or_default();
        setting.extend(given);
        setting.retain(|_, value| *value != "");

        let has_client = setting.contains_key("token_url") && setting.contains_key("client_id");
        if !has_client || (current.is_null() && secret.is_none()) {
            return Err(Usage::new(
                "OAuth needs --push-oauth-token-url, --push-oauth-client-id and \
                 --push-oauth-secret-file",
            ));
        }
        Ok(Some(setting.into()))
    }

    /// Applies the given form fields, if any, to the stored ones.
    fn form_over(&self, stored: &Value) -> Option<Map<String, Value>> {
        if self.form.is_empty() {
            return None;
        }

        let mut form = stored.as_object().cloned().unwrap_or_default();
        for field in &self.form {
            form.insert(field.name.clone(), field.value.clone().into());
        }
        form.retain(|_, value| *value != "");
        Some(form)
    }
}

fn read_secret(file: &Path) -> Result<String, Usage> {
    const FLAG: &str = "--push-oauth-secret-file";
    let text = read(FLAG, file)?;
    match text.trim() {
        secret if !secret.is_empty() && !secret.contains(['\n', '\r']) => Ok(secret.to_owned()),
        _ => Err(Usage::new(format!(
            "{FLAG}: {} must have the secret on its only line",
            file.display()
        ))),
    }
}
