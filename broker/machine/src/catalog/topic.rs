//! Creates, updates and deletes topics.

use std::sync::Arc;

use millrace_model::base::row;
use millrace_model::catalog::{SharedMap, Subscription, Topic, TopicRoute};
use millrace_model::config::subscription::DestinationRef;
use millrace_model::config::topic::Retention;
use millrace_model::log::command::{Change, Expect};
use millrace_model::rollout::deployment::{Cause, Deployment};
use millrace_model::{
    Feature, GroupId, Name, Outcome, Refusal, Revision, TopicConfig, TopicId, Versioned, limit,
};

use super::account::LimitedKind;
use super::deployment::{self, HasPlugins as _};
use super::placement::choose_group;
use super::{CatalogEdit, ChangeResult, check_precondition, qualified_name};
use crate::storage::keys;

impl CatalogEdit<'_> {
    pub(super) fn put_topic(
        &mut self,
        name: &Name,
        mut config: TopicConfig,
        cause: Cause,
        among: &[GroupId],
        expect: Expect,
    ) -> ChangeResult {
        let before = self.catalog.topics.get(name).cloned();
        let present = before.as_ref().map(|route| &route.topic);
        check_precondition(expect, present.map(|topic| topic.settings.version))?;
        if let Some(webhook) = &mut config.webhook {
            webhook.inherit_secrets(present.and_then(|it| it.settings.config.webhook.as_deref()));
        }
        if let Some(topic) = present
            && self.is_unchanged(&topic.settings, &config)
        {
            let topic = topic.clone();
            return Ok(Outcome::Topic {
                topic,
                created: false,
            });
        }
        self.check_plugins(config.all_plugins())?;
        if let Some(route) = &before {
            self.check_retention(route, config.retention_bytes)?;
        }
        let has_new_admission =
            present.is_some_and(|topic| topic.settings.config.versions() != config.versions());
        let (id, group) = match present {
            Some(topic) => (topic.id, topic.group),
            None => {
                let group = choose_group(self.catalog, name, among).unwrap_or(GroupId::DATA);
                (self.new_topic(name)?, group)
            }
        };
        let old_retention =
            present.map_or_else(Retention::default, |it| it.settings.config.retention());
        let retention = config.retention();
        let selected = self.select_admission(present.map(|it| &**it), &config);
        let settings = self.versioned(present.map(|topic| &topic.settings), config);
        let mut deployments = self.record_admission(present, &settings, cause);
        let topic = Arc::new(Topic {
            id,
            group,
            name: name.clone(),
            versions: selected.finish(&mut deployments),
            deployments,
            settings,
            policy: present.and_then(|topic| topic.policy.clone()),
            moving: present.and_then(|topic| topic.moving),
            left: present.map_or_else(Vec::new, |topic| topic.left.clone()),
        });
        if retention != old_retention {
            self.push_topic_update(&topic, Change::TopicKeeps { id, retention });
        }
        let created = before.is_none();
        self.store_topic(&topic, before.as_deref());
        if has_new_admission {
            // Invalidate older plans, so that all nodes switch admission at the same event.
            self.change_route(&topic.name, |_| {});
        }
        Ok(Outcome::Topic { topic, created })
    }

    /// Replaces `before` in the rows and in memory.
    pub(super) fn store_topic(&mut self, topic: &Arc<Topic>, before: Option<&TopicRoute>) {
        let key = keys::numbered(keys::TOPIC, topic.id.0);
        self.tables.put(&key, row::encode_json(&**topic));
        let route = Arc::new(match before {
            Some(before) => TopicRoute {
                topic: topic.clone(),
                ..before.clone()
            },
            None => TopicRoute {
                topic: topic.clone(),
                subscriptions: SharedMap::new(),
                since: Revision::default(),
            },
        });
        let catalog = Arc::make_mut(self.catalog);
        catalog.uses.add_topic(&topic.settings.config);
        if let Some(before) = before {
            catalog.uses.remove_topic(&before.topic.settings.config);
        } else {
            catalog.placement.add_topic(topic.group);
            catalog.sizes.change(&topic.name, |size| size.topics += 1);
        }
        catalog.topics.insert(topic.name.clone(), route);
    }

    /// Returns the admission history after a write of `settings`.
    fn record_admission(
        &mut self,
        before: Option<&Arc<Topic>>,
        settings: &Versioned<TopicConfig>,
        mut cause: Cause,
    ) -> Vec<Deployment> {
        if !self.catalog.has(Feature::AdmissionDeployments) {
            return Vec::new();
        }
        // An admission has no filter or destinations.
        cause.deploys_routing = false;
        let history = before.map(|topic| topic.history()).unwrap_or_default();
        let mut all = deployment::record(&history, settings, None, self.actor.take(), cause);
        if let ([], [first]) = (&history[..], &mut all[..]) {
            first.follows_no_plugin = before.is_some();
        }
        all
    }

    fn new_topic(&mut self, name: &Name) -> Result<TopicId, Refusal> {
        LimitedKind::Topics.check(self.catalog, name)?;
        super::check_limit(
            "topics",
            self.catalog.topics.len(),
            limit::CATALOG_ITEMS_MAX,
        )?;
        self.state.topic += 1;
        Ok(TopicId(self.state.topic))
    }

    pub(super) fn delete_topic(
        &mut self,
        name: &Name,
        cascade: bool,
        expect: Expect,
    ) -> ChangeResult {
        let route = self.catalog.topics.get(name).cloned();
        let route = route.ok_or_else(|| Refusal::TopicNotFound(name.to_string()))?;
        let topic = &route.topic;
        check_precondition(expect, Some(topic.settings.version))?;
        if let Some(reason) = self.topic_use(name, &route, cascade) {
            return Err(Refusal::InUse(reason));
        }
        self.revise();
        for subscription in route.subscriptions.values() {
            let id = subscription.id;
            self.tables.remove(&keys::subscription(topic.id, id));
            self.push_topic_update(topic, Change::SubscriptionDeleted { id });
            self.archive_subscription(topic.id, subscription);
        }
        self.tables
            .remove(&keys::numbered(keys::ROUTED, topic.id.0));
        self.tables.remove(&keys::numbered(keys::TOPIC, topic.id.0));
        for group in topic.left.iter().chain([&topic.group]) {
            self.push_update(*group, Change::TopicDeleted { id: topic.id });
        }
        let catalog = Arc::make_mut(self.catalog);
        catalog.topics.remove(name);
        catalog.placement.replace_topic(Some(topic), None);
        catalog.uses.remove_topic(&topic.settings.config);
        catalog.sizes.change(name, |size| {
            size.topics -= 1;
            size.subscriptions -= route.subscriptions.len();
        });
        for subscription in route.subscriptions.values() {
            catalog.placement.remove_subscription(subscription.id);
            catalog.uses.remove_subscription(name, subscription);
        }
        Ok(Outcome::Deleted)
    }

    /// Returns the reason why a topic cannot be deleted, if any.
    fn topic_use(&self, name: &Name, route: &TopicRoute, cascade: bool) -> Option<String> {
        if let Some(topic) = self.catalog.uses.leading_to(name).next() {
            let user = self.subscription_to(topic, DestinationRef::Topic(name));
            return Some(format!(
                "topic {name:?} is used by {user}: change or delete it first"
            ));
        }
        let to = DestinationRef::Topic(name);
        if let Some(user) = self
            .schedule_to(to)
            .or_else(|| self.notifier_to(to))
            .or_else(|| self.link_to(to))
        {
            return Some(format!(
                "topic {name:?} is used by {user}: change or delete it first"
            ));
        }
        let count = route.subscriptions.len();
        (count > 0 && !cascade).then(|| {
            format!("topic {name:?} has {count} subscriptions: delete them, or use cascade=true")
        })
    }

    /// Names a subscription of `topic` that blocks the deletion of `to`. There must be one.
    pub(super) fn subscription_to(&self, topic: &Name, to: DestinationRef<'_>) -> String {
        let mut subscriptions = self.catalog.topics[topic].subscriptions.values();
        let user = subscriptions.find(|subscription| {
            let config = &subscription.settings.config;
            let blocks_deletion = matches!(to, DestinationRef::Topic(_)) || !config.is_loose();
            blocks_deletion && subscription.destinations_in_use().any(|it| it == to)
        });
        let user = user.expect("the index of uses is up to date");
        let is_current = user.settings.config.all_destinations().any(|it| it == to);
        user_name(topic, user, is_current)
    }

    /// All subscriptions, with the names of their topics.
    pub(super) fn subscriptions(&self) -> impl Iterator<Item = (&Name, &Arc<Subscription>)> {
        let topics = self.catalog.topics.iter();
        topics.flat_map(|(name, route)| {
            let subscriptions = route.subscriptions.values();
            subscriptions.map(move |subscription| (name, subscription))
        })
    }
}

/// Names a subscription that uses a resource, in its current versions or only in an earlier one.
pub(super) fn user_name(topic: &Name, user: &Subscription, is_current: bool) -> String {
    let name = qualified_name(topic, &user.name);
    if is_current {
        format!("subscription {name:?}")
    } else {
        format!(
            "subscription {name:?}, until the timers of its earlier versions have fired \
             (`millrace plugin versions` counts them)"
        )
    }
}
