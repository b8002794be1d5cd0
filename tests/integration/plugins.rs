//! Plugins at work: admission, pipelines, state, failures and logs.

pub(crate) mod admission;
pub(crate) mod author;
mod costs;
pub(crate) mod expressions;
pub(crate) mod hostile;
pub(crate) mod logs;
mod lookup_commands;
mod lookups;
pub(crate) mod parked;
pub(crate) mod pipelines;
pub(crate) mod safety;
pub(crate) mod states;
mod tenants;
pub(crate) mod timers;
