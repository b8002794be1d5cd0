//! Counters for pages of queues, topics and subscriptions.
//!
//! Each resource takes one query, and the queries run concurrently. A resource that cannot be
//! counted now gets no count and does not delay the list: it was deleted or is moving, or its group
//! has no leader.

use std::collections::BTreeSet;
use std::future::Future;
use std::ops::Bound;
use std::sync::Arc;

use futures::future::join_all;
use millrace_model::catalog::{Queue, Subscription, Topic, TopicRoute};
use millrace_model::config::queue::QueueCounters;
use millrace_model::log::query::ParkedEvent;
use millrace_model::{Catalog, GroupId, Query, Refusal, limit};

use crate::auth::access::{Action, Resource};
use crate::context::commit::GroupResult;
use crate::messaging::retained::SequenceRange;
use crate::{CatalogApi, Principal, ServiceError, Span};

/// The maximum number of concurrent queries of one list.
const CONCURRENT_QUERIES_MAX: usize = 64;

/// The event counts of a topic.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TopicUsage {
    /// Events that the topic has accepted since it was created.
    pub published: u64,
    /// Events that the topic retains.
    pub kept: u64,
}

/// A subscription, and the topic that it belongs to.
pub type Subscribed = (Arc<TopicRoute>, Arc<Subscription>);

impl CatalogApi<'_> {
    /// Counts the entries of `queues`, which must come from a list with `prefix`.
    ///
    /// # Errors
    /// `forbidden`, or an availability error.
    pub async fn queue_usage(
        self,
        principal: Principal,
        prefix: &str,
        queues: &[Arc<Queue>],
    ) -> Result<Vec<Option<QueueCounters>>, ServiceError> {
        let pattern = format!("{prefix}*");
        self.auth()
            .authorize(principal, Action::Get, Resource::Queue(&pattern))
            .await?;
        let count = |queue: Arc<Queue>| async move { self.count(&queue).await };
        Ok(count_each(queues, |queue| queue.group, count).await)
    }

    /// Counts the events of `topics`, which must come from a list with `prefix`.
    ///
    /// # Errors
    /// As [`Self::queue_usage`].
    pub async fn topic_usage(
        self,
        principal: Principal,
        prefix: &str,
        topics: &[Arc<Topic>],
    ) -> Result<Vec<Option<TopicUsage>>, ServiceError> {
        let pattern = format!("{prefix}*");
        self.auth()
            .authorize(principal, Action::Get, Resource::Topic(&pattern))
            .await?;
        let count = |topic: Arc<Topic>| async move {
            if topic.arriving_from().is_some() {
                return Ok(Err(Refusal::TopicMoving));
            }
            Ok(Ok(self.events_of(&topic).await?))
        };
        Ok(count_each(topics, |topic| topic.group, count).await)
    }

    /// Counts the events of one topic.
    ///
    /// # Errors
    /// As [`Self::get`], or an availability error.
    pub async fn counted_topic(
        self,
        principal: Principal,
        name: &str,
    ) -> Result<TopicUsage, ServiceError> {
        let topic = self.get::<Topic>(principal, name).await?;
        self.events_of(&topic).await
    }

    async fn events_of(self, topic: &Topic) -> Result<TopicUsage, ServiceError> {
        let SequenceRange { first, last } = self.messaging().retained_range(topic).await?;
        Ok(TopicUsage {
            published: last,
            kept: (last + 1).saturating_sub(first),
        })
    }

    /// Counts the parked events of each of `subscriptions`, up to [`limit::PAGE_ITEMS_MAX`]. They
    /// must come from a list with `prefix`, which applies to subscription names if `topic` is set,
    /// and to topic names otherwise.
    ///
    /// # Errors
    /// As [`Self::queue_usage`].
    pub async fn parked_usage(
        self,
        principal: Principal,
        topic: Option<&str>,
        prefix: &str,
        subscriptions: &[Subscribed],
    ) -> Result<Vec<Option<u64>>, ServiceError> {
        let names = format!("{prefix}*");
        let resource = match topic {
            Some(topic) => Resource::Subscription(topic, &names),
            None => Resource::Subscription(&names, "*"),
        };
        self.auth()
            .authorize(principal, Action::Get, resource)
            .await?;
        let count = |(route, subscription): Subscribed| async move {
            let query = Query::Parked {
                subscription: subscription.id,
                after: None,
                limit: limit::PAGE_ITEMS_MAX,
            };
            let parked: Result<Vec<ParkedEvent>, _> =
                self.context.read(route.topic.group, query).await?;
            Ok(parked.map(|events| events.len() as u64))
        };
        Ok(count_each(subscriptions, |(route, _)| route.topic.group, count).await)
    }

    /// Lists the subscriptions of all topics by topic and name, one more than [`Span::limit`] if
    /// the list continues. The prefix applies to topic names, and `after` is `TOPIC/NAME`.
    ///
    /// # Errors
    /// An availability error.
    pub async fn all_subscriptions(
        self,
        principal: Principal,
        span: Span<'_>,
    ) -> Result<Vec<Subscribed>, ServiceError> {
        let topics = format!("{}*", span.prefix);
        self.auth()
            .authorize(principal, Action::List, Resource::Subscription(&topics, ""))
            .await?;
        Ok(subscribed(&*self.context.fresh().await?, span))
    }
}

/// Returns the page `span` of the subscriptions of all topics.
fn subscribed(catalog: &Catalog, span: Span<'_>) -> Vec<Subscribed> {
    let (topic, name) = span.after.split_once('/').unwrap_or((span.after, ""));
    let from = Bound::Included(topic.max(span.prefix));
    let topics = catalog.topics.range::<_, str>((from, Bound::Unbounded));
    let topics = topics.take_while(|(name, _)| name.as_str().starts_with(span.prefix));

    let subscriptions = topics.flat_map(|(topic_name, route)| {
        let after = if topic_name.as_str() == topic {
            name
        } else {
            ""
        };
        let after = Bound::Excluded(after);
        let subscriptions = route
            .subscriptions
            .range::<_, str>((after, Bound::Unbounded));
        subscriptions
            .filter(move |(_, subscription)| !span.hides(subscription))
            .map(|(_, subscription)| (Arc::clone(route), Arc::clone(subscription)))
    });
    subscriptions.take(span.limit as usize + 1).collect()
}

/// Counts each of `resources`. After a group has failed to respond, its other resources are
/// skipped.
async fn count_each<T: Clone, C, F>(
    resources: &[T],
    group: impl Fn(&T) -> GroupId,
    count: impl Fn(T) -> F,
) -> Vec<Option<C>>
where
    F: Future<Output = GroupResult<C>>,
{
    let mut counts = Vec::with_capacity(resources.len());
    let mut unavailable = BTreeSet::new();
    for chunk in resources.chunks(CONCURRENT_QUERIES_MAX) {
        let queries = chunk.iter().map(|resource| {
            let query = (!unavailable.contains(&group(resource))).then(|| count(resource.clone()));
            async move { Some(query?.await) }
        });
        for (resource, result) in chunk.iter().zip(join_all(queries).await) {
            if matches!(result, Some(Err(_))) {
                unavailable.insert(group(resource));
            }
            counts.push(result.and_then(Result::ok).and_then(Result::ok));
        }
    }
    counts
}
