//! The message counts of a queue.

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// The counters that `GET /v1/queues/{queue}` adds to the configuration.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct QueueCounters {
    /// Messages that are neither leased nor delayed. In a FIFO queue, some may be blocked by an
    /// earlier message.
    pub ready: u64,
    /// Leased messages.
    pub leased: u64,
    /// Delayed messages.
    pub delayed: u64,
    /// Acked messages that a rewind can restore.
    pub rewindable: u64,
    /// Age of the oldest ready message, in seconds; null when none is ready.
    pub oldest_ready_age_seconds: Option<u64>,
    /// Stored size of all messages, in bytes.
    pub bytes: u64,
}

impl QueueCounters {
    /// Adds the counters of another partition.
    pub fn add(&mut self, other: &Self) {
        self.ready += other.ready;
        self.leased += other.leased;
        self.delayed += other.delayed;
        self.rewindable += other.rewindable;
        self.bytes += other.bytes;
        self.oldest_ready_age_seconds = self
            .oldest_ready_age_seconds
            .max(other.oldest_ready_age_seconds);
    }

    /// The number of ready, leased and delayed entries.
    #[must_use]
    pub fn entries(&self) -> u64 {
        self.ready + self.leased + self.delayed
    }
}
