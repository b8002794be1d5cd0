//! Deploys a plugin version to a subscription or to a topic's admission (switch, canary or shadow),
//! and promotes it or rolls it back.

mod history;
mod rollback;

use millrace_model::config::pipeline::label;
use millrace_model::config::plugin::World;
use millrace_model::config::routing::Routing;
use millrace_model::rollout::change::concerns_guard;
use millrace_model::rollout::deployment::{
    Deploy, Deployment, DeploymentDetails, Mode, OldState, Permissions,
};
use millrace_model::{Catalog, Feature, Pipeline, Revision, limit};

use super::terms::TrialSettings;
use crate::auth::access::Action;
use crate::base::feature::check_feature;
use crate::catalog::deployable::{DeploymentTarget, check_guard};
use crate::catalog::phase;
use crate::catalog::pipeline::{check_admission_format, check_destinations_format};
use crate::messaging::plugin_state::{check_not_migrating, has_timers};
use crate::{PluginTarget, Precondition, Principal, Rollout, ServiceError, SubscriptionName};

pub use history::{DeploymentEnd, DeploymentStatus};

/// Selects a deployment of a history.
#[derive(Clone, Copy, Debug)]
pub enum DeploymentRef {
    /// The newest.
    Latest,
    /// The one with this number.
    Number(u64),
}

/// A request for a promotion or rollback.
#[derive(Debug)]
pub struct EndDeploymentRequest {
    /// The deployment to end.
    pub deployment: DeploymentRef,
    /// The reason to record in the history.
    pub reason: Option<String>,
    /// Whether the resulting version takes over all timers.
    pub adopts_timers: bool,
}

impl EndDeploymentRequest {
    fn cause(self) -> DeploymentDetails {
        DeploymentDetails {
            reason: self.reason,
            adopts_timers: self.adopts_timers,
            ..DeploymentDetails::default()
        }
    }
}

/// The result of a deployment, promotion or rollback.
#[derive(Debug)]
pub struct Deployed {
    /// The deployment that is in force now.
    pub deployment: DeploymentRef,
    /// The version of the subscription or topic.
    pub version: Revision,
    /// Whether the request changed nothing, so that its reason is not in the history. A repeated
    /// request has the reason of the latest deployment, and gets the same result as the first.
    pub is_unchanged: bool,
    /// The permissions of the deployed plugins. Only [`Rollout::deploy`] sets this.
    pub permissions: Option<Permissions>,
}

impl Rollout<'_> {
    /// Gives a subscription or an admission another version, or a canary. The rest of the
    /// configuration stays.
    ///
    /// # Errors
    /// As for a `PUT` of the subscription or topic; `subscription_not_found`, `consent_needed`,
    /// `impure_plugin`, or `deployment_open` while another version is the canary.
    pub async fn deploy(
        self,
        principal: Principal,
        target: PluginTarget<'_>,
        request: Deploy,
        precondition: &Precondition,
    ) -> Result<Deployed, ServiceError> {
        self.auth()
            .authorize(principal, Action::Put, target.resource())
            .await?;
        let named = request.wanted();
        self.catalog().authorize_version(principal, &named).await?;
        let terms = TrialSettings::of(&request)?;

        let current = self.authorize_and_load(principal, target).await?;
        let catalog = self.context.log().catalog();
        let proposed = current.propose_deployment(&catalog, &named)?;
        let stages = &proposed.pipeline;
        self.catalog().authorize_stages(principal, stages).await?;
        let routing = proposed.routing();

        check_format(&catalog, &current, &routing)?;
        check_can_replace(&catalog, &current, &routing, &request)?;
        let terms = terms.continued(&request, &current.phase(&catalog));
        drop(catalog);

        let to = current.destinations();
        let mut consents = request.accept.clone();
        consents.retain(|word| !concerns_guard(word));
        let permissions = self
            .catalog()
            .check_consent(current.stages(), to, &proposed, &consents)
            .await?;

        let before = Pipeline::from(current.stages());
        let last_state = current
            .history()
            .last()
            .map(|deployment| deployment.old_state);
        check_state(
            &request,
            &before,
            &proposed.pipeline,
            last_state,
            permissions.as_ref(),
        )?;
        self.catalog()
            .check_purity_of_stages(principal, target.topic, to, &proposed)
            .await?;

        // A repeated request must not convert the state a second time.
        let has_migrated = |last: &Deployment| {
            last.old_state == OldState::Migrate && last.canary.is_none() && before == routing.stages
        };
        let is_repeat = current.history().last().is_some_and(has_migrated);
        let migrates = request.state == OldState::Migrate && !is_repeat;
        let cause = DeploymentDetails {
            reason: request.reason,
            old_state: request.state,
            score: None,
            deploys_routing: current.has_other_filter_or_destinations(&routing),
            adopts_timers: request.adopt_timers,
        };

        let next = match terms.canary(&routing, migrates) {
            None => current.with(routing, None),
            Some(canary) => {
                check_guard(&before, &canary, "")?;
                current.with(current.routing(), Some(canary))
            }
        };
        let deployed = self.change_plugins(principal, &next, cause, precondition);
        Ok(Deployed {
            permissions,
            ..deployed.await?
        })
    }

    /// Lets the canary or shadow handle all events.
    ///
    /// # Errors
    /// As [`Self::deploy`]; `deployment_not_found`, `deployment_ended`, or `deployment_open` for a
    /// migration, which takes over by itself.
    pub async fn promote(
        self,
        principal: Principal,
        target: PluginTarget<'_>,
        ending: EndDeploymentRequest,
        precondition: &Precondition,
    ) -> Result<Deployed, ServiceError> {
        let current = self.authorize_and_load(principal, target).await?;
        let history = current.history();
        let place = history::place(&history, ending.deployment)?;
        if let Some(subscription) = &current.subscription {
            check_not_migrating(&subscription.settings.config)?;
        }

        let is_latest = place + 1 == history.len();
        let (Some(tried), true) = (current.trial_routing(), is_latest) else {
            let detail = format!("deployment {} is no longer active", history[place].number);
            return Err(ServiceError::problem("", "deployment_ended", detail));
        };

        let next = current.with(tried, None);
        self.change_plugins(principal, &next, ending.cause(), precondition)
            .await
    }

    /// Looks up a target whose plugins the caller may change.
    async fn authorize_and_load(
        self,
        principal: Principal,
        target: PluginTarget<'_>,
    ) -> Result<DeploymentTarget, ServiceError> {
        self.auth()
            .authorize(principal, Action::Put, target.resource())
            .await?;
        let current = self.catalog().deployable(principal, target).await?;
        if current.subscription.is_none() {
            check_admission_format(&self.context.log().catalog())?;
        }
        Ok(current)
    }

    /// Makes `next` the result of a request. During a change's trial, it acts on the whole change.
    async fn change_plugins(
        self,
        principal: Principal,
        next: &DeploymentTarget,
        cause: DeploymentDetails,
        precondition: &Precondition,
    ) -> Result<Deployed, ServiceError> {
        precondition.check(next.revision())?;
        if !Box::pin(self.forward_to_change(principal, next, &cause)).await? {
            return self
                .change_own_plugins(principal, next, cause, precondition)
                .await;
        }

        let stored = DeploymentTarget::find(&self.context.log().catalog(), next.target())?;
        Ok(Deployed {
            deployment: DeploymentRef::Latest,
            version: stored.revision(),
            is_unchanged: stored.revision() == next.revision(),
            permissions: None,
        })
    }

    /// Stores the result of [`DeploymentTarget::with`], unless the original has changed meanwhile.
    /// That can happen, since preparing a plugin takes up to minutes.
    pub(super) async fn change_own_plugins(
        self,
        principal: Principal,
        next: &DeploymentTarget,
        mut cause: DeploymentDetails,
        precondition: &Precondition,
    ) -> Result<Deployed, ServiceError> {
        let reason_bytes = cause.reason.as_ref().map_or(0, String::len) as u64;
        let max = limit::DEPLOYMENT_REASON_BYTES_MAX as u64;
        ServiceError::check_range("/reason", reason_bytes, 0, max)?;
        precondition.check(next.revision())?;

        if cause.adopts_timers {
            check_can_adopt(&*self.context.fresh_with_shipped().await?, next)?;
        }

        let catalog = self.catalog();
        catalog.check_deployable(principal, next).await?;
        if let Some(subscription) = &next.subscription
            && cause.old_state != OldState::Reset
            && !cause.adopts_timers
        {
            let names = SubscriptionName::new(next.topic.name.as_str(), subscription.name.as_str());
            catalog
                .check_timers_fit(names, &subscription.settings.config)
                .await?;
        }

        // The history of `next` is still that of the original.
        let score = catalog.score(next.on_trial()).await;
        cause.score = score.map(|score| score.figures());

        let reason = cause.reason.clone();
        let stored = catalog.store_deployable(principal, next, cause).await?;

        let history = stored.history();
        let number = history.last().map(|last| last.number);
        let is_recorded = history.last().is_some_and(|last| last.reason == reason);
        Ok(Deployed {
            deployment: number.map_or(DeploymentRef::Latest, DeploymentRef::Number),
            version: stored.revision(),
            is_unchanged: reason.is_some() && !is_recorded,
            permissions: None,
        })
    }
}

/// Refuses a version whose filter or destinations the format of the cluster cannot record.
fn check_format(
    catalog: &Catalog,
    current: &DeploymentTarget,
    new: &Routing,
) -> Result<(), ServiceError> {
    let stored = current.routing();
    if new.to != stored.to {
        check_destinations_format(catalog)?;
    }
    if new.filter != stored.filter {
        let what = "a deployment with another filter";
        check_feature(catalog, Feature::Versions, what)?;
    }
    Ok(())
}

fn check_can_adopt(catalog: &Catalog, next: &DeploymentTarget) -> Result<(), ServiceError> {
    check_feature(catalog, Feature::Versions, "`adopt_timers`")?;
    let detail = if next.canary().is_some() {
        "a version on trial cannot adopt timers: adopt them with its promotion"
    } else if !has_timers(catalog, next.stages()) {
        "the version has no plugin with timers"
    } else {
        return Ok(());
    };

    Err(ServiceError::problem(
        "/adopt_timers",
        "conflicting_settings",
        detail,
    ))
}

/// Refuses a reset or migration of the state that is impossible or pointless.
fn check_state(
    request: &Deploy,
    current: &Pipeline,
    pipeline: &Pipeline,
    last_state: Option<OldState>,
    permissions: Option<&Permissions>,
) -> Result<(), ServiceError> {
    let is_same = current == pipeline;
    let is_stateful = permissions.is_some_and(|permissions| permissions.world == World::Stateful);
    let is_tried =
        request.mode != Mode::Switch || request.guard.is_some() || request.first_step().is_some();
    let detail = match request.state {
        OldState::Keep => return Ok(()),
        _ if !is_stateful => "the plugin has no state: it is not a stateful plugin",
        // Probably a retry. Do not advise another reset, which would delete the new state.
        OldState::Reset if is_same && last_state == Some(OldState::Reset) => {
            "the last deployment installed this plugin and has already reset the state"
        }
        OldState::Reset if is_same => {
            "the subscription already has this plugin: `millrace plugin state reset` resets the \
             state"
        }
        OldState::Reset if is_tried => {
            "a version that resets the state takes over at once: without a guard, and for all \
             events"
        }
        OldState::Migrate if !permissions.is_some_and(|permissions| permissions.migrates) => {
            "the version has no `migrate`: keep the state (`keep`), or start with an empty one \
             (`reset`)"
        }
        OldState::Migrate if current.is_empty() => {
            "the subscription has no plugin whose state could be migrated"
        }
        OldState::Migrate if is_tried => {
            "a version that migrates the state takes over at once: without a guard, and for all \
             events"
        }
        OldState::Reset | OldState::Migrate => return Ok(()),
    };

    Err(ServiceError::problem(
        "/state",
        "conflicting_settings",
        detail,
    ))
}

/// Refuses a first deployment that changes nothing, and a second concurrent trial.
fn check_can_replace(
    catalog: &Catalog,
    current: &DeploymentTarget,
    new: &Routing,
    request: &Deploy,
) -> Result<(), ServiceError> {
    let names_stages = request.wanted().names_stages();
    let changes_routing =
        catalog.has(Feature::Versions) && current.has_other_filter_or_destinations(new);
    if new.stages.is_empty() && current.history().is_empty() && !changes_routing {
        let detail = if names_stages {
            "no plugin has been deployed: there is nothing to remove"
        } else {
            "this version is in force: there is nothing to deploy"
        };
        let code = "conflicting_settings";
        return Err(ServiceError::problem("/plugins", code, detail));
    }

    // Only a request that names the plugins of the trial may change its other parts.
    let is_other = |trial: &Routing| trial.stages != new.stages || (!names_stages && trial != new);
    let Some(other) = current.trial_routing().filter(is_other) else {
        return Ok(());
    };

    let version = label(&other.stages);
    let how = if version == label(&new.stages) && other.stages != new.stages {
        " with another configuration"
    } else {
        ""
    };
    let versions = current.versions(catalog).ok();
    let tried = match versions.and_then(|versions| versions.trial) {
        Some(trial) if other.stages == new.stages => format!("version {}", trial.version),
        _ => version,
    };
    Err(phase::deployment_open(format!(
        "{tried} is being tried{how}: promote it or roll it back first"
    )))
}
