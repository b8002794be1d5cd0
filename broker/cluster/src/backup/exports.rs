//! Snapshots that this node keeps open for the backups and repairs of any node.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use millrace_model::{Fault, GroupId, Unavailable, limit};
use millrace_store::snapshot::{Chunks, SnapshotSource};
use parking_lot::Mutex;
use tokio::time::Instant;

use super::{marks, view};
use crate::node::Node;
use crate::platform;
use crate::routing::forward::placement::PlacementReply;

/// Maximum number of open snapshots: enough for four backups if this node leads every group.
const OPEN_MAX: usize = 4 * (limit::DATA_GROUPS_MAX as usize + 1);
/// The log releases the segments of a snapshot after this time anyway.
const AGE_MAX: Duration = Duration::from_secs(30 * 60);
const EXPIRY_INTERVAL: Duration = Duration::from_secs(60);

/// The open snapshots. Ids are random, so a restart cannot mix them up.
#[derive(Default)]
pub(crate) struct Exports(Mutex<BTreeMap<u64, Export>>);

struct Export {
    began: Instant,
    chunks: Chunks,
    /// See [`crate::routing::route::Route::readers`].
    _reader: Arc<()>,
}

impl Exports {
    /// Takes a snapshot of a group that this node leads, with everything that was acknowledged.
    pub(crate) async fn open(
        &self,
        node: &Node,
        group: GroupId,
    ) -> Result<PlacementReply, Unavailable> {
        if self.0.lock().len() >= OPEN_MAX {
            return Err(Unavailable::Overloaded);
        }

        let reader = Arc::clone(&node.route(group)?.readers);
        let group = node.confirm_leadership(group).await?;
        let taken = platform::blocking(move || {
            // Flush first, so that little is left to do while the group is locked.
            drop(group.applier().tables().snapshot(false)?);
            group
                .applier()
                .call(|applier| Ok((marks(applier), view(&group)?)))
        });
        let (marks, view) = taken.await.map_err(failed)??;

        let id = self.insert(view, reader);
        let node = node.options().node;
        Ok(PlacementReply::Export { node, id, marks })
    }

    /// Takes a snapshot of the local replica that includes entry `at_least`, for another replica
    /// whose rows are damaged.
    pub(crate) async fn open_copy(
        &self,
        node: &Node,
        group: GroupId,
        at_least: u64,
    ) -> Result<PlacementReply, Unavailable> {
        if self.0.lock().len() >= OPEN_MAX {
            return Err(Unavailable::Overloaded);
        }

        let reader = Arc::clone(&node.route(group)?.readers);
        let group = node.group(group)?;
        group.applied(at_least, node.commit_deadline()).await?;
        let taken = platform::blocking(move || match group.applier().tables().row_damage() {
            Some(damage) => Err(damage),
            None => view(&group),
        });
        let view = taken.await.map_err(failed)??;

        let applied = view.applied();
        let id = self.insert(view, reader);
        Ok(PlacementReply::Copy { id, applied })
    }

    fn insert(&self, view: SnapshotSource, reader: Arc<()>) -> u64 {
        let id = platform::uuid().as_u64_pair().1;
        self.0.lock().insert(
            id,
            Export {
                began: Instant::now(),
                chunks: Arc::new(view).chunks(),
                _reader: reader,
            },
        );
        id
    }

    /// The next chunk. The snapshot is closed at its end, and after an error.
    pub(crate) async fn read(&self, id: u64) -> Result<Option<Bytes>, Fault> {
        let open = self.0.lock().remove(&id);
        let mut export =
            open.ok_or_else(|| failed("a snapshot has expired, or its node has restarted"))?;
        let read = platform::blocking(move || (export.chunks.next(), export));
        let (chunk, export) = read.await.map_err(failed)?;
        if let Some(Ok(_)) = chunk {
            self.0.lock().insert(id, export);
        }
        chunk.transpose()
    }

    pub(crate) fn close(&self, id: u64) {
        self.0.lock().remove(&id);
    }

    pub(crate) fn close_all(&self) {
        self.0.lock().clear();
    }

    /// Closes the snapshots of backups whose node has failed. Never ends.
    pub(crate) async fn run_expiry(self: Arc<Self>) {
        loop {
            tokio::time::sleep(EXPIRY_INTERVAL).await;
            self.0
                .lock()
                .retain(|_, export| export.began.elapsed() < AGE_MAX);
        }
    }
}

fn failed(reason: impl std::fmt::Display) -> Fault {
    Fault::new("take a backup", reason)
}
