//! Requests that wait on this node: receivers without messages, and commands without a batch.
//!
//! This folder uses no other.

pub(crate) mod backlog;
pub(crate) mod piggyback;
pub(crate) mod returns;
pub(crate) mod waiters;
