//! Keeps the plugins of the catalog compiled and at hand, and cleans up after them.

use std::sync::Arc;
use std::time::Duration;

use millrace_model::{ReplicatedLog, Revision};
use millrace_plugin_host::Host;
use millrace_service::Supervisor;

/// How often the catalog is looked at. Whoever uses a version before that compiles it, or waits for
/// it.
const LOOK_EVERY: Duration = Duration::from_millis(250);

/// Pause before the host tries again to prepare plugins that it could not get.
const TRY_AGAIN_AFTER: Duration = Duration::from_secs(1);

/// How often idle instances and ended deployments are looked for.
const CLEAN_UP_EVERY: Duration = Duration::from_secs(1);

/// Starts both tasks. They are separate, since preparing can wait minutes for the compiler.
pub(super) fn run(supervisor: &Supervisor, ledger: Arc<dyn ReplicatedLog>, host: Arc<Host>) {
    let parts = (ledger, host);
    supervisor.spawn("plugins", parts.clone(), |(ledger, host)| {
        prepare(ledger, host)
    });
    supervisor.spawn("plugin_cleanup", parts, |(ledger, host)| {
        clean_up(ledger, host)
    });
}

async fn clean_up(ledger: Arc<dyn ReplicatedLog>, host: Arc<Host>) {
    loop {
        tokio::time::sleep(CLEAN_UP_EVERY).await;
        host.clean_up(&ledger.catalog()).await;
    }
}

/// Prepares what the catalog holds whenever it changes. Never ends.
async fn prepare(ledger: Arc<dyn ReplicatedLog>, host: Arc<Host>) {
    let mut done: Option<(Revision, bool)> = None;
    loop {
        let is_whole = ledger.status().reasons.is_empty();
        let catalog = ledger.catalog();
        let now = Some((catalog.revision, is_whole));
        if now == done {
            tokio::time::sleep(LOOK_EVERY).await;
        } else if host.prepare(&catalog, is_whole).await {
            tokio::time::sleep(TRY_AGAIN_AFTER).await;
        } else {
            done = now;
        }
    }
}
