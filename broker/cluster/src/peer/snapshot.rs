//! Sends snapshots to another node. [`crate::raft::incoming_snapshot`] receives them.
//!
//! A begin message names the group and the vote. Opaque chunks follow, each acknowledged once it is
//! on the receiver's disk. The end message is acknowledged after the installation. Each step has
//! its own deadline, and the next chunk is read while one is written. Chunks carry their own
//! checksums: see [`crate::raft::snapshot`].

use std::io;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use millrace_model::Fault;
use millrace_transport::{BODY_BYTES_MAX, Connection, RequestError};
use openraft::StorageError;
use openraft::errors::{ErrorSource as _, NetworkError, StreamingError, Unreachable};
use openraft::impls::BoxedErrorSource;
use openraft::raft::SnapshotResponse;
use serde::{Deserialize, Serialize};
use tokio::time::Instant;

use super::message::{self, Verb, WireVote};
use super::peers::Links;
use crate::raft::snapshot::{CHUNK_MAX, Snapshot, SnapshotData};
use crate::raft::types::{TypeConfig, Vote};

/// The timeout of a chunk, which includes the receiver's disk write.
const CHUNK_WAIT_MAX: Duration = Duration::from_secs(10);

/// How long the other side may take to make a snapshot durable and to install it.
const INSTALL_WAIT_MAX: Duration = Duration::from_secs(300);

/// The least pause after a snapshot has met damaged data.
const DAMAGE_PAUSE_MIN: Duration = Duration::from_secs(2);

const _: () = assert!(CHUNK_MAX < BODY_BYTES_MAX);

/// The body of a begin message and of an end message.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct SnapshotHead {
    pub(crate) group: u32,
    pub(crate) vote: WireVote,
}

/// The response to an end message: the receiver's vote, which may be newer.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Installed(WireVote);

impl Installed {
    pub(crate) fn new(vote: &Vote) -> Self {
        Self(vote.into())
    }
}

type Error = StreamingError<TypeConfig>;

fn unreachable(node: u64) -> Error {
    Unreachable::from_string(format!("no connection to node {node}")).into()
}

/// Sends a snapshot and waits until it is installed. Snapshots to one peer are sent one at a time.
///
/// # Errors
/// A local read error, a network error, or the receiver's refusal.
pub(crate) async fn send(
    links: &Links,
    group: u32,
    vote: &Vote,
    snapshot: &Snapshot,
    mib_per_second: impl Fn() -> u32,
) -> Result<SnapshotResponse<TypeConfig>, Error> {
    if let SnapshotData::Withheld(damage) = &snapshot.snapshot {
        tokio::time::sleep(DAMAGE_PAUSE_MIN).await;
        return Err(Unreachable::from_string(damage).into());
    }

    let turn = links.snapshot_turn.lock().await;
    let began = Instant::now();
    let connection = links.snapshots.connection();
    let connection = connection.ok_or_else(|| unreachable(links.node))?;
    let sender = Sender {
        connection,
        node: links.node,
    };

    let head = || {
        vec![message::head(&SnapshotHead {
            group,
            vote: vote.into(),
        })]
    };
    sender
        .call(Verb::SnapshotBegin, head(), CHUNK_WAIT_MAX)
        .await?;

    let unreadable = |fault: Fault| {
        let source = BoxedErrorSource::from_string(fault);
        Error::from(StorageError::read_snapshot(None, source))
    };
    let mut chunks = snapshot.snapshot.stream().map_err(unreadable)?;
    while let Some(chunk) = chunks.recv().await {
        let parts = match chunk {
            Ok(chunk) => vec![chunk],
            // A storage error would stop this replica. The next attempt may find it repaired.
            Err(fault) if fault.is_damage() => {
                drop((turn, chunks));
                tokio::time::sleep(began.elapsed().max(DAMAGE_PAUSE_MIN)).await;
                return Err(Unreachable::from_string(fault).into());
            }
            Err(fault) => return Err(unreadable(fault)),
        };

        // Each chunk takes at least as long as the rate limit allows. A limit of 0 means none.
        let began = Instant::now();
        let mib = parts[0].len() as f64 / f64::from(1 << 20);
        sender
            .call(Verb::SnapshotChunk, parts, CHUNK_WAIT_MAX)
            .await?;
        if let Some(least) = Duration::from_secs_f64(mib).checked_div(mib_per_second()) {
            tokio::time::sleep_until(began + least).await;
        }
    }

    let response = sender
        .call(Verb::SnapshotEnd, head(), INSTALL_WAIT_MAX)
        .await?;
    let (Installed(vote), _) = message::open(&response).map_err(|error| nonsense(&error))?;
    Ok(SnapshotResponse::new(vote.into()))
}

fn nonsense(error: &io::Error) -> Error {
    NetworkError::from_string(error).into()
}

/// The sending side of a transfer.
struct Sender {
    connection: Arc<Connection>,
    node: u64,
}

impl Sender {
    async fn call(&self, verb: Verb, parts: Vec<Bytes>, wait: Duration) -> Result<Bytes, Error> {
        let deadline = Instant::now() + wait;
        let answered = async {
            let verb = verb as u8;
            let mut sent = self.connection.send(verb, parts, deadline).await?;
            sent.response(deadline).await
        };
        answered.await.map_err(|error| match error {
            RequestError::Failed(reason) => {
                tracing::warn!(node = self.node, %reason, "a snapshot was not accepted");
                Unreachable::from_string(reason).into()
            }
            RequestError::Unsent | RequestError::Overloaded | RequestError::Lost => {
                unreachable(self.node)
            }
        })
    }
}
