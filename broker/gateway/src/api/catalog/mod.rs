//! Topics, queues, subscriptions, schedules and plugins.

pub(crate) mod dry_run;
pub(crate) mod named;
pub(crate) mod plugin;
pub(crate) mod queue;
pub(crate) mod schedule;
pub(crate) mod secrets;
pub(crate) mod subscription;
pub(crate) mod topic;
pub(crate) mod usage;
pub(crate) mod view;
