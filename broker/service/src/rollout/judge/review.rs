//! Judges a planned change: its rollout, objections and warnings. Clients only show the verdict.
//!
//! `subject` collects the facts, and `choice` picks the rollout. `objections`, `mixed` and `queues`
//! find the risks, and `way_back` checks a rollback or revert against later changes.

mod choice;
mod mixed;
mod objections;
mod queues;
mod subject;
pub(in crate::rollout) mod way_back;

use std::collections::BTreeSet;
use std::sync::Arc;

use millrace_model::base::unknown::UnknownReason;
use millrace_model::config::pipeline::PluginBinding;
use millrace_model::observe::board::StatsKey;
use millrace_model::observe::metric::{Stats as _, SubscriptionStats};
use millrace_model::rollout::change::MemberName;
use millrace_model::rollout::review::{
    ChangeVerdict, MemberVerdict, Remark, RemarkCode, ReviewRequest,
};
use millrace_model::watch::Range;
use millrace_model::{Catalog, Feature, SubscriptionId, limit};

use self::subject::{Member, Remarks, Subject};
use crate::auth::access::Action;
use crate::base::feature::check_feature;
use crate::catalog::pipeline::Proposed;
use crate::rollout::rehearse::impact::VisibleNames;
use crate::rollout::rehearse::rehearsal::sides::Sides;
use crate::{Principal, Rollout, ServiceError};

/// The most members whose series are read for the traffic.
const SERIES_MAX: usize = 1_000;

impl Rollout<'_> {
    /// Judges a change. `planned` is the whole catalog of the dry run that has made its puts.
    pub(crate) async fn review(
        self,
        principal: Principal,
        request: ReviewRequest,
        planned: &Catalog,
    ) -> Result<ChangeVerdict, ServiceError> {
        let names = self.check_review(principal, &request).await?;
        let current = self.context.full_catalog();
        let sides = Sides::of_plan(self.context.account(), &current, planned, &names);
        let names = names.into_iter().map(|(name, _)| name).collect();
        let judge = async |subject: &Subject<'_>| self.judge(principal, subject).await;
        self.with_subject(principal, &request, (sides, names), judge)
            .await
    }

    /// Compares the sides of a change, and gives the facts to `judge`. `names` are those of the
    /// request's members.
    async fn with_subject<T>(
        self,
        principal: Principal,
        request: &ReviewRequest,
        (sides, names): (Sides, Vec<MemberName>),
        judge: impl AsyncFnOnce(&Subject<'_>) -> Result<T, ServiceError>,
    ) -> Result<T, ServiceError> {
        let current = self.context.full_catalog();
        let sides = Arc::new(sides.with_refusals());

        let mut members = Vec::new();
        for (index, (name, wish)) in names.into_iter().zip(&request.members).enumerate() {
            members.push(Member::new(&sides, index, name, wish)?);
        }

        let obstacle = sides.lacks_resource().then_some(UnknownReason::Deleted);
        let needs_comparison = request.members.iter().any(|member| !member.switch);
        let tally = match self
            .compare_sides(principal, &sides, request.last, obstacle)
            .await
        {
            Err(_) if !needs_comparison => {
                self.compare_sides(principal, &sides, None, Some(UnknownReason::LimitReached))
                    .await?
            }
            tally => tally?,
        };

        let series = members
            .iter()
            .take(SERIES_MAX)
            .map(|member| self.taken_last_hour(member.id));
        let subject = Subject {
            request,
            current: &current,
            sides: &sides,
            names: VisibleNames::new(self, principal, &sides),
            traffic: series.fold(tally.recent + tally.recent_unchecked, u64::max),
            cursors: self.read_cursors(&sides).await?,
            tally: &tally,
            members,
        };
        judge(&subject).await
    }

    /// Returns the full name of each member, and whether the new side has it.
    async fn check_review(
        self,
        principal: Principal,
        request: &ReviewRequest,
    ) -> Result<Vec<(MemberName, bool)>, ServiceError> {
        let count = request.members.len() as u64;
        ServiceError::check_range(
            "/review/members",
            count,
            1,
            limit::CHANGE_MEMBERS_MAX as u64,
        )?;
        ServiceError::check_range("/review/last", request.last.unwrap_or(1), 1, u64::MAX)?;
        let accepted = request.accept.len() as u64;
        ServiceError::check_range("/review/accept", accepted, 0, limit::PAGE_ITEMS_MAX.into())?;
        check_feature(&*self.context.fresh().await?, Feature::Changes, "a review")?;

        let mut names = Vec::new();
        let mut seen = BTreeSet::new();
        for (index, member) in request.members.iter().enumerate() {
            let pointer = format!("/review/members/{index}");
            let mut name = MemberName::new(&member.topic, member.subscription.as_ref());
            if name.topic.account().is_some() || !seen.insert(name.clone()) {
                let detail = format!("name {name} once, and without an account number");
                return Err(ServiceError::problem(&pointer, "invalid_value", detail));
            }
            self.auth()
                .authorize(principal, Action::Get, name.resource())
                .await?;

            let options = choice::complete(member.rollout.clone(), true);
            Self::trial_terms(&options.to_trial()).map_err(|error| error.below(&pointer))?;

            name.topic = name.topic.full(self.context.account());
            names.push((name, !member.removed));
        }
        Ok(names)
    }

    /// Returns how many events a subscription took in the last hour, by its series on this node.
    fn taken_last_hour(self, id: SubscriptionId) -> u64 {
        let key = StatsKey::Subscription(id);
        let now = self.context.clock().now().0 / 1_000;
        let range = Range {
            from: now.saturating_sub(3_600),
            until: now,
            step: 60,
        };
        let points = self.state.watch.glance(key, range).points.into_iter();

        let totals = Vec::from_iter(points.chain([self.state.watch.now(key)]).map(|point| {
            let stats = SubscriptionStats::read(&point?)?;
            Some(stats.delivered + stats.dropped + stats.parked + stats.rejected)
        }));

        // Totals begin at 0, and again after a restart.
        let mut previous = totals[0].unwrap_or(0);
        let mut taken = 0;
        for total in totals.into_iter().flatten() {
            taken += total.saturating_sub(previous);
            previous = total;
        }
        taken
    }

    async fn judge(
        self,
        principal: Principal,
        subject: &Subject<'_>,
    ) -> Result<ChangeVerdict, ServiceError> {
        let mut rollout = choice::for_change(subject);
        let is_trial = rollout.options.is_trial();
        let self_contained = choice::is_self_contained(subject, &rollout);
        let impact = self.visible_impact(principal, subject.sides, subject.tally);

        let mut remarks = Remarks::default();
        let is_revert = subject.is_revert();
        let only_removes = subject.members.iter().all(|member| member.new.is_none());
        objections::check(subject, &impact, is_revert || only_removes, &mut remarks);
        choice::warn(subject, &rollout, &mut remarks);
        let queues = queues::check(subject, &rollout.options, &mut remarks);
        self.check_permissions(subject, &mut remarks).await?;
        let hand_over = if self_contained {
            // As in a deployment, its backlog gets the new version.
            let cursors = subject
                .cursors
                .keys()
                .filter_map(|id| subject.names.resource(*id));
            cursors.map(MemberName::path).collect()
        } else {
            self.warn_of_stored_events(subject, &mut remarks).await?;
            mixed::check(subject, is_trial, &mut remarks)
        };
        if is_trial {
            rollout.options.accept = objections::for_guard(subject);
        } else if subject.request.now && is_revert && subject.current.has(Feature::Guards) {
            rollout.options.urgent = true;
            rollout.options.accept.clone_from(&subject.request.accept);
        }

        let mut members = Vec::new();
        for member in &subject.members {
            let apart = !self_contained && member.is_irreversible(is_trial);
            let is_deployed =
                (apart || self_contained) && member.changes_version() && !member.changes_run();
            let quotes_events =
                subject.members.len() == 1 && self.may_peek(principal, &member.name.topic);
            members.push(MemberVerdict {
                apart,
                rollout: is_deployed.then(|| choice::for_deployment(subject, member)),
                stateful: subject.sides.is_stateful(member.id),
                report: member.report(subject, quotes_events),
            });
        }

        Ok(ChangeVerdict {
            rollout,
            objections: remarks.objections,
            warnings: remarks.warnings,
            impact,
            members,
            self_contained,
            hand_over,
            redo: subject.can_redo(),
            queues,
            revision: subject.latest_ending().0,
        })
    }

    /// Objects to new plugins that may do more than those which they replace.
    async fn check_permissions(
        self,
        subject: &Subject<'_>,
        remarks: &mut Remarks,
    ) -> Result<(), ServiceError> {
        for member in subject
            .members
            .iter()
            .filter(|member| member.changes_version())
        {
            let [old, new] = member.short_versions(subject.sides.account);
            let is_known = |stage: &PluginBinding| {
                old.stages.iter().any(|old_stage| {
                    old_stage.name == stage.name && old_stage.version == stage.version
                })
            };
            if new.stages.iter().all(is_known) {
                continue;
            }

            let proposed = Proposed::from_routing(new);
            let permissions = self
                .catalog()
                .compare_permissions(&old.stages, old.to.as_ref(), &proposed)
                .await?;
            let is_accepted = |permission: &str| {
                let in_file = &member.wish.rollout.accept;
                let mut accepted = subject.request.accept.iter().chain(in_file);
                accepted.any(|word| word == permission)
            };
            let added = permissions
                .map(|permissions| permissions.unaccepted(is_accepted))
                .unwrap_or_default();
            if !added.is_empty() {
                remarks.objections.push(Remark {
                    code: RemarkCode::ConsentNeeded,
                    member: member.index,
                    detail: "the new version has more permissions than the one in force".to_owned(),
                    accept: added,
                });
            }
        }
        Ok(())
    }
}
