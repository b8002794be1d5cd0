//! The node's write-ahead log. All Raft groups of the node share one ordered stream of records, so
//! that one fdatasync covers many batches.
//!
//! # Contents
//! Entries, votes, truncations, purges and committed positions are records in a sequence of
//! fixed-size segment files. A payload is stored only once, in its entry. The tables refer to it by
//! index, offset and length, and report which segments they need ([`crate::refs`]).
//!
//! Callers queue operations through a [`GroupLog`]. One thread writes them (`writer`), and another
//! prepares empty segments (`spares`). `recovery` rebuilds the in-memory state at startup.
//!
//! # Invariants
//! 1. When a callback gets `Ok`, its operation and all earlier operations of the node are on disk.
//! 2. An entry is readable as soon as [`GroupLog::append`] returns, before it is durable.
//! 3. A group's entries are consecutive in `(purged, last]`. A gap found at startup is damage.
//! 4. A segment is reused only after a synced checkpoint no longer lists it. It leaves that list
//!    only when every group has durably purged its entries, and the synced tables have applied them
//!    and no longer refer to them ([`GroupLog::flushed`]).
//! 5. Old records in a reused file never appear valid, because a record's checksum is salted with
//!    the segment's random nonce and the record's offset.
//! 6. Nothing is written after a failed write or sync. A full disk does not count as such a
//!    failure: see [`Log::space`].
//! 7. Opening the log discards a torn tail of the last segment, which was never acknowledged. Any
//!    other unreadable record fails [`Log::open`], or is listed by [`Log::damage`] once it is
//!    found. A log that ends before its watermark fails to open, so a lost log is never mistaken
//!    for a new one.
//! 8. Truncated entries never reappear, even if the segment with the truncation's record is
//!    recycled before theirs, because checkpoints record the truncations of older segments.

mod cache;
mod checkpoint;
mod cursor;
mod damage;
mod entry;
mod error;
mod format;
mod group;
mod group_state;
mod index;
mod metrics;
mod node;
mod op;
mod options;
mod outline;
mod pacing;
mod payload;
mod pin;
mod pinned;
mod read;
mod record;
mod recovery;
mod replay;
mod reservations;
mod retention;
mod retirement;
mod salvage;
mod scan;
mod sealed;
mod segment;
mod shared;
#[cfg_attr(simulation, path = "log/signal_simulated.rs")]
mod signal;
#[cfg_attr(simulation, allow(dead_code, reason = "its thread does not run"))]
mod spares;
mod state;
mod tail;
#[cfg_attr(simulation, path = "log/threads_simulated.rs")]
mod threads;
mod verify;
mod watermark;
mod writer;

pub use entry::{LogEntry, LogId, LogOffset, SegmentId};
pub use error::LogError;
pub use group::{Callback, GroupLog};
pub(crate) use index::EntryRun;
pub use metrics::{LogMetrics, LogStats};
pub use node::{Log, SegmentUse, Space};
pub use options::{LogOptions, SyncObserver};
pub use pin::LogPin;
pub use reservations::Reservation;
pub use salvage::LogDamage;
pub(crate) use segment::random;
