//! Finds the resources that belong in one data group. All of this needs the whole catalog.

use std::collections::BTreeSet;
use std::sync::Arc;

use super::{Catalog, Movable, Queue};
use crate::base::name::Name;
use crate::config::queue::Overflow;
use crate::config::subscription::DestinationRef;

impl Queue {
    /// Whether it has `max_entries` or `max_bytes`.
    #[must_use]
    pub fn is_bounded(&self) -> bool {
        let config = &self.settings.config;
        config.max_entries.or(config.max_bytes).is_some()
    }

    /// Whether it rejects publishes when it is full. It must then be in the group of its topics.
    #[must_use]
    pub fn rejects_when_full(&self) -> bool {
        self.settings.config.overflow == Overflow::Refuse && self.is_bounded()
    }
}

/// `start`, and all resources that can be reached from it by applying `neighbours` repeatedly.
fn transitive_closure(
    start: Movable,
    neighbours: impl Fn(&Movable) -> Vec<Movable>,
) -> BTreeSet<Movable> {
    let mut reached = BTreeSet::from([start.clone()]);
    let mut to_visit = vec![start];
    while let Some(resource) = to_visit.pop() {
        for neighbour in neighbours(&resource) {
            if reached.insert(neighbour.clone()) {
                to_visit.push(neighbour);
            }
        }
    }
    reached
}

impl Catalog {
    /// The queues that the subscriptions of a topic lead to, also through other topics.
    #[must_use]
    pub fn reachable(&self, topic: &Name) -> Vec<&Arc<Queue>> {
        let mut queues = Vec::new();
        let mut seen_topics = BTreeSet::new();
        let mut to_visit: Vec<_> = self.topics.get(topic).into_iter().collect();

        while let Some(route) = to_visit.pop() {
            let subscriptions = route.subscriptions.values();
            for destination in
                subscriptions.flat_map(|subscription| subscription.destinations_in_use())
            {
                match destination {
                    DestinationRef::Queue(name) => queues.extend(self.queues.get(name)),
                    DestinationRef::Topic(name) => {
                        if seen_topics.insert(name) {
                            to_visit.extend(self.topics.get(name));
                        }
                    }
                }
            }
        }
        queues
    }

    /// The other resources that must share a group with this one, or a queue's limit or a
    /// transaction would not work. These are the direct constraints: [`Self::colocation_set`]
    /// follows them.
    #[must_use]
    pub fn colocation_constraints(&self, resource: &Movable) -> Vec<Movable> {
        // A queue can reject a publish only in the group that accepts the publish. So it belongs
        // with every topic that leads to it, directly or through other topics.
        let mut colocated = match resource {
            Movable::Partition(..) => return Vec::new(),
            Movable::Topic(name) => self
                .reachable(name)
                .into_iter()
                .filter(|queue| queue.rejects_when_full())
                .map(|queue| Movable::Queue(queue.name.clone()))
                .collect(),
            Movable::Queue(name)
                if self
                    .queues
                    .get(name)
                    .is_some_and(|queue| queue.rejects_when_full()) =>
            {
                let upstream =
                    transitive_closure(resource.clone(), |reached| self.feeders(reached));
                Vec::from_iter(upstream)
            }
            Movable::Queue(_) => Vec::new(),
        };

        colocated.extend(self.colocated_for_transactions(resource));
        colocated.retain(|other| other != resource);
        colocated
    }

    /// A transaction may name any topic or queue of its account, so an account with a transaction
    /// queue lives in one group. To avoid quadratic work, its first transaction queue is the hub:
    /// this returns all resources of the account for the hub, and only the hub for any other.
    fn colocated_for_transactions(&self, resource: &Movable) -> Vec<Movable> {
        let name = resource.name();
        let Some(first_queue) = self.transaction_queues(name).next() else {
            return Vec::new();
        };
        let hub = Movable::Queue(first_queue.name.clone());
        if hub != *resource {
            return vec![hub];
        }

        let is_in_account = |other: &&Name| other.account() == name.account();
        let topics = self.topics.keys().filter(is_in_account).cloned();
        let queues = self.queues.keys().filter(is_in_account).cloned();
        topics
            .map(Movable::Topic)
            .chain(queues.map(Movable::Queue))
            .collect()
    }

    /// The resource, and all that must be in its group: those connected to it, in any number of
    /// steps, by [`Self::colocation_constraints`] or by dead-letter settings.
    #[must_use]
    pub fn colocation_set(&self, resource: Movable) -> BTreeSet<Movable> {
        transitive_closure(resource, |reached| {
            [
                self.colocation_constraints(reached),
                self.dead_letter_neighbours(reached),
            ]
            .concat()
        })
    }

    /// The resource and those in its group that it exchanges events with. Separating them would
    /// store each event twice. A topic and a queue for which `is_idle` holds count as unconnected.
    #[must_use]
    pub fn connected(
        &self,
        resource: Movable,
        is_idle: impl Fn(&Name, &Name) -> bool,
    ) -> BTreeSet<Movable> {
        let group_of = |movable: &Movable| movable.place(self).ok().map(|(group, _)| group);
        let home_group = group_of(&resource);

        transitive_closure(resource, |reached| {
            let mut neighbours = [
                self.feeders(reached),
                self.destinations(reached),
                self.dead_letter_neighbours(reached),
            ]
            .concat();

            neighbours.retain(|neighbour| group_of(neighbour) == home_group);
            neighbours.retain(|neighbour| match (reached, neighbour) {
                (Movable::Topic(topic), Movable::Queue(queue))
                | (Movable::Queue(queue), Movable::Topic(topic)) => !is_idle(topic, queue),
                _ => true,
            });
            neighbours
        })
    }

    /// The topics with a subscription that leads directly to the resource.
    #[must_use]
    pub fn feeders(&self, resource: &Movable) -> Vec<Movable> {
        match resource {
            Movable::Topic(name) => {
                let topics = self.uses.leading_to(name);
                topics.cloned().map(Movable::Topic).collect()
            }
            Movable::Queue(name) => {
                let topics = self
                    .uses
                    .topics_blocking_deletion(name)
                    .chain(self.uses.topics_allowing_deletion(name));
                topics.cloned().map(Movable::Topic).collect()
            }
            Movable::Partition(..) => Vec::new(),
        }
    }

    /// The destinations and dead-letter queues of a topic's subscriptions. Other resources have
    /// none.
    fn destinations(&self, resource: &Movable) -> Vec<Movable> {
        let Movable::Topic(topic) = resource else {
            return Vec::new();
        };
        let Some(route) = self.topics.get(topic) else {
            return Vec::new();
        };

        let mut destinations = Vec::new();
        for subscription in route.subscriptions.values() {
            let config = &subscription.settings.config;
            for (_, destination) in config.to.iter() {
                destinations.push(match destination {
                    DestinationRef::Queue(name) => Movable::Queue(name.clone()),
                    DestinationRef::Topic(name) => Movable::Topic(name.clone()),
                });
            }
            destinations.extend(config.dead_letter().cloned().map(Movable::Queue));
        }
        destinations
    }

    /// The resource and the queues that dead-letter settings connect with it, in any number of
    /// steps and in either direction.
    #[must_use]
    pub fn family(&self, resource: Movable) -> BTreeSet<Movable> {
        transitive_closure(resource, |reached| self.dead_letter_neighbours(reached))
    }

    /// The queues that send their dead letters to a queue, and its own dead-letter queue.
    fn dead_letter_neighbours(&self, resource: &Movable) -> Vec<Movable> {
        let Movable::Queue(name) = resource else {
            return Vec::new();
        };

        let sources = self.uses.sources_of(name);
        let target = self
            .queues
            .get(name)
            .and_then(|queue| queue.settings.config.dead_letter.as_ref())
            .map(|rule| &rule.queue);
        sources.chain(target).cloned().map(Movable::Queue).collect()
    }
}
