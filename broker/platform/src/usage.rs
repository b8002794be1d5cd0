//! The resources that a process uses.

use std::time::Duration;

/// The resources that a process uses.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Usage {
    /// The user and system time of all its threads so far.
    pub cpu_time: Duration,
    /// Its resident memory.
    pub resident_bytes: u64,
}
