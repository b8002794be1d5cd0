//! Changes of plugin versions: trials, backtests, deployments, their scores, and redos.
//!
//! It may use `observe`, `config` and the folders below that.

pub mod backtest;
pub(crate) mod candidate;
pub mod deployment;
pub mod redo;
pub mod score;
pub mod trial;
