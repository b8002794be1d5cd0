//! Snapshots of a group: its rows at one position, with the payloads that they refer to.
//!
//! # For the transport
//! Openraft passes a [`Snapshot`] to `RaftNetworkV2::full_snapshot`. The sender reads its chunks
//! with [`SnapshotData::chunks`], which blocks, or [`SnapshotData::stream`]. Each chunk has a
//! checksum and a sequence number, and is at most [`CHUNK_MAX`] bytes. The receiver pushes them in
//! order into an [`Incoming`] on the group's [`ApplyLane`]. [`Incoming::finish`] then returns a
//! [`Snapshot`] for `Raft::install_full_snapshot`. The chunks include position and membership.
//!
//! Every call of `Incoming` blocks on the disk, as does dropping it, so use `spawn_blocking`.
//! Dropping it, or the resulting snapshot, leaves no data behind.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use millrace_model::Fault;
use millrace_store::snapshot::{self, CHUNK_BYTES_MAX, CHUNK_HEADER_BYTES, Chunks, SnapshotSource};
use millrace_store::tables::Staging;
use openraft::storage::RaftSnapshotBuilder;
use tokio::sync::mpsc;
use tokio::time::Instant;

use crate::platform;
use crate::raft::apply::ApplyLane;
use crate::raft::codec;
use crate::raft::position::{SnapshotMeta, snapshot_meta};
use crate::raft::types::TypeConfig;

pub(crate) type Snapshot = openraft::alias::SnapshotOf<TypeConfig, SnapshotData>;

/// Largest chunk of a snapshot, its header included, in bytes.
pub(crate) const CHUNK_MAX: usize = CHUNK_HEADER_BYTES + CHUNK_BYTES_MAX;

/// The chunks that are read ahead of the network: at most 2 MiB of memory for each follower.
const CHUNKS_WAITING: usize = 2;

/// The delay before retrying a snapshot that failed for lack of disk space.
const DISK_SPACE_PAUSE: Duration = Duration::from_secs(1);

/// The contents of a snapshot.
#[derive(Debug)]
pub(crate) enum SnapshotData {
    /// Built on this node: a view of rows and payloads, read on demand. It pins log segments and
    /// old rows on the disk until it is dropped.
    Built(Arc<SnapshotSource>),
    /// Received from another node, complete and verified, but not installed yet.
    Received(Staging),
    /// Stands in for a snapshot that this damage has prevented.
    Withheld(Fault),
}

impl SnapshotData {
    /// All chunks in order, read on demand. Blocks on the disk, and ends after the first error.
    ///
    /// # Errors
    /// The snapshot was received or withheld.
    pub(crate) fn chunks(&self) -> Result<Chunks, Fault> {
        match self {
            Self::Built(source) => Ok(source.chunks()),
            Self::Received(_) => Err(Fault::new("send a snapshot", "it was not built here")),
            Self::Withheld(damage) => Err(damage.clone()),
        }
    }

    /// [`SnapshotData::chunks`] for async code: a blocking thread reads a few chunks ahead. Drop
    /// the receiver to stop it early.
    pub(crate) fn stream(&self) -> Result<mpsc::Receiver<Result<Bytes, Fault>>, Fault> {
        let chunks = self.chunks()?;
        let (give, take) = mpsc::channel(CHUNKS_WAITING);
        platform::feed(chunks, give);
        Ok(take)
    }

    /// The contents as staged rows of the group of `lane`.
    pub(crate) fn into_staging(self, lane: &ApplyLane) -> Result<Staging, Fault> {
        match self {
            Self::Received(staging) => Ok(staging),
            Self::Withheld(damage) => Err(damage),
            Self::Built(source) => {
                let mut incoming = snapshot::Incoming::begin(lane.tables())?;
                for chunk in source.chunks() {
                    incoming.push(&chunk?)?;
                }
                incoming.finish()
            }
        }
    }
}

/// A snapshot that is being received. A group has one at a time. Every call blocks.
#[derive(Debug)]
pub(crate) struct Incoming(snapshot::Incoming);

impl Incoming {
    /// Starts to receive a snapshot for the group of `lane`, which is unchanged until installation.
    ///
    /// # Errors
    /// Another snapshot is being received, the group has stopped, or the disk failed.
    pub(crate) fn begin(lane: &ApplyLane) -> Result<Self, Fault> {
        snapshot::Incoming::begin(lane.tables()).map(Self)
    }

    /// Writes the next chunk.
    ///
    /// # Errors
    /// The chunk is damaged, truncated, too long, out of order, repeated, of another snapshot or
    /// group, or in a newer format; or the disk failed. The transfer must then start again.
    pub(crate) fn push(&mut self, chunk: &Bytes) -> Result<(), Fault> {
        self.0.push(chunk)
    }

    /// Returns the snapshot after its last chunk, durable but not installed.
    ///
    /// # Errors
    /// Chunks are missing, the position cannot be read, or the disk failed.
    pub(crate) fn finish(self) -> Result<Snapshot, Fault> {
        let staging = self.0.finish()?;
        let meta = snapshot_meta(|name| staging.system(name))?;
        let snapshot = SnapshotData::Received(staging);
        Ok(Snapshot { meta, snapshot })
    }
}

/// Builds snapshots of one group.
pub(crate) struct Builder(pub(crate) ApplyLane);

impl Builder {
    /// Takes a snapshot of the current state without blocking the applier. With `synced`, its
    /// position is durable on return, so the log may be purged up to there.
    ///
    /// An error stops Raft, so damaged rows yield a withheld snapshot instead.
    pub(crate) fn build(lane: &ApplyLane, synced: bool) -> Result<Snapshot, Fault> {
        let tables = lane.tables();
        loop {
            let generation = tables.generation();
            match (Self::take(lane, synced), generation) {
                (Err(fault), Some(generation)) if fault.is_damage() => {
                    let damage = tables.record_row_damage(generation, fault);
                    return Ok(Self::withhold(lane, damage));
                }
                // Restored rows have replaced the old ones meanwhile.
                (Err(_), _) if tables.generation() > generation => {}
                (taken, _) => return taken,
            }
        }
    }

    /// Its position lets Raft purge no more than it has purged already.
    fn withhold(lane: &ApplyLane, damage: Fault) -> Snapshot {
        let meta = SnapshotMeta {
            last_log_id: lane.log().purged().map(codec::from_log),
            ..SnapshotMeta::default()
        };
        let snapshot = SnapshotData::Withheld(damage);
        Snapshot { meta, snapshot }
    }

    fn take(lane: &ApplyLane, synced: bool) -> Result<Snapshot, Fault> {
        let source = SnapshotSource::take(
            lane.tables(),
            lane.log().clone(),
            millrace_machine::references,
            synced,
        )?;
        let meta = snapshot_meta(|name| source.system(name))?;
        let snapshot = SnapshotData::Built(Arc::new(source));
        Ok(Snapshot { meta, snapshot })
    }

    fn build_and_note(lane: &ApplyLane) -> Result<Snapshot, Fault> {
        let began = Instant::now();
        let snapshot = Self::build(lane, true)?;
        let meta = snapshot.meta.clone();
        lane.call(|applier| {
            applier.note_snapshot(meta, began);
            Ok(())
        })?;
        Ok(snapshot)
    }
}

impl RaftSnapshotBuilder<TypeConfig> for Builder {
    type SnapshotData = SnapshotData;

    async fn build_snapshot(&mut self) -> Result<Snapshot, io::Error> {
        loop {
            let lane = self.0.clone();
            let built = platform::blocking(move || Self::build_and_note(&lane)).await;
            match built.unwrap_or_else(|panic| Err(Fault::new("build a snapshot", panic))) {
                // An error would stop this replica, but a full disk may be temporary.
                Err(fault) if self.0.tables().is_low_on_space() => {
                    tracing::warn!(%fault, "a snapshot is waiting for disk space");
                    tokio::time::sleep(DISK_SPACE_PAUSE).await;
                }
                built => return built.map_err(io::Error::other),
            }
        }
    }
}
