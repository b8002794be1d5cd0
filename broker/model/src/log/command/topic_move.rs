//! The command that carries a topic to another group.

use serde::{Deserialize, Serialize};

use crate::base::id::{Revision, TopicId};
use crate::base::row::Row;
use crate::log::outcome::TopicStage;

/// One part of a topic's move. The target ignores it unless it is at `stage`, so a repeat is safe.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TopicMovePart {
    /// The topic.
    pub topic: TopicId,
    /// The revision that began the move.
    pub revision: Revision,
    /// The revision that the target must have adopted.
    pub min_revision: Revision,
    /// The stage of this part.
    pub stage: TopicStage,
    /// The stage of the next part.
    pub next: TopicStage,
    /// Rows of the source. The proposal has the payloads that they refer to, in order.
    pub rows: Vec<Row>,
}
