//! The file with the identity providers.

use std::path::{Path, PathBuf};

use http::Uri;
use millrace_model::Name;
use serde::Deserialize;

use super::claims::ClaimRule;

/// Most providers of a node.
const PROVIDERS_MAX: usize = 16;

/// Most rules of a provider, and most values and policies of a rule.
const ITEMS_MAX: usize = 64;

/// One identity provider.
#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct ProviderConfig {
    /// What the broker calls it.
    pub(super) name: Name,
    /// The `iss` of its tokens.
    pub(super) issuer: String,
    /// The `aud` of its tokens for the broker.
    pub(super) audience: String,
    /// Where its keys are (RFC 7517), with https.
    #[serde(default)]
    pub(super) jwks_url: Option<String>,
    /// The file that has its keys, in place of the URL.
    #[serde(default)]
    pub(super) jwks_file: Option<PathBuf>,
    /// The file with a bearer token for the server of the URL, read at each fetch.
    #[serde(default)]
    pub(super) jwks_token_file: Option<PathBuf>,
    /// The authority that the server of the URL is trusted by (PEM), in place of those of the
    /// system.
    #[serde(default)]
    pub(super) ca: Option<PathBuf>,
    /// Whether the URL may lead to an address that is not public.
    #[serde(default)]
    pub(super) allow_private: bool,
    /// Which claims give which policies.
    pub(super) rules: Vec<ClaimRule>,
}

/// Reads the providers of a file.
///
/// # Errors
/// What is wrong with the file, in words.
pub(super) fn read(file: &Path) -> Result<Vec<ProviderConfig>, String> {
    let wrong = |why: String| format!("{}: {why}", file.display());
    let text = millrace_trust::text::read(file)?;
    let providers: Vec<ProviderConfig> =
        serde_json::from_str(&text).map_err(|error| wrong(error.to_string()))?;
    check(&providers).map_err(wrong)?;
    Ok(providers)
}

fn check(providers: &[ProviderConfig]) -> Result<(), String> {
    if providers.len() > PROVIDERS_MAX {
        return Err(format!("at most {PROVIDERS_MAX} providers are allowed"));
    }
    for (at, provider) in providers.iter().enumerate() {
        let name = &provider.name;
        let others = &providers[..at];
        if others
            .iter()
            .any(|it| it.name == *name || it.issuer == provider.issuer)
        {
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
                let is_safe = |url: Uri| url.scheme_str() == Some("https") && url.host().is_some();
                if !url.is_some_and(is_safe) {
                    return Err("jwks_url must begin with https://".to_owned());
                }
            }
            (None, Some(_)) if self.jwks_token_file.is_some() => {
                return Err("jwks_token_file needs jwks_url".to_owned());
            }
            (None, Some(_)) => {}
            _ => return Err("set either jwks_url or jwks_file".to_owned()),
        }
        let is_good = |count: usize| (1..=ITEMS_MAX).contains(&count);
        let mut rules = self.rules.iter();
        if !is_good(self.rules.len())
            || !rules.all(|rule| is_good(rule.values.len()) && is_good(rule.policies.len()))
        {
            return Err(format!(
                "there must be 1 to {ITEMS_MAX} rules, each with 1 to {ITEMS_MAX} values and \
                 policies"
            ));
        }
        Ok(())
    }
}
