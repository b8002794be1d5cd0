//! The sides of a change at a cursor. A cursor does not draw: each event keeps the side on which it
//! was published.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use millrace_model::catalog::{RoutingChange, Subscription};
use millrace_model::jobs::cursor::Cursor;
use millrace_model::log::query::RetainedEventRef;
use millrace_model::messaging::memory::PluginStateAccess;
use millrace_model::rollout::change::{Acceptance, ChangeScore};
use millrace_model::router::{Plan, PlanScope, PlanSide};
use millrace_model::{Catalog, Query};

use crate::base::lookup::ResolvedSubscription;
use crate::messaging::plugin_state::{has_timers, is_stateful};
use crate::messaging::publish::{EventOutcome, count_path};
use crate::messaging::replan::Slice;
use crate::rollout::changes::is_handed_over;
use crate::{Jobs, ServiceError};

/// A subscription on one side.
pub(super) struct CursorSide {
    pub(super) subscription: Arc<Subscription>,
    pub(super) plan_side: PlanSide,
}

/// Both sides of a subscription for one step. Outside of a change there is only the one in force.
pub(super) struct Sides {
    in_force: Option<CursorSide>,
    other: Option<CursorSide>,
    /// For each event of the step, whether it takes the other side. Empty if none can.
    takes_other: BTreeMap<u64, bool>,
    timers_take_other: bool,
}

impl Sides {
    /// Returns the side of an event; `None` if the subscription does not exist there.
    pub(super) fn of(&self, sequence: u64) -> Option<&CursorSide> {
        self.preferring(self.takes_other(sequence))[0]
    }

    pub(super) fn takes_other(&self, sequence: u64) -> bool {
        self.takes_other.get(&sequence) == Some(&true)
    }

    /// Returns the side that fires the timers of the step, or else one that has state.
    pub(super) fn with_state(&self, catalog: &Catalog) -> Option<&CursorSide> {
        let sides = self
            .preferring(self.timers_take_other)
            .into_iter()
            .flatten();
        sides.min_by_key(|side| {
            let stages = side.subscription.settings.config.stages();
            (!has_timers(catalog, stages), !is_stateful(catalog, stages))
        })
    }

    fn preferring(&self, other: bool) -> [Option<&CursorSide>; 2] {
        let mut sides = [self.in_force.as_ref(), self.other.as_ref()];
        if other {
            sides.reverse();
        }
        sides
    }
}

impl Jobs<'_> {
    /// Finds the sides of the next events. Returns `None` if the topic has dropped some meanwhile.
    pub(super) async fn sides(
        self,
        resolved: ResolvedSubscription<'_>,
        cursor: &Cursor,
        events: &[(RetainedEventRef, Bytes)],
    ) -> Result<Option<Sides>, ServiceError> {
        let ResolvedSubscription {
            catalog,
            route,
            subscription,
        } = resolved;
        let on = |plan_side: PlanSide| {
            let subscription = subscription.on_side(plan_side.other_side_of)?;
            Some(CursorSide {
                subscription,
                plan_side,
            })
        };
        let mut sides = Sides {
            in_force: on(PlanSide::default()),
            other: None,
            takes_other: BTreeMap::new(),
            timers_take_other: false,
        };

        // A replay uses the current routing, whatever side its events once took.
        if cursor.replay.is_some() {
            return Ok(Some(sides));
        }
        let change = catalog.changes.open_at(route.topic.id);
        let Some(change) = change.filter(|change| concerns(change, resolved)) else {
            return Ok(Some(sides));
        };

        let trial = change.running_trial();
        sides.other = on(PlanSide {
            other_side_of: Some(change.number),
            is_traced: trial.is_some(),
        });

        if !events.is_empty() {
            let query = Query::Acceptances {
                topic: route.topic.id,
                from: cursor.next,
                limit: events.len() as u32,
            };
            let accepted: Vec<Acceptance> = self.context.read(resolved.group(), query).await??;
            for event in accepted {
                let takes_other = change.select(change.side_of(event)).is_some()
                    && !is_handed_over(change, subscription.id, event);
                sides.takes_other.insert(event.sequence, takes_other);
            }
        }

        sides.timers_take_other = match trial {
            Some(terms) if events.is_empty() => terms.canary.share_percent == 100,
            _ => sides.takes_other(cursor.next),
        };
        let are_known = events
            .iter()
            .all(|(event, _)| sides.takes_other.contains_key(&event.sequence));
        Ok(are_known.then_some(sides))
    }

    /// Plans events or timers, and counts them for the guard if they are on the new side of a
    /// trial.
    pub(super) async fn plan_and_score(
        self,
        resolved: ResolvedSubscription<'_>,
        scope: PlanScope,
        slice: Slice,
        memory: Option<Arc<dyn PluginStateAccess>>,
    ) -> Result<Vec<Plan>, ServiceError> {
        let is_scored = slice.side.is_traced && matches!(scope, PlanScope::Follow(_));
        let plans = self.messaging().replan(
            resolved.catalog,
            resolved.route,
            scope,
            slice.clone(),
            memory,
        );
        let plans = plans.await?;
        if is_scored {
            Box::pin(self.score_plans(resolved, slice, &plans)).await;
        }
        Ok(plans)
    }

    async fn score_plans(self, resolved: ResolvedSubscription<'_>, slice: Slice, plans: &[Plan]) {
        let topic = &resolved.route.topic;
        let Some(change) = resolved.catalog.changes.open_at(topic.id) else {
            return;
        };
        let outcomes = Vec::from_iter(plans.iter().map(EventOutcome::of_path));
        let mut old_outcomes = Vec::new();
        if outcomes.iter().any(|outcome| !outcome.failed.is_empty()) {
            old_outcomes = self
                .old_outcomes(resolved, slice.clone())
                .await
                .unwrap_or_default();
        }
        old_outcomes.resize_with(outcomes.len(), EventOutcome::default);

        let mut score = ChangeScore::default();
        let Subscription { id, versions, .. } = &**resolved.subscription;
        let has_member_timers = slice.are_timers && change.members.contains_key(id);
        for ((new, old), event) in outcomes.iter().zip(&old_outcomes).zip(&*slice.events) {
            if new.meets(change) || topic.is_on_trial() {
                let new_failures = new.new_failures(old);
                count_path(&mut score, &new.reached, &new_failures);

                let has_failed = !new_failures.is_empty();
                score.cursors.entry(*id).or_default().count(has_failed);
                // Timers also count apart, so that many events cannot hide their failures.
                if has_member_timers && versions.origin_versions(event).contains(&versions.baseline)
                {
                    score.timers.entry(*id).or_default().count(has_failed);
                }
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

/// Returns whether a cursor runs a member of the change, or reads what a new admission has made.
fn concerns(change: &RoutingChange, resolved: ResolvedSubscription<'_>) -> bool {
    change.cursors.contains_key(&resolved.subscription.id) || resolved.route.topic.is_on_trial()
}
