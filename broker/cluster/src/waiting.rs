//! Receivers that wait for messages, and commands that wait for a batch.
//!
//! This folder uses no other.

pub(crate) mod backlog;
pub(crate) mod piggyback;
pub(crate) mod returns;
pub(crate) mod waiters;
