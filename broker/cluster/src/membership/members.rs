//! The current members of the cluster, as known to this node.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use arc_swap::ArcSwap;
use parking_lot::Mutex;

use crate::raft::types::Member;

/// The members of the cluster, as known to this node.
#[derive(Default)]
pub(crate) struct Members {
    members: ArcSwap<BTreeMap<u64, Member>>,
    /// Set when the leader reports that this node was removed.
    removed: AtomicBool,
    doubt: Mutex<Option<UnconfirmedLeader>>,
}

/// Why a follower cannot rely on the leader of group 0, although Raft names one.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum UnconfirmedLeader {
    /// No leader has confirmed this node's membership since it restarted.
    Unconfirmed,
    /// This leader reports that it has lost its majority. It still sends heartbeats.
    NoMajority(u64),
}

impl Members {
    /// The members.
    pub(crate) fn get(&self) -> Arc<BTreeMap<u64, Member>> {
        self.members.load_full()
    }

    pub(crate) fn set(&self, members: BTreeMap<u64, Member>) {
        self.members.store(Arc::new(members));
    }

    pub(crate) fn doubt(&self) -> Option<UnconfirmedLeader> {
        *self.doubt.lock()
    }

    pub(crate) fn set_doubt(&self, doubt: Option<UnconfirmedLeader>) {
        *self.doubt.lock() = doubt;
    }

    /// Whether this node was removed.
    pub(crate) fn is_removed(&self) -> bool {
        self.removed.load(Ordering::Relaxed)
    }

    /// Records whether this node was removed. Returns whether that changed.
    pub(crate) fn set_removed(&self, is_removed: bool) -> bool {
        self.removed.swap(is_removed, Ordering::Relaxed) != is_removed
    }
}
