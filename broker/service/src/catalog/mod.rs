//! Configuration of topics, queues, subscriptions, plugins and schedules.

pub(crate) mod candidate;
pub(crate) mod close;
pub(crate) mod detach;
pub(crate) mod effects;
pub(crate) mod moves;
pub(crate) mod plugins;
pub(crate) mod pushes;
pub(crate) mod queues;
pub(crate) mod schedules;
pub(crate) mod subscriptions;
pub(crate) mod topics;
pub(crate) mod usage;
