//! Authorizes the later effects of a setting or job, such as deleting messages.
//!
//! Permissions are checked when a setting is made or tightened. A stored setting keeps running, and
//! can be confirmed or relaxed with `put` alone.

use std::collections::BTreeSet;

use millrace_model::auth::access::AccessRequest;
use millrace_model::catalog::{Subscription, TopicRoute};
use millrace_model::config::link::{Direction, LinkConfig};
use millrace_model::config::queue::Overflow;
use millrace_model::config::subscription::{Destination, DestinationRef};
use millrace_model::filter::FilterConfig;
use millrace_model::jobs::cursor::Start;
use millrace_model::{Catalog, Name, QueueConfig, SubscriptionConfig, TopicConfig};

use crate::auth::access::{Action, Resource};
use crate::catalog::detach::exclusive_subscriptions;
use crate::messaging::retained::SequenceRange;
use crate::{CatalogApi, Principal, ServiceError};

impl CatalogApi<'_> {
    /// Authorizes the effects that this configuration would have on a queue and its messages.
    pub(crate) async fn authorize_queue_effects(
        self,
        principal: Principal,
        catalog: &Catalog,
        name: &Name,
        after: &QueueConfig,
    ) -> Result<(), ServiceError> {
        let queue = Resource::Queue(name.as_str());
        let before = catalog
            .queues
            .get(name)
            .map(|stored| &stored.settings.config);

        if expires_queue(before, after) {
            self.auth()
                .authorize(principal, Action::Delete, queue)
                .await?;
            for subscription in exclusive_subscriptions(catalog, name).unwrap_or_default() {
                let resource =
                    Resource::Subscription(subscription.topic.as_str(), subscription.name.as_str());
                self.auth()
                    .authorize(principal, Action::Delete, resource)
                    .await?;
            }
        }

        // A push acknowledges the messages that its endpoint accepts.
        if after.push.is_some() && before.and_then(push_target) != push_target(after) {
            self.auth()
                .check_not_denied(principal, Action::Ack, queue)?;
            if let Some(topic) = after.fed_topic() {
                let topic = Resource::Topic(topic.as_str());
                self.auth()
                    .authorize(principal, Action::Publish, topic)
                    .await?;
            }
        }

        // A new queue has no messages yet that could be diverted or dropped.
        let Some(before) = before else {
            return Ok(());
        };

        let rejects_more = is_lower(before.max_message_bytes, after.max_message_bytes);
        if diverts_messages(before, after)
            || rejects_more && keeps_rejected(catalog, DestinationRef::Queue(name))
        {
            self.auth()
                .authorize(principal, Action::Receive, queue)
                .await?;
        }
        if drops_messages(before, after) {
            self.auth()
                .authorize(principal, Action::Purge, queue)
                .await?;
        }

        if is_lower(before.retention_seconds, after.retention_seconds) {
            // In SQS and CMQ, the right to set attributes covers the retention.
            self.auth()
                .check_not_denied(principal, Action::Purge, queue)?;
        }
        Ok(())
    }

    /// Authorizes a change of what a topic accepts, which can make dead letters of a link's events.
    pub(crate) async fn authorize_topic_effects(
        self,
        principal: Principal,
        catalog: &Catalog,
        name: &Name,
        after: &TopicConfig,
    ) -> Result<(), ServiceError> {
        let rejects_more = catalog
            .topics
            .get(name)
            .is_some_and(|route| may_reject_more(&route.topic.settings.config, after));
        if rejects_more && keeps_rejected(catalog, DestinationRef::Topic(name)) {
            let topic = Resource::Topic(name.as_str());
            self.auth()
                .authorize(principal, Action::Peek, topic)
                .await?;
        }
        Ok(())
    }

    /// Authorizes the access to past events, and to the unsubscribe token, that this configuration
    /// would give.
    pub(crate) async fn authorize_subscription_effects(
        self,
        principal: Principal,
        route: &TopicRoute,
        name: &Name,
        after: &SubscriptionConfig,
    ) -> Result<(), ServiceError> {
        let before = route.subscriptions.get(name);
        let was_asynchronous = before.is_some_and(|stored| stored.is_asynchronous());
        let starts_cursor = !after.run.is_at_publish() && !was_asynchronous;
        if starts_cursor && let Some(start) = after.start {
            self.authorize_start(principal, route, start).await?;
        }

        if before.is_some_and(|stored| redirects_token(&stored.settings.config, after)) {
            let resource = Resource::Subscription(route.topic.name.as_str(), name.as_str());
            self.auth()
                .authorize(principal, Action::Delete, resource)
                .await?;
        }
        Ok(())
    }

    /// Authorizes the effects of a link that reuses stored credentials, or whose source needs none.
    pub(crate) async fn authorize_link_effects(
        self,
        principal: Principal,
        name: &Name,
        before: Option<&LinkConfig>,
        after: &LinkConfig,
    ) -> Result<(), ServiceError> {
        if let Some(parts) = after.parts(name) {
            let subscription =
                Resource::Subscription(parts.topic.as_str(), parts.subscription.as_str());
            self.auth()
                .check_not_denied(principal, Action::Put, subscription)?;
        }

        // A caller who supplies the credentials has access to the remote side anyway.
        let Some(before) = before else {
            return Ok(());
        };
        if after.remote.has_own_credentials() {
            return Ok(());
        }

        let diverts = after.dead_letter.is_some() && before.dead_letter != after.dead_letter;
        let filter = FilterConfig::following(after.filter.as_ref(), before.filter.as_ref());
        let rewrites = (&before.filter, &before.plugins) != (&filter, &after.plugins);
        let (action, resource) = match (after.direction, &after.local) {
            (Direction::Inbound, Destination::Queue(queue)) if diverts => {
                (Action::Receive, Resource::Queue(queue.as_str()))
            }
            (Direction::Inbound, Destination::Topic(topic)) if diverts => {
                (Action::Peek, Resource::Topic(topic.as_str()))
            }
            // A plugin can make any event, as a publisher can.
            (Direction::Outbound, Destination::Topic(topic)) if rewrites => {
                (Action::Publish, Resource::Topic(topic.as_str()))
            }
            _ => return Ok(()),
        };
        self.auth().authorize(principal, action, resource).await
    }

    /// Authorizes delivering a topic's events from `start` on. Past events need `topic:peek`, since
    /// they can be read at their destination.
    pub(crate) async fn authorize_start(
        self,
        principal: Principal,
        route: &TopicRoute,
        start: Start,
    ) -> Result<(), ServiceError> {
        let topic = Resource::Topic(route.topic.name.as_str());
        if self
            .auth()
            .may_do(principal, AccessRequest::new(Action::Peek, topic))
        {
            return Ok(());
        }

        // Without that permission, only a start after the last retained event is allowed.
        let SequenceRange { first, last } = self.messaging().resolve_start(route, start).await?;
        if first.max(1) > last {
            return Ok(());
        }
        self.auth().authorize(principal, Action::Peek, topic).await
    }

    /// Refuses a redo to a caller who is denied `queue:purge` on a present or former queue of the
    /// subscription, or on its dead-letter queue: a redo deletes the messages that it replaces.
    pub(crate) fn check_redo_effects(
        self,
        principal: Principal,
        catalog: &Catalog,
        subscription: &Subscription,
    ) -> Result<(), ServiceError> {
        let archived = catalog
            .archived_subscriptions
            .values()
            .map(|archived| &archived.subscription)
            .filter(|archived| archived.id == subscription.id);
        let configured = archived
            .chain([subscription])
            .flat_map(|state| state.settings.config.all_destinations());
        let deployed = subscription
            .deployments
            .iter()
            .flat_map(|deployment| {
                deployment
                    .previous_to
                    .iter()
                    .chain(deployment.deployed_destinations())
            })
            .flat_map(|destinations| destinations.iter().map(|(_, to)| to));

        let mut checked = BTreeSet::new();
        for destination in configured.chain(deployed) {
            // A redo takes nothing out of queues of other accounts.
            if let DestinationRef::Queue(name) = destination
                && name.account().is_none()
                && checked.insert(name)
            {
                self.check_purge_not_denied(principal, name)?;
                if let Some(queue) = catalog.queues.get(name)
                    && let Some(rule) = &queue.settings.config.dead_letter
                {
                    self.check_purge_not_denied(principal, &rule.queue)?;
                }
            }
        }
        Ok(())
    }

    fn check_purge_not_denied(
        self,
        principal: Principal,
        queue: &Name,
    ) -> Result<(), ServiceError> {
        self.auth()
            .check_not_denied(principal, Action::Purge, Resource::Queue(queue.as_str()))
    }
}

/// Returns the endpoint of a push, and the topic that it feeds.
fn push_target(config: &QueueConfig) -> Option<(&str, Option<&Name>)> {
    let push = config.push.as_ref()?;
    Some((&push.url, push.fed_topic()))
}

/// Returns whether a topic could reject events that it accepts now.
fn may_reject_more(before: &TopicConfig, after: &TopicConfig) -> bool {
    let has_new_schema = after.schema.is_some()
        && (before.schema != after.schema || before.schema_mode != after.schema_mode);
    let has_new_plugin = after
        .all_plugins()
        .any(|plugin| before.all_plugins().all(|old| old != plugin));

    is_lower(before.max_message_bytes, after.max_message_bytes) || has_new_schema || has_new_plugin
}

/// Returns whether an inbound link dead-letters the events that this queue or topic rejects.
fn keeps_rejected(catalog: &Catalog, local: DestinationRef<'_>) -> bool {
    let mut links = catalog.links.values().map(|link| &link.settings.config);
    links.any(|link| {
        link.direction == Direction::Inbound
            && link.dead_letter.is_some()
            && link.local.as_ref() == local
    })
}

/// Returns whether a limit is new or lower than before.
fn is_lower(before: Option<u64>, after: Option<u64>) -> bool {
    after.is_some_and(|after| before.is_none_or(|before| after < before))
}

/// Returns whether the queue would be deleted sooner. A queue with `push` is never idle.
fn expires_queue(before: Option<&QueueConfig>, after: &QueueConfig) -> bool {
    let effective_limit = |config: &QueueConfig| match config.push {
        Some(_) => None,
        None => config.idle_seconds,
    };
    is_lower(
        before.and_then(|config| config.idle_seconds),
        after.idle_seconds,
    ) || is_lower(before.and_then(effective_limit), effective_limit(after))
}

/// Returns whether expired messages become dead letters.
fn keeps_expired(config: &QueueConfig) -> bool {
    config.dead_letter.as_ref().is_some_and(|rule| rule.expired)
}

/// Returns whether messages would go to another dead-letter queue, or go there without being
/// received.
fn diverts_messages(before: &QueueConfig, after: &QueueConfig) -> bool {
    let queue = |config: &QueueConfig| config.dead_letter.as_ref().map(|rule| rule.queue.clone());
    let is_elsewhere = after.dead_letter.is_some() && queue(before) != queue(after);
    let expires_sooner = !keeps_expired(before) || is_lower(before.ttl_seconds, after.ttl_seconds);
    is_elsewhere
        || (keeps_expired(after) && expires_sooner)
        || overflows_sooner(before, after, Overflow::DeadLetter)
}

/// Returns whether the queue would apply this kind of overflow to more messages than now.
fn overflows_sooner(before: &QueueConfig, after: &QueueConfig, overflow: Overflow) -> bool {
    let is_tighter = before.overflow != overflow
        || is_lower(before.max_entries, after.max_entries)
        || is_lower(before.max_bytes, after.max_bytes);
    after.overflow == overflow && is_tighter
}

/// Returns whether messages would be deleted that the current configuration keeps.
fn drops_messages(before: &QueueConfig, after: &QueueConfig) -> bool {
    let expires = !keeps_expired(after) && is_lower(before.ttl_seconds, after.ttl_seconds);
    let overflows = overflows_sooner(before, after, Overflow::DropOldest);
    // Every message of such a queue is dropped after its last query.
    let becomes_transactional = before.transactions.is_none() && after.transactions.is_some();
    expires || overflows || becomes_transactional
}

/// Returns whether the token that ends the subscription would go to new consumers.
fn redirects_token(before: &SubscriptionConfig, after: &SubscriptionConfig) -> bool {
    let (Some(old), Some(new)) = (&before.notification, &after.notification) else {
        return false;
    };

    // A request that repeats the link without its token keeps the stored token.
    let link = old.link_without_token();
    let keeps_token = link.is_some() && link == new.unsubscribe_url.as_deref();

    let is_new_destination = |to| to != &before.to && to != before.canary_to();
    keeps_token && (is_new_destination(&after.to) || is_new_destination(after.canary_to()))
}
