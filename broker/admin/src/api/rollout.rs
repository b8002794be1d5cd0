//! Plugin rollout: trials, backtests, deployments and reprocessing.

pub(crate) mod backtest;
pub(crate) mod change;
pub(crate) mod deployment;
pub(crate) mod preview;
pub(crate) mod redo;
pub(crate) mod resend;
mod target;
pub(crate) mod trial;
pub(crate) mod version;
