//! Limits on the work and the memory of queue rules (`docs/reference/queue-rules.md`).

/// Most entries of a FIFO queue that are leased or resting. Both kinds are held in memory.
pub const QUEUE_HELD_MAX: u64 = 1_000_000;

/// Most expired entries that one receive drops. Ticks and later receives drop the rest.
pub const RECEIVE_EXPIRED_MAX: usize = 1_000;

/// Most full queues that one redrive skips; it stops at the next one.
pub const REDRIVE_FULL_QUEUES_MAX: usize = 1_024;

/// How long a late ack can delete the dead letter of its message, in milliseconds: twelve hours,
/// like the longest lease.
pub const LATE_ACK_MS: u64 = 12 * 3_600 * 1_000;

/// Most partitions of a queue.
pub const PARTITIONS_MAX: u32 = 32;

/// How long a queue's history keeps an exit, in milliseconds.
pub const HISTORY_MS: u64 = 7 * 86_400_000;

/// Most bytes of the histories of all queues in one group.
pub const HISTORY_BYTES_MAX: u64 = 256 * 1024 * 1024;

/// Most exits that one read of a history returns.
pub const HISTORY_READ_EXITS_MAX: u32 = 8_192;
