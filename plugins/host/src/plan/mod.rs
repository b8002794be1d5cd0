//! Plans a request: follows each event through topics, filters and pipelines to its queues.
//!
//! It may use every folder but `rollout`.

pub(crate) mod decisions;
pub(crate) mod matches;
pub(crate) mod planner;
pub(crate) mod ready_admission;
pub(crate) mod ready_route;
pub(crate) mod side_by_side;
pub(crate) mod throttle;
pub(crate) mod yielding;
