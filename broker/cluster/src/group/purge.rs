//! Purges the log, based on its size in bytes instead of its number of entries.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use millrace_store::log::Log;
use openraft::async_runtime::WatchReceiver as _;

use crate::group::Group;

/// Bytes of log retained before a snapshot if the group has other members: 64 MiB, counted in whole
/// segments. A follower catches up from the log after a short outage, and from a snapshot after a
/// longer one. Data that rows or a replay need is always retained: see `millrace_store::refs`.
const KEEP_BYTES: u64 = if cfg!(simulation) {
    256 << 10
} else {
    64 << 20
};

/// How long to wait for a snapshot to be built, which takes a flush of the tables.
const BUILD_PATIENCE: Duration = Duration::from_secs(60);

/// The time between two checks whether the snapshot is built.
const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// The interval between checks whether the group's old entries pin segments of the shared log.
const OLD_EVERY: Duration = Duration::from_secs(5);

/// Takes a snapshot and purges the log whenever `bytes` of bodies were applied since the last
/// snapshot, or the group has entries that far back in the node's log.
pub(crate) async fn run(group: Arc<Group>, log: Arc<Log>, bytes: u64) {
    let mut applied = group.view().applied_bytes.subscribe();
    let mut next = bytes;
    loop {
        let enough = async {
            while *applied.borrow_and_update() < next {
                // Otherwise every batch would wake this task.
                tokio::time::sleep(POLL_INTERVAL).await;
                if applied.changed().await.is_err() {
                    return false;
                }
            }
            true
        };
        let waited =
            tokio::time::timeout_at(millrace_transport::next_tick(OLD_EVERY), enough).await;
        match waited {
            Ok(true) => {}
            Ok(false) => return,
            Err(_) if has_old_entries(&group, &log, bytes) => {}
            Err(_) => continue,
        }
        next = *applied.borrow() + bytes;
        if let Err(fatal) = snapshot_and_purge(&group).await {
            tracing::error!(group = %group.id(), %fatal, "cannot build a snapshot");
            return;
        }
    }
}

/// Whether applied entries of the group lie more than `bytes` before the retained part of the log.
/// All groups share the log, so one entry of a quiet group pins a whole segment. Also, the count of
/// applied bytes resets at each start.
fn has_old_entries(group: &Group, log: &Log, bytes: u64) -> bool {
    let applied = group.view().applied.load(Ordering::Acquire);
    let last_purged = group.log().purged().map(|purged| purged.index);
    let purged = last_purged.unwrap_or(0);
    let kept = if has_others(group) { KEEP_BYTES } else { 0 };
    let has_entries_before = |bytes| group.log().before_last_bytes(bytes) > Some(purged);
    // A new group's entry 0 can be its only one in a damaged or retired segment.
    let must_purge = group.log().last_to_purge() > last_purged;

    // A disk that is full or short of space may never reach `bytes`, and would keep deleted events.
    applied > purged
        && (must_purge
            || log.space().full
            || has_entries_before(bytes.saturating_add(kept))
            || (has_entries_before(kept.max(1)) && log.is_short_of_space()))
}

async fn snapshot_and_purge(
    group: &Group,
) -> Result<(), openraft::errors::Fatal<crate::raft::types::TypeConfig>> {
    let wanted = group.view().applied.load(Ordering::Acquire);
    group.raft().trigger().snapshot().await?;
    let built = async {
        loop {
            let snapshot = snapshot_index(group);
            if snapshot.is_some_and(|index| index >= wanted) {
                return snapshot;
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    };
    // If the snapshot is late, the log is purged after the next snapshot.
    let Ok(Some(index)) = tokio::time::timeout(BUILD_PATIENCE, built).await else {
        tracing::warn!(group = %group.id(), "the snapshot is not built yet; the log is not purged");
        return Ok(());
    };
    match upto(group, index) {
        Some(upto) => group.raft().trigger().purge_log(upto).await,
        None => Ok(()),
    }
}

fn snapshot_index(group: &Group) -> Option<u64> {
    let metrics = group.raft().metrics();
    let snapshot = metrics.borrow_watched().snapshot.as_ref()?.index;
    Some(snapshot)
}

/// Whether the group has members other than this node.
fn has_others(group: &Group) -> bool {
    let metrics = group.raft().metrics();
    let metrics = metrics.borrow_watched();
    metrics.membership_config.membership().nodes().count() > 1
}

/// The last entry that may be purged, at most `snapshot`.
fn upto(group: &Group, snapshot: u64) -> Option<u64> {
    if !has_others(group) || group.log().space().full {
        return Some(snapshot);
    }
    let last_old = group.log().before_last_bytes(KEEP_BYTES);
    Some(last_old.max(group.log().last_to_purge())?.min(snapshot))
}
