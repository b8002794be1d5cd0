//! The writer's position in the log, which recovery hands to the writer.

use std::collections::BTreeSet;

use millrace_model::GroupId;

use crate::log::checkpoint::Checkpoint;
use crate::log::outline::PendingOutlines;
use crate::log::tail::Tail;
use crate::log::watermark::Watermark;

/// Everything that the writer needs to continue the log.
pub(crate) struct WriteCursor {
    /// The file that records how far the log was synced, so that a lost segment is detected.
    pub(crate) watermark: Watermark,
    /// A random id that the log's segments and its watermark share.
    pub(crate) log_id: u64,
    /// The groups that the watermark file lists. The first write of any other group updates it.
    pub(crate) watermarked_groups: BTreeSet<GroupId>,
    /// The state that results from all records so far, including those that are not yet written.
    pub(crate) checkpoint: Checkpoint,
    /// The segment that is being written.
    pub(crate) tail: Tail,
    pub(crate) next_segment_id: u64,
    /// The record lists of recently filled segments, which are saved later to speed up startup.
    pub(crate) outlines: PendingOutlines,
}
