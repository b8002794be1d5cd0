//! Runs the plugins of one version in order, and compares two versions on live events.
//!
//! The version that does not decide runs in the background (`comparison`), unless it is stateful
//! (see `plan::side_by_side`).
//!
//! It may use `output`, `call`, `runtime` and `observe`.

pub(crate) mod admitted;
pub(crate) mod chain;
pub(crate) mod comparison;
pub(crate) mod numbered;
pub(crate) mod versions;
