//! The command that carries a topic to another group.

use serde::{Deserialize, Serialize};

use crate::id::{Revision, SubscriptionId, TopicId};
use crate::tables::Row;

/// One part of a topic's move. The target ignores it unless it is at `stage`, so a repeat is safe.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TakeTopic {
    /// The topic.
    pub topic: TopicId,
    /// The revision that began the move.
    pub revision: Revision,
    /// The revision that the target must have adopted.
    pub needs: Revision,
    /// What this part contains.
    pub stage: TopicStage,
    /// The stage of the next part.
    pub next: TopicStage,
    /// Rows of the source. The proposal has the payloads that they refer to, in order.
    pub rows: Vec<Row>,
}

/// What the target of a topic's move needs next. Variants are only ever added at the end.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum TopicStage {
    /// Time to delete what an earlier stay has left of the topic and these subscriptions.
    Ask(Vec<SubscriptionId>),
    /// The sequence, the cursors and the bounds of the parked lists. Publishes work after this.
    Begin,
    /// The idempotency keys after this one.
    Keys(Option<[u8; 16]>),
    /// Plugin state, redos and parked events, from this row key on.
    Rows(Vec<u8>),
    /// The retained events before this sequence, newest first.
    Events(u64),
    /// The source's word that its deliveries have arrived, so that cursors may continue.
    Finish,
    /// Nothing.
    Done,
}
