//! Runs a version without delivering anything: trials, backtests and state migrations.
//!
//! It may use all other folders.

pub(crate) mod backtest;
pub(crate) mod migration;
pub(crate) mod trial;
