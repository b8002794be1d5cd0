//! [`SideLane`]: queues events for the other version of a deployment.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};

use millrace_lane::{Background, Tenant};
use millrace_model::Event;
use parking_lot::Mutex;
use tokio::sync::Semaphore;
use tokio::task::JoinSet;

/// The least that a waiting event is charged, in bytes.
const EVENT_BYTES_MIN: usize = 4 << 10;

/// Bytes that may wait for one deployment, and for all. Later events are skipped.
const BACKLOG_BYTES_MAX: usize = 16 << 20;
const NODE_BYTES_MAX: usize = 32 << 20;

/// Bytes that may wait for a deployment, whatever the others hold. One event may always wait.
const RESERVED_BYTES: usize = 256 << 10;

/// The background lane and byte count that all comparisons of a node share.
#[derive(Default)]
pub(crate) struct SideLane {
    background: Background,
    bytes: Arc<AtomicUsize>,
}

/// The comparisons of one deployment, which run in order. Dropping it cancels them.
pub(crate) struct Backlog {
    background: Background,
    tenant: Tenant,
    /// The bytes that wait here, and on the node.
    bytes: [Arc<AtomicUsize>; 2],
    order: Arc<Semaphore>,
    tasks: Mutex<JoinSet<()>>,
}

/// The memory of waiting events, which is released on drop.
pub(crate) struct Reservation {
    /// The number of events that it covers.
    pub(crate) events: usize,
    bytes: usize,
    counters: [Arc<AtomicUsize>; 2],
}

impl SideLane {
    /// An empty backlog.
    pub(crate) fn backlog(&self, tenant: Tenant) -> Backlog {
        Backlog {
            background: self.background.clone(),
            tenant,
            bytes: [Arc::default(), Arc::clone(&self.bytes)],
            order: Arc::new(Semaphore::new(1)),
            tasks: Mutex::default(),
        }
    }
}

impl Backlog {
    /// Reserves memory for as many of the first events as fit; `None` if none does.
    pub(crate) fn reserve(&self, events: &[&Event]) -> Option<Reservation> {
        let [backlog_bytes, node_bytes] = self.bytes.each_ref().map(|bytes| bytes.load(Relaxed));
        let free = BACKLOG_BYTES_MAX
            .saturating_sub(backlog_bytes)
            .min(NODE_BYTES_MAX.saturating_sub(node_bytes))
            .max(RESERVED_BYTES.saturating_sub(backlog_bytes));

        // An empty backlog takes its first event, however large.
        let mut count = 0;
        let mut bytes = 0;
        for event in events {
            let event_bytes = event.data.bytes().len().max(EVENT_BYTES_MIN);
            if bytes + event_bytes > free && backlog_bytes + bytes > 0 {
                break;
            }
            count += 1;
            bytes += event_bytes;
        }

        for counter in &self.bytes {
            counter.fetch_add(bytes, Relaxed);
        }
        (count > 0).then(|| Reservation {
            events: count,
            bytes,
            counters: self.bytes.clone(),
        })
    }

    /// Runs a comparison in the background: after the earlier ones, unless it is urgent.
    pub(crate) fn spawn(
        &self,
        reservation: Reservation,
        is_urgent: bool,
        comparison: impl Future<Output = ()> + Send + 'static,
    ) {
        let background = self.background.clone();
        let tenant = self.tenant;
        let order = Arc::clone(&self.order);

        let mut tasks = self.tasks.lock();
        while tasks.try_join_next().is_some() {}
        tasks.spawn(async move {
            let _first = if is_urgent {
                None
            } else {
                order.acquire().await.ok()
            };
            // Boxed, so that the nested futures do not each hold a copy of it.
            let ((), pause) = background.run(tenant, Box::pin(comparison)).await;
            drop(reservation);
            pause.wait().await;
        });
    }
}

impl Drop for Reservation {
    fn drop(&mut self) {
        for counter in &self.counters {
            counter.fetch_sub(self.bytes, Relaxed);
        }
    }
}
