//! Decides when a leader that commits nothing gives up its group.
//!
//! Its heartbeats keep the followers that still get them from voting for another node. A transfer
//! of the leadership ends them for good, even if its target cannot take over.

use std::time::Duration;

use openraft::async_runtime::WatchReceiver as _;
use openraft::{Instant as _, RaftMetrics};
use tokio::time::Instant;

use crate::group::{Group, members};
use crate::peer::peers::Peers;
use crate::raft::types::TypeConfig;

/// How long a leader waits for its majority to return.
const MINORITY_MAX: Duration = Duration::from_secs(3);

/// How long entries may wait while the connections that carry them keep breaking.
const STALL_MAX: Duration = Duration::from_secs(4);

/// The same while those connections work. A large entry on a slow link then takes its time, and
/// would take as long under another leader.
const SLOW_STALL_MAX: Duration = Duration::from_secs(30);

/// A follower may have to sync its vote and then the entries, each after the sync before it.
const SYNCS_PER_APPEND: u32 = 4;

/// Watches the progress of one term in which this node leads.
pub(super) struct Tenure {
    term: u64,
    began_at: Instant,
    /// The last entry that a majority has, and since when later ones have been waiting.
    replicated: (Option<u64>, Instant),
    has_resigned: bool,
}

impl Tenure {
    pub(super) fn new(term: u64) -> Self {
        let now = Instant::now();
        Self {
            term,
            began_at: now,
            replicated: (None, now),
            has_resigned: false,
        }
    }

    /// Whether this node has given up the group, although Raft may still name it as the leader.
    pub(super) fn has_resigned(&self) -> bool {
        self.has_resigned
    }

    /// Resigns if this node commits nothing, and keeps others from doing better. It must lead
    /// the group in `term`.
    pub(super) async fn review(&mut self, group: &Group, peers: &Peers, term: u64) {
        if term != self.term {
            *self = Self::new(term);
        }
        if self.has_resigned {
            return;
        }
        let (unheard_for, stalled_for) = self.measure(&group.raft().metrics().borrow_watched());
        if unheard_for < MINORITY_MAX && stalled_for < STALL_MAX {
            return;
        }

        let own = *group.raft().node_id();
        let mut followers = group.voters();
        followers.retain(|voter| *voter != own && group.is_reachable(*voter));
        let Some(to) = members::successor(group).or(followers.first().copied()) else {
            return;
        };

        let disk_time = SYNCS_PER_APPEND * group.slowest_sync();
        let reason = if unheard_for >= MINORITY_MAX + disk_time {
            "only a minority responds"
        } else if others_could_do_better(
            group,
            peers,
            followers,
            stalled_for.saturating_sub(disk_time),
        ) {
            group.records.note_resignation(own, Instant::now());
            "entries do not reach a majority"
        } else {
            return;
        };

        tracing::warn!(group = %group.id(), to, reason, "giving up the leadership");
        self.has_resigned = true;
        group.election_pause.abstain();
        if let Err(fatal) = group.raft().trigger().transfer_leader(to).await {
            tracing::warn!(group = %group.id(), %fatal, "leadership transfer failed");
        }
    }

    /// Returns for how long no majority has responded, and for how long one that responds has
    /// taken no waiting entry.
    fn measure(&mut self, metrics: &RaftMetrics<TypeConfig>) -> (Duration, Duration) {
        let unheard_for = match metrics.last_quorum_acked {
            Some(at) => at.elapsed(),
            None => self.began_at.elapsed(),
        };

        let replicated = replicated_index(metrics);
        let is_waiting = replicated == self.replicated.0 && replicated < metrics.last_log_index;
        if !is_waiting || unheard_for >= MINORITY_MAX {
            self.replicated = (replicated, Instant::now());
        }
        (unheard_for, self.replicated.1.elapsed())
    }
}

/// The last entry that a majority has. Unlike the commit index, it also rises during a catch-up.
fn replicated_index(metrics: &RaftMetrics<TypeConfig>) -> Option<u64> {
    let replication = metrics.replication.as_ref()?;
    let matched = |voter| Some(replication.get(voter)?.as_ref()?.index);

    // During a change of the voters, the old and the new ones each need a majority.
    let voter_sets = metrics.membership_config.membership().get_joint_config();
    let of_each_set = voter_sets.iter().map(|voters| {
        let mut indexes = Vec::from_iter(voters.iter().map(matched));
        indexes.sort_unstable();
        *indexes.get(indexes.len().saturating_sub(1) / 2)?
    });
    of_each_set.min()?
}

/// Whether the stall is this node's fault, and its responding `followers` could serve without it.
fn others_could_do_better(
    group: &Group,
    peers: &Peers,
    mut followers: Vec<u64>,
    stalled_for: Duration,
) -> bool {
    if stalled_for < STALL_MAX {
        return false;
    }

    let is_breaking = |node: &u64| peers.member(*node).is_some_and(|links| links.is_breaking());
    if !followers.iter().any(is_breaking) {
        if stalled_for < SLOW_STALL_MAX {
            return false;
        }
        // A new leader would only start a snapshot all over again.
        followers.retain(|follower| members::has_caught_up(group, *follower));
    }
    members::led_health(group).could_serve_alone(group.id(), &followers)
}
