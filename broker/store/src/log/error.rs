//! The errors of the log.

use std::sync::Arc;

use millrace_model::GroupId;

use crate::fault::{Damage, IoFault};

/// An error of the log. `Io`, `Damage`, `Newer`, `Lost` and `Poisoned` concern the disk. Most
/// others report a mistake of the caller.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum LogError {
    /// A system call failed.
    #[error(transparent)]
    Io(#[from] IoFault),
    /// Data on disk is corrupt or missing.
    #[error(transparent)]
    Damage(#[from] Damage),
    /// A newer broker wrote the log. The message states the remedy.
    #[error("{0}")]
    Newer(String),
    /// The log ends before the position that the watermark records as synced. The node must be
    /// re-seeded.
    #[error("the log has lost acknowledged records: {0}")]
    Lost(String),
    /// Another process has the log open.
    #[error("the log in {0} is in use: stop the broker that is using it, or use another directory")]
    InUse(String),
    /// An earlier write or sync failed, so the log accepts no more writes. The node must stop.
    #[error("the log has failed and accepts no more writes: {0}")]
    Poisoned(Arc<LogError>),
    /// The writer thread panicked. The node must stop.
    #[error("the log's writer has panicked")]
    WriterPanicked,
    /// The log was closed.
    #[error("the log is closed")]
    Closed,
    /// The indexes of appended entries are not consecutive.
    #[error("group {group}: entry {got} does not follow {last}")]
    OutOfOrder {
        /// The group written to.
        group: GroupId,
        /// The last index in the log.
        last: u64,
        /// The index that was to be appended.
        got: u64,
    },
    /// An entry or a vote exceeds the size limit of a record.
    #[error("{bytes} bytes do not fit into a record of at most {max}")]
    TooLarge {
        /// The size of the rejected body.
        bytes: usize,
        /// The limit, in bytes.
        max: usize,
    },
    /// The entry was never written, was truncated, or was purged and its segment recycled.
    #[error("group {group}: no entry {index}")]
    Missing {
        /// The group that was read.
        group: GroupId,
        /// The requested index.
        index: u64,
    },
    /// The requested payload extends beyond the end of its entry.
    #[error("group {group}: entry {index} has {body} bytes, but {end} were requested")]
    OutOfBody {
        /// The group that was read.
        group: GroupId,
        /// The requested index.
        index: u64,
        /// The length of the entry's body, in bytes.
        body: u32,
        /// The end offset of the requested payload.
        end: u64,
    },
    /// The options are invalid.
    #[error("log options: {0}")]
    Options(&'static str),
}

impl LogError {
    /// Returns whether the disk or a quota is full.
    pub fn is_full(&self) -> bool {
        matches!(self, Self::Io(fault) if fault.is_full())
    }
}
