//! Calls one configured plugin on batches of events: instance reuse, concurrency limits, and the
//! isolation of bad events.
//!
//! It may use `compile`, `runtime` and `observe`.

pub(crate) mod audit;
pub(crate) mod batching;
pub(crate) mod binding;
pub(crate) mod inspect;
pub(crate) mod instance_metrics;
pub(crate) mod isolation;
pub(crate) mod plan_budget;
pub(crate) mod shared;
pub(crate) mod side_lane;
