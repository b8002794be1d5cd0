//! Creates, updates and deletes topics.
//!
//! A topic's *route* is the topic together with its subscriptions. Its *admission* is the pipeline
//! of plugins that checks each published event.

use std::sync::Arc;

use millrace_model::base::condition::{EARLIER_VERSIONS, OR_CASCADE};
use millrace_model::base::row;
use millrace_model::catalog::{SharedMap, Stamp, Subscription, Topic, TopicRoute};
use millrace_model::config::subscription::DestinationRef;
use millrace_model::config::topic::Retention;
use millrace_model::log::command::{CatalogUpdate, Expect};
use millrace_model::rollout::deployment::{Deployment, DeploymentDetails};
use millrace_model::{
    Feature, GroupId, Name, Outcome, Refusal, Revision, TopicConfig, TopicId, Versioned, limit,
};

use super::account::LimitedKind;
use super::deployment::{self, HasPlugins as _};
use super::pins::OldStages;
use super::placement::choose_group;
use super::{CatalogEdit, ChangeResult, check_precondition, qualified_name};
use crate::storage::keys;

impl CatalogEdit<'_> {
    pub(super) fn put_topic(
        &mut self,
        name: &Name,
        mut config: TopicConfig,
        cause: DeploymentDetails,
        among: &[GroupId],
        expect: Expect,
    ) -> ChangeResult {
        let before = self.catalog.topics.get(name).cloned();
        let old_topic = before.as_ref().map(|route| &route.topic);
        check_precondition(expect, old_topic.map(|topic| topic.settings.version))?;

        if let Some(webhook) = &mut config.webhook {
            let old_webhook = old_topic.and_then(|topic| topic.settings.config.webhook.as_deref());
            webhook.inherit_secrets(old_webhook);
        }
        if let Some(topic) = old_topic
            && self.is_unchanged(&topic.settings, &config)
        {
            let topic = topic.clone();
            return Ok(Outcome::Topic {
                topic,
                created: false,
            });
        }

        self.check_plugins(config.all_plugins())?;
        self.check_secret_switches(config.stages(), config.admission_canary.as_ref())?;
        let old_stages = old_topic.map(|topic| OldStages::of_topic(topic));
        self.check_pinned_bytes(config.all_plugins(), old_stages)?;
        if let Some(route) = &before {
            self.check_retention(route, config.retention_bytes)?;
        }

        let has_new_admission = old_topic.is_some_and(|topic| {
            let old_config = &topic.settings.config;
            old_config.pipeline() != config.pipeline() || old_config.canary() != config.canary()
        });
        let (id, group) = match old_topic {
            Some(topic) => (topic.id, topic.group),
            None => {
                let group = choose_group(self.catalog, name, among).unwrap_or(GroupId::DATA);
                (self.assign_topic_id(name)?, group)
            }
        };
        let old_retention = old_topic.map_or_else(Retention::default, |topic| {
            topic.settings.config.retention()
        });
        let retention = config.retention();

        let selected = self.select_admission(old_topic.map(|topic| &**topic), &config);
        let settings = self.next_version(old_topic.map(|topic| &topic.settings), config);
        let mut deployments = self.record_admission(old_topic, &settings, cause);
        let topic = Arc::new(Topic {
            id,
            group,
            name: name.clone(),
            versions: selected.finish(&mut deployments),
            deployments,
            settings,
            policy: old_topic.and_then(|topic| topic.policy.clone()),
            moving: old_topic.and_then(|topic| topic.moving),
            left: old_topic.map_or_else(Vec::new, |topic| topic.left.clone()),
            membership: self.next_membership(old_topic.and_then(|old| old.membership.as_ref())),
            is_fed: old_topic.is_some_and(|topic| topic.is_fed),
            is_other_side: false,
        });

        if retention != old_retention {
            self.push_topic_update(&topic, CatalogUpdate::SetTopicRetention { id, retention });
        }
        let created = before.is_none();
        self.store_topic(&topic, before.as_deref());
        if has_new_admission {
            // Invalidate older plans, so that all nodes switch admission at the same event.
            self.invalidate_plans(&topic.name);
        }
        Ok(Outcome::Topic { topic, created })
    }

    pub(super) fn write_topic(&mut self, topic: &Topic) {
        let key = keys::numbered(keys::TOPIC, topic.id.0);
        self.tables.put(&key, row::encode_json(topic));
    }

    /// Replaces `before` in the rows and in memory.
    pub(super) fn store_topic(&mut self, topic: &Arc<Topic>, before: Option<&TopicRoute>) {
        self.write_topic(topic);
        let route = Arc::new(match before {
            Some(before) => TopicRoute {
                topic: topic.clone(),
                ..before.clone()
            },
            None => TopicRoute {
                topic: topic.clone(),
                subscriptions: SharedMap::new(),
                since: Revision::default(),
                destinations: Stamp::default(),
            },
        });
        let catalog = Arc::make_mut(self.catalog);
        catalog.uses.add_topic(topic);
        if let Some(before) = before {
            catalog.uses.remove_topic(&before.topic);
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
        mut cause: DeploymentDetails,
    ) -> Vec<Deployment> {
        if !self.catalog.has(Feature::AdmissionDeployments) {
            return Vec::new();
        }
        // An admission has no filter or destinations.
        cause.deploys_routing = false;
        let history = before.map(|topic| topic.history()).unwrap_or_default();
        let actor = self.actor.take();
        let mut new_history = deployment::record(&history, settings, None, actor, cause);
        if history.is_empty()
            && let [first] = &mut new_history[..]
        {
            first.follows_no_plugin = before.is_some();
        }
        new_history
    }

    /// Checks the limits, and assigns the id of a new topic.
    fn assign_topic_id(&mut self, name: &Name) -> Result<TopicId, Refusal> {
        LimitedKind::Topics.check(self.catalog, name)?;
        let count = self.catalog.topics.len();
        super::check_limit("topics", count, limit::CATALOG_ITEMS_MAX)?;
        self.state.last_topic_id += 1;
        Ok(TopicId(self.state.last_topic_id))
    }

    pub(super) fn delete_topic(
        &mut self,
        name: &Name,
        cascade: bool,
        expect: Expect,
    ) -> ChangeResult {
        let route = self.route(name)?;
        let topic = &route.topic;
        check_precondition(expect, Some(topic.settings.version))?;

        if let Some(user) = self.describe_topic_user(name) {
            let reason = format!("topic {name:?} is used by {user}: change or delete it first");
            return Err(Refusal::InUse(reason));
        }
        let count = route.subscriptions.len();
        if count > 0 && !cascade {
            return Err(Refusal::InUse(format!(
                "topic {name:?} has {count} subscriptions: delete them{OR_CASCADE}"
            )));
        }

        self.start_revision();
        for subscription in route.subscriptions.values() {
            let id = subscription.id;
            self.tables.remove(&keys::subscription(topic.id, id));
            self.push_topic_update(topic, CatalogUpdate::SubscriptionDeleted { id });
            self.archive_subscription(topic, subscription);
        }

        self.tables
            .remove(&keys::numbered(keys::ROUTED, topic.id.0));
        self.tables.remove(&keys::numbered(keys::TOPIC, topic.id.0));
        // The groups that the topic has left may still have a record of its move.
        for group in topic.left.iter().chain([&topic.group]) {
            self.push_update(*group, CatalogUpdate::TopicDeleted { id: topic.id });
        }

        let catalog = Arc::make_mut(self.catalog);
        catalog.topics.remove(name);
        catalog.placement.replace_topic(Some(topic), None);
        catalog.uses.remove_topic(topic);
        catalog.sizes.change(name, |size| {
            size.topics -= 1;
            size.subscriptions -= count;
        });
        for subscription in route.subscriptions.values() {
            catalog.placement.remove_subscription(subscription.id);
            catalog.uses.remove_subscription(name, subscription);
        }
        Ok(Outcome::Deleted)
    }

    /// Names a resource that refers to the topic, for an error message.
    fn describe_topic_user(&self, name: &Name) -> Option<String> {
        let to = DestinationRef::Topic(name);
        match self.catalog.uses.leading_to(name).next() {
            Some(topic) => Some(self.subscription_to(topic, to)),
            None => self.named_resource_to(to),
        }
    }

    /// Names a schedule, notifier, link or push that refers to `to`, for an error message.
    pub(super) fn named_resource_to(&self, to: DestinationRef<'_>) -> Option<String> {
        self.schedule_to(to)
            .or_else(|| self.notifier_to(to))
            .or_else(|| self.link_to(to))
            .or_else(|| self.push_to(to))
    }

    /// Names a subscription of `topic` that blocks the deletion of `to`. There must be one.
    pub(super) fn subscription_to(&self, topic: &Name, to: DestinationRef<'_>) -> String {
        let mut subscriptions = self.catalog.topics[topic].subscriptions.values();
        let user = subscriptions.find(|subscription| {
            let config = &subscription.settings.config;
            let blocks_deletion =
                matches!(to, DestinationRef::Topic(_)) || !config.allows_missing_queues();
            blocks_deletion
                && subscription
                    .destinations_in_use()
                    .any(|destination| destination == to)
        });
        let user = user.expect("the index of uses is up to date");
        let is_current = user
            .settings
            .config
            .all_destinations()
            .any(|destination| destination == to);
        describe_user(topic, user, is_current)
    }
}

/// Names a subscription that uses a resource, in its current versions or only in an earlier one.
pub(super) fn describe_user(topic: &Name, user: &Subscription, is_current: bool) -> String {
    let name = qualified_name(topic, &user.name);
    if !is_current && let Some(number) = user.open_change() {
        format!("subscription {name:?}, until {EARLIER_VERSIONS} of change {number} have ended")
    } else if user.is_dormant() {
        format!("the dormant subscription {name:?}")
    } else if is_current {
        format!("subscription {name:?}")
    } else {
        format!(
            "subscription {name:?}, until the timers of {EARLIER_VERSIONS} have fired \
             (`millrace plugin versions` counts them)"
        )
    }
}
