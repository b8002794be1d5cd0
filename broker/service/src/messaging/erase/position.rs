//! The stages of an erasure, and the position that its client passes from request to request.

use std::collections::{BTreeMap, BTreeSet};

use data_encoding::BASE64URL_NOPAD;
use millrace_model::base::row;
use millrace_model::log::query::MessageHolder;
use millrace_model::messaging::erasure::ErasureRequest;
use millrace_model::{Origin, QueueId, SubscriptionId, TopicId};
use serde::{Deserialize, Serialize};

use crate::ServiceError;

/// What an erasure does, in this order. Data flows from earlier places to later ones, so what
/// leaves a place before its turn is found in a later one.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(super) enum Stage {
    #[default]
    Start,
    /// All topics are searched before anything is deleted, so that a refusal changes nothing.
    Search(TopicId),
    /// Searches a topic that a queue has fed for the events that were made from selected ones.
    Follow(TopicId),
    /// Repeats that if it has found events which an earlier search could not follow yet.
    EndFollow,
    EraseEvents(TopicId),
    State(SubscriptionId),
    Timers(SubscriptionId),
    AwaitParks,
    Parked(MessageHolder),
    /// Begins a pass over the queues.
    BeginRound,
    /// The queues with this many queues before them in a chain of dead-letter queues.
    Queues(u32, QueueStage),
    /// Repeats the pass if messages went against its order.
    EndRound,
    /// The digest, name and version of a lookup.
    Lookup(String, String, String),
    Schedule(String),
    /// Goes back to follow what pushes have published meanwhile.
    EndPass,
    End,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(super) enum QueueStage {
    AwaitDeliveries,
    /// A partition's messages, and then its rewindable ones.
    Holder(QueueId, MessageHolder),
}

/// Where an erasure continues. The client can forge it, so it grants no right.
#[derive(Default, Serialize, Deserialize)]
pub(super) struct Position {
    is_dry: bool,
    pub(super) stage: Stage,
    /// The first sequence that the stage has yet to examine.
    pub(super) from: u64,
    /// The last key that the stage has examined.
    pub(super) after_key: Option<String>,
    /// The selected events.
    pub(super) events: BTreeMap<TopicId, BTreeSet<u64>>,
    /// The ids of those that a stateful plugin may have kept, as JSON escapes them.
    pub(super) held_ids: BTreeSet<String>,
    /// The places of other accounts that selected or erased events were delivered to.
    pub(super) foreign: BTreeSet<MessageHolder>,
    /// The queues that got edited copies of such events before messages named their events.
    pub(super) untraced: BTreeSet<QueueId>,
    /// The number of finished passes over the queues.
    pub(super) rounds: u32,
    /// The depth of each partition, and its count of returned messages, when this pass began.
    pub(super) marks: BTreeMap<QueueId, (u32, u64)>,
    /// The search of each topic that a queue has fed.
    pub(super) fed: BTreeMap<TopicId, FedTopic>,
    /// The events from which selected events of these topics were made.
    pub(super) fed_from: BTreeSet<Origin>,
    /// Whether one of these topics must be searched again.
    pub(super) must_follow_again: bool,
    /// How often the erasure has gone back to them from its end.
    pub(super) passes: u32,
}

#[derive(Default, Serialize, Deserialize)]
pub(super) struct FedTopic {
    /// The sequence number at which the search resumes, initially 0.
    pub(super) from: u64,
    /// The topics from which its examined events were made.
    pub(super) sources: BTreeSet<TopicId>,
    /// Its events that are selected only because of their origin.
    pub(super) derived: BTreeSet<u64>,
    /// Its events that have a text, and stay unless their origin turns out to be selected.
    pub(super) mentions: BTreeSet<u64>,
    /// Whether it has or had events that the erasure follows.
    pub(super) is_reached: bool,
}

impl Position {
    pub(super) fn parse(request: &ErasureRequest) -> Result<Self, ServiceError> {
        let is_dry = request.dry_run;
        let Some(text) = &request.after else {
            return Ok(Self {
                is_dry,
                ..Self::default()
            });
        };

        let bytes = BASE64URL_NOPAD.decode(text.as_bytes()).ok();
        let position = bytes.and_then(|bytes| row::decode::<Self>("a position", &bytes).ok());
        position
            .filter(|position| position.is_dry == is_dry)
            .ok_or_else(|| {
                let detail = "must be the `next` of the previous response to the same request";
                ServiceError::problem("/after", "invalid_value", detail)
            })
    }

    pub(super) fn text(&self) -> String {
        BASE64URL_NOPAD.encode(&row::encode(self))
    }

    /// Moves to the start of a stage, unless it is in that stage already.
    pub(super) fn go_to(&mut self, stage: Stage) {
        if self.stage != stage {
            self.stage = stage;
            self.from = 0;
            self.after_key = None;
        }
    }

    pub(super) fn selects(&self, origin: Origin) -> bool {
        let sequences = self.events.get(&origin.topic);
        sequences.is_some_and(|sequences| sequences.contains(&origin.sequence))
    }
}
