//! [`Planner`]: builds the plans of one request.

use std::collections::BTreeMap;
use std::iter::Peekable;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::vec;

use crate::call::binding::Verdict;
use crate::call::plan_budget::PlanBudget;
use crate::call::shared::Shared;
use crate::output::check::OutputCheck;
use crate::output::draft::{Draft, RoutedEvent};
use crate::pipeline::chain::{Chain, Run};
use crate::pipeline::comparison::Check;
use crate::plan::matches::{Matcher, Matches};
use crate::plan::ready_route::{Ready, ReadyRoute, Routes};
use crate::plan::side_by_side::SideBySide;
use crate::plan::throttle::Throttle;
use crate::plan::yielding::Yielder;
use futures::future::{try_join, try_join_all};
use millrace_model::Name;
use millrace_model::event::Event;
use millrace_model::limit::TOPIC_HOPS_MAX;
use millrace_model::observe::trace::SPANS;
use millrace_model::router::{Plan, PlanError, PlanRequest, Rejection, Scope};
use tracing::field::Empty;
use tracing::{Instrument as _, Span, info_span};

/// Plans all events of a request, topic by topic. Events that are forwarded to another topic are
/// planned there in the next hop.
pub(crate) struct Planner<'p> {
    shared: &'p Arc<Shared>,
    routes: &'p Routes,
    pub(crate) request: &'p PlanRequest,
    /// One draft for each event.
    pub(crate) drafts: Vec<Draft>,
    /// The memory budget of the drafts.
    pub(crate) budget: PlanBudget<'p>,
    /// The events that are forwarded to each topic in the next hop. Ordered, so that equal requests
    /// give equal plans.
    pub(crate) onward: BTreeMap<Name, Vec<RoutedEvent>>,
    /// Whether the topic retains events, and thus the decisions about them.
    pub(crate) keeps: bool,
    /// Whether a subscription took the current event.
    pub(crate) is_taken: bool,
    pace: Yielder,
    throttle: Throttle,
    matcher: Matcher,
}

/// Bytes needed for each event that is passed to a plugin: its index, and a pointer to it.
const TAKEN_BYTES: usize = size_of::<usize>() + size_of::<&Event>();

/// An event at a subscription.
#[derive(Clone, Copy)]
pub(crate) struct EventAtSubscription<'h> {
    pub(crate) route: &'h ReadyRoute,
    pub(crate) ready: &'h Ready,
    pub(crate) routed: &'h RoutedEvent,
    /// Instructions that the subscription's plugin used for the event.
    pub(crate) fuel: u64,
    /// The last stage that got the event ([`Verdict::stage`]).
    pub(crate) stage: usize,
}

/// The verdicts of the plugins at one topic, by index of the subscription. Each has the index of
/// its event, in ascending order.
type Verdicts = BTreeMap<usize, Peekable<vec::IntoIter<(usize, Verdict)>>>;

impl<'p> Planner<'p> {
    pub(crate) fn new(
        shared: &'p Arc<Shared>,
        routes: &'p Routes,
        request: &'p PlanRequest,
    ) -> Self {
        let drafts = std::iter::repeat_with(Draft::default)
            .take(request.events.len())
            .collect();
        Self {
            shared,
            routes,
            request,
            drafts,
            budget: shared.plan_budget(),
            onward: BTreeMap::new(),
            keeps: request.route.topic.settings.config.retention_bytes > 0 && !request.are_timers,
            is_taken: false,
            pace: Yielder::default(),
            throttle: Throttle::default(),
            matcher: Matcher::default(),
        }
    }

    /// Whether the events are planned for the first time, rather than repeated or redriven.
    pub(crate) fn counts(&self) -> bool {
        matches!(self.request.scope, Scope::Topic | Scope::Follow(_)) && !self.request.is_repeat
    }

    /// Whether the events were planned, and counted, before.
    pub(crate) fn is_repeat(&self) -> bool {
        matches!(self.request.scope, Scope::Repeat(_)) || self.request.is_repeat
    }

    /// Whether the events at `route` are timers. At a later topic they are ordinary events.
    pub(crate) fn are_timers(&self, route: &ReadyRoute) -> bool {
        self.request.are_timers && *route.topic() == self.request.route.topic.name
    }

    /// Plans all events.
    ///
    /// # Errors
    /// [`PlanError`] when one of them cannot be planned now.
    pub(crate) async fn plan(mut self) -> Result<Vec<Plan>, PlanError> {
        let published = (0..self.request.events.len()).map(RoutedEvent::published);
        self.plan_first_topic(published.collect()).await?;
        for hop in 1.. {
            let onward = std::mem::take(&mut self.onward);
            if onward.is_empty() {
                break;
            }
            for (topic, routed_events) in onward {
                self.plan_next_topic(hop, &topic, &routed_events).await?;
            }
        }
        Ok(self.drafts.into_iter().map(Draft::finish).collect())
    }

    /// Plans an event for the only subscription of `route`, given this verdict. An event that is
    /// forwarded to a topic is planned no further.
    ///
    /// # Errors
    /// As [`Planner::plan`].
    pub(crate) fn rehearse(
        &mut self,
        route: &ReadyRoute,
        index: usize,
        verdict: Verdict,
    ) -> Result<Plan, PlanError> {
        let here = EventAtSubscription {
            route,
            ready: &route.subscriptions[0],
            routed: &RoutedEvent::published(index),
            fuel: 0,
            stage: 0,
        };
        self.follow(here, verdict)?;
        self.onward.clear();
        Ok(std::mem::take(&mut self.drafts[index]).into_rehearsal())
    }

    async fn plan_first_topic(&mut self, routed_events: Vec<RoutedEvent>) -> Result<(), PlanError> {
        let request = self.request;
        let (shared, catalog) = (self.shared, &request.catalog);
        let route = self.routes.get(shared, &request.route, catalog).await?;
        match &request.scope {
            Scope::Topic => self.plan_topic(&route, &routed_events).await,
            Scope::Redrive(only) | Scope::Repeat(only) => {
                let route = route.with_only(shared, only, catalog)?;
                self.plan_topic(&Arc::new(route), &routed_events).await
            }
            Scope::Follow(only) => {
                let route = route.with_follower(shared, only, catalog)?;
                self.plan_topic(&Arc::new(route), &routed_events).await
            }
        }
    }

    async fn plan_next_topic(
        &mut self,
        hop: usize,
        topic: &Name,
        routed_events: &[RoutedEvent],
    ) -> Result<(), PlanError> {
        if hop > TOPIC_HOPS_MAX {
            // The catalog refuses longer chains and cycles, so the topics changed in between: plan
            // again.
            return Err(PlanError::Unavailable(format!(
                "a chain of topics is longer than {TOPIC_HOPS_MAX}"
            )));
        }
        let Some(route) = self.request.catalog.topics.get(topic) else {
            return Err(PlanError::Unavailable(format!(
                "the topic {topic} is not in the catalog"
            )));
        };
        let route = self
            .routes
            .get(self.shared, route, &self.request.catalog)
            .await?;
        self.plan_topic(&route, routed_events).await
    }

    /// Plans all events at one topic: runs the filters, then the plugins concurrently, and then
    /// applies the decisions in order.
    async fn plan_topic(
        &mut self,
        route: &Arc<ReadyRoute>,
        routed_events: &[RoutedEvent],
    ) -> Result<(), PlanError> {
        let matches = self.filter(route, routed_events).await?;
        let budget = self.shared.plan_budget();
        let mut verdicts = Verdicts::new();
        if route.has_plugins {
            // Boxed: events that meet no plugin pay nothing for it.
            verdicts = Box::pin(self.run_all(route, routed_events, &matches, &budget)).await?;
        }
        // Counted only now, since events whose plugins could not run are sent again.
        if self.counts() {
            let arrived = routed_events.len() as u64;
            route.seen.fetch_add(arrived, Ordering::Relaxed);
        }
        let mut unmatched = 0;
        let explain = self.request.explain;
        for (place, (routed, matches)) in routed_events.iter().zip(&matches).enumerate() {
            self.is_taken = false;
            // An explanation names every subscription.
            let next = |from: usize| {
                if explain {
                    route.all.get(from).copied()
                } else {
                    matches.next(from)
                }
            };
            let mut from = 0;
            while let Some(at) = next(from) {
                from = at + 1;
                self.pace.step().await;
                if self.drafts[routed.index].is_over() {
                    break;
                }
                let filter_result = matches.filter_result(at);
                let here = EventAtSubscription {
                    route,
                    ready: &route.subscriptions[at],
                    routed,
                    fuel: 0,
                    stage: 0,
                };
                if !here.ready.runs_plugin() {
                    self.forward(here, &filter_result)?;
                    continue;
                }
                let results = verdicts.get_mut(&at);
                match results.and_then(|results| verdict_at(results, place)) {
                    Some(verdict) => self.follow(here, verdict)?,
                    None => self.filtered(here, &filter_result)?,
                }
            }
            let is_over = self.drafts[routed.index].is_over();
            let is_left = !self.is_taken && !is_over && route.followers.is_empty();
            unmatched += u64::from(is_left);
        }
        if self.counts() {
            route.arrivals.unmatched(unmatched);
        }
        Ok(())
    }

    /// Runs the filters of a topic on each event. An event that exceeds a limit is refused, and
    /// matches nothing.
    async fn filter(
        &mut self,
        route: &Arc<ReadyRoute>,
        routed_events: &[RoutedEvent],
    ) -> Result<Vec<Matches>, PlanError> {
        let mut all = Vec::with_capacity(routed_events.len());
        let are_timers = self.are_timers(route);
        for routed in routed_events {
            let draft = &mut self.drafts[routed.index];
            draft.arrives_at(route.since());
            let mut matches = Matches::default();
            if are_timers {
                matches = Matches::only();
            } else if draft.is_decided(&self.budget, route.subscriptions.len()) {
                let event = routed.event(&self.request.events);
                match self
                    .matcher
                    .run(route, event, &mut draft.filter_steps)
                    .await?
                {
                    Ok(found) => matches = found,
                    Err(rejection) => draft.end(&self.budget, rejection),
                }
            }
            all.push(matches);
        }
        Ok(all)
    }

    /// Runs the plugins of all subscriptions concurrently. Their results are charged to `budget`.
    async fn run_all(
        &mut self,
        route: &ReadyRoute,
        routed_events: &[RoutedEvent],
        matches: &[Matches],
        budget: &PlanBudget<'_>,
    ) -> Result<Verdicts, PlanError> {
        let taken = self
            .taken_by_plugins(route, routed_events, matches, budget)
            .await?;
        let request = self.request;
        let wait_max = self.shared.sandbox.limits.binding_wait_max;
        for at in taken.keys() {
            let ready = &route.subscriptions[*at];
            self.throttle.pass(ready, &request.scope, wait_max).await?;
        }
        let event = |place: &usize| routed_events[*place].event(&request.events);
        let is_scored = !self.is_repeat();
        let how = Run {
            accepted_at: request.accepted_at,
            memory: request.memory.as_ref(),
            audits: true,
            are_timers: self.are_timers(route),
        };
        let runs = taken.into_iter().map(async |(at, places)| {
            let ready = &route.subscriptions[at];
            let check = || is_scored.then(|| output_check(request, route, ready));
            if let Some(both) = SideBySide::of(ready, how, check) {
                let events: Vec<&Event> = places.iter().map(event).collect();
                let verdicts = decide_both(&both, &events, budget).await?;
                let results: Vec<_> = places.into_iter().zip(verdicts).collect();
                return Ok((at, results.into_iter().peekable()));
            }
            let (canary, own) = match &ready.canary {
                None => (Vec::new(), places),
                Some(_) => places
                    .into_iter()
                    .partition(|place| ready.is_for_canary(event(place))),
            };
            let run = async |chain: &Option<Arc<Chain>>, places: Vec<usize>, is_shadowed| {
                if places.is_empty() {
                    return Ok(Vec::new());
                }
                let chain = chain.as_ref().expect("only who has a plugin is asked");
                let events: Vec<&Event> = places.iter().map(event).collect();
                let verdicts = decide(chain, &events, how, budget).await?;
                let comparison = ready.comparison.as_ref();
                if let Some(it) = comparison.filter(|it| it.is_shadow() == is_shadowed)
                    && let Some(check) = check()
                {
                    match how.are_timers {
                        true => it.count_unmatched_timers(&events, &verdicts, &check),
                        false => it.add(chain, &events, &verdicts, Check::Subscription(check)),
                    }
                }
                Ok::<Vec<_>, PlanError>(places.into_iter().zip(verdicts).collect())
            };
            let present = run(&ready.chain, own, true);
            let (mut results, others) =
                try_join(present, run(&ready.canary, canary, false)).await?;
            if !others.is_empty() {
                results.extend(others);
                results.sort_by_key(|(place, _)| *place);
            }
            Ok::<_, PlanError>((at, results.into_iter().peekable()))
        });
        Ok(try_join_all(runs).await?.into_iter().collect())
    }

    /// The positions of the events that each subscription with a plugin takes. Subscriptions that
    /// take none are left out.
    async fn taken_by_plugins(
        &mut self,
        route: &ReadyRoute,
        routed_events: &[RoutedEvent],
        matches: &[Matches],
        budget: &PlanBudget<'_>,
    ) -> Result<BTreeMap<usize, Vec<usize>>, PlanError> {
        let mut taken = BTreeMap::<_, Vec<usize>>::new();
        for (place, (routed, matches)) in routed_events.iter().zip(matches).enumerate() {
            self.pace.step().await;
            let draft = &mut self.drafts[routed.index];
            if draft.is_over() {
                continue;
            }
            let mut from = 0;
            while let Some(at) = matches.next(from) {
                from = at + 1;
                self.pace.step().await;
                let ready = &route.subscriptions[at];
                if !ready.runs_plugin() || !matches.filter_result(at).is_taken_by(ready) {
                    continue;
                }
                if !budget.take(TAKEN_BYTES)? {
                    draft.end(&self.budget, Rejection::PlansTooLarge);
                    break;
                }
                taken.entry(at).or_default().push(place);
            }
        }
        Ok(taken)
    }
}

/// Runs a version in a span of its own, and repeats the run now and then in the background as an
/// audit, unless the plugin is stateful.
pub(crate) async fn decide(
    chain: &Chain,
    events: &[&Event],
    run: Run<'_>,
    budget: &PlanBudget<'_>,
) -> Result<Vec<Verdict>, PlanError> {
    let span = begin(chain, events.len());
    let run = chain.decide(events, run, budget);
    let verdicts = run.instrument(span.clone()).await?;
    end(&span, &verdicts);
    Ok(verdicts)
}

/// The check that scores the decisions of a subscription's plugins.
pub(crate) fn output_check(
    request: &PlanRequest,
    route: &ReadyRoute,
    ready: &Ready,
) -> OutputCheck {
    OutputCheck {
        catalog: Arc::clone(&request.catalog),
        topic: route.topic().clone(),
        subscription: Arc::clone(&ready.subscription),
        targets: ready.targets.clone(),
        accepted_at: request.accepted_at,
    }
}

/// Runs both versions of a stateful trial in one span.
async fn decide_both(
    both: &SideBySide<'_>,
    events: &[&Event],
    budget: &PlanBudget<'_>,
) -> Result<Vec<Verdict>, PlanError> {
    let span = begin(both.present, events.len());
    let run = both.handle(events, budget);
    let verdicts = run.instrument(span.clone()).await?;
    end(&span, &verdicts);
    Ok(verdicts)
}

/// The span of a plugin that runs: see [`SPANS`].
fn begin(chain: &Chain, events: usize) -> Span {
    info_span!(
        target: SPANS,
        "run",
        "otel.name" = format!("run {}", chain.label),
        "messaging.batch.message_count" = events,
        "millrace.plugin.fuel" = Empty,
        "error.type" = Empty,
    )
}

/// Records the fuel and the code of the first failure in the span.
fn end(span: &Span, verdicts: &[Verdict]) {
    if span.is_disabled() {
        return;
    }
    let fuel: u64 = verdicts.iter().map(|verdict| verdict.fuel).sum();
    span.record("millrace.plugin.fuel", fuel);
    let mut failures = verdicts.iter().filter_map(|it| it.said.as_ref().err());
    if let Some(failure) = failures.next() {
        span.record("error.type", &*failure.code);
    }
}

/// The verdict for the event at `place`; `None` if the filter did not take it.
fn verdict_at(
    results: &mut Peekable<vec::IntoIter<(usize, Verdict)>>,
    place: usize,
) -> Option<Verdict> {
    // Skips the verdicts of events that have exceeded a limit meanwhile.
    while results.next_if(|(at, _)| *at < place).is_some() {}
    results
        .next_if(|(at, _)| *at == place)
        .map(|(_, verdict)| verdict)
}
