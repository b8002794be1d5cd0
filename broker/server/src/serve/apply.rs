//! `serve --apply`: runs `config apply` against this node, without a connection or a token.

use std::path::PathBuf;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use millrace_cli::client::Client;
use millrace_cli::{AppliedConfig, ApplyError, StartupConfig};
use millrace_cluster::Cluster;
use millrace_gateway::Gateway;
use millrace_model::ReplicatedLog as _;
use millrace_service::{Principal, PrincipalId};
use tokio::time::sleep;

use crate::config::Config;

/// The time between two checks whether the groups have leaders.
const POLL_INTERVAL: Duration = Duration::from_millis(20);

/// The pause before another attempt.
const RETRY_INTERVAL: Duration = Duration::from_millis(500);

/// The file is applied with an operator's rights. No operator token has this number.
const OPERATOR: PrincipalId = PrincipalId::Operator(u64::MAX);

/// The file of `--apply`.
pub(super) struct Startup {
    file: PathBuf,
    resources: StartupConfig,
}

/// Reads the file of `--apply`, if there is one.
///
/// # Errors
/// When the file cannot be read, or is malformed.
pub(super) fn read(config: &Config) -> Result<Option<Startup>> {
    let Some(file) = config.apply.clone() else {
        ensure!(config.apply_env.is_none(), "--apply-env requires --apply");
        return Ok(None);
    };
    let resources = StartupConfig::read(&file, config.apply_env.as_deref()).context("apply")?;
    Ok(Some(Startup { file, resources }))
}

impl Startup {
    /// Why the node is not ready until the file is applied.
    pub(super) const PENDING: &'static str = "the --apply file has not been applied yet";

    /// Applies the file, and tries again for as long as the cluster is unavailable.
    ///
    /// # Errors
    /// When the file is refused.
    pub(super) async fn apply(&self, cluster: &Cluster, gateway: &Gateway) -> Result<()> {
        let principal = Principal::new(OPERATOR, None).via("serve --apply");
        let gateway = gateway.clone();
        let mut client = Client::local(Box::new(move |request| gateway.call(principal, request)));

        let file = self.file.display();
        let mut last_reason = String::new();
        loop {
            // A new cluster has switched to the newest format when it is ready.
            while !cluster.status().reasons.is_empty() {
                sleep(POLL_INTERVAL).await;
            }

            let reason = match self.resources.apply(&mut client).await {
                Ok(AppliedConfig {
                    changes,
                    kept_pauses,
                }) => {
                    for change in &changes {
                        tracing::info!(change, "applied");
                    }
                    for pause in &kept_pauses {
                        tracing::warn!("{pause}");
                    }
                    tracing::info!(%file, changes = changes.len(), "the configuration is applied");
                    return Ok(());
                }
                Err(ApplyError::Refused(error)) => {
                    return Err(error.context(format!("apply: {file} was rejected")));
                }
                Err(ApplyError::Transient(error)) => format!("{error:#}"),
            };

            if reason != last_reason {
                tracing::warn!(%file, reason, "the configuration is not applied yet: retrying");
                last_reason = reason;
            }
            sleep(RETRY_INTERVAL).await;
        }
    }
}
