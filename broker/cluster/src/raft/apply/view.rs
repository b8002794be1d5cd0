//! The applied state of a group, for readers that do not take the applier's lock.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};

use arc_swap::ArcSwap;
use millrace_machine::{Departure, Outbox};
use millrace_model::admin::time_sync::TimeSync;
use millrace_model::observe::board::StatsRegistry;
use millrace_model::{Catalog, GroupId, Revision, Timestamp};
use parking_lot::Mutex;
use tokio::sync::{Notify, watch};
use tokio::time::Instant;

use crate::raft::bad_entry::BadEntry;
use crate::waiting::waiters::WaitersByQueue;

/// The state of a group that other tasks can read. The group's applier keeps it up to date.
#[derive(Debug)]
pub(crate) struct View {
    /// The node's receivers.
    pub(crate) waiters: Arc<WaitersByQueue>,
    /// The stats of the group's queues and topics.
    pub(crate) stats: Arc<StatsRegistry>,
    /// The catalog; only group 0 sets it.
    pub(crate) catalog: Arc<ArcSwap<Catalog>>,
    /// The catalog revision that the group has applied.
    pub(crate) revision: watch::Sender<Revision>,
    /// The group's time, as of the last applied entry, in ms since 1970.
    pub(crate) at: AtomicU64,
    /// How that time relates to real time.
    pub(crate) sync: Mutex<TimeSync>,
    /// The next time at which something is due; [`Timestamp::MAX`] if nothing is.
    pub(crate) due: watch::Sender<Timestamp>,
    /// When the ticker next checks `due`. Only an earlier time needs to wake it.
    pub(crate) ticker_at: AtomicU64,
    /// Index of the last applied entry.
    pub(crate) applied: AtomicU64,
    /// Bytes of bodies applied since the start.
    pub(crate) applied_bytes: watch::Sender<u64>,
    /// The deliveries that wait for other data groups.
    pub(crate) outboxes: watch::Sender<BTreeMap<GroupId, Outbox>>,
    /// The last sequence accepted from the outbox of each other data group.
    pub(crate) inboxes: watch::Sender<BTreeMap<GroupId, u64>>,
    /// The version of the layout; only group 0 sets it.
    pub(crate) layout: watch::Sender<u64>,
    /// The queues that are moving to another group.
    pub(crate) departures: watch::Sender<Vec<Departure>>,
    /// Queue entries that this node handed over to other groups, retries included.
    pub(crate) handed_over: AtomicU64,
    /// Deliveries that this node relayed to other groups, retries included.
    pub(crate) carried: AtomicU64,
    /// Deliveries from other groups that were dropped because their destination was deleted.
    pub(crate) dropped: AtomicU64,
    /// Bytes of events that topics retain.
    pub(crate) kept_bytes: AtomicU64,
    /// Bytes of the histories of queues.
    pub(crate) history_bytes: AtomicU64,
    /// The applied entries that have accepted or leased events.
    pub(crate) traffic: AtomicU64,
    /// Snapshots built here.
    pub(crate) built: Timed,
    /// Snapshots of other nodes installed here.
    pub(crate) installed: Timed,
    /// The entry at which the replica has halted.
    pub(crate) bad_entry: OnceLock<BadEntry>,
    /// Notified when `bad_entry` is set.
    pub(crate) halted: Notify,
    /// Whether the replica defers its entries, because of damaged rows.
    pub(crate) is_suspended: watch::Sender<bool>,
}

/// The count and total duration of an operation.
#[derive(Debug, Default)]
pub(crate) struct Timed {
    pub(crate) count: AtomicU64,
    pub(crate) nanos: AtomicU64,
}

impl Timed {
    pub(super) fn add(&self, began: Instant) {
        self.count.fetch_add(1, Ordering::Relaxed);
        let nanos = u64::try_from(began.elapsed().as_nanos()).unwrap_or(u64::MAX);
        self.nanos.fetch_add(nanos, Ordering::Relaxed);
    }
}

impl View {
    pub(super) fn halt(&self, entry: &BadEntry) {
        tracing::error!("{entry}");
        self.bad_entry.get_or_init(|| entry.clone());
        self.halted.notify_one();
    }

    /// The deliveries that wait for group `to`.
    pub(crate) fn outbox(&self, to: GroupId) -> Outbox {
        self.outboxes.borrow().get(&to).copied().unwrap_or_default()
    }

    /// A view with nothing applied.
    pub(crate) fn new(waiters: Arc<WaitersByQueue>, catalog: Arc<ArcSwap<Catalog>>) -> Self {
        Self {
            waiters,
            stats: Arc::default(),
            catalog,
            revision: watch::Sender::new(Revision(0)),
            at: AtomicU64::new(0),
            sync: Mutex::default(),
            due: watch::Sender::new(Timestamp::MAX),
            ticker_at: AtomicU64::new(u64::MAX),
            applied: AtomicU64::new(0),
            applied_bytes: watch::Sender::new(0),
            outboxes: watch::Sender::default(),
            inboxes: watch::Sender::default(),
            layout: watch::Sender::new(0),
            departures: watch::Sender::default(),
            handed_over: AtomicU64::new(0),
            carried: AtomicU64::new(0),
            dropped: AtomicU64::new(0),
            kept_bytes: AtomicU64::new(0),
            history_bytes: AtomicU64::new(0),
            traffic: AtomicU64::new(0),
            built: Timed::default(),
            installed: Timed::default(),
            bad_entry: OnceLock::new(),
            halted: Notify::new(),
            is_suspended: watch::Sender::new(false),
        }
    }
}
