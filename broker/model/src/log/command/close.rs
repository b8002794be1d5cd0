//! The first step of deleting a queue on a condition.

use serde::{Deserialize, Serialize};

use crate::base::id::QueueId;

/// Checks a condition for deleting a queue, and keeps it true until the catalog has deleted it.
///
/// The queue and the catalog are in different groups, so no single command can do both. The outcome
/// is the deadline for [`super::CatalogCommand::Before`]. A queue that is not deleted opens again
/// by itself, after that deadline.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Close {
    /// The queue.
    pub queue: QueueId,
    /// What must hold.
    pub condition: CloseIf,
}

/// The condition of a [`Close`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum CloseIf {
    /// The queue has no entry. It then accepts none.
    Empty,
    /// The queue had no receive for this many milliseconds. It then allows none.
    IdleFor(u64),
}
