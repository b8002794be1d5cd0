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
use millrace_model::router::{Plan, PlanError, PlanRequest, PlanScope, Rejection};

use crate::call::plan_budget::PlanBudget;
use crate::call::shared::Shared;
use crate::output::draft::{Draft, RoutedEvent};
use crate::pipeline::chain::Run;
use crate::plan::matches::{Matcher, Matches};
use crate::plan::one_by_one::OneByOne;
use crate::plan::ready::{CompiledSubscription, Slot};
use crate::plan::ready_route::{ReadyRoute, Routes};
use crate::plan::shares::{Decided, SubscriptionBatch};
use crate::plan::throttle::Throttle;
use crate::plan::yielding::Yielder;

/// Plans all events of a request, topic by topic. Events that are forwarded to another topic are
/// planned there in the next hop.
pub(crate) struct Planner<'p> {
    shared: &'p Arc<Shared>,
    pub(crate) routes: &'p Routes,
    pub(crate) request: &'p PlanRequest,
    /// One draft for each event.
    pub(crate) drafts: Vec<Draft>,
    /// The memory budget of the drafts.
    pub(crate) budget: PlanBudget<'p>,
    /// The events that are forwarded to each topic in the next hop. Ordered, so that equal requests
    /// give equal plans.
    pub(crate) onward: BTreeMap<Name, Vec<RoutedEvent>>,
    /// Whether the topic retains events, and thus the decisions about them.
    pub(crate) retains_events: bool,
    /// Whether a subscription took the current event.
    pub(crate) is_matched: bool,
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
    pub(crate) ready: &'h CompiledSubscription,
    pub(crate) routed: &'h RoutedEvent,
    /// Instructions that the subscription's plugin used for the event.
    pub(crate) fuel: u64,
    /// The last stage that got the event ([`crate::call::binding::PluginResult::stage`]).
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
            retains_events: request.route.topic.settings.config.retention_bytes > 0
                && !request.are_timers,
            is_matched: false,
            pace: Yielder::default(),
            throttle: Throttle::default(),
            matcher: Matcher::default(),
        }
    }

    /// Whether the events go into the counters of topics and subscriptions. They do so once, when
    /// they are first planned.
    pub(crate) fn counts_events(&self) -> bool {
        let is_first = match self.request.scope {
            // A traced plan may be discarded for that of the other side, so it is counted later.
            PlanScope::Topic => !self.request.side.is_traced,
            PlanScope::Follow(_) => true,
            PlanScope::Redrive(_) | PlanScope::Repeat(_) => false,
        };
        is_first && !self.is_repeat()
    }

    /// The trace of an event, if the request asks for one.
    pub(crate) fn trace(&mut self, routed: &RoutedEvent) -> Option<&mut Trace> {
        self.request
            .side
            .is_traced
            .then(|| self.drafts[routed.index].trace())
    }

    /// Whether the events were planned, and counted, before. An isolated router treats all so.
    pub(crate) fn is_repeat(&self) -> bool {
        matches!(self.request.scope, PlanScope::Repeat(_))
            || self.request.is_repeat
            || self.routes.is_isolated()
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
            // Only a parked timer keeps the numbers of its origin versions.
            for (routed, event) in published.iter_mut().zip(self.request.events.iter()) {
                routed.edited = timer::unnumbered(event).map(Arc::new);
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

        if self.routes.is_isolated() {
            return Ok(self.drafts.into_iter().map(Draft::into_rehearsal).collect());
        }
        Ok(self.drafts.into_iter().map(Draft::finish).collect())
    }

    /// Whether each decision is explained, apart from those of filters.
    pub(crate) fn explains_decisions(&self) -> bool {
        self.request.explain || self.routes.is_isolated()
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

    async fn plan_first_topic(&mut self, routed_events: Vec<RoutedEvent>) -> Result<(), PlanError> {
        let request = self.request;
        let shared = self.shared;
        let catalog = &request.catalog;
        let route = self.routes.get(shared, &request.route, catalog).await?;
        let route = route.on_side(request.side);

        match &request.scope {
            PlanScope::Topic => self.plan_topic(&route, &routed_events).await,
            PlanScope::Redrive(subscription) | PlanScope::Repeat(subscription) => {
                let route = route.with_only(shared, subscription, catalog)?;
                self.plan_topic(&Arc::new(route), &routed_events).await
            }
            PlanScope::Follow(subscription) => {
                let route = route.with_only_asynchronous(shared, subscription, catalog)?;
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
        let matches = self.run_filters(route, routed_events).await?;

        let budget = self.shared.plan_budget();
        let mut verdicts = Verdicts::new();
        if route.plugin_users > 0 {
            // Boxed: events that meet no plugin pay nothing for it.
            verdicts = Box::pin(self.run_plugins(route, routed_events, &matches, &budget)).await?;
        }

        // Counted only now, since events whose plugins could not run are sent again.
        if self.counts_events() {
            let arrived = routed_events.len() as u64;
            route.seen.fetch_add(arrived, Ordering::Relaxed);
            if route.topic_id() != self.request.route.topic.id {
                route.arrivals.count_forwarded(arrived);
            }
        }

        let mut unmatched = 0;
        for (place, (routed, matches)) in routed_events.iter().zip(&matches).enumerate() {
            self.is_matched = false;
            let mut from = 0;
            while let Some(index) = self.next_subscription(route, matches, from) {
                from = index + 1;
                self.pace.step().await;
                if self.drafts[routed.index].is_over() {
                    break;
                }

                let filter_result = matches.filter_result(index);
                let here = EventAtSubscription {
                    route,
                    ready: &route.subscriptions[index],
                    routed,
                    fuel: 0,
                    stage: 0,
                    slot: Slot::Present,
                };
                if !here.ready.runs_plugin() {
                    self.forward(here, &filter_result)?;
                    continue;
                }

                let results = verdicts.get_mut(&index);
                match results.and_then(|results| verdict_at(results, place)) {
                    Some(Decided { slot, verdict, .. }) => {
                        self.apply_verdict(EventAtSubscription { slot, ..here }, verdict)?;
                    }
                    None => self.filtered(here, &filter_result)?,
                }
            }

            let is_unmatched = self.leave_topic(route, routed);
            if is_unmatched {
                unmatched += 1;
            }
        }

        if self.counts_events() {
            route.arrivals.count_unmatched(unmatched);
        }
        Ok(())
    }

    /// The index of the next subscription to visit, at or after `from`. An explanation names every
    /// subscription; otherwise only those that match are visited.
    fn next_subscription(
        &self,
        route: &ReadyRoute,
        matches: &Matches,
        from: usize,
    ) -> Option<usize> {
        if self.request.explain {
            (from < route.subscriptions.len()).then_some(from)
        } else {
            matches.next(from)
        }
    }

    /// Ends the current event's visit to a topic. Returns whether no subscription took it.
    fn leave_topic(&mut self, route: &ReadyRoute, routed: &RoutedEvent) -> bool {
        // An asynchronous subscription may still take the event later.
        let is_over = self.drafts[routed.index].is_over();
        let is_unmatched = !self.is_matched && !is_over && route.asynchronous.is_empty();

        if let Some(trace) = self.trace(routed) {
            let id = route.topic_id();
            trace.topics.push(TracedTopic { id, is_unmatched });
        }
        is_unmatched
    }

    /// Runs the filters of a topic on each event. An event that exceeds a limit is refused, and
    /// matches nothing.
    async fn run_filters(
        &mut self,
        route: &Arc<ReadyRoute>,
        routed_events: &[RoutedEvent],
    ) -> Result<Vec<Matches>, PlanError> {
        let mut matches_by_event = Vec::with_capacity(routed_events.len());
        let are_timers = self.are_timers(route);
        for routed in routed_events {
            let draft = &mut self.drafts[routed.index];
            draft.arrives_at(route.since());

            let mut matches = Matches::default();
            if are_timers {
                // A timer belongs to its subscription, so no filter applies.
                matches = Matches::only();
            } else if draft.reserve_decisions(&self.budget, route.subscriptions.len()) {
                let event = routed.event(&self.request.events);
                let filtering = self.matcher.run(route, event, &mut draft.filter_steps);
                match filtering.await? {
                    Ok(event_matches) => matches = event_matches,
                    Err(rejection) => draft.abort(&self.budget, rejection),
                }
            }
            matches_by_event.push(matches);
        }
        Ok(matches_by_event)
    }

    /// Runs the plugins of all subscriptions concurrently. Their results are charged to `budget`.
    async fn run_plugins(
        &mut self,
        route: &ReadyRoute,
        routed_events: &[RoutedEvent],
        matches: &[Matches],
        budget: &PlanBudget<'_>,
    ) -> Result<Verdicts, PlanError> {
        let taken = self
            .taken_by_plugins(route, routed_events, matches, budget)
            .await?;

        // A subscription that is over its fuel rate makes the request wait.
        let request = self.request;
        let wait_max = self.shared.sandbox.limits.binding_wait_max;
        for index in taken.keys() {
            let ready = &route.subscriptions[*index];
            self.throttle.pass(ready, &request.scope, wait_max).await?;
        }

        let events = Vec::from_iter(
            routed_events
                .iter()
                .map(|routed| routed.event(&request.events)),
        );
        let is_scored = !self.is_repeat();
        let run = Run {
            accepted_at: request.accepted_at,
            memory: request.memory.as_ref(),
            audits: !self.routes.is_isolated(),
            are_timers: self.are_timers(route),
        };

        let runs = taken.into_iter().map(async |(index, places)| {
            let shares = SubscriptionBatch {
                request,
                topic: route.topic(),
                ready: &route.subscriptions[index],
                events: &events,
                run,
                is_scored,
                budget,
            };
            let decided = match OneByOne::of(&shares) {
                // Boxed: a stateless subscription pays nothing for it.
                Some(one_by_one) => Box::pin(one_by_one.decide(places)).await?,
                None => shares.decide(places).await?,
            };
            Ok::<_, PlanError>((index, decided.into_iter().peekable()))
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
            while let Some(index) = matches.next(from) {
                from = index + 1;
                self.pace.step().await;
                let ready = &route.subscriptions[index];

                if !ready.runs_plugin() || !matches.filter_result(index).is_taken_by(ready) {
                    continue;
                }

                if !budget.take(TAKEN_BYTES)? {
                    draft.abort(&self.budget, Rejection::PlansTooLarge);
                    break;
                }
                taken.entry(index).or_default().push(place);
            }
        }
        Ok(taken)
    }
}

/// The verdict for the event at `place`; `None` if the filter did not take it.
fn verdict_at(results: &mut Peekable<vec::IntoIter<Decided>>, place: usize) -> Option<Decided> {
    // Skips the verdicts of events that have exceeded a limit meanwhile.
    while results.next_if(|decided| decided.place < place).is_some() {}
    results.next_if(|decided| decided.place == place)
}
