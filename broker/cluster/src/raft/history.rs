//! Detects a leader whose log contradicts the entries that this replica has applied.
//!
//! Raft rules that out, unless a majority has forgotten entries, as on older copies of its data.
//! Openraft relies on it: it skips entries at committed indexes unseen, and would append the rest
//! of the other history to this one. So messages are checked before they reach it.

use millrace_model::Fault;
use millrace_store::log::{GroupLog, LogId};
use openraft::EntryPayload;
use openraft::raft::AppendEntriesRequest;

use crate::platform;
use crate::raft::codec;
use crate::raft::snapshot::{Snapshot, SnapshotData};
use crate::raft::term_starts;
use crate::raft::types::{Body, Entry, TypeConfig};

/// The entries that a replica has applied. They are committed, so every later leader has them.
pub(crate) struct AppliedHistory<'a> {
    log: &'a GroupLog,
    last: LogId,
}

impl<'a> AppliedHistory<'a> {
    /// The history up to the index `applied`; `None` if it is empty.
    pub(crate) fn new(log: &'a GroupLog, applied: u64) -> Option<Self> {
        // The log lacks the position of a snapshot, and is purged only after the installation.
        let last = log.log_id(applied).or_else(|| log.purged())?;
        (last.index > 0).then_some(Self { log, last })
    }

    /// The index of its last entry.
    pub(crate) fn last_index(&self) -> u64 {
        self.last.index
    }

    /// Whether the sender of `request` has another history.
    pub(crate) fn conflicts_with_append(&self, request: &AppendEntriesRequest<TypeConfig>) -> bool {
        // What is committed stays so, even if its leader has been deposed since.
        let committed = request.leader_commit.as_ref().map(codec::to_log);
        if committed.is_some_and(|committed| self.excludes(committed)) {
            return true;
        }

        // A deposed leader may have entries that were never committed.
        let Some(Ok(own_vote)) = self.log.read_vote().map(|vote| codec::decode_vote(&vote)) else {
            return false;
        };
        let own_leader = own_vote.leader_id();
        let leader = request.vote.leader_id();
        if leader.term < own_leader.term {
            return false;
        }

        // The nodes that have forgotten a term can elect another leader for it.
        if leader.term == self.last.term && leader.voted_for != own_leader.voted_for {
            return true;
        }

        let ids = request.entries.iter().map(|entry| &entry.log_id);
        let mut ids = request.prev_log_id.iter().chain(ids);
        ids.any(|id| self.excludes(codec::to_log(id)))
            || request
                .entries
                .iter()
                .any(|entry| self.has_other_body(entry))
    }

    /// Whether a received snapshot is known to be of another history.
    pub(crate) fn conflicts_with_snapshot(&self, snapshot: &Snapshot) -> Result<bool, Fault> {
        let mut committed = Vec::from_iter(snapshot.meta.last_log_id.as_ref().map(codec::to_log));
        if let SnapshotData::Received(staging) = &snapshot.snapshot {
            committed.extend(term_starts::of_snapshot(staging)?);
        }
        Ok(committed.into_iter().any(|id| self.excludes(id)))
    }

    /// Whether no log can have both `id` and this history. Terms never decrease along a log.
    fn excludes(&self, id: LogId) -> bool {
        if id.index > self.last.index {
            return id.term < self.last.term;
        }
        match (self.log.log_id(id.index), self.log.purged()) {
            (Some(own), _) => id.term != own.term,
            (None, Some(purged)) if id.index == purged.index => id.term != purged.term,
            (None, Some(purged)) => id.index < purged.index && id.term > purged.term,
            (None, None) => false,
        }
    }

    /// A leader that has forgotten its own term writes other entries under the same ids.
    fn has_other_body(&self, entry: &Entry) -> bool {
        let index = entry.log_id.index;
        let EntryPayload::Normal(Body(body)) = &entry.payload else {
            return false;
        };
        if index > self.last.index {
            return false;
        }

        // Leaders rarely send an applied entry again. An unreadable one proves nothing.
        let own = platform::waiting(|| self.log.read(index..=index, usize::MAX));
        own.is_ok_and(|own| own.iter().any(|record| record.body != *body))
    }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use millrace_model::GroupId;
    use millrace_store::log::{Log, LogOptions};

    use super::*;
    use crate::raft::types::{Vote, position};

    fn entry(term: u64, index: u64, body: &'static str) -> Entry {
        Entry {
            log_id: position(term, index),
            payload: EntryPayload::Normal(Body(Bytes::from(body))),
        }
    }

    #[test]
    fn only_a_leader_that_contradicts_an_applied_entry_is_a_conflict() {
        let dir = millrace_tests::fast_temp_dir().expect("a directory");
        let node_log = Log::open(dir.path(), LogOptions::default()).expect("a log");
        let log = node_log.group(GroupId::DATA);

        // The replica follows node 1 in term 3, and has applied all but the last entry.
        let terms = [0, 1, 1, 3, 3, 3].into_iter().zip(0..);
        let records = terms.map(|(term, index)| codec::to_record(entry(term, index, "own")));
        log.append(records.collect(), Box::new(drop))
            .expect("entries");
        let vote = codec::encode_vote(&Vote::new_committed(3, 1));
        log.save_vote(vote.into(), Box::new(drop)).expect("a vote");
        let history = AppliedHistory::new(&log, 4).expect("a history");

        // The leader's term and number, its commit, its entry, and whether that is a conflict.
        let cases = [
            ((3, 1), (3, 4), entry(3, 4, "own"), false),
            (
                (4, 2),
                (3, 4),
                entry(4, 5, "replaces an uncommitted one"),
                false,
            ),
            ((2, 2), (1, 2), entry(2, 3, "of a deposed leader"), false),
            ((4, 2), (1, 2), entry(4, 4, "replaces an applied one"), true),
            (
                (2, 2),
                (2, 9),
                entry(2, 10, "an older term has committed more"),
                true,
            ),
            (
                (3, 2),
                (1, 2),
                entry(3, 6, "a second leader of the term"),
                true,
            ),
            (
                (3, 1),
                (1, 2),
                entry(3, 4, "the same leader has forgotten it"),
                true,
            ),
        ];
        for (number, (leader, committed, entry, is_conflict)) in cases.into_iter().enumerate() {
            let request = AppendEntriesRequest {
                vote: Vote::new_committed(leader.0, leader.1),
                prev_log_id: None,
                leader_commit: Some(position(committed.0, committed.1)),
                entries: vec![entry],
            };
            assert_eq!(
                history.conflicts_with_append(&request),
                is_conflict,
                "case {number}"
            );
        }
    }
}
