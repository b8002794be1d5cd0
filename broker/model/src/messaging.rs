//! Messages in queues and topics: receipts, dead letters, decisions, plugin state and totals.
//!
//! This folder may use `base` and `limit`.

pub mod dead_letter;
pub mod decision;
pub mod erasure;
pub mod exit;
pub mod feed;
pub mod intake;
pub mod kind;
pub mod memory;
pub mod notification;
pub(crate) mod origin;
pub mod output;
pub mod partition;
pub mod receipt;
pub(crate) mod stamp;
pub mod state;
pub mod timeline;
pub mod timer;
pub mod totals;
pub mod transaction;
