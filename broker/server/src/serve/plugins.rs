//! Compiles the catalog's plugins ahead of their use, and releases unused ones.

use std::sync::Arc;
use std::time::Duration;

use millrace_model::{ReplicatedLog, Revision};
use millrace_plugin_host::Host;
use millrace_service::Supervisor;

/// How often the catalog is polled. A request that needs a version earlier compiles it, or waits
/// for it.
const POLL_INTERVAL: Duration = Duration::from_millis(250);

/// The pause before another attempt to prepare plugins that could not be fetched.
const RETRY_INTERVAL: Duration = Duration::from_secs(1);

/// How often idle instances and ended deployments are cleaned up.
const CLEAN_UP_EVERY: Duration = Duration::from_secs(1);

/// Starts both tasks. They are separate, since preparing can wait minutes for the compiler.
pub(super) fn run(supervisor: &Supervisor, log: Arc<dyn ReplicatedLog>, host: Arc<Host>) {
    let parts = (log, host);
    supervisor.spawn("plugins", parts.clone(), |(log, host)| prepare(log, host));
    supervisor.spawn("plugin_cleanup", parts, |(log, host)| clean_up(log, host));
}

async fn clean_up(log: Arc<dyn ReplicatedLog>, host: Arc<Host>) {
    loop {
        tokio::time::sleep(CLEAN_UP_EVERY).await;
        host.clean_up(&log.catalog()).await;
    }
}

/// Prepares the catalog's plugins whenever it changes. Never returns.
async fn prepare(log: Arc<dyn ReplicatedLog>, host: Arc<Host>) {
    let mut done: Option<(Revision, bool)> = None;
    loop {
        let is_whole = log.status().reasons.is_empty();
        let catalog = log.catalog();
        let now = Some((catalog.revision, is_whole));
        if now == done {
            tokio::time::sleep(POLL_INTERVAL).await;
        } else if host.prepare(&catalog, is_whole).await {
            tokio::time::sleep(RETRY_INTERVAL).await;
        } else {
            done = now;
        }
    }
}
