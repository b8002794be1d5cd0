//! Runs plugins on events only to look: nothing is delivered, counted or logged.
//!
//! `rehearsal` runs one routing. `impact` compares two for a plan, and `backtest` two that differ
//! in one version. `trial` runs a single plugin.

pub(crate) mod backtest;
pub(super) mod impact;
pub(super) mod rehearsal;
pub(crate) mod trial;
