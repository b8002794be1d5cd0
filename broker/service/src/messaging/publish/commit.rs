//! Plans events and commits them with their plans. Retries if the catalog changes in between.

use std::sync::Arc;

use bytes::Bytes;
use millrace_model::catalog::{Catalog, Topic, TopicRoute};
use millrace_model::log::command::Transferred;
use millrace_model::log::command::{EventOptions, Paired, Publish, Routed};
use millrace_model::observe::trace::SPANS;
use millrace_model::router::{Plan, PlanError};
use millrace_model::{GroupId, KeyScope, Proposal, Refusal, limit};
use tokio::time::Instant;
use tracing::{Instrument as _, info_span};

use super::results::{PendingResult, deduplication, pending, refused, results};
use super::{EventResult, Request, Slot, size};
use crate::base::backoff::wait;
use crate::base::{lookup, spans};
use crate::context::commit::GroupResult;
use crate::context::locate::MOVE_MAX;
use crate::messaging::cross_group;
use crate::messaging::event::{DeduplicationRules, outlives};
use crate::messaging::ordered::{self, keep_order};
use crate::messaging::retained::id_crc;
use crate::messaging::transfer::Origin;
use crate::{Incoming, Messaging, Options, Permit, ServiceError};

/// Events on their way to a topic.
#[derive(Clone, Copy)]
pub(super) struct Publishing<'a> {
    pub(super) messaging: Messaging<'a>,
    /// The topic as it was when the events were checked.
    pub(super) topic: &'a Topic,
    pub(super) request: &'a Request,
    pub(super) options: Options,
    pub(super) explain: bool,
    /// Set if the events come from a link.
    pub(super) origin: Option<&'a Origin>,
}

/// Whether a topic and its subscriptions are configured alike, wherever they are.
fn has_same_versions(one: &TopicRoute, other: &TopicRoute) -> bool {
    let versions = |route: &TopicRoute| {
        let all = route.subscriptions.values();
        Vec::from_iter(all.map(|it| it.settings.version))
    };
    one.topic.settings.version == other.topic.settings.version && versions(one) == versions(other)
}

impl Publishing<'_> {
    /// Publishes the events that passed the checks, and charges their plans to `permit`. Returns
    /// one result for each event of the request. If the request has an idempotency key and no event
    /// is accepted, another attempt may have succeeded meanwhile: its results are returned.
    pub(super) async fn commit_or_repeat(
        &self,
        permit: &mut Permit,
    ) -> Result<Vec<EventResult>, ServiceError> {
        let results = if self.request.passed.stored.is_empty() {
            refused(pending(self.request))?
        } else {
            self.commit(permit).await?
        };
        let is_duplicate = |it: &EventResult| it.result.as_ref().is_ok_and(|it| it.is_duplicate);
        if !self.topic.left.is_empty() && results.iter().any(is_duplicate) {
            // The first attempt's deliveries may still wait in a group that the topic has left.
            Box::pin(self.messaging.context.await_repeated_publish(self.topic)).await?;
        }
        if results.iter().any(|event| event.result.is_ok()) {
            return Ok(results);
        }
        let Some(key) = self.options.deduplication else {
            return Ok(results);
        };
        let recalled = Box::pin(self.messaging.publish_before_refusal(self.topic, key)).await?;
        Ok(recalled.unwrap_or(results))
    }

    async fn commit(&self, permit: &mut Permit) -> Result<Vec<EventResult>, ServiceError> {
        let (name, body_bytes) = (self.topic.name.as_str(), permit.bytes());
        let (mut attempt, mut move_deadline, mut planned) = (0, None, None);
        loop {
            attempt += 1;
            let is_there = |catalog: &Catalog| catalog.topics.contains_key(name);
            let catalog = self.messaging.context.catalog_with(is_there).await?;
            let route = lookup::topic(&catalog, name)?;
            let before = planned.replace(Arc::clone(route));
            let is_repeat = before.is_some_and(|it| has_same_versions(&it, route));
            let admitted = self.admitted(&catalog, route, is_repeat).await?;
            let own = admitted.as_ref().map_or(*self, |request| Publishing {
                topic: &route.topic,
                request,
                ..*self
            });
            let refusals = own.refusals(&catalog, route).await?;
            let count = own.request.passed.stored.len();
            let span = info_span!(target: SPANS, "plan", "messaging.batch.message_count" = count);
            let events = Arc::clone(&own.request.passed.events);
            let mut request = self.messaging.plan_request(&catalog, route, events);
            (request.explain, request.is_repeat) = (self.explain, is_repeat);
            let plans = match self.messaging.plan(request).instrument(span).await {
                // The request's own outdated plan has spent that fuel.
                Err(ServiceError::Planning(PlanError::FuelSpent(_)))
                    if (2..limit::PLAN_ATTEMPTS_MAX).contains(&attempt) =>
                {
                    continue;
                }
                plans => plans?,
            };
            let changed = admitted.iter().flat_map(|request| &request.passed.stored);
            let changed = changed.map(Bytes::len).sum::<usize>();
            permit.grow_to(body_bytes + changed + plans.iter().map(size::memory).sum::<usize>())?;
            let (proposal, pending) = own.planned(&catalog, route, plans, refusals);
            if proposal.payloads.is_empty() {
                return refused(pending);
            }
            let group = route.topic.group;
            let context = self.messaging.context;
            let answered = match route.topic.arriving_from() {
                Some(from) => {
                    let commit = self.commit_arriving((from, group), proposal);
                    Box::pin(commit.instrument(spans::commit(group))).await?
                }
                None if self.is_ordered() => Box::pin(self.propose(group, proposal)).await?,
                None => {
                    context
                        .commit(group, proposal)
                        .instrument(spans::commit(group))
                        .await?
                }
            };
            match answered {
                Ok(accepted) => {
                    return results(pending, accepted, self.options.deduplication.is_some());
                }
                Err(Refusal::StalePlan(_)) if attempt < limit::PLAN_ATTEMPTS_MAX => {
                    wait(attempt).await;
                }
                Err(Refusal::TopicMoving)
                    if Instant::now()
                        < *move_deadline.get_or_insert_with(|| Instant::now() + MOVE_MAX) =>
                {
                    // A long wait must leave attempts for the revision that ends the move.
                    attempt = attempt.min(limit::PLAN_ATTEMPTS_MAX / 2);
                    wait(attempt).await;
                }
                Err(refusal) => return Err(refusal.into()),
            }
        }
    }

    /// Commits in the new group of a moving topic, unless a key of the request is still in transit.
    async fn commit_arriving(
        &self,
        groups: (GroupId, GroupId),
        proposal: Proposal<Publish>,
    ) -> GroupResult<<Publish as Paired>::Outcome> {
        let (context, publish) = (self.messaging.context, &proposal.command);
        let ids = publish
            .events
            .iter()
            .filter_map(|it| Some(it.options.once?.key));
        let keys = ids.chain(self.options.deduplication).collect();
        if !context
            .keys_have_arrived(groups, KeyScope::Topic(publish.topic), keys)
            .await?
        {
            return Ok(Err(Refusal::TopicMoving));
        }
        self.propose(groups.1, proposal).await
    }

    async fn propose(
        &self,
        group: GroupId,
        proposal: Proposal<Publish>,
    ) -> GroupResult<<Publish as Paired>::Outcome> {
        let context = self.messaging.context;
        match self.origin {
            Some(origin) => {
                origin
                    .commit(
                        context,
                        group,
                        (Transferred::Publish(proposal.command), 0..0),
                        proposal.payloads,
                    )
                    .await
            }
            None if self.options.is_ordered => {
                let events = Transferred::Publish(proposal.command);
                ordered::commit(context, group, events, proposal.payloads).await
            }
            None => context.commit(group, proposal).await,
        }
    }

    /// Whether the first refusal ends the batch.
    fn is_ordered(&self) -> bool {
        self.origin.is_some() || self.options.is_ordered
    }

    /// The request after the topic's admission plugin has run; `None` if the topic has none. Each
    /// attempt begins with the events as they came: so one version of the plugin admits an event.
    async fn admitted(
        &self,
        catalog: &Arc<Catalog>,
        route: &Arc<TopicRoute>,
        is_repeat: bool,
    ) -> Result<Option<Request>, ServiceError> {
        if !route.topic.settings.config.has_admission() {
            return Ok(None);
        }
        let passed = &self.request.passed;
        let event = |slot: &Slot| match slot {
            Slot::Refused(refused) => Err(refused.clone()),
            Slot::Passed(at) => Ok(Incoming::of_size(
                passed.events[*at].clone(),
                passed.bytes[*at],
            )),
        };
        let events = self.request.slots.iter().map(event).collect();
        // Boxed: events that meet no such plugin pay nothing for it.
        let admitting = self
            .messaging
            .admit_attempt(catalog, route, events, is_repeat);
        let mut taken = Box::pin(admitting).await?;
        if self.is_ordered() {
            keep_order(&mut taken);
        }
        Ok(Some(Request::sort(taken)))
    }

    /// The refusal of each event, if any. Empty unless the topic has changed since the first check.
    async fn refusals(
        &self,
        catalog: &Catalog,
        route: &TopicRoute,
    ) -> Result<Vec<Option<ServiceError>>, ServiceError> {
        if route.topic.settings.version == self.topic.settings.version {
            return Ok(Vec::new());
        }
        self.messaging
            .refusals(catalog, &route.topic, &self.request.passed)
            .await
    }

    /// The events with their plans, ready to be committed.
    fn planned(
        &self,
        catalog: &Catalog,
        route: &TopicRoute,
        plans: Vec<Plan>,
        refusals: Vec<Option<ServiceError>>,
    ) -> (Proposal<Publish>, Vec<PendingResult>) {
        let Request { slots, passed } = self.request;
        let mut events = Vec::with_capacity(plans.len());
        let mut payloads = Vec::with_capacity(plans.len());
        let config = &route.topic.settings.config;
        let window_ms = config.deduplication_seconds * 1_000;
        let known = DeduplicationRules::of_topic(config);
        let headers = passed.events.iter();
        let headers = headers.enumerate().map(|(at, event)| {
            (
                Origin::options(self.origin, at, self.options.of(event, known)),
                id_crc(&event.id),
            )
        });
        let since = plans.iter().map(|plan| plan.since).max();
        let mut plans = plans.into_iter().zip(headers).zip(&passed.stored);
        let (mut refusals, mut stopped) = (refusals.into_iter(), None);
        let now = self.messaging.context.clock().now();
        let entry = |slot: &Slot| match slot {
            Slot::Refused(refused) => PendingResult {
                refused: Some(refused.denied.clone()),
                ..PendingResult::default()
            },
            Slot::Passed(at) => {
                let ((mut plan, headers), stored) =
                    plans.next().expect("each that goes on has a plan");
                if let Some(pulls) = Origin::pulls(self.origin) {
                    let deliveries = plan.deliveries.iter_mut();
                    deliveries.for_each(|it| pulls.adapt(*at, &mut it.marks));
                }
                let refused = refusals.next().flatten().or_else(|| stopped.clone());
                let refused = refused.or_else(|| late(catalog, &plan, headers.0.delay_ms_at(now)));
                let entry = pending_result(&mut plan, refused);
                if entry.refused.is_none() {
                    payloads.push(stored.clone());
                    events.push(routed(plan, headers, &mut payloads));
                } else if self.is_ordered() {
                    stopped.clone_from(&entry.refused);
                }
                entry
            }
        };
        let pending: Vec<_> = slots.iter().map(entry).collect();
        let key = self.options.deduplication;
        let window_ms = self.options.window_ms.unwrap_or(window_ms);
        let plans = events.iter().map(|it| (&it.deliveries, &it.parked));
        let command = Publish {
            topic: route.topic.id,
            revision: catalog.revision,
            since: since.unwrap_or_default(),
            elsewhere: cross_group::elsewhere(catalog, route.topic.group, plans),
            deduplication: key
                .map(|key| deduplication(key, window_ms, &pending, self.options.is_ordered)),
            events,
        };
        (Proposal { command, payloads }, pending)
    }
}

/// The parts of an event that the command needs beside its plan: its options, and the checksum of
/// its id.
type EventHeader = (EventOptions, [u8; 4]);

/// Why an event with this delay cannot go to all queues of its plan. The delay of a delivery wins
/// over the delay of the event.
pub(crate) fn late(catalog: &Catalog, plan: &Plan, delay_ms: Option<u64>) -> Option<ServiceError> {
    plan.deliveries.iter().find_map(|delivery| {
        let delay_ms = delivery.delay_ms.or(delay_ms)?;
        outlives(catalog.queue(delivery.queue)?, Some(delay_ms))
    })
}

/// Takes the rejection and the explanation out of a plan. `refused` wins over the rejection.
fn pending_result(plan: &mut Plan, refused: Option<ServiceError>) -> PendingResult {
    let rejection = plan.rejection.take();
    PendingResult {
        refused: refused.or_else(|| rejection.map(ServiceError::from)),
        explained: std::mem::take(&mut plan.explained),
        parked: plan.parked.len(),
    }
}

/// Converts a plan for the command. Bodies that plugins changed are appended to `payloads`.
pub(crate) fn routed(
    plan: Plan,
    (options, id_crc): EventHeader,
    payloads: &mut Vec<Bytes>,
) -> Routed {
    let routed = Routed {
        payloads: 1 + u32::try_from(plan.bodies.len()).expect("bounded by the deliveries"),
        deliveries: plan.deliveries,
        parked: plan.parked,
        options,
        id_crc,
        decisions: plan.decisions,
    };
    payloads.extend(plan.bodies);
    routed
}
