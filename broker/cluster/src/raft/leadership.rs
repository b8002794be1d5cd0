//! The leader of a group, as known to this node.

use std::fmt;
use std::sync::atomic::{AtomicU64, Ordering};

use millrace_model::Unavailable;
use openraft::async_runtime::WatchReceiver as _;
use parking_lot::Mutex;
use tokio::sync::watch;
use tokio::time::Instant;

use crate::raft::state_machine::Raft;
use crate::raft::types::TypeConfig;

/// The leader of a group.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Leader {
    /// This node, as the only voter. Its applied state is always current.
    SoleVoter,
    /// This node.
    Local,
    /// Another node.
    At(u64),
    /// No leader is known.
    Unknown,
}

impl fmt::Display for Leader {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::SoleVoter | Self::Local => f.write_str("this node"),
            Self::At(node) => write!(f, "node {node}"),
            Self::Unknown => f.write_str("none"),
        }
    }
}

/// The current leader of a group, which can be watched.
#[derive(Debug)]
pub(crate) struct Leadership {
    watched: watch::Sender<Leader>,
    /// The same leader as a number, so that every request can read it without a lock.
    now: AtomicU64,
    /// The number of disk stalls seen while this node led.
    hangs: AtomicU64,
    office: Mutex<Office>,
}

/// The inputs from which the leader follows.
#[derive(Debug)]
struct Office {
    elected: Leader,
    /// A replica that applies no entries cannot serve as the leader, even if it is elected.
    is_suspended: bool,
}

/// Sentinel values of [`Leader`]. All other values are node numbers, which are far smaller.
const UNKNOWN: u64 = 0;
const ALONE: u64 = u64::MAX;
const HERE: u64 = u64::MAX - 1;

impl Leader {
    /// The node to send requests to; `None` for this node.
    ///
    /// # Errors
    /// [`Unavailable::NoQuorum`] when no leader is known.
    pub(crate) fn place(self) -> Result<Option<u64>, Unavailable> {
        match self {
            Self::SoleVoter | Self::Local => Ok(None),
            Self::At(node) => Ok(Some(node)),
            Self::Unknown => Err(Unavailable::NoQuorum),
        }
    }

    /// The leader's node number. `own` is the number of this node.
    pub(crate) fn node(self, own: u64) -> Option<u64> {
        match self {
            Self::SoleVoter | Self::Local => Some(own),
            Self::At(node) => Some(node),
            Self::Unknown => None,
        }
    }

    fn number(self) -> u64 {
        match self {
            Self::Unknown => UNKNOWN,
            Self::SoleVoter => ALONE,
            Self::Local => HERE,
            Self::At(node) => node,
        }
    }

    fn of(number: u64) -> Self {
        match number {
            UNKNOWN => Self::Unknown,
            ALONE => Self::SoleVoter,
            HERE => Self::Local,
            node => Self::At(node),
        }
    }
}

pub(crate) type ServerMetrics = openraft::metrics::RaftServerMetrics<TypeConfig>;

/// The leader, as openraft knows it.
pub(crate) fn leader(metrics: &ServerMetrics) -> Leader {
    match metrics.current_leader {
        None => Leader::Unknown,
        Some(leader) if leader != metrics.id => Leader::At(leader),
        Some(_) => {
            let membership = metrics.membership_config.membership();
            let is_alone = membership.voter_ids().all(|voter| voter == metrics.id);
            if is_alone {
                Leader::SoleVoter
            } else {
                Leader::Local
            }
        }
    }
}

impl Leadership {
    /// Starts with the current leader of `raft`.
    pub(crate) fn of(raft: &Raft) -> Self {
        let metrics = raft.server_metrics();
        Self::new(leader(&metrics.borrow_watched()))
    }

    pub(crate) fn new(now: Leader) -> Self {
        Self {
            watched: watch::Sender::new(now),
            now: AtomicU64::new(now.number()),
            hangs: AtomicU64::new(0),
            office: Mutex::new(Office {
                elected: now,
                is_suspended: false,
            }),
        }
    }

    /// The current leader.
    pub(crate) fn leader(&self) -> Leader {
        Leader::of(self.now.load(Ordering::Acquire))
    }

    /// The number of disk stalls seen while this node led. A batch that was in flight when this
    /// count rose gets no result until the disk recovers.
    pub(crate) fn hangs(&self) -> u64 {
        self.hangs.load(Ordering::Relaxed)
    }

    /// Records a disk stall while this node leads.
    pub(crate) fn note_hang(&self) {
        self.hangs.fetch_add(1, Ordering::Relaxed);
    }

    /// Sets the leader. Returns whether it changed.
    pub(crate) fn set(&self, leader: Leader) -> bool {
        let mut office = self.office.lock();
        office.elected = leader;
        self.publish(&office)
    }

    /// Sets whether the local replica is suspended. Returns whether the leader changed.
    pub(crate) fn set_suspended(&self, is_suspended: bool) -> bool {
        let mut office = self.office.lock();
        office.is_suspended = is_suspended;
        self.publish(&office)
    }

    fn publish(&self, office: &Office) -> bool {
        let leader = match office.elected {
            Leader::Local | Leader::SoleVoter if office.is_suspended => Leader::Unknown,
            elected => elected,
        };
        self.now.store(leader.number(), Ordering::Release);
        self.watched.send_if_modified(|before| {
            let changed = *before != leader;
            *before = leader;
            changed
        })
    }

    pub(crate) fn subscribe(&self) -> watch::Receiver<Leader> {
        self.watched.subscribe()
    }

    /// Whether this node leads.
    pub(crate) fn is_leader(&self) -> bool {
        matches!(self.leader(), Leader::Local | Leader::SoleVoter)
    }

    /// Waits until the leader differs from `before`, or until `deadline`.
    pub(crate) async fn change(&self, before: Leader, deadline: Instant) {
        let mut leader = self.watched.subscribe();
        let changed = leader.wait_for(|leader| *leader != before);
        let _ = tokio::time::timeout_at(deadline, changed).await;
    }
}
