//! The writer's position in the log, which recovery hands to the writer.

use std::collections::BTreeSet;

use millrace_model::GroupId;

use crate::log::checkpoint::Checkpoint;
use crate::log::outline::PendingOutlines;
use crate::log::tail::Tail;
use crate::log::watermark::Watermark;

pub(crate) struct WriteCursor {
    pub(crate) watermark: Watermark,
    /// The random id of the log.
    pub(crate) log: u64,
    /// Groups that the watermark names.
    pub(crate) watermarked_groups: BTreeSet<GroupId>,
    /// The state that results from all records framed so far.
    pub(crate) checkpoint: Checkpoint,
    pub(crate) tail: Tail,
    /// The next segment's number.
    pub(crate) next_id: u64,
    pub(crate) outlines: PendingOutlines,
}
