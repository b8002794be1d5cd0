//! Finds the results of an earlier publish with the same idempotency key.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use millrace_model::catalog::{Catalog, Queue, Topic, TopicRoute};
use millrace_model::config::subscription::DestinationRef;
use millrace_model::{DeduplicationKey, GroupId, KeyScope, QueueKind, Revision, TopicId};
use parking_lot::Mutex;

use crate::messaging::retries::to_outcome_unknown;
use crate::{EventResult, Messaging, ServiceError};

/// Caches which topics need an early lookup, since finding out visits every subscription.
#[derive(Debug, Default)]
pub(crate) struct EarlyLookups(Mutex<LookupCache>);

#[derive(Debug, Default)]
struct LookupCache {
    revision: Revision,
    topics: BTreeMap<TopicId, bool>,
}

impl EarlyLookups {
    fn get(&self, revision: Revision, topic: TopicId, compute: impl FnOnce() -> bool) -> bool {
        let mut cache = self.0.lock();
        if cache.revision != revision {
            cache.revision = revision;
            cache.topics.clear();
        }
        *cache.topics.entry(topic).or_insert_with(compute)
    }
}

impl Messaging<'_> {
    /// Returns whether a retry must be recognized before its plugins run or its command is
    /// committed. Otherwise a trial would score it twice, or it could succeed while the first
    /// attempt's events are still between groups.
    pub(super) fn needs_early_lookup(self, topic: &Topic) -> bool {
        if topic.moving.is_some() || !topic.left.is_empty() {
            return true;
        }

        let catalog = self.context.full_catalog();
        let compute = || {
            let name = topic.name.full(self.context.account());
            let route = catalog.topics.get(&name);
            route.is_some_and(|route| has_trial_or_remote_fifo(&catalog, route))
        };
        let cache = &self.state.early_lookups;
        cache.get(catalog.revision, topic.id, compute)
    }

    /// Returns the results of an earlier request with this key, if there was one.
    pub(crate) async fn find_earlier_publish(
        self,
        topic: &Topic,
        key: DeduplicationKey,
    ) -> Result<Option<Vec<EventResult>>, ServiceError> {
        let scope = KeyScope::Topic(topic.id);
        let mut results = self
            .find_earlier_results(topic.group, scope, key, false)
            .await??;
        if results.is_none()
            && let Some(from) = topic.arriving_from()
        {
            results = self.find_earlier_results(from, scope, key, false).await??;
        }

        if results.is_some() {
            Box::pin(self.context.await_repeated_publish(topic)).await?;
        }
        Ok(results)
    }

    /// As [`Self::find_earlier_publish`], with a fresh catalog. A refusal is final, so the lookup
    /// must not miss a move of the topic.
    pub(crate) async fn find_earlier_before_refusal(
        self,
        topic: &Topic,
        key: DeduplicationKey,
    ) -> Result<Option<Vec<EventResult>>, ServiceError> {
        let catalog = self.context.fresh().await.map_err(to_outcome_unknown)?;
        let topic = catalog
            .topics
            .get(&topic.name)
            .map_or(topic, |route| &route.topic);
        self.find_earlier_publish(topic, key)
            .await
            .map_err(to_outcome_unknown)
    }
}

/// Returns whether a topic's events can reach a trial, or a FIFO queue in another group.
fn has_trial_or_remote_fifo(catalog: &Catalog, first: &Arc<TopicRoute>) -> bool {
    if catalog.changes.open_at(first.topic.id).is_some() {
        return true;
    }

    // Visit every topic that the events can reach, once.
    let has_several_groups = catalog.placement.groups().nth(1).is_some();
    let mut unvisited = vec![first];
    let mut seen = BTreeSet::new();
    while let Some(route) = unvisited.pop() {
        if route.topic.settings.config.admission_canary.is_some() {
            return true;
        }

        for subscription in route.subscriptions.values() {
            let config = &subscription.settings.config;
            if config.canary.is_some() {
                return true;
            }

            for destination in config.all_destinations() {
                match destination {
                    DestinationRef::Topic(name) if seen.insert(name) => {
                        unvisited.extend(catalog.topics.get(name));
                    }
                    DestinationRef::Queue(name) if has_several_groups => {
                        let queue = catalog.queues.get(name);
                        if queue.is_some_and(|queue| is_remote_fifo(queue, first.topic.group)) {
                            return true;
                        }
                    }
                    _ => {}
                }
            }
        }
    }
    false
}

/// Returns whether `queue` is a FIFO queue with a partition that is outside the group `home`, is
/// moving, or has moved.
fn is_remote_fifo(queue: &Queue, home: GroupId) -> bool {
    queue.settings.config.kind == QueueKind::Fifo
        && queue.partitions().any(|partition| {
            partition.group != home || partition.moving.is_some() || !partition.left.is_empty()
        })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_result_is_kept_for_its_topic_and_revision() {
        let known = EarlyLookups::default();
        let get = |revision, topic, value| known.get(Revision(revision), TopicId(topic), || value);
        assert!(get(1, 1, true) && get(1, 1, false));
        assert!(!get(1, 2, false) && !get(2, 1, false));
    }
}
