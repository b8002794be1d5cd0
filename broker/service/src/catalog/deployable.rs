//! [`DeploymentTarget`]: a subscription or the admission of a topic. Both run a version of plugins,
//! and have the same deployments and backtests.

use std::borrow::Cow;
use std::sync::Arc;

use millrace_model::catalog::{Subscription, Topic};
use millrace_model::config::admission::Admission;
use millrace_model::config::guard::Guard;
use millrace_model::config::routing::Routing;
use millrace_model::config::subscription::{Canary, Destinations, PluginBinding};
use millrace_model::filter::FilterConfig;
use millrace_model::log::command::{CatalogCommand, Expect};
use millrace_model::rollout::change::Membership;
use millrace_model::rollout::deployment::{Deployment, DeploymentDetails, VersionRequest};
use millrace_model::rollout::score::{DeploymentId, Score};
use millrace_model::rollout::version::Versions;
use millrace_model::{Catalog, Feature, Revision, SubscriptionId};

use crate::auth::access::{Action, Resource};
use crate::base::feature::check_feature;
use crate::base::lookup;
use crate::catalog::phase::{self, Phase};
use crate::catalog::pipeline::Proposed;
use crate::{CatalogApi, Precondition, Principal, Put, ServiceError};

/// Names a subscription, or the admission of a topic.
#[derive(Clone, Copy, Debug)]
pub struct PluginTarget<'a> {
    /// The name of the topic.
    pub topic: &'a str,
    /// The name of the subscription; `None` for the topic's admission.
    pub subscription: Option<&'a str>,
}

impl<'a> PluginTarget<'a> {
    /// Returns the resource whose permissions apply.
    pub(crate) fn resource(self) -> Resource<'a> {
        match self.subscription {
            Some(name) => Resource::Subscription(self.topic, name),
            None => Resource::Topic(self.topic),
        }
    }
}

/// A [`PluginTarget`] at one revision of the catalog.
#[derive(Clone, Debug)]
pub(crate) struct DeploymentTarget {
    pub(crate) topic: Arc<Topic>,
    /// `None` for the topic's admission.
    pub(crate) subscription: Option<Arc<Subscription>>,
}

impl DeploymentTarget {
    pub(crate) fn new(topic: &Arc<Topic>, subscription: Option<&Arc<Subscription>>) -> Self {
        Self {
            topic: Arc::clone(topic),
            subscription: subscription.cloned(),
        }
    }

    pub(crate) fn find(catalog: &Catalog, target: PluginTarget<'_>) -> Result<Self, ServiceError> {
        let Some(name) = target.subscription else {
            let route = lookup::topic(catalog, target.topic)?;
            return Ok(Self::new(&route.topic, None));
        };
        let (route, subscription) = lookup::subscription(catalog, target.topic, name)?;
        Ok(Self::new(&route.topic, Some(subscription)))
    }

    pub(crate) fn target(&self) -> PluginTarget<'_> {
        PluginTarget {
            topic: self.topic.name.as_str(),
            subscription: self
                .subscription
                .as_ref()
                .map(|subscription| subscription.name.as_str()),
        }
    }

    /// Returns the id under which scores and backtests are recorded.
    pub(crate) fn id(&self) -> SubscriptionId {
        match &self.subscription {
            Some(subscription) => subscription.id,
            None => self.topic.admission_id(),
        }
    }

    /// Returns the version of the configuration that holds the plugins.
    pub(crate) fn revision(&self) -> Revision {
        match &self.subscription {
            Some(subscription) => subscription.settings.version,
            None => self.topic.settings.version,
        }
    }

    pub(crate) fn membership(&self) -> Option<&Membership> {
        match &self.subscription {
            Some(subscription) => subscription.membership.as_deref(),
            None => self.topic.membership.as_deref(),
        }
    }

    /// Returns whether it is a member of a change on trial.
    pub(crate) fn is_tried_in_change(&self) -> bool {
        self.membership().is_some_and(Membership::is_on_trial)
    }

    /// Returns the roles of the stored versions. It ignores the changes of [`Self::with`].
    pub(crate) fn phase(&self, catalog: &Catalog) -> Phase<'_> {
        match &self.subscription {
            Some(subscription) => Phase::of(catalog, subscription),
            None => Phase::of_admission(catalog, &self.topic),
        }
    }

    /// Returns a copy of [`Phase::active`].
    pub(crate) fn active(&self, catalog: &Catalog) -> Routing {
        self.phase(catalog).active().clone()
    }

    /// Returns the plugins of the baseline: during a trial, the version that a rollback restores.
    pub(crate) fn stages(&self) -> &[PluginBinding] {
        match &self.subscription {
            Some(subscription) => subscription.settings.config.stages(),
            None => self.topic.settings.config.stages(),
        }
    }

    pub(crate) fn canary(&self) -> Option<&Canary> {
        match &self.subscription {
            Some(subscription) => subscription.settings.config.canary.as_ref(),
            None => self.topic.settings.config.admission_canary.as_ref(),
        }
    }

    /// Returns `None` for an admission.
    pub(crate) fn destinations(&self) -> Option<&Destinations> {
        Some(&self.subscription.as_ref()?.settings.config.to)
    }

    /// Returns the deployments, oldest first.
    pub(crate) fn history(&self) -> Cow<'_, [Deployment]> {
        match &self.subscription {
            Some(subscription) => Cow::Borrowed(&subscription.deployments),
            None => self.topic.history(),
        }
    }

    /// Returns the deployment whose two versions are being compared.
    pub(crate) fn on_trial(&self) -> Option<DeploymentId> {
        Deployment::on_trial(self.id(), &self.history())
    }

    /// Returns the content of the baseline.
    pub(crate) fn routing(&self) -> Routing {
        match &self.subscription {
            Some(subscription) => subscription.settings.config.routing(),
            None => self.topic.settings.config.routing(),
        }
    }

    /// Returns the content of the version on trial.
    pub(crate) fn trial_routing(&self) -> Option<Routing> {
        self.canary().map(|canary| canary.routing(&self.routing()))
    }

    /// Returns whether a version has another filter or other destinations than the baseline.
    pub(crate) fn has_other_filter_or_destinations(&self, other: &Routing) -> bool {
        let baseline = self.routing();
        (&baseline.filter, &baseline.to) != (&other.filter, &other.to)
    }

    /// Returns the numbered versions.
    ///
    /// # Errors
    /// `upgrade_first` while the numbers are not stored, and so can change.
    pub(crate) fn versions(&self, catalog: &Catalog) -> Result<Cow<'_, Versions>, ServiceError> {
        check_feature(catalog, Feature::Versions, "a numbered version")?;
        Ok(match &self.subscription {
            Some(subscription) => catalog.versions_of(subscription),
            None => catalog.versions_of_topic(&self.topic),
        })
    }

    /// Returns the content of a kept version.
    pub(crate) fn version(&self, catalog: &Catalog, number: u64) -> Result<Routing, ServiceError> {
        let versions = self.versions(catalog)?;
        if let Some(version) = versions.get(number) {
            return Ok(version.routing.clone());
        }

        let last = versions.last;
        let detail = if (1..=last).contains(&number) {
            format!("version {number} is no longer kept")
        } else {
            format!("there is no version {number}: the last is {last}")
        };
        Err(ServiceError::problem(
            "/use_version",
            "version_not_found",
            detail,
        ))
    }

    /// Resolves the version that a backtest asks for.
    pub(crate) fn propose(
        &self,
        catalog: &Catalog,
        wanted: &VersionRequest<'_>,
    ) -> Result<Proposed, ServiceError> {
        let base = match wanted.number {
            Some(number) => Proposed::from_routing(self.version(catalog, number)?),
            None if !wanted.names_stages() => Proposed::from_routing(self.active(catalog)),
            None => {
                let phase = self.phase(catalog);
                let mut proposed =
                    Proposed::new(&wanted.stages, phase.config_source(&wanted.stages))?;
                if self.subscription.is_some() {
                    let routing = phase.routing_for(&proposed.pipeline);
                    proposed.filter = routing.filter;
                    proposed.to = routing.to;
                }
                proposed
            }
        };
        self.with_named_parts(base, wanted)
    }

    /// As [`Self::propose`], for a deployment. A request that names the plugin versions of the open
    /// trial inherits their configurations, filter and destinations.
    pub(crate) fn propose_deployment(
        &self,
        catalog: &Catalog,
        wanted: &VersionRequest<'_>,
    ) -> Result<Proposed, ServiceError> {
        if wanted.number.is_some() {
            return self.propose(catalog, wanted);
        }
        if !wanted.names_stages() {
            return self.with_named_parts(Proposed::from_routing(self.routing()), wanted);
        }

        let named_trial = self
            .trial_routing()
            .filter(|trial| phase::has_plugins(&trial.stages, &wanted.stages));
        let Some(trial) = named_trial else {
            return self.propose(catalog, wanted);
        };

        let mut proposed = Proposed::new(&wanted.stages, &trial.stages)?;
        proposed.filter = trial.filter;
        proposed.to = trial.to;
        self.with_named_parts(proposed, wanted)
    }

    /// Gives a version the destinations and the filter that the request names, if any.
    fn with_named_parts(
        &self,
        mut proposed: Proposed,
        wanted: &VersionRequest<'_>,
    ) -> Result<Proposed, ServiceError> {
        if self.subscription.is_none() {
            let (pointer, part) = if wanted.to.is_some() {
                ("/to", "destinations")
            } else if wanted.filter.is_some() {
                ("/filter", "filter")
            } else {
                return Ok(proposed);
            };
            let detail = format!("an admission plugin has no {part}");
            return Err(ServiceError::problem(
                pointer,
                "conflicting_settings",
                detail,
            ));
        }

        if let Some(to) = wanted.to {
            ServiceError::check(to.problem("").into_iter().collect())?;
            proposed.to = Some(to.clone());
        }

        if let Some(requested) = wanted.filter {
            let filter = FilterConfig::following(requested.0.as_ref(), proposed.filter.as_ref());
            if filter != proposed.filter
                && let Some(new_filter) = &filter
            {
                let mut problems = new_filter.problems();
                problems.extend(new_filter.path_problem());
                ServiceError::check(problems)?;
            }
            proposed.filter = filter;
        }
        Ok(proposed)
    }

    /// Returns a copy with this version and canary, which is not stored yet.
    pub(crate) fn with(&self, routing: Routing, canary: Option<Canary>) -> Self {
        let mut next = self.clone();
        if let Some(subscription) = &mut next.subscription {
            let config = &mut Arc::make_mut(subscription).settings.config;
            config.set_routing(routing);
            config.canary = canary;
            config.normalize();
        } else {
            let config = &mut Arc::make_mut(&mut next.topic).settings.config;
            config.admission = Admission::of(routing.stages);
            config.admission_canary = canary;
        }
        next
    }
}

impl CatalogApi<'_> {
    /// Looks up a subscription or an admission, for a caller who may read it.
    pub(crate) async fn deployable(
        self,
        principal: Principal,
        target: PluginTarget<'_>,
    ) -> Result<DeploymentTarget, ServiceError> {
        self.auth()
            .authorize(principal, Action::Get, target.resource())
            .await?;
        DeploymentTarget::find(&*self.context.fresh().await?, target)
    }

    /// Makes the checks of a `PUT` on the result of [`DeploymentTarget::with`], except the purity
    /// check: the plugin was checked before, or this is a rollback, which nothing may block.
    pub(crate) async fn check_deployable(
        self,
        principal: Principal,
        next: &DeploymentTarget,
    ) -> Result<(), ServiceError> {
        let Some(subscription) = &next.subscription else {
            let config = &next.topic.settings.config;
            self.validate_topic(principal, config).await?;
            let catalog = self.context.fresh().await?;
            self.authorize_topic_effects(principal, &catalog, &next.topic.name, config)
                .await?;
            return self.check_admission(&catalog, config).await;
        };

        let mut config = subscription.settings.config.clone();
        // The caller has not shown that it knows the unsubscribe token, so check without it.
        if let Some(notification) = &mut config.notification
            && let Some(link) = notification.link_without_token()
        {
            notification.unsubscribe_url = Some(link.to_owned());
        }

        let no_precondition = Precondition::default();
        self.check_subscription(
            principal,
            &next.topic.name,
            &subscription.name,
            &config,
            &no_precondition,
        )
        .await?;
        Ok(())
    }

    /// Stores the result of [`DeploymentTarget::with`], unless the original has changed meanwhile.
    pub(crate) async fn store_deployable(
        self,
        principal: Principal,
        next: &DeploymentTarget,
        cause: DeploymentDetails,
    ) -> Result<DeploymentTarget, ServiceError> {
        let topic = &next.topic;
        let expect = Expect::Version(next.revision());

        let Some(subscription) = &next.subscription else {
            let command = CatalogCommand::PutTopic {
                name: topic.name.clone(),
                config: topic.settings.config.clone(),
                cause,
                among: Vec::new(),
                expect,
            };
            let stored: Put<Topic> = self.auth().put(principal, command).await?;
            return Ok(DeploymentTarget::new(&stored.thing, None));
        };

        let command = CatalogCommand::PutSubscription {
            topic: topic.name.clone(),
            name: subscription.name.clone(),
            config: subscription.settings.config.clone(),
            cause,
            expect,
        };
        let stored: Put<Subscription> = self.auth().put(principal, command).await?;
        Ok(DeploymentTarget::new(topic, Some(&stored.thing)))
    }

    /// Returns the score of a deployment on trial, summed over all nodes that respond.
    pub(crate) async fn score(self, on_trial: Option<DeploymentId>) -> Option<Score> {
        let scores = self.state.reports.scores(on_trial?).await;
        let mut total = Score::default();
        for score in scores.values().flatten() {
            total.add(score);
        }
        Some(total)
    }
}

/// Refuses the parts of a canary's guard that could never apply. `current` is the version that the
/// canary is compared with, and `parent` the JSON Pointer of the object that has the guard.
pub(crate) fn check_guard(
    current: &[PluginBinding],
    canary: &Canary,
    parent: &str,
) -> Result<(), ServiceError> {
    let (field, detail) = if canary.migrates && canary.guard != Guard::default() {
        ("", "a version that migrates the state is not compared")
    } else if canary.guard.fuel_p99_ratio.is_some() && current.is_empty() {
        let detail = "there is no current plugin whose fuel could be compared";
        ("/fuel_p99_ratio", detail)
    } else {
        return Ok(());
    };

    let pointer = format!("{parent}/guard{field}");
    let detail = format!("{detail}: omit this");
    Err(ServiceError::problem(
        &pointer,
        "conflicting_settings",
        detail,
    ))
}
