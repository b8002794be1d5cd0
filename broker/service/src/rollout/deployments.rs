//! Deploys a plugin version to a subscription or to a topic's admission (switch, canary or shadow),
//! and promotes it or rolls it back.

mod guard;
mod history;
mod rollback;
mod terms;

use millrace_model::config::pipeline::label;
use millrace_model::config::plugin::World;
use millrace_model::config::routing::Routing;
use millrace_model::rollout::deployment::{Cause, Deploy, Deployment, Mode, OldState, Permissions};
use millrace_model::{Catalog, Feature, Pipeline, Revision, limit};

use self::terms::Terms;
use crate::auth::access::Action;
use crate::base::feature::check_feature;
use crate::catalog::deployable::{Deployable, check_guard};
use crate::catalog::phase;
use crate::catalog::pipeline::{check_admission_format, check_destinations_format};
use crate::messaging::plugin_state::{check_not_migrating, has_timers};
use crate::{PluginTarget, Precondition, Principal, Rollout, ServiceError};

pub(crate) use guard::GuardDecision;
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
pub struct Ending {
    /// The deployment.
    pub deployment: DeploymentRef,
    /// The reason for the history.
    pub reason: Option<String>,
    /// Whether the resulting version takes over all timers.
    pub adopts_timers: bool,
}

impl Ending {
    fn cause(self) -> Cause {
        Cause {
            reason: self.reason,
            adopts_timers: self.adopts_timers,
            ..Cause::default()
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
    /// What the deployed plugins may do; only from [`Rollout::deploy`].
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
        wanted: Deploy,
        precondition: &Precondition,
    ) -> Result<Deployed, ServiceError> {
        self.auth()
            .authorize(principal, Action::Put, target.resource())
            .await?;
        let named = wanted.wanted();
        self.catalog().authorize_wanted(principal, &named).await?;
        let terms = Terms::of(&wanted)?;
        let present = self.changeable(principal, target).await?;
        let catalog = self.context.log().catalog();
        let proposed = present.propose_deployment(&catalog, &named)?;
        if !named.names_stages() {
            let stages = &proposed.pipeline;
            self.catalog().authorize_stages(principal, stages).await?;
        }
        let routing = proposed.routing();
        check_format(&catalog, &present, &routing)?;
        check_can_replace(&catalog, &present, &routing, &wanted)?;
        drop(catalog);
        let terms = terms.continued(&wanted, present.phase());
        let to = present.destinations();
        let permissions = self
            .catalog()
            .check_consent((present.stages(), to), &proposed, &wanted.accept)
            .await?;
        let before = Pipeline::from(present.stages());
        let versions = (&before, &proposed.pipeline);
        let last_state = present.history().last().map(|it| it.old_state);
        check_state(&wanted, versions, last_state, permissions.as_ref())?;
        self.catalog()
            .check_purity_of_stages(principal, target.topic, to, &proposed)
            .await?;
        // A repeated request must not convert the state a second time.
        let has_migrated = |last: &Deployment| {
            last.old_state == OldState::Migrate && last.canary.is_none() && before == routing.stages
        };
        let is_repeat = present.history().last().is_some_and(has_migrated);
        let migrates = wanted.state == OldState::Migrate && !is_repeat;
        let cause = Cause {
            reason: wanted.reason,
            old_state: wanted.state,
            score: None,
            deploys_routing: present.has_other_ends(&routing),
            adopts_timers: wanted.adopt_timers,
        };
        let next = match terms.canary(&routing, migrates) {
            None => present.with(routing, None),
            Some(canary) => {
                check_guard(&before, &canary, "")?;
                present.with(present.routing(), Some(canary))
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
    /// As [`Self::deploy`]; `deployment_not_found`, or `deployment_ended`. One that migrates the
    /// state takes over by itself: `deployment_open`.
    pub async fn promote(
        self,
        principal: Principal,
        target: PluginTarget<'_>,
        ending: Ending,
        precondition: &Precondition,
    ) -> Result<Deployed, ServiceError> {
        let present = self.changeable(principal, target).await?;
        let all = present.history();
        let place = history::place(&all, ending.deployment)?;
        if let Some(subscription) = &present.subscription {
            check_not_migrating(&subscription.settings.config)?;
        }
        let Some(tried) = present.tried().filter(|_| place + 1 == all.len()) else {
            let detail = format!("deployment {} is no longer active", all[place].number);
            return Err(ServiceError::problem("", "deployment_ended", detail));
        };
        let next = present.with(tried, None);
        self.change_plugins(principal, &next, ending.cause(), precondition)
            .await
    }

    /// Looks up a target whose plugins the caller may change.
    async fn changeable(
        self,
        principal: Principal,
        target: PluginTarget<'_>,
    ) -> Result<Deployable, ServiceError> {
        self.auth()
            .authorize(principal, Action::Put, target.resource())
            .await?;
        let present = self.catalog().deployable(principal, target).await?;
        if present.subscription.is_none() {
            check_admission_format(&self.context.log().catalog())?;
        }
        Ok(present)
    }

    /// Stores the result of [`Deployable::with`], unless somebody else has changed the original
    /// meanwhile: preparing a plugin takes up to minutes.
    async fn change_plugins(
        self,
        principal: Principal,
        next: &Deployable,
        mut cause: Cause,
        precondition: &Precondition,
    ) -> Result<Deployed, ServiceError> {
        let bytes = cause.reason.as_ref().map_or(0, String::len) as u64;
        let most = limit::DEPLOYMENT_REASON_BYTES_MAX as u64;
        ServiceError::check_range("/reason", bytes, 0, most)?;
        precondition.check(next.revision())?;
        if cause.adopts_timers {
            check_can_adopt(&*self.context.fresh_with_shipped().await?, next)?;
        }
        let catalog = self.catalog();
        catalog.check_deployable(principal, next).await?;
        if let Some(own) = &next.subscription
            && cause.old_state != OldState::Reset
            && !cause.adopts_timers
        {
            let names = (next.topic.name.as_str(), own.name.as_str());
            catalog
                .check_timers_fit(names, &own.settings.config)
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
    present: &Deployable,
    new: &Routing,
) -> Result<(), ServiceError> {
    let stored = present.routing();
    if new.to != stored.to {
        check_destinations_format(catalog)?;
    }
    if new.filter != stored.filter {
        let what = "a deployment with another filter";
        check_feature(catalog, Feature::Versions, what)?;
    }
    Ok(())
}

fn check_can_adopt(catalog: &Catalog, next: &Deployable) -> Result<(), ServiceError> {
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

/// Refuses to reset or migrate a state that the plugin does not have, or with a change of nothing.
fn check_state(
    wanted: &Deploy,
    (present, pipeline): (&Pipeline, &Pipeline),
    last_state: Option<OldState>,
    may: Option<&Permissions>,
) -> Result<(), ServiceError> {
    let is_same = present == pipeline;
    let is_stateful = may.is_some_and(|may| may.world == World::Stateful);
    let is_tried =
        wanted.mode != Mode::Switch || wanted.guard.is_some() || wanted.first_step().is_some();
    let detail = match wanted.state {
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
        OldState::Migrate if !may.is_some_and(|may| may.migrates) => {
            "the version has no `migrate`: keep the state (`keep`), or start with an empty one \
             (`reset`)"
        }
        OldState::Migrate if present.is_empty() => {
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

/// Refuses a first deployment that changes nothing, and to try two versions at once.
fn check_can_replace(
    catalog: &Catalog,
    present: &Deployable,
    new: &Routing,
    wanted: &Deploy,
) -> Result<(), ServiceError> {
    let names_stages = wanted.wanted().names_stages();
    let changes_ends = catalog.has(Feature::Versions) && present.has_other_ends(new);
    if new.stages.is_empty() && present.history().is_empty() && !changes_ends {
        let detail = match names_stages {
            true => "no plugin has been deployed: there is nothing to remove",
            false => "this version is in force: there is nothing to deploy",
        };
        let code = "conflicting_settings";
        return Err(ServiceError::problem("/plugins", code, detail));
    }
    // Only a request that names the plugins of the trial may change its other parts.
    let is_other = |it: &Routing| it.stages != new.stages || (!names_stages && it != new);
    let Some(other) = present.tried().filter(is_other) else {
        return Ok(());
    };
    let version = label(&other.stages);
    let how = match version == label(&new.stages) && other.stages != new.stages {
        true => " with another configuration",
        false => "",
    };
    let versions = present.versions(catalog).ok();
    let tried = match versions.and_then(|it| it.trial) {
        Some(trial) if other.stages == new.stages => format!("version {}", trial.version),
        _ => version,
    };
    Err(phase::open(format!(
        "{tried} is being tried{how}: promote it or roll it back first"
    )))
}
