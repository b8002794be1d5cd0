//! The window, which caches a queue's next *fresh* entries: those that were never received.

use std::collections::VecDeque;

use millrace_model::messaging::dead_letter::DeadLetterOrigin;
use millrace_model::{Origin, PayloadRef, Stamp, Timestamp};

use super::entry::Entry;

/// Enough for a busy queue between two scans, and small enough for many queues.
pub(crate) const WINDOW_ENTRIES_MAX: usize = 4_096;

/// Entries that one scan brings into the window.
pub(crate) const WINDOW_SCAN: usize = 1_024;

const _: () = assert!(WINDOW_SCAN <= WINDOW_ENTRIES_MAX);

/// The cached fields of a fresh entry.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct FreshEntry {
    pub(crate) sequence: u64,
    pub(crate) payload: PayloadRef,
    pub(crate) enqueued_at: Timestamp,
    pub(crate) due: Option<Timestamp>,
    pub(crate) letter: Option<Box<DeadLetterOrigin>>,
    pub(crate) is_late: bool,
    pub(crate) expires_at: Option<Timestamp>,
    pub(crate) stamp: Stamp,
    pub(crate) origin: Option<Origin>,
}

/// The next fresh entries.
///
/// Invariants:
/// - The sequences are ascending, and below `covered`.
/// - Each ready entry below `covered` is either here or in the queue's `returned`. Later ready
///   entries are only in rows.
/// - There are at most [`WINDOW_ENTRIES_MAX`] entries.
#[derive(Debug)]
pub(crate) struct Window {
    entries: VecDeque<FreshEntry>,
    covered: u64,
}

impl Window {
    /// Creates an empty window that starts at `covered`.
    pub(crate) fn new(covered: u64) -> Self {
        Self {
            entries: VecDeque::new(),
            covered,
        }
    }

    /// Returns the sequence below which all entries are tracked in memory.
    pub(crate) fn covered(&self) -> u64 {
        self.covered
    }

    /// Caches a newly appended entry, if the window reaches the tail and is not full.
    pub(crate) fn note_appended(&mut self, sequence: u64, entry: &Entry, is_ready: bool) {
        if self.covered != sequence {
            return;
        }
        if !is_ready {
            self.covered = sequence + 1;
        } else if self.entries.len() < WINDOW_ENTRIES_MAX {
            self.push(sequence, entry);
            self.covered = sequence + 1;
        }
    }

    /// Caches a ready entry that a scan found.
    pub(crate) fn push(&mut self, sequence: u64, entry: &Entry) {
        assert!(sequence >= self.covered, "the window is filled in order");
        assert_eq!(entry.receive_count, 0, "a fresh entry was never received");
        self.entries.push_back(FreshEntry {
            sequence,
            payload: entry.payload,
            enqueued_at: entry.enqueued_at,
            due: entry.due,
            letter: entry.letter.clone(),
            is_late: entry.is_late,
            expires_at: entry.expires_at,
            stamp: entry.stamp,
            origin: entry.origin,
        });
    }

    /// Declares that all ready entries below `covered` have been cached.
    pub(crate) fn cover(&mut self, covered: u64) {
        assert!(covered >= self.covered, "the window never shrinks");
        self.covered = covered;
    }

    pub(crate) fn front(&self) -> Option<&FreshEntry> {
        self.entries.front()
    }

    pub(crate) fn pop(&mut self) -> Option<FreshEntry> {
        self.entries.pop_front()
    }

    /// Removes an entry from any position, if it is cached.
    pub(crate) fn remove(&mut self, sequence: u64) {
        if let Some(index) = self.index_of(sequence) {
            self.entries.remove(index);
        }
    }

    fn index_of(&self, sequence: u64) -> Option<usize> {
        let sequence_of = |fresh: &FreshEntry| fresh.sequence;
        let search = self.entries.binary_search_by_key(&sequence, sequence_of);
        search.ok()
    }

    pub(crate) fn len(&self) -> u64 {
        self.entries.len() as u64
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.entries.is_empty()
    }

    pub(crate) fn holds(&self, sequence: u64) -> bool {
        self.index_of(sequence).is_some()
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = &FreshEntry> {
        self.entries.iter()
    }
}

impl From<FreshEntry> for Entry {
    fn from(fresh: FreshEntry) -> Self {
        Self {
            due: fresh.due,
            is_late: fresh.is_late,
            expires_at: fresh.expires_at,
            stamp: fresh.stamp,
            origin: fresh.origin,
            ..Self::new(fresh.payload, fresh.enqueued_at, fresh.letter)
        }
    }
}
