//! The evidence that only a cursor can give to the guard of a change: that of stateful plugins,
//! timers and retries. The comparison of publishes has the rest.

use std::sync::Arc;

use millrace_model::catalog::RoutingChange;
use millrace_model::config::subscription::OnFailure;
use millrace_model::rollout::change::ChangeScore;
use millrace_model::router::{Plan, PlanScope, PlanSide};
use millrace_model::{Event, SubscriptionId};

use super::draft::StepInputs;
use super::sides::CursorSide;
use crate::base::lookup::ResolvedSubscription;
use crate::messaging::plugin_state::{StepMemory, is_stateful};
use crate::messaging::publish::{EventOutcome, MemberScorer, count_path};
use crate::messaging::replan::{Slice, has_failed};
use crate::{Jobs, ServiceError};

impl Jobs<'_> {
    /// Plans events or timers, and counts them for the guard if they take part in a trial.
    pub(super) async fn plan_and_score(
        self,
        inputs: StepInputs<'_>,
        scope: PlanScope,
        slice: Slice,
        memory: Option<&Arc<StepMemory>>,
    ) -> Result<Vec<Plan>, ServiceError> {
        let is_first_attempt = matches!(scope, PlanScope::Follow(_));
        if is_first_attempt && needs_copies(inputs) {
            Box::pin(self.compare_on_copies(inputs, &slice)).await?;
        }

        let lent = memory.map(StepMemory::lend);
        let plans = self
            .messaging()
            .replan(inputs.catalog, inputs.route, scope, slice.clone(), lent)
            .await?;
        if is_first_attempt && slice.side.is_traced {
            Box::pin(self.score_plans(inputs, slice, &plans)).await;
        }
        Ok(plans)
    }

    /// Runs both sides of a stateful cursor on copies of its state. That is the only run of the new
    /// side in a shadow, and elsewhere it measures drift and instructions.
    pub(super) async fn compare_on_copies(
        self,
        inputs: StepInputs<'_>,
        slice: &Slice,
    ) -> Result<(), ServiceError> {
        let change = inputs.catalog.changes.open_at(inputs.route.topic.id);
        let sides = inputs
            .sides
            .and_then(|sides| sides.in_trial().zip(sides.copies.get()));
        let (Some(change), Some(([old_side, new_side], [old_state, new_state]))) = (change, sides)
        else {
            return Ok(());
        };

        // A changed version may be unable to handle timers that the other one has set.
        let id = inputs.subscription.id;
        let is_shadow = is_shadow(change);
        if (slice.are_timers && change.members.contains_key(&id))
            || !(is_shadow || slice.side.is_traced)
        {
            return Ok(());
        }

        let catalog = self.context.full_catalog();
        let mut members = MemberScorer::new(&catalog, change);
        for event in &*slice.events {
            let old = self
                .try_side(inputs, old_side, old_state, slice, event)
                .await?;
            let new = self
                .try_side(inputs, new_side, new_state, slice, event)
                .await?;

            // Each event counts at once, since a slow version can outlast the step.
            let mut score = ChangeScore::default();
            members.count(&mut score, &old, &new);
            if is_shadow && (new.meets(change) || inputs.route.topic.is_on_trial()) {
                count_event(&mut score, id, event, [&old, &new]);
            }
            self.messaging().add_score(change, &score);
        }
        Ok(())
    }

    /// Plans one event of `slice` on one side, with a state that is never stored.
    async fn try_side(
        self,
        inputs: StepInputs<'_>,
        side: Option<&CursorSide>,
        state: &Arc<StepMemory>,
        slice: &Slice,
        event: &Event,
    ) -> Result<EventOutcome, ServiceError> {
        let mut outcome = EventOutcome::default();
        let Some(side) = side else {
            return Ok(outcome);
        };
        let slice = Slice {
            events: [event.clone()].into(),
            side: PlanSide {
                is_traced: true,
                ..side.plan_side
            },
            ..*slice
        };
        let scope = PlanScope::Repeat(Arc::clone(&side.subscription));
        let has_state = is_stateful(inputs.catalog, side.subscription.settings.config.stages());

        state.lend().save();
        let memory = has_state.then(|| state.lend());
        let plans = self
            .messaging()
            .replan(inputs.catalog, inputs.route, scope, slice, memory);
        for plan in plans.await? {
            if has_failed(&plan) {
                state.lend().undo();
            }
            outcome.add_cursor_plan(side.subscription.id, &plan, &event.stored());
        }
        Ok(outcome)
    }

    /// Counts the plans of the new side.
    async fn score_plans(self, inputs: StepInputs<'_>, slice: Slice, plans: &[Plan]) {
        let topic = &inputs.route.topic;
        let Some(change) = inputs.catalog.changes.open_at(topic.id) else {
            return;
        };
        let outcomes = Vec::from_iter(plans.iter().map(EventOutcome::of_path));

        // Each retry counts, so that the guard ends a version that is stuck on one event.
        let subscription = inputs.subscription;
        let on_failure = subscription.settings.config.on_failure;
        let is_retried = |outcome: &EventOutcome| {
            matches!(on_failure, OnFailure::Stop | OnFailure::Retry)
                && outcome.failed.contains(&subscription.id)
        };
        let has_state = inputs
            .sides
            .is_some_and(|sides| sides.copies.get().is_some());
        let is_counted = |outcome: &EventOutcome| has_state || is_retried(outcome);

        let mut old_outcomes = Vec::new();
        let mut counted = outcomes.iter().filter(|outcome| is_counted(outcome));
        if counted.any(|outcome| !outcome.failed.is_empty()) {
            let planning = self.old_outcomes(inputs.resolved(), slice.clone());
            old_outcomes = planning.await.unwrap_or_default();
        }
        old_outcomes.resize_with(outcomes.len(), EventOutcome::default);

        let mut score = ChangeScore::default();
        let versions = &subscription.versions;
        let has_member_timers = slice.are_timers && change.members.contains_key(&subscription.id);
        for ((new, old), event) in outcomes.iter().zip(&old_outcomes).zip(&*slice.events) {
            if !is_counted(new) || !(new.meets(change) || topic.is_on_trial()) {
                continue;
            }
            let has_failed = count_event(&mut score, subscription.id, event, [old, new]);

            // Timers also count apart, so that many events cannot hide their failures.
            if has_member_timers && versions.origin_versions(event).contains(&versions.baseline) {
                score
                    .timers
                    .entry(subscription.id)
                    .or_default()
                    .count(has_failed);
            }
        }
        self.messaging().add_score(change, &score);
    }

    /// Plans events on the old side, unless that would need a state or another admission. Without
    /// this result, every failure counts as new.
    async fn old_outcomes(
        self,
        resolved: ResolvedSubscription<'_>,
        slice: Slice,
    ) -> Option<Vec<EventOutcome>> {
        let ResolvedSubscription {
            catalog,
            route,
            subscription,
        } = resolved;
        let old = route.subscriptions.get(&subscription.name)?.on_side(None)?;
        if route.topic.settings.config.admission_canary.is_some()
            || slice.are_timers
            || is_stateful(catalog, old.settings.config.stages())
        {
            return None;
        }

        let side = PlanSide {
            other_side_of: None,
            is_traced: true,
        };
        let slice = Slice { side, ..slice };
        let plans = self
            .messaging()
            .replan(catalog, route, PlanScope::Repeat(old), slice, None);
        Some(
            plans
                .await
                .ok()?
                .iter()
                .map(EventOutcome::of_path)
                .collect(),
        )
    }
}

/// Returns whether the guard needs a stateful cursor to run a side that does not decide.
pub(super) fn needs_copies(inputs: StepInputs<'_>) -> bool {
    let has_copies = inputs
        .sides
        .is_some_and(|sides| sides.copies.get().is_some());
    let change = inputs.catalog.changes.open_at(inputs.route.topic.id);
    let terms = change.and_then(|change| change.running_trial());
    has_copies
        && terms.is_some_and(|terms| {
            let guard = &terms.canary.guard;
            terms.canary.is_shadow()
                || guard.drift_percent.is_some()
                || guard.fuel_p99_ratio.is_some()
        })
}

fn is_shadow(change: &RoutingChange) -> bool {
    let terms = change.running_trial();
    terms.is_some_and(|terms| terms.canary.is_shadow())
}

/// Counts an event of a cursor on its whole path. Returns whether only the new side has failed.
fn count_event(
    score: &mut ChangeScore,
    cursor: SubscriptionId,
    event: &Event,
    [old, new]: [&EventOutcome; 2],
) -> bool {
    let failures = new.new_failures(old);
    count_path(score, &new.reached, &failures);

    let path = new.reached.iter().map(|id| (*id, failures.contains(id)));
    score.hazards.count_type(&event.kind, path);

    let has_failed = !failures.is_empty();
    score.cursors.entry(cursor).or_default().count(has_failed);
    has_failed
}
