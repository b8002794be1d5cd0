//! Health, metrics, history, alarms, retained events and plugin logs.

pub(crate) mod alarm;
pub(crate) mod dead_letters;
pub(crate) mod events;
pub(crate) mod exits;
pub(crate) mod explained;
pub(crate) mod health;
pub(crate) mod history;
pub(crate) mod live;
pub(crate) mod object_metrics;
pub(crate) mod plugin_log;
pub(crate) mod push_attempts;
pub(crate) mod search;
pub(crate) mod webhook_refusals;
