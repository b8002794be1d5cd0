//! Online and offline backups, restores, and the offline check of a data directory.
//!
//! A backup is the concatenated snapshots of all groups ([`millrace_store::snapshot`]), from the
//! last data group down to group 0, so the last chunk shows a reader that nothing is missing.
//!
//! The snapshots must be consistent: each outbox must match its target's inbox, or deliveries would
//! be lost or duplicated. So they are taken from this node's replicas while all are locked, which
//! takes milliseconds, and retried shortly if one replica lags behind another. With balancing on,
//! no node has all replicas, and `gather` collects the snapshots from the leaders.
//!
//! It may use `node`, `routing`, `group`, `peer`, `membership`, `raft` and `waiting`.

mod exports;
mod folder;
mod gather;
pub(crate) mod offline;
mod restore;
mod salvage;

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use millrace_model::ports::Pieces;
use millrace_model::{BoxFuture, Fault, Unavailable};
use millrace_store::snapshot::SnapshotSource;
use tokio::sync::mpsc;
use tokio::time::Instant;

use crate::group::Group;
use crate::node::Node;
use crate::raft::apply::Applier;
use crate::routing::forward::placement::Marks;
use crate::{node::request, platform};

pub use folder::{BackupError, BackupWriter, GroupBackup, Manifest, verify};
pub use restore::{Restored, restore};
pub use salvage::{SalvageReport, SalvagedGroup, salvage};

pub(crate) use exports::Exports;
pub(crate) use gather::pause_relays;

/// Timeout for finding a moment at which the groups are consistent. Such moments occur many times a
/// second, unless the catalog keeps changing.
const PATIENCE: Duration = Duration::from_secs(10);

/// Pause between two attempts.
const RETRY: Duration = Duration::from_millis(5);

/// Maximum number of chunks buffered for the reader (2 MiB).
const CHUNKS_WAITING: usize = 2;

/// Takes a backup: see [`millrace_model::ClusterAdmin::backup`].
///
/// # Errors
/// [`Unavailable`].
pub(crate) async fn take(
    node: &Arc<Node>,
    exports: &Arc<Exports>,
) -> Result<Box<dyn Pieces>, Unavailable> {
    request::fresh(node, node.meta_route()).await?;
    if !node.is_balanced() {
        for route in &node.data_routes() {
            request::fresh(node, route).await?;
        }
    }

    let deadline = Instant::now() + PATIENCE;
    loop {
        let groups: Vec<_> = node.groups().collect();
        if node.is_balanced() {
            if let Some(backup) = gather::attempt(node, exports).await? {
                return Ok(Box::new(backup));
            }
        } else {
            let views = platform::blocking(move || views(&groups)).await;
            let views = views.unwrap_or_else(|panic| Err(Fault::new("take a backup", panic)));
            if let Some(views) = views? {
                return Ok(Box::new(send(views)));
            }
        }

        if Instant::now() >= deadline {
            let reason = "the catalog changes too often for a backup: retry shortly";
            return Err(Unavailable::NotReady(reason.to_owned()));
        }
        tokio::time::sleep(RETRY).await;
    }
}

/// Simultaneous views of all groups, group 0 first; `None` if they are inconsistent right now.
fn views(groups: &[Arc<Group>]) -> Result<Option<Vec<SnapshotSource>>, Fault> {
    // Flush the rows in memory first, so that little is left to do while the groups are locked.
    for group in groups {
        drop(group.applier().tables().snapshot(false)?);
    }

    let guards: Vec<_> = groups.iter().map(|group| group.applier().lock()).collect();
    let appliers: Option<Vec<_>> = guards.iter().map(|applier| applier.as_ref()).collect();
    let appliers = appliers.ok_or_else(|| Fault::new("take a backup", "the node is stopping"))?;
    if !fit(&appliers.into_iter().map(marks).collect::<Vec<_>>()) {
        return Ok(None);
    }

    groups
        .iter()
        .map(|group| view(group))
        .collect::<Result<_, _>>()
        .map(Some)
}

fn view(group: &Group) -> Result<SnapshotSource, Fault> {
    let lane = group.applier();
    let references = millrace_machine::references as _;
    SnapshotSource::take(lane.tables(), lane.log().clone(), references, false)
}

/// Whether every data group has adopted the current catalog, and every delivery between groups is
/// still in its outbox or has arrived.
fn fit(marks: &[Marks]) -> bool {
    let Some((meta, data)) = marks.split_first() else {
        return false;
    };
    let continues = |from: &Marks, to: &Marks| {
        let next = to.inboxes.get(&from.group).map_or(1, |taken| taken + 1);
        from.outboxes
            .get(&to.group)
            .unwrap_or(&(1..=1))
            .contains(&next)
    };

    (meta.groups.is_empty() || marks.iter().map(|marks| &marks.group).eq(&meta.groups))
        && data.iter().all(|group| group.revision == meta.revision)
        && data
            .iter()
            .all(|from| data.iter().all(|to| continues(from, to)))
}

fn marks(applier: &Applier) -> Marks {
    let machine = &applier.machine;
    let layout = &machine.catalog().layout;
    let outboxes = machine
        .outboxes()
        .map(|(to, outbox)| (to, outbox.first..=outbox.next));
    Marks {
        group: applier.group,
        revision: machine.revision(),
        groups: layout
            .replicas
            .keys()
            .copied()
            .filter(|group| group.0 <= layout.last_group())
            .collect(),
        outboxes: outboxes.collect(),
        inboxes: machine.inboxes().collect(),
    }
}

/// The chunks of all views, the last group first.
fn send(views: Vec<SnapshotSource>) -> BackupStream {
    let views = views.into_iter().rev().map(Arc::new);
    let chunks = views.flat_map(|view| view.chunks());
    let (sender, receiver) = mpsc::channel(CHUNKS_WAITING);
    platform::feed(chunks, sender);
    BackupStream(Some(receiver))
}

/// The chunks of a running backup; `None` after a failure.
struct BackupStream(Option<mpsc::Receiver<Result<Bytes, Fault>>>);

impl Pieces for BackupStream {
    fn next(&mut self) -> BoxFuture<'_, Option<Result<Bytes, Fault>>> {
        Box::pin(async {
            let next = self.0.as_mut()?.recv().await;
            if matches!(next, Some(Err(_))) {
                self.0 = None;
            }
            next
        })
    }
}
