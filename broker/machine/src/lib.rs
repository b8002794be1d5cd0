//! The rules of the broker: a pure, synchronous state machine. Batches go in, outcomes come out,
//! and rows of [`millrace_model::Tables`] hold everything that lasts.
//!
//! One type, [`Machine`], serves both kinds of groups. In group 0 it keeps the catalog; in a data
//! group it keeps queues, parked events and deduplication windows. `commands` has a file for each
//! verb, or for a few that belong together; the parts that they work on stand beside it, and know
//! nothing of the machine. The life of an event is read in this order: `commands/publish.rs`
//! (acceptance), `queue/append.rs` (it becomes an entry), `queue/receive.rs` (a lease),
//! `queue/settle.rs` (ack, nack, extend), `queue/expire.rs` (what time does to it),
//! `commands/redrive.rs` (dead letters come back). `commands/cursor.rs` takes subscriptions over
//! the events that topics keep. What is for another group goes through `outbox.rs` here and
//! `inbox.rs` there; a queue that moves to another group, through `moves.rs`.
//!
//! What it is not: there is no IO, clock, randomness, thread or hash map here, and nothing is known
//! of logs, of Raft or of HTTP. The same batches give the same rows on every node, byte for byte;
//! everything in memory can be made again from the rows, and never decides anything that the rows
//! do not.

mod audit;
mod catalog;
mod deduplication;
mod group;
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
pub use messaging::outbox::{Cargo, Outbox};
pub use moves::queue::source::{Departure, Portion};
pub use queue::Receivable;
pub use references::references;
pub use salvage::{Discrepancy, Survivors, reconcile};
pub use storage::memory::MemoryTables;
