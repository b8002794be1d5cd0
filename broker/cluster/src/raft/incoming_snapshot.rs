//! Receives snapshots from other nodes: one at a time for each connection and for each group.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Weak};
use std::time::Duration;

use bytes::Bytes;
use millrace_model::{Fault, GroupId};
use tokio::sync::Mutex;
use tokio::time::Instant;

use crate::platform;
use crate::raft::apply::ApplyLane;
use crate::raft::snapshot::{Incoming, Snapshot};

/// The snapshot that is arriving over one connection, if any. Its steps run one at a time, in
/// order. It is dropped with the connection.
pub(crate) type IncomingSnapshot = Arc<Slot>;

type Slot = Mutex<Option<Transfer>>;

/// A sender that is silent for this long has probably given up.
pub(crate) const SILENCE_MAX: Duration = Duration::from_secs(20);

/// A snapshot that has begun to arrive.
pub(crate) struct Transfer {
    group: GroupId,
    incoming: Incoming,
    began_at: Instant,
    active_at: Instant,
}

/// Receives the snapshots of one group.
pub(crate) struct SnapshotReceiver {
    group: GroupId,
    applier: ApplyLane,
    /// The term and the connection of the most recently started snapshot.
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
            slot.lock()
                .await
                .take_if(|transfer| transfer.group == self.group);
        }
    }

    /// Starts to receive a snapshot from the leader of `term`. Discards an unfinished snapshot on
    /// this connection, and one of this group from a former leader: a deposed leader stops sending,
    /// but its connection stays open.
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
            let forgotten = other
                .lock()
                .await
                .take_if(|transfer| transfer.group == self.group);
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
        let now = Instant::now();
        *slot = Some(Transfer {
            group: self.group,
            incoming,
            began_at: now,
            active_at: now,
        });
        *last = Some((term, Arc::downgrade(arriving)));
        Ok(())
    }
}

/// Writes the next chunk.
///
/// # Errors
/// A [`Fault`] as [`Incoming::push`]; the snapshot is discarded.
pub(crate) async fn push(arriving: &IncomingSnapshot, chunk: Bytes) -> Result<(), Fault> {
    let mut arriving = arriving.lock().await;
    let mut transfer = arriving.take().ok_or_else(none_begun)?;
    let mut transfer = blocking(move || transfer.incoming.push(&chunk).map(|()| transfer)).await?;

    transfer.active_at = Instant::now();
    *arriving = Some(transfer);
    Ok(())
}

/// Discards the current transfer if no chunk arrives for `silence_max` and the replica has applied
/// more of the log since it began. Otherwise it would keep its disk space and block scrubs.
pub(crate) async fn discard_when_abandoned(
    arriving: IncomingSnapshot,
    applied: impl Fn() -> u64,
    silence_max: Duration,
) {
    let first_applied = applied();
    let began_at = arriving.lock().await.as_ref().map(|it| it.began_at);
    // A strong reference would keep the transfer alive after its connection closes.
    let slot = Arc::downgrade(&arriving);
    drop(arriving);

    loop {
        tokio::time::sleep(silence_max / 4).await;
        let Some(slot) = slot.upgrade() else { return };
        let mut slot = slot.lock().await;
        let Some(transfer) = slot.as_ref().filter(|it| Some(it.began_at) == began_at) else {
            return;
        };

        if transfer.active_at.elapsed() >= silence_max && applied() > first_applied {
            tracing::info!(group = %transfer.group, "discarded an abandoned snapshot");
            *slot = None;
            return;
        }
    }
}

/// Ends the transfer. Returns the snapshot, durable but not installed.
///
/// # Errors
/// A [`Fault`] when it is incomplete.
pub(crate) async fn finish(arriving: &IncomingSnapshot) -> Result<Snapshot, Fault> {
    let transfer = arriving.lock().await.take().ok_or_else(none_begun)?;
    blocking(move || transfer.incoming.finish()).await
}

fn none_begun() -> Fault {
    Fault::new(
        "accept a snapshot",
        "no transfer was started on this connection",
    )
}

/// Runs `work` on a thread that may block.
async fn blocking<R: Send + 'static>(
    work: impl FnOnce() -> Result<R, Fault> + Send + 'static,
) -> Result<R, Fault> {
    let done = platform::blocking(work).await;
    done.unwrap_or_else(|panic| Err(Fault::new("accept a snapshot", panic)))
}
