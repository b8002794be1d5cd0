//! Subscriptions that run over the events which their topic keeps.

use millrace_model::catalog::{Subscription, TopicRoute};
use millrace_model::config::subscription::DestinationRef;
use millrace_model::log::command::Change;
use millrace_model::rollout::deployment::OldState;
use millrace_model::{
    Catalog, Name, Refusal, SubscriptionConfig, SubscriptionId, Versioned, limit,
};

use super::{Changing, within};

impl Changing<'_> {
    /// Whether a subscription of a topic can run as it says, and no event passes it or another one.
    pub(super) fn check_run(
        &self,
        route: &TopicRoute,
        before: Option<&Subscription>,
        config: &SubscriptionConfig,
    ) -> Result<(), Refusal> {
        let topic = &route.topic.name;
        for to in config.all_destinations() {
            if let DestinationRef::Topic(to) = to
                && self.catalog.topics[to].followers().next().is_some()
            {
                return Err(passes(topic, to));
            }
        }
        let is_before = before.is_some_and(Subscription::is_follower);
        if config.run.is_at_publish() {
            let detail = "a subscription that runs from events cannot be switched to run at \
                 publish, because it would miss the events in between: create another one";
            return match is_before {
                true => Err(Refusal::AlreadyExists(detail.to_owned())),
                false => Ok(()),
            };
        }
        if route.topic.settings.config.retention_bytes == 0 {
            return Err(Refusal::EventsNotStored(format!(
                "topic {topic:?} retains no events: raise its `retention_bytes` first"
            )));
        }
        if let Some(from) = self.catalog.uses.leading_to(topic).next() {
            return Err(passes(from, topic));
        }
        let count = route.followers().count() - usize::from(is_before);
        let what = "subscriptions of a topic that run from events";
        super::limit(what, count, limit::TOPIC_CURSORS_MAX)
    }

    /// Whether a topic keeps events while subscriptions run over them.
    pub(super) fn check_retention(&self, route: &TopicRoute, bytes: u64) -> Result<(), Refusal> {
        if bytes > 0 {
            return Ok(());
        }
        let Some(follower) = route.followers().next() else {
            return Ok(());
        };
        let follower = within(&route.topic.name, &follower.name);
        Err(Refusal::EventsNotStored(format!(
            "subscription {follower:?} runs from the events of the topic: delete it first"
        )))
    }

    /// Tells the group of a topic that a subscription begins to run over its events, if it does, or
    /// what becomes of what its plugin remembers.
    pub(super) fn tell_run(
        &mut self,
        route: &TopicRoute,
        (id, before): (SubscriptionId, Option<&Subscription>),
        (settings, old_state): (&Versioned<SubscriptionConfig>, OldState),
    ) {
        let config = &settings.config;
        if config.run.is_at_publish() {
            return;
        }
        let topic = &route.topic;
        if !before.is_some_and(Subscription::is_follower) {
            let change = Change::SubscriptionFollows {
                id,
                topic: route.topic.id,
                start: config.start,
            };
            self.tell_topic(topic, change);
        } else if old_state == OldState::Reset {
            self.tell_topic(topic, Change::SubscriptionForgets { id });
        }
        let before = before.map(|before| &before.settings.config);
        let is_same = |before: &SubscriptionConfig| {
            (before.stages(), &before.canary) == (config.stages(), &config.canary)
        };
        if before.is_some_and(is_same) {
            return;
        }
        if before.is_some_and(|before| before.migration().is_some()) {
            let takes_over = old_state == OldState::Migrate && config.canary.is_none();
            self.tell_topic(topic, Change::SubscriptionMigrated { id, takes_over });
        }
        if config.migration().is_some() {
            let revision = settings.version;
            self.tell_topic(topic, Change::SubscriptionMigrates { id, revision });
        }
    }
}

/// Topics with subscriptions that run over events which are not kept.
pub(super) fn audit(catalog: &Catalog) -> Vec<String> {
    let topics = catalog.topics.iter();
    let followed = topics.filter(|(_, route)| route.followers().next().is_some());
    let wrong = followed.filter(|(name, route)| {
        let keeps = route.topic.settings.config.retention_bytes > 0;
        !keeps || catalog.uses.leading_to(name).next().is_some()
    });
    wrong
        .map(|(name, _)| {
            format!("topic {name} does not retain the events that its subscriptions run from")
        })
        .collect()
}

/// Events that one topic leads on to another are not kept there.
fn passes(from: &Name, to: &Name) -> Refusal {
    Refusal::EventsNotStored(format!(
        "topic {to:?} does not retain events from topic {from:?}, and one of its subscriptions \
         runs from retained events: deliver to a queue, or run that subscription at publish"
    ))
}
