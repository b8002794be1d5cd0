//! Finds the results of an earlier publish with the same idempotency key.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, PoisonError};

use millrace_model::catalog::{Catalog, Topic, TopicRoute};
use millrace_model::config::subscription::DestinationRef;
use millrace_model::{DeduplicationKey, KeyScope, QueueKind, Revision, TopicId};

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
        let mut known = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        if known.revision != revision {
            known.revision = revision;
            known.topics.clear();
        }
        *known.topics.entry(topic).or_insert_with(compute)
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
            route.is_some_and(|it| has_trial_or_remote_fifo(&catalog, it))
        };
        let known = &self.state.early_lookups;
        known.get(catalog.revision, topic.id, compute)
    }

    /// Returns the results of an earlier request with this key, if there was one.
    pub(super) async fn find_earlier_publish(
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
    pub(super) async fn find_earlier_before_refusal(
        self,
        topic: &Topic,
        key: DeduplicationKey,
    ) -> Result<Option<Vec<EventResult>>, ServiceError> {
        let catalog = self.context.fresh().await.map_err(to_outcome_unknown)?;
        let topic = catalog
            .topics
            .get(&topic.name)
            .map_or(topic, |it| &it.topic);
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
    let is_spread = catalog.placement.groups().nth(1).is_some();
    let (mut next, mut seen) = (vec![first], BTreeSet::new());
    while let Some(route) = next.pop() {
        let configs = route.subscriptions.values().map(|it| &it.settings.config);
        if route.topic.settings.config.admission_canary.is_some() {
            return true;
        }
        for config in configs {
            if config.canary.is_some() {
                return true;
            }
            for to in config.all_destinations() {
                match to {
                    DestinationRef::Topic(name) if seen.insert(name) => {
                        next.extend(catalog.topics.get(name));
                    }
                    DestinationRef::Queue(name) if is_spread => {
                        let queue = catalog.queues.get(name).into_iter();
                        let fifo = queue.filter(|it| it.settings.config.kind == QueueKind::Fifo);
                        let mut parts = fifo.flat_map(|it| it.partitions());
                        if parts.any(|it| {
                            it.group != first.topic.group
                                || it.moving.is_some()
                                || !it.left.is_empty()
                        }) {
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
