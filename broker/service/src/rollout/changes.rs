//! Lists, promotes, rolls back and closes changes of routing.
//!
//! `open` starts a change, unless `reviewed` finds its verdict outdated. `deployments` does the
//! same jobs for one subscription or admission, with the settings in `terms`. `queues` reports what
//! a rollback does not restore.

pub(crate) mod deployments;
pub(crate) mod open;
pub(crate) mod queues;
mod reviewed;
mod terms;

use std::sync::Arc;

use futures::future::OptionFuture;
use millrace_model::auth::access::AccessRequest;
use millrace_model::catalog::{ChangeMember, RoutingChange};
use millrace_model::config::subscription::Canary;
use millrace_model::log::command::{CatalogCommand, ChangeAction, UpdateChange};
use millrace_model::rollout::change::{
    Acceptance, ChangeState, MemberConfig, MemberName, Side, TrialTerms,
};
use millrace_model::rollout::deployment::DeploymentDetails;
use millrace_model::rollout::score::Score;
use millrace_model::{Feature, Name, Refusal, SubscriptionId, limit};

use crate::auth::access::Action;
use crate::base::feature::check_feature;
use crate::catalog::deployable::DeploymentTarget;
use crate::{PluginTarget, Precondition, Principal, Rollout, ServiceError};

/// How often a request is repeated if the guard has taken a step meanwhile.
const ATTEMPTS_MAX: usize = 5;

/// Returns whether an event belongs to a backlog that its subscription runs on the side in force,
/// and not on the side that the event took.
pub(crate) fn is_handed_over(
    change: &RoutingChange,
    subscription: SubscriptionId,
    event: Acceptance,
) -> bool {
    let cursor = change.cursors.get(&subscription);
    cursor.is_some_and(|cursor| cursor.hands_over) && event.revision < change.opened.revision
}

/// A change as one reader sees it.
#[derive(Debug)]
pub struct ChangeStatus {
    /// Its record.
    pub change: Arc<RoutingChange>,
    /// Whether the reader may see its members and reasons.
    pub is_readable: bool,
    /// The score of its running step, if that was asked for.
    pub score: Option<Score>,
    /// The readable cursors that hold its step, or keep it open after its end, if that was asked
    /// for.
    pub waits_for: Vec<MemberName>,
    /// The rolled-back changes that its redo includes, newest first, if that was asked for.
    pub attempts: Vec<Arc<RoutingChange>>,
    /// The trials that were in its way, if that was asked for.
    pub interrupted: Vec<Arc<RoutingChange>>,
}

impl Rollout<'_> {
    /// Lists the account's changes whose members the caller may read, newest first.
    ///
    /// # Errors
    /// `upgrade_first`, or an availability error.
    pub async fn changes(
        self,
        principal: Principal,
        is_wanted: impl Fn(&RoutingChange) -> bool,
        limit: usize,
    ) -> Result<Vec<ChangeStatus>, ServiceError> {
        let catalog = self.context.fresh().await?;
        check_feature(&catalog, Feature::Changes, "a change")?;

        let wanted = catalog
            .changes
            .of(self.context.account())
            .filter(|change| is_wanted(change));
        let readable = wanted.filter(|change| self.auth().may_read_change(principal, change));
        let status = |change: &Arc<RoutingChange>| ChangeStatus {
            change: Arc::clone(change),
            is_readable: true,
            score: None,
            waits_for: Vec::new(),
            attempts: Vec::new(),
            interrupted: Vec::new(),
        };
        Ok(readable.take(limit).map(status).collect())
    }

    /// Returns one change, with its progress.
    ///
    /// # Errors
    /// `change_not_found`, also if the caller may not read all members; or an availability error.
    pub async fn change(
        self,
        principal: Principal,
        number: u64,
    ) -> Result<ChangeStatus, ServiceError> {
        let status = self.change_status(principal, number).await?;
        status
            .is_readable
            .then_some(status)
            .ok_or_else(|| not_found(number))
    }

    /// Steps, promotes, rolls back or closes a change. A repeated request changes nothing.
    /// `accept` has the objections to a rollback that the caller overrides.
    ///
    /// # Errors
    /// `change_not_found`, `change_ended`, `change_open`, `change_superseded`, `forbidden`,
    /// `*_not_found` for a resource of the old side, or an availability error.
    pub async fn update_change(
        self,
        principal: Principal,
        number: u64,
        action: ChangeAction,
        reason: Option<String>,
        accept: &[String],
    ) -> Result<ChangeStatus, ServiceError> {
        check_reason(reason.as_deref())?;

        for attempt in 1.. {
            let change = self.find_change(number).await?;
            self.authorize_action(principal, &change, &action).await?;
            if is_done(&change, &action)? {
                break;
            }

            let mut action = action.clone();
            if action == ChangeAction::RollBack && change.state == ChangeState::Promoted {
                action = Box::pin(self.judge_rollback(principal, &change, accept)).await?;
            }

            let is_undo = matches!(action, ChangeAction::Undo(_));
            let result = if change.is_self_contained && !is_undo {
                Box::pin(self.end_self_contained(principal, &change, &action, reason.clone())).await
            } else {
                self.commit_action(principal, &change, action, reason.clone())
                    .await
            };
            match result {
                Err(ServiceError::Refused(Refusal::PreconditionFailed(_)))
                    if attempt < ATTEMPTS_MAX => {}
                Err(error) => return Err(error),
                Ok(()) if !is_undo => break,
                // It may only have ended the trials in its way.
                Ok(()) => {
                    let change = self.find_change(number).await?;
                    if change.state == ChangeState::RolledBack {
                        break;
                    }
                    if attempt >= ATTEMPTS_MAX {
                        return Err(still_closing());
                    }
                    self.await_way(&change).await;
                }
            }
        }
        self.change_status(principal, number).await
    }

    /// Applies a promotion, rollback or new share of one member to its whole change. `next` is the
    /// member as the request would leave it. Returns whether the request was of that kind.
    pub(super) async fn forward_to_change(
        self,
        principal: Principal,
        next: &DeploymentTarget,
        cause: &DeploymentDetails,
    ) -> Result<bool, ServiceError> {
        let Some(member) = next.membership().filter(|member| member.is_on_trial()) else {
            return Ok(false);
        };
        let current = DeploymentTarget::find(&self.context.log().catalog(), next.target())?;
        if current.revision() != next.revision() {
            return Err(Refusal::PreconditionFailed(Some(current.revision())).into());
        }
        if cause.adopts_timers || !cause.old_state.is_kept() {
            return Err(still_running(member.change));
        }

        let action = match next.canary() {
            Some(canary) if next.trial_routing() == current.trial_routing() => {
                let change = self.find_change(member.change).await?;
                ChangeAction::Step(Box::new(next_terms(&change, current.canary(), canary)))
            }
            None if Some(next.routing()) == current.trial_routing() => ChangeAction::Promote,
            None if next.routing() == current.routing() => ChangeAction::RollBack,
            _ => return Ok(false),
        };
        self.update_change(principal, member.change, action, cause.reason.clone(), &[])
            .await?;
        Ok(true)
    }

    pub(super) async fn readable_change(
        self,
        principal: Principal,
        number: u64,
    ) -> Result<Arc<RoutingChange>, ServiceError> {
        let change = self.find_change(number).await?;
        if !self.auth().may_read_change(principal, &change) {
            return Err(not_found(number));
        }
        Ok(change)
    }

    pub(super) async fn find_change(self, number: u64) -> Result<Arc<RoutingChange>, ServiceError> {
        let catalog = self.context.fresh().await?;
        let change = catalog.changes.get(self.context.account(), number);
        change.cloned().ok_or_else(|| not_found(number))
    }

    async fn change_status(
        self,
        principal: Principal,
        number: u64,
    ) -> Result<ChangeStatus, ServiceError> {
        let change = self.find_change(number).await?;
        let evidence = if change.state == ChangeState::Running && change.is_self_contained {
            let member = self.only_member(&change).ok();
            OptionFuture::from(
                member
                    .as_ref()
                    .map(|member| self.deployment_evidence(member)),
            )
            .await
            .flatten()
        } else {
            self.change_evidence(&change).await
        };

        let score = evidence.as_ref().map(|evidence| evidence.score.overall());
        let mut waits_for = match evidence {
            Some(evidence) => evidence.behind,
            None if change.is_open => self.lagging_cursors(&change).await,
            None => Vec::new(),
        };
        waits_for
            .iter_mut()
            .for_each(|name| change.account.shorten(name));
        waits_for.retain(|name| self.auth().may_get(principal, name.resource()));

        let catalog = self.context.full_catalog();
        let attempts = catalog.attempts_before(&change).into_iter();
        let interrupted = catalog.changes.of(change.account).filter(|other| {
            other
                .interruption
                .is_some_and(|interruption| interruption.by == number)
        });
        Ok(ChangeStatus {
            attempts: attempts.cloned().collect(),
            interrupted: interrupted.cloned().collect(),
            is_readable: self.auth().may_read_change(principal, &change),
            change,
            score,
            waits_for,
        })
    }

    /// Returns the score of a running deployment, which for a member is that of its change.
    pub(super) async fn trial_score(self, target: &DeploymentTarget) -> Option<Score> {
        let Some(member) = target.membership().filter(|member| member.is_on_trial()) else {
            return self.catalog().score(target.on_trial()).await;
        };
        let change = self.find_change(member.change).await.ok()?;
        Some(self.change_score(&change).await.overall())
    }

    pub(super) async fn commit_action(
        self,
        principal: Principal,
        change: &RoutingChange,
        action: ChangeAction,
        reason: Option<String>,
    ) -> Result<(), ServiceError> {
        let mut score = None;
        if change.state == ChangeState::Running {
            score = Some(self.change_score(change).await.overall().figures());
        }

        // The shared secret of an old key may have been retired since the promotion.
        if change.state == ChangeState::Promoted && action != ChangeAction::Close {
            let catalog = self.context.full_catalog();
            let old_rules = change.members.values().flat_map(|member| &member.old);
            for stage in old_rules.flat_map(|rules| rules.version.stages.iter()) {
                self.catalog().check_secrets_readable(&catalog, stage)?;
            }
        }

        let command = CatalogCommand::UpdateChange(Box::new(UpdateChange {
            account: change.account,
            number: change.number,
            latest: change.latest.revision,
            action,
            reason,
            score,
        }));
        self.auth()
            .commit_change(principal, command)
            .await
            .map(drop)
    }

    /// Looks up the subscription of a self-contained change.
    fn only_member(self, change: &RoutingChange) -> Result<DeploymentTarget, ServiceError> {
        let name = change.short_names().next().expect("a change has a member");
        let target = PluginTarget {
            topic: name.topic.as_str(),
            subscription: name.subscription.as_ref().map(Name::as_str),
        };
        DeploymentTarget::find(&self.context.log().catalog(), target)
    }

    /// Promotes or rolls back the deployment that a self-contained change records.
    async fn end_self_contained(
        self,
        principal: Principal,
        change: &RoutingChange,
        action: &ChangeAction,
        reason: Option<String>,
    ) -> Result<(), ServiceError> {
        let current = self.only_member(change)?;
        let version = match (change.state, current.trial_routing()) {
            (ChangeState::Running, Some(tried)) if *action == ChangeAction::Promote => tried,
            (ChangeState::Running, Some(_)) => current.routing(),
            (ChangeState::Running, None) => return Err(Refusal::PreconditionFailed(None).into()),
            _ => {
                if let Some(obstacle) = self.context.full_catalog().obstacle_to_undo(change) {
                    let obstacle = self.auth().redact_names(principal, &obstacle, None);
                    return Err(change.refuse_undo(&obstacle).into());
                }
                let old = change
                    .members
                    .values()
                    .find_map(|member| member.old.clone());
                let mut version = old.expect("a deployment replaces a version").version;
                change.account.shorten(&mut version);
                version
            }
        };

        let is_rollback = *action == ChangeAction::RollBack;
        let cause = DeploymentDetails {
            reason: reason.or(is_rollback.then(|| "rollback".to_owned())),
            deploys_routing: current.has_other_filter_or_destinations(&version),
            ..DeploymentDetails::default()
        };
        let next = current.with(version, None);
        self.change_own_plugins(principal, &next, cause, &Precondition::default())
            .await
            .map(drop)
    }

    /// Whoever may change one member may end a trial. All else needs the rights of every write.
    async fn authorize_action(
        self,
        principal: Principal,
        change: &RoutingChange,
        action: &ChangeAction,
    ) -> Result<(), ServiceError> {
        let may_put = |name: MemberName| {
            self.auth()
                .may_do(principal, AccessRequest::new(Action::Put, name.resource()))
        };
        let is_abort = *action == ChangeAction::RollBack && change.state != ChangeState::Promoted;
        if is_abort && change.short_names().any(may_put) {
            return Ok(());
        }
        if !self.auth().may_read_change(principal, change) {
            return Err(not_found(change.number));
        }

        let side = match action {
            ChangeAction::Step(_) | ChangeAction::Promote => Side::New,
            ChangeAction::RollBack | ChangeAction::Undo(_) => Side::Old,
            ChangeAction::Close => change.state.in_force(),
        };
        for member in change.members.values() {
            self.authorize_side(principal, member, side).await?;
        }
        Ok(())
    }

    /// Authorizes the write that puts one side of a member in force.
    async fn authorize_side(
        self,
        principal: Principal,
        member: &ChangeMember,
        side: Side,
    ) -> Result<(), ServiceError> {
        let account = self.context.account();
        let mut name = member.name.clone();
        account.shorten(&mut name);
        let Some(mut rules) = member.on(side).cloned() else {
            return self
                .auth()
                .authorize(principal, Action::Delete, name.resource())
                .await;
        };
        account.shorten(&mut rules.version);

        self.auth()
            .authorize(principal, Action::Put, name.resource())
            .await?;
        self.catalog()
            .authorize_stages(principal, &rules.version.stages)
            .await?;
        for destination in Vec::from_iter(rules.destinations()) {
            self.auth()
                .authorize_delivery(principal, name.topic.as_str(), destination)
                .await?;
        }

        let catalog = self.context.log().catalog();
        if let Some(MemberConfig::Topic(mut config)) =
            catalog.member(&name).map(|stored| stored.config)
        {
            rules.apply_to_topic(&mut config);
            self.catalog()
                .authorize_topic_effects(principal, &catalog, &name.topic, &config)
                .await?;
        }
        Ok(())
    }
}

/// Returns the terms of a change after a request has replaced the canary `shown` of one member.
fn next_terms(change: &RoutingChange, shown: Option<&Canary>, wanted: &Canary) -> TrialTerms {
    // The canary of a cursor never shows a fallback.
    let keeps_fallback = shown.is_some_and(|shown| shown.fallback == wanted.fallback);
    let fallback = match &change.trial {
        Some(stored) if keeps_fallback => stored.canary.fallback,
        _ => wanted.fallback,
    };

    let mut terms = TrialTerms::of(wanted);
    terms.canary.fallback = fallback;
    let accepted = change.trial.iter().flat_map(|stored| &stored.accept);
    terms
        .accept
        .retain(|word| !accepted.clone().any(|stored| stored == word));
    terms.accept.splice(0..0, accepted.cloned());
    terms
}

/// Returns whether a change is already as an action would leave it, and refuses an impossible one.
fn is_done(change: &RoutingChange, action: &ChangeAction) -> Result<bool, ServiceError> {
    use ChangeState::{Promoted, RolledBack, Running};

    match (action, change.state) {
        (ChangeAction::Step(terms), Running) => Ok(change.trial.as_ref() == Some(terms)),
        (ChangeAction::Promote, Running)
        | (ChangeAction::RollBack, Running | Promoted)
        | (ChangeAction::Undo(_), _) => Ok(false),
        (ChangeAction::Promote, Promoted) | (ChangeAction::RollBack, RolledBack) => Ok(true),
        (ChangeAction::Close, Promoted | RolledBack) => Ok(!change.is_open),
        (ChangeAction::Close, Running) => Err(still_running(change.number)),
        (ChangeAction::Step(_) | ChangeAction::Promote, _) => {
            let end = if change.state == Promoted {
                "promoted"
            } else {
                "rolled back"
            };
            let detail = format!(
                "change {} was {end}, and is no longer on trial",
                change.number
            );
            Err(ServiceError::problem("", "change_ended", detail))
        }
    }
}

fn check_reason(reason: Option<&str>) -> Result<(), ServiceError> {
    let bytes = reason.map_or(0, str::len) as u64;
    ServiceError::check_range(
        "/reason",
        bytes,
        0,
        limit::DEPLOYMENT_REASON_BYTES_MAX as u64,
    )
}

fn still_running(number: u64) -> ServiceError {
    let detail = format!("change {number} is on trial: promote it or roll it back first");
    ServiceError::problem("", "change_open", detail)
}

fn still_closing() -> ServiceError {
    let detail = "the trials in the way have ended, but their subscriptions still process events \
                  of the new side: try again shortly";
    ServiceError::problem("", "change_open", detail)
}

pub(super) fn not_found(number: u64) -> ServiceError {
    let detail = format!("there is no change {number} whose members you may read");
    ServiceError::problem("", "change_not_found", detail)
}
