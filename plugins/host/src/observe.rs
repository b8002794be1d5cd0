//! Counters, scores and logs of plugins and subscriptions on this node.
//!
//! This folder only records. It uses no other folder.

pub(crate) mod fuel_account;
pub(crate) mod log_ring;
pub(crate) mod log_writer;
pub(crate) mod owner;
pub(crate) mod score;
pub(crate) mod stats;
pub(crate) mod tally;
