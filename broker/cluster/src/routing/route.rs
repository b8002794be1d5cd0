//! The route from this node to a group, with or without a local replica.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use arc_swap::ArcSwapOption;
use millrace_model::observe::board::StatsRegistry;
use millrace_model::ports::{GroupStatus, MemberStatus};
use millrace_model::{Fault, GroupId, Revision};
use parking_lot::Mutex;
use tokio::sync::watch;
use tokio::time::Instant;

use crate::group::Group;
use crate::raft::apply::View;
use crate::raft::bad_entry::BadEntry;
use crate::raft::leadership::{Leader, Leadership};
use crate::routing::forward::placement::Claim;

/// The state of one group that outlives its replicas on this node.
pub(crate) struct Route {
    id: GroupId,
    replica: ArcSwapOption<Group>,
    /// The other nodes that claim to lead the group.
    claims: Mutex<BTreeMap<u64, Claim>>,
    leadership: Leadership,
    /// The state of the local replica; empty without one.
    pub(crate) view: Arc<View>,
    /// The newest catalog revision that any replica is known to have applied.
    pub(crate) adopted: watch::Sender<Revision>,
    /// A copy of the leader's statistics, while this node has no current replica.
    pub(crate) mirror: ArcSwapOption<StatsRegistry>,
    /// Until when a backup has paused the deliveries to other groups.
    pub(crate) relays_paused: watch::Sender<Option<Instant>>,
    /// Each open snapshot for a backup holds a clone, which delays the deletion of the replica.
    pub(crate) readers: Arc<()>,
    /// The last count of the group's bytes, and when it expires.
    pub(crate) size: Mutex<Option<(u64, Instant)>>,
}

impl Route {
    pub(crate) fn new(id: GroupId, view: View) -> Self {
        Self {
            id,
            replica: ArcSwapOption::empty(),
            claims: Mutex::default(),
            leadership: Leadership::new(Leader::Unknown),
            view: Arc::new(view),
            adopted: watch::Sender::default(),
            mirror: ArcSwapOption::empty(),
            relays_paused: watch::Sender::default(),
            readers: Arc::default(),
            size: Mutex::default(),
        }
    }

    pub(crate) fn id(&self) -> GroupId {
        self.id
    }

    pub(crate) fn replica(&self) -> Option<Arc<Group>> {
        self.replica.load_full()
    }

    pub(crate) fn set_replica(&self, replica: Option<Arc<Group>>) {
        self.replica.store(replica);
        self.refresh();
    }

    /// The node to send requests to. Only a hint: a node that does not lead refuses them.
    pub(crate) fn leader(&self) -> Leader {
        self.leadership.leader()
    }

    pub(crate) fn leadership(&self) -> &Leadership {
        &self.leadership
    }

    /// Records whether `node` claims to lead the group.
    pub(crate) fn set_claim(&self, node: u64, claim: Option<Claim>) {
        if let Some(claim) = claim {
            self.note_adopted(claim.revision);
            self.claims.lock().insert(node, claim);
        } else if self.claims.lock().remove(&node).is_none() {
            return;
        }
        self.refresh();
    }

    /// The status that the remote leader of the newest term has sent.
    pub(crate) fn claimed(&self) -> Option<GroupStatus> {
        newest(&self.claims.lock()).map(|(_, claim)| claim.status.clone())
    }

    /// Bytes of events that the group's topics retain.
    pub(crate) fn kept_bytes(&self) -> u64 {
        let local = self.view.kept_bytes.load(Ordering::Relaxed);
        newest(&self.claims.lock()).map_or(local, |(_, claim)| claim.kept_bytes)
    }

    /// Recomputes the leader. A claim takes precedence over a local follower, which gets no updates
    /// once it is removed.
    pub(crate) fn refresh(&self) {
        let claims = self.claims.lock();
        let local = self
            .replica()
            .map_or(Leader::Unknown, |replica| replica.leader());
        self.leadership.set(match (local, newest(&claims)) {
            (Leader::At(_) | Leader::Unknown, Some((node, _))) => Leader::At(*node),
            _ => local,
        });
    }

    /// Raises the adopted revision to `revision`, and wakes its watchers if that is newer.
    pub(crate) fn note_adopted(&self, revision: Revision) {
        self.adopted.send_if_modified(|adopted| {
            let is_newer = revision > *adopted;
            if is_newer {
                *adopted = revision;
            }
            is_newer
        });
    }

    /// Waits up to `patience` for the group to adopt `revision`.
    pub(crate) async fn stands_at(&self, revision: Revision, patience: Duration) {
        let mut adopted = self.adopted.subscribe();
        let _ =
            tokio::time::timeout(patience, adopted.wait_for(|adopted| *adopted >= revision)).await;
    }

    /// The statistics of the group's queues and topics.
    pub(crate) fn stats(&self) -> Arc<StatsRegistry> {
        self.mirror
            .load_full()
            .unwrap_or_else(|| Arc::clone(&self.view.stats))
    }

    /// The status from local knowledge. `applied` is 0 without a replica.
    pub(crate) fn status(&self) -> GroupStatus {
        let local = self.replica().map(|replica| replica.status());
        if !self.leadership.is_leader()
            && let Some(claimed) = self.claimed()
        {
            let applied = local.map_or(0, |status| status.applied);
            return GroupStatus { applied, ..claimed };
        }
        local.unwrap_or_else(|| self.leaderless())
    }

    /// The entry at which the local replica has halted.
    pub(crate) fn bad_entry(&self) -> Option<&BadEntry> {
        self.view.bad_entry.get()
    }

    /// The index of the bad entry, unless another node is known to serve the group.
    pub(crate) fn halted_at(&self) -> Option<u64> {
        let entry = self.bad_entry()?;
        let is_led_elsewhere = matches!(self.leader(), Leader::At(_));
        (!is_led_elsewhere).then_some(entry.index)
    }

    /// Ignores the errors of a halted data group, since the node continues without it.
    pub(crate) fn unless_halted(&self, result: Result<(), Fault>) -> Result<(), Fault> {
        match self.bad_entry() {
            None => result,
            Some(entry) if self.id == GroupId::CATALOG => Err(entry.clone().into()),
            Some(_) => Ok(()),
        }
    }

    /// Why the local replica has failed, if it has.
    pub(crate) async fn failure(&self) -> Option<Fault> {
        let group = self.replica()?;
        let fault = self.unless_halted(Err(group.failure().await?)).err()?;
        // Ignore a deliberate shutdown, which removes the replica from the route first.
        Arc::ptr_eq(&self.replica()?, &group).then_some(fault)
    }

    fn leaderless(&self) -> GroupStatus {
        let catalog = self.view.catalog.load();
        let nodes = catalog.layout.replicas.get(&self.id).into_iter().flatten();
        let member = |node: &u64| MemberStatus {
            node: *node,
            state: "follower".to_owned(),
            match_index: None,
            reachable: None,
        };
        GroupStatus {
            id: self.id,
            leader: None,
            term: 0,
            applied: 0,
            members: nodes.map(member).collect(),
        }
    }
}

fn newest(claims: &BTreeMap<u64, Claim>) -> Option<(&u64, &Claim)> {
    claims.iter().max_by_key(|(_, claim)| claim.status.term)
}
