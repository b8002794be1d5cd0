//! [`Planner`]: builds the plans of one request.

use std::collections::BTreeMap;
use std::iter::Peekable;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::vec;

use futures::future::try_join_all;
use millrace_model::Name;
use millrace_model::event::Event;
use millrace_model::limit::TOPIC_HOPS_MAX;
use millrace_model::messaging::output::{self, UNTOUCHED};
use millrace_model::messaging::timer;
use millrace_model::rollout::change::{Trace, TracedTopic};
use millrace_model::router::{Plan, PlanError, PlanRequest, Rejection, Scope};

use crate::call::binding::Verdict;
use crate::call::plan_budget::PlanBudget;
use crate::call::shared::Shared;
use crate::output::draft::{Draft, RoutedEvent};
use crate::pipeline::chain::Run;
use crate::plan::matches::{Matcher, Matches};
use crate::plan::one_by_one::OneByOne;
use crate::plan::ready::{Ready, Slot};
use crate::plan::ready_route::{ReadyRoute, Routes};
use crate::plan::shares::{Decided, Shares};
use crate::plan::throttle::Throttle;
use crate::plan::yielding::Yielder;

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
    /// The version that handles the event.
    pub(crate) slot: Slot,
}

/// The verdicts of the plugins at one topic, by index of the subscription, in the order of the
/// events.
type Verdicts = BTreeMap<usize, Peekable<vec::IntoIter<Decided>>>;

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
        let is_first = match self.request.scope {
            // Its plan may give way to that of the other side.
            Scope::Topic => !self.request.side.is_traced,
            Scope::Follow(_) => true,
            Scope::Redrive(_) | Scope::Repeat(_) => false,
        };
        is_first && !self.request.is_repeat
    }

    /// The trace of an event, if the request asks for one.
    pub(crate) fn trace(&mut self, routed: &RoutedEvent) -> Option<&mut Trace> {
        self.request
            .side
            .is_traced
            .then(|| self.drafts[routed.index].trace())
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
        let mut published = Vec::from_iter(published);
        if self.request.are_timers {
            // Only a parked timer keeps the numbers of its setters.
            for (routed, event) in published.iter_mut().zip(self.request.events.iter()) {
                routed.changed = timer::unnumbered(event).map(Arc::new);
            }
        }
        self.plan_first_topic(published).await?;
        for hop in 1.. {
            let onward = std::mem::take(&mut self.onward);
            if onward.is_empty() {
                break;
            }
            for (topic, mut routed_events) in onward {
                self.hash_unedited(&mut routed_events);
                self.plan_next_topic(hop, &topic, &routed_events).await?;
            }
        }
        if self.routes.is_isolated {
            return Ok(self.drafts.into_iter().map(Draft::into_rehearsal).collect());
        }
        Ok(self.drafts.into_iter().map(Draft::finish).collect())
    }

    /// Whether each decision is explained, apart from those of filters.
    pub(crate) fn explains_decisions(&self) -> bool {
        self.request.explain || self.routes.is_isolated
    }

    /// Hashes the unedited events that arrive at a topic beside edited forms. Records from before
    /// format 6 lack the edits of earlier topics, so there a missing hash means "unknown".
    fn hash_unedited(&self, routed_events: &mut [RoutedEvent]) {
        if !self.hashes().content {
            return;
        }
        for routed in routed_events {
            if routed.content == UNTOUCHED && self.drafts[routed.index].has_edits() {
                routed.content = output::content(routed.event(&self.request.events));
            }
        }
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
            slot: Slot::Present,
        };
        self.follow(here, verdict)?;
        self.onward.clear();
        Ok(std::mem::take(&mut self.drafts[index]).into_rehearsal())
    }

    async fn plan_first_topic(&mut self, routed_events: Vec<RoutedEvent>) -> Result<(), PlanError> {
        let request = self.request;
        let (shared, catalog) = (self.shared, &request.catalog);
        let route = self.routes.get(shared, &request.route, catalog).await?;
        let route = route.on_side(request.side);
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
        let side = self.request.side;
        let route = self.request.catalog.topics.get(topic);
        let Some(route) = route.filter(|route| route.topic.exists(side.other_side_of)) else {
            return Err(PlanError::Unavailable(format!(
                "the topic {topic} is not in the catalog"
            )));
        };
        let route = self
            .routes
            .get(self.shared, route, &self.request.catalog)
            .await?;
        self.plan_topic(&route.on_side(side), routed_events).await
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
        if route.plugin_users > 0 {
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
                    (from < route.subscriptions.len()).then_some(from)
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
                    slot: Slot::Present,
                };
                if !here.ready.runs_plugin() {
                    self.forward(here, &filter_result)?;
                    continue;
                }
                let results = verdicts.get_mut(&at);
                match results.and_then(|results| verdict_at(results, place)) {
                    Some(Decided { slot, verdict, .. }) => {
                        self.follow(EventAtSubscription { slot, ..here }, verdict)?;
                    }
                    None => self.filtered(here, &filter_result)?,
                }
            }
            unmatched += u64::from(self.leave_topic(route, routed));
        }
        if self.counts() {
            route.arrivals.unmatched(unmatched);
        }
        Ok(())
    }

    /// Ends the current event's visit to a topic. Returns whether no subscription took it.
    fn leave_topic(&mut self, route: &ReadyRoute, routed: &RoutedEvent) -> bool {
        let is_over = self.drafts[routed.index].is_over();
        let is_unmatched = !self.is_taken && !is_over && route.followers.is_empty();
        if let Some(trace) = self.trace(routed) {
            let id = route.topic_id();
            trace.topics.push(TracedTopic { id, is_unmatched });
        }
        is_unmatched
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
        let events = Vec::from_iter(routed_events.iter().map(|it| it.event(&request.events)));
        let is_scored = !self.is_repeat();
        let run = Run {
            accepted_at: request.accepted_at,
            memory: request.memory.as_ref(),
            audits: !self.routes.is_isolated,
            are_timers: self.are_timers(route),
        };
        let runs = taken.into_iter().map(async |(at, places)| {
            let shares = Shares {
                request,
                topic: route.topic(),
                ready: &route.subscriptions[at],
                events: &events,
                run,
                is_scored,
                budget,
            };
            let decided = match OneByOne::of(&shares) {
                // Boxed: a stateless subscription pays nothing for it.
                Some(it) => Box::pin(it.decide(places)).await?,
                None => shares.decide(places).await?,
            };
            Ok::<_, PlanError>((at, decided.into_iter().peekable()))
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

/// The verdict for the event at `place`; `None` if the filter did not take it.
fn verdict_at(results: &mut Peekable<vec::IntoIter<Decided>>, place: usize) -> Option<Decided> {
    // Skips the verdicts of events that have exceeded a limit meanwhile.
    while results.next_if(|it| it.place < place).is_some() {}
    results.next_if(|it| it.place == place)
}
