//! Executes the plan of an event: appends its local deliveries, parks it, and puts deliveries for
//! other groups into the outbox.
//!
//! A *park* adds the event to a subscription's parked list. A plan *fits* if all of its queues,
//! parked lists and outboxes have capacity. It names each payload by its index in the command.

use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};

use millrace_model::log::command::{Delivery, OutboxTarget, Park, RemoteTargets, Replanned};
use millrace_model::messaging::decision::Verdict;
use millrace_model::messaging::intake::EnqueueReason;
use millrace_model::{
    Decision, Decisions, Fault, Feature, GroupId, Origin, PayloadRef, QueueId, Refusal, Revision,
    Tables, limit,
};

use super::outbox::OutboxRow;
use super::parked::ParkedRow;
use super::payloads::payload_at;
use crate::Machine;

/// The deliveries and parks of one event, with the catalog state that they were planned for.
#[derive(Clone, Copy)]
pub(crate) struct Plan<'a> {
    pub(crate) deliveries: &'a [Delivery],
    pub(crate) parked: &'a [Park],
    pub(crate) revision: Revision,
    /// The destinations that are in other groups.
    pub(crate) elsewhere: &'a RemoteTargets,
}

impl<'a> Plan<'a> {
    pub(crate) fn new(
        event: &'a Replanned,
        revision: Revision,
        elsewhere: &'a RemoteTargets,
    ) -> Self {
        Self {
            deliveries: &event.deliveries,
            parked: &event.parked,
            revision,
            elsewhere,
        }
    }
}

/// A delivery or park for another group.
struct RemoteStep {
    group: GroupId,
    /// The ordinal of its payload.
    payload: u32,
    to: OutboxTarget,
}

/// The plan of one event, split into its local and remote parts.
pub(crate) struct SplitPlan<'a> {
    pub(crate) deliveries: Cow<'a, [Delivery]>,
    pub(crate) parked: Cow<'a, [Park]>,
    remote: Vec<RemoteStep>,
    /// Whether the event is new, and so may displace messages in a `drop_oldest` queue.
    intake: EnqueueReason,
    /// The delay of the event, for deliveries without their own.
    delay_ms: Option<u64>,
    /// The topic and sequence of the event, if this group retains it.
    retained: Option<Origin>,
    /// The same, if another group does.
    pub(crate) retained_elsewhere: Option<Origin>,
}

/// The sequences that the deliveries and parks of a plan got in this group, in order.
#[derive(Debug, Default)]
pub(crate) struct PlanSequences {
    entries: Vec<u64>,
    parked: Vec<u64>,
}

impl<'a> SplitPlan<'a> {
    pub(crate) fn new(
        plan: Plan<'a>,
        intake: EnqueueReason,
        delay_ms: Option<u64>,
        retained: Option<Origin>,
    ) -> Self {
        let mut split = Self {
            deliveries: Cow::Borrowed(plan.deliveries),
            parked: Cow::Borrowed(plan.parked),
            remote: Vec::new(),
            intake,
            delay_ms,
            retained,
            retained_elsewhere: None,
        };
        if !plan.elsewhere.is_empty() {
            split.move_remote(plan.elsewhere);
        }
        split
    }

    pub(crate) fn is_retained(&self) -> bool {
        self.retained.is_some()
    }

    /// Moves the deliveries and parks for other groups to `remote`.
    fn move_remote(&mut self, elsewhere: &RemoteTargets) {
        self.deliveries.to_mut().retain(|delivery| {
            let Some(group) = elsewhere.queue(delivery.target()) else {
                return true;
            };
            let payload = delivery.payload;
            let to = remote_delivery(&with_event_delay(delivery, self.delay_ms), self.intake);
            self.remote.push(RemoteStep { group, payload, to });
            false
        });

        self.parked.to_mut().retain(|park| {
            let Some(group) = elsewhere.subscription(park.subscription) else {
                return true;
            };
            let payload = park.payload;
            let to = remote_park(park);
            self.remote.push(RemoteStep { group, payload, to });
            false
        });
    }
}

/// Applies the event's delay to a delivery that has none of its own.
fn with_event_delay(delivery: &Delivery, delay_ms: Option<u64>) -> Delivery {
    Delivery {
        delay_ms: delivery.delay_ms.or(delay_ms),
        ..*delivery
    }
}

pub(crate) fn remote_delivery(delivery: &Delivery, intake: EnqueueReason) -> OutboxTarget {
    OutboxTarget::entry(
        delivery.target(),
        delivery.delay_ms,
        delivery.marks,
        intake.is_repair(),
    )
}

pub(crate) fn remote_park(park: &Park) -> OutboxTarget {
    OutboxTarget::Parked {
        subscription: park.subscription,
        code: park.code.clone(),
        detail: park.detail.clone(),
        plugin: park.plugin.clone(),
        fuel: park.fuel,
    }
}

impl PlanSequences {
    /// Returns the sequence of the first local delivery, or 0.
    pub(crate) fn first_entry(&self) -> u64 {
        self.entries.first().copied().unwrap_or(0)
    }

    /// Inserts the sequence of an event that keeps its place in a parked list. `before` are the
    /// parks that precede it in the plan.
    pub(crate) fn insert_kept_park(
        &mut self,
        before: &[Park],
        elsewhere: &RemoteTargets,
        sequence: u64,
    ) {
        let is_local = |park: &&Park| elsewhere.subscription(park.subscription).is_none();
        let position = before.iter().filter(is_local).count();
        self.parked.insert(position, sequence);
    }

    /// Returns the queue and sequence of each delivery. Remote ones get sequence 0.
    pub(crate) fn entries(&self, plan: Plan<'_>) -> impl Iterator<Item = (QueueId, u64)> {
        let mut sequences = self.entries.iter().copied();
        plan.deliveries.iter().map(
            move |delivery| match plan.elsewhere.queue(delivery.target()) {
                Some(_) => (delivery.queue, 0),
                None => (delivery.queue, sequences.next().unwrap_or(0)),
            },
        )
    }

    /// Builds the record that the topic retains: the decisions, with the sequences of the
    /// deliveries and parks. Remote ones get sequence 0.
    pub(crate) fn into_decisions(
        self,
        decisions: &[Decision],
        plan: Plan<'_>,
        revision: Revision,
    ) -> Decisions {
        if decisions.is_empty() {
            return Decisions {
                revision,
                ..Decisions::default()
            };
        }

        // The record may cover only the first decisions, with their deliveries and parks.
        let delivery_count: usize = decisions
            .iter()
            .map(|decision| decision.deliveries as usize)
            .sum();
        let delivery_count = delivery_count.min(limit::DECISIONS_KEPT_MAX);
        let park_count = decisions
            .iter()
            .filter(|decision| decision.outcome == Verdict::Parked)
            .count();

        let mut local_sequences = self.parked.iter().copied();
        let park_sequences = plan.parked.iter().take(park_count).map(|park| {
            match plan.elsewhere.subscription(park.subscription) {
                Some(_) => 0,
                None => local_sequences.next().unwrap_or(0),
            }
        });

        Decisions {
            revision,
            decisions: decisions.to_vec(),
            entries: self.entries(plan).take(delivery_count).collect(),
            parked: park_sequences.collect(),
            redone_by: None,
            times: Vec::new(),
        }
    }
}

impl Machine<dyn Tables> {
    /// Checks that the queues, parked lists and outboxes have capacity for the whole plan.
    pub(crate) fn check_fits(&self, plan: &SplitPlan<'_>) -> Result<(), Refusal> {
        self.admit_all(plan)?;
        self.check_lists_and_outboxes(plan)
    }

    /// As [`Self::check_fits`], but a queue need only have capacity for one of its deliveries.
    pub(super) fn check_any_capacity(&self, plan: &SplitPlan<'_>) -> Result<(), Refusal> {
        let local_queues = plan.deliveries.iter().map(Delivery::target);
        let remote_queues = plan.remote.iter().filter_map(|step| step.to.queue());
        for queue in local_queues.chain(remote_queues) {
            self.admit(queue, plan.intake, 1)?;
        }
        self.check_lists_and_outboxes(plan)
    }

    fn check_lists_and_outboxes(&self, plan: &SplitPlan<'_>) -> Result<(), Refusal> {
        self.parked.check_capacity(&plan.parked)?;

        // A delivery needs an outbox if it was planned for another group, or its queue has moved.
        let remote_groups = plan.remote.iter().map(|step| step.group);
        let local_queues = plan.deliveries.iter().map(Delivery::target);
        let forwarding_groups = local_queues.filter_map(|id| self.moves.forward_to(id));
        let groups: BTreeSet<_> = remote_groups.chain(forwarding_groups).collect();
        self.outboxes.check_capacity(groups)
    }

    /// Checks that each queue has capacity for its deliveries.
    fn admit_all(&self, plan: &SplitPlan<'_>) -> Result<(), Refusal> {
        // Usually each queue could take all deliveries, and they need not be counted by queue.
        let total = plan.deliveries.len() as u64;
        let has_capacity_for_all = |delivery: &Delivery| {
            let queue = self.queues.get(delivery.target());
            queue.is_some_and(|queue| queue.vacancy().takes(plan.intake, total))
        };
        if self.vacancies.is_empty() && plan.deliveries.iter().all(has_capacity_for_all) {
            return Ok(());
        }

        let mut counts = BTreeMap::<QueueId, u64>::new();

        let mut admit = |id| {
            let count = counts.entry(id).or_default();
            *count += 1;
            self.admit(id, plan.intake, *count)
        };
        for id in plan.deliveries.iter().map(Delivery::target) {
            if self.queues.get(id).is_none() && self.moves.forward_to(id).is_none() {
                return Err(Refusal::StalePlan(self.state.revision));
            }
            admit(id)?;
        }

        let mut remote_queues = plan.remote.iter().filter_map(|step| step.to.queue());
        remote_queues.try_for_each(admit)
    }

    /// Executes a new plan of a stored event, if all of it fits.
    pub(crate) fn execute_if_fits(
        &mut self,
        plan: Plan<'_>,
        split: &SplitPlan<'_>,
        payloads: &[PayloadRef],
    ) -> Result<Result<PlanSequences, Refusal>, Fault> {
        if let Err(refusal) = self.check_fits(split) {
            return Ok(Err(refusal));
        }
        self.retain_and_execute(plan, split, payloads).map(Ok)
    }

    /// Retains the payloads of `plan`, and executes it. `split` is the same plan, and must fit.
    pub(crate) fn retain_and_execute(
        &mut self,
        plan: Plan<'_>,
        split: &SplitPlan<'_>,
        payloads: &[PayloadRef],
    ) -> Result<PlanSequences, Fault> {
        // Retain first, because a full `drop_oldest` queue may drop entries of this same event.
        let delivered = plan.deliveries.iter().map(|delivery| delivery.payload);
        for ordinal in delivered.chain(plan.parked.iter().map(|park| park.payload)) {
            self.tables.retain(payload_at(payloads, ordinal)?, 1);
        }
        self.execute(split, plan.revision, payloads)
    }

    /// Executes a plan that fits. The caller must retain one reference for each delivery and park.
    pub(crate) fn execute(
        &mut self,
        plan: &SplitPlan<'_>,
        revision: Revision,
        payloads: &[PayloadRef],
    ) -> Result<PlanSequences, Fault> {
        let mut origin = None;
        if self.format.has(Feature::Repairs) {
            origin = plan.retained.or(plan.retained_elsewhere);
        }

        let mut sequences = PlanSequences::default();
        for delivery in plan.deliveries.iter() {
            let payload = payload_at(payloads, delivery.payload)?;
            let mut delivery = with_event_delay(delivery, plan.delay_ms);
            delivery.marks.origin = origin;
            let sequence = self.deliver(&delivery, payload, plan.intake)?;
            sequences.entries.push(sequence);
        }

        for park in plan.parked.iter() {
            let payload = payload_at(payloads, park.payload)?;
            let mut parked = ParkedRow::new(park, payload, self.state.time, plan.retained);
            parked.retained_elsewhere = plan.retained_elsewhere;
            let sequence = self
                .parked
                .park(&mut self.tables, park.subscription, &parked);
            sequences.parked.push(sequence);
        }

        for RemoteStep { group, payload, to } in &plan.remote {
            let outgoing = OutboxRow {
                payload: payload_at(payloads, *payload)?,
                revision,
                accepted_at: self.state.time,
                to: match origin {
                    Some(origin) => to.clone().with_origin(origin),
                    None => to.clone(),
                },
            };
            if let Some(queue) = to.queue() {
                self.fill_vacancy(queue, outgoing.payload);
            }
            self.outboxes.push(&mut self.tables, *group, &outgoing);
        }
        Ok(sequences)
    }
}
