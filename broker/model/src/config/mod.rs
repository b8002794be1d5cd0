//! The settings that users give to topics, queues, subscriptions, plugins, links and schedules,
//! with their validation.
//!
//! It may use `jobs`, `messaging` and `base`.

pub mod digest;
pub mod guard;
pub mod link;
pub(crate) mod permissions;
pub mod pipeline;
pub mod plugin;
pub mod push;
pub mod queue;
pub mod schedule;
pub mod subscription;
pub mod topic;
