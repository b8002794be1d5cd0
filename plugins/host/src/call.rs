//! Calls one configured plugin on batches of events: instance reuse, concurrency limits, and the
//! isolation of bad events.
//!
//! Each binding has a bounded number of running and waiting calls, of at most 64 events by default.
//! After a failed call its instance is dropped, and the events run again in smaller calls until
//! they pass or the bad event is alone (`batching`).
//!
//! It may use `compile`, `runtime` and `observe`.

pub(crate) mod audit;
mod audit_turns;
pub(crate) mod batching;
pub(crate) mod binding;
pub(crate) mod inspect;
pub(crate) mod instance_metrics;
pub(crate) mod isolation;
pub(crate) mod meter;
pub(crate) mod plan_budget;
pub(crate) mod setups;
pub(crate) mod shared;
pub(crate) mod side_lane;
