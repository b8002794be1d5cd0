//! Commands for topics, queues and subscriptions, and for the events that they hold.
//!
//! May use `auth` for resource policies, and `messaging` for parked events.

pub(crate) mod queue;
mod search;
pub(crate) mod subscription;
pub(crate) mod topic;
