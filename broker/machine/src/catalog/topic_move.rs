//! The catalog's side of a topic move, which takes the same three revisions as a queue move.
//!
//! The first begins the move. The second freezes the topic in the source group, and sets
//! `Moving::handover_started`. The third ends the move.

use std::sync::Arc;

use millrace_model::catalog::{Moving, Topic};
use millrace_model::log::command::CatalogUpdate;
use millrace_model::{Catalog, GroupId, Name, Revision};

use super::CatalogEdit;

impl CatalogEdit<'_> {
    /// Begins a move that the caller has checked. A move to the topic's own group cancels the
    /// current one.
    pub(super) fn move_topic(&mut self, name: &Name, to: GroupId) {
        let mut topic = Topic::clone(&self.catalog.topics[name].topic);
        let from = topic.group;
        let current_target = topic.moving.map_or(from, |moving| moving.to);
        if current_target != to {
            let revision = self.start_revision();
            topic.moving = (from != to).then_some(Moving {
                from,
                to,
                revision,
                handover_started: false,
            });
            self.replace_topic(topic);
        }
    }

    /// Assigns the topic of the move that `revision` began to its target group.
    pub(super) fn freeze_topic(&mut self, revision: Revision) {
        let Some((mut topic, moving)) = self.moving_topic(revision) else {
            return;
        };
        if moving.handover_started {
            return;
        }

        self.start_revision();
        // The new group must not follow a plan before it knows that the topic is coming.
        self.invalidate_plans(&topic.name);

        let catalog = Arc::make_mut(self.catalog);
        let route = &catalog.topics[&topic.name];
        let subscriptions: Vec<_> = route
            .subscriptions
            .values()
            .map(|subscription| subscription.id)
            .collect();
        for id in &subscriptions {
            catalog.placement.remove_subscription(*id);
            catalog.placement.add_subscription(*id, moving.to);
        }

        let change = CatalogUpdate::TopicLeaves {
            id: topic.id,
            subscriptions,
            to: moving.to,
            revision,
        };
        self.push_update(moving.from, change.clone());
        self.push_update(moving.to, change);

        topic.group = moving.to;
        topic.moving = Some(Moving {
            handover_started: true,
            ..moving
        });
        topic.left.retain(|group| *group != moving.to);
        topic.left.push(moving.from);
        self.replace_topic(topic);
    }

    pub(super) fn end_topic_move(&mut self, revision: Revision) {
        if let Some((topic, moving)) = self.moving_topic(revision)
            && moving.handover_started
        {
            self.start_revision();
            self.push_update(moving.from, CatalogUpdate::TopicLeft { id: topic.id });
            self.replace_topic(Topic {
                moving: None,
                ..topic
            });
        }
    }

    /// Queues an update of a topic, or of one of its subscriptions, for the topic's group.
    pub(super) fn push_topic_update(&mut self, topic: &Topic, mut change: CatalogUpdate) {
        if topic.arriving_from().is_some() {
            change = CatalogUpdate::OfMovingTopic {
                id: topic.id,
                change: Box::new(change),
            };
        }
        self.push_update(topic.group, change);
    }

    /// Returns the topic of the move that `revision` began, if that move has not ended.
    fn moving_topic(&self, revision: Revision) -> Option<(Topic, Moving)> {
        let name = self.catalog.placement.topic_moves().get(&revision)?;
        let topic = &self.catalog.topics[name].topic;
        Some((Topic::clone(topic), topic.moving?))
    }

    fn replace_topic(&mut self, topic: Topic) {
        self.write_topic(&topic);
        let Catalog {
            topics, placement, ..
        } = Arc::make_mut(self.catalog);
        let route = topics.get_mut(&topic.name).expect("the topic exists");
        placement.replace_topic(Some(&route.topic), Some(&topic));
        Arc::make_mut(route).topic = Arc::new(topic);
    }
}
