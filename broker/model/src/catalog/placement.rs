//! [`Placement`]: the groups of the catalog's queues and subscriptions.

use std::collections::BTreeMap;

use super::Topic;
use super::{Moving, SharedMap};
use crate::base::id::{GroupId, QueueId, Revision, SubscriptionId};
use crate::base::name::Name;

/// Which data group each queue and subscription is in, and how many topics and queues each group
/// has. It is derived from the topics and queues, for lookups by id.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Placement {
    /// Queues whose deliveries do not go to the first data group.
    queues: SharedMap<QueueId, GroupId>,
    /// Subscriptions whose topics are not in the first data group.
    subscriptions: SharedMap<SubscriptionId, GroupId>,
    /// Topics and queues of each group that has any.
    load: BTreeMap<GroupId, u64>,
    /// Moving queues, by the revision that began the move.
    moves: SharedMap<(Revision, QueueId), Moving>,
    /// Moving topics, by the revision that began the move.
    topic_moves: SharedMap<Revision, Name>,
    /// The ids of the later partitions of each partitioned queue.
    pub partitions: SharedMap<QueueId, Vec<QueueId>>,
}

impl Placement {
    /// Records a new topic.
    pub fn add_topic(&mut self, group: GroupId) {
        *self.load.entry(group).or_default() += 1;
    }

    /// Records the removal of a topic.
    pub fn remove_topic(&mut self, group: GroupId) {
        if let Some(load) = self.load.get_mut(&group) {
            *load = load.saturating_sub(1);
        }
        self.load.retain(|_, load| *load > 0);
    }

    /// Replaces the record of a topic. A moving topic counts in both of its groups.
    pub fn replace_topic(&mut self, before: Option<&Topic>, after: Option<&Topic>) {
        if let Some(topic) = before {
            self.remove_topic(topic.moving.map_or(topic.group, |moving| moving.from));
            if let Some(moving) = topic.moving {
                self.remove_topic(moving.to);
                self.topic_moves.remove(&moving.revision);
            }
        }

        if let Some(topic) = after {
            self.add_topic(topic.moving.map_or(topic.group, |moving| moving.from));
            if let Some(moving) = topic.moving {
                self.add_topic(moving.to);
                self.topic_moves.insert(moving.revision, topic.name.clone());
            }
        }
    }

    /// The full names of the moving topics, by the revisions that began their moves.
    #[must_use]
    pub fn topic_moves(&self) -> &SharedMap<Revision, Name> {
        &self.topic_moves
    }

    /// The revision that began the oldest move of a queue or topic.
    #[must_use]
    pub fn first_move(&self) -> Option<Revision> {
        let of_queue = self.moves.keys().next().map(|(revision, _)| revision);
        let of_topic = self.topic_moves.keys().next();
        of_queue.into_iter().chain(of_topic).min().copied()
    }

    /// Records a new queue.
    pub fn add_queue(&mut self, id: QueueId, group: GroupId) {
        self.add_topic(group);
        if group != GroupId::DATA {
            self.queues.insert(id, group);
        }
    }

    /// Records the start of a move. The queue counts in both groups; deliveries go to the old one.
    pub fn begin_move(&mut self, id: QueueId, moving: Moving) {
        self.add_topic(moving.to);
        self.moves.insert((moving.revision, id), moving);
    }

    /// Records the start of the handover, in the move that `revision` began.
    pub fn leave(&mut self, id: QueueId, revision: Revision) {
        if let Some(moving) = self.moves.get_mut(&(revision, id)) {
            moving.handover_started = true;
        }
    }

    /// Records the end of a move, which leaves the queue in `group`: the source or the target.
    pub fn end_move(&mut self, id: QueueId, moving: Moving, group: GroupId) {
        let is_there = group == moving.to;
        let other = if is_there { moving.from } else { moving.to };
        self.moves.remove(&(moving.revision, id));
        self.remove_queue(id, other);
        if group != GroupId::DATA {
            self.queues.insert(id, group);
        }
    }

    /// The queues whose move began at this revision.
    pub fn moving(&self, since: Revision) -> impl Iterator<Item = QueueId> {
        let range = (since, QueueId(0))..=(since, QueueId(u32::MAX));
        self.moves.range(range).map(|((_, id), _)| *id)
    }

    /// The moving queues and partitions.
    pub fn queue_moves(&self) -> impl Iterator<Item = QueueId> {
        self.moves.keys().map(|(_, id)| *id)
    }

    /// The moving queues whose handover has not begun.
    pub fn bound(&self) -> impl Iterator<Item = (QueueId, Moving)> {
        let moves = self.moves.iter().map(|((_, id), moving)| (*id, *moving));
        moves.filter(|(_, moving)| !moving.handover_started)
    }

    /// Records the removal of a queue, which must not be moving.
    pub fn remove_queue(&mut self, id: QueueId, group: GroupId) {
        self.remove_topic(group);
        self.queues.remove(&id);
    }

    /// Records a subscription whose topic is in `group`.
    pub fn add_subscription(&mut self, id: SubscriptionId, group: GroupId) {
        if group != GroupId::DATA {
            self.subscriptions.insert(id, group);
        }
    }

    /// Records the removal of a subscription.
    pub fn remove_subscription(&mut self, id: SubscriptionId) {
        self.subscriptions.remove(&id);
    }

    /// The group that receives deliveries for a queue ([`super::Queue::delivered_to`]).
    #[must_use]
    pub fn queue(&self, id: QueueId) -> GroupId {
        self.queues.get(&id).copied().unwrap_or(GroupId::DATA)
    }

    /// The group of a subscription's topic.
    #[must_use]
    pub fn subscription(&self, id: SubscriptionId) -> GroupId {
        let group = self.subscriptions.get(&id);
        group.copied().unwrap_or(GroupId::DATA)
    }

    /// The number of topics and queues in a group.
    #[must_use]
    pub fn load(&self, group: GroupId) -> u64 {
        self.load.get(&group).copied().unwrap_or(0)
    }

    /// The groups that have topics or queues.
    pub fn groups(&self) -> impl Iterator<Item = GroupId> {
        self.load.keys().copied()
    }
}
