//! A backup from the leaders of all groups, when no node has all the data.
//!
//! Pausing the relays makes it likely that the snapshots are consistent. Correctness depends only
//! on the check of their marks, so a pause may expire or miss a new leader.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::future::join_all;
use millrace_model::ports::Pieces;
use millrace_model::{BoxFuture, Fault, Unavailable};
use tokio::time::Instant;

use super::exports::Exports;
use super::fit;
use crate::node::Node;
use crate::node::request::at_leader;
use crate::routing::forward::placement::{PlacementReply, PlacementRequest};
use crate::routing::forward::{self, Request};
use crate::routing::route::Route;

const PAUSE_MAX: Duration = Duration::from_secs(3);

/// The open snapshots of a backup. Dropping it closes them.
pub(super) struct OpenSnapshots {
    node: Arc<Node>,
    exports: Arc<Exports>,
    /// Node and id of each unread snapshot, group 0 first.
    open: Vec<(u64, u64)>,
}

/// Opens a snapshot of each group; `None` if they are inconsistent.
pub(super) async fn attempt(
    node: &Arc<Node>,
    exports: &Arc<Exports>,
) -> Result<Option<OpenSnapshots>, Unavailable> {
    set_pauses(node, true).await;
    let opened = join_all(node.routes().iter().map(|route| {
        let group = route.id();
        at_leader(
            node,
            route,
            PlacementRequest::OpenExport { group },
            move || exports.open(node, group),
        )
    }))
    .await;

    // Register every snapshot before reporting an error, so that all of them are closed on drop.
    let mut backup = OpenSnapshots {
        node: Arc::clone(node),
        exports: Arc::clone(exports),
        open: Vec::new(),
    };
    let mut results = Vec::new();
    for reply in opened {
        results.push(match reply {
            Ok(PlacementReply::Export { node, id, marks }) => {
                backup.open.push((node, id));
                Ok(marks)
            }
            other => Err(other.err().unwrap_or(Unavailable::NoQuorum)),
        });
    }
    set_pauses(node, false).await;

    let marks: Vec<_> = results.into_iter().collect::<Result<_, _>>()?;
    Ok(fit(&marks).then_some(backup))
}

async fn set_pauses(node: &Node, is_paused: bool) {
    join_all(node.data_routes().iter().map(|route| {
        let request = PlacementRequest::PauseRelays {
            group: route.id(),
            is_paused,
        };
        at_leader(node, route, request, move || async move {
            Ok(pause_relays(route, is_paused))
        })
    }))
    .await;
}

pub(crate) fn pause_relays(route: &Route, is_paused: bool) -> PlacementReply {
    route
        .relays_paused
        .send_replace(is_paused.then(|| Instant::now() + PAUSE_MAX));
    PlacementReply::Done
}

impl OpenSnapshots {
    async fn read(&self, holder: u64, id: u64) -> Result<Option<Bytes>, Fault> {
        if holder == self.node.options().node {
            return self.exports.read(id).await;
        }
        let chunk = ask(&self.node, holder, PlacementRequest::ReadExport(id)).await;
        let chunk = chunk
            .map_err(|error| Fault::new(&format!("read a backup from node {holder}"), error))?;
        Ok((!chunk.is_empty()).then_some(chunk))
    }

    fn close(&mut self) {
        for (holder, id) in self.open.drain(..) {
            if holder == self.node.options().node {
                self.exports.close(id);
            } else if let Ok(runtime) = tokio::runtime::Handle::try_current() {
                let node = Arc::clone(&self.node);
                runtime.spawn(async move {
                    ask(&node, holder, PlacementRequest::CloseExport(id)).await
                });
            }
        }
    }
}

async fn ask(node: &Node, holder: u64, request: PlacementRequest) -> Result<Bytes, Unavailable> {
    let request = Request::Placement(request);
    let asked = forward::send_read(node.peers(), holder, &request, node.commit_deadline());
    Ok(asked.await?.1)
}

impl Pieces for OpenSnapshots {
    fn next(&mut self) -> BoxFuture<'_, Option<Result<Bytes, Fault>>> {
        Box::pin(async {
            loop {
                let (holder, id) = *self.open.last()?;
                match self.read(holder, id).await {
                    Ok(Some(chunk)) => return Some(Ok(chunk)),
                    Ok(None) => _ = self.open.pop(),
                    Err(fault) => {
                        self.close();
                        return Some(Err(fault));
                    }
                }
            }
        })
    }
}

impl Drop for OpenSnapshots {
    fn drop(&mut self) {
        self.close();
    }
}
