//! [`Draft`]: the unfinished plan of one event.
//!
//! An *edit* is the event as a plugin has changed it. The plan stores each distinct edit once, in
//! [`Plan::bodies`]. A delivery refers to its content by a payload number: 0 for the published
//! event, and from 1 for the edits.

use std::sync::Arc;

use bytes::Bytes;
use millrace_model::base::id::Revision;
use millrace_model::event::Event;
use millrace_model::limit::{
    DECISIONS_KEPT_MAX, EVENT_DECISIONS_MAX, EVENT_DELIVERIES_MAX, EVENT_EDITS_BYTES_MAX,
};
use millrace_model::log::command::{Delivery, Park};
use millrace_model::messaging::decision::Decision;
use millrace_model::messaging::output::UNTOUCHED;
use millrace_model::messaging::state::Writes;
use millrace_model::rollout::change::Trace;
use millrace_model::router::{Explained, Plan, PlanError, Rejection};
use millrace_model::time::Timestamp;

use crate::call::plan_budget::PlanBudget;
use crate::runtime::instance::writes_bytes;

/// The number of recent edits that are searched for a duplicate of a new one.
const COMPARED_EDITS_MAX: usize = 16;

/// The `deliverat` that a plugin gave an event; `None` if it removed the attribute.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Due(pub(crate) Option<Timestamp>);

/// An event that is being routed: as published, or as a plugin edited it.
#[derive(Clone, Debug)]
pub(crate) struct RoutedEvent {
    /// Its index in the request.
    pub(crate) index: usize,
    /// The edit, if a plugin has made one.
    pub(crate) edited: Option<Arc<Event>>,
    /// The number of its payload in the plan.
    pub(crate) payload: u32,
    /// The hash of its content for the delivery record, or [`UNTOUCHED`].
    pub(crate) content: u64,
    /// Delay of its deliveries, in milliseconds.
    pub(crate) delay_ms: Option<u64>,
    /// Set if a plugin changed its delivery time. `delay_ms` takes precedence.
    pub(crate) due: Option<Due>,
}

impl RoutedEvent {
    /// An event of the request as it was published.
    pub(crate) fn published(index: usize) -> Self {
        Self {
            index,
            edited: None,
            payload: 0,
            content: UNTOUCHED,
            delay_ms: None,
            due: None,
        }
    }

    /// Returns the edit, or else the published event.
    pub(crate) fn event<'e>(&'e self, events: &'e [Event]) -> &'e Event {
        self.edited.as_deref().unwrap_or(&events[self.index])
    }

    /// Its payload and delay.
    pub(crate) fn payload_and_delay(&self) -> (u32, Option<u64>) {
        (self.payload, self.delay_ms)
    }

    /// Approximate bytes that it holds while it is forwarded to a topic.
    pub(crate) fn bytes(&self) -> usize {
        let edited = self.edited.as_ref();
        size_of::<Self>() + edited.map_or(0, |event| size_of::<Event>() + event.data.bytes().len())
    }
}

/// The unfinished plan of one event.
///
/// Invariant: its memory is charged to the `PlanBudget` of its request.
#[derive(Debug, Default)]
pub(crate) struct Draft {
    plan: Plan,
    /// The number of its deliveries, parks and hops.
    steps: usize,
    /// Decisions of subscriptions about it.
    decisions: usize,
    /// Steps that filters have taken for it.
    pub(crate) filter_steps: u64,
    /// Bytes of its edits.
    edited_bytes: usize,
    /// Bytes that it holds of the request's budget.
    bytes: usize,
    /// Whether it exceeded a limit, so that nothing more is planned for it.
    is_over: bool,
}

impl Draft {
    /// Whether the event exceeded a limit, so that nothing more is planned for it.
    pub(crate) fn is_over(&self) -> bool {
        self.is_over
    }

    /// Counts one decision for each subscription of a topic at which the event arrives. Returns
    /// `false` if the event has exceeded a limit.
    pub(crate) fn reserve_decisions(
        &mut self,
        budget: &PlanBudget<'_>,
        subscriptions: usize,
    ) -> bool {
        self.decisions += subscriptions;
        if self.decisions > EVENT_DECISIONS_MAX {
            self.abort(budget, Rejection::TooManyDeliveries);
        }
        !self.is_over
    }

    /// Reserves one more delivery, park or hop of `bytes` bytes. At a limit, refuses the event and
    /// returns `false`.
    ///
    /// # Errors
    /// [`PlanError`] when the node's budget is used up.
    pub(crate) fn reserve_step(
        &mut self,
        budget: &PlanBudget<'_>,
        bytes: usize,
    ) -> Result<bool, PlanError> {
        if self.is_over {
            return Ok(false);
        }
        if self.steps >= EVENT_DELIVERIES_MAX {
            self.abort(budget, Rejection::TooManyDeliveries);
            return Ok(false);
        }
        self.steps += 1;
        self.reserve(budget, bytes)
    }

    /// Reserves `bytes` more for this event. If the request's budget is used up, refuses the event
    /// and returns `false`.
    ///
    /// # Errors
    /// [`PlanError`] when the node's budget is used up.
    pub(crate) fn reserve(
        &mut self,
        budget: &PlanBudget<'_>,
        bytes: usize,
    ) -> Result<bool, PlanError> {
        if self.is_over {
            return Ok(false);
        }
        if budget.take(bytes)? {
            self.bytes += bytes;
            return Ok(true);
        }
        self.abort(budget, Rejection::PlansTooLarge);
        Ok(false)
    }

    /// Records the state writes that a plugin made for the event.
    ///
    /// # Errors
    /// As [`Draft::reserve`].
    pub(crate) fn record_writes(
        &mut self,
        budget: &PlanBudget<'_>,
        writes: Writes,
    ) -> Result<(), PlanError> {
        if self.reserve(budget, writes_bytes(writes.iter()))? {
            self.plan.writes = writes;
        }
        Ok(())
    }

    /// Notes that a plugin failed on the event: its state writes for the event are discarded.
    pub(crate) fn note_failure(&mut self) {
        self.plan.has_failed = true;
        self.plan.writes = Writes::default();
    }

    pub(crate) fn trace(&mut self) -> &mut Trace {
        self.plan.trace.get_or_insert_default()
    }

    /// Rejects the event and stops its planning: discards the plan so far, including a rejection
    /// from [`Draft::reject`], and releases its memory for other events.
    pub(crate) fn abort(&mut self, budget: &PlanBudget<'_>, rejection: Rejection) {
        if self.is_over {
            return;
        }
        self.is_over = true;
        budget.give_back(std::mem::take(&mut self.bytes));
        self.plan = Plan {
            rejection: Some(rejection),
            ..Plan::default()
        };
    }

    /// Counts `bytes` more of edits if they fit the event's limit. Returns whether they do.
    pub(crate) fn reserve_edited_bytes(&mut self, bytes: usize) -> bool {
        let sum = self.edited_bytes.saturating_add(bytes);
        let fits = sum <= EVENT_EDITS_BYTES_MAX;
        if fits {
            self.edited_bytes = sum;
        }
        fits
    }

    /// Whether a plugin has edited the event on any path.
    pub(crate) fn has_edits(&self) -> bool {
        !self.plan.bodies.is_empty()
    }

    /// Adds an edit unless the plan has an equal one, and returns its payload number.
    pub(crate) fn add_edit(&mut self, stored: Bytes) -> u32 {
        let bodies = &mut self.plan.bodies;
        let mut recent = (0..bodies.len()).rev().take(COMPARED_EDITS_MAX);
        let index = recent
            .find(|index| bodies[*index] == stored)
            .unwrap_or_else(|| {
                bodies.push(stored);
                bodies.len() - 1
            });
        u32::try_from(index + 1).expect("the edits of an event are bounded in bytes")
    }

    /// Adds a delivery that was reserved with [`Draft::reserve_step`].
    pub(crate) fn deliver(&mut self, delivery: Delivery) {
        self.plan.deliveries.push(delivery);
    }

    /// Gives the last delivery a time other than that of the published event.
    pub(crate) fn reschedule(&mut self, due: Due) {
        let last = self.plan.deliveries.len() - 1;
        self.plan.rescheduled.push((last, due.0));
    }

    /// Adds a park that was reserved with [`Draft::reserve_step`].
    pub(crate) fn park(&mut self, park: Park) {
        self.plan.parked.push(park);
    }

    /// Rejects the event. Unlike after [`Draft::abort`], planning continues, and the explanation is
    /// kept. Only the first rejection is reported.
    pub(crate) fn reject(&mut self, rejection: Rejection) {
        self.plan.rejection.get_or_insert(rejection);
    }

    /// Notes that the event arrives at a topic whose subscriptions last changed at `since`.
    pub(crate) fn arrives_at(&mut self, since: Revision) {
        self.plan.since = self.plan.since.max(since);
    }

    /// Whether the topic keeps one more decision about the event.
    pub(crate) fn keeps_more(&self) -> bool {
        self.plan.decisions.len() < DECISIONS_KEPT_MAX
    }

    /// Adds a decision for the topic to keep, reserved with [`Draft::reserve`].
    pub(crate) fn decide(&mut self, decision: Decision) {
        self.plan.decisions.push(decision);
    }

    /// Notes the hash of the bytes of the next deliveries, for a redo.
    pub(crate) fn hash_next(&mut self, byte_hash: u64, deliveries: usize) {
        let planned = self.plan.deliveries.len();
        self.plan.byte_hashes.resize(planned, 0);
        self.plan
            .byte_hashes
            .resize(planned + deliveries, byte_hash);
    }

    /// Adds the explanation of one subscription, reserved with [`Draft::reserve`].
    pub(crate) fn explain(&mut self, explained: Explained) {
        self.plan.explained.push(explained);
    }

    /// The plan for inspection only. Unlike `finish`, this keeps unused edits, since the
    /// explanation refers to them.
    pub(crate) fn into_rehearsal(self) -> Plan {
        self.plan
    }

    /// The final plan. A refused event keeps only its refusal and explanation. Edits that no
    /// delivery or park uses are dropped.
    pub(crate) fn finish(self) -> Plan {
        let Self { mut plan, .. } = self;
        if plan.rejection.is_some() {
            return Plan {
                rejection: plan.rejection,
                explained: plan.explained,
                trace: plan.trace,
                ..Plan::default()
            };
        }
        if !plan.bodies.is_empty() {
            drop_unused(&mut plan);
        }
        plan
    }
}

/// Drops the edits made for a topic whose subscriptions then took nothing, and renumbers the rest.
fn drop_unused(plan: &mut Plan) {
    // Payload 0 is the event as published, which keeps its number. Edit `n` is payload `n + 1`.
    let mut is_used = vec![false; plan.bodies.len() + 1];
    is_used[0] = true;
    for delivery in &plan.deliveries {
        is_used[delivery.payload as usize] = true;
    }
    for park in &plan.parked {
        is_used[park.payload as usize] = true;
    }

    // A payload's new number is the count of the used ones before it.
    let mut new_numbers: Vec<u32> = Vec::with_capacity(is_used.len());
    let mut used_count = 0;
    for &used in &is_used {
        new_numbers.push(used_count);
        if used {
            used_count += 1;
        }
    }

    for delivery in &mut plan.deliveries {
        delivery.payload = new_numbers[delivery.payload as usize];
    }
    for park in &mut plan.parked {
        park.payload = new_numbers[park.payload as usize];
    }

    let mut payload = 0;
    plan.bodies.retain(|_| {
        payload += 1;
        is_used[payload]
    });
}

#[cfg(test)]
mod tests {
    use millrace_model::QueueId;

    use super::*;
    use crate::call::plan_budget::NodePlanBudget;

    fn delivery(payload: u32) -> Delivery {
        Delivery {
            queue: QueueId(1),
            payload,
            delay_ms: None,
            marks: millrace_model::EntryMetadata::default(),
            partition: None,
        }
    }

    #[test]
    fn unused_edits_are_dropped_and_the_others_renumbered() {
        let mut draft = Draft::default();
        for edit in ["one", "two", "three"] {
            draft.add_edit(edit.into());
        }
        draft.deliver(delivery(3));
        draft.deliver(delivery(0));
        draft.deliver(delivery(1));
        let plan = draft.finish();
        assert_eq!(plan.bodies, [Bytes::from("one"), Bytes::from("three")]);
        assert_eq!(plan.deliveries, [delivery(2), delivery(0), delivery(1)]);
    }

    #[test]
    fn equal_edits_are_stored_once() {
        let mut draft = Draft::default();
        let numbers = ["one", "two", "one", "two"].map(|edit| draft.add_edit(edit.into()));
        assert_eq!(numbers, [1, 2, 1, 2]);
        assert_eq!(draft.plan.bodies.len(), 2);
    }

    #[test]
    fn a_refused_event_has_nothing_but_the_refusal() {
        let mut draft = Draft::default();
        let payload = draft.add_edit("changed".into());
        draft.deliver(delivery(payload));
        let rejection = |code: &str| Rejection::ByPlugin {
            subscription: "s".into(),
            code: code.into(),
            detail: String::new(),
            may_succeed: false,
        };
        draft.reject(rejection("first"));
        draft.reject(rejection("second"));
        assert_eq!(
            draft.finish(),
            Plan {
                rejection: Some(rejection("first")),
                ..Plan::default()
            }
        );
    }

    #[test]
    fn an_event_past_a_limit_releases_its_memory_and_takes_no_more() -> Result<(), PlanError> {
        let node = NodePlanBudget::new(0);
        let budget = PlanBudget::new(&node, 100);
        let (mut large, mut small) = (Draft::default(), Draft::default());
        assert!(large.reserve_step(&budget, 60)? && !large.reserve_step(&budget, 60)?);
        assert!(large.is_over() && !large.reserve(&budget, 1)?);
        assert!(
            small.reserve_step(&budget, 100)?,
            "the other event has the room now"
        );
        let refused = large.finish().rejection;
        assert_eq!(refused, Some(Rejection::PlansTooLarge));
        for _ in 1..EVENT_DELIVERIES_MAX {
            assert!(small.reserve_step(&budget, 0)?);
        }
        assert!(!small.reserve_step(&budget, 0)?);
        let refused = small.finish().rejection;
        assert_eq!(refused, Some(Rejection::TooManyDeliveries));
        assert_eq!(budget.taken(), 0);
        Ok(())
    }
}
