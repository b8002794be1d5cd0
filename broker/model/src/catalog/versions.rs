//! The versions of subscriptions and admissions, whether they are stored or not.

use std::borrow::Cow;

use super::{Catalog, Subscription, Topic};
use crate::config::pipeline::PluginBinding;
use crate::config::routing::{DestinationRef, Destinations};
use crate::rollout::change::Rules;
use crate::rollout::version::Versions;

impl Catalog {
    /// Whether a plugin imports the interface `timers`.
    #[must_use]
    pub fn has_timers(&self, plugin: &PluginBinding) -> bool {
        let version = self.plugin(&plugin.name, &plugin.version);
        version.is_some_and(|version| version.description.has_timers())
    }

    /// The versions of a subscription. It stores none before format 5, or while its only version
    /// has no plugin. Before format 5, the numbers follow from the history, and so can change.
    #[must_use]
    pub fn versions_of<'s>(&self, subscription: &'s Subscription) -> Cow<'s, Versions> {
        if !subscription.versions.is_empty() {
            return Cow::Borrowed(&subscription.versions);
        }
        Cow::Owned(self.with_versions(subscription).versions)
    }

    /// As [`Self::versions_of`], for a topic's admission.
    #[must_use]
    pub fn versions_of_topic<'t>(&self, topic: &'t Topic) -> Cow<'t, Versions> {
        if !topic.versions.is_empty() {
            return Cow::Borrowed(&topic.versions);
        }
        Cow::Owned(self.topic_with_versions(topic).versions)
    }

    /// A copy of a subscription that has stored no versions, with those that its history implies.
    #[must_use]
    pub fn with_versions(&self, subscription: &Subscription) -> Subscription {
        let config = &subscription.settings.config;
        let current = (config.routing(), config.canary.as_ref());
        let has_timers = |plugin: &PluginBinding| self.has_timers(plugin);

        let mut copy = subscription.clone();
        copy.versions = Versions::derive(&mut copy.deployments, current, &has_timers);
        copy
    }

    /// As [`Self::with_versions`], for a topic's admission.
    #[must_use]
    pub fn topic_with_versions(&self, topic: &Topic) -> Topic {
        let config = &topic.settings.config;
        let current = (config.routing(), config.admission_canary.as_ref());

        // An admission has no timers.
        let mut copy = topic.clone();
        copy.deployments = topic.history().into_owned();
        copy.versions = Versions::derive(&mut copy.deployments, current, &|_| false);
        copy
    }
}

impl Topic {
    /// The admission plugins of all versions that can run, possibly with duplicates.
    pub fn plugins_in_use(&self) -> impl Iterator<Item = &PluginBinding> {
        let other_rules = self
            .membership
            .iter()
            .filter_map(|member| member.other_rules());
        let other_side = other_rules.flat_map(|rules| rules.version.stages.iter());
        self.settings.config.all_plugins().chain(other_side)
    }
}

impl Subscription {
    /// The plugins of all versions that can run, possibly with duplicates.
    pub fn plugins_in_use(&self) -> impl Iterator<Item = &PluginBinding> {
        let held_for_timers = self
            .versions
            .held()
            .flat_map(|version| version.routing.stages.iter());
        let other_side = self
            .other_rules()
            .into_iter()
            .flat_map(|rules| rules.version.stages.iter());
        self.settings
            .config
            .all_plugins()
            .chain(held_for_timers)
            .chain(other_side)
    }

    /// The destinations of all versions that can run, possibly with duplicates.
    pub fn destinations_in_use(&self) -> impl Iterator<Item = DestinationRef<'_>> {
        let held_for_timers = self
            .versions
            .held()
            .flat_map(|version| &version.routing.to)
            .flat_map(Destinations::iter)
            .map(|(_, destination)| destination);
        let other_side = self.other_rules().into_iter().flat_map(Rules::destinations);

        let configured = self.settings.config.all_destinations();
        configured.chain(held_for_timers).chain(other_side)
    }

    fn other_rules(&self) -> Option<&Rules> {
        self.membership.as_ref()?.other_rules()
    }
}
