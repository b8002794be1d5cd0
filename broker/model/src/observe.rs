//! Statistics, reports, alarms, findings and logs.
//!
//! This folder may use `config`, `jobs`, `messaging`, `base` and `limit`.

pub mod alarm;
pub mod board;
pub mod finding;
pub mod histogram;
pub mod key_uses;
pub mod metric;
pub mod plugin_log;
pub mod printout;
pub mod push_status;
pub mod refusals;
pub mod report;
pub mod trace;
