//! The tokens of operators, and those of identity providers.

use std::sync::Arc;

use anyhow::anyhow;
use millrace_cli::failure::Usage;
use millrace_gateway::Providers;
use millrace_service::Service;
use millrace_trust::{PluginKeys, Tokens, pem};

use crate::config::Config;
use crate::secret;

/// Loads the operator tokens. A single node creates the file if it is missing. Without the setting,
/// clients need no token, so the broker must be local or have `allow_no_auth`.
///
/// # Errors
/// [`Usage`], or a problem with the file.
pub(super) fn load(config: &Config, is_local: bool) -> anyhow::Result<Option<Arc<Tokens>>> {
    let Some(file) = &config.operator_tokens else {
        if !is_local && !config.allow_no_auth {
            return Err(Usage::new(format!(
                "other machines can reach {} and would have full access:\n  --operator-tokens FILE \
                 requires a token, and creates one if the file does not exist;\n  \
                 --allow-no-auth allows access without authentication",
                config.listen
            ))
            .into());
        }
        return Ok(None);
    };
    // Only a single node generates a token: all nodes of a cluster need the same file.
    if config.cluster.is_empty() && secret::create_token(file)? {
        tracing::info!(file = %file.display(), "created an operator token");
    }
    let tokens = Tokens::load(file).map_err(|why| anyhow!("operator_tokens: {why}"))?;
    Ok(Some(Arc::new(tokens)))
}

/// The identity providers of the configured file.
///
/// # Errors
/// When the file is unreadable or invalid.
pub(super) fn providers(config: &Config) -> anyhow::Result<Option<Arc<Providers>>> {
    let file = config.identity_providers.as_deref();
    let proxy = config.proxy()?;
    let providers = file.map(|file| Providers::load(file, proxy));
    let providers = providers.transpose();
    let providers = providers.map_err(|why| anyhow!("identity_providers: {why}"))?;
    Ok(providers.map(Arc::new))
}

/// Loads the public keys that may sign plugins.
///
/// # Errors
/// When the file is unreadable or invalid.
pub(super) fn plugin_keys(config: &Config) -> anyhow::Result<Option<Arc<PluginKeys>>> {
    let Some(file) = &config.plugin_keys else {
        return Ok(None);
    };
    let text = pem::read(file).map_err(|why| anyhow!("plugin_keys: {why}"))?;
    let keys = PluginKeys::read(text.as_bytes());
    let keys = keys.map_err(|why| anyhow!("plugin_keys: {}: {why}", file.display()))?;
    Ok(Some(Arc::new(keys)))
}

/// Logs the result of reloading the identity providers.
pub(super) fn log_providers_reload(read: Result<(), String>) {
    match read {
        Ok(()) => tracing::info!("reloaded the identity providers"),
        Err(why) => tracing::warn!(why, "the new identity providers cannot be used"),
    }
}

/// Reloads the tokens when their file changes, and ends the requests of removed ones. Never
/// returns.
pub(super) async fn follow((tokens, service): (Arc<Tokens>, Service)) {
    let reloaded = |read: Result<Vec<u64>, String>| match read {
        Ok(removed) => {
            service.auth().revoke_operator_tokens(&removed);
            tracing::info!("reloaded the operator tokens");
        }
        Err(why) => tracing::warn!(why, "the new tokens cannot be used; keeping the old ones"),
    };
    tokens.follow(reloaded).await;
}
