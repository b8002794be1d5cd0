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

    /// Whether it rejects publishes when it is full, which ties it to its topics.
    #[must_use]
    pub fn is_limited(&self) -> bool {
        self.settings.config.overflow == Overflow::Refuse && self.is_bounded()
    }
}

/// The transitive closure of `next`, including `start`.
fn closure(start: Movable, next: impl Fn(&Movable) -> Vec<Movable>) -> BTreeSet<Movable> {
    let (mut all, mut open) = (BTreeSet::from([start.clone()]), vec![start]);
    while let Some(resource) = open.pop() {
        open.extend(
            next(&resource)
                .into_iter()
                .filter(|it| all.insert(it.clone())),
        );
    }
    all
}

impl Catalog {
    /// The queues that the subscriptions of a topic lead to, also through other topics.
    #[must_use]
    pub fn reachable(&self, topic: &Name) -> Vec<&Arc<Queue>> {
        let (mut queues, mut seen) = (Vec::new(), BTreeSet::new());
        let mut next: Vec<_> = self.topics.get(topic).into_iter().collect();
        while let Some(route) = next.pop() {
            let subscriptions = route.subscriptions.values();
            for to in subscriptions.flat_map(|it| it.destinations_in_use()) {
                match to {
                    DestinationRef::Queue(name) => queues.extend(self.queues.get(name)),
                    DestinationRef::Topic(name) if seen.insert(name) => {
                        next.extend(self.topics.get(name));
                    }
                    DestinationRef::Topic(_) => {}
                }
            }
        }
        queues
    }

    /// The resources that must share a group with this one, or a transaction or a queue's limit
    /// would not work. A transaction may name any topic or queue of its account.
    #[must_use]
    pub fn ties(&self, resource: &Movable) -> Vec<Movable> {
        let name = resource.name();
        let mut ties = match resource {
            Movable::Partition(..) => return Vec::new(),
            Movable::Topic(_) => self
                .reachable(name)
                .into_iter()
                .filter(|it| it.is_limited())
                .map(|it| Movable::Queue(it.name.clone()))
                .collect(),
            Movable::Queue(_) if self.queues.get(name).is_some_and(|it| it.is_limited()) => {
                Vec::from_iter(closure(resource.clone(), |it| self.feeders(it)))
            }
            Movable::Queue(_) => Vec::new(),
        };
        // Tying everything to the account's first transaction queue avoids quadratic work.
        match self
            .transaction_queues(name)
            .next()
            .map(|it| Movable::Queue(it.name.clone()))
        {
            Some(first) if first == *resource => {
                let is_own = |it: &&Name| it.account() == name.account();
                ties.extend(
                    self.topics
                        .keys()
                        .filter(is_own)
                        .cloned()
                        .map(Movable::Topic),
                );
                ties.extend(
                    self.queues
                        .keys()
                        .filter(is_own)
                        .cloned()
                        .map(Movable::Queue),
                );
            }
            first => ties.extend(first),
        }
        ties.retain(|it| it != resource);
        ties
    }

    /// The resource and those connected to it by [`Self::ties`] or dead-letter settings.
    #[must_use]
    pub fn tied(&self, resource: Movable) -> BTreeSet<Movable> {
        closure(resource, |it| {
            [self.ties(it), self.dead_letter_links(it)].concat()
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
        let group = |it: &Movable| it.place(self).ok().map(|(group, _)| group);
        let home = group(&resource);
        closure(resource, |it| {
            let mut next = [
                self.feeders(it),
                self.destinations(it),
                self.dead_letter_links(it),
            ]
            .concat();
            next.retain(|other| match (it, other) {
                _ if group(other) != home => false,
                (Movable::Topic(topic), Movable::Queue(queue))
                | (Movable::Queue(queue), Movable::Topic(topic)) => !is_idle(topic, queue),
                _ => true,
            });
            next
        })
    }

    /// The topics with a subscription that leads to the resource.
    #[must_use]
    pub fn feeders(&self, resource: &Movable) -> Vec<Movable> {
        match resource {
            Movable::Topic(name) => self
                .uses
                .leading_to(name)
                .cloned()
                .map(Movable::Topic)
                .collect(),
            Movable::Queue(name) => self
                .uses
                .keepers_of(name)
                .chain(self.uses.visitors_of(name))
                .cloned()
                .map(Movable::Topic)
                .collect(),
            Movable::Partition(..) => Vec::new(),
        }
    }

    fn destinations(&self, resource: &Movable) -> Vec<Movable> {
        let Movable::Topic(name) = resource else {
            return Vec::new();
        };
        let configs = self
            .topics
            .get(name)
            .into_iter()
            .flat_map(|it| it.subscriptions.values())
            .map(|it| &it.settings.config);
        let destinations = configs.flat_map(|it| {
            it.to
                .iter()
                .map(|(_, to)| to)
                .chain(it.dead_letter().map(DestinationRef::Queue))
        });
        destinations
            .map(|to| match to {
                DestinationRef::Queue(name) => Movable::Queue(name.clone()),
                DestinationRef::Topic(name) => Movable::Topic(name.clone()),
            })
            .collect()
    }

    /// The resource and the queues that dead-letter settings connect with it.
    #[must_use]
    pub fn family(&self, resource: Movable) -> BTreeSet<Movable> {
        closure(resource, |it| self.dead_letter_links(it))
    }

    fn dead_letter_links(&self, resource: &Movable) -> Vec<Movable> {
        let Movable::Queue(name) = resource else {
            return Vec::new();
        };
        let rule = self
            .queues
            .get(name)
            .and_then(|it| it.settings.config.dead_letter.as_ref());
        self.uses
            .sources_of(name)
            .chain(rule.map(|it| &it.queue))
            .cloned()
            .map(Movable::Queue)
            .collect()
    }
}
