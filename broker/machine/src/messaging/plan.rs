//! A plan over several groups: what this group does itself, and what it accepts for others.

use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};

use millrace_model::log::command::{CarriedTo, Delivery, Elsewhere, Park};
use millrace_model::messaging::decision::Verdict;
use millrace_model::messaging::intake::Intake;
use millrace_model::{
    Decision, Decisions, Fault, GroupId, PayloadRef, QueueId, Refusal, Revision, Tables, TopicId,
    limit,
};

use super::outbox::Outgoing;
use super::parked::Parked;
use super::payloads::place;
use crate::Machine;

/// The plan of one event, parted by groups.
pub(crate) struct Parted<'a> {
    /// Deliveries into queues of this group.
    pub(crate) deliveries: Cow<'a, [Delivery]>,
    /// Parks in lists of this group.
    pub(crate) parked: Cow<'a, [Park]>,
    /// Deliveries to other groups, with the ordinals of their payloads.
    away: Vec<(GroupId, u32, CarriedTo)>,
    intake: Intake,
    /// The delay of the event, for deliveries without their own.
    delay_ms: Option<u64>,
    /// The event that its topic keeps, with the topic.
    of: Option<(TopicId, u64)>,
}

/// The sequences that the deliveries and parks of a plan got in this group, in order.
#[derive(Debug, Default)]
pub(crate) struct Placed {
    entries: Vec<u64>,
    parked: Vec<u64>,
}

impl<'a> Parted<'a> {
    pub(crate) fn new(
        (deliveries, parked): (&'a [Delivery], &'a [Park]),
        (intake, delay_ms): (Intake, Option<u64>),
        elsewhere: &Elsewhere,
        of: Option<(TopicId, u64)>,
    ) -> Self {
        let mut parted = Self {
            deliveries: Cow::Borrowed(deliveries),
            parked: Cow::Borrowed(parked),
            away: Vec::new(),
            intake,
            delay_ms,
            of,
        };
        if !elsewhere.is_empty() {
            parted.part(elsewhere);
        }
        parted
    }

    /// Whether the topic keeps the event.
    pub(crate) fn is_kept(&self) -> bool {
        self.of.is_some()
    }

    fn part(&mut self, elsewhere: &Elsewhere) {
        let (away, intake, delay_ms) = (&mut self.away, self.intake, self.delay_ms);
        self.deliveries.to_mut().retain(|delivery| {
            let group = elsewhere.queue(delivery.target());
            let to = queue(&delayed(delivery, delay_ms), intake);
            away.extend(group.map(|group| (group, delivery.payload, to)));
            group.is_none()
        });
        self.parked.to_mut().retain(|park| {
            let group = elsewhere.subscription(park.subscription);
            away.extend(group.map(|group| (group, park.payload, list(park))));
            group.is_none()
        });
    }
}

/// A delivery with its own delay, or that of its event.
fn delayed(delivery: &Delivery, delay_ms: Option<u64>) -> Delivery {
    Delivery {
        delay_ms: delivery.delay_ms.or(delay_ms),
        ..*delivery
    }
}

/// A delivery into another group.
pub(crate) fn queue(delivery: &Delivery, intake: Intake) -> CarriedTo {
    CarriedTo::entry(
        delivery.target(),
        delivery.delay_ms,
        delivery.marks,
        intake.is_repair(),
    )
}

pub(crate) fn list(park: &Park) -> CarriedTo {
    CarriedTo::Parked {
        subscription: park.subscription,
        code: park.code.clone(),
        detail: park.detail.clone(),
        plugin: park.plugin.clone(),
        fuel: park.fuel,
    }
}

impl Placed {
    /// The sequence of the first delivery in this group; 0 without one.
    pub(crate) fn first_entry(&self) -> u64 {
        self.entries.first().copied().unwrap_or(0)
    }

    /// Adds the place of an event that stays in its list, behind those of the parks `before` it.
    pub(crate) fn stays(&mut self, before: &[Park], elsewhere: &Elsewhere, sequence: u64) {
        let is_here = |park: &&Park| elsewhere.subscription(park.subscription).is_none();
        let at = before.iter().filter(is_here).count();
        self.parked.insert(at, sequence);
    }

    /// The decisions of a plan, as the topic keeps them: with the places of its deliveries and
    /// parks, except of those in other groups.
    pub(crate) fn decisions(
        self,
        made: &[Decision],
        (deliveries, parks): (&[Delivery], &[Park]),
        (revision, elsewhere): (Revision, &Elsewhere),
    ) -> Decisions {
        if made.is_empty() {
            return Decisions {
                revision,
                ..Decisions::default()
            };
        }
        let (mut entries, mut parked) = (self.entries.into_iter(), self.parked.into_iter());
        let entry = |delivery: &Delivery| {
            let is_here = elsewhere.queue(delivery.target()).is_none();
            let sequence = is_here.then(|| entries.next()).flatten();
            (delivery.queue, sequence.unwrap_or(0))
        };
        let park = |park: &Park| {
            let is_here = elsewhere.subscription(park.subscription).is_none();
            is_here.then(|| parked.next()).flatten().unwrap_or(0)
        };
        // The event may have more decisions and deliveries than are kept.
        let told: usize = made.iter().map(|made| made.deliveries as usize).sum();
        let told = told.min(limit::DECISIONS_KEPT_MAX);
        let parks_told = made.iter().filter(|made| made.outcome == Verdict::Parked);
        Decisions {
            revision,
            made: made.to_vec(),
            entries: deliveries.iter().take(told).map(entry).collect(),
            parked: parks.iter().take(parks_told.count()).map(park).collect(),
            redone_by: None,
            times: Vec::new(),
        }
    }
}

impl Machine<dyn Tables> {
    /// Whether all of a plan fits: into queues and lists here, and on the way to other groups.
    pub(crate) fn fits(&self, plan: &Parted<'_>) -> Result<(), Refusal> {
        self.admit_all(plan)?;
        self.parked.room(&plan.parked)?;
        let away = plan.away.iter().map(|(group, ..)| *group);
        let moved = plan.deliveries.iter();
        let moved = moved.filter_map(|delivery| self.moves.onward(delivery.target()));
        self.outboxes
            .room(away.chain(moved).collect::<BTreeSet<_>>())
    }

    /// Whether the queues of a plan take all its deliveries.
    fn admit_all(&self, plan: &Parted<'_>) -> Result<(), Refusal> {
        let all = plan.deliveries.len() as u64;
        let takes_all = |delivery: &Delivery| {
            let queue = self.queues.get(delivery.target());
            queue.is_some_and(|it| it.vacancy().takes(plan.intake, all))
        };
        if self.vacancies.is_empty() && plan.deliveries.iter().all(takes_all) {
            return Ok(());
        }
        let mut counts = BTreeMap::<QueueId, u64>::new();
        let mut admit = |id| {
            let count = counts.entry(id).or_default();
            *count += 1;
            self.admit(id, plan.intake, *count)
        };
        for id in plan.deliveries.iter().map(Delivery::target) {
            if self.queues.get(id).is_none() && self.moves.onward(id).is_none() {
                return Err(Refusal::StalePlan(self.state.revision));
            }
            admit(id)?;
        }
        let mut away = plan.away.iter().filter_map(|(.., to)| to.queue());
        away.try_for_each(admit)
    }

    /// Follows a new plan of a stored event if all of it fits, and says where that brought the
    /// event.
    pub(crate) fn replan(
        &mut self,
        (deliveries, parks): (&[Delivery], &[Park]),
        (revision, elsewhere): (Revision, &Elsewhere),
        places: &[PayloadRef],
        (of, intake): (Option<(TopicId, u64)>, Intake),
    ) -> Result<Result<Placed, Refusal>, Fault> {
        let plan = Parted::new((deliveries, parks), (intake, None), elsewhere, of);
        if let Err(refusal) = self.fits(&plan) {
            return Ok(Err(refusal));
        }
        self.carry_out(&plan, (deliveries, parks), revision, places)
            .map(Ok)
    }

    /// Like `replan`, for a plan that is known to fit. `plan` has the same deliveries and parks,
    /// split by group.
    pub(crate) fn carry_out(
        &mut self,
        plan: &Parted<'_>,
        (deliveries, parks): (&[Delivery], &[Park]),
        revision: Revision,
        places: &[PayloadRef],
    ) -> Result<Placed, Fault> {
        // First: a full queue that drops its oldest entries may drop some of this very event.
        let delivered = deliveries.iter().map(|delivery| delivery.payload);
        for ordinal in delivered.chain(parks.iter().map(|park| park.payload)) {
            self.tables.retain(place(places, ordinal)?, 1);
        }
        self.follow(plan, revision, places)
    }

    /// Follows a plan that fits, and says where that brought the event. The references are the
    /// caller's to count: one for each delivery and park.
    pub(crate) fn follow(
        &mut self,
        plan: &Parted<'_>,
        revision: Revision,
        places: &[PayloadRef],
    ) -> Result<Placed, Fault> {
        let mut placed = Placed::default();
        for delivery in plan.deliveries.iter() {
            let payload = place(places, delivery.payload)?;
            let entry = self.deliver(&delayed(delivery, plan.delay_ms), payload, plan.intake)?;
            placed.entries.push(entry);
        }
        for park in plan.parked.iter() {
            let payload = place(places, park.payload)?;
            let parked = Parked::new(park, payload, self.state.at, plan.of);
            let sequence = self
                .parked
                .park(&mut self.tables, park.subscription, &parked);
            placed.parked.push(sequence);
        }
        for (group, ordinal, to) in &plan.away {
            let outgoing = Outgoing {
                payload: place(places, *ordinal)?,
                revision,
                accepted_at: self.state.at,
                to: to.clone(),
            };
            if let Some(queue) = to.queue() {
                self.fill_vacancy(queue, outgoing.payload);
            }
            self.outboxes.push(&mut self.tables, *group, &outgoing);
        }
        Ok(placed)
    }
}
