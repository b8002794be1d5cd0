//! The settings of a queue that a rule can rely on, although they have no sides.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

use super::Catalog;
use crate::QueueConfig;
use crate::base::id::QueueId;
use crate::base::name::Name;
use crate::config::routing::DestinationRef;
use crate::rollout::change::{MemberName, Rules};

/// When and where the messages of a queue arrive.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Arrival {
    /// As [`QueueConfig::delay_seconds`].
    pub delay_seconds: u64,
    /// The endpoint, if the queue pushes.
    pub push_url: Option<String>,
    /// The topic that the queue feeds, as its account names it.
    #[serde(default)]
    pub push_topic: Option<Name>,
}

impl Arrival {
    /// That of a queue with this configuration.
    #[must_use]
    pub fn of(config: &QueueConfig) -> Self {
        let request = config.push.as_ref().filter(|push| push.topic.is_none());
        let shorten = |topic: &Name| topic.short(topic.account().unwrap_or_default());
        Self {
            delay_seconds: config.delay_seconds,
            push_url: request.map(|push| push.url.clone()),
            push_topic: config.fed_topic().map(shorten),
        }
    }

    /// The names of the settings in which `other` differs.
    #[must_use]
    pub fn differences(&self, other: &Self) -> Vec<&'static str> {
        let mut names = Vec::new();
        if self.delay_seconds != other.delay_seconds {
            names.push("delay_seconds");
        }
        if self.push_url != other.push_url {
            names.push("push.url");
        }
        if self.push_topic != other.push_topic {
            let is_relay = self.push_url.is_none() && other.push_url.is_none();
            names.push(if is_relay { "push.topic" } else { "push.reply" });
        }
        names
    }
}

impl Catalog {
    /// The queues that get the output of a topic or subscription with these rules, directly or
    /// through topics. Needs the whole catalog.
    #[must_use]
    pub fn queues_fed_by(&self, name: &MemberName, rules: &Rules) -> BTreeSet<QueueId> {
        if name.subscription.is_none() {
            return self.queues_behind(&name.topic, None);
        }

        let mut queues = BTreeSet::new();
        for destination in rules.destinations() {
            match destination {
                DestinationRef::Topic(topic) => queues.extend(self.queues_behind(topic, None)),
                DestinationRef::Queue(queue) => {
                    queues.extend(self.queues.get(queue).map(|queue| queue.id));
                }
            }
        }
        queues
    }
}
