//! What happens when another node leads a group: those who wait here are woken, a new leader goes
//! on with what the former has begun, and a leader that can answer nobody hands over.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use openraft::Instant as _;
use openraft::async_runtime::WatchReceiver as _;
use tokio::time::Instant;

use crate::group::Group;
use crate::group::members;
use crate::peer::peers::Peers;
use crate::raft::leadership::{Leader, leader};
use crate::raft::state_machine::Raft;
use crate::raft::types::Member;
use crate::routing::route::Route;

/// A leader that no majority has answered for this long refuses requests at once, until a majority
/// answers again. The others stand for election at about the same time.
const FORSAKEN_AFTER: Duration = Duration::from_millis(1500);

/// A leader hands over if its own disk has synced no pending entry for this long. It could answer
/// no request, yet its heartbeats would keep the others from electing a new leader.
const DISK_HANGS_AFTER: Duration = Duration::from_secs(1);

/// How often a leader checks whether it has lost its majority, or its disk hangs.
const LOOK_EVERY: Duration = Duration::from_millis(100);

/// Keeps the group's leadership up to date, wakes those who wait here when it has gone elsewhere,
/// and lets the members of group 0 be known to all connections, for as long as the group lives.
pub(crate) async fn follow(group: Arc<Group>, route: Arc<Route>, peers: Arc<Peers>) {
    let mut metrics = group.raft().server_metrics();
    let mut disk = OwnDisk::new();
    loop {
        let seen = metrics.borrow_watched().clone();
        let elected = leader(&seen);
        let is_forsaken = elected == Leader::Here && is_forsaken(group.raft());
        let hangs = elected == Leader::Here && disk.hangs(group.raft());
        let now = if is_forsaken || hangs {
            Leader::Unknown
        } else {
            elected
        };
        if hangs && disk.is_to_flee() {
            group.leadership().note_hang();
            flee(&group).await;
        }
        if group.id() == millrace_model::GroupId::CATALOG {
            let membership = seen.membership_config.membership();
            let members = membership
                .nodes()
                .map(|(node, member)| (*node, member.clone()));
            note_members(&peers, members.collect());
        }
        if group.leadership().set(now) {
            route.refresh();
            tracing::info!(group = %group.id(), leader = %now, term = seen.vote.leader_id().term, "leadership");
            group.view().waiters.wake_all();
            if matches!(now, Leader::Here | Leader::Alone) {
                members::take_over(&group);
                let membership = &peers.membership;
                members::correct_address(
                    &group,
                    membership.founding.list.get(&membership.own.node),
                );
            }
        }
        let is_open = if elected == Leader::Here {
            let changed = tokio::time::timeout_at(
                millrace_transport::next_tick(LOOK_EVERY),
                metrics.changed(),
            )
            .await;
            !matches!(changed, Ok(Err(_)))
        } else {
            let is_open = metrics.changed().await.is_ok();
            disk = OwnDisk::new();
            is_open
        };
        if !is_open {
            return;
        }
    }
}

/// Openraft's leaders lead until they hear of a newer term, which one that is cut off never does.
fn is_forsaken(raft: &Raft) -> bool {
    let answered = raft.metrics().borrow_watched().last_quorum_acked;
    answered.is_some_and(|answered| answered.elapsed() > FORSAKEN_AFTER)
}

/// Detects a hanging disk: the last index of the group that this node has synced, since when that
/// index has been stuck, and when the last handover was tried.
struct OwnDisk {
    synced: Option<u64>,
    since: Instant,
    fled: Option<Instant>,
}

impl OwnDisk {
    fn new() -> Self {
        Self {
            synced: None,
            since: Instant::now(),
            fled: None,
        }
    }

    /// Whether it has synced nothing for too long, of a group that this node leads.
    fn hangs(&mut self, raft: &Raft) -> bool {
        let metrics = raft.metrics().borrow_watched().clone();
        let replication = metrics.replication.as_ref();
        let own = replication.and_then(|replication| replication.get(&metrics.id));
        let synced = own.and_then(|own| own.as_ref()).map(|own| own.index);
        if synced != self.synced || synced == metrics.last_log_index {
            self.synced = synced;
            self.since = Instant::now();
            self.fled = None;
        }
        self.since.elapsed() > DISK_HANGS_AFTER
    }

    /// Whether to hand over now: at once, and again when nobody has taken over.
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

/// Starts a transfer to the voter with the longest log, and does not wait for the result.
async fn flee(group: &Arc<Group>) {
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
    for (node, member) in &members {
        if *node != peers.membership.own.node {
            peers.to(*node, member);
        }
    }
    peers.membership.members.set(members);
}
