//! Moves topics between groups, and tracks the topics that are arriving, leaving or gone.
//! `docs/internals/topic-moves.md` has the protocol.

mod changes;
mod gate;
mod source;
mod target;

use std::collections::BTreeMap;

use millrace_model::base::row;
use millrace_model::log::command::{CatalogUpdate, TopicStage};
use millrace_model::{Fault, GroupId, Revision, SubscriptionId, Tables, Timestamp, TopicId};
use serde::{Deserialize, Serialize};

use crate::storage::keys;
use crate::storage::scan::{damaged, each_tagged};

/// The stored state of one topic's move in this group.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct TopicMove {
    /// The revision that began the move.
    pub(crate) revision: Revision,
    /// The subscriptions that the topic had when it left.
    pub(crate) subscriptions: Vec<SubscriptionId>,
    pub(crate) phase: Phase,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) enum Phase {
    /// Frozen. The rows are still here, and only retention changes them.
    Leaving(GroupId),
    Left(GroupId),
    Arriving(IncomingTopic),
}

/// The progress of a topic that is moving to this group.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct IncomingTopic {
    pub(crate) stage: TopicStage,
    /// An upper bound for the times of copied events, in case the source's clock is ahead.
    pub(crate) began_at: Timestamp,
    /// The owner of each plugin state, by its space (its numbered key range) in the source group,
    /// and whether that state is the one that a migration is building.
    pub(crate) spaces: BTreeMap<u32, (SubscriptionId, bool)>,
    /// The owner of each space of the source that holds timers.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub(crate) timer_spaces: BTreeMap<u32, SubscriptionId>,
    /// Catalog changes to apply once the topic's rows have arrived.
    pub(crate) deferred: Vec<CatalogUpdate>,
}

impl Phase {
    /// Returns the target group, if the topic is leaving or has left.
    pub(crate) fn forward_to(&self) -> Option<GroupId> {
        match self {
            Self::Leaving(to) | Self::Left(to) => Some(*to),
            Self::Arriving(_) => None,
        }
    }

    /// Whether events can be published and parked here.
    pub(crate) fn accepts_events(&self) -> bool {
        matches!(self, Self::Arriving(arrival) if arrival.stage != TopicStage::Begin)
    }
}

#[derive(Debug, Default, PartialEq)]
pub(crate) struct TopicMoves {
    moves: BTreeMap<TopicId, TopicMove>,
    /// The topic of each subscription in `moves`.
    topics: BTreeMap<SubscriptionId, TopicId>,
}

impl TopicMoves {
    pub(crate) fn open(tables: &dyn Tables) -> Result<Self, Fault> {
        let mut moves = Self::default();
        each_tagged(tables, keys::TOPIC_MOVE, |key, value| {
            let id = keys::number(key).ok_or_else(|| damaged("a topic's move"))?;
            moves.insert(TopicId(id), row::decode_json("a topic's move", value)?);
            Ok(())
        })?;
        Ok(moves)
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.moves.is_empty()
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = (&TopicId, &TopicMove)> {
        self.moves.iter()
    }

    pub(crate) fn get(&self, id: TopicId) -> Option<&TopicMove> {
        self.moves.get(&id)
    }

    pub(crate) fn phase(&self, id: TopicId) -> Option<&Phase> {
        Some(&self.get(id)?.phase)
    }

    /// Returns the phase of a subscription's topic.
    pub(crate) fn phase_of(&self, id: SubscriptionId) -> Option<&Phase> {
        self.phase(*self.topics.get(&id)?)
    }

    /// Returns the group to forward a subscription's parks to, if its topic is leaving or has left.
    pub(crate) fn forward_to(&self, id: SubscriptionId) -> Option<GroupId> {
        self.phase_of(id)?.forward_to()
    }

    /// Whether rows of a subscription may be missing here so far.
    pub(crate) fn is_arriving(&self, id: SubscriptionId) -> bool {
        matches!(self.phase_of(id), Some(Phase::Arriving(_)))
    }

    pub(crate) fn arrival(&self, id: TopicId) -> Option<&IncomingTopic> {
        match self.phase(id)? {
            Phase::Arriving(arrival) => Some(arrival),
            _ => None,
        }
    }

    pub(crate) fn put(&mut self, tables: &mut dyn Tables, id: TopicId, topic_move: TopicMove) {
        let key = keys::numbered(keys::TOPIC_MOVE, id.0);
        tables.put(&key, row::encode_json(&topic_move));
        self.insert(id, topic_move);
    }

    pub(crate) fn set_phase(&mut self, tables: &mut dyn Tables, id: TopicId, phase: Phase) {
        let topic_move = self.moves.get_mut(&id).expect("the topic moves");
        topic_move.phase = phase;
        let key = keys::numbered(keys::TOPIC_MOVE, id.0);
        tables.put(&key, row::encode_json(topic_move));
    }

    pub(crate) fn remove(&mut self, tables: &mut dyn Tables, id: TopicId) -> Option<TopicMove> {
        let topic_move = self.moves.remove(&id)?;
        tables.remove(&keys::numbered(keys::TOPIC_MOVE, id.0));
        for subscription in &topic_move.subscriptions {
            self.topics.remove(subscription);
        }
        Some(topic_move)
    }

    fn insert(&mut self, id: TopicId, topic_move: TopicMove) {
        self.topics.extend(
            topic_move
                .subscriptions
                .iter()
                .map(|subscription| (*subscription, id)),
        );
        self.moves.insert(id, topic_move);
    }
}
