//! The storage of a node: a write-ahead log, tables on fjall for the replicated state, and
//! snapshots of both.
//!
//! - [`log`] owns the segment files. It stores opaque entries by group, term and index.
//! - [`tables`] owns the rows of each group, and counts their references to payloads in the log.
//! - [`refs`] is the contract between the two that decides when a segment may be recycled.
//! - [`spill`] moves long-lived payloads out of sparse segments and into the tables.
//! - [`snapshot`] streams a group's rows and payloads to another node or to a backup.
//!
//! The log is the source of truth: after a crash, the tables are at an earlier commit, and the log
//! is replayed from there. This crate does not depend on Raft, queues or HTTP. `cluster` adapts it
//! to Raft.

mod clock;
pub mod disk;
pub mod fault;
mod kv;
pub mod log;
mod read_cache;
pub mod refs;
#[cfg(simulation)]
pub mod simulation;
pub mod snapshot;
pub mod spill;
pub mod tables;
