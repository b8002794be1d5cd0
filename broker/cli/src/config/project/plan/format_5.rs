//! Orders the single writes of an apply for a cluster below format 6, which has no changes.

mod handover;
pub(super) mod order;
mod review;
mod strategy;
