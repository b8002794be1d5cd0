//! The node's log as openraft's log storage.

use std::fmt::Debug;
use std::io;
use std::ops::{Bound, RangeBounds};
use std::sync::Arc;
use std::time::Duration;

use millrace_store::log::{GroupLog, LogError};
use openraft::EntryPayload;
use openraft::storage::{IOFlushed, LogState, RaftLogReader, RaftLogStorage};
use tokio::sync::oneshot;
use tokio::time::Instant;

use crate::raft::codec;
use crate::raft::election_pause::ElectionPause;
use crate::raft::types::{Entry, Position, TypeConfig, Vote};

/// The byte limit of one read for replication. Openraft limits only the number of entries, and each
/// can have 512 KiB.
const READ_BYTES: usize = 1 << 20;

/// The pause before replication reads a damaged entry again.
const DAMAGE_PAUSE: Duration = Duration::from_secs(1);

/// One group's log, for openraft.
///
/// **Invariants** (openraft's, kept by the log): entries are readable when `append` returns; a
/// completion covers all earlier IO of the node, votes included; writes take effect in the order of
/// the calls.
#[derive(Clone, Debug)]
pub(crate) struct LogStore {
    pub(crate) log: GroupLog,
    /// Learns how long each vote takes to sync.
    pub(crate) election_pause: Arc<ElectionPause>,
    /// The last entry that the tables had applied at the start.
    pub(crate) applied_at_start: Option<u64>,
}

impl LogStore {
    /// An empty entry in place of a damaged one that is already applied. At a start, openraft reads
    /// single entries to find where each term begins, and looks only at their ids.
    fn stand_in(&self, range: &impl RangeBounds<u64>) -> Option<Entry> {
        let Bound::Included(&index) = range.start_bound() else {
            return None;
        };
        if range.contains(&(index + 1)) || Some(index) > self.applied_at_start {
            return None;
        }
        Some(Entry {
            log_id: codec::from_log(self.log.log_id(index)?),
            payload: EntryPayload::Blank,
        })
    }
}

fn failed(error: impl std::fmt::Display) -> io::Error {
    io::Error::other(error.to_string())
}

/// Calls `start`, and waits until its write is durable.
pub(crate) async fn durable(
    start: impl FnOnce(Box<dyn FnOnce(Result<(), Arc<LogError>>) + Send>) -> Result<(), Arc<LogError>>,
) -> io::Result<()> {
    let (done, is_done) = oneshot::channel();
    start(Box::new(move |result| {
        // The receiver is gone if openraft was stopped. The record is still written.
        let _ = done.send(result);
    }))
    .map_err(failed)?;
    is_done.await.map_err(failed)?.map_err(failed)
}

impl RaftLogReader<TypeConfig> for LogStore {
    async fn try_get_log_entries<RB: RangeBounds<u64> + Clone + Debug + Send>(
        &mut self,
        range: RB,
    ) -> Result<Vec<Entry>, io::Error> {
        let records = self.log.read(
            (range.start_bound().cloned(), range.end_bound().cloned()),
            usize::MAX,
        );
        if let Err(LogError::Damage(_)) = records
            && let Some(entry) = self.stand_in(&range)
        {
            return Ok(vec![entry]);
        }
        records
            .map_err(failed)?
            .into_iter()
            .map(codec::to_entry)
            .collect()
    }

    async fn limited_get_log_entries(
        &mut self,
        start: u64,
        end: u64,
    ) -> Result<Vec<Entry>, io::Error> {
        let records = self.log.read(start..end, READ_BYTES);
        // An error would stop this replica. The follower waits instead, for a leader that has an
        // intact copy.
        if let Err(LogError::Damage(_)) = records {
            tokio::time::sleep(DAMAGE_PAUSE).await;
            return Ok(Vec::new());
        }
        let records = records.map_err(failed)?;
        records.into_iter().map(codec::to_entry).collect()
    }

    async fn read_vote(&mut self) -> Result<Option<Vote>, io::Error> {
        self.log
            .read_vote()
            .map(|bytes| codec::decode_vote(&bytes))
            .transpose()
    }
}

impl RaftLogStorage<TypeConfig> for LogStore {
    type LogReader = Self;

    async fn get_log_state(&mut self) -> Result<LogState<TypeConfig>, io::Error> {
        Ok(LogState {
            last_purged_log_id: self.log.purged().map(codec::from_log),
            last_log_id: self.log.last().map(codec::from_log),
        })
    }

    async fn get_log_reader(&mut self) -> Self {
        self.clone()
    }

    async fn save_vote(&mut self, vote: &Vote) -> Result<(), io::Error> {
        let began = Instant::now();
        let encoded = codec::encode_vote(vote);
        durable(|done| self.log.save_vote(encoded.into(), done)).await?;

        if vote.is_committed() {
            self.election_pause.note_winner(began.elapsed());
        } else {
            self.election_pause.note_election(began.elapsed());
        }
        Ok(())
    }

    async fn save_committed(&mut self, committed: Option<Position>) -> Result<(), io::Error> {
        self.log
            .save_committed(committed.as_ref().map(codec::to_log));
        Ok(())
    }

    async fn read_committed(&mut self) -> Result<Option<Position>, io::Error> {
        Ok(self.log.read_committed().map(codec::from_log))
    }

    async fn append<I>(
        &mut self,
        entries: I,
        callback: IOFlushed<TypeConfig>,
    ) -> Result<(), io::Error>
    where
        I: IntoIterator<Item = Entry> + Send,
        I::IntoIter: Send,
    {
        let records = entries.into_iter().map(codec::to_record).collect();
        let done = Box::new(|result: Result<(), Arc<LogError>>| {
            callback.io_completed(result.map_err(failed));
        });
        self.log.append(records, done).map_err(failed)
    }

    async fn truncate_after(&mut self, last: Option<Position>) -> Result<(), io::Error> {
        let last = last.map(|last| last.index);
        // There is nothing to truncate, and the log would refuse a cut at or past its end.
        if last.is_some_and(|last| self.log.last().is_none_or(|end| end.index <= last)) {
            return Ok(());
        }
        durable(|done| self.log.truncate_after(last, done)).await
    }

    async fn purge(&mut self, upto: Position) -> Result<(), io::Error> {
        self.log.purge(codec::to_log(&upto)).map_err(failed)
    }
}
