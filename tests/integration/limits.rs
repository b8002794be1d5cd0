//! Bad and oversized input, many clients, and full disks.

pub(crate) mod bad_events;
pub(crate) mod bad_input;
pub(crate) mod bounds;
pub(crate) mod crowds;
pub(crate) mod disk;
pub(crate) mod freed_space;
pub(crate) mod fuzz;
pub(crate) mod probe;
