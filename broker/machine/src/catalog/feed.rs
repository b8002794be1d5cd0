//! Checks the queues that feed a topic: the topic exists, and no event can come back to the queue.
//!
//! A loop can run through subscriptions, dead letters and pushes, so each write of a queue or a
//! subscription checks the edges that it adds. Both sides of an open change count.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use millrace_model::catalog::Topic;
use millrace_model::config::subscription::DestinationRef;
use millrace_model::{Catalog, Name, QueueConfig, Refusal, SubscriptionConfig};

use super::CatalogEdit;

impl CatalogEdit<'_> {
    pub(super) fn check_feed(&self, name: &Name, config: &QueueConfig) -> Result<(), Refusal> {
        if let Some(topic) = config.fed_topic() {
            if self.route(topic)?.topic.is_dormant() {
                return Err(Refusal::TopicNotFound(topic.to_string()));
            }
        } else if !self.catalog.uses.has_feeds() {
            return Ok(());
        }
        check_loop(self.catalog, DestinationRef::Queue(name), outputs(config))
    }

    /// Refuses a subscription from which a push would bring events back to its topic.
    pub(super) fn check_subscription_loop(
        &self,
        topic: &Name,
        config: &SubscriptionConfig,
    ) -> Result<(), Refusal> {
        if !self.catalog.uses.has_feeds() {
            return Ok(());
        }
        let dead_letters = config.dead_letter().map(DestinationRef::Queue);
        let targets = config.all_destinations().chain(dead_letters).collect();
        check_loop(self.catalog, DestinationRef::Topic(topic), targets)
    }

    /// Records that a queue feeds its topic. An erasure needs that long after the push has ended.
    pub(super) fn mark_fed_topic(&mut self, config: &QueueConfig) {
        let Some(route) = config.fed_topic().and_then(|name| self.route(name).ok()) else {
            return;
        };
        if !route.topic.is_fed {
            let topic = Topic {
                is_fed: true,
                ..Topic::clone(&route.topic)
            };
            self.store_topic(&Arc::new(topic), Some(&route));
        }
    }

    /// Names a queue that feeds `to`, for an error message.
    pub(super) fn push_to(&self, to: DestinationRef<'_>) -> Option<String> {
        let DestinationRef::Topic(topic) = to else {
            return None;
        };
        let queue = self.catalog.uses.queues_feeding(topic).next()?;
        Some(format!("the push of queue {queue:?}"))
    }
}

/// Reports the queues whose topic is missing, or can reach them.
pub(super) fn audit(catalog: &Catalog, violations: &mut Vec<String>) {
    for queue in catalog.queues.values() {
        let config = &queue.settings.config;
        let Some(topic) = config.fed_topic() else {
            continue;
        };

        let is_marked = catalog
            .topics
            .get(topic)
            .is_some_and(|route| route.topic.is_fed);
        let start = DestinationRef::Queue(&queue.name);
        if !is_marked || check_loop(catalog, start, outputs(config)).is_err() {
            violations.push(format!("{} feeds an invalid topic", queue.name));
        }
    }
}

/// Returns where the messages of a queue go without a consumer.
fn outputs(config: &QueueConfig) -> Vec<DestinationRef<'_>> {
    let topic = config.fed_topic().map(DestinationRef::Topic);
    let dead_letters = config.dead_letter.iter();
    let queue = dead_letters.map(|rule| DestinationRef::Queue(&rule.queue));
    topic.into_iter().chain(queue).collect()
}

fn successors<'c>(catalog: &'c Catalog, place: DestinationRef<'_>) -> Vec<DestinationRef<'c>> {
    let topic = match place {
        DestinationRef::Topic(name) => name,
        DestinationRef::Queue(name) => {
            let queue = catalog.queues.get(name);
            return queue.map_or_else(Vec::new, |queue| outputs(&queue.settings.config));
        }
    };

    let mut targets = Vec::new();
    let route = catalog.topics.get(topic).into_iter();
    for subscription in route.flat_map(|route| route.subscriptions.values()) {
        // Only a write that is checked here can bring back one that a closed change has removed.
        let membership = subscription.membership.as_ref();
        if membership.is_some_and(|member| member.is_dormant && !member.is_open()) {
            continue;
        }
        targets.extend(subscription.destinations_in_use());
        let dead_letters = subscription.settings.config.dead_letter();
        targets.extend(dead_letters.map(DestinationRef::Queue));
    }
    targets
}

/// Refuses edges from `start` to `targets` if one of those leads back to it.
fn check_loop<'c>(
    catalog: &'c Catalog,
    start: DestinationRef<'c>,
    targets: Vec<DestinationRef<'c>>,
) -> Result<(), Refusal> {
    let mut predecessors = BTreeMap::new();
    let mut pending = VecDeque::from([(start, targets)]);
    while let Some((place, targets)) = pending.pop_front() {
        for target in targets {
            if predecessors.contains_key(&target) {
                continue;
            }
            predecessors.insert(target, place);
            if target == start {
                return Err(refuse_loop(start, &predecessors));
            }
            pending.push_back((target, successors(catalog, target)));
        }
    }
    Ok(())
}

fn refuse_loop(
    start: DestinationRef<'_>,
    predecessors: &BTreeMap<DestinationRef<'_>, DestinationRef<'_>>,
) -> Refusal {
    let mut path = vec![start, predecessors[&start]];
    while let Some(last) = path.last().filter(|last| **last != start) {
        path.push(predecessors[last]);
    }

    let (DestinationRef::Queue(own) | DestinationRef::Topic(own)) = start;
    let account = own.account().unwrap_or_default();
    let describe = |place: DestinationRef<'_>| match place {
        DestinationRef::Queue(name) | DestinationRef::Topic(name)
            if name.account() != own.account() =>
        {
            "another account".to_owned()
        }
        DestinationRef::Queue(name) => format!("queue {}", name.short(account)),
        DestinationRef::Topic(name) => format!("topic {}", name.short(account)),
    };
    let mut steps = Vec::from_iter(path.into_iter().rev().map(describe));
    steps.dedup();

    let detail = format!(
        "events would go round in a loop: {}. Let the push publish to another topic",
        steps.join(" → ")
    );
    Refusal::with_code("topic_cycle", detail)
}
