//! The interface of a group's state machine: commands, their batches and outcomes, and queries.
//!
//! These types are stored or sent between nodes, so changing them needs a format feature. This
//! folder may use every other one but `scope` and `ports`.

pub mod batch;
pub mod command;
pub mod delivered;
pub(crate) mod named;
pub mod outcome;
pub mod query;
