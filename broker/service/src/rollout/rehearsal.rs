//! Rehearsals: stored events run through a whole routing, and nothing is delivered, counted or
//! logged.

pub(super) mod reach;
pub(super) mod sides;

use std::collections::BTreeMap;
use std::slice;
use std::sync::Arc;

use millrace_model::catalog::{Subscription, TopicRoute};
use millrace_model::messaging::timer::Timer;
use millrace_model::observe::printout::Printouts;
use millrace_model::router::{Admitted, Plan, PlanRequest, PlanScope, PlanSide, Rejection};
use millrace_model::{Account, Catalog, Event, Router, SubscriptionId, Timestamp, limit};
use parking_lot::Mutex;

use super::backtest::scratch::{KEY_OVERHEAD_BYTES, STATE_BYTES_MAX};
use crate::messaging::plugin_state::{StepMemory, is_stateful};
use crate::messaging::replan::has_failed;
use crate::{Context, ServiceError};

/// The memory budget for one page of events.
pub(super) const READ_BYTES: usize = 16 << 20;

/// Limits the requests that rehearse on this node, as for backtests.
#[derive(Default)]
pub(super) struct Slots(Mutex<Vec<Arc<Account>>>);

impl Slots {
    /// Takes a slot, which is free again once the result is dropped.
    pub(super) fn take(&self, account: Account) -> Result<Arc<Account>, ServiceError> {
        let mut taken = self.0.lock();
        taken.retain(|slot| Arc::strong_count(slot) > 1);

        // An account's first request may exceed the usual limit, so that others cannot starve it.
        let has_one = taken.iter().any(|slot| **slot == account);
        if taken.len() >= limit::BACKTESTS_RUNNING_MAX * if has_one { 1 } else { 4 } {
            return Err(ServiceError::Overloaded(
                "too many plans and redos run on this node: retry shortly",
            ));
        }

        let slot = Arc::new(account);
        taken.push(Arc::clone(&slot));
        Ok(slot)
    }
}

/// One routing, with its own plugin instances and temporary states.
pub(super) struct Rehearsal {
    pub(super) catalog: Arc<Catalog>,
    router: Arc<dyn Router>,
    states: BTreeMap<SubscriptionId, Arc<StepMemory>>,
}

/// Events that a topic accepted at one time.
#[derive(Clone, Copy)]
pub(super) struct Batch<'b> {
    pub(super) route: &'b Arc<TopicRoute>,
    pub(super) events: &'b [Event],
    pub(super) accepted_at: Timestamp,
}

impl Rehearsal {
    /// `catalog` has full names. What the plugins print goes to `printouts`, and to no log.
    pub(super) fn new(context: &Context, catalog: Arc<Catalog>, printouts: Printouts) -> Self {
        Self {
            catalog,
            router: context.unscoped().router().isolated(printouts),
            states: BTreeMap::new(),
        }
    }

    /// Returns a rehearsal whose printed lines nobody gets.
    pub(super) fn silent(context: &Context, catalog: Arc<Catalog>) -> Self {
        Self::new(context, catalog, Printouts::new())
    }

    fn request(&self, batch: Batch<'_>, events: &[Event], scope: &PlanScope) -> PlanRequest {
        PlanRequest {
            catalog: Arc::clone(&self.catalog),
            route: Arc::clone(batch.route),
            scope: scope.clone(),
            events: events.into(),
            accepted_at: batch.accepted_at,
            explain: false,
            is_repeat: true,
            are_timers: false,
            memory: None,
            side: PlanSide {
                other_side_of: None,
                is_traced: true,
            },
        }
    }

    /// Runs the topic's admission plugins on one event.
    pub(super) async fn admit(
        &self,
        batch: Batch<'_>,
        event: &Event,
    ) -> Result<Admitted, ServiceError> {
        let request = self.request(batch, slice::from_ref(event), &PlanScope::Topic);
        only(self.router.admit(request, None).await?)
    }

    /// Plans each event as a publish does, or as the cursor of an `asynchronous` subscription.
    pub(super) async fn plan(
        &mut self,
        batch: Batch<'_>,
        asynchronous: Option<&Arc<Subscription>>,
    ) -> Result<Vec<Plan>, ServiceError> {
        let scope = asynchronous
            .cloned()
            .map_or(PlanScope::Topic, PlanScope::Repeat);
        if let Some(asynchronous) = asynchronous
            && is_stateful(&self.catalog, asynchronous.settings.config.stages())
        {
            let mut plans = Vec::new();
            for event in batch.events {
                let request = self.request(batch, slice::from_ref(event), &scope);
                plans.push(self.plan_with_state(asynchronous.id, request).await?);
            }
            return Ok(plans);
        }

        let mut plans = self
            .router
            .plan(self.request(batch, batch.events, &scope))
            .await?;
        for (plan, event) in plans.iter_mut().zip(batch.events) {
            if plan.rejection == Some(Rejection::PlansTooLarge) {
                let alone = self.request(batch, slice::from_ref(event), &scope);
                *plan = only(self.router.plan(alone).await?)?;
            }
        }
        Ok(plans)
    }

    async fn plan_with_state(
        &mut self,
        id: SubscriptionId,
        mut request: PlanRequest,
    ) -> Result<Plan, ServiceError> {
        let state = self
            .states
            .entry(id)
            .or_insert_with(|| Arc::new(StepMemory::empty()))
            .lend();
        request.memory = Some(Arc::clone(&state));

        state.save();
        let plan = only(self.router.plan(request).await?)?;
        if has_failed(&plan) {
            state.undo();
        }
        Ok(plan)
    }

    /// Returns the earliest timer of all states.
    pub(super) fn next_timer(&self) -> Option<(SubscriptionId, Timer)> {
        let timers = self
            .states
            .iter()
            .filter_map(|(id, state)| Some((*id, state.lend().next_timer()?)));
        timers.min_by(|(_, one), (_, other)| one.id.cmp(&other.id))
    }

    /// Fires a timer, and returns its event and plan. Unless it `renews`, the timers that it sets
    /// are dropped, so that a rehearsal ends.
    pub(super) async fn fire(
        &mut self,
        route: &Arc<TopicRoute>,
        id: SubscriptionId,
        timer: &Timer,
        renews: bool,
    ) -> Result<(Event, Plan), ServiceError> {
        let subscription = route
            .asynchronous_subscriptions()
            .find(|subscription| subscription.id == id);
        let subscription = subscription.expect("only asynchronous subscriptions have a state");
        let event = timer.event(&route.topic.name, &subscription.name);
        let batch = Batch {
            route,
            events: slice::from_ref(&event),
            accepted_at: timer.id.due,
        };
        let mut request = self.request(
            batch,
            batch.events,
            &PlanScope::Repeat(Arc::clone(subscription)),
        );
        request.are_timers = true;

        let state = self.states[&id].lend();
        state.remove_timer(&timer.id.key);
        let plan = self.plan_with_state(id, request).await?;
        if !renews {
            for renewed in &plan.writes.timers {
                state.remove_timer(&renewed.key);
            }
        }
        Ok((event, plan))
    }

    /// Frees expired values, and returns whether the states still exceed their memory.
    pub(super) fn is_full(&self) -> bool {
        let sizes = self.states.values().map(|state| state.compact());
        let parts = sizes.flat_map(|size| [size.values, size.timers]);
        let bytes: u64 = parts
            .map(|part| part.bytes + part.keys * KEY_OVERHEAD_BYTES)
            .sum();
        bytes > STATE_BYTES_MAX
    }

    pub(super) fn reset_states(&mut self) {
        self.states.clear();
    }
}

fn only<T>(mut results: Vec<T>) -> Result<T, ServiceError> {
    results
        .pop()
        .ok_or_else(|| ServiceError::bug("expected one result for each event"))
}
