//! Backtests: runs a subscription with its own plugin and with another one on the same events.
//! Nothing is delivered.
//!
//! Both versions agree on most events. Such events are neither planned nor reported: comparing two
//! decisions costs far less than planning them.

mod timers;

use std::sync::Arc;
use std::time::Duration;

use millrace_model::messaging::memory::PluginStateAccess;
use millrace_model::messaging::output::{Original, Output};
use millrace_model::rollout::score::Both;
use millrace_model::router::{
    BacktestRequest, Compared, PlanError, PlanRequest, PlanScope, PlanSide, Rejection,
};
use millrace_model::{Event, Timestamp};

use crate::call::binding::{PluginResult, StateAt};
use crate::call::plan_budget::PlanBudget;
use crate::call::shared::Shared;
use crate::output::check::OutputCheck;
use crate::plan::matches::Matcher;
use crate::plan::planner::Planner;
use crate::plan::ready_route::{ReadyRoute, Routes};
use crate::plan::shares::output_check;
use crate::runtime::instance::{Decision, writes_bytes};

/// A call on stateful versions ends after writes of this many bytes, so that the caller can bound
/// their states.
const WRITTEN_BYTES_MAX: usize = 4 << 20;

/// It also ends after this many timers, of which a gap between two events can have any number.
const TIMERS_MAX: usize = 1_000;

/// The subscription under each version, and the planner of the events on which they disagree. In
/// each pair, side 0 is the current version and side 1 the new one.
struct Versions<'v> {
    shared: &'v Arc<Shared>,
    all_routes: &'v Routes,
    routes: [&'v ReadyRoute; 2],
    /// The acceptance time of each event.
    times: &'v [Timestamp],
    /// For each event, whether the filter of each version takes it.
    taken: &'v [[bool; 2]],
    checks: [OutputCheck; 2],
    planner: Planner<'v>,
    /// Whether it also plans the events on which they agree.
    plans_all: bool,
}

/// Runs both versions on the events that their filters take.
///
/// # Errors
/// [`PlanError`] when no instance or component is available.
pub(crate) async fn run(
    shared: &Arc<Shared>,
    routes: &Routes,
    backtest: BacktestRequest,
) -> Result<Vec<Compared>, PlanError> {
    let [current, new] = &backtest.versions;
    let current = Arc::new(ReadyRoute::in_backtest(
        shared,
        &backtest.route,
        current,
        &backtest.catalog,
    )?);
    let new = Arc::new(ReadyRoute::in_backtest(
        shared,
        &backtest.route,
        new,
        &backtest.catalog,
    )?);

    let request = rehearsal(&backtest);
    let mut planner = Planner::new(shared, routes, &request);
    planner.retains_events = false;
    let taken = run_filters([&current, &new], &backtest.events).await?;
    let mut versions = Versions {
        shared,
        all_routes: routes,
        routes: [&current, &new],
        times: &backtest.accepted_at,
        taken: &taken,
        checks: [&current, &new]
            .map(|route| output_check(&request, route.topic(), &route.subscriptions[0])),
        planner,
        plans_all: backtest.plans_all,
    };

    if let Some(scratch) = &backtest.scratch {
        return versions.run_in_order(scratch, backtest.until).await;
    }

    // Stateless versions run in batches. The events of one call share a clock, so a batch has only
    // events that were accepted at the same time.
    let times = &backtest.accepted_at;
    let batch_size = shared.sandbox.limits.batch_events_max;
    let taken_by_either = Vec::from_iter((0..taken.len()).filter(|at| taken[*at] != [false; 2]));
    let simultaneous = taken_by_either.chunk_by(|at, next| times[*at] == times[*next]);

    let mut comparisons = vec![Compared::default(); backtest.events.len()];
    for places in simultaneous.flat_map(|places| places.chunks(batch_size)) {
        let budget = shared.plan_budget();
        let current_verdicts = versions.run_batch(0, places, &budget).await?;
        let new_verdicts = versions.run_batch(1, places, &budget).await?;
        for ((at, current), new) in places.iter().zip(current_verdicts).zip(new_verdicts) {
            comparisons[*at] = versions.compare(*at, [current, new])?;
        }
        // Lets waiting publishes run.
        tokio::task::yield_now().await;
    }
    Ok(comparisons)
}

impl Versions<'_> {
    /// The verdicts of a stateless version for the simultaneous events at these indexes.
    async fn run_batch(
        &mut self,
        side: usize,
        places: &[usize],
        budget: &PlanBudget<'_>,
    ) -> Result<Vec<PluginResult>, PlanError> {
        let request = self.planner.request;
        let taken = self.taken;
        let matching = places.iter().filter(|at| taken[**at][side]);
        let events = Vec::from_iter(matching.map(|at| &request.events[*at]));
        let verdicts = match &self.routes[side].subscriptions[0].chain {
            Some(chain) if !events.is_empty() => {
                chain.run(&events, self.times[places[0]], budget).await?
            }
            _ => vec![PluginResult::of(Ok(Decision::Keep(true))); events.len()],
        };

        // Fill in the events that this version's filter did not take.
        let mut verdicts = verdicts.into_iter();
        let verdict_at = |at: &usize| {
            if taken[*at][side]
                && let Some(verdict) = verdicts.next()
            {
                verdict
            } else {
                PluginResult::filtered()
            }
        };
        Ok(places.iter().map(verdict_at).collect())
    }

    /// Compares the verdicts of both versions for the event at index `at`.
    fn compare(
        &mut self,
        at: usize,
        [current, new]: [PluginResult; 2],
    ) -> Result<Compared, PlanError> {
        let mut compared = costs(&current, &new);
        compared.is_included = current.is_filtered;
        compared.is_excluded = new.is_filtered;

        let event = &self.planner.request.events[at];
        for check in &mut self.checks {
            check.accepted_at = self.times[at];
        }
        compared.outputs = outputs(&self.checks[1], event, &new);
        let is_alike = is_alike(
            &self.checks,
            event,
            &current,
            &new,
            compared.outputs.as_deref(),
        );
        compared.is_stored = is_alike && (is_stored(&current) || is_stored(&new));

        if self.plans_all || !is_alike {
            let current_plan = self.planner.rehearse(self.routes[0], at, current);
            let new_plan = self.planner.rehearse(self.routes[1], at, new);
            compared.plans = Some(Box::new([current_plan?, new_plan?]));
            compared.are_plans_alike = is_alike;
        }
        Ok(compared)
    }

    /// Runs both versions on one event or timer after the other, each on its own state. Stops
    /// before one that cannot be compared now, and fails only if that is the first one.
    async fn run_in_order(
        &mut self,
        scratch: &[Arc<dyn PluginStateAccess>; 2],
        until: Option<Timestamp>,
    ) -> Result<Vec<Compared>, PlanError> {
        let mut comparisons = Vec::new();
        let mut written = 0;
        let mut at = 0;

        // `at` is the index of the next event, so the other comparisons so far are those of timers.
        while written < WRITTEN_BYTES_MAX && comparisons.len() - at < TIMERS_MAX {
            // The timers that are due before the next event fire first.
            let due = timers::due(scratch, self.times.get(at).copied().or(until));
            scratch.iter().for_each(|state| state.save());
            let compared = match due {
                Some(mut timers) => {
                    timers.is_last = at == self.times.len() && until == Some(Timestamp::MAX);
                    self.compare_timers(timers, scratch, &mut written).await
                }
                None if at == self.times.len() => break,
                None if self.taken[at] == [false; 2] => Ok(Compared::default()),
                None => self.compare_with_state(at, scratch, &mut written).await,
            };

            match compared {
                // The next call has more memory for plans, unless this event is the first.
                Ok(compared) if comparisons.is_empty() || !is_too_large(&compared) => {
                    if compared.fired.is_none() {
                        at += 1;
                    }
                    comparisons.push(compared);
                }
                unfinished => {
                    scratch.iter().for_each(|state| state.undo());
                    if comparisons.is_empty() {
                        unfinished?;
                    }
                    break;
                }
            }
            tokio::task::coop::consume_budget().await;
        }
        Ok(comparisons)
    }

    async fn compare_with_state(
        &mut self,
        at: usize,
        scratch: &[Arc<dyn PluginStateAccess>; 2],
        written: &mut usize,
    ) -> Result<Compared, PlanError> {
        let event = &self.planner.request.events[at];
        let budget = self.shared.plan_budget();
        let mut verdicts = [PluginResult::filtered(), PluginResult::filtered()];
        for (side, verdict) in verdicts.iter_mut().enumerate() {
            if self.taken[at][side] {
                let state = StateAt::new(&scratch[side], self.times[at]);
                *verdict = self.handle(side, (event, state), &budget, written).await?;
            }
        }
        self.compare(at, verdicts)
    }

    /// Runs one version on its state, and adds the bytes of its writes to `written`.
    async fn handle(
        &mut self,
        side: usize,
        (event, state): (&Event, StateAt<'_>),
        budget: &PlanBudget<'_>,
        written: &mut usize,
    ) -> Result<PluginResult, PlanError> {
        let Some(chain) = &self.routes[side].subscriptions[0].chain else {
            return Ok(PluginResult::of(Ok(Decision::Keep(true))));
        };
        let verdict = chain.handle(&[event], state, budget).await?.swap_remove(0);

        let check = &mut self.checks[side];
        check.accepted_at = state.at;

        match &verdict.result {
            Ok(decision @ Decision::Handled(_, writes))
                if check.outputs(event, decision, false).is_some() =>
            {
                *written += writes_bytes(writes.iter());
            }
            // As in a deployment, an event that fails at any stage changes nothing, and a timer
            // fires only once.
            _ => {
                state.memory.undo();
                state.memory.save();
                if state.are_timers
                    && let Some(key) = &event.subject
                {
                    state.memory.remove_timer(key);
                }
            }
        }
        Ok(verdict)
    }
}

/// Whether the plans of the call have run out of memory.
fn is_too_large(compared: &Compared) -> bool {
    let mut plans = compared.plans.as_deref().into_iter().flatten();
    plans.any(|plan| matches!(plan.rejection, Some(Rejection::PlansTooLarge)))
}

/// The request that plans the events on which the versions disagree.
fn rehearsal(backtest: &BacktestRequest) -> PlanRequest {
    PlanRequest {
        catalog: Arc::clone(&backtest.catalog),
        route: Arc::clone(&backtest.route),
        scope: PlanScope::Redrive(Arc::clone(&backtest.versions[0])),
        events: Arc::clone(&backtest.events),
        accepted_at: backtest.accepted_at.first().copied().unwrap_or_default(),
        explain: true,
        is_repeat: false,
        are_timers: false,
        memory: None,
        side: PlanSide::default(),
    }
}

/// For each event, whether the filter of each version takes it. As in a publish, an event over the
/// filter budget reaches no plugin.
async fn run_filters(
    [current, new]: [&Arc<ReadyRoute>; 2],
    events: &[Event],
) -> Result<Vec<[bool; 2]>, PlanError> {
    let current_config = &current.subscriptions[0].subscription.settings.config;
    let new_config = &new.subscriptions[0].subscription.settings.config;
    let is_same_filter = current_config.filter == new_config.filter;

    let mut taken = Vec::with_capacity(events.len());
    for event in events {
        let by_current = is_taken(current, event).await?;
        let by_new = if is_same_filter {
            by_current
        } else {
            is_taken(new, event).await?
        };
        taken.push([by_current, by_new]);
        tokio::task::coop::consume_budget().await;
    }
    Ok(taken)
}

/// Whether the only subscription of `route` takes an event.
async fn is_taken(route: &Arc<ReadyRoute>, event: &Event) -> Result<bool, PlanError> {
    let matches = Matcher::default().run(route, event, &mut 0).await?;
    let ready = &route.subscriptions[0];
    Ok(matches.is_ok_and(|matches| matches.filter_result(0).is_taken_by(ready)))
}

/// Whether a version has only set or cancelled a timer.
fn is_stored(verdict: &PluginResult) -> bool {
    matches!(&verdict.result, Ok(Decision::Handled(outputs, writes))
        if outputs.is_empty() && !writes.timers.is_empty())
}

/// The outputs of a version; `None` if it failed.
fn outputs(check: &OutputCheck, event: &Event, verdict: &PluginResult) -> Option<Vec<Output>> {
    check.outputs(event, verdict.result.as_ref().ok()?, false)
}

/// Whether two versions do the same with an event, given the outputs of the second one. Two
/// failures count as the same.
fn is_alike(
    [check, new_check]: &[OutputCheck; 2],
    event: &Event,
    current: &PluginResult,
    new: &PluginResult,
    new_outputs: Option<&[Output]>,
) -> bool {
    match (&current.result, &new.result) {
        // A result that was too large to keep is known only after the event is planned again in a
        // smaller batch.
        (Ok(Decision::OverBudget), _) | (_, Ok(Decision::OverBudget)) => false,
        (Ok(current), Ok(new)) if current == new && check.targets == new_check.targets => true,
        _ => match (outputs(check, event, current), new_outputs) {
            (Some(current), Some(new)) => Original::new(event).is_same(&current, new),
            (current, new) => current.is_none() && new.is_none(),
        },
    }
}

/// The comparison of an event that both versions ran on, with only their costs filled in.
pub(crate) fn costs(current: &PluginResult, new: &PluginResult) -> Compared {
    let nanoseconds = |time: Duration| u64::try_from(time.as_nanos()).unwrap_or(u64::MAX);
    Compared {
        is_taken: true,
        fuel: Both {
            from: current.fuel,
            to: new.fuel,
        },
        time_ns: Both {
            from: nanoseconds(current.time),
            to: nanoseconds(new.time),
        },
        ..Compared::default()
    }
}
