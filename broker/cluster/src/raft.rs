//! The adapters for openraft: its types, the log, the state machine, snapshots and leadership.
//!
//! This folder may use `waiting` and `platform`, and does no networking.

pub(crate) mod apply;
pub(crate) mod bad_entry;
pub(crate) mod clock;
pub(crate) mod codec;
pub(crate) mod confirmations;
pub(crate) mod election_pause;
pub(crate) mod fence;
pub(crate) mod history;
pub(crate) mod incoming_snapshot;
pub(crate) mod leadership;
pub(crate) mod log_store;
pub(crate) mod position;
pub(crate) mod sampler;
pub(crate) mod snapshot;
pub(crate) mod spill;
pub(crate) mod state_machine;
pub(crate) mod term_starts;
pub(crate) mod types;
pub(crate) mod wall_clock;
