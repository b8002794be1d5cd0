//! Publishes events to a topic: check, plan, commit.
//!
//! `commit` drives these steps. `admit` applies the topic's checks, `retry` decides whether a
//! failed attempt is planned again, and `results` builds the response, from which `redact` removes
//! names. `repeat` finds the results of an earlier request with the same idempotency key.
//!
//! While a change is on trial, `trial` draws each event's side. `comparison` runs the other side in
//! the background, and `scoring` records the `outcome` of both for the guard.

mod admit;
mod commit;
mod comparison;
mod mask;
mod outcome;
mod redact;
mod repeat;
mod retry;
mod rules;

mod results;
mod scoring;
mod size;
mod trial;

use std::collections::BTreeSet;
use std::sync::Arc;

use bytes::Bytes;
use millrace_model::catalog::{Topic, TopicRoute};
use millrace_model::log::command::Delivery;
use millrace_model::log::outcome::Accepted;
use millrace_model::router::{Explained, PlanScope, PlanSide};
use millrace_model::{
    Catalog, DeduplicationKey, Event, GroupId, KeyScope, Plan, PlanRequest, QueueId, Refusal,
    Router, limit,
};

use super::ordered::{self, keep_order};
use super::retries::may_hide_repeat;
use super::transfer::Origin;
use crate::auth::access::{Action, Resource};
use crate::context::commit::GroupResult;
use crate::limits::rates::Limited;
use crate::messaging::event::CheckedEvent;
use crate::{Incoming, Messaging, Options, Permit, Principal, Refused, ServiceError};

pub(crate) use commit::{EventHeader, late_delivery_error, to_routed};
pub(crate) use comparison::Comparisons;
pub(crate) use outcome::EventOutcome;
pub(crate) use repeat::EarlyLookups;
pub(crate) use results::{PendingResult, deduplication, pending, refused, results};
pub(crate) use scoring::{MemberScorer, count_path};
pub(crate) use trial::{Pass, Trial};

/// The result of one event.
#[derive(Debug)]
pub struct EventResult {
    /// The event's sequence in the topic or queue, or the reason for its refusal.
    pub result: Result<Accepted, ServiceError>,
    /// The decision of each subscription, if the request asked for an explanation.
    pub explained: Vec<Explained>,
    /// The number of subscriptions that parked the event.
    pub parked: usize,
}

impl EventResult {
    /// Converts the outcome that the state machine gave for an event.
    pub(crate) fn of(result: Result<Accepted, Refusal>) -> Self {
        Self {
            result: result.map_err(ServiceError::from),
            explained: Vec::new(),
            parked: 0,
        }
    }
}

/// The results of the events of a request, in order.
#[derive(Debug)]
pub struct Published {
    request: Request,
    results: Vec<EventResult>,
}

impl Published {
    /// Joins the results with the events of `request`.
    pub(crate) fn new(request: Request, results: Vec<EventResult>) -> Result<Self, ServiceError> {
        if results.len() != request.slots.len() {
            return Err(ServiceError::bug(
                "the number of results differs from the number of events",
            ));
        }
        Ok(Self { request, results })
    }

    /// Marks the events that an ordered request did not attempt.
    pub(crate) fn for_client(mut self, options: Options) -> Self {
        if options.is_ordered {
            ordered::mark_unattempted(&mut self.results);
        }
        self
    }

    /// Returns the id of each event, if it has one, with its result.
    pub fn events(&self) -> impl Iterator<Item = (Option<&str>, &EventResult)> {
        let ids = self.request.slots.iter().map(|slot| match slot {
            Slot::Passed(index) => Some(self.request.passed.events[*index].id.as_str()),
            Slot::Refused(refused) => refused.id.as_deref(),
        });
        ids.zip(&self.results)
    }

    /// Returns the errors of the refused events.
    pub fn errors(&self) -> impl Iterator<Item = &ServiceError> {
        self.results
            .iter()
            .filter_map(|event| event.result.as_ref().err())
    }
}

/// The status of an event after the checks.
#[derive(Debug)]
pub(crate) enum Slot {
    /// The event passed the checks. The number is its index in `CheckedEvents`.
    Passed(usize),
    Refused(Refused),
}

/// The events of a request that passed the checks so far.
#[derive(Debug)]
pub(crate) struct CheckedEvents {
    pub(crate) events: Arc<[Event]>,
    /// The stored form of each event.
    pub(crate) stored: Vec<Bytes>,
    /// The published size of each event, in bytes.
    pub(crate) bytes: Arc<[usize]>,
}

/// The events of a request, in order.
#[derive(Debug)]
pub(crate) struct Request {
    pub(crate) slots: Vec<Slot>,
    pub(crate) passed: CheckedEvents,
}

impl Request {
    /// Builds the request of a retry whose results are already recorded, so only the ids matter.
    fn from_ids(ids: Vec<Option<String>>) -> Self {
        let error = ServiceError::Bug;
        let unchecked = |id| {
            Err(Refused {
                id,
                error: error.clone(),
            })
        };
        Self::from_checked(ids.into_iter().map(unchecked).collect())
    }

    /// Returns the events that passed the checks, as they were before.
    fn incoming(&self) -> Vec<Incoming> {
        let events = self.passed.events.iter().zip(self.passed.bytes.iter());
        events
            .map(|(event, bytes)| Incoming::with_size(event.clone(), *bytes))
            .collect()
    }

    /// Puts a result for each event that passed the checks between the refused events.
    fn merge<T>(
        &self,
        mut results: impl Iterator<Item = Result<T, Refused>>,
    ) -> Vec<Result<T, Refused>> {
        let result_of = |slot: &Slot| match slot {
            Slot::Refused(refused) => Err(refused.clone()),
            Slot::Passed(_) => results.next().expect("each checked event has a result"),
        };
        self.slots.iter().map(result_of).collect()
    }

    /// Separates the events that passed the checks from the refused ones, and keeps their order.
    pub(crate) fn from_checked(events: Vec<Result<CheckedEvent, Refused>>) -> Self {
        let mut passed = Vec::with_capacity(events.len());
        let mut stored = Vec::with_capacity(events.len());
        let mut bytes = Vec::with_capacity(events.len());

        let slot = |event: Result<CheckedEvent, Refused>| match event {
            Err(refused) => Slot::Refused(refused),
            Ok(checked) => {
                passed.push(checked.event);
                stored.push(checked.stored);
                bytes.push(checked.bytes);
                Slot::Passed(stored.len() - 1)
            }
        };
        let slots = events.into_iter().map(slot).collect();

        let passed = CheckedEvents {
            events: passed.into(),
            stored,
            bytes: bytes.into(),
        };
        Self { slots, passed }
    }
}

impl Messaging<'_> {
    /// Looks up a topic for [`Self::publish`]. Call it before the events are read, so that
    /// an unknown topic costs nothing.
    ///
    /// # Errors
    /// `topic_not_found`, `invalid_name`, or an availability error.
    pub async fn topic_for_events(
        self,
        principal: Principal,
        name: &str,
    ) -> Result<Arc<Topic>, ServiceError> {
        self.auth()
            .authorize(principal, Action::Publish, Resource::Topic(name))
            .await?;
        self.context.topic(name).await
    }

    /// Publishes events to a topic. With `explain`, the results include each subscription's
    /// decision. The memory of the plans is charged to `permit`.
    ///
    /// # Errors
    /// The whole request was refused, or its outcome is unknown. The refusal of a single event is
    /// reported in that event's result.
    pub async fn publish(
        self,
        topic: &Arc<Topic>,
        events: Vec<Result<Incoming, Refused>>,
        options: Options,
        explain: bool,
        permit: &mut Permit,
    ) -> Result<Published, ServiceError> {
        ordered::check(self.context, options)?;
        let count = events.len() as u64;
        let published = self
            .publish_events(topic, events, options, None, explain, permit)
            .await
            .map(|published| published.for_client(options));
        self.note_refused(topic, count, &published);
        published
    }

    /// Publishes events, or returns the results of an earlier request with the same idempotency
    /// key.
    pub(super) async fn publish_events(
        self,
        topic: &Arc<Topic>,
        events: Vec<Result<Incoming, Refused>>,
        given: Options,
        origin: Option<&Origin>,
        explain: bool,
        permit: &mut Permit,
    ) -> Result<Published, ServiceError> {
        let options = self.with_masked_digest(topic, given);
        let key = options.deduplication;

        // The response to a retry needs the ids, and an attempt consumes the events.
        let ids: Vec<_> = if key.is_some() {
            events.iter().map(event_id).collect()
        } else {
            Vec::new()
        };

        // The command itself recognizes a retry. Look for one beforehand only if this node has
        // seen the key recently, or if the topic requires it.
        let earlier = match key {
            Some(key) if self.state.recent_keys.insert(key) || self.needs_early_lookup(topic) => {
                Box::pin(self.find_earlier_publish(topic, key))
                    .await
                    .transpose()
            }
            _ => None,
        };

        let earlier = if let Some(earlier) = earlier {
            earlier
        } else {
            let published = self.publish_anew(topic, events, options, origin, explain, permit);
            match (published.await, key) {
                (Err(error), _) if mask::is_key_reused(&error) => Err(error),
                // An earlier attempt may have succeeded before there was a cause for this error.
                (Err(error), Some(key)) if may_hide_repeat(&error) => {
                    let results = Box::pin(self.find_earlier_before_refusal(topic, key)).await;
                    results.and_then(|results| results.ok_or(error))
                }
                (published, _) => return published,
            }
        };

        // A key also looks reused if the topic's mask has changed since the first attempt.
        let results = match earlier {
            Err(error) if mask::is_key_reused(&error) => {
                let results = Box::pin(self.find_earlier_with_other_mask(topic, given)).await?;
                results.ok_or(error)?
            }
            earlier => earlier?,
        };
        Published::new(Request::from_ids(ids), results)
    }

    /// Charges the rate limits, checks the events, and commits those that pass.
    async fn publish_anew(
        self,
        topic: &Arc<Topic>,
        events: Vec<Result<Incoming, Refused>>,
        options: Options,
        origin: Option<&Origin>,
        explain: bool,
        permit: &mut Permit,
    ) -> Result<Published, ServiceError> {
        let config = &topic.settings.config;
        let limited = Limited::Published(topic.id);
        let bytes = events.iter().flatten().map(Incoming::charged).sum();
        let rate = (limited, config.max_published_per_second);
        self.charge_limits(rate, options, events.len(), bytes)?;

        // These rules are checked later: after the admission plugin, or on the event's side.
        let checks_later = config.has_admission() || topic.is_on_trial();
        let check = |event: Incoming| {
            if checks_later {
                event.check_size(limit::EVENT_BYTES_MAX)
            } else {
                event.check_for_topic(config)
            }
        };
        let events = events.into_iter().map(|event| check(event?));
        let mut events: Vec<_> = events.collect();

        let catalog = self.context.log().catalog();
        if !checks_later && let Some(schema) = self.state.schemas.of(&catalog, topic).await? {
            events = self.check_schemas(topic, schema, events).await?;
        }

        if origin.is_some() || options.is_ordered {
            keep_order(&mut events);
        }

        let request = Request::from_checked(events);
        let publishing = commit::Publishing {
            origin,
            messaging: self,
            topic,
            request: &request,
            options,
            explain,
        };
        let results = publishing.commit_or_repeat(permit).await?;

        self.state
            .rates
            .refund(limited, ordered::unattempted(options, &results));
        self.state.metrics.published(&results);
        Published::new(request, results)
    }

    /// Returns the response to an earlier request with this key and one event, if there was one.
    pub(super) async fn find_earlier_single(
        self,
        topic: &Topic,
        key: DeduplicationKey,
        id: &str,
    ) -> Result<Option<Published>, ServiceError> {
        let request = || Request::from_ids(vec![Some(id.to_owned())]);
        let results = self.find_earlier_publish(topic, key).await?;
        results
            .map(|results| Published::new(request(), results))
            .transpose()
    }

    /// Counts the events that were tried and refused.
    fn note_refused(self, topic: &Topic, count: u64, published: &Result<Published, ServiceError>) {
        let errors: Vec<_> = match published {
            Ok(published) => {
                let results = published.results.iter();
                let errors = results.filter_map(|event| event.result.as_ref().err());
                let errors = errors.filter(|error| error.code() != ordered::NOT_ATTEMPTED);
                errors.map(|error| (error, 1)).collect()
            }
            Err(error) => vec![(error, count)],
        };
        for (error, events) in errors {
            self.count_refused(topic, error, events);
        }
    }

    pub(super) fn count_refused(self, topic: &Topic, error: &ServiceError, events: u64) {
        self.state.metrics.refused(error.code(), events);
        self.context.router().note_refused(topic.id, events);
    }

    /// Counts a request that was refused before its events were known, as one event.
    pub fn count_refused_request(self, topic: &Topic, code: &str) {
        self.state.metrics.refused(code, 1);
        self.context.router().note_refused(topic.id, 1);
    }

    /// Lets the doctor and the log name a refused request that its sender will not repeat.
    pub fn note_lost_request(self, topic: &Topic, code: &str) {
        let refusals = self.state.reports.own_request_refusals();
        let count = refusals.record(topic.id, code, self.context.clock().now());
        if count.is_power_of_two() {
            let topic = topic.name.full(self.context.account());
            tracing::warn!(%topic, code, count, "a request was refused with all its events");
        }
    }

    /// Returns the queues and partitions that events would go to. Nothing is stored or scored.
    pub(super) async fn queues_reached(
        self,
        topic: &Topic,
        events: Vec<Result<Incoming, Refused>>,
    ) -> Result<BTreeSet<QueueId>, ServiceError> {
        let check = |event: Result<Incoming, Refused>| event?.check_size(limit::EVENT_BYTES_MAX);
        let request = Request::from_checked(events.into_iter().map(check).collect());
        let publishing = commit::Publishing {
            origin: None,
            messaging: self,
            topic,
            request: &request,
            options: Options::default(),
            explain: false,
        };

        let plans = Box::pin(publishing.plan_ahead()).await?;
        let deliveries = plans.iter().flat_map(|plan| &plan.deliveries);
        Ok(deliveries.map(Delivery::target).collect())
    }

    /// Returns the results that `group` has recorded for a key, one for each event. With
    /// `has_left`, the query is refused until the topic or queue has left that group.
    pub(crate) async fn find_earlier_results(
        self,
        group: GroupId,
        scope: KeyScope,
        key: DeduplicationKey,
        has_left: bool,
    ) -> GroupResult<Option<Vec<EventResult>>> {
        let results = self.context.results_of_key(group, scope, key, has_left);
        let result = |results: Vec<_>| results.into_iter().map(EventResult::of).collect();
        Ok(results.await?.map(|results| results.map(result)))
    }

    /// Builds the router's request for events that are published to a topic now.
    pub(super) fn plan_request(
        self,
        catalog: &Arc<Catalog>,
        route: &Arc<TopicRoute>,
        events: Arc<[Event]>,
    ) -> PlanRequest {
        PlanRequest {
            catalog: Arc::clone(catalog),
            route: Arc::clone(route),
            scope: PlanScope::Topic,
            events,
            accepted_at: self.context.clock().now(),
            explain: false,
            is_repeat: false,
            are_timers: false,
            memory: None,
            side: PlanSide::default(),
        }
    }

    /// Returns exactly one plan for each event of `request`.
    pub(super) async fn plan(self, request: PlanRequest) -> Result<Vec<Plan>, ServiceError> {
        self.plan_with(self.context.router(), request).await
    }

    /// As [`Self::plan`], with another router than that of real traffic.
    pub(super) async fn plan_with(
        self,
        router: &dyn Router,
        request: PlanRequest,
    ) -> Result<Vec<Plan>, ServiceError> {
        let count = request.events.len();
        let catalog = Arc::clone(&request.catalog);
        let home = request.route.topic.group;
        let mut plans = router.plan(request).await?;
        if plans.len() != count {
            return Err(ServiceError::bug(
                "the number of plans differs from the number of events",
            ));
        }

        self.complete_plans(&catalog, home, &mut plans);
        Ok(plans)
    }

    /// Adds what the router cannot know: the delays from now on, and the partitions.
    pub(crate) fn complete_plans(self, catalog: &Catalog, home: GroupId, plans: &mut [Plan]) {
        for plan in plans.iter_mut().filter(|plan| !plan.rescheduled.is_empty()) {
            self.reschedule(plan);
        }
        if !catalog.placement.partitions.is_empty() {
            self.assign_partitions(catalog, home, plans);
        }
    }

    /// Delays deliveries by the `deliverat` that a plugin gave them, unless it set a delay too.
    fn reschedule(self, plan: &mut Plan) {
        // The queue may belong to another account.
        let catalog = self.context.unscoped().log().catalog();
        let now = self.context.clock().now();

        for (index, due) in std::mem::take(&mut plan.rescheduled) {
            let delivery = &mut plan.deliveries[index];
            let delay_ms = due.map(|due| due.since(now)).or_else(|| {
                // Without a delay of its own, the delivery would get that of the published event.
                let queue = catalog.queue(delivery.queue)?;
                Some(queue.settings.config.delay_seconds * 1_000)
            });
            delivery.delay_ms = delivery.delay_ms.or(delay_ms);
        }
    }
}

fn event_id(event: &Result<Incoming, Refused>) -> Option<String> {
    match event {
        Ok(incoming) => Some(incoming.event.id.clone()),
        Err(refused) => refused.id.clone(),
    }
}
