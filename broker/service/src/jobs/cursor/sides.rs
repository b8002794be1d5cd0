//! The sides of a change at a cursor. A cursor does not draw: each event keeps the side on which it
//! was published.

use std::collections::BTreeMap;
use std::sync::{Arc, OnceLock};

use bytes::Bytes;
use millrace_model::catalog::{RoutingChange, Subscription};
use millrace_model::jobs::cursor::Cursor;
use millrace_model::log::query::RetainedEventRef;
use millrace_model::rollout::change::Acceptance;
use millrace_model::router::PlanSide;
use millrace_model::{Catalog, Query};

use crate::base::lookup::ResolvedSubscription;
use crate::messaging::plugin_state::{StepMemory, has_timers, is_stateful};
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
    is_on_trial: bool,
    /// Copies of the plugin's state, on which the old and the new side of a trial are compared.
    pub(super) copies: OnceLock<[Arc<StepMemory>; 2]>,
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

    /// Returns the old and the new side, if the cursor takes part in a trial.
    pub(super) fn in_trial(&self) -> Option<[Option<&CursorSide>; 2]> {
        self.is_on_trial.then(|| self.preferring(false))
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
            is_on_trial: false,
            copies: OnceLock::new(),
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
        sides.is_on_trial = trial.is_some();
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
}

/// Returns whether a cursor runs a member of the change, or reads what a new admission has made.
fn concerns(change: &RoutingChange, resolved: ResolvedSubscription<'_>) -> bool {
    change.cursors.contains_key(&resolved.subscription.id) || resolved.route.topic.is_on_trial()
}
