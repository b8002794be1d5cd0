//! Handles leadership changes: wakes waiting requests, and transfers leadership away from a node
//! whose disk hangs, or that commits nothing.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use millrace_model::admin::health::{LATE_WRITE, TOLERATED_SYNC};
use openraft::Instant as _;
use openraft::async_runtime::WatchReceiver as _;
use tokio::time::Instant;

use super::resignation::Tenure;
use crate::group::Group;
use crate::group::members;
use crate::peer::peers::Peers;
use crate::raft::leadership::{Leader, ServerMetrics, leader};
use crate::raft::state_machine::Raft;
use crate::raft::types::Member;
use crate::routing::route::Route;

/// A leader that has not heard from a majority for this long rejects requests at once, until it
/// does again. The other voters start an election at about the same time.
const MAJORITY_LOST_AFTER: Duration = Duration::from_millis(1500);

/// A leader hands over if its own disk has trailed a follower's for this long, and for one sync of
/// the fastest disk. It could serve no request, yet its heartbeats would keep the others from
/// electing a new leader.
const DISK_HANGS_AFTER: Duration = LATE_WRITE;

/// If no follower is ahead, all disks may be slow, and an entry may wait for two syncs.
const ALL_DISKS_HANG_AFTER: Duration = LATE_WRITE.saturating_add(TOLERATED_SYNC.saturating_mul(2));

/// How often a leader checks whether it has lost its majority, or its disk hangs.
const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// Tracks the group's leader and wakes waiting requests when it changes, until the replica stops.
/// For group 0, it also keeps the peer connections in line with the members.
pub(crate) async fn follow(group: Arc<Group>, route: Arc<Route>, peers: Arc<Peers>) {
    let mut metrics = group.raft().server_metrics();
    let mut disk = OwnDisk::new();
    let mut tenure = Tenure::new(0);
    loop {
        let seen = metrics.borrow_watched().clone();
        let elected = leader(&seen);
        if elected == Leader::Local {
            tenure
                .review(&group, &peers, seen.vote.leader_id().term)
                .await;
        }

        // A leader that cannot commit counts as none, so that requests do not wait for it.
        let has_lost_majority = elected == Leader::Local && has_lost_majority(group.raft());
        let hangs = elected == Leader::Local && disk.hangs(&group);
        let has_resigned = elected == Leader::Local && tenure.has_resigned();
        let effective = if has_lost_majority || hangs || has_resigned {
            Leader::Unknown
        } else {
            elected
        };

        if hangs && disk.is_to_flee() {
            group.leadership().note_hang();
            start_transfer(&group).await;
        }

        if group.id() == millrace_model::GroupId::CATALOG {
            let membership = seen.membership_config.membership();
            let members = membership
                .nodes()
                .map(|(node, member)| (*node, member.clone()));
            note_members(&peers, members.collect());
        }

        if group.leadership().set(effective) {
            route.refresh();
            tracing::info!(
                group = %group.id(), leader = %effective, term = seen.vote.leader_id().term,
                "leadership"
            );
            group.view().waiters.wake_all();
        }

        let is_open = if elected == Leader::Local {
            let changed = tokio::time::timeout_at(
                millrace_transport::next_tick(POLL_INTERVAL),
                metrics.changed(),
            )
            .await;
            !matches!(changed, Ok(Err(_)))
        } else {
            // A follower's metrics also change with each append, which is no news here.
            let is_open = metrics
                .wait_until(|current| differs(current, &seen))
                .await
                .is_ok();
            disk = OwnDisk::new();
            is_open
        };
        if !is_open {
            return;
        }
    }
}

/// Whether the vote, the leader or the members have changed.
fn differs(now: &ServerMetrics, before: &ServerMetrics) -> bool {
    now.vote != before.vote
        || now.current_leader != before.current_leader
        || !Arc::ptr_eq(&now.membership_config, &before.membership_config)
}

/// Whether the leader has lost its majority. Openraft keeps a partitioned leader in that role.
fn has_lost_majority(raft: &Raft) -> bool {
    let answered = raft.metrics().borrow_watched().last_quorum_acked;
    answered.is_some_and(|answered| answered.elapsed() > MAJORITY_LOST_AFTER)
}

/// Detects a hanging disk from the last index that this node has synced, the time since which it
/// has been stuck, and the time of the last handover attempt.
struct OwnDisk {
    synced: Option<u64>,
    since: Instant,
    /// When no follower was last ahead of it, or it last made progress.
    level_at: Instant,
    fled: Option<Instant>,
}

impl OwnDisk {
    fn new() -> Self {
        Self {
            synced: None,
            since: Instant::now(),
            level_at: Instant::now(),
            fled: None,
        }
    }

    /// Whether no pending entry has been synced for too long. This node must lead the group.
    fn hangs(&mut self, group: &Group) -> bool {
        let metrics = group.raft().metrics().borrow_watched().clone();
        let replication = metrics.replication.as_ref();
        let own = replication.and_then(|replication| replication.get(&metrics.id));
        let synced = own.and_then(|own| own.as_ref()).map(|own| own.index);
        if synced != self.synced || synced == metrics.last_log_index {
            self.synced = synced;
            self.since = Instant::now();
            self.level_at = self.since;
            self.fled = None;
        }

        let mut matched = replication.into_iter().flat_map(BTreeMap::values).flatten();
        if matched.all(|entry| Some(entry.index) <= synced) {
            self.level_at = Instant::now();
        }

        let trailing_for = self.level_at.elapsed();
        let is_trailing = trailing_for > DISK_HANGS_AFTER
            && trailing_for > DISK_HANGS_AFTER + group.fastest_sync();
        is_trailing || self.fled.is_some() || self.since.elapsed() > ALL_DISKS_HANG_AFTER
    }

    /// Whether to hand over now: immediately at first, then periodically until a node takes over.
    fn is_to_flee(&mut self) -> bool {
        let is_time = self
            .fled
            .is_none_or(|fled| fled.elapsed() > DISK_HANGS_AFTER);
        if is_time {
            self.fled = Some(Instant::now());
        }
        is_time
    }
}

/// Starts a transfer to the best voter, and does not wait for the result.
async fn start_transfer(group: &Arc<Group>) {
    let Some(to) = members::successor(group) else {
        return;
    };
    tracing::warn!(group = %group.id(), to, "disk syncs are stalled: transferring leadership");
    if let Err(fatal) = group.raft().trigger().transfer_leader(to).await {
        tracing::warn!(group = %group.id(), %fatal, "leadership transfer failed");
    }
}

/// Connects to all members at once: an election that had to wait for connections would be lost.
fn note_members(peers: &Peers, members: BTreeMap<u64, Member>) {
    if members.is_empty() || *peers.membership.members.get() == members {
        return;
    }
    peers.keep(&members);
    peers.records.set_members(&members);
    for (node, member) in &members {
        if *node != peers.membership.own.node {
            peers.to(*node, member);
        }
    }
    peers.membership.members.set(members);
}
