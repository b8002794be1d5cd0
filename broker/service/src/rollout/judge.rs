//! Judges a change: `review` before it is made, and `guard` while it is on trial.

pub(crate) mod guard;
pub(super) mod review;
