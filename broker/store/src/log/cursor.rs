//! What the opening of a log hands to its writer.

use std::collections::BTreeSet;

use millrace_model::GroupId;

use crate::log::checkpoint::Checkpoint;
use crate::log::outline::Recent;
use crate::log::tail::Tail;
use crate::log::watermark::Watermark;

/// The writer's position in the log.
pub(crate) struct Start {
    pub(crate) watermark: Watermark,
    pub(crate) log: u64,
    /// Groups that the watermark names.
    pub(crate) known: BTreeSet<GroupId>,
    pub(crate) stream: Checkpoint,
    pub(crate) tail: Tail,
    /// The next segment's number.
    pub(crate) next_id: u64,
    pub(crate) outlines: Recent,
}
