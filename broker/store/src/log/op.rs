//! The operations that are queued for the writer, and their effects on the in-memory state.

use millrace_model::GroupId;

use crate::log::record::Body;
use crate::log::{Callback, LogId, SegmentId};

/// One operation in the queue of the writer.
pub(crate) struct Op {
    /// The sequence number among all operations of the node, which is their order on disk.
    pub(crate) number: u64,
    pub(crate) group: GroupId,
    pub(crate) action: Action,
    /// The size of its bodies, which counts against the queue's limit.
    pub(crate) bytes: usize,
    pub(crate) done: Option<Callback>,
}

/// An entry whose checksums have been computed.
pub(crate) struct EntryRecord {
    pub(crate) id: LogId,
    pub(crate) tag: u8,
    pub(crate) body: Body,
}

/// The kind of an operation, with its arguments.
pub(crate) enum Action {
    Append(Vec<EntryRecord>),
    Vote(Body),
    /// Holds the id of the last entry that remains.
    Truncate(Option<LogId>),
    Purge(LogId),
    Reset,
    /// Starts a new segment, if this one is still active.
    EndSegment(SegmentId),
    /// Writes an empty record, so that a sync is timed.
    Probe,
}

/// A change to the in-memory state, applied once its record is synced. Effects are applied in log
/// order.
pub(crate) enum Effect {
    Entry(GroupId, super::index::EntryLocation),
    Truncate(GroupId, Option<LogId>),
    Purge(GroupId, LogId),
    Reset(GroupId),
    /// The operation is complete.
    Finish {
        number: u64,
        group: GroupId,
        bytes: usize,
        done: Option<Callback>,
    },
}
