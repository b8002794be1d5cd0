//! Reads and validates the file that configures identity providers.

use std::path::{Path, PathBuf};

use http::Uri;
use millrace_model::Name;
use serde::Deserialize;

use super::claims::ClaimRule;

const PROVIDERS_MAX: usize = 16;

/// Maximum number of rules per provider, and of values and of policies per rule.
const ITEMS_MAX: usize = 64;

/// An entry of the file.
#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct ProviderConfig {
    /// The provider's name in subjects, logs and metrics.
    pub(super) name: Name,
    /// The `iss` of its tokens.
    pub(super) issuer: String,
    /// The `aud` of its tokens for the broker.
    pub(super) audience: String,
    /// The `https` URL of its key set (RFC 7517).
    #[serde(default)]
    pub(super) jwks_url: Option<String>,
    /// A file with its key set, as an alternative to `jwks_url`.
    #[serde(default)]
    pub(super) jwks_file: Option<PathBuf>,
    /// A file with a bearer token for `jwks_url`. It is read at each fetch.
    #[serde(default)]
    pub(super) jwks_token_file: Option<PathBuf>,
    /// A PEM file with the CA for `jwks_url`, which replaces the system's CAs.
    #[serde(default)]
    pub(super) ca: Option<PathBuf>,
    /// Whether `jwks_url` may resolve to a private address.
    #[serde(default)]
    pub(super) allow_private: bool,
    pub(super) rules: Vec<ClaimRule>,
}

/// Reads the providers of a file.
///
/// # Errors
/// A message that names the file and describes the problem.
pub(super) fn read(file: &Path) -> Result<Vec<ProviderConfig>, String> {
    let with_path = |why: String| format!("{}: {why}", file.display());
    let text = millrace_trust::text::read(file)?;
    let providers: Vec<ProviderConfig> =
        serde_json::from_str(&text).map_err(|error| with_path(error.to_string()))?;
    check(&providers).map_err(with_path)?;
    Ok(providers)
}

fn check(providers: &[ProviderConfig]) -> Result<(), String> {
    if providers.len() > PROVIDERS_MAX {
        return Err(format!("at most {PROVIDERS_MAX} providers are allowed"));
    }

    for (index, provider) in providers.iter().enumerate() {
        let name = &provider.name;
        let collides =
            |other: &ProviderConfig| other.name == *name || other.issuer == provider.issuer;
        if providers[..index].iter().any(collides) {
            return Err(format!(
                "{name}: another provider has the same name or issuer"
            ));
        }
        provider.check().map_err(|why| format!("{name}: {why}"))?;
    }
    Ok(())
}

impl ProviderConfig {
    fn check(&self) -> Result<(), String> {
        if self.issuer.is_empty() || self.audience.is_empty() {
            return Err("issuer and audience must not be empty".to_owned());
        }

        match (&self.jwks_url, &self.jwks_file) {
            (Some(url), None) => {
                let url = url.parse::<Uri>().ok();
                let is_https = |url: Uri| url.scheme_str() == Some("https") && url.host().is_some();
                if !url.is_some_and(is_https) {
                    return Err("jwks_url must begin with https://".to_owned());
                }
            }
            (None, Some(_)) if self.jwks_token_file.is_some() => {
                return Err("jwks_token_file needs jwks_url".to_owned());
            }
            (None, Some(_)) => {}
            _ => return Err("set either jwks_url or jwks_file".to_owned()),
        }

        let is_within_limit = |count: usize| (1..=ITEMS_MAX).contains(&count);
        let is_valid_rule = |rule: &ClaimRule| {
            is_within_limit(rule.values.len()) && is_within_limit(rule.policies.len())
        };
        if !is_within_limit(self.rules.len()) || !self.rules.iter().all(is_valid_rule) {
            return Err(format!(
                "there must be 1 to {ITEMS_MAX} rules, each with 1 to {ITEMS_MAX} values and \
                 policies"
            ));
        }
        Ok(())
    }
}
