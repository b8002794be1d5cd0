//! This node's identity and cluster id.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering};

use millrace_model::{Fault, FormatVersion};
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
