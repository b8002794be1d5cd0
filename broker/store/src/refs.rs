//! The contract between the tables and the log that decides when a segment may be recycled.
//!
//! **The tables own the reference counts, and the log owns the segments.** Rows refer to payloads
//! by the index of their log entry, which is the same on every node. The segment that holds the
//! entry differs between nodes. So the tables call [`Segments::segment_of`] once for each entry
//! that a batch touches, and count references per segment. The counts are rows too, and are written
//! atomically with the rows that hold the references.
//!
//! Payloads that were spilled or came with a snapshot are counted individually ([`crate::spill`]).
//! They no longer keep a segment alive.
//!
//! # The contract
//! The tables call [`Segments::flushed`] when a group is opened, when a snapshot is installed, and
//! after every sync. The log may recycle a segment when, for **every** group with entries in it:
//! 1. all those entries are purged, and none is after the group's last reported `applied`, from
//!    which a restart replays; and
//! 2. the segment is not in the group's last reported `live` set. A group that has not reported yet
//!    needs all its segments.
//!
//! This is sufficient because `live` contains every segment that the synced state, the current
//! state, or any state in between refers to. A later state can refer only to those segments, or to
//! entries after `applied`, whose segments the first rule retains.

use std::collections::BTreeSet;

use millrace_model::GroupId;

use crate::log::{Log, SegmentId};

/// The tables' interface to the log. The apply thread and the flusher call it, so its methods must
/// be fast and must not call back into the tables.
pub trait Segments: Send + Sync {
    /// Returns the segment that holds entry `index` of `group`, even if it is purged. Rows refer
    /// only to durable entries, so `None` means that the payload was spilled, or else is lost.
    fn segment_of(&self, group: GroupId, index: u64) -> Option<SegmentId>;

    /// Reports that the tables of `group` are durable up to and including `applied`, and need the
    /// segments in `live`. Each call replaces the previous report.
    fn flushed(&self, group: GroupId, applied: u64, live: &BTreeSet<SegmentId>);
}

impl Segments for Log {
    fn segment_of(&self, group: GroupId, index: u64) -> Option<SegmentId> {
        self.group(group).segment_of(index)
    }

    fn flushed(&self, group: GroupId, applied: u64, live: &BTreeSet<SegmentId>) {
        self.group(group).flushed(applied, live);
    }
}
