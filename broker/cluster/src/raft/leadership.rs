//! Who leads a group, as this node knows it.

use std::fmt;
use std::sync::atomic::{AtomicU64, Ordering};

use millrace_model::Unavailable;
use openraft::async_runtime::WatchReceiver as _;
use tokio::sync::watch;
use tokio::time::Instant;

use crate::raft::state_machine::Raft;
use crate::raft::types::TypeConfig;

/// Who leads a group.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Leader {
    /// This node, and it is the only one with a vote: what is applied here is all there is.
    Alone,
    /// This node.
    Here,
    /// Another one.
    At(u64),
    /// No leader is known.
    Unknown,
}

impl fmt::Display for Leader {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Alone | Self::Here => f.write_str("this node"),
            Self::At(node) => write!(f, "node {node}"),
            Self::Unknown => f.write_str("none"),
        }
    }
}

/// Who leads a group, to be watched.
#[derive(Debug)]
pub(crate) struct Leadership {
    watched: watch::Sender<Leader>,
    /// The same as a number: every request looks at it, and takes no lock for that.
    now: AtomicU64,
    /// How often this node's disk was seen to hang while it led.
    hangs: AtomicU64,
}

/// Numbers that stand for leaders; all others are those of nodes, which are far smaller.
const UNKNOWN: u64 = 0;
const ALONE: u64 = u64::MAX;
const HERE: u64 = u64::MAX - 1;

impl Leader {
    /// The node to ask; `None` when it is this one.
    ///
    /// # Errors
    /// [`Unavailable::NoQuorum`] when nobody is known to lead.
    pub(crate) fn place(self) -> Result<Option<u64>, Unavailable> {
        match self {
            Self::Alone | Self::Here => Ok(None),
            Self::At(node) => Ok(Some(node)),
            Self::Unknown => Err(Unavailable::NoQuorum),
        }
    }

    /// The number of the node that leads, as node `own` knows it.
    pub(crate) fn node(self, own: u64) -> Option<u64> {
        match self {
            Self::Alone | Self::Here => Some(own),
            Self::At(node) => Some(node),
            Self::Unknown => None,
        }
    }

    fn number(self) -> u64 {
        match self {
            Self::Unknown => UNKNOWN,
            Self::Alone => ALONE,
            Self::Here => HERE,
            Self::At(node) => node,
        }
    }

    fn of(number: u64) -> Self {
        match number {
            UNKNOWN => Self::Unknown,
            ALONE => Self::Alone,
            HERE => Self::Here,
            node => Self::At(node),
        }
    }
}

type ServerMetrics = openraft::metrics::RaftServerMetrics<TypeConfig>;

/// The leader, as openraft knows it.
pub(crate) fn leader(metrics: &ServerMetrics) -> Leader {
    match metrics.current_leader {
        None => Leader::Unknown,
        Some(leader) if leader != metrics.id => Leader::At(leader),
        Some(_) => {
            let membership = metrics.membership_config.membership();
            let is_alone = membership.voter_ids().all(|voter| voter == metrics.id);
            if is_alone {
                Leader::Alone
            } else {
                Leader::Here
            }
        }
    }
}

impl Leadership {
    /// As it is now.
    pub(crate) fn of(raft: &Raft) -> Self {
        let metrics = raft.server_metrics();
        Self::new(leader(&metrics.borrow_watched()))
    }

    pub(crate) fn new(now: Leader) -> Self {
        Self {
            watched: watch::Sender::new(now),
            now: AtomicU64::new(now.number()),
            hangs: AtomicU64::new(0),
        }
    }

    /// Who leads.
    pub(crate) fn leader(&self) -> Leader {
        Leader::of(self.now.load(Ordering::Acquire))
    }

    /// How often this node's disk was seen to hang while it led. A batch that was in flight when
    /// this count rose gets no answer until the disk recovers.
    pub(crate) fn hangs(&self) -> u64 {
        self.hangs.load(Ordering::Relaxed)
    }

    /// The disk of this node hangs while it leads.
    pub(crate) fn note_hang(&self) {
        self.hangs.fetch_add(1, Ordering::Relaxed);
    }

    /// Sets the leader. Returns whether it changed.
    pub(crate) fn set(&self, leader: Leader) -> bool {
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
    pub(crate) fn is_here(&self) -> bool {
        matches!(self.leader(), Leader::Here | Leader::Alone)
    }

    /// Ready when somebody else leads than `before`, or at `deadline`.
    pub(crate) async fn change(&self, before: Leader, deadline: Instant) {
        let mut leader = self.watched.subscribe();
        let changed = leader.wait_for(|leader| *leader != before);
        let _ = tokio::time::timeout_at(deadline, changed).await;
    }
}
