//! The timeline of an event in each queue that it was delivered to.
//!
//! It joins three records: the topic's of deliveries and resends, the queues' of exits (`trail`),
//! and the messages that still wait. A message that none of them accounts for is `unknown`.

mod trail;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use bytes::Bytes;
use millrace_model::auth::access::Resource;
use millrace_model::catalog::{Queue, Topic};
use millrace_model::log::query::{PeekedEntry, RetainedEventRef};
use millrace_model::messaging::decision::RecordedStatus;
use millrace_model::messaging::exit::ExitOutcome;
use millrace_model::messaging::timeline::{HistoryGap, NamedExit, Timeline, TimelineStep};
use millrace_model::{Catalog, Name, Origin, QueueId, Timestamp, TopicId};
use tokio::time::Instant;

use self::trail::{Tracker, Trail};
use super::Observe;
use super::explanation::{DeliveryState, DeliveryStatus, SubscriptionDecision};
use crate::messaging::scan::SCAN_TIME;
use crate::{Principal, ServiceError};

/// The messages of one event that were delivered to one queue.
struct Deliveries {
    queue: Arc<Queue>,
    /// How many the topic has on record, with the copies from before a replay or resend.
    count: usize,
    /// Known if the publish made them.
    delivered_at: Option<Timestamp>,
    /// The time of each run.
    resends: BTreeMap<u64, Timestamp>,
    /// Whether another queue's message of the event was redriven into this one.
    has_foreign_copy: bool,
    trail: Trail,
}

impl Deliveries {
    /// Whether the history shows that no message exists any more, so that none needs a search.
    fn have_all_left(&self) -> bool {
        // A full record forgets the copies from before a resend, and a rewind adds copies.
        let may_have_more =
            !self.resends.is_empty() || self.trail.can_rewind || self.has_foreign_copy;
        self.trail.final_exits >= self.count && !may_have_more
    }

    fn is_for(&self, delivery: &DeliveryStatus) -> bool {
        delivery.queue_id == Some(self.queue.id)
    }
}

impl Observe<'_> {
    /// Finds out what became of the messages of an event, the only item of `page`. Completes their
    /// deliveries in `decisions`, and returns the timeline of each queue.
    pub(super) async fn trace(
        self,
        principal: Principal,
        topic: &Topic,
        page: &[(RetainedEventRef, Bytes)],
        decisions: &mut [SubscriptionDecision],
    ) -> Result<Vec<Timeline>, ServiceError> {
        let Some((event, _)) = page.first() else {
            return Ok(Vec::new());
        };
        let by_queue = self
            .read_exits(principal, (topic.id, *event), decisions)
            .await?;
        self.find_messages(principal, topic, page, decisions).await;
        for deliveries in &by_queue {
            confirm_resent_copy(deliveries, decisions);
        }

        let timelines = by_queue.iter();
        Ok(timelines.map(|queue| timeline(queue, decisions)).collect())
    }

    /// Reads the exits of an event's messages, and marks the deliveries that need no search.
    async fn read_exits(
        self,
        principal: Principal,
        (topic, event): (TopicId, RetainedEventRef),
        decisions: &mut [SubscriptionDecision],
    ) -> Result<Vec<Deliveries>, ServiceError> {
        let catalog = self.context.log().catalog();
        let mut by_queue = self.group_by_queue(principal, &catalog, event, decisions);

        // A message that waits under its recorded sequence has had no exit.
        let waiting_counts = Vec::from_iter(by_queue.iter().map(|deliveries| {
            let own = all_deliveries(decisions).filter(|delivery| deliveries.is_for(delivery));
            own.filter(|delivery| delivery.entry.is_some()).count()
        }));

        let origin = Origin {
            topic,
            sequence: event.sequence,
        };
        let deadline = Instant::now() + 4 * SCAN_TIME;
        let owned = self.owned();
        let reading = self.messaging().in_scan_lane(async move |_| {
            let tracker = Tracker {
                observe: owned.part(),
                principal,
                catalog: &catalog,
                origin,
                accepted_at: event.accepted_at,
                deadline,
            };
            for (deliveries, waiting) in by_queue.iter_mut().zip(waiting_counts) {
                let absent = deliveries.count.saturating_sub(waiting);
                if absent > 0 {
                    let expected = deliveries.resends.is_empty().then_some(absent);
                    deliveries.trail = tracker.follow(&deliveries.queue, expected).await;
                }
            }
            follow_foreign_copies(&tracker, &mut by_queue).await;
            Ok(by_queue)
        });
        let by_queue = reading.await?;

        for deliveries in &by_queue {
            let all = decisions.iter_mut().flat_map(|decision| &mut decision.to);
            for delivery in all.filter(|delivery| deliveries.is_for(delivery)) {
                delivery.has_left = deliveries.have_all_left();
                delivery.exits = exits_of(delivery, deliveries);
            }
        }
        Ok(by_queue)
    }

    /// Lists the queues that the caller may read, in the order of their first deliveries.
    fn group_by_queue(
        self,
        principal: Principal,
        catalog: &Catalog,
        event: RetainedEventRef,
        decisions: &[SubscriptionDecision],
    ) -> Vec<Deliveries> {
        let mut by_queue = Vec::<Deliveries>::new();
        let mut indexes = BTreeMap::<QueueId, usize>::new();
        for decision in decisions {
            for message in &decision.messages {
                let Some(queue) = catalog.whole_queue(message.queue) else {
                    continue;
                };
                let resource = Resource::Queue(queue.name.as_str());
                if queue.name.account().is_some() || !self.auth().may_get(principal, resource) {
                    continue;
                }

                let index = *indexes.entry(queue.id).or_insert(by_queue.len());
                if index == by_queue.len() {
                    by_queue.push(Deliveries {
                        queue: Arc::clone(queue),
                        count: 0,
                        delivered_at: None,
                        resends: BTreeMap::new(),
                        has_foreign_copy: false,
                        trail: Trail::default(),
                    });
                }

                let deliveries = &mut by_queue[index];
                if message.detail.status != RecordedStatus::Retracting {
                    deliveries.count += 1;
                }
                if decision.is_at_publish {
                    deliveries.delivered_at = Some(event.accepted_at);
                }
                let own = decision.resends.iter().filter(|run| run.queue == queue.id);
                deliveries.resends.extend(own.map(|run| (run.run, run.at)));
            }
        }
        by_queue
    }
}

/// Reads the whole trail of each queue into which another queue's message was redriven. The exit of
/// that copy may have been taken for the exit of the queue's own message.
async fn follow_foreign_copies(tracker: &Tracker<'_>, by_queue: &mut [Deliveries]) {
    let mut targets = BTreeSet::new();
    for deliveries in &*by_queue {
        let exits = deliveries.trail.exits.iter();
        let redrives = exits.filter(|exit| exit.outcome == ExitOutcome::Redriven);
        let names = redrives.filter_map(|exit| exit.to.clone());
        targets.extend(names.filter(|name| *name != deliveries.queue.name));
    }

    for deliveries in by_queue {
        if targets.contains(&deliveries.queue.name) {
            deliveries.has_foreign_copy = true;
            deliveries.trail = tracker.follow(&deliveries.queue, None).await;
        }
    }
}

/// The search ends at the first copy of a resent message, and doubts its result. Removes that doubt
/// if all other copies are on record as having left.
fn confirm_resent_copy(deliveries: &Deliveries, decisions: &mut [SubscriptionDecision]) {
    let trail = &deliveries.trail;
    let is_only_copy = trail.final_exits + 1 == deliveries.count && !trail.can_rewind;
    if deliveries.resends.is_empty() || !is_only_copy || trail.gap.is_some() {
        return;
    }

    for delivery in decisions.iter_mut().flat_map(|decision| &mut decision.to) {
        if deliveries.is_for(delivery) && delivery.found.is_some() {
            delivery.is_search_incomplete = false;
        }
    }
}

fn all_deliveries(decisions: &[SubscriptionDecision]) -> impl Iterator<Item = &DeliveryStatus> {
    decisions.iter().flat_map(|decision| &decision.to)
}

/// Returns the exits that are known to belong to one delivery.
fn exits_of(delivery: &DeliveryStatus, deliveries: &Deliveries) -> Vec<NamedExit> {
    let name = &deliveries.queue.name;
    let is_own = |exit: &&NamedExit| {
        let left_queue = exit.queue == *name && Some(exit.sequence) == delivery.sequence;
        let was_its_letter =
            exit.source.as_ref() == Some(name) && exit.source_sequence == delivery.sequence;
        deliveries.count == delivery.records.len() || left_queue || was_its_letter
    };
    let exits = deliveries.trail.exits.iter();
    exits.filter(is_own).cloned().collect()
}

/// Builds the timeline of one queue, once the messages that still wait have been searched for.
fn timeline(deliveries: &Deliveries, decisions: &[SubscriptionDecision]) -> Timeline {
    let name = &deliveries.queue.name;
    let mut waiting = BTreeMap::<(&Name, u64), &PeekedEntry>::new();
    for delivery in all_deliveries(decisions).filter(|delivery| deliveries.is_for(delivery)) {
        let in_place = delivery.entry.as_ref().map(|entry| (name, entry));
        let moved = delivery.found.as_ref().map(|(queue, entry)| (queue, entry));
        if let Some((queue, entry)) = in_place.or(moved) {
            waiting.insert((queue, entry.sequence), entry);
        }
    }

    let trail = &deliveries.trail;
    let mut steps = Vec::from_iter(trail.exits.iter().map(exit_step));
    steps.extend(deliveries.resends.values().map(|at| TimelineStep {
        step: "resent",
        at: Some(*at),
        ..TimelineStep::default()
    }));
    steps.sort_by_key(|step| (step.at, step.step != "resent"));

    // Without the whole history, the earliest known message need not be the first.
    let mut delivered_at = deliveries.delivered_at;
    if delivered_at.is_none() && trail.gap.is_none() {
        let of_exits = trail.exits.iter().map(|exit| exit.enqueued_at);
        let of_waiting = waiting.values().map(|entry| entry.enqueued_at);
        delivered_at = of_exits.chain(of_waiting).min();
    }
    let delivered = TimelineStep {
        step: "delivered",
        at: delivered_at,
        ..TimelineStep::default()
    };
    steps.insert(0, delivered);

    steps.extend(waiting.iter().map(|((queue, _), entry)| TimelineStep {
        step: DeliveryState::from(entry.state).as_str(),
        queue: Some((*queue).clone()),
        sequence: Some(entry.sequence),
        receive_count: Some(entry.receive_count),
        ..TimelineStep::default()
    }));
    if trail.final_exits + waiting.len() < deliveries.count {
        steps.push(TimelineStep {
            step: "unknown",
            ..TimelineStep::default()
        });
    }

    let mut history_since = None;
    if trail.gap == Some(HistoryGap::BeforeHistory) {
        history_since = trail.complete_since;
    }
    Timeline {
        queue: name.clone(),
        steps,
        gap: trail.gap,
        history_since,
    }
}

fn exit_step(exit: &NamedExit) -> TimelineStep {
    TimelineStep {
        step: exit.outcome.as_str(),
        at: Some(exit.at),
        queue: Some(exit.queue.clone()),
        sequence: Some(exit.sequence),
        receive_count: Some(exit.receive_count),
        to: exit.to.clone(),
        reason: exit.reason,
    }
}
