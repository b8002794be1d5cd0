//! Commands for topics, queues and subscriptions, and for the events that they hold.
//!
//! May use `auth` for resource policies, `messaging` for parked events, and `observe` for explanations.
//!
//! `topic`, `queue` and `subscription` manage one kind each. `search` and `find` look for events,
//! and `retry`, `resend` and `erase` act on the stored ones.

pub(crate) mod erase;
pub(crate) mod find;
pub(crate) mod queue;
pub(crate) mod resend;
pub(crate) mod retry;
mod search;
pub(crate) mod subscription;
pub(crate) mod topic;
