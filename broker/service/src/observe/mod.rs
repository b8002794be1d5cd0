//! Monitoring: stats, node reports, diagnoses, explanations, plugin logs and alarms.

pub(crate) mod alarms;
pub(crate) mod diagnosis;
pub(crate) mod explain;
pub(crate) mod explanation;
pub(crate) mod history;
pub(crate) mod live_streams;
pub(crate) mod plugin_log;
pub(crate) mod reports;
