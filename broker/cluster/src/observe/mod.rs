//! Metrics, and the statistics and reports that nodes collect from each other.
//!
//! It may use `node` and the folders below that.

pub(crate) mod metrics;
pub(crate) mod mirror;
pub(crate) mod node_reports;
