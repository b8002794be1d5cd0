//! Checks the outputs of a plugin, and turns them into events and deliveries.
//!
//! It may use `call` and `runtime`, but runs no plugin.

pub(crate) mod check;
pub(crate) mod draft;
pub(crate) mod edit;
pub(crate) mod targets;
