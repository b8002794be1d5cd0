//! This node's identity and cluster id.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use arc_swap::ArcSwap;
use millrace_model::admin::health::Divergence;
use millrace_model::{Fault, FormatVersion, GroupId};
use parking_lot::Mutex;
use tokio::sync::watch;

use crate::membership::identity::{Identity, IdentityFile};
use crate::platform;
use crate::raft::types::{ClusterId, Incarnation, Member};

/// This node's identity and the cluster that it belongs to.
pub(crate) struct OwnIdentity {
    pub(crate) node: u64,
    pub(crate) incarnation: Incarnation,
    /// How many data groups the cluster is created with.
    pub(crate) data_groups: u32,
    /// Locked during writes, which can last as long as a disk stall.
    pub(super) identity: Mutex<IdentityFile>,
    /// The newest format recorded in the identity file.
    recorded: Mutex<FormatVersion>,
    cluster: watch::Sender<Option<ClusterId>>,
    is_rolled_back: AtomicBool,
    divergences: ArcSwap<BTreeMap<GroupId, Divergence>>,
}

impl OwnIdentity {
    pub(super) fn new(identity: IdentityFile) -> Self {
        let who = identity.get();
        Self {
            node: who.node,
            incarnation: who.incarnation,
            data_groups: who.data_groups,
            cluster: watch::Sender::new(who.cluster),
            is_rolled_back: who.is_rolled_back.into(),
            divergences: ArcSwap::from_pointee(who.divergences.clone()),
            recorded: Mutex::new(identity.recorded()),
            identity: Mutex::new(identity),
        }
    }

    /// The newest format that this node's data may have.
    pub(super) fn recorded(&self) -> FormatVersion {
        *self.recorded.lock()
    }

    /// Records durably that data in this format may arrive.
    pub(super) fn record(&self, version: FormatVersion) -> Result<(), Fault> {
        if version <= self.recorded() {
            return Ok(());
        }
        self.write_down(|identity| identity.record(version))
    }

    /// Changes the identity; other requests on this thread are served by another thread meanwhile.
    fn write_down(
        &self,
        change: impl FnOnce(&mut IdentityFile) -> Result<(), Fault>,
    ) -> Result<(), Fault> {
        let recorded = platform::waiting(|| {
            let mut identity = self.identity.lock();
            change(&mut identity).map(|()| identity.recorded())
        })?;
        let mut known = self.recorded.lock();
        *known = recorded.max(*known);
        Ok(())
    }

    /// Watches the cluster that the node belongs to, once there is one.
    pub(crate) fn cluster(&self) -> watch::Receiver<Option<ClusterId>> {
        self.cluster.subscribe()
    }

    /// The cluster that the node belongs to now.
    pub(crate) fn cluster_now(&self) -> Option<ClusterId> {
        *self.cluster.borrow()
    }

    /// The initial members, if this node is one of them.
    pub(crate) fn founders(&self) -> BTreeMap<u64, Member> {
        self.identity.lock().get().founders.clone()
    }

    /// Whether the node has forgotten entries and votes, and so must stay out of its groups.
    pub(crate) fn is_rolled_back(&self) -> bool {
        self.is_rolled_back.load(Ordering::Relaxed)
    }

    /// Takes effect at once, even if the write fails.
    pub(crate) fn set_rolled_back(&self) -> Result<(), Fault> {
        self.is_rolled_back.store(true, Ordering::Relaxed);
        self.update(|identity| identity.is_rolled_back = true)
    }

    /// The replicas that differ from others of their groups.
    pub(crate) fn divergences(&self) -> Arc<BTreeMap<GroupId, Divergence>> {
        self.divergences.load_full()
    }

    pub(crate) fn divergence(&self, group: GroupId) -> Option<Divergence> {
        self.divergences.load().get(&group).copied()
    }

    /// Whether the replica of `group` has applied entries that its leader does not have.
    pub(crate) fn has_conflict(&self, group: GroupId) -> bool {
        matches!(self.divergence(group), Some(Divergence::Conflict(_)))
    }

    /// Whether the replica of `group` must keep its data until an operator decides.
    pub(crate) fn is_set_apart(&self, group: GroupId) -> bool {
        self.divergence(group).is_some_and(Divergence::is_set_apart)
    }

    /// Whether this node's data is fit for leading `group`, which also takes the right catalog.
    pub(crate) fn may_stand(&self, group: GroupId) -> bool {
        !self.is_rolled_back() && !self.is_set_apart(group) && !self.is_set_apart(GroupId::CATALOG)
    }

    /// Whether this node's log is fit for leading `group`, even if its rows are not.
    pub(crate) fn has_sound_log(&self, group: GroupId) -> bool {
        !self.is_rolled_back() && !self.has_conflict(group) && !self.has_conflict(GroupId::CATALOG)
    }

    /// Records how a replica differs, and returns whether that is news. A conflict is final, and
    /// only an agreement clears an outvoted replica. Takes effect at once, even if the write fails.
    pub(crate) fn set_divergence(
        &self,
        group: GroupId,
        divergence: Option<Divergence>,
    ) -> Result<bool, Fault> {
        use Divergence::{Conflict, Disputed, Outvoted};
        let is_news = |known: Option<&Divergence>| {
            !matches!(
                (known, divergence),
                (None, None)
                    | (Some(Conflict(_)), _)
                    | (Some(Outvoted(_)), Some(Outvoted(_) | Disputed(_)))
                    | (Some(Disputed(_)), Some(Disputed(_)))
            )
        };

        let before = self.divergences.rcu(|known| {
            let mut changed = BTreeMap::clone(known);
            if is_news(known.get(&group)) {
                changed.remove(&group);
                changed.extend(divergence.map(|divergence| (group, divergence)));
            }
            changed
        });
        if !is_news(before.get(&group)) {
            return Ok(false);
        }

        self.update(|identity| identity.divergences.clone_from(&self.divergences()))?;
        Ok(true)
    }

    /// A copy of the stored identity.
    pub(crate) fn stored(&self) -> Identity {
        self.identity.lock().get().clone()
    }

    /// Changes the identity durably.
    pub(crate) fn update(&self, change: impl FnOnce(&mut Identity)) -> Result<(), Fault> {
        self.write_down(|identity| identity.update(change))
    }

    pub(super) fn join(
        &self,
        cluster: ClusterId,
        founders: BTreeMap<u64, Member>,
    ) -> Result<(), Fault> {
        self.write_down(|identity| identity.join(cluster, founders))?;
        self.cluster.send_replace(Some(cluster));
        Ok(())
    }
}
