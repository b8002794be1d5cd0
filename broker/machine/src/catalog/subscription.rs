//! Validates, creates, updates and deletes subscriptions.

use std::collections::BTreeMap;
use std::sync::Arc;

use millrace_model::base::row;
use millrace_model::catalog::{FormerSubscription, SharedMap, Subscription, TopicRoute};
use millrace_model::config::subscription::{DestinationRef, PluginBinding};
use millrace_model::filter::FilterConfig;
use millrace_model::log::command::{Change, Expect};
use millrace_model::rollout::deployment::{Cause, Deployment};
use millrace_model::{
    Catalog, Feature, Name, Outcome, Refusal, SubscriptionConfig, SubscriptionId, TopicId,
    Versioned, limit,
};

use super::account::LimitedKind;
use super::deployment::{self, DestinationChange};
use super::{CatalogEdit, ChangeResult, check_precondition, qualified_name};
use crate::storage::keys;

impl CatalogEdit<'_> {
    pub(super) fn put_subscription(
        &mut self,
        topic: &Name,
        name: &Name,
        mut config: SubscriptionConfig,
        cause: Cause,
        expect: Expect,
    ) -> ChangeResult {
        let route = self.route(topic)?;
        let before = route.subscriptions.get(name).cloned();
        if let (Some(notification), Some(before)) = (&mut config.notification, &before)
            && let Some(before) = &before.settings.config.notification
        {
            notification.keep_token_of(before);
        }
        let stored = before
            .as_ref()
            .and_then(|it| it.settings.config.filter.as_ref());
        config.filter = FilterConfig::following(config.filter.as_ref(), stored);
        check_precondition(
            expect,
            before.as_ref().map(|before| before.settings.version),
        )?;
        if let Some(subscription) = &before
            && self.is_unchanged(&subscription.settings, &config)
            && !(cause.adopts_timers && subscription.versions.timed.len() > 1)
        {
            let subscription = subscription.clone();
            return Ok(Outcome::Subscription {
                subscription,
                created: false,
            });
        }
        self.check_destinations(&route, &config)?;
        self.check_plugins(config.all_plugins())?;
        self.check_run(&route, before.as_deref(), &config)?;
        let selected = self.select_versions(before.as_deref(), &config, &cause)?;
        let id = match &before {
            Some(before) => before.id,
            None => self.new_subscription(&route)?,
        };
        let settings = before.as_ref().map(|before| &before.settings);
        let settings = self.versioned(settings, config);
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
            settings,
            versions: selected.finish(&mut deployments),
            deployments,
        });
        if let Some(before) = &before {
            self.archive_subscription(route.topic.id, before);
        }
        let group = route.topic.group;
        // Without this reference, the route can be changed in place instead of copied.
        drop(route);
        self.store_subscription(topic, before.as_deref(), Arc::clone(&subscription));
        let (catalog, created) = (Arc::make_mut(self.catalog), before.is_none());
        catalog.placement.add_subscription(id, group);
        if created {
            catalog.sizes.change(topic, |size| size.subscriptions += 1);
        }
        Ok(Outcome::Subscription {
            subscription,
            created,
        })
    }

    /// Returns the deployment history after a write of `settings`.
    fn record_deployment(
        &mut self,
        before: Option<&Subscription>,
        settings: &Versioned<SubscriptionConfig>,
        mut cause: Cause,
    ) -> Vec<Deployment> {
        let history = before.map(|it| &it.deployments[..]).unwrap_or_default();
        let configs = before.map(|it| (&it.settings.config, &settings.config));
        let is_versioned = self.catalog.has(Feature::VersionedDestinations);
        let moved = configs.map(|(from, to)| (&from.to, &to.to));
        let moved = moved.filter(|(from, to)| is_versioned && from != to);
        let moved = moved.map(|(from, to)| DestinationChange { from, to });
        let has_other_filter = self.catalog.has(Feature::Versions)
            && configs.is_some_and(|(from, to)| from.filter != to.filter);
        cause.deploys_routing &= moved.is_some() || has_other_filter;
        let mut all = deployment::record(history, settings, moved, self.actor.take(), cause);
        if let ([], [first]) = (history, &mut all[..]) {
            first.follows_no_plugin = before.is_some() && self.catalog.has(Feature::EmptyPipelines);
        }
        all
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
        self.revise();
        let uses = &mut Arc::make_mut(self.catalog).uses;
        uses.remove_subscription(topic, subscription);
        self.push_topic_update(&route.topic, Change::SubscriptionDeleted { id });
        self.archive_subscription(route.topic.id, subscription);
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

    fn route(&self, topic: &Name) -> Result<Arc<TopicRoute>, Refusal> {
        let route = self.catalog.topics.get(topic).cloned();
        route.ok_or_else(|| Refusal::TopicNotFound(topic.to_string()))
    }

    fn new_subscription(&mut self, route: &TopicRoute) -> Result<SubscriptionId, Refusal> {
        LimitedKind::Subscriptions.check(self.catalog, &route.topic.name)?;
        let count = route.subscriptions.len();
        super::check_limit(
            "subscriptions of a topic",
            count,
            limit::TOPIC_SUBSCRIPTIONS_MAX,
        )?;
        self.state.subscription += 1;
        Ok(SubscriptionId(self.state.subscription))
    }

    /// Changes the subscriptions of a topic, which invalidates its earlier plans. Its group refuses
    /// new plans until it has adopted this revision.
    pub(super) fn change_route(
        &mut self,
        topic: &Name,
        change: impl FnOnce(&mut SharedMap<Name, Arc<Subscription>>),
    ) {
        let since = self.state.revision;
        let topics = &mut Arc::make_mut(self.catalog).topics;
        let route = topics.get_mut(topic).expect("the topic was found");
        let route = Arc::make_mut(route);
        change(&mut route.subscriptions);
        route.since = since;
        let key = keys::numbered(keys::ROUTED, route.topic.id.0);
        self.tables.put(&key, row::encode(&since));
    }

    /// Invalidates the plans of the topics that deliver to a queue but do not block its deletion.
    /// Called when the queue is created or deleted, or its policy changes.
    pub(super) fn invalidate_loose_sources(&mut self, queue: &Name) {
        let topics: Vec<_> = self.catalog.uses.visitors_of(queue).cloned().collect();
        for topic in topics {
            self.change_route(&topic, |_| {});
        }
    }

    /// Archives a subscription as it was before this revision, and drops the oldest archived one.
    pub(super) fn archive_subscription(&mut self, topic: TopicId, before: &Subscription) {
        let former = FormerSubscription::new(topic, self.state.revision, before);
        self.state.former += 1;
        let number = self.state.former;
        self.tables
            .put(&keys::former(number), row::encode_json(&former));
        let all = &mut Arc::make_mut(self.catalog).former;
        all.insert(number, Arc::new(former));
        if let Some(oldest) = number.checked_sub(limit::FORMER_SUBSCRIPTIONS_MAX) {
            all.remove(&oldest);
            self.tables.remove(&keys::former(oldest));
        }
    }

    /// Checks that the required destinations exist, and form no cycle or overlong chain of topics.
    fn check_destinations(
        &self,
        route: &TopicRoute,
        config: &SubscriptionConfig,
    ) -> Result<(), Refusal> {
        let max = limit::DESTINATIONS_MAX;
        super::check_limit(
            "destinations",
            config.to.iter().count().saturating_sub(1),
            max,
        )?;
        let mut topics = Vec::new();
        for to in config.all_destinations() {
            match to {
                DestinationRef::Queue(_) if config.is_loose() => {}
                DestinationRef::Queue(name) => {
                    let queue = self.catalog.queues.get(name);
                    queue.ok_or_else(|| Refusal::QueueNotFound(name.into()))?;
                }
                DestinationRef::Topic(name) => {
                    topics.push(name);
                    self.route(name)?;
                }
            }
        }
        check_chain(self.catalog, &route.topic.name, &topics)
    }

    pub(super) fn check_plugins<'p>(
        &self,
        mut plugins: impl Iterator<Item = &'p PluginBinding>,
    ) -> Result<(), Refusal> {
        let exists = |plugin: &PluginBinding| {
            let found = self.catalog.plugin(&plugin.name, &plugin.version);
            found.is_some()
        };
        match plugins.find(|plugin| !exists(plugin)) {
            None => Ok(()),
            Some(plugin) => {
                let name = format!("{}@{}", plugin.name, plugin.version);
                Err(Refusal::PluginNotFound(name))
            }
        }
    }
}

/// Checks that `topic` may forward to `targets`. Its current destinations do not matter, because
/// any chain that reaches `topic` again is a cycle.
fn check_chain(catalog: &Catalog, topic: &Name, targets: &[&Name]) -> Result<(), Refusal> {
    if targets.is_empty() {
        return Ok(());
    }
    let mut onward = 0;
    for target in targets {
        let lengths = chain_lengths(target, |from| forwards_to(catalog, from));
        if lengths.contains_key(topic) {
            return Err(Refusal::TopicCycle(target.to_string()));
        }
        onward = onward.max(lengths[*target]);
    }
    let before = chain_lengths(topic, |to| catalog.uses.leading_to(to).collect())[topic];
    if before + 1 + onward > limit::TOPIC_HOPS_MAX {
        return Err(Refusal::TooManyHops(limit::TOPIC_HOPS_MAX as u64));
    }
    Ok(())
}

/// Reports topics at the end of an overlong chain. A cycle counts as one.
pub(super) fn audit_chains(catalog: &Catalog) -> Vec<String> {
    let mut reached: Vec<&Name> = catalog.topics.keys().collect();
    for _ in 0..=limit::TOPIC_HOPS_MAX {
        let onward = reached.iter().flat_map(|topic| forwards_to(catalog, topic));
        let mut onward: Vec<_> = onward.collect();
        onward.sort_unstable();
        onward.dedup();
        reached = onward;
    }
    let text = |topic: &Name| format!("topic {topic} ends a chain that is too long");
    reached.into_iter().map(text).collect()
}

/// Returns the topics to which the subscriptions of `topic` deliver.
fn forwards_to<'t>(catalog: &'t Catalog, topic: &Name) -> Vec<&'t Name> {
    let route = catalog.topics.get(topic).into_iter();
    let subscriptions = route.flat_map(|route| route.subscriptions.values());
    let destinations = subscriptions.flat_map(|it| it.destinations_in_use());
    let topics = destinations.filter_map(|to| match to {
        DestinationRef::Topic(to) => Some(to),
        DestinationRef::Queue(_) => None,
    });
    topics.collect()
}

/// Returns the length of the longest chain from each topic that is reachable from `from`,
/// inclusive. The recursion ends because the catalog has no cycles and only short chains.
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
    let onward = edges(from).into_iter();
    let onward = onward.map(|to| 1 + longest_chain(to, edges, lengths));
    let length = onward.max().unwrap_or(0);
    lengths.insert(from, length);
    length
}
