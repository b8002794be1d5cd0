//! The `plugin` commands that change what a subscription runs: backtests, deployments and redos.
//!
//! The broker runs each of these jobs, so a command can be interrupted at any point. May use
//! `catalog` and `messaging`.
//!
//! `candidate` reads the version that `backtest` compares and `deployment` rolls out, and
//! `progress` follows that rollout. `history` lists earlier deployments, and `redo` corrects the
//! messages of a faulty one.

pub(crate) mod backtest;
mod candidate;
pub(crate) mod capabilities;
pub(crate) mod deployment;
pub(crate) mod history;
mod progress;
pub(crate) mod redo;
mod whole_change;
