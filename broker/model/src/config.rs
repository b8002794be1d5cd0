//! The configuration of topics, queues, subscriptions, plugins, lookups, links and schedules, and
//! its validation.
//!
//! It may use `jobs`, `messaging`, `auth`, `base` and `limit`.

pub mod admission;
pub mod canary;
pub mod digest;
pub mod guard;
pub mod link;
pub mod lookup;
pub(crate) mod permissions;
pub mod pipeline;
pub mod plugin;
pub mod push;
pub mod queue;
pub mod routing;
pub mod schedule;
pub mod subscription;
pub mod topic;
pub mod webhook;
