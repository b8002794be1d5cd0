//! Tracks the leader of each group, forwards requests and commands to it, and propagates catalog
//! changes to the data groups.
//!
//! This folder may use `group`, `peer` and `raft`.

pub(crate) mod catalog_follower;
pub(crate) mod command_forwarder;
pub(crate) mod forward;
pub(crate) mod route;
mod trail;
