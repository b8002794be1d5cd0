//! Runs the current and the new version of a backtest, each in its own copy of the catalog.

use std::sync::Arc;

use bytes::Bytes;
use millrace_model::catalog::Subscription;
use millrace_model::config::routing::Routing;
use millrace_model::config::subscription::OnFailure;
use millrace_model::log::query::RetainedEventRef;
use millrace_model::messaging::memory::PluginStateAccess;
use millrace_model::observe::printout::Printout;
use millrace_model::router::{Cost, Plan, PlanScope, Rejection, TopicRules};
use millrace_model::{Account, Catalog, Event, Name, Revision, Timestamp, rollout::version};

use super::BacktestRun;
use crate::catalog::deployable::DeploymentTarget;
use crate::messaging::replan::SLICE_EVENTS;
use crate::rollout::rehearse::rehearsal::passage::{Passage, Visit, accept};
use crate::rollout::rehearse::rehearsal::sides::{with_admission, with_subscription};
use crate::rollout::rehearse::rehearsal::{
    Batch, NextTimer, Rehearsal, STATE_BYTES_MAX, StateSize,
};
use crate::schema::Schemas;
use crate::{Messaging, ServiceError};

/// The maximum number of timers that fire in one backtest. The range of events does not bound them.
const TIMERS_MAX: u64 = 1_000_000;

/// A retained event, with its stored form.
pub(in crate::rollout) type Retained = (RetainedEventRef, Bytes);

/// What one version has done with an event or timer.
#[derive(Default)]
pub(super) struct Tested {
    /// `None` if its filter does not take the event, or it lacks the timer.
    pub(super) visit: Option<Visit>,
    pub(super) cost: Cost,
    /// Empty at admission.
    pub(super) plan: Plan,
}

impl Tested {
    fn of_plan(account: Account, plan: Plan, stored: &Bytes) -> Self {
        let mut passage = Passage::default();
        passage.add_plan(account, &plan, stored);
        let mut visit = passage.visits.into_values().next();
        match &plan.rejection {
            None | Some(Rejection::FiltersTooExpensive) => {}
            Some(rejection) => visit.get_or_insert_default().fail(rejection),
        }

        let cost = plan.trace.as_ref().map(|trace| Cost {
            fuel: trace.decisions.iter().map(|decision| decision.fuel).sum(),
            time: trace.plugin_time,
        });
        Self {
            visit,
            cost: cost.unwrap_or_default(),
            plan,
        }
    }
}

/// The current version and the new one, each with a state that starts empty.
pub(super) struct Versions {
    pub(super) sides: [Rehearsal; 2],
    /// What the new version prints.
    pub(super) printout: Printout,
    account: Account,
    /// The full name of the topic.
    topic: Name,
    /// At admission, the checks that follow each version.
    rules: Option<[Arc<dyn TopicRules>; 2]>,
    is_stateful: bool,
}

impl Versions {
    pub(super) fn new(messaging: Messaging<'_>, run: &BacktestRun) -> Self {
        let context = messaging.context;
        let account = context.account();
        let [current, new] = run
            .versions
            .clone()
            .map(|version| catalog_with(&run.catalog, account, &run.present, version));
        let printout = Printout::default();
        let printouts = [(run.present.id(), printout.clone())].into();

        // A planned schema must stay out of the cache that publishes use.
        let rules = run.present.subscription.is_none().then(|| {
            [
                messaging.topic_rules(&run.catalog, &run.present.topic),
                messaging.rules_with(&Schemas::default(), &run.catalog, &run.route.topic),
            ]
        });
        Self {
            sides: [
                Rehearsal::silent(context, current),
                Rehearsal::new(context, new, printouts),
            ],
            printout,
            account,
            topic: run.route.topic.name.full(account),
            rules,
            is_stateful: run.is_stateful,
        }
    }

    /// Returns how many of the next events run together. They share the time of the first.
    pub(super) fn batch_size(&self, retained: &[Retained]) -> usize {
        if self.rules.is_some() {
            return retained.len();
        }

        let max = if self.is_stateful { 1 } else { SLICE_EVENTS };
        let is_simultaneous = |(kept, _): &&Retained| kept.accepted_at == retained[0].0.accepted_at;
        retained
            .iter()
            .take(max)
            .take_while(is_simultaneous)
            .count()
    }

    /// Runs both versions on one batch. After an error, the states are as before.
    pub(super) async fn run(
        &mut self,
        retained: &[Retained],
        events: &[Event],
    ) -> Result<Vec<[Tested; 2]>, ServiceError> {
        self.save();
        let old = self.run_side(0, retained, events).await;
        let old = self.undo_on_error(old)?;
        let new = self.run_side(1, retained, events).await;
        let new = self.undo_on_error(new)?;
        Ok(old.into_iter().zip(new).map(Into::into).collect())
    }

    /// Fires a timer in each version that has it. After an error, the states are as before.
    pub(super) async fn fire(
        &mut self,
        timer: &NextTimer,
        renews: bool,
    ) -> Result<[Tested; 2], ServiceError> {
        self.save();
        let fired = timer.fire(&mut self.sides, &self.topic, renews).await;
        Ok(self.undo_on_error(fired)?.map(|fired| match fired {
            Some((stored, plan)) => Tested::of_plan(self.account, plan, &stored),
            None => Tested::default(),
        }))
    }

    /// Plans an event with the new version as `plugin redo` would.
    pub(super) async fn plan_unfiltered(
        &mut self,
        event: &Event,
        accepted_at: Timestamp,
    ) -> Result<Plan, ServiceError> {
        let batch = Batch::of_one(&self.topic, event, accepted_at);
        let scope = PlanScope::Redrive(unfiltered(self.subscription(1)));
        let mut plans = self.sides[1].plan(batch, scope).await?;
        Ok(plans.pop().unwrap_or_default())
    }

    async fn run_side(
        &mut self,
        side: usize,
        retained: &[Retained],
        events: &[Event],
    ) -> Result<Vec<Tested>, ServiceError> {
        let batch = Batch {
            topic: &self.topic,
            events,
            accepted_at: retained[0].0.accepted_at,
        };
        let stored = retained.iter().map(|(_, stored)| stored);

        let Some(rules) = &self.rules else {
            // A redrive has the hashes that the forecast of a redo needs.
            let scope = PlanScope::Redrive(self.subscription(side));
            let plans = self.sides[side].plan(batch, scope).await?.into_iter();
            let tested = plans
                .zip(stored)
                .map(|(plan, stored)| Tested::of_plan(self.account, plan, stored));
            return Ok(tested.collect());
        };

        let topic = self.topic.short(self.account);
        let admissions = self.sides[side].measure_admission(batch).await?;
        let mut tested = Vec::new();
        for (index, (admitted, cost)) in admissions.into_iter().enumerate() {
            let input = (&events[index], &retained[index].1);
            let accepted = accept(admitted, input, Some(&*rules[side])).await;
            tested.push(Tested {
                visit: Some(Visit::of_admission(&topic, &accepted)),
                cost,
                plan: Plan::default(),
            });
        }
        Ok(tested)
    }

    fn subscription(&self, side: usize) -> Arc<Subscription> {
        let route = self.sides[side].route(&self.topic);
        let subscription = route.subscriptions.values().next();
        Arc::clone(subscription.expect("the catalog of a version has its subscription"))
    }

    fn save(&self) {
        let states = self.sides.iter().flat_map(Rehearsal::states);
        states.for_each(PluginStateAccess::save);
    }

    fn undo_on_error<T>(&self, result: Result<T, ServiceError>) -> Result<T, ServiceError> {
        if result.is_err() {
            let states = self.sides.iter().flat_map(Rehearsal::states);
            states.for_each(PluginStateAccess::undo);
        }
        result
    }
}

/// Returns the whole catalog with `version` at the target, and no other subscription on its path.
fn catalog_with(
    seen: &Arc<Catalog>,
    account: Account,
    target: &DeploymentTarget,
    mut version: Routing,
) -> Arc<Catalog> {
    let catalog = seen.whole.as_ref().map_or(seen, |whole| &whole.catalog);
    let topic = target.topic.name.full(account);

    let Some(current) = &target.subscription else {
        for stage in version.stages.iter_mut() {
            stage.name = stage.name.full(account);
        }
        return with_admission(catalog, &topic, version.stages);
    };

    let mut subscription = with_routing(current, version);
    // Destinations in other accounts were authorized earlier, and already have full names.
    let _ = account.expand(Arc::make_mut(&mut subscription));
    with_subscription(catalog, &topic, &subscription)
}

/// Returns the subscription with only this version. It parks on failure, so that failures show in
/// the plan.
pub(in crate::rollout) fn with_routing(
    current: &Subscription,
    routing: Routing,
) -> Arc<Subscription> {
    let mut subscription = current.clone();
    subscription.versions = version::Versions::default();

    let config = &mut subscription.settings.config;
    config.set_routing(routing);
    config.canary = None;
    config.paused = false;
    config.on_failure = OnFailure::Park;
    Arc::new(subscription)
}

/// Returns the subscription as `plugin redo` runs it, which does not apply the filter again.
pub(in crate::rollout) fn unfiltered(mut subscription: Arc<Subscription>) -> Arc<Subscription> {
    let settings = &mut Arc::make_mut(&mut subscription).settings;
    // Use a revision that no stored version has, so that nodes do not reuse the plugins that they
    // have prepared for the stored subscription.
    settings.version = Revision(0);
    settings.config.filter = None;
    settings.config.unmatched = false;
    settings.config.fuel_per_second = None;
    subscription
}

/// Fails a backtest whose states have outgrown their memory by the event `sequence`. Letting the
/// writes fail instead would report failures that a deployment would not have.
pub(super) fn check_size(
    sizes: [StateSize; 2],
    fired: u64,
    sequence: u64,
) -> Result<(), ServiceError> {
    if fired > TIMERS_MAX {
        let detail = format!(
            "more than {TIMERS_MAX} timers have fired after event {sequence}: backtest fewer or \
             newer events, and check whether a timer sets itself again and again"
        );
        return Err(ServiceError::problem("", "limit_reached", detail));
    }

    for (version, size) in ["current", "new"].into_iter().zip(sizes) {
        if size.is_too_large() {
            let detail = format!(
                "the temporary state of the {version} version exceeds {} MiB after event \
                 {sequence}, with {} keys: backtest fewer events",
                STATE_BYTES_MAX >> 20,
                size.keys + size.timers
            );
            return Err(ServiceError::problem("", "limit_reached", detail));
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use millrace_model::messaging::state::{Value, Write};

    use super::*;
    use crate::messaging::plugin_state::StepMemory;

    #[tokio::test]
    async fn only_unexpired_values_count_toward_the_limit() {
        let new = StepMemory::empty();
        let sizes = || [StateSize::default(), StateSize::of([&new].into_iter())];
        let bytes = Bytes::from(vec![0; 64 << 10]);
        for number in 0..512 {
            let value = Value {
                bytes: bytes.clone(),
                expires_at: Some(Timestamp(10 + number)),
            };
            let (key, value) = (number.to_string(), Some(value));
            new.begin(Timestamp(0));
            assert_eq!(new.write(Write { key, value }).await, Ok(Ok(())));
            new.end(true);
        }
        let error = check_size(sizes(), 0, 512).expect_err("32 MiB of values");
        assert_eq!(error.code(), "limit_reached");
        assert!(error.to_string().contains("the new version"), "{error}");
        new.begin(Timestamp(21));
        assert_eq!(sizes().map(|size| size.keys), [0, 500]);
        check_size(sizes(), 0, 513).expect("12 values have expired");
    }
}
