//! Counters for pages of queues, topics and subscriptions.
//!
//! Each resource takes one query, and the queries run concurrently. A resource that cannot be
//! counted now gets no count and does not delay the list: it was deleted or is moving, or its group
//! has no leader. Nor does one that the caller may list, but not read.

use std::collections::BTreeSet;
use std::future::Future;
use std::ops::Bound;
use std::sync::Arc;

use futures::future::join_all;
use millrace_model::catalog::{Queue, Subscription, Topic, TopicRoute};
use millrace_model::config::queue::QueueCounters;
use millrace_model::log::query::ParkedEvent;
use millrace_model::{Catalog, GroupId, Query, Refusal, limit};

use crate::auth::access::{Action, Resource, Visibility};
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
    /// Counts the entries of `queues`, which must come from the list of `span`.
    ///
    /// # Errors
    /// `forbidden`, or an availability error.
    pub async fn queue_usage(
        self,
        principal: Principal,
        span: Span<'_>,
        queues: &[Arc<Queue>],
    ) -> Result<Vec<Option<QueueCounters>>, ServiceError> {
        let pattern = format!("{}*", span.prefix);
        let readable = self
            .auth()
            .authorize_span(principal, Action::Get, Resource::Queue(&pattern), span)
            .await?;

        let group = |queue: &Arc<Queue>| readable.shows(queue.name.as_str()).then_some(queue.group);
        let count = |queue: Arc<Queue>| async move { self.count(&queue).await };
        Ok(count_each(queues, group, count).await)
    }

    /// Counts the events of `topics`, which must come from the list of `span`.
    ///
    /// # Errors
    /// As [`Self::queue_usage`].
    pub async fn topic_usage(
        self,
        principal: Principal,
        span: Span<'_>,
        topics: &[Arc<Topic>],
    ) -> Result<Vec<Option<TopicUsage>>, ServiceError> {
        let pattern = format!("{}*", span.prefix);
        let readable = self
            .auth()
            .authorize_span(principal, Action::Get, Resource::Topic(&pattern), span)
            .await?;

        let group = |topic: &Arc<Topic>| readable.shows(topic.name.as_str()).then_some(topic.group);
        let count = |topic: Arc<Topic>| async move {
            if topic.arriving_from().is_some() {
                return Ok(Err(Refusal::TopicMoving));
            }
            Ok(Ok(self.events_of(&topic).await?))
        };
        Ok(count_each(topics, group, count).await)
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
    /// must come from the list of `span`, whose prefix applies to subscription names if `topic` is
    /// set, and to topic names otherwise.
    ///
    /// # Errors
    /// As [`Self::queue_usage`].
    pub async fn parked_usage(
        self,
        principal: Principal,
        topic: Option<&str>,
        span: Span<'_>,
        subscriptions: &[Subscribed],
    ) -> Result<Vec<Option<u64>>, ServiceError> {
        let names = format!("{}*", span.prefix);
        let resource = match topic {
            Some(topic) => Resource::Subscription(topic, &names),
            None => Resource::Subscription(&names, "*"),
        };
        let readable = self
            .auth()
            .authorize_span(principal, Action::Get, resource, span)
            .await?;

        let group = |(route, subscription): &Subscribed| {
            let is_readable = readable.shows_subscription(&route.topic.name, &subscription.name);
            is_readable.then_some(route.topic.group)
        };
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
        Ok(count_each(subscriptions, group, count).await)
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
        let resources = Resource::Subscription(&topics, "");
        let visible = self
            .auth()
            .authorize_span(principal, Action::List, resources, span)
            .await?;
        Ok(subscribed(&*self.context.fresh().await?, span, visible))
    }
}

/// Returns the page `span` of the subscriptions of all topics.
fn subscribed(catalog: &Catalog, span: Span<'_>, visible: Visibility<'_>) -> Vec<Subscribed> {
    let (topic, name) = span.after.split_once('/').unwrap_or((span.after, ""));
    let from = Bound::Included(topic.max(span.prefix));
    let topics = visible.candidates(&catalog.topics, span.prefix, from);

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
            .filter(move |(name, _)| visible.shows_subscription(topic_name, name))
            .map(|(_, subscription)| (Arc::clone(route), Arc::clone(subscription)))
    });
    subscriptions.take(span.limit as usize + 1).collect()
}

/// Counts each of `resources` for which `group` returns the group to ask. After a group has failed
/// to respond, its other resources are skipped.
async fn count_each<T: Clone, C, F>(
    resources: &[T],
    group: impl Fn(&T) -> Option<GroupId>,
    count: impl Fn(T) -> F,
) -> Vec<Option<C>>
where
    F: Future<Output = GroupResult<C>>,
{
    let mut counts = Vec::with_capacity(resources.len());
    let mut unavailable = BTreeSet::new();
    for chunk in resources.chunks(CONCURRENT_QUERIES_MAX) {
        let queries = chunk.iter().map(|resource| {
            let is_counted = group(resource).is_some_and(|group| !unavailable.contains(&group));
            let query = is_counted.then(|| count(resource.clone()));
            async move { Some(query?.await) }
        });
        for (resource, result) in chunk.iter().zip(join_all(queries).await) {
            if matches!(result, Some(Err(_))) {
                unavailable.extend(group(resource));
            }
            counts.push(result.and_then(Result::ok).and_then(Result::ok));
        }
    }
    counts
}
