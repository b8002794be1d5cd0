//! Checks a rollback or urgent revert against later changes and open trials.

use std::collections::BTreeMap;
use std::sync::Arc;

use millrace_model::base::unknown::UnknownReason;
use millrace_model::catalog::{ChangeMember, RoutingChange};
use millrace_model::log::command::{ChangeAction, Clearance};
use millrace_model::rollout::backtest::BacktestReport;
use millrace_model::rollout::change::{ChangeState, MemberName, TrialTerms, is_accepted};
use millrace_model::rollout::review::{ReviewRequest, ReviewedMember, RolloutOptions};
use millrace_model::{Catalog, Feature, SubscriptionId};

use super::objections;
use super::subject::{Remarks, Subject};
use crate::rollout::rehearse::rehearsal::sides::Sides;
use crate::{Principal, Rollout, ServiceError};

/// A refusal names this many objections.
const NAMED_MAX: usize = 5;

/// The objection to cutting a backlog short.
pub(in crate::rollout) const MIXED: &str = "mixed";

/// Reasons not to go on, each with the word that accepts it.
#[derive(Default)]
pub(in crate::rollout) struct Objections(Vec<(String, String)>);

impl Objections {
    pub(in crate::rollout) fn has(&self, word: &str) -> bool {
        self.0.iter().any(|(_, own)| own == word)
    }

    /// Refuses with `code` unless all are accepted. `subject` says what does not happen.
    pub(in crate::rollout) fn check(
        mut self,
        accept: &[String],
        code: &'static str,
        subject: &str,
    ) -> Result<(), ServiceError> {
        self.0.retain(|(_, word)| !is_accepted(accept, word));
        if self.0.is_empty() {
            return Ok(());
        }

        self.0.truncate(NAMED_MAX);
        let (reasons, mut words): (Vec<_>, Vec<_>) = self.0.into_iter().unzip();
        words.dedup();
        let detail = format!(
            "{subject}, because {}. To go on anyway, add `--accept {}`",
            reasons.join("; and "),
            words.join(" --accept ")
        );
        Err(ServiceError::problem("", code, detail))
    }
}

impl Rollout<'_> {
    /// Chooses the action that rolls back a promoted change.
    ///
    /// # Errors
    /// `change_superseded` if a member was changed, or for an objection that is not in `accept`.
    pub(in crate::rollout) async fn judge_rollback(
        self,
        principal: Principal,
        change: &RoutingChange,
        accept: &[String],
    ) -> Result<ChangeAction, ServiceError> {
        let catalog = self.context.full_catalog();
        let mut obstacles = catalog.changes_in_the_way(change);
        let is_plain = obstacles.is_empty() && catalog.obstacle_to_undo(change).is_none();
        if is_plain || !catalog.has(Feature::Guards) {
            return Ok(ChangeAction::RollBack);
        }

        let members = catalog.members_to_undo(change).map_err(|obstacle| {
            change.refuse_undo(&self.auth().redact_names(principal, &obstacle, None))
        })?;
        obstacles.extend(unnumbered_trials(&catalog, change));
        let names = Vec::from_iter(change.members.values().map(|member| &member.name));
        let mut objections = self.objections_to_ending(&names, &obstacles).await?;

        if catalog.has_later_routing(change) {
            let judging = self.objections_to_undoing(principal, change, members);
            objections.0.extend(Box::pin(judging).await?.0);
        }

        let cuts_backlogs = objections.has(MIXED);
        let subject = format!("change {} is not rolled back", change.number);
        objections.check(accept, "change_superseded", &subject)?;
        Ok(ChangeAction::Undo(Clearance {
            judged: catalog.revision,
            cuts_backlogs,
        }))
    }

    /// Objects if a blocking trial already removes fields, or has a backlog that is too long to
    /// wait for.
    pub(in crate::rollout) async fn objections_to_ending(
        self,
        members: &[&MemberName],
        obstacles: &[Arc<RoutingChange>],
    ) -> Result<Objections, ServiceError> {
        let catalog = self.context.full_catalog();
        let mut objections = Objections::default();
        for obstacle in obstacles
            .iter()
            .filter(|obstacle| !obstacle.is_unpromoted_shadow())
        {
            let title = match obstacle.number {
                0 => "a deployment".to_owned(),
                number => format!("change {number}"),
            };

            if obstacle.state == ChangeState::Running && self.removes_fields(obstacle).await? {
                let why = format!(
                    "that ends the trial of {title}, and events get back the fields that it removes"
                );
                objections.0.push((why, "exposed".to_owned()));
            }
            if catalog.needs_closing(members, obstacle) && !self.drains_soon(obstacle).await {
                let why = format!(
                    "{title} is in the way, and its asynchronous subscriptions are behind. Their \
                     backlog would get a part of each routing, which can lose, repeat or expose \
                     events, so better let them catch up"
                );
                objections.0.push((why, MIXED.to_owned()));
            }
        }
        Ok(objections)
    }

    /// The trial can be another team's, so this uses the broker's rights and returns only yes or
    /// no.
    async fn removes_fields(self, trial: &RoutingChange) -> Result<bool, ServiceError> {
        let sides = Arc::new(Sides::of_change(&self.context.full_catalog(), trial));
        let tally = Box::pin(self.compare_sides(Principal::BROKER, &sides, None, None)).await?;
        let mut reports = trial.members.keys().filter_map(|id| tally.reports.get(id));
        Ok(reports.any(removes_field))
    }

    /// Compares the current routing with the old side, as a plan would.
    async fn objections_to_undoing(
        self,
        principal: Principal,
        change: &RoutingChange,
        mut members: BTreeMap<SubscriptionId, ChangeMember>,
    ) -> Result<Objections, ServiceError> {
        let catalog = self.context.full_catalog();
        for member in members.values_mut() {
            let in_force = catalog
                .member(&member.name)
                .and_then(|stored| stored.rules());
            member.new = std::mem::replace(&mut member.old, in_force);
        }
        members.retain(|_, member| member.old != member.new);

        let reviewed = members.values().map(|member| ReviewedMember {
            topic: member.name.topic.short(change.account),
            subscription: member.name.subscription.clone(),
            removed: member.new.is_none(),
            switch: false,
            rollout: RolloutOptions::default(),
        });
        let request = ReviewRequest {
            members: reviewed.collect(),
            ..ReviewRequest::default()
        };
        let names = Vec::from_iter(members.values().map(|member| member.name.clone()));
        let reversed = RoutingChange {
            members: Arc::new(members),
            ..change.clone()
        };

        // The rollback itself says which resource is gone.
        let sides = Sides::of_change(&catalog, &reversed);
        if names.is_empty() || sides.lacks_resource() {
            return Ok(Objections::default());
        }
        let judge = async |subject: &Subject<'_>| Ok(self.objections_in(principal, subject));
        self.with_subject(principal, &request, (sides, names), judge)
            .await
    }

    fn objections_in(self, principal: Principal, subject: &Subject<'_>) -> Objections {
        let impact = self.visible_impact(principal, subject.sides, subject.tally);

        // A later reader may need all that the change has brought, so no outage is waived.
        let mut remarks = Remarks::default();
        objections::check(subject, &impact, false, &mut remarks);
        let mut objections = Vec::from_iter(remarks.objections.into_iter().map(|remark| {
            let why = format!("with the routing that was added since, {}", remark.detail);
            (why, remark.accept.concat())
        }));

        if impact.unknown.has(UnknownReason::Forbidden) {
            let why = "its paths have changed since, and checking that on events needs \
                       `topic:peek` and `plugin:use`";
            objections.push((why.to_owned(), "unchecked".to_owned()));
        }
        Objections(objections)
    }
}

pub(super) fn removes_field(report: &BacktestReport) -> bool {
    report.edited.paths.iter().any(|edit| edit.op == "remove")
}

/// Describes the trials that were deployed by hand on the members, each as a change with number 0.
fn unnumbered_trials(catalog: &Catalog, change: &RoutingChange) -> Vec<Arc<RoutingChange>> {
    let numbered = catalog.changes_in_the_way(change);
    let trials = change.members.values().filter_map(|member| {
        let stored = catalog.member(&member.name)?;
        let canary = stored.config.canary()?;
        if numbered
            .iter()
            .any(|other| other.members.contains_key(&stored.id))
        {
            return None;
        }

        let old = stored.config.rules();
        let mut new = old.clone();
        new.version = canary.routing(&old.version);
        let tried = ChangeMember {
            old: Some(old),
            new: Some(new),
            ..member.clone()
        };
        Some(Arc::new(RoutingChange {
            number: 0,
            state: ChangeState::Running,
            trial: Some(TrialTerms::of(canary)),
            members: Arc::new([(stored.id, tried)].into()),
            ..change.clone()
        }))
    });
    trials.collect()
}
