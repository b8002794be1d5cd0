//! Backtests: runs a subscription with its own plugin and with another one on the same events.
//! Nothing is delivered.
//!
//! Both versions agree on most events. Such events are neither planned nor reported: comparing two
//! decisions costs far less than planning them.

mod timers;

use std::sync::Arc;
use std::time::Duration;

use millrace_model::messaging::memory::Memory;
use millrace_model::messaging::output::{Original, Output};
use millrace_model::rollout::score::Both;
use millrace_model::router::{
    BacktestRequest, Compared, PlanError, PlanRequest, PlanSide, Rejection, Scope,
};
use millrace_model::{Event, Timestamp};

use crate::call::binding::{StateAt, Verdict};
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

/// The subscription under each version, and the planner of the events on which they disagree.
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
    let [own, other] = &backtest.versions;
    let ready = |one| ReadyRoute::in_backtest(shared, &backtest.route, one, &backtest.catalog);
    let (own, other) = (Arc::new(ready(own)?), Arc::new(ready(other)?));
    let request = rehearsal(&backtest);
    let mut planner = Planner::new(shared, routes, &request);
    planner.keeps = false;
    let taken = taken([&own, &other], &backtest.events).await?;
    let mut versions = Versions {
        shared,
        all_routes: routes,
        routes: [&own, &other],
        times: &backtest.accepted_at,
        taken: &taken,
        checks: [&own, &other].map(|it| output_check(&request, it.topic(), &it.subscriptions[0])),
        planner,
        plans_all: backtest.plans_all,
    };
    if let Some(scratch) = &backtest.scratch {
        return versions.run_in_order(scratch, backtest.until).await;
    }
    let mut all = vec![Compared::default(); backtest.events.len()];
    // The events of one call share a clock.
    let either = Vec::from_iter((0..taken.len()).filter(|at| taken[*at] != [false; 2]));
    let simultaneous =
        either.chunk_by(|one, next| backtest.accepted_at[*one] == backtest.accepted_at[*next]);
    for places in simultaneous.flat_map(|all| all.chunks(shared.sandbox.limits.batch_events_max)) {
        let budget = shared.plan_budget();
        let verdicts = versions.run_batch(0, places, &budget).await?;
        let others = versions.run_batch(1, places, &budget).await?;
        for ((at, one), two) in places.iter().zip(verdicts).zip(others) {
            all[*at] = versions.compare(*at, [one, two])?;
        }
        // Lets waiting publishes run.
        tokio::task::yield_now().await;
    }
    Ok(all)
}

impl Versions<'_> {
    /// The verdicts of a stateless version for the simultaneous events at these indexes.
    async fn run_batch(
        &mut self,
        side: usize,
        places: &[usize],
        budget: &PlanBudget<'_>,
    ) -> Result<Vec<Verdict>, PlanError> {
        let (request, taken) = (self.planner.request, self.taken);
        let own = places.iter().filter(|at| taken[**at][side]);
        let events = Vec::from_iter(own.map(|at| &request.events[*at]));
        let verdicts = match &self.routes[side].subscriptions[0].chain {
            Some(chain) if !events.is_empty() => {
                chain.run(&events, self.times[places[0]], budget).await?
            }
            _ => vec![Verdict::of(Ok(Decision::Keep(true))); events.len()],
        };
        let mut verdicts = verdicts.into_iter();
        let next = |at: &usize| taken[*at][side].then(|| verdicts.next()).flatten();
        let all = places.iter().map(next);
        Ok(all.map(|it| it.unwrap_or_else(Verdict::filtered)).collect())
    }

    /// Compares the verdicts of both versions for the event at index `at`.
    fn compare(&mut self, at: usize, [one, two]: [Verdict; 2]) -> Result<Compared, PlanError> {
        let mut compared = costs(&one, &two);
        (compared.is_included, compared.is_excluded) = (one.is_filtered, two.is_filtered);
        let is_stored = is_stored(&one) || is_stored(&two);
        let event = &self.planner.request.events[at];
        for check in &mut self.checks {
            check.accepted_at = self.times[at];
        }
        compared.outputs = outputs(&self.checks[1], event, &two);
        let is_alike = is_alike(&self.checks, event, &one, &two, compared.outputs.as_deref());
        if self.plans_all || !is_alike {
            let plans = [(self.routes[0], one), (self.routes[1], two)];
            let [one, two] =
                plans.map(|(route, verdict)| self.planner.rehearse(route, at, verdict));
            compared.plans = Some(Box::new([one?, two?]));
            compared.are_plans_alike = is_alike;
        }
        compared.is_stored = is_stored && is_alike;
        Ok(compared)
    }

    /// Runs both versions on one event or timer after the other, each on its own state. Stops
    /// before one that cannot be compared now, and fails only if that is the first one.
    async fn run_in_order(
        &mut self,
        scratch: &[Arc<dyn Memory>; 2],
        until: Option<Timestamp>,
    ) -> Result<Vec<Compared>, PlanError> {
        let (mut all, mut written, mut at) = (Vec::new(), 0, 0);
        while written < WRITTEN_BYTES_MAX && all.len() - at < TIMERS_MAX {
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
                Ok(compared) if all.is_empty() || !is_too_large(&compared) => {
                    at += usize::from(compared.fired.is_none());
                    all.push(compared);
                }
                unfinished => {
                    scratch.iter().for_each(|state| state.undo());
                    if all.is_empty() {
                        unfinished?;
                    }
                    break;
                }
            }
            tokio::task::coop::consume_budget().await;
        }
        Ok(all)
    }

    async fn compare_with_state(
        &mut self,
        at: usize,
        scratch: &[Arc<dyn Memory>; 2],
        written: &mut usize,
    ) -> Result<Compared, PlanError> {
        let (request, budget) = (self.planner.request, self.shared.plan_budget());
        let mut verdicts = [(); 2].map(|()| Verdict::filtered());
        let taken = self.taken[at];
        for (side, verdict) in verdicts.iter_mut().enumerate().filter(|it| taken[it.0]) {
            let state = StateAt::new(&scratch[side], self.times[at]);
            let handled = self.handle(side, (&request.events[at], state), &budget, written);
            *verdict = handled.await?;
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
    ) -> Result<Verdict, PlanError> {
        let Some(chain) = &self.routes[side].subscriptions[0].chain else {
            return Ok(Verdict::of(Ok(Decision::Keep(true))));
        };
        let verdict = chain.handle(&[event], state, budget).await?.swap_remove(0);
        let check = &mut self.checks[side];
        check.accepted_at = state.at;
        match &verdict.said {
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
                if let Some(key) = event.subject.as_ref().filter(|_| state.are_timers) {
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
        scope: Scope::Redrive(Arc::clone(&backtest.versions[0])),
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
async fn taken(
    routes: [&Arc<ReadyRoute>; 2],
    events: &[Event],
) -> Result<Vec<[bool; 2]>, PlanError> {
    let [one, other] = routes.map(|it| &it.subscriptions[0].subscription.settings.config.filter);
    let takes = async |route: &Arc<ReadyRoute>, event| {
        let matches = Matcher::default().run(route, event, &mut 0).await?;
        let ready = &route.subscriptions[0];
        Ok::<_, PlanError>(matches.is_ok_and(|it| it.filter_result(0).is_taken_by(ready)))
    };
    let (mut all, is_same) = (Vec::with_capacity(events.len()), one == other);
    for event in events {
        let first = takes(routes[0], event).await?;
        let second = match is_same {
            true => first,
            false => takes(routes[1], event).await?,
        };
        all.push([first, second]);
        tokio::task::coop::consume_budget().await;
    }
    Ok(all)
}

/// Whether a version has only set or cancelled a timer.
fn is_stored(verdict: &Verdict) -> bool {
    matches!(&verdict.said, Ok(Decision::Handled(outputs, writes))
        if outputs.is_empty() && !writes.timers.is_empty())
}

/// The outputs of a version; `None` if it failed.
fn outputs(check: &OutputCheck, event: &Event, verdict: &Verdict) -> Option<Vec<Output>> {
    check.outputs(event, verdict.said.as_ref().ok()?, false)
}

/// Whether two versions do the same with an event, given the outputs of the second one. Two
/// failures count as the same.
fn is_alike(
    [check, other_check]: &[OutputCheck; 2],
    event: &Event,
    one: &Verdict,
    other: &Verdict,
    others: Option<&[Output]>,
) -> bool {
    match (&one.said, &other.said) {
        // A result that was too large to keep is known only after the event is planned again in a
        // smaller batch.
        (Ok(Decision::NoRoom), _) | (_, Ok(Decision::NoRoom)) => false,
        (Ok(one), Ok(other)) if one == other && check.targets == other_check.targets => true,
        _ => match (outputs(check, event, one), others) {
            (Some(one), Some(other)) => Original::new(event).is_same(&one, other),
            (one, other) => one.is_none() && other.is_none(),
        },
    }
}

/// The comparison of an event that both versions ran on, with only their costs filled in.
pub(crate) fn costs(one: &Verdict, other: &Verdict) -> Compared {
    let nanoseconds = |time: Duration| u64::try_from(time.as_nanos()).unwrap_or(u64::MAX);
    Compared {
        is_taken: true,
        fuel: Both {
            from: one.fuel,
            to: other.fuel,
        },
        time_ns: Both {
            from: nanoseconds(one.time),
            to: nanoseconds(other.time),
        },
        ..Compared::default()
    }
}
