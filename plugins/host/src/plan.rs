//! Plans a request: follows each event through topics, filters and pipelines to its queues.
//!
//! A plan is bounded in the deliveries, parks, hops and decisions of its event, and in the bytes of
//! its changed forms (`output::draft`). The plans of a request and of the node have memory budgets
//! (`call::plan_budget`). An event that exceeds a limit is refused alone. Planning yields every few
//! hundred decisions (`yielding`).
//!
//! It may use all other folders except `rollout`.

pub(crate) mod decisions;
pub(crate) mod matches;
pub(crate) mod one_by_one;
pub(crate) mod planner;
pub(crate) mod ready;
pub(crate) mod ready_admission;
pub(crate) mod ready_route;
mod route_index;
pub(crate) mod shares;
pub(crate) mod side_by_side;
pub(crate) mod throttle;
pub(crate) mod yielding;
