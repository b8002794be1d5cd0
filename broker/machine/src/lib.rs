//! The broker's rules, as a deterministic state machine. [`Machine::apply`] takes a batch of
//! commands, updates the rows of [`millrace_model::Tables`], and returns an outcome for each
//! command. In group 0 the machine holds the catalog. In a data group it holds topics and queues.
//!
//! This crate has no I/O, clock, randomness, threads or hash maps. Equal batches produce equal rows
//! on every node, byte for byte. All state in memory can be rebuilt from the rows.
//!
//! Each folder holds the state of one feature, and implements its commands as methods of
//! [`Machine`]. To follow an event, read `messaging/publish.rs`, and then `append.rs`,
//! `receive.rs`, `settle.rs` and `expire.rs` in `queue`.
//!
//! # Terms
//!
//! - An *entry* is a message in a queue. It is ready, delayed or leased.
//! - A *fresh* entry has never been received.
//! - A *lane* holds the ready entries of one key or priority, in order.
//! - A *payload* is an event's bytes in the log. Each row that refers to it holds one reference.
//! - An *update* is a catalog change that a data group must *adopt*.
//! - A *dead row* belongs to a purged or deleted resource, until a tick *sweeps* it.
//! - A *touched* value was opened with `edit` in this batch, and is written at its end.
//! - A *space* is the key range of one plugin state.
//! - A moving queue is *frozen* in its source group. In its target it is first *awaited*, and then
//!   *incoming* until all of its rows have arrived.

mod audit;
mod catalog;
mod deduplication;
mod group;
mod history;
mod jobs;
mod machine;
mod messaging;
mod moves;
mod plugin_state;
mod queue;
mod references;
mod rollout;
mod salvage;
mod storage;
mod topic;

pub use catalog::layout::restore_layout;
pub use group::recovery::mark_restored;
pub use machine::{Applied, Machine};
pub use messaging::outbox::{Outbox, OutboxBatch};
pub use moves::queue::source::{Departure, MovePart};
pub use queue::Receivable;
pub use references::references;
pub use salvage::{Discrepancy, Survivors, reconcile};
pub use storage::memory::MemoryTables;
