//! Snapshots that come in from other nodes: one at a time over a connection, and one at a time for
//! a group.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Weak};

use bytes::Bytes;
use millrace_model::{Fault, GroupId};
use tokio::sync::Mutex;

use crate::platform;
use crate::raft::apply::ApplyLane;
use crate::raft::snapshot::{Incoming, Snapshot};

/// The snapshot that comes in over one connection, and of which group, if one does: one step at a
/// time, in order. It ends with the connection.
pub(crate) type IncomingSnapshot = Arc<Slot>;

type Slot = Mutex<Option<(GroupId, Incoming)>>;

/// Takes snapshots in for one group.
pub(crate) struct SnapshotReceiver {
    group: GroupId,
    applier: ApplyLane,
    /// In which term a snapshot was begun last, and over which connection.
    last: Mutex<Option<(u64, Weak<Slot>)>>,
    is_closed: AtomicBool,
}

impl SnapshotReceiver {
    pub(crate) fn new(group: GroupId, applier: ApplyLane) -> Self {
        Self {
            group,
            applier,
            last: Mutex::default(),
            is_closed: AtomicBool::new(false),
        }
    }

    /// Discards an incomplete snapshot, and refuses further ones: the replica has stopped.
    pub(crate) async fn abandon(&self) {
        let mut last = self.last.lock().await;
        self.is_closed.store(true, Ordering::Relaxed);
        if let Some(slot) = last.take().and_then(|(_, slot)| slot.upgrade()) {
            slot.lock().await.take_if(|(of, _)| *of == self.group);
        }
    }

    /// Begins to take a snapshot of the leader of `term`; one of this connection that was not ended
    /// is forgotten. So is one of this group from a former leader: a leader that loses the lead
    /// stops in the middle, and its connection goes on.
    ///
    /// # Errors
    /// A [`Fault`] as [`Incoming::begin`].
    pub(crate) async fn begin(&self, arriving: &IncomingSnapshot, term: u64) -> Result<(), Fault> {
        // Held to the end, so that two snapshots cannot begin at the same time.
        let mut last = self.last.lock().await;
        if self.is_closed.load(Ordering::Relaxed) {
            return Err(Fault::new("accept a snapshot", "the replica has stopped"));
        }
        if let Some((former, other)) = last.take_if(|(former, _)| *former <= term)
            && let Some(other) = other.upgrade()
            && !Arc::ptr_eq(&other, arriving)
        {
            let forgotten = other.lock().await.take_if(|(of, _)| *of == self.group);
            if forgotten.is_some() {
                tracing::info!(
                    group = %self.group, former, term,
                    "discarded an incomplete snapshot"
                );
            }
        }
        let mut slot = arriving.lock().await;
        drop(slot.take());
        let applier = self.applier.clone();
        let incoming = blocking(move || Incoming::begin(&applier)).await?;
        *slot = Some((self.group, incoming));
        *last = Some((term, Arc::downgrade(arriving)));
        Ok(())
    }
}

/// Takes a chunk.
///
/// # Errors
/// A [`Fault`] as [`Incoming::push`]; the snapshot is forgotten.
pub(crate) async fn push(arriving: &IncomingSnapshot, chunk: Bytes) -> Result<(), Fault> {
    let mut arriving = arriving.lock().await;
    let (group, mut incoming) = arriving.take().ok_or_else(none_begun)?;
    let taken = blocking(move || incoming.push(&chunk).map(|()| incoming)).await;
    *arriving = Some((group, taken?));
    Ok(())
}

/// Ends the transfer. Returns the snapshot, durable but not installed.
///
/// # Errors
/// A [`Fault`] when it is not whole.
pub(crate) async fn finish(arriving: &IncomingSnapshot) -> Result<Snapshot, Fault> {
    let (_, incoming) = arriving.lock().await.take().ok_or_else(none_begun)?;
    blocking(move || incoming.finish()).await
}

fn none_begun() -> Fault {
    Fault::new(
        "accept a snapshot",
        "no transfer was started on this connection",
    )
}

/// Runs `work` where it may block.
async fn blocking<R: Send + 'static>(
    work: impl FnOnce() -> Result<R, Fault> + Send + 'static,
) -> Result<R, Fault> {
    let done = platform::blocking(work).await;
    done.unwrap_or_else(|panic| Err(Fault::new("accept a snapshot", panic)))
}
