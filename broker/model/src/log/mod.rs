//! The interface of a group's state machine: commands, their batches and outcomes, and queries.
//!
//! All of it is stored or sent between nodes, so a change needs a format feature. It may use
//! `catalog` and the folders below that.

pub mod batch;
pub mod command;
pub mod delivered;
pub(crate) mod named;
pub mod outcome;
pub mod query;
