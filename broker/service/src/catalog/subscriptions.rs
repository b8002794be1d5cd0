//! Lists, checks, stores and deletes subscriptions.

use std::ops::Bound;
use std::sync::Arc;

use millrace_model::catalog::{Movable, Subscription};
use millrace_model::config::plugin::World;
use millrace_model::config::subscription::{DestinationRef, Destinations, PluginBinding};
use millrace_model::filter::FilterConfig;
use millrace_model::log::command::{CatalogCommand, Expect};
use millrace_model::rollout::deployment::{Deployment, DeploymentDetails, OldState, Permissions};
use millrace_model::{Catalog, Feature, Name, Revision, SubscriptionConfig, problem};

use crate::auth::access::{Action, Resource};
use crate::base::error::in_plugin_config;
use crate::base::feature::check_feature;
use crate::base::lookup;
use crate::catalog::deployable::check_guard;
use crate::catalog::jq;
use crate::catalog::pipeline::{self, Proposed};
use crate::catalog::{phase, timers};
use crate::messaging::plugin_state::is_stateful;
use crate::{
    CatalogApi, Precondition, Principal, Put, ServiceError, Span, Subscribed, SubscriptionName,
};

/// The state of the catalog against which the put of a subscription was checked.
pub(super) struct CheckedPut {
    /// `None` if the put creates the subscription.
    pub(super) present: Option<Arc<Subscription>>,
    /// The precondition that the state machine checks again when it applies the put.
    expect: Expect,
}

impl CatalogApi<'_> {
    /// Lists the subscriptions of a topic by name, one more than [`Span::limit`] if the list
    /// continues.
    ///
    /// # Errors
    /// `topic_not_found`, `invalid_name`, or an availability error.
    pub async fn subscriptions(
        self,
        principal: Principal,
        topic: &str,
        span: Span<'_>,
    ) -> Result<Vec<Subscribed>, ServiceError> {
        let resource = Resource::Subscription(topic, span.prefix);
        let visible = self
            .auth()
            .authorize_span(principal, Action::List, resource, span)
            .await?;

        let catalog = self.context.fresh().await?;
        let route = lookup::topic(&catalog, topic)?;
        let page = route
            .subscriptions
            .range::<_, str>((span.start(), Bound::Unbounded))
            .take_while(|(name, _)| name.as_str().starts_with(span.prefix))
            .filter(|(name, subscription)| {
                !span.hides(subscription) && visible.shows_subscription(&route.topic.name, name)
            })
            .take(span.limit as usize + 1);
        Ok(page
            .map(|(_, subscription)| (Arc::clone(route), Arc::clone(subscription)))
            .collect())
    }

    /// Returns a subscription.
    ///
    /// # Errors
    /// `topic_not_found`, `subscription_not_found`, `invalid_name`, or an availability error.
    pub async fn subscription(
        self,
        principal: Principal,
        topic: &str,
        name: &str,
    ) -> Result<Arc<Subscription>, ServiceError> {
        self.auth()
            .authorize(principal, Action::Get, Resource::Subscription(topic, name))
            .await?;
        let catalog = self.context.fresh().await?;
        Ok(Arc::clone(lookup::subscription(&catalog, topic, name)?.1))
    }

    /// Returns the queue that a subscription delivers to, for clients that consume by subscription
    /// name.
    ///
    /// # Errors
    /// `topic_not_found`, `subscription_not_found`, `invalid_name`, or an availability error;
    /// `invalid_value` unless the only destination is a queue.
    pub async fn queue_of_subscription(
        self,
        principal: Principal,
        topic: &str,
        name: &str,
    ) -> Result<Name, ServiceError> {
        self.auth()
            .authorize(principal, Action::Get, Resource::Subscription(topic, name))
            .await?;
        let subscription = self.context.subscription(topic, name).await?;

        match &subscription.settings.config.to {
            Destinations::Queue(queue) => Ok(queue.clone()),
            _ => {
                let detail = "the subscription does not deliver to exactly one queue: \
                              receive from its queues instead";
                Err(ServiceError::problem(
                    "subscription",
                    "invalid_value",
                    detail,
                ))
            }
        }
    }

    /// Creates or updates a subscription, after its plugins have accepted their configurations.
    ///
    /// # Errors
    /// A validation error, `plugin_refused_config`, `impure_plugin`, `*_not_found` for a resource
    /// that the configuration names, `precondition_failed`, or an availability error.
    pub async fn put_subscription(
        self,
        principal: Principal,
        topic: Name,
        name: Name,
        mut config: SubscriptionConfig,
        precondition: &Precondition,
    ) -> Result<Put<Subscription>, ServiceError> {
        let checked = self
            .check_subscription(principal, &topic, &name, &config, precondition)
            .await?;

        if let Some(current) = &checked.present {
            let stored = current.settings.config.filter.as_ref();
            config.filter = FilterConfig::following(config.filter.as_ref(), stored);
            skip_finished_migration(current, &mut config);
            let subscription = SubscriptionName::new(topic.as_str(), name.as_str());
            self.check_timers_fit(subscription, &config).await?;
        }

        self.check_new_plugins(
            principal,
            topic.as_str(),
            checked.present.as_deref(),
            &config,
        )
        .await?;
        self.write_subscription(principal, topic, name, config, checked)
            .await
    }

    /// Authorizes and validates the put of a subscription, without storing it.
    pub(super) async fn check_subscription(
        self,
        principal: Principal,
        topic: &Name,
        name: &Name,
        config: &SubscriptionConfig,
        precondition: &Precondition,
    ) -> Result<CheckedPut, ServiceError> {
        let resource = Resource::Subscription(topic.as_str(), name.as_str());
        self.auth()
            .authorize(principal, Action::Put, resource)
            .await?;
        self.auth()
            .authorize_destinations(principal, topic.as_str(), config)
            .await?;
        for used in Vec::from_iter(config.all_plugins().flat_map(PluginBinding::resources)) {
            self.auth().authorize(principal, Action::Use, used).await?;
        }

        ServiceError::check(config.problems())?;
        let catalog = self.context.fresh_with_shipped().await?;
        let route = lookup::topic(&catalog, topic.as_str())?;
        self.authorize_subscription_effects(principal, route, name, config)
            .await?;

        let stored = route.subscriptions.get(name);
        check_new_filters(stored.map(Arc::as_ref), config)?;
        let expect = precondition.expect(revision(&catalog, topic, name))?;
        check_effective(stored.map(|stored| &stored.settings.config), config)?;

        pipeline::check_format(&catalog, config)?;
        if config
            .filter
            .as_ref()
            .is_some_and(|filter| filter.absence.is_some())
        {
            check_feature(&catalog, Feature::AbsenceSetting, "`absence`")?;
        }

        self.check_stages(&catalog, &Proposed::of(config.fields()), Some(&config.to))
            .await?;
        if let Some(canary) = &config.canary {
            let trial = Proposed::of(canary.fields());
            self.check_stages(&catalog, &trial, Some(config.canary_to()))
                .await?;
        }
        check_stateful_settings(&catalog, config)?;
        timers::check_versions(&catalog, config)?;

        Ok(CheckedPut {
            present: stored.cloned(),
            expect,
        })
    }

    /// Stores a checked configuration, and waits for the moves of queues that it requires.
    async fn write_subscription(
        self,
        principal: Principal,
        topic: Name,
        name: Name,
        mut config: SubscriptionConfig,
        checked: CheckedPut,
    ) -> Result<Put<Subscription>, ServiceError> {
        let CheckedPut { present, expect } = checked;
        config.normalize();

        // A put that changes the canary ends the open trial, whose final score goes into the
        // history.
        let ended_trial = present
            .filter(|stored| stored.settings.config.canary != config.canary)
            .and_then(|stored| Deployment::on_trial(stored.id, &stored.deployments));
        let score = self.score(ended_trial).await;

        let changed_topic = Movable::Topic(topic.clone());
        let queues: Vec<_> = config
            .to
            .iter()
            .filter_map(|(_, to)| match to {
                DestinationRef::Queue(name) => Some(name.clone()),
                DestinationRef::Topic(_) => None,
            })
            .collect();

        let command = CatalogCommand::PutSubscription {
            topic,
            name,
            config,
            cause: DeploymentDetails {
                score: score.map(|score| score.figures()),
                ..DeploymentDetails::default()
            },
            expect,
        };
        let put = self.auth().put(principal, command).await?;

        if put.is_new {
            for queue in &queues {
                Box::pin(self.join_topic(changed_topic.name(), queue)).await;
            }
        }
        self.await_ties(changed_topic).await;
        Ok(put)
    }

    /// Deletes a subscription with its parked events.
    ///
    /// # Errors
    /// `topic_not_found`, `subscription_not_found`, `precondition_failed`, or an availability
    /// error.
    pub async fn delete_subscription(
        self,
        principal: Principal,
        topic: Name,
        name: Name,
        precondition: &Precondition,
    ) -> Result<(), ServiceError> {
        let resource = Resource::Subscription(topic.as_str(), name.as_str());
        self.auth()
            .authorize(principal, Action::Delete, resource)
            .await?;

        let current = revision(&*self.context.fresh().await?, &topic, &name);
        let expect = precondition.expect(current)?;
        let command = CatalogCommand::DeleteSubscription {
            topic,
            name,
            expect,
        };
        self.auth().delete(principal, command).await
    }

    /// Checks a binding, and returns the plugin's permissions. `to` is `None` for an admission
    /// plugin.
    ///
    /// The version must exist and have a suitable world. Its configuration must be within the size
    /// limit, match the plugin's schema, and be accepted by the plugin itself.
    pub(crate) async fn check_plugin(
        self,
        catalog: &Catalog,
        binding: &PluginBinding,
        to: Option<&Destinations>,
    ) -> Result<Permissions, ServiceError> {
        let name = format!("{}@{}", binding.name, binding.version);
        let version = &self
            .context
            .plugin(catalog, &binding.name, &binding.version)?;

        let world = version.description.world;
        let rule = match (world, to) {
            (World::Admission, Some(_)) => Some("only a topic's admission can run it"),
            (World::Router | World::Stateful, None) => {
                Some("a topic's admission runs the worlds admission, filter and transform")
            }
            _ => None,
        };
        if let Some(rule) = rule {
            let detail = format!("{name} is a plugin of the world {world}: {rule}");
            return Err(ServiceError::problem("/plugin", "wrong_world", detail));
        }

        ServiceError::check(binding.problem("/plugin").into_iter().collect())?;
        let problems = self.config_problems(version, &binding.config).await?;
        ServiceError::check(in_plugin_config(problems))?;
        self.check_pins(catalog, version, binding, "/plugin")?;

        // The author of a plan may lack `use`, and a user's plugin could quote rows in an error.
        let has_pins = !binding.lookups.is_empty();
        if has_pins && self.auth().is_plan() && !self.context.is_shipped(version) {
            return Ok(Permissions::new(&version.description, None));
        }

        let destinations = to.map(Destinations::names).unwrap_or_default();
        let router = self.context.router();
        let wishes = router
            .configure(Arc::clone(version), binding.clone(), destinations)
            .await
            .map_err(|error| jq::explain_version(binding, error))?;
        self.context.check_not_replaced(version)?;
        Ok(Permissions::new(&version.description, Some(wishes)))
    }
}

fn revision(catalog: &Catalog, topic: &Name, name: &Name) -> Option<Revision> {
    let route = catalog.topics.get(topic)?;
    let subscription = route.subscriptions.get(name)?;
    Some(subscription.settings.version)
}

/// Replaces a migration that has already run by its result, so that a file which is applied again
/// does not convert the state twice.
fn skip_finished_migration(current: &Subscription, config: &mut SubscriptionConfig) {
    let [.., started, finished] = &current.deployments[..] else {
        return;
    };
    let has_just_migrated = finished.old_state == OldState::Migrate && finished.canary.is_none();
    let repeats_migration = config.stages() == &started.pipeline[..]
        && config.migration() == Some(&finished.pipeline[..]);

    if has_just_migrated
        && repeats_migration
        && let Some(migration) = config.canary.take()
    {
        config.set_routing(migration.routing(&config.routing()));
    }
}

/// Limits the paths of new filters. A current or former filter of the subscription is exempt.
fn check_new_filters(
    current: Option<&Subscription>,
    config: &SubscriptionConfig,
) -> Result<(), ServiceError> {
    let mut problems = Vec::new();
    if let Some(filter) = &config.filter
        && !has_had_filter(current, filter)
    {
        problems.extend(filter.path_problem());
    }

    let trial_filter = config
        .canary
        .as_ref()
        .and_then(|canary| canary.filter.as_ref()?.0.as_ref());
    if let Some(filter) = trial_filter
        && !has_had_filter(current, filter)
    {
        problems.extend(problem::below(
            "/canary",
            Vec::from_iter(filter.path_problem()),
        ));
    }
    ServiceError::check(problems)
}

/// Returns whether a subscription or one of its kept versions has this filter.
fn has_had_filter(subscription: Option<&Subscription>, filter: &FilterConfig) -> bool {
    let Some(subscription) = subscription else {
        return false;
    };
    let kept = subscription.versions.kept.iter();
    kept.map(|version| &version.routing.filter)
        .chain([&subscription.settings.config.filter])
        .flatten()
        .any(|stored| FilterConfig::following(Some(filter), Some(stored)).as_ref() == Some(stored))
}

/// Refuses changes that would have no effect. Stored settings may stay as they are.
fn check_effective(
    before: Option<&SubscriptionConfig>,
    config: &SubscriptionConfig,
) -> Result<(), ServiceError> {
    if let Some(before) = before {
        let [old, new] = [before, config].map(|config| phase::Plugins {
            stages: config.stages(),
            canary: config.canary.as_ref(),
        });
        phase::check_change(old, new)?;
        phase::check_filter_and_destinations(before, config)?;
    }

    match &config.canary {
        Some(canary) if before.is_none_or(|before| before.canary != config.canary) => {
            check_guard(config.stages(), canary, "/canary")
        }
        _ => Ok(()),
    }
}

/// Refuses settings under which a stateful plugin cannot work: it needs the events in order, each
/// once.
fn check_stateful_settings(
    catalog: &Catalog,
    config: &SubscriptionConfig,
) -> Result<(), ServiceError> {
    let can_migrate = |plugin: &PluginBinding| {
        let version = catalog.plugin(&plugin.name, &plugin.version);
        version.is_some_and(|version| version.description.migrates)
    };
    let canary = config.canary.as_ref();
    let is_baseline_stateful = is_stateful(catalog, config.stages());
    let is_canary_stateful = canary.is_some_and(|canary| is_stateful(catalog, canary.stages()));
    let has_state = is_baseline_stateful || is_canary_stateful;
    let is_trial = canary.is_some_and(|canary| !canary.migrates);
    let is_mixed_trial = is_trial && is_baseline_stateful != is_canary_stateful;
    let migration = config.migration();

    let (pointer, detail) = if has_state && config.run.is_at_publish() {
        ("/run", "a stateful plugin requires `run: from_events`")
    } else if has_state && canary.is_some_and(|canary| canary.fallback) {
        let detail = "a stateful plugin cannot have a fallback, which would give one key to both \
                      versions";
        ("/canary/fallback", detail)
    } else if migration.is_some_and(|stages| !stages.iter().any(can_migrate)) {
        let detail = "the version does not export `migrate`: keep the state as it is, or reset it";
        ("/canary/migrates", detail)
    } else if is_mixed_trial && !catalog.has(Feature::MixedTrials) {
        let detail = format!(
            "a trial of a stateful and a stateless version requires format {}, but the cluster is \
             at format {}: finish its upgrade",
            Feature::MixedTrials.since(),
            catalog.version
        );
        return Err(ServiceError::problem("/canary", "upgrade_first", detail));
    } else {
        return Ok(());
    };
    Err(ServiceError::problem(
        pointer,
        "conflicting_settings",
        detail,
    ))
}
