//! Changes of plugin versions: trials, backtests, deployments, guards and redos.

pub(crate) mod backtests;
pub(crate) mod deployment_states;
pub(crate) mod deployments;
pub(crate) mod guards;
pub(crate) mod ignored_parts;
mod previews;
pub(crate) mod redos;
mod resends;
pub(crate) mod trials;
pub(crate) mod versions;
