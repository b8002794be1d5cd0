//! Repairs a replica's damaged files from the other replicas, while it keeps voting.
//!
//! A damaged segment is ended and purged (`group::purge`), which happens only after its entries are
//! in the synced tables. The events that are still needed then move out of it. Damaged rows
//! are replaced as a whole ([`restoration`]), and a damaged journal needs no other replica.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use millrace_store::spill::{GoodCopies, Repair};
use tokio::time::{Instant, timeout_at};

use super::restoration;
use crate::group::{Damage, Group};
use crate::node::Node;
use crate::{platform, raft::spill};

const POLL_INTERVAL: Duration = Duration::from_secs(1);

/// After a failure, the pause is this many times the duration of the attempt.
const REST_FACTOR: u32 = 20;

/// The same while the replica is suspended, and so has nothing better to do.
const SUSPENDED_REST_FACTOR: u32 = 2;

/// The most bytes that a repair holds in memory. A disk with more damage is better replaced.
const COPIES_BYTES_MAX: u64 = 256 << 20;

/// Runs for as long as the replica does.
pub(crate) async fn run(node: Arc<Node>, group: Arc<Group>) {
    let mut repair_failure = None;
    let mut retry_at = Instant::now();
    let mut suspensions = group.view().is_suspended.subscribe();
    loop {
        if let Some(description) = describe_damage(&group) {
            let damage = Damage {
                description,
                repair_failure: repair_failure.clone(),
            };
            group.damage.store(Some(Arc::new(damage)));

            let began = Instant::now();
            if began >= retry_at {
                repair_failure = attempt(&node, &group).await.err();
                let factor = if group.is_suspended() {
                    SUSPENDED_REST_FACTOR
                } else {
                    REST_FACTOR
                };
                retry_at = began + began.elapsed() * factor;
            }
        } else if group.damage.swap(None).is_some() {
            repair_failure = None;
            retry_at = Instant::now();
            node.readings.repairs.fetch_add(1, Ordering::Relaxed);
            tracing::info!(group = %group.id(), "repaired the damaged data");
        }

        // The attempt's own suspension is no news.
        suspensions.mark_unchanged();
        let next_poll = millrace_transport::next_tick(POLL_INTERVAL);
        if let Ok(Ok(())) = timeout_at(next_poll, suspensions.changed()).await {
            retry_at = Instant::now();
        }
    }
}

fn describe_damage(group: &Group) -> Option<String> {
    let tables = group.applier().tables();
    if let Some(damage) = tables.row_damage().or_else(|| tables.journal_damage()) {
        return Some(damage.to_string());
    }

    let payload_damage = group.payloads().damage();
    if payload_damage.is_none() && group.is_suspended() {
        return Some("its restored rows lack the newest entries".to_owned());
    }
    payload_damage
}

/// Returns the obstacle, as a sentence for the operator.
async fn attempt(node: &Node, group: &Arc<Group>) -> Result<(), String> {
    let tables = group.applier().tables().clone();
    if tables.row_damage().is_some() || group.is_suspended() {
        return restoration::attempt(node, group).await;
    }
    if tables.journal_damage().is_some() {
        let repaired = platform::blocking(move || tables.repair_journal()).await;
        let repaired = repaired.map_err(|panic| panic.to_string())?;
        return repaired.map_err(|fault| fault.to_string());
    }
    repair_payloads(node, group).await
}

async fn repair_payloads(node: &Node, group: &Group) -> Result<(), String> {
    let repair = |copies| async move {
        let tables = group.applier().tables().clone();
        let result = spill::repair(node.spiller(), tables, copies).await;
        result.map_err(|fault| fault.to_string())
    };

    node.log().leave_damaged_segment();
    let Repair::Needs(unreadable) = repair(GoodCopies::new()).await? else {
        return Ok(());
    };

    let bytes: u64 = unreadable.iter().map(|place| u64::from(place.len)).sum();
    if bytes > COPIES_BYTES_MAX {
        return Err(format!("{} MiB are unreadable", bytes >> 20));
    }

    let copies = node.fetch_copies(group, &unreadable).await;
    match repair(copies).await? {
        Repair::Done => Ok(()),
        Repair::Needs(missing) => Err(format!(
            "no reachable node has a good copy of {} of its events",
            missing.len()
        )),
    }
}
