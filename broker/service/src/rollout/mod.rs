//! Testing and rolling out plugin versions: trials, backtests, deployments and redos.

pub(crate) mod backtest;
pub(crate) mod deployments;
pub(crate) mod redo;
pub(crate) mod trial;
