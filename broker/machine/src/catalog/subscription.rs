//! Validates, creates, updates and deletes subscriptions.
//!
//! A topic's *route* is the topic together with its subscriptions.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use millrace_model::base::row;
use millrace_model::catalog::{SharedMap, Stamp, Subscription, TopicRoute};
use millrace_model::config::subscription::{DestinationRef, PluginBinding};
use millrace_model::filter::FilterConfig;
use millrace_model::log::command::{CatalogUpdate, Expect};
use millrace_model::rollout::deployment::{Deployment, DeploymentDetails};
use millrace_model::{
    Catalog, Feature, Name, Outcome, Refusal, SubscriptionConfig, SubscriptionId, Versioned, limit,
};

use super::account::LimitedKind;
use super::deployment::{self, DestinationChange};
use super::pins::OldStages;
use super::{CatalogEdit, ChangeResult, check_precondition, qualified_name};
use crate::storage::keys;

impl CatalogEdit<'_> {
    pub(super) fn put_subscription(
        &mut self,
        topic: &Name,
        name: &Name,
        mut config: SubscriptionConfig,
        cause: DeploymentDetails,
        expect: Expect,
    ) -> ChangeResult {
        let route = self.route(topic)?;
        let before = route.subscriptions.get(name).cloned();
        let old_settings = before.as_ref().map(|before| &before.settings);
        if !self.is_restoring() {
            inherit(&mut config, old_settings.map(|old| &old.config));
        }
        check_precondition(expect, old_settings.map(|settings| settings.version))?;

        // Moving the timers of earlier versions is a change even if the configuration is the same.
        if let Some(subscription) = &before
            && self.is_unchanged(&subscription.settings, &config)
            && !(cause.adopts_timers && subscription.versions.with_timers.len() > 1)
        {
            let subscription = subscription.clone();
            return Ok(Outcome::Subscription {
                subscription,
                created: false,
            });
        }

        let membership =
            self.next_membership(before.as_ref().and_then(|old| old.membership.as_ref()));
        self.check_subscription(&route, before.as_deref(), &config, membership.is_some())?;
        let selected = self.select_versions(before.as_deref(), &config, &cause)?;

        let id = match &before {
            Some(before) => before.id,
            None => self.assign_subscription_id(&route)?,
        };
        let settings = self.next_version(old_settings, config);
        self.push_cursor_updates(&route, id, before.as_deref(), &settings, cause.old_state);
        let mut deployments = self.record_deployment(before.as_deref(), &settings, cause);
        let subscription = Arc::new(Subscription {
            id,
            name: name.clone(),
            owner: before.as_ref().and_then(|before| before.owner.clone()),
            has_filter_of_format_3: before.as_ref().is_some_and(|before| {
                before.has_filter_of_format_3
                    && before.settings.config.filter == settings.config.filter
            }),
            membership,
            settings,
            versions: selected.finish(&mut deployments),
            deployments,
        });

        if let Some(before) = &before {
            self.archive_subscription(&route.topic, before);
        }
        let group = route.topic.group;
        // Without this reference, the route can be changed in place instead of copied.
        drop(route);
        self.store_subscription(topic, before.as_deref(), Arc::clone(&subscription));

        let catalog = Arc::make_mut(self.catalog);
        let created = before.is_none();
        catalog.placement.add_subscription(id, group);
        if created {
            catalog.sizes.change(topic, |size| size.subscriptions += 1);
        }
        Ok(Outcome::Subscription {
            subscription,
            created,
        })
    }

    fn check_subscription(
        &self,
        route: &TopicRoute,
        before: Option<&Subscription>,
        config: &SubscriptionConfig,
        is_member: bool,
    ) -> Result<(), Refusal> {
        self.check_secret_switches(config.stages(), config.canary.as_ref())?;
        if self.member_put.as_ref().is_some_and(|put| put.is_checked) {
            return Ok(());
        }
        self.check_destinations(route, config)?;
        self.check_subscription_loop(&route.topic.name, config)?;
        self.check_plugins(config.all_plugins())?;
        self.check_pinned_bytes(config.all_plugins(), before.map(OldStages::of_subscription))?;
        self.check_run(route, before, config)?;

        // Only a member of a change can use a dormant topic, on the side that has it.
        let is_new = before.is_none_or(Subscription::is_dormant);
        let own_topic = is_new.then_some(DestinationRef::Topic(&route.topic.name));
        for used in config.all_destinations().chain(own_topic) {
            if let DestinationRef::Topic(name) = used
                && !is_member
                && self.catalog.topics[name].topic.is_dormant()
            {
                return Err(Refusal::TopicNotFound(name.to_string()));
            }
        }
        Ok(())
    }

    /// Returns the deployment history after a write of `settings`.
    fn record_deployment(
        &mut self,
        before: Option<&Subscription>,
        settings: &Versioned<SubscriptionConfig>,
        mut cause: DeploymentDetails,
    ) -> Vec<Deployment> {
        let history = before
            .map(|before| &before.deployments[..])
            .unwrap_or_default();
        let config = &settings.config;

        let mut destinations = None;
        let mut has_new_filter = false;
        if let Some(old_config) = before.map(|before| &before.settings.config) {
            let from = &old_config.to;
            let to = &config.to;
            if self.catalog.has(Feature::VersionedDestinations) && from != to {
                destinations = Some(DestinationChange { from, to });
            }
            has_new_filter =
                self.catalog.has(Feature::Versions) && old_config.filter != config.filter;
        }

        cause.deploys_routing &= destinations.is_some() || has_new_filter;
        let actor = self.actor.take();
        let mut new_history = deployment::record(history, settings, destinations, actor, cause);
        if history.is_empty()
            && let [first] = &mut new_history[..]
        {
            first.follows_no_plugin = before.is_some() && self.catalog.has(Feature::EmptyPipelines);
        }
        new_history
    }

    /// Replaces `before` in the rows and in memory.
    pub(super) fn store_subscription(
        &mut self,
        topic: &Name,
        before: Option<&Subscription>,
        subscription: Arc<Subscription>,
    ) {
        let catalog = Arc::make_mut(self.catalog);
        catalog.uses.add_subscription(topic, &subscription);
        if let Some(before) = before {
            catalog.uses.remove_subscription(topic, before);
        }
        let key = keys::subscription(catalog.topics[topic].topic.id, subscription.id);
        self.tables.put(&key, row::encode_json(&*subscription));
        self.change_route(topic, |subscriptions| {
            subscriptions.insert(subscription.name.clone(), subscription);
        });
    }

    pub(super) fn delete_subscription(
        &mut self,
        topic: &Name,
        name: &Name,
        expect: Expect,
    ) -> ChangeResult {
        let route = self.route(topic)?;
        let subscription = route.subscriptions.get(name);
        let subscription = subscription
            .ok_or_else(|| Refusal::SubscriptionNotFound(qualified_name(topic, name)))?;
        check_precondition(expect, Some(subscription.settings.version))?;

        let id = subscription.id;
        self.start_revision();
        let uses = &mut Arc::make_mut(self.catalog).uses;
        uses.remove_subscription(topic, subscription);
        self.push_topic_update(&route.topic, CatalogUpdate::SubscriptionDeleted { id });
        self.archive_subscription(&route.topic, subscription);
        self.tables.remove(&keys::subscription(route.topic.id, id));
        drop(route);
        self.change_route(topic, |subscriptions| {
            subscriptions.remove(name);
        });

        let catalog = Arc::make_mut(self.catalog);
        catalog.placement.remove_subscription(id);
        catalog.sizes.change(topic, |size| size.subscriptions -= 1);
        Ok(Outcome::Deleted)
    }

    pub(super) fn route(&self, topic: &Name) -> Result<Arc<TopicRoute>, Refusal> {
        let route = self.catalog.topics.get(topic).cloned();
        route.ok_or_else(|| Refusal::TopicNotFound(topic.to_string()))
    }

    /// Checks the limits, and assigns the id of a new subscription.
    fn assign_subscription_id(&mut self, route: &TopicRoute) -> Result<SubscriptionId, Refusal> {
        LimitedKind::Subscriptions.check(self.catalog, &route.topic.name)?;
        let count = route.subscriptions.len();
        let max = limit::TOPIC_SUBSCRIPTIONS_MAX;
        super::check_limit("subscriptions of a topic", count, max)?;
        self.state.last_subscription_id += 1;
        Ok(SubscriptionId(self.state.last_subscription_id))
    }

    /// Changes the subscriptions of a topic, which invalidates its earlier plans. Its group refuses
    /// new plans until it has adopted this revision.
    pub(super) fn change_route(
        &mut self,
        topic: &Name,
        change: impl FnOnce(&mut SharedMap<Name, Arc<Subscription>>),
    ) -> &mut TopicRoute {
        let since = self.state.revision;
        let topics = &mut Arc::make_mut(self.catalog).topics;
        let route = topics.get_mut(topic).expect("the caller checked the topic");
        let route = Arc::make_mut(route);
        change(&mut route.subscriptions);
        route.since = since;
        let key = keys::numbered(keys::ROUTED, route.topic.id.0);
        self.tables.put(&key, row::encode(&since));
        route
    }

    /// Invalidates the plans of a topic without changing its subscriptions.
    pub(super) fn invalidate_plans(&mut self, topic: &Name) {
        self.change_route(topic, |_| {}).destinations = Stamp::default();
    }

    /// Invalidates the plans of the topics that deliver to a queue but do not block its deletion.
    /// Called when the queue is created or deleted, or its policy changes.
    pub(super) fn invalidate_plans_for_queue(&mut self, queue: &Name) {
        let topics: Vec<_> = self
            .catalog
            .uses
            .topics_allowing_deletion(queue)
            .cloned()
            .collect();
        for topic in &topics {
            self.invalidate_plans(topic);
        }
    }

    /// Checks that the required destinations exist, and form no cycle or overlong chain of topics.
    fn check_destinations(
        &self,
        route: &TopicRoute,
        config: &SubscriptionConfig,
    ) -> Result<(), Refusal> {
        // `check_limit` takes the count before the last item is added.
        let count = config.to.iter().count().saturating_sub(1);
        super::check_limit("destinations", count, limit::DESTINATIONS_MAX)?;

        let mut topics = Vec::new();
        for to in config.all_destinations() {
            match to {
                // A loose subscription may deliver to queues that do not exist.
                DestinationRef::Queue(_) if config.allows_missing_queues() => continue,
                DestinationRef::Queue(_) => {}
                DestinationRef::Topic(name) => topics.push(name),
            }
            super::check_exists(self.catalog, to)?;
        }
        check_chain(self.catalog, &route.topic.name, &topics)
    }

    pub(super) fn check_plugins<'p>(
        &self,
        mut plugins: impl Iterator<Item = &'p PluginBinding>,
    ) -> Result<(), Refusal> {
        plugins.try_for_each(|stage| self.catalog.check_stage_exists(stage))
    }
}

/// Keeps the unsubscribe token and the filter's `absence`, if a put omits them.
fn inherit(config: &mut SubscriptionConfig, old: Option<&SubscriptionConfig>) {
    let old_notification = old.and_then(|old| old.notification.as_ref());
    if let Some((new, old)) = config.notification.as_mut().zip(old_notification) {
        new.keep_token_of(old);
    }
    let old_filter = old.and_then(|old| old.filter.as_ref());
    config.filter = FilterConfig::following(config.filter.as_ref(), old_filter);
}

/// Checks that `topic` may forward to `targets`. Its current destinations do not matter, because
/// any chain that reaches `topic` again is a cycle.
fn check_chain(catalog: &Catalog, topic: &Name, targets: &[&Name]) -> Result<(), Refusal> {
    if targets.is_empty() {
        return Ok(());
    }

    let mut hops_after = 0;
    for target in targets {
        let lengths = chain_lengths(target, |from| forwards_to(catalog, from));
        if lengths.contains_key(topic) {
            return Err(Refusal::TopicCycle(target.to_string()));
        }
        hops_after = hops_after.max(lengths[*target]);
    }

    let hops_before = chain_lengths(topic, |to| catalog.uses.leading_to(to).collect())[topic];
    if hops_before + 1 + hops_after > limit::TOPIC_HOPS_MAX {
        return Err(Refusal::TooManyHops(limit::TOPIC_HOPS_MAX as u64));
    }
    Ok(())
}

/// Reports topics at the end of an overlong chain. A cycle counts as such a chain.
pub(super) fn audit_chains(catalog: &Catalog) -> Vec<String> {
    let mut chain_ends: BTreeSet<&Name> = catalog.topics.keys().collect();
    for _ in 0..=limit::TOPIC_HOPS_MAX {
        let targets = chain_ends
            .iter()
            .flat_map(|topic| forwards_to(catalog, topic));
        chain_ends = targets.collect();
    }
    let describe = |topic: &Name| format!("topic {topic} ends a chain that is too long");
    chain_ends.into_iter().map(describe).collect()
}

/// Returns the topics to which the subscriptions of `topic` deliver.
fn forwards_to<'t>(catalog: &'t Catalog, topic: &Name) -> Vec<&'t Name> {
    let route = catalog.topics.get(topic).into_iter();
    let subscriptions = route.flat_map(|route| route.subscriptions.values());
    let destinations = subscriptions.flat_map(|subscription| subscription.destinations_in_use());
    let topics = destinations.filter_map(|to| match to {
        DestinationRef::Topic(to) => Some(to),
        DestinationRef::Queue(_) => None,
    });
    topics.collect()
}

/// Maps `from`, and each topic that it reaches along `edges`, to the hops of the longest chain that
/// starts there. The recursion ends because the catalog has no cycles and only short chains.
fn chain_lengths<'t>(
    from: &'t Name,
    edges: impl Fn(&Name) -> Vec<&'t Name>,
) -> BTreeMap<&'t Name, usize> {
    let mut lengths = BTreeMap::new();
    longest_chain(from, &edges, &mut lengths);
    lengths
}

fn longest_chain<'t>(
    from: &'t Name,
    edges: &impl Fn(&Name) -> Vec<&'t Name>,
    lengths: &mut BTreeMap<&'t Name, usize>,
) -> usize {
    if let Some(length) = lengths.get(from) {
        return *length;
    }
    let mut length = 0;
    for to in edges(from) {
        length = length.max(1 + longest_chain(to, edges, lengths));
    }
    lengths.insert(from, length);
    length
}
