//! Looks up resources in the catalog by name.

use std::ops::Bound;
use std::sync::Arc;

use millrace_model::Revision;
use millrace_model::catalog::{Queue, Subscription, TopicRoute};
use millrace_model::{Catalog, GroupId, Name, Refusal};

use crate::ServiceError;

/// Something of the catalog that was created, changed or confirmed.
#[derive(Debug)]
pub struct Put<T> {
    /// The thing as it is now.
    pub thing: Arc<T>,
    /// Whether it was created.
    pub is_new: bool,
}

/// Which part of a list by name is wanted.
#[derive(Clone, Copy, Debug)]
pub struct Span<'a> {
    /// Only names that begin so.
    pub prefix: &'a str,
    /// Only names behind this one; all when it is empty.
    pub after: &'a str,
    /// Most items.
    pub limit: u32,
    /// Whether to include dormant topics and subscriptions.
    pub with_dormant: bool,
    /// Whether to omit what the caller may not list, instead of refusing the request.
    pub only_visible: bool,
}

impl<'a> Span<'a> {
    /// Returns whether a list omits a subscription. Those of links never appear.
    pub(crate) fn hides(&self, subscription: &Subscription) -> bool {
        subscription.owner.is_some() || (subscription.is_dormant() && !self.with_dormant)
    }

    pub(crate) fn hides_topic(&self, route: &TopicRoute) -> bool {
        route.topic.is_dormant() && !self.with_dormant
    }

    /// Returns where the wanted names begin.
    pub(crate) fn start(&self) -> Bound<&'a str> {
        if self.after >= self.prefix && !self.after.is_empty() {
            Bound::Excluded(self.after)
        } else {
            Bound::Included(self.prefix)
        }
    }
}

pub(crate) fn topic<'a>(
    catalog: &'a Catalog,
    name: &str,
) -> Result<&'a Arc<TopicRoute>, ServiceError> {
    let route = catalog.topics.get(name);
    route.ok_or_else(|| missing("topic", name, Refusal::TopicNotFound))
}

/// Looks up a topic that accepts events, which a dormant one does not.
pub(crate) fn live_topic<'a>(
    catalog: &'a Catalog,
    name: &str,
) -> Result<&'a Arc<TopicRoute>, ServiceError> {
    let route = catalog
        .topics
        .get(name)
        .filter(|route| !route.topic.is_dormant());
    route.ok_or_else(|| missing("topic", name, Refusal::TopicNotFound))
}

pub(crate) fn queue<'a>(catalog: &'a Catalog, name: &str) -> Result<&'a Arc<Queue>, ServiceError> {
    let queue = catalog.queues.get(name);
    queue.ok_or_else(|| missing("queue", name, |name| Refusal::QueueNotFound(name.into())))
}

/// The name of a subscription, which is unique only within its topic.
#[derive(Clone, Copy, Debug)]
pub struct SubscriptionName<'a> {
    /// The name of the topic.
    pub topic: &'a str,
    /// The name of the subscription within the topic.
    pub name: &'a str,
}

impl<'a> SubscriptionName<'a> {
    /// Names the subscription `name` of `topic`.
    #[must_use]
    pub fn new(topic: &'a str, name: &'a str) -> Self {
        Self { topic, name }
    }
}

/// A subscription and its topic, at one revision of the catalog.
#[derive(Clone, Copy)]
pub(crate) struct ResolvedSubscription<'a> {
    pub(crate) catalog: &'a Arc<Catalog>,
    pub(crate) route: &'a Arc<TopicRoute>,
    pub(crate) subscription: &'a Arc<Subscription>,
}

impl ResolvedSubscription<'_> {
    pub(crate) fn group(self) -> GroupId {
        self.route.topic.group
    }
}

/// A subscription at the version on which a decision is based.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct VersionedSubscription {
    pub(crate) topic: Name,
    pub(crate) name: Name,
    pub(crate) version: Revision,
}

/// The subscription of this name, with its topic.
pub(crate) fn subscription<'a>(
    catalog: &'a Catalog,
    topic: &str,
    name: &str,
) -> Result<(&'a Arc<TopicRoute>, &'a Arc<Subscription>), ServiceError> {
    let route = self::topic(catalog, topic)?;
    let unknown = || missing("subscription", name, Refusal::SubscriptionNotFound);
    Ok((route, route.subscriptions.get(name).ok_or_else(unknown)?))
}

/// Why nothing of that name was found: it may be no name at all.
pub(crate) fn missing(kind: &str, name: &str, refusal: fn(String) -> Refusal) -> ServiceError {
    match Name::new(name) {
        Ok(_) => refusal(name.to_owned()).into(),
        Err(error) => ServiceError::problem(kind, "invalid_name", error.to_string()),
    }
}
