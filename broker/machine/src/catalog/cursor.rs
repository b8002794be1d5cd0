//! The catalog's rules for asynchronous subscriptions, which read their topic's retained events.

use millrace_model::catalog::{Subscription, TopicRoute};
use millrace_model::config::subscription::DestinationRef;
use millrace_model::log::command::CatalogUpdate;
use millrace_model::rollout::deployment::OldState;
use millrace_model::{
    Catalog, Name, Refusal, SubscriptionConfig, SubscriptionId, Versioned, limit,
};

use super::{CatalogEdit, qualified_name};

impl CatalogEdit<'_> {
    /// Checks the `run` setting, and that no event can bypass an asynchronous subscription.
    pub(super) fn check_run(
        &self,
        route: &TopicRoute,
        before: Option<&Subscription>,
        config: &SubscriptionConfig,
    ) -> Result<(), Refusal> {
        let topic = &route.topic.name;
        for to in config.all_destinations() {
            if let DestinationRef::Topic(to) = to
                && self.catalog.topics[to]
                    .asynchronous_subscriptions()
                    .next()
                    .is_some()
            {
                return Err(chain_refusal(topic, to));
            }
        }

        let was_asynchronous = before.is_some_and(Subscription::is_asynchronous);
        if config.run.is_at_publish() {
            if !was_asynchronous {
                return Ok(());
            }
            let detail = "a subscription that runs from events cannot be switched to run at \
                 publish, because it would miss the events in between: create another one";
            return Err(Refusal::AlreadyExists(detail.to_owned()));
        }

        if route.topic.settings.config.retention_bytes == 0 {
            return Err(Refusal::EventsNotStored(format!(
                "topic {topic:?} retains no events: raise its `retention_bytes` first"
            )));
        }
        if let Some(from) = self.catalog.uses.leading_to(topic).next() {
            return Err(chain_refusal(from, topic));
        }

        // A subscription that is being replaced does not count against the limit.
        let mut count = route.asynchronous_subscriptions().count();
        if was_asynchronous {
            count -= 1;
        }
        let what = "subscriptions of a topic that run from events";
        super::check_limit(what, count, limit::TOPIC_CURSORS_MAX)
    }

    /// Refuses to turn off retention while the topic has asynchronous subscriptions.
    pub(super) fn check_retention(&self, route: &TopicRoute, bytes: u64) -> Result<(), Refusal> {
        if bytes > 0 {
            return Ok(());
        }
        let Some(subscription) = route.asynchronous_subscriptions().next() else {
            return Ok(());
        };
        let subscription = qualified_name(&route.topic.name, &subscription.name);
        Err(Refusal::EventsNotStored(format!(
            "subscription {subscription:?} runs from the events of the topic: delete it first"
        )))
    }

    /// Queues the updates that create a subscription's cursor, and reset or migrate its state.
    pub(super) fn push_cursor_updates(
        &mut self,
        route: &TopicRoute,
        id: SubscriptionId,
        before: Option<&Subscription>,
        settings: &Versioned<SubscriptionConfig>,
        old_state: OldState,
    ) {
        let config = &settings.config;
        if config.run.is_at_publish() {
            return;
        }

        let topic = &route.topic;
        if !before.is_some_and(Subscription::is_asynchronous) {
            let change = CatalogUpdate::CreateCursor {
                id,
                topic: topic.id,
                start: if self.is_restoring() {
                    None
                } else {
                    config.start
                },
            };
            self.push_topic_update(topic, change);
        } else if old_state == OldState::Reset {
            self.push_topic_update(topic, CatalogUpdate::SubscriptionForgets { id });
        }

        let old_config = before.map(|before| &before.settings.config);
        if old_config
            .is_some_and(|old| old.stages() == config.stages() && old.canary == config.canary)
        {
            return;
        }

        // Other plugins end the running migration. Its result replaces the state only if the new
        // plugins ask for it and are not on trial.
        if old_config.is_some_and(|old| old.migration().is_some()) {
            let takes_over = old_state == OldState::Migrate && config.canary.is_none();
            self.push_topic_update(
                topic,
                CatalogUpdate::SubscriptionMigrated { id, takes_over },
            );
        }
        if config.migration().is_some() {
            let revision = settings.version;
            self.push_topic_update(topic, CatalogUpdate::SubscriptionMigrates { id, revision });
        }
    }
}

/// Reports topics whose asynchronous subscriptions would miss events.
pub(super) fn audit(catalog: &Catalog, violations: &mut Vec<String>) {
    for (name, route) in &catalog.topics {
        let has_retention = route.topic.settings.config.retention_bytes > 0;
        let gets_forwarded_events = catalog.uses.leading_to(name).next().is_some();
        if route.asynchronous_subscriptions().next().is_some()
            && (!has_retention || gets_forwarded_events)
        {
            violations.push(format!(
                "topic {name} does not retain the events that its subscriptions run from"
            ));
        }
    }
}

/// Builds the refusal for a chain of topics. A topic does not retain the events that another topic
/// forwards to it.
fn chain_refusal(from: &Name, to: &Name) -> Refusal {
    Refusal::EventsNotStored(format!(
        "topic {to:?} does not retain events from topic {from:?}, and one of its subscriptions \
         runs from retained events: deliver to a queue, or run that subscription at publish"
    ))
}
