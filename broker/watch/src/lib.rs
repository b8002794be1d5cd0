//! Two weeks of metric history on each node, and the export of traces (`traces`).
//!
//! A [`Watcher`] samples the node's stats registries every ten seconds. For each resource, it keeps
//! an hour at a resolution of ten seconds, a day at two minutes, and two weeks at half an hour
//! (`series`, `tier`). The history has a memory limit (`history`), and is saved periodically
//! (`file`).
//!
//! # Invariants
//! 1. The history is not replicated. All replicas sample the same totals, because these come from
//!    the state machine's rows.
//! 2. Accepting an event never waits for this crate.
//! 3. The history is expendable: an unreadable file is discarded, and the node starts anyway.

mod file;
mod history;
mod series;
mod sums;
#[cfg(test)]
mod tests;
mod tier;
mod traces;
mod varint;
mod watcher;

pub use traces::{SpanCounts, Traces};
pub use watcher::Watcher;
