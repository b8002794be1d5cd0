//! The monotonic clock: the system's, or under `cfg(simulation)` the simulated node's.

#[cfg(not(simulation))]
pub(crate) use std::time::Instant;

#[cfg(simulation)]
pub(crate) use tokio::time::Instant;
