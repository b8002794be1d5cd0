//! Reaches a group wherever it is led: routes, and requests and commands for other nodes.
//!
//! It may use `group` and the folders below that.

pub(crate) mod catalog_follower;
pub(crate) mod command_forwarder;
pub(crate) mod forward;
pub(crate) mod route;
