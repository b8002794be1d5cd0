//! Runs the plugins of one version in order, and compares two versions on live events.
//!
//! It may use `output` and the folders that `output` may use, and `observe`.

pub(crate) mod admitted;
pub(crate) mod chain;
pub(crate) mod comparison;
