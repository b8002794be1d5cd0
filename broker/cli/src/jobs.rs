//! Commands for the resources that the broker runs in the background: links and schedules.
//!
//! May use `catalog` and `config`, whose options and documents they share.

pub(crate) mod link;
pub(crate) mod schedule;
