//! Versions and their changes: trials, backtests, deployments, their scores, and redos.
//!
//! This folder may use `observe`, `config`, `jobs`, `messaging`, `auth`, `base` and `limit`.

pub mod backtest;
pub(crate) mod candidate;
pub mod change;
pub mod deployment;
mod hazard;
pub mod impact;
pub mod lookup_change;
pub mod redo;
pub mod resend;
pub mod review;
pub mod score;
pub mod trial;
pub mod version;
