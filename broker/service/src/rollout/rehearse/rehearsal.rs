//! Rehearsals: stored events run through a whole routing, and nothing is delivered, counted or
//! logged.

pub(in crate::rollout) mod admissions;
pub(in crate::rollout) mod passage;
pub(in crate::rollout) mod reach;
pub(in crate::rollout) mod sides;

use std::collections::BTreeMap;
use std::slice;
use std::sync::Arc;

use bytes::Bytes;
use millrace_model::catalog::{Subscription, TopicRoute};
use millrace_model::messaging::timer::{Timer, TimerId};
use millrace_model::observe::printout::Printouts;
use millrace_model::router::{Admitted, Cost, Plan, PlanRequest, PlanScope, PlanSide, Rejection};
use millrace_model::{Account, Catalog, Event, Name, Router, SubscriptionId, Timestamp, limit};
use parking_lot::Mutex;

use crate::messaging::plugin_state::{StepMemory, is_stateful};
use crate::messaging::replan::has_failed;
use crate::{Context, ServiceError};

/// The memory budget for one page of events.
pub(in crate::rollout) const READ_BYTES: usize = 16 << 20;

/// The memory limit for the states of one rehearsal.
pub(in crate::rollout) const STATE_BYTES_MAX: u64 = 32 << 20;

/// The estimated memory of a state's entry besides its key and value.
const KEY_OVERHEAD_BYTES: u64 = 128;

/// Limits the requests that rehearse on this node, as for backtests.
#[derive(Default)]
pub(in crate::rollout) struct Slots(Mutex<Vec<Arc<Account>>>);

impl Slots {
    /// Takes a slot, which is free again once the result is dropped.
    pub(in crate::rollout) fn take(&self, account: Account) -> Result<Arc<Account>, ServiceError> {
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
pub(in crate::rollout) struct Rehearsal {
    pub(in crate::rollout) catalog: Arc<Catalog>,
    router: Arc<dyn Router>,
    states: BTreeMap<SubscriptionId, Arc<StepMemory>>,
}

/// Events that a topic accepted at one time.
#[derive(Clone, Copy)]
pub(in crate::rollout) struct Batch<'b> {
    /// The full name of a topic of the rehearsal's catalog.
    pub(in crate::rollout) topic: &'b Name,
    pub(in crate::rollout) events: &'b [Event],
    pub(in crate::rollout) accepted_at: Timestamp,
}

impl<'b> Batch<'b> {
    pub(in crate::rollout) fn of_one(
        topic: &'b Name,
        event: &'b Event,
        accepted_at: Timestamp,
    ) -> Self {
        Self {
            topic,
            events: slice::from_ref(event),
            accepted_at,
        }
    }
}

impl Rehearsal {
    /// `catalog` has full names. What the plugins print goes to `printouts`, and to no log.
    pub(in crate::rollout) fn new(
        context: &Context,
        catalog: Arc<Catalog>,
        printouts: Printouts,
    ) -> Self {
        Self {
            catalog,
            router: context.unscoped().router().isolated(printouts),
            states: BTreeMap::new(),
        }
    }

    /// Returns a rehearsal whose printed lines nobody gets.
    pub(in crate::rollout) fn silent(context: &Context, catalog: Arc<Catalog>) -> Self {
        Self::new(context, catalog, Printouts::new())
    }

    pub(in crate::rollout) fn route(&self, topic: &Name) -> Arc<TopicRoute> {
        Arc::clone(&self.catalog.topics[topic])
    }

    fn request(&self, batch: Batch<'_>, events: &[Event], scope: &PlanScope) -> PlanRequest {
        PlanRequest {
            catalog: Arc::clone(&self.catalog),
            route: self.route(batch.topic),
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

    /// Runs the topic's admission plugins on a batch of one event.
    pub(in crate::rollout) async fn admit(
        &self,
        batch: Batch<'_>,
    ) -> Result<Admitted, ServiceError> {
        let request = self.request(batch, batch.events, &PlanScope::Topic);
        only(self.router.admit(request, None).await?)
    }

    /// Runs the topic's admission plugins on a batch, and returns each result with its cost.
    pub(in crate::rollout) async fn measure_admission(
        &self,
        batch: Batch<'_>,
    ) -> Result<Vec<(Admitted, Cost)>, ServiceError> {
        let request = |events| self.request(batch, events, &PlanScope::Topic);
        let mut results = self.router.measure_admission(request(batch.events)).await?;
        for (result, event) in results.iter_mut().zip(batch.events) {
            if matches!(result, (Err(Rejection::PlansTooLarge), _)) {
                let alone = request(slice::from_ref(event));
                *result = only(self.router.measure_admission(alone).await?)?;
            }
        }
        Ok(results)
    }

    /// Plans a batch of one event as a publish does, and then as each cursor that `runs`.
    pub(in crate::rollout) async fn plan_with_cursors(
        &mut self,
        batch: Batch<'_>,
        runs: impl Fn(&Subscription) -> bool,
    ) -> Result<Vec<Plan>, ServiceError> {
        let route = self.route(batch.topic);
        let mut plans = self.plan(batch, PlanScope::Topic).await?;
        for subscription in route.asynchronous_subscriptions() {
            if runs(subscription) {
                let scope = PlanScope::Repeat(Arc::clone(subscription));
                plans.extend(self.plan(batch, scope).await?);
            }
        }
        Ok(plans)
    }

    /// Plans each event for the subscriptions of `scope`.
    pub(in crate::rollout) async fn plan(
        &mut self,
        batch: Batch<'_>,
        scope: PlanScope,
    ) -> Result<Vec<Plan>, ServiceError> {
        if let PlanScope::Repeat(subscription) | PlanScope::Redrive(subscription) = &scope
            && is_stateful(&self.catalog, subscription.settings.config.stages())
        {
            let mut plans = Vec::new();
            for event in batch.events {
                let request = self.request(batch, slice::from_ref(event), &scope);
                plans.push(self.plan_with_state(subscription.id, request, None).await?);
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

    /// Plans one event, or that of the timer with the key `fired`.
    async fn plan_with_state(
        &mut self,
        id: SubscriptionId,
        mut request: PlanRequest,
        fired: Option<&str>,
    ) -> Result<Plan, ServiceError> {
        let state = self
            .states
            .entry(id)
            .or_insert_with(|| Arc::new(StepMemory::empty()))
            .lend();
        request.memory = Some(Arc::clone(&state));

        let begin = || {
            state.save();
            if let Some(key) = fired {
                state.remove_timer(key);
            }
        };

        begin();
        let plan = only(self.router.plan(request).await?)?;
        if has_failed(&plan) {
            // A failure changes nothing, but a timer fires only once.
            state.undo();
            begin();
        }
        Ok(plan)
    }

    /// Returns the earliest timer of all states.
    pub(in crate::rollout) fn next_timer(&self) -> Option<(SubscriptionId, Timer)> {
        let timers = self
            .states
            .iter()
            .filter_map(|(id, state)| Some((*id, state.lend().next_timer()?)));
        timers.min_by(|(_, one), (_, other)| one.id.cmp(&other.id))
    }

    /// Fires a timer, and returns its stored event and plan. Unless it `renews`, the timers that it
    /// sets are dropped, so that a rehearsal ends.
    async fn fire(
        &mut self,
        topic: &Name,
        id: SubscriptionId,
        timer: &Timer,
        renews: bool,
    ) -> Result<(Bytes, Plan), ServiceError> {
        let route = self.route(topic);
        let mut subscriptions = route.subscriptions.values();
        let subscription = subscriptions.find(|subscription| subscription.id == id);
        let subscription = subscription.expect("a state belongs to a subscription of the topic");
        let event = timer.event(topic, &subscription.name);
        let batch = Batch::of_one(topic, &event, timer.id.due);
        let scope = PlanScope::Repeat(Arc::clone(subscription));
        let mut request = self.request(batch, batch.events, &scope);
        request.are_timers = true;

        let plan = self
            .plan_with_state(id, request, Some(&timer.id.key))
            .await?;
        if !renews {
            let state = self.states[&id].lend();
            for renewed in &plan.writes.timers {
                state.remove_timer(&renewed.key);
            }
        }
        Ok((event.stored(), plan))
    }

    pub(in crate::rollout) fn states(&self) -> impl Iterator<Item = &StepMemory> {
        self.states.values().map(|state| &**state)
    }

    pub(in crate::rollout) fn reset_states(&mut self) {
        self.states.clear();
    }
}

/// The size of temporary states.
#[derive(Clone, Copy, Default)]
pub(in crate::rollout) struct StateSize {
    pub(in crate::rollout) keys: u64,
    pub(in crate::rollout) timers: u64,
    pub(in crate::rollout) bytes: u64,
}

impl StateSize {
    /// Frees the expired and deleted values, and measures the rest.
    pub(in crate::rollout) fn of<'s>(states: impl Iterator<Item = &'s StepMemory>) -> Self {
        let mut total = Self::default();
        for size in states.map(StepMemory::compact) {
            total.keys += size.values.keys;
            total.timers += size.timers.keys;
            total.bytes += size.values.bytes + size.timers.bytes;
        }
        total
    }

    pub(in crate::rollout) fn is_too_large(self) -> bool {
        self.bytes + (self.keys + self.timers) * KEY_OVERHEAD_BYTES > STATE_BYTES_MAX
    }
}

/// The earliest timer of two rehearsals.
pub(in crate::rollout) struct NextTimer {
    pub(in crate::rollout) owner: SubscriptionId,
    pub(in crate::rollout) id: TimerId,
    /// The timer on each side that has it. Their data may differ.
    timers: [Option<Timer>; 2],
}

impl NextTimer {
    /// Returns it if it is due by `until`.
    pub(in crate::rollout) fn of(sides: &[Rehearsal; 2], until: Timestamp) -> Option<Self> {
        let earliest = sides.each_ref().map(Rehearsal::next_timer);
        let candidates = earliest.iter().flatten();
        let (id, owner) = candidates
            .map(|(owner, timer)| (timer.id.clone(), *owner))
            .min()?;

        let timers = earliest.map(|candidate| {
            let (its_owner, timer) = candidate?;
            (its_owner == owner && timer.id == id).then_some(timer)
        });
        (id.due <= until).then_some(Self { owner, id, timers })
    }

    /// Fires it on each side that has it, as [`Rehearsal::fire`] does.
    pub(in crate::rollout) async fn fire(
        &self,
        sides: &mut [Rehearsal; 2],
        topic: &Name,
        renews: bool,
    ) -> Result<[Option<(Bytes, Plan)>; 2], ServiceError> {
        let mut fired = [None, None];
        for (side, rehearsal) in sides.iter_mut().enumerate() {
            if let Some(timer) = &self.timers[side] {
                fired[side] = Some(rehearsal.fire(topic, self.owner, timer, renews).await?);
            }
        }
        Ok(fired)
    }
}

fn only<T>(mut results: Vec<T>) -> Result<T, ServiceError> {
    results
        .pop()
        .ok_or_else(|| ServiceError::bug("expected one result for each event"))
}
