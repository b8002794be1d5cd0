//! [`Uses`]: the index of references to queues and topics.

use super::{SharedMap, Subscription, Topic};
use crate::base::account::Account;
use crate::base::name::Name;
use crate::config::queue::QueueConfig;
use crate::config::subscription::{DestinationRef, PluginBinding, SubscriptionConfig};

/// An index from queues and topics to the resources that refer to them. It is derived from the
/// catalog, and finds the users of a resource without a full scan.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Uses {
    /// The queues whose dead letters go to this queue.
    sources: Ties,
    /// The topics whose subscriptions lead to this queue and block its deletion. Subscriptions of
    /// other accounts never block it, nor do those whose queue may be missing.
    keepers: Ties,
    /// The topics that lead to this queue without blocking its deletion.
    visitors: Ties,
    /// The topics that lead to this topic.
    topics: Ties,
    /// The queues whose pushes publish to this topic.
    feeds: Ties,
    /// The number of subscriptions and topics that use each plugin version.
    plugins: SharedMap<(Name, String), u64>,
    /// The number of stages that pin each lookup version.
    lookups: SharedMap<(Name, String), u64>,
    /// The queues that need background work.
    tended: SharedMap<Name, u64>,
    /// The queues with capital letters in their names, by the lower-case name.
    capital: Ties,
    /// The queues with `transactions`, by account.
    transactions: SharedMap<(Option<Account>, Name), u64>,
}

/// Reference counts by target and referrer. They share one map, because a map for each target would
/// take hundreds of bytes, and there may be a million targets.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
struct Ties(SharedMap<(Name, Name), u64>);

impl Ties {
    fn add(&mut self, to: &Name, from: &Name) {
        add(&mut self.0, (to.clone(), from.clone()));
    }

    fn remove(&mut self, to: &Name, from: &Name) {
        remove(&mut self.0, &(to.clone(), from.clone()));
    }

    /// The names that refer to `to`, in order.
    fn of(&self, to: &Name) -> impl Iterator<Item = &Name> {
        let from_here = self.0.range((to.clone(), Name::before_all())..);
        let references = from_here.take_while(move |((target, _), _)| target == to);
        references.map(|((_, from), _)| from)
    }
}

impl Uses {
    /// Adds the references of a topic.
    pub fn add_topic(&mut self, topic: &Topic) {
        for plugin in topic.plugins_in_use() {
            self.add_stage(plugin);
        }
    }

    /// Removes the references of a topic that is deleted or about to change.
    pub fn remove_topic(&mut self, topic: &Topic) {
        for plugin in topic.plugins_in_use() {
            self.remove_stage(plugin);
        }
    }

    /// Adds the references of a subscription of `topic`.
    pub fn add_subscription(&mut self, topic: &Name, subscription: &Subscription) {
        self.each_tie(topic, subscription, |ties, to| ties.add(to, topic));
        for plugin in subscription.plugins_in_use() {
            self.add_stage(plugin);
        }
    }

    /// Removes the references of a subscription of `topic` that is deleted or about to change.
    pub fn remove_subscription(&mut self, topic: &Name, subscription: &Subscription) {
        self.each_tie(topic, subscription, |ties, to| ties.remove(to, topic));
        for plugin in subscription.plugins_in_use() {
            self.remove_stage(plugin);
        }
    }

    fn add_stage(&mut self, stage: &PluginBinding) {
        add(&mut self.plugins, version(stage));
        for pin in stage.pins() {
            add(&mut self.lookups, pin);
        }
    }

    fn remove_stage(&mut self, stage: &PluginBinding) {
        remove(&mut self.plugins, &version(stage));
        for pin in stage.pins() {
            remove(&mut self.lookups, &pin);
        }
    }

    /// Calls `change` with each name that a subscription refers to, and the index that holds it.
    fn each_tie(
        &mut self,
        topic: &Name,
        subscription: &Subscription,
        change: impl Fn(&mut Ties, &Name),
    ) {
        let config = &subscription.settings.config;
        if let Some(queue) = config.dead_letter() {
            change(&mut self.visitors, queue);
        }
        for to in subscription.destinations_in_use() {
            match to {
                DestinationRef::Queue(queue) if visits(topic, config, queue) => {
                    change(&mut self.visitors, queue);
                }
                DestinationRef::Queue(queue) => change(&mut self.keepers, queue),
                DestinationRef::Topic(to) => change(&mut self.topics, to),
            }
        }
    }

    /// Adds a queue and its references.
    pub fn add_queue(&mut self, name: &Name, config: &QueueConfig) {
        if let Some(dead_letter) = &config.dead_letter {
            self.sources.add(&dead_letter.queue, name);
        }
        if let Some(topic) = config.fed_topic() {
            self.feeds.add(topic, name);
        }
        if config.is_tended() {
            add(&mut self.tended, name.clone());
        }
        if config.transactions.is_some() {
            add(&mut self.transactions, (name.account(), name.clone()));
        }
        let small = name.in_small_letters();
        if small != *name {
            self.capital.add(&small, name);
        }
    }

    /// Removes a queue that is deleted or about to change, and its references.
    pub fn remove_queue(&mut self, name: &Name, config: &QueueConfig) {
        if let Some(dead_letter) = &config.dead_letter {
            self.sources.remove(&dead_letter.queue, name);
        }
        if let Some(topic) = config.fed_topic() {
            self.feeds.remove(topic, name);
        }
        if config.is_tended() {
            remove(&mut self.tended, name);
        }
        if config.transactions.is_some() {
            remove(&mut self.transactions, &(name.account(), name.clone()));
        }
        let small = name.in_small_letters();
        if small != *name {
            self.capital.remove(&small, name);
        }
    }

    /// The queues that need background work ([`QueueConfig::is_tended`]).
    pub fn tended(&self) -> impl Iterator<Item = &Name> {
        self.tended.keys()
    }

    /// The queues with `transactions` in an account.
    pub(super) fn transactions_of(&self, account: Option<Account>) -> impl Iterator<Item = &Name> {
        let keys = self.transactions.range((account, Name::before_all())..);
        keys.map_while(move |((owner, name), _)| (*owner == account).then_some(name))
    }

    /// The queues whose names have capital letters and are `small` in lower case.
    pub fn with_capitals(&self, small: &Name) -> impl Iterator<Item = &Name> {
        self.capital.of(small)
    }

    /// Whether a reference from a subscription or another queue blocks the deletion of a queue.
    #[must_use]
    pub fn has_queue(&self, name: &Name) -> bool {
        let mut users = self
            .sources_of(name)
            .chain(self.topics_blocking_deletion(name));
        users.next().is_some()
    }

    /// The queues whose dead letters go to a queue, by name.
    pub fn sources_of(&self, queue: &Name) -> impl Iterator<Item = &Name> {
        self.sources.of(queue)
    }

    /// The topics whose subscriptions lead to a queue and block its deletion, by name.
    pub fn topics_blocking_deletion(&self, queue: &Name) -> impl Iterator<Item = &Name> {
        self.keepers.of(queue)
    }

    /// The names of the topics that deliver to a queue, but do not prevent its deletion.
    pub fn topics_allowing_deletion(&self, queue: &Name) -> impl Iterator<Item = &Name> {
        self.visitors.of(queue)
    }

    /// The topics with subscriptions that lead to a topic, by name.
    pub fn leading_to(&self, topic: &Name) -> impl Iterator<Item = &Name> {
        self.topics.of(topic)
    }

    /// The queues whose pushes publish to a topic, by name.
    pub fn queues_feeding(&self, topic: &Name) -> impl Iterator<Item = &Name> {
        self.feeds.of(topic)
    }

    /// Whether any queue feeds a topic.
    #[must_use]
    pub fn has_feeds(&self) -> bool {
        !self.feeds.0.is_empty()
    }

    /// Whether a subscription or a topic uses a version of a plugin.
    #[must_use]
    pub fn has_plugin(&self, plugin: &(Name, String)) -> bool {
        self.plugins.contains_key(plugin)
    }

    /// Whether a stage pins a version of a lookup.
    #[must_use]
    pub fn has_lookup(&self, lookup: &(Name, String)) -> bool {
        self.lookups.contains_key(lookup)
    }

    /// The pinned versions of lookups.
    pub fn lookups(&self) -> impl Iterator<Item = &(Name, String)> {
        self.lookups.keys()
    }
}

/// Whether a subscription of `topic` that leads to `queue` allows its deletion.
fn visits(topic: &Name, config: &SubscriptionConfig, queue: &Name) -> bool {
    config.allows_missing_queues() || queue.account() != topic.account()
}

fn version(plugin: &PluginBinding) -> (Name, String) {
    (plugin.name.clone(), plugin.version.clone())
}

fn add<K: Ord + Clone>(counts: &mut SharedMap<K, u64>, key: K) {
    *counts.entry(key).or_default() += 1;
}

fn remove<K: Ord + Clone>(counts: &mut SharedMap<K, u64>, key: &K) {
    let count = counts.get_mut(key).expect("what is removed was added");
    *count -= 1;
    if *count == 0 {
        counts.remove(key);
    }
}
