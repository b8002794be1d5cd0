//! Admits, plans and commits the events of a publish. Starts over if the catalog changes meanwhile.

use std::sync::Arc;

use bytes::Bytes;
use millrace_model::catalog::{Catalog, Topic, TopicRoute};
use millrace_model::log::command::{EventOptions, Publish, Routed, Transferred, TypedCommand};
use millrace_model::observe::trace::SPANS;
use millrace_model::router::Plan;
use millrace_model::{GroupId, KeyScope, Proposal, Refusal};
use tracing::{Instrument as _, info_span};

use super::results::{PendingResult, deduplication, pending, refused, results};
use super::retry::Retries;
use super::trial::{Pass, Trial};
use super::{EventResult, Request, Slot, size};
use crate::base::{lookup, spans};
use crate::context::commit::GroupResult;
use crate::messaging::cross_group;
use crate::messaging::event::{DeduplicationRules, expiry_error};
use crate::messaging::ordered::{self, keep_order};
use crate::messaging::retained::id_crc;
use crate::messaging::transfer::Origin;
use crate::{Messaging, Options, Permit, ServiceError};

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

/// The catalog on which one attempt of a publish is based.
#[derive(Clone, Copy)]
struct Snapshot<'a> {
    catalog: &'a Arc<Catalog>,
    route: &'a Arc<TopicRoute>,
    /// Whether the previous attempt ran the same plugin versions, and so counted in their scores.
    is_repeat: bool,
}

/// A command that is ready to be committed.
struct Draft {
    proposal: Proposal<Publish>,
    /// One for each event of the request, including those that the command leaves out.
    pending: Vec<PendingResult>,
}

type PublishResult = GroupResult<<Publish as TypedCommand>::Outcome>;

impl<'a> Publishing<'a> {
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

        let is_duplicate = |event: &EventResult| {
            event
                .result
                .as_ref()
                .is_ok_and(|accepted| accepted.is_duplicate)
        };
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
        let earlier = Box::pin(self.messaging.find_earlier_before_refusal(self.topic, key)).await?;
        Ok(earlier.unwrap_or(results))
    }

    /// Admits, plans and commits the events. Starts over if the plan is stale or the topic moves.
    async fn commit(&self, permit: &mut Permit) -> Result<Vec<EventResult>, ServiceError> {
        let context = self.messaging.context;
        let name = self.topic.name.as_str();
        let body_bytes = permit.bytes();
        let mut retries = Retries::default();
        loop {
            let catalog = context
                .catalog_with(|catalog| lookup::live_topic(catalog, name).is_ok())
                .await?;
            let route = lookup::live_topic(&catalog, name)?;
            let snapshot = Snapshot {
                catalog: &catalog,
                route,
                is_repeat: retries.begin(route),
            };

            // A trial admits and plans in one step, since both depend on the event's side.
            let (admitted, planned) = match Trial::at(&catalog, route) {
                // Boxed, so that only publishes during a trial pay for it.
                Some(trial) => match Box::pin(self.route_in_trial(trial, snapshot)).await {
                    Ok((admitted, plans)) => (Some(admitted), Some(Ok(plans))),
                    Err(error) => (None, Some(Err(error))),
                },
                None => (self.admit(snapshot).await?, None),
            };
            let is_trial = planned.is_some();

            let current = self.with_admitted(route, admitted.as_ref());
            let refusals = current.recheck(snapshot).await?;
            let plans = match planned {
                Some(plans) => plans,
                None => current.plan(snapshot).await,
            };
            let mut plans = match plans {
                Err(error) if retries.allows_replanning(&error) => continue,
                plans => plans?,
            };

            size::release_spare_room(&mut plans);
            permit.grow_to(body_bytes + size::attempt_bytes(admitted.as_ref(), &plans))?;
            let Draft {
                proposal,
                mut pending,
            } = current.draft(snapshot, plans, refusals);
            let split = self.options.split;
            if proposal.payloads.is_empty()
                || split.is_some_and(|step| step.refuse_together(&mut pending))
            {
                return refused(pending);
            }

            let group = route.topic.group;
            let is_special = self.is_ordered() || split.is_some();
            let outcome = if route.topic.arriving_from().is_some() || is_special {
                // Boxed, to keep the future of an ordinary publish small.
                Box::pin(self.commit_special(&route.topic, proposal)).await?
            } else {
                context
                    .commit(group, proposal)
                    .instrument(spans::commit(group))
                    .await?
            };

            let has_key = self.options.deduplication.is_some();
            match outcome {
                Ok(accepted) if is_trial => {
                    let results = results(pending, accepted, has_key)?;
                    Box::pin(self.score_refusals(snapshot, &results)).await;
                    return Ok(results);
                }
                Ok(accepted) => return results(pending, accepted, has_key),
                Err(refusal) => Box::pin(retries.after_refusal(context, refusal)).await?,
            }
        }
    }

    /// Admits and plans the events without committing them. The plans count in no score.
    pub(super) async fn plan_ahead(&self) -> Result<Vec<Plan>, ServiceError> {
        let catalog = self.messaging.context.log().catalog();
        let route = lookup::live_topic(&catalog, self.topic.name.as_str())?;
        let snapshot = Snapshot {
            catalog: &catalog,
            route,
            is_repeat: true,
        };

        if let Some(trial) = Trial::at(&catalog, route) {
            return Ok(self.route_in_trial(trial, snapshot).await?.1);
        }
        let admitted = self.admit(snapshot).await?;
        self.with_admitted(route, admitted.as_ref())
            .plan(snapshot)
            .await
    }

    /// Admits and plans each event on the side that it draws.
    async fn route_in_trial(
        &self,
        trial: Trial,
        snapshot: Snapshot<'_>,
    ) -> Result<(Request, Vec<Plan>), ServiceError> {
        let topic = &snapshot.route.topic;
        let pass = Pass {
            explain: self.explain,
            is_repeat: snapshot.is_repeat,
            is_checked: topic.settings.version == self.topic.settings.version
                && !topic.settings.config.has_admission()
                && !topic.is_on_trial(),
        };
        let routed = self
            .messaging
            .route_in_trial(&trial, &self.request.incoming(), pass)
            .await?;

        let mut plans = Vec::with_capacity(routed.len());
        let mut checked = self.request.merge(routed.into_iter().map(|result| {
            let (event, plan) = result?;
            plans.push(plan);
            Ok(event)
        }));
        if self.is_ordered() {
            keep_order(&mut checked);
        }

        let admitted = Request::from_checked(checked);
        plans.truncate(admitted.passed.stored.len());
        Ok((admitted, plans))
    }

    /// Reports the events that a full queue has refused to the trial's guard.
    async fn score_refusals(&self, snapshot: Snapshot<'_>, results: &[EventResult]) {
        let events = self.request.incoming();
        let mut refused = Vec::new();
        for (slot, event) in self.request.slots.iter().zip(results) {
            if let Slot::Passed(index) = slot
                && let Err(ServiceError::Refused(Refusal::QueueFull(queue))) = &event.result
            {
                refused.push((events[*index].clone(), queue.as_str()));
            }
        }

        if let Some(trial) = Trial::at(snapshot.catalog, snapshot.route) {
            self.messaging.score_full_queues(&trial, refused).await;
        }
    }

    /// Substitutes the output of the admission plugin, which was checked against `route`.
    fn with_admitted(&self, route: &'a TopicRoute, admitted: Option<&'a Request>) -> Self {
        admitted.map_or(*self, |request| Self {
            topic: &route.topic,
            request,
            ..*self
        })
    }

    /// Asks the router for the plan of each event. An `async fn` would enlarge the future.
    fn plan(
        &self,
        snapshot: Snapshot<'_>,
    ) -> impl Future<Output = Result<Vec<Plan>, ServiceError>> {
        let count = self.request.passed.stored.len();
        let span = info_span!(target: SPANS, "plan", "messaging.batch.message_count" = count);
        let events = Arc::clone(&self.request.passed.events);
        let mut request = self
            .messaging
            .plan_request(snapshot.catalog, snapshot.route, events);
        request.explain = self.explain;
        request.is_repeat = snapshot.is_repeat;
        self.messaging.plan(request).instrument(span)
    }

    /// Commits events that are ordered, a part of a split, or for a topic that is moving.
    async fn commit_special(&self, topic: &Topic, proposal: Proposal<Publish>) -> PublishResult {
        let Some(from) = topic.arriving_from() else {
            return self.propose(topic.group, proposal).await;
        };
        self.commit_arriving(from, topic.group, proposal)
            .instrument(spans::commit(topic.group))
            .await
    }

    /// Commits in the new group of a moving topic, unless a key of the request is still in transit.
    async fn commit_arriving(
        &self,
        from: GroupId,
        to: GroupId,
        proposal: Proposal<Publish>,
    ) -> PublishResult {
        let context = self.messaging.context;
        let publish = &proposal.command;
        let ids = publish
            .events
            .iter()
            .filter_map(|event| Some(event.options.once?.key));
        let keys = ids.chain(self.options.deduplication).collect();

        if !context
            .keys_have_arrived(from, to, KeyScope::Topic(publish.topic), keys)
            .await?
        {
            return Ok(Err(Refusal::TopicMoving));
        }
        self.propose(to, proposal).await
    }

    /// Commits the events with the command that fits the kind of request.
    async fn propose(&self, group: GroupId, proposal: Proposal<Publish>) -> PublishResult {
        let context = self.messaging.context;
        match self.origin {
            Some(origin) => {
                let events = Transferred::Publish(proposal.command);
                origin
                    .commit(context, group, events, 0..0, proposal.payloads)
                    .await
            }
            None if let Some(step) = self.options.split => {
                let events = Transferred::Publish(proposal.command);
                step.commit(context, group, events, proposal.payloads).await
            }
            None if self.options.is_ordered => {
                let events = Transferred::Publish(proposal.command);
                ordered::commit(context, group, events, proposal.payloads).await
            }
            None => context.commit(group, proposal).await,
        }
    }

    /// Returns whether the first refusal ends the batch.
    fn is_ordered(&self) -> bool {
        self.origin.is_some() || self.options.is_ordered
    }

    /// Runs the topic's admission plugin; `None` if it has none. Each attempt starts from the
    /// original events, so that an event passes through only one version of the plugin.
    async fn admit(&self, snapshot: Snapshot<'_>) -> Result<Option<Request>, ServiceError> {
        let Snapshot {
            catalog,
            route,
            is_repeat,
        } = snapshot;
        if !route.topic.settings.config.has_admission() && !route.topic.is_on_trial() {
            return Ok(None);
        }

        let events = self
            .request
            .merge(self.request.incoming().into_iter().map(Ok));
        let mut request = self.messaging.plan_request(catalog, route, Arc::default());
        request.is_repeat = is_repeat;

        // Boxed, so that publishes without an admission plugin have a small future.
        let admitting = self.messaging.admit_attempt(request, events);
        let mut checked = Box::pin(admitting).await?;
        if self.is_ordered() {
            keep_order(&mut checked);
        }
        Ok(Some(Request::from_checked(checked)))
    }

    /// Checks the events again if the topic has changed since the first check. Returns the refusal
    /// of each event, if any, or an empty list if the topic is unchanged.
    async fn recheck(
        &self,
        snapshot: Snapshot<'_>,
    ) -> Result<Vec<Option<ServiceError>>, ServiceError> {
        let Snapshot { catalog, route, .. } = snapshot;
        if route.topic.settings.version == self.topic.settings.version {
            return Ok(Vec::new());
        }
        self.messaging
            .recheck(catalog, &route.topic, &self.request.passed)
            .await
    }

    /// Builds the command from the plans, leaving out the events that are refused.
    fn draft(
        &self,
        snapshot: Snapshot<'_>,
        plans: Vec<Plan>,
        refusals: Vec<Option<ServiceError>>,
    ) -> Draft {
        let Snapshot { catalog, route, .. } = snapshot;
        let Request { slots, passed } = self.request;
        let config = &route.topic.settings.config;
        let rules = DeduplicationRules::for_topic(config);
        let since = plans.iter().map(|plan| plan.since).max();
        let now = self.messaging.context.clock().now();

        let mut events = Vec::with_capacity(plans.len());
        let mut payloads = Vec::with_capacity(plans.len());
        let mut pending = Vec::with_capacity(slots.len());
        let mut plans = plans.into_iter();
        let mut refusals = refusals.into_iter();
        // In an ordered request, the first refusal applies to all later events too.
        let mut first_refusal = None;
        for slot in slots {
            let index = match slot {
                Slot::Passed(index) => *index,
                Slot::Refused(refused) => {
                    pending.push(PendingResult {
                        refused: Some(refused.error.clone()),
                        ..PendingResult::default()
                    });
                    continue;
                }
            };

            let mut plan = plans.next().expect("each checked event has a plan");
            let header = self.header(index, rules);
            if let Some(pulls) = Origin::pulls(self.origin) {
                for delivery in &mut plan.deliveries {
                    pulls.adapt(index, &mut delivery.marks);
                }
            }

            let refusal = refusals
                .next()
                .flatten()
                .or_else(|| first_refusal.clone())
                .or_else(|| late_delivery_error(catalog, &plan, header.options.delay_ms_at(now)));
            let result = pending_result(&mut plan, refusal);
            if result.refused.is_none() {
                payloads.push(passed.stored[index].clone());
                events.push(to_routed(plan, header, &mut payloads));
            } else if self.is_ordered() {
                first_refusal.clone_from(&result.refused);
            }
            pending.push(result);
        }

        let key = self.options.deduplication;
        let window_ms = self
            .options
            .window_ms
            .unwrap_or(config.deduplication_seconds * 1_000);
        let plans = events
            .iter()
            .map(|event| (&event.deliveries, &event.parked));
        let command = Publish {
            topic: route.topic.id,
            revision: catalog.revision,
            since: since.unwrap_or_default(),
            elsewhere: cross_group::elsewhere(catalog, route.topic.group, plans),
            deduplication: key
                .map(|key| deduplication(key, window_ms, &pending, self.options.is_ordered)),
            events,
        };
        let proposal = Proposal { command, payloads };
        Draft { proposal, pending }
    }

    /// Builds the header of the checked event with this index.
    fn header(&self, index: usize, rules: DeduplicationRules) -> EventHeader {
        let event = &self.request.passed.events[index];
        EventHeader {
            options: Origin::options(self.origin, index, self.options.of(event, rules)),
            id_crc: id_crc(&event.id),
        }
    }
}

/// The parts of an event that the command needs besides its plan.
pub(crate) struct EventHeader {
    pub(crate) options: EventOptions,
    pub(crate) id_crc: [u8; 4],
}

/// Returns an error if a queue of the plan would drop the event before its delay ends. A delivery's
/// own delay overrides `delay_ms`.
pub(crate) fn late_delivery_error(
    catalog: &Catalog,
    plan: &Plan,
    delay_ms: Option<u64>,
) -> Option<ServiceError> {
    plan.deliveries.iter().find_map(|delivery| {
        let delay_ms = delivery.delay_ms.or(delay_ms)?;
        expiry_error(catalog.queue(delivery.queue)?, Some(delay_ms))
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
pub(crate) fn to_routed(plan: Plan, header: EventHeader, payloads: &mut Vec<Bytes>) -> Routed {
    let EventHeader { options, id_crc } = header;
    let routed = Routed {
        payloads: 1 + u32::try_from(plan.bodies.len()).expect("bounded by the deliveries"),
        deliveries: plan.deliveries,
        parked: plan.parked,
        options,
        id_crc,
        decisions: plan.decisions,
        is_tried: plan.is_tried,
    };
    payloads.extend(plan.bodies);
    routed
}
