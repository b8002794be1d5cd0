//! Log entries, and the identifiers of entries and segments.

use bytes::Bytes;

/// The position of an entry. Ordered by term, then index, as Raft compares logs.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct LogId {
    /// The leader's term.
    pub term: u64,
    /// The index in the group's log, assigned by Raft.
    pub index: u64,
}

impl LogId {
    /// Creates the id of the entry that the leader of `term` wrote at `index`.
    pub const fn new(term: u64, index: u64) -> Self {
        Self { term, index }
    }
}

/// One entry of a group's log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LogEntry {
    /// The leader's term.
    pub term: u64,
    /// The index in the group's log, assigned by Raft.
    pub index: u64,
    /// The kind of `body` (blank, command, membership), as defined by the caller.
    pub tag: u8,
    /// Opaque bytes, at most
    /// [`LogOptions::body_bytes_max`](crate::log::LogOptions::body_bytes_max).
    pub body: Bytes,
}

impl LogEntry {
    /// Returns the entry's term and index.
    pub const fn id(&self) -> LogId {
        LogId::new(self.term, self.index)
    }
}

/// The number of a segment. Numbers increase along the log and are never reused, even when files
/// are.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct SegmentId(pub u64);

/// A place in the node's log: a segment's number, and an offset in it. Later places are greater.
pub type LogOffset = (u64, u32);
