//! Metrics, and the statistics and reports that nodes collect from each other.
//!
//! It may use `node`, `routing`, `group`, `peer`, `membership`, `raft` and `waiting`.

pub(crate) mod metrics;
pub(crate) mod mirror;
pub(crate) mod node_reports;
