//! [`AuditTurns`]: limits the audits of plugins, each of which starts an instance.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use millrace_lane::{Tenant, Turn, Turns};
use parking_lot::Mutex;

/// The maximum number of concurrent audits. Each account runs at most one.
const CONCURRENT_MAX: usize = 4;

/// After a burst, a plugin version gets one audit per interval, however many subscriptions it has.
const BURST: u32 = 32;
const INTERVAL: Duration = Duration::from_secs(1);

pub(crate) struct AuditTurns {
    running: Turns,
    /// When each plugin version's burst allowance is full again.
    refilled_at: Mutex<BTreeMap<String, Instant>>,
}

impl Default for AuditTurns {
    fn default() -> Self {
        Self {
            running: Turns::new(CONCURRENT_MAX, 1),
            refilled_at: Mutex::default(),
        }
    }
}

impl AuditTurns {
    /// A turn to audit `plugin` (`name@version`), if it can have one now.
    pub(crate) fn try_take(&self, tenant: Tenant, plugin: &str) -> Option<Turn> {
        let now = Instant::now();
        let mut versions = self.refilled_at.lock();
        let refilled_at = versions.get(plugin).map_or(now, |at| now.max(*at)) + INTERVAL;
        if refilled_at > now + INTERVAL * BURST {
            return None;
        }

        let turn = self.running.try_take(tenant)?;
        versions.retain(|_, at| *at > now);
        versions.insert(plugin.to_owned(), refilled_at);
        Some(turn)
    }
}
