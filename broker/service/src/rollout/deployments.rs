//! Deploys a plugin version to a subscription or to a topic's admission (switch, canary or shadow),
//! and promotes it or rolls it back.

mod guard;
mod history;

use millrace_model::config::guard::Guard;
use millrace_model::config::pipeline::label;
use millrace_model::config::plugin::World;
use millrace_model::config::subscription::{
    Canary, Destination, DestinationRef, Destinations, PluginBinding,
};
use millrace_model::rollout::deployment::{Cause, Deploy, Deployment, Mode, OldState, Permissions};
use millrace_model::{Pipeline, Revision, limit, problem};

use crate::auth::access::Action;
use crate::catalog::deployable::{Deployable, check_guard};
use crate::catalog::phase::Phase;
use crate::catalog::pipeline::{check_admission_format, check_destinations_format};
use crate::messaging::plugin_state::check_not_migrating;
use crate::{PluginTarget, Precondition, Principal, Rollout, ServiceError};

pub(crate) use guard::GuardDecision;
pub use history::{DeploymentEnd, DeploymentStatus};

/// How long the present version is compared with one that took its place, if the guard does not say
/// it, in seconds.
const GUARDED_SECONDS: u32 = 600;

/// Selects a deployment of a history.
#[derive(Clone, Copy, Debug)]
pub enum DeploymentRef {
    /// The newest.
    Latest,
    /// The one with this number.
    Number(u64),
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
    /// Gives a subscription or an admission another plugin, version or configuration, or a canary.
    /// The rest of the configuration stays.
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
        let candidates = wanted.candidates();
        self.catalog()
            .authorize_candidates(principal, &candidates)
            .await?;
        let share = wanted
            .share()
            .map_err(|problem| ServiceError::Problems(vec![problem]))?;
        let guard = guard(&wanted)?;
        let present = self.changeable(principal, target).await?;
        let proposed = present.propose_deployment(&candidates, wanted.to.as_ref())?;
        let is_moved = proposed.to.as_ref() != present.destinations();
        if is_moved {
            check_destinations_format(&self.context.log().catalog())?;
        }
        check_can_replace(&present, &proposed.pipeline)?;
        let (share, guard) = continued(&wanted, present.phase(), (share, guard));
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
        let pipeline = proposed.pipeline;
        // A repeated request must not convert the state a second time.
        let has_migrated = |last: &Deployment| {
            last.old_state == OldState::Migrate && last.canary.is_none() && before == pipeline
        };
        let is_repeat = present.history().last().is_some_and(has_migrated);
        let migrates = wanted.state == OldState::Migrate && !is_repeat;
        let next = match share.or(migrates.then_some(0)) {
            None => present.with((pipeline, proposed.to.as_ref()), None),
            Some(share_percent) => {
                let canary = Canary::new(pipeline, share_percent, guard);
                check_guard(&before, &canary, "")?;
                let to = proposed.to;
                present.with(
                    (before, None),
                    Some(Canary {
                        to,
                        migrates,
                        ..canary
                    }),
                )
            }
        };
        let cause = Cause {
            reason: wanted.reason,
            old_state: wanted.state,
            score: None,
            deploys_destinations: is_moved,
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
        (which, reason): (DeploymentRef, Option<String>),
        precondition: &Precondition,
    ) -> Result<Deployed, ServiceError> {
        let present = self.changeable(principal, target).await?;
        let all = present.history();
        let place = history::place(&all, which)?;
        if let Some(subscription) = &present.subscription {
            check_not_migrating(&subscription.settings.config)?;
        }
        let Some(canary) = present.canary().filter(|_| place + 1 == all.len()) else {
            let detail = format!("deployment {} is no longer active", all[place].number);
            return Err(ServiceError::problem("", "deployment_ended", detail));
        };
        let next = present.with((canary.stages().into(), canary.to.as_ref()), None);
        self.change_plugins(principal, &next, because(reason), precondition)
            .await
    }

    /// Restores the version from before a deployment, with its destinations. A canary ends.
    ///
    /// # Errors
    /// As [`Self::deploy`], and `deployment_not_found`.
    pub async fn roll_back(
        self,
        principal: Principal,
        target: PluginTarget<'_>,
        (which, reason): (DeploymentRef, Option<String>),
        precondition: &Precondition,
    ) -> Result<Deployed, ServiceError> {
        let present = self.changeable(principal, target).await?;
        let all = present.history();
        let (pipeline, to) = before(&all, which)?;
        let now = undeployed(&all[history::place(&all, which)?..]).or(present.destinations());
        let mut next = present.with((pipeline.clone(), to), None);
        // What an update removed stays removed, unless the restored version needs it.
        for keeps_removed in [false, true] {
            let Some(to) = updated(to, now, keeps_removed) else {
                continue;
            };
            next = present.with((pipeline.clone(), Some(&to)), None);
            if self
                .catalog()
                .check_deployable(principal, &next)
                .await
                .is_ok()
            {
                break;
            }
        }
        let cause = Cause {
            deploys_destinations: next.destinations() != present.destinations(),
            ..because(reason.or_else(|| Some("rollback".to_owned())))
        };
        let mut done = self
            .change_plugins(principal, &next, cause, precondition)
            .await?;
        // After a trial was rolled back, the latest deployment has nothing to undo. After an update
        // of destinations, a repeat must not pass for the first request.
        let is_updated = all
            .last()
            .is_some_and(|it| it.to.is_some() && it.to.as_ref() != present.destinations());
        done.is_unchanged |= done.version == present.revision()
            && (matches!(which, DeploymentRef::Latest) || is_updated);
        Ok(done)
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
        let catalog = self.catalog();
        catalog.check_deployable(principal, next).await?;
        if let Some(own) = &next.subscription
            && cause.old_state != OldState::Reset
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
    last_state: Option<OldState>,
    may: Option<&Permissions>,
) -> Result<(), ServiceError> {
    let is_same = present == pipeline;
    let is_stateful = may.is_some_and(|may| may.world == World::Stateful);
    let is_tried = wanted.mode != Mode::Switch || wanted.guard.is_some();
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

/// The share and guard of a request, with those of the open trial where it names none.
fn continued(
    wanted: &Deploy,
    phase: Phase<'_>,
    (share, guard): (Option<u8>, Guard),
) -> (Option<u8>, Guard) {
    let share = match (phase, wanted.mode, wanted.share_percent) {
        (Phase::Canary(open), Mode::Canary, None) => Some(open.share_percent),
        _ => share,
    };
    let open = phase
        .trial()
        .filter(|_| wanted.guard.is_none() && share.is_some());
    let mut guard = open.map_or(guard, |it| it.guard.clone());
    if open.is_some() && matches!(phase, Phase::GuardedSwitch(_)) {
        // The default time of a switch must not promote a version that was taken back a step.
        guard.seconds.take_if(|it| *it == GUARDED_SECONDS);
    }
    (share, guard)
}

/// Refuses to remove a plugin that was never there, and to try two versions at once.
fn check_can_replace(present: &Deployable, pipeline: &[PluginBinding]) -> Result<(), ServiceError> {
    if pipeline.is_empty() && present.history().is_empty() {
        let detail = "no plugin has been deployed: there is nothing to remove";
        let code = "conflicting_settings";
        return Err(ServiceError::problem("/plugins", code, detail));
    }
    let other = present.canary().filter(|it| it.stages() != pipeline);
    let Some(other) = other else {
        return Ok(());
    };
    let version = label(other.stages());
    let how = match version == label(pipeline) {
        true => " with another configuration",
        false => "",
    };
    let detail = format!("{version} is being tried{how}: promote it or roll it back first");
    Err(ServiceError::problem("", "deployment_open", detail))
}

/// The destinations from before those of these deployments that changed them. Changes and their
/// rollback cancel out; `None` if all do, so that only updates remain.
fn undeployed(since: &[Deployment]) -> Option<&Destinations> {
    let mut in_force: Vec<&Deployment> = Vec::new();
    for next in since.iter().filter(|it| it.to.is_some()) {
        match in_force.iter().position(|it| it.previous_to == next.to) {
            Some(undone) => in_force.truncate(undone),
            None => in_force.push(next),
        }
    }
    in_force.first()?.previous_to.as_ref()
}

/// The destinations with the `previous` names, and the queues that these names have `now`.
fn updated(
    previous: Option<&Destinations>,
    now: Option<&Destinations>,
    keeps_removed: bool,
) -> Option<Destinations> {
    let (previous, now) = (previous?, now?);
    if let ([(name, _)], [(_, place)]) = (
        &Vec::from_iter(previous.iter())[..],
        &Vec::from_iter(now.iter())[..],
    ) {
        let (named, unnamed) = match *place {
            DestinationRef::Queue(it) => (
                Destination::Queue(it.clone()),
                Destinations::Queue(it.clone()),
            ),
            DestinationRef::Topic(it) => (
                Destination::Topic(it.clone()),
                Destinations::Topic(it.clone()),
            ),
        };
        return Some(name.map_or(unnamed, |it| {
            Destinations::Destinations([(it.clone(), named)].into())
        }));
    }
    let (Destinations::Destinations(previous), Destinations::Destinations(now)) = (previous, now)
    else {
        return None;
    };
    let kept = previous.iter().filter_map(|(name, before)| {
        let place = now.get(name).or(keeps_removed.then_some(before))?;
        Some((name.clone(), place.clone()))
    });
    Some(Destinations::Destinations(kept.collect()))
}

/// The version from before a deployment. A subscription that was created with a plugin never ran
/// without one, so its first deployment has none: removing the plugin could leak what it redacts.
fn before(
    all: &[Deployment],
    which: DeploymentRef,
) -> Result<(Pipeline, Option<&Destinations>), ServiceError> {
    let place = history::place(all, which)?;
    let before = Deployment::previous(all, place).map(Pipeline::from);
    let before = before.map(|it| (it, Deployment::previous_destinations(all, place)));
    before.ok_or_else(|| {
        let number = all[place].number;
        let detail = format!(
            "the history has no version from before deployment {number}: deploy the version that \
             you want, or `plugins: []` for no plugin"
        );
        ServiceError::problem("/deployment", "deployment_not_found", detail)
    })
}
