//! Plugin rollout: trials, backtests, deployments and reprocessing.

pub(crate) mod backtest;
pub(crate) mod deployment;
pub(crate) mod redo;
pub(crate) mod trial;
