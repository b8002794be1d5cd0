//! Deploys a plugin version to a subscription (switch, canary or shadow), and promotes it or rolls
//! it back.

mod guard;
mod history;

use std::sync::Arc;

use millrace_model::catalog::Subscription;
use millrace_model::deployment::{Cause, Deploy, Deployment, Mode, OldState, Permissions};
use millrace_model::pipeline::label;
use millrace_model::plugin::World;
use millrace_model::score::Guard;
use millrace_model::subscription::{Canary, PluginBinding};
use millrace_model::{Name, Pipeline, SubscriptionConfig, limit, problem};

use crate::auth::access::{Action, Resource};
use crate::base::precondition::Tag;
use crate::catalog::pipeline::Proposed;
use crate::messaging::plugin_state::check_not_migrating;
use crate::{Precondition, Principal, Rollout, ServiceError};

pub(crate) use guard::GuardDecision;
pub use history::{DeploymentEnd, DeploymentStatus};

/// How long the present version is compared with one that took its place, if the guard does not say
/// it, in seconds.
const GUARDED_SECONDS: u32 = 600;

/// Which deployment of a subscription is meant.
#[derive(Clone, Copy, Debug)]
pub enum DeploymentRef {
    /// The newest.
    Latest,
    /// The one with this number.
    Number(u64),
}

impl Rollout<'_> {
    /// Gives a subscription another plugin, version or configuration, or a canary. The rest of its
    /// configuration stays. Gives also what the version may do, unless it has no plugin.
    ///
    /// # Errors
    /// As [`crate::CatalogApi::put_subscription`]; `subscription_not_found`, `consent_needed`,
    /// `impure_plugin`, or `deployment_open` while another version is the canary.
    pub async fn deploy(
        self,
        principal: Principal,
        names: (Name, Name),
        wanted: Deploy,
        precondition: &Precondition,
    ) -> Result<(Arc<Subscription>, Option<Permissions>), ServiceError> {
        let (topic, name) = (names.0.as_str(), names.1.as_str());
        self.auth()
            .authorize(principal, Action::Put, Resource::Subscription(topic, name))
            .await?;
        let candidates = wanted.candidates();
        self.catalog()
            .authorize_candidates(principal, &candidates)
            .await?;
        let share = wanted
            .share()
            .map_err(|problem| ServiceError::Problems(vec![problem]))?;
        let guard = guard(&wanted)?;
        let present = self.catalog().subscription(principal, topic, name).await?;
        let config = &present.settings.config;
        let proposed = Proposed::new(&candidates, config.stages())?;
        check_no_other_canary(config, &proposed.pipeline)?;
        if proposed.pipeline.is_empty() && present.deployments.is_empty() {
            let detail = "the subscription has never had a plugin: there is nothing to remove";
            let code = "conflicting_settings";
            return Err(ServiceError::problem("/plugins", code, detail));
        }
        let permissions = self
            .catalog()
            .check_consent(config, &proposed, &wanted.accept)
            .await?;
        let before = Pipeline::from(config.stages());
        let versions = (&before, &proposed.pipeline);
        check_state(&wanted, versions, permissions.as_ref())?;
        self.catalog()
            .check_purity_of_stages(principal, topic, Some(&config.to), &proposed)
            .await?;
        let pipeline = proposed.pipeline;
        // A repeated request must not convert the state a second time.
        let has_migrated = |last: &Deployment| {
            last.old_state == OldState::Migrate && last.canary.is_none() && before == pipeline
        };
        let is_repeat = present.deployments.last().is_some_and(has_migrated);
        let migrates = wanted.state == OldState::Migrate && !is_repeat;
        let plugins = match share.or(migrates.then_some(0)) {
            None => (pipeline, None),
            Some(share_percent) => {
                let canary = Canary::new(pipeline, share_percent, guard);
                (before, Some(Canary { migrates, ..canary }))
            }
        };
        let cause = Cause {
            reason: wanted.reason,
            old_state: wanted.state,
            score: None,
        };
        let change = (&*present, plugins);
        let deployed = self.change_plugins(principal, names, change, cause, precondition);
        Ok((deployed.await?, permissions))
    }

    /// Lets the canary or shadow of a subscription handle all events.
    ///
    /// # Errors
    /// As [`Self::deploy`]; `deployment_not_found`, or `deployment_ended`. One that migrates the
    /// state takes over by itself: `deployment_open`.
    pub async fn promote(
        self,
        principal: Principal,
        names: (Name, Name),
        (which, reason): (DeploymentRef, Option<String>),
        precondition: &Precondition,
    ) -> Result<Arc<Subscription>, ServiceError> {
        let present = self.subscription_to_change(principal, &names).await?;
        let place = history::place(&present.deployments, which)?;
        let is_last = place + 1 == present.deployments.len();
        check_not_migrating(&present.settings.config)?;
        let canary = present.settings.config.canary.clone();
        let Some(canary) = canary.filter(|_| is_last) else {
            let number = present.deployments[place].number;
            let detail = format!("deployment {number} is no longer active");
            return Err(ServiceError::problem("", "deployment_ended", detail));
        };
        let plugins = (canary.stages().into(), None);
        let cause = because(reason);
        self.change_plugins(principal, names, (&present, plugins), cause, precondition)
            .await
    }

    /// Brings back the plugin that a subscription had before a deployment. A canary ends.
    ///
    /// # Errors
    /// As [`Self::deploy`], and `deployment_not_found`.
    pub async fn roll_back(
        self,
        principal: Principal,
        names: (Name, Name),
        (which, reason): (DeploymentRef, Option<String>),
        precondition: &Precondition,
    ) -> Result<Arc<Subscription>, ServiceError> {
        let present = self.subscription_to_change(principal, &names).await?;
        let plugins = (before(&present.deployments, which)?, None);
        let cause = because(reason.or_else(|| Some("rollback".to_owned())));
        self.change_plugins(principal, names, (&present, plugins), cause, precondition)
            .await
    }

    async fn subscription_to_change(
        self,
        principal: Principal,
        (topic, name): &(Name, Name),
    ) -> Result<Arc<Subscription>, ServiceError> {
        let (topic, name) = (topic.as_str(), name.as_str());
        self.auth()
            .authorize(principal, Action::Put, Resource::Subscription(topic, name))
            .await?;
        self.catalog().subscription(principal, topic, name).await
    }

    /// Changes the plugins of a subscription, unless somebody else has changed the subscription
    /// since the caller looked at `present`: preparing a plugin takes up to minutes.
    async fn change_plugins(
        self,
        principal: Principal,
        names: (Name, Name),
        (present, (pipeline, canary)): (&Subscription, Plugins),
        cause: Cause,
        precondition: &Precondition,
    ) -> Result<Arc<Subscription>, ServiceError> {
        let bytes = cause.reason.as_ref().map_or(0, String::len) as u64;
        let most = limit::DEPLOYMENT_REASON_BYTES_MAX as u64;
        ServiceError::check_range("/reason", bytes, 0, most)?;
        let version = present.settings.version;
        precondition.check(version)?;
        let mut config = SubscriptionConfig {
            canary,
            ..present.settings.config.clone()
        };
        config.set_pipeline(pipeline);
        let unchanged = Precondition {
            matches: vec![Tag::Version(version)],
            matches_none: Vec::new(),
        };
        let put = self
            .catalog()
            .change_subscription(principal, names, (config, cause), &unchanged);
        Ok(put.await?.thing)
    }
}

/// A change for a reason, which leaves the state of the plugin as it is.
fn because(reason: Option<String>) -> Cause {
    Cause {
        reason,
        ..Cause::default()
    }
}

/// Refuses to reset or migrate a state that the plugin does not have, or with a change of nothing.
fn check_state(
    wanted: &Deploy,
    (present, pipeline): (&Pipeline, &Pipeline),
    may: Option<&Permissions>,
) -> Result<(), ServiceError> {
    let is_same = present == pipeline;
    let is_stateful = may.is_some_and(|may| may.world == World::Stateful);
    let is_tried = wanted.mode != Mode::Switch || wanted.guard.is_some();
    let detail = match wanted.state {
        OldState::Keep => return Ok(()),
        _ if !is_stateful => "the plugin has no state: it is not a stateful plugin",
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

/// The guard of a deployment. The present version is compared with one that takes its place for a
/// while only.
fn guard(wanted: &Deploy) -> Result<Guard, ServiceError> {
    let mut guard = wanted.guard.clone().unwrap_or_default();
    ServiceError::check(problem::below("/guard", guard.problems()))?;
    if wanted.mode == Mode::Switch && wanted.state != OldState::Migrate {
        guard.seconds.get_or_insert(GUARDED_SECONDS);
    }
    Ok(guard)
}

/// Two versions that are tried at once would tell nothing of each other.
fn check_no_other_canary(
    config: &SubscriptionConfig,
    pipeline: &[PluginBinding],
) -> Result<(), ServiceError> {
    let other = config
        .canary
        .as_ref()
        .filter(|canary| canary.stages() != pipeline);
    let Some(other) = other else {
        return Ok(());
    };
    let version = label(other.stages());
    let detail = format!("{version} is being tried: promote it or roll it back first");
    Err(ServiceError::problem("", "deployment_open", detail))
}

/// The plugin of a subscription, and its canary.
type Plugins = (Pipeline, Option<Canary>);

/// The version from before a deployment. A subscription that was created with a plugin never ran
/// without one, so its first deployment has none: removing the plugin could leak what it redacts.
fn before(all: &[Deployment], which: DeploymentRef) -> Result<Pipeline, ServiceError> {
    let place = history::place(all, which)?;
    let before = Deployment::previous(all, place).map(Pipeline::from);
    before.ok_or_else(|| {
        let number = all[place].number;
        let detail = format!(
            "the history has no version from before deployment {number}: deploy the version that \
             you want, or `plugins: []` for no plugin"
        );
        ServiceError::problem("/deployment", "deployment_not_found", detail)
    })
}
