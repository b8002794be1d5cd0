//! Metrics, history, alarms, traces, explanations and diagnoses.

pub(crate) mod alarms;
pub(crate) mod explained;
mod field_changes;
mod find;
pub(crate) mod history;
pub(crate) mod history_of_exits;
pub(crate) mod incidents;
pub(crate) mod mails;
pub(crate) mod metrics;
pub(crate) mod operations;
pub(crate) mod series;
pub(crate) mod traces;
