//! Repairs a replica's damaged files from the other replicas, while it keeps voting.
//!
//! A damaged segment is ended and purged (`group::purge`), which happens only after its entries are
//! in the synced tables. The events that are still needed then move out of it.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use millrace_store::spill::{GoodCopies, Repair};
use tokio::time::Instant;

use crate::group::{Damage, Group};
use crate::node::Node;
use crate::raft::spill;

const POLL_INTERVAL: Duration = Duration::from_secs(1);

/// After a failure, the pause is this many times the duration of the attempt.
const REST_FACTOR: u32 = 20;

/// The most bytes that a repair holds in memory. A disk with more damage is better replaced.
const COPIES_BYTES_MAX: u64 = 256 << 20;

/// Runs for as long as the replica does.
pub(crate) async fn run(node: Arc<Node>, group: Arc<Group>) {
    let mut repair_failure = None;
    let mut retry_at = Instant::now();
    loop {
        if let Some(description) = group.payloads().damage() {
            let damage = Damage {
                description,
                repair_failure: repair_failure.clone(),
            };
            group.damage.store(Some(Arc::new(damage)));

            let began = Instant::now();
            if began >= retry_at {
                repair_failure = attempt(&node, &group).await.err();
                retry_at = began + began.elapsed() * REST_FACTOR;
            }
        } else if group.damage.swap(None).is_some() {
            repair_failure = None;
            retry_at = Instant::now();
            node.readings.repairs.fetch_add(1, Ordering::Relaxed);
            tracing::info!(group = %group.id(), "repaired the damaged data");
        }
        tokio::time::sleep_until(millrace_transport::next_tick(POLL_INTERVAL)).await;
    }
}

/// Returns the obstacle, as a sentence for the operator.
async fn attempt(node: &Node, group: &Group) -> Result<(), String> {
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
