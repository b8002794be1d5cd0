//! Topics, queues, subscriptions, schedules and plugins.

pub(crate) mod dry_run;
mod impact;
mod link;
pub(crate) mod lookup;
mod membership;
pub(crate) mod plugin;
pub(crate) mod project;
mod queue;
pub(crate) mod resource;
mod schedule;
pub(crate) mod subscription;
mod topic;
pub(crate) mod usage;
pub(crate) mod view;
