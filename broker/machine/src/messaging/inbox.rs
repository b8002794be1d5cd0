//! Applies the deliveries that other groups send to this one, exactly once.
//!
//! Each source numbers its deliveries, and the inbox stores the last number applied. So a batch
//! that is sent again after a lost response or a change of leader has no effect.

use millrace_model::admin::health::TIME_OFFSET_MS;
use millrace_model::log::command::{
    Deliver, OutboxItem, OutboxTarget, Park, Receiver, RestoreOrder,
};
use millrace_model::messaging::totals::Entrance;
use millrace_model::{
    EntryMetadata, Fault, GroupId, Origin, Outcome, PayloadRef, QueueId, Refusal, Tables, Timestamp,
};
use serde::{Deserialize, Serialize};

use super::parked::ParkedRow;
use super::payloads::payload_at;
use super::plan;
use crate::Machine;
use crate::queue::Arrival;
use crate::storage::keys;
use crate::storage::records::{Record, Records};

/// The progress of the deliveries from one source group.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Inbox {
    /// The last applied sequence of the source's outbox.
    pub(crate) last: u64,
    /// How many items were dropped because their queue or subscription was deleted.
    pub(crate) dropped: u64,
}

pub(crate) type Inboxes = Records<Inbox>;

impl Record for Inbox {
    type Id = GroupId;
    const TAG: u8 = keys::INBOX;
    const NAME: &str = "an inbox";

    fn violation(&self) -> Option<&'static str> {
        (self.dropped > self.last).then_some("more deliveries were dropped than applied")
    }
}

/// Returns the arrival of a delivery, still without its delay and its marks.
fn unmarked_arrival(to: &OutboxTarget, payload: PayloadRef, accepted_at: Timestamp) -> Arrival {
    Arrival {
        payload,
        delay_ms: None,
        letter: None,
        accepted_at: Some(accepted_at),
        marks: EntryMetadata::default(),
        entrance: Entrance::Delivered,
        is_repair: matches!(
            to,
            OutboxTarget::Repaired { .. } | OutboxTarget::Replacement { .. }
        ),
    }
}

impl Machine<dyn Tables> {
    /// Applies deliveries from another group. Skips duplicates, and ignores a batch that follows a
    /// gap. Stops at a delivery that must wait for a move.
    pub(crate) fn apply_deliveries(
        &mut self,
        deliver: Deliver,
        payloads: &[PayloadRef],
    ) -> Result<Outcome, Fault> {
        if deliver.revision > self.state.revision {
            return Ok(Outcome::Refused(Refusal::StalePlan(self.state.revision)));
        }
        let last = self.inboxes.edit(deliver.source).last;
        if deliver.first > last + 1 {
            return Ok(Outcome::Carried(last));
        }

        // If the source's time is behind, its items would seem older than they are.
        let lag_ms = deliver
            .sent_at
            .map(|sent_at| self.state.time.since(sent_at));
        let shift_ms = lag_ms.filter(|ms| *ms > TIME_OFFSET_MS).unwrap_or(0);

        for (sequence, mut carried) in (deliver.first..).zip(deliver.items) {
            carried.accepted_at = carried.accepted_at.plus_ms(shift_ms);
            let payload = payload_at(payloads, carried.payload)?;
            if sequence <= self.inboxes.edit(deliver.source).last {
                continue;
            }
            if self.must_wait(deliver.source, &carried.to) {
                break;
            }
            let is_stored = self.apply_delivery(carried, payload)?;
            let inbox = self.inboxes.edit(deliver.source);
            assert_eq!(sequence, inbox.last + 1, "deliveries apply in order");
            inbox.last = sequence;
            inbox.dropped += u64::from(!is_stored);
        }
        let last = self.inboxes.edit(deliver.source).last;
        Ok(Outcome::Carried(last))
    }

    /// Whether a delivery must wait until its queue or topic has opened here. Only then is its
    /// sequence known. A replacement or an order also needs the entries that are in transit.
    fn must_wait(&self, source: GroupId, to: &OutboxTarget) -> bool {
        match to.receiver() {
            Receiver::Queue(id) => {
                let needs_entries = matches!(
                    to,
                    OutboxTarget::Replacement { .. } | OutboxTarget::Order(_)
                );
                self.moves.awaited_from(id) == Some(source)
                    || (needs_entries
                        && self
                            .queues
                            .get(id)
                            .is_some_and(|queue| queue.awaits_entries()))
            }
            Receiver::ParkedList(subscription) => {
                let phase = self.topic_moves.phase_of(subscription);
                // A moving topic without a forwarding target is arriving here.
                phase.is_some_and(|phase| phase.forward_to().is_none() && !phase.accepts_events())
            }
        }
    }

    /// Returns the group to forward a delivery to: the target of the queue's move. If the queue has
    /// yet to move here, that is the source group, which sends the delivery back later.
    pub(crate) fn forwarding_target(&self, queue: QueueId) -> Option<GroupId> {
        let target = self.moves.forward_to(queue);
        target.or_else(|| self.moves.awaited_from(queue))
    }

    /// Returns the group for a new delivery to a queue. A forwarding record counts only if the
    /// catalog places the queue here: an older record may name a group that no longer exists.
    pub(crate) fn route_to(&self, queue: QueueId, catalog_group: GroupId) -> GroupId {
        match self.forwarding_target(queue) {
            Some(target) if catalog_group == self.group => target,
            _ => catalog_group,
        }
    }

    /// Applies one delivery or park. Returns `false` if its queue or subscription was deleted.
    /// Limits do not apply, because the event was already acknowledged.
    pub(crate) fn apply_delivery(
        &mut self,
        carried: OutboxItem,
        payload: PayloadRef,
    ) -> Result<bool, Fault> {
        // The clock of the other leader may be ahead.
        let at = carried.accepted_at.min(self.state.time);
        let unmarked = unmarked_arrival(&carried.to, payload, at);
        let arrival = |delay_ms, marks| Arrival {
            delay_ms,
            marks,
            ..unmarked
        };

        let is_stored = match carried.to {
            OutboxTarget::Queue {
                queue,
                delay_ms,
                marks,
            }
            | OutboxTarget::Repaired {
                queue,
                delay_ms,
                marks,
            } => self.apply_entry(queue, arrival(delay_ms, marks))?,
            OutboxTarget::DeadLetter {
                queue,
                marks,
                letter,
            } => {
                let arrival = Arrival {
                    letter: Some(letter),
                    entrance: Entrance::DeadLetter,
                    ..arrival(Some(0), marks)
                };
                self.apply_entry(queue, arrival)?
            }
            OutboxTarget::Parked {
                subscription,
                code,
                detail,
                plugin,
                fuel,
            } => {
                let park = Park {
                    subscription,
                    payload: carried.payload,
                    code,
                    detail,
                    plugin,
                    fuel,
                };
                self.apply_park(at, &park, None, payload)?
            }
            OutboxTarget::ParkedFrom { origin, park } => {
                self.apply_park(at, &park, Some(origin), payload)?
            }
            OutboxTarget::Replacement {
                queue,
                delay_ms,
                marks,
                replaces,
            } => self.apply_replacement(queue, replaces, arrival(delay_ms, marks))?,
            OutboxTarget::Order(order) => {
                self.apply_order(at, order, payload)?;
                return Ok(true);
            }
        };

        if is_stored {
            self.tables.retain(payload, 1);
        }
        Ok(is_stored)
    }

    /// Appends or forwards a delivery. Returns `false` if its queue was deleted.
    fn apply_entry(&mut self, queue: QueueId, arrival: Arrival) -> Result<bool, Fault> {
        if self.queues.edit(queue).is_some() {
            self.enqueue(queue, arrival)?;
        } else if let Some(group) = self.forwarding_target(queue) {
            self.forward(group, queue, arrival);
        } else {
            return Ok(false);
        }
        Ok(true)
    }

    /// Puts a correction in the place of a wrong message, or else appends or forwards it.
    fn apply_replacement(
        &mut self,
        id: QueueId,
        replaces: u64,
        arrival: Arrival,
    ) -> Result<bool, Fault> {
        if let Some(queue) = self.queues.edit(id) {
            if queue.replace(&mut self.tables, self.state.time, replaces, &arrival)? {
                return Ok(true);
            }
        } else if let Some(group) = self.forwarding_target(id) {
            let to = OutboxTarget::Replacement {
                queue: id,
                delay_ms: arrival.delay_ms,
                marks: arrival.marks,
                replaces,
            };
            let accepted_at = arrival.accepted_at.unwrap_or(self.state.time);
            self.send_to_group(group, arrival.payload, accepted_at, to);
            return Ok(true);
        }
        self.apply_entry(id, arrival)
    }

    /// Restores the order of a FIFO queue, or sends the order after the corrections.
    fn apply_order(
        &mut self,
        at: Timestamp,
        order: Box<RestoreOrder>,
        payload: PayloadRef,
    ) -> Result<(), Fault> {
        if let Some(queue) = self.queues.edit(order.queue) {
            queue.restore_order(&mut self.tables, self.state.time, &order)?;
        } else if let Some(group) = self.forwarding_target(order.queue) {
            self.tables.retain(payload, 1);
            self.send_to_group(group, payload, at, OutboxTarget::Order(order));
        }
        Ok(())
    }

    /// Parks or forwards an event. Returns `false` if its subscription was deleted.
    fn apply_park(
        &mut self,
        at: Timestamp,
        park: &Park,
        origin: Option<Origin>,
        payload: PayloadRef,
    ) -> Result<bool, Fault> {
        if let Some(group) = self.topic_moves.forward_to(park.subscription) {
            let to = match origin {
                Some(origin) => plan::remote_park(park).with_origin(origin),
                None => plan::remote_park(park),
            };
            self.send_to_group(group, payload, at, to);
            return Ok(true);
        }
        let deleted_key = keys::numbered(keys::DELETED_SUBSCRIPTION, park.subscription.0);
        if self.tables.get(&deleted_key)?.is_some() {
            return Ok(false);
        }
        let mut parked = ParkedRow::new(park, payload, at, None);
        parked.retained_elsewhere = origin;
        self.parked
            .park(&mut self.tables, park.subscription, &parked);
        Ok(true)
    }

    /// Returns the last sequence that was applied from the outbox of `source`.
    #[must_use]
    pub fn last_applied(&self, source: GroupId) -> u64 {
        self.inboxes.get(source).map_or(0, |inbox| inbox.last)
    }

    /// Returns the last sequence that was applied from each other group.
    pub fn inboxes(&self) -> impl Iterator<Item = (GroupId, u64)> {
        self.inboxes
            .iter()
            .map(|(source, inbox)| (source, inbox.last))
    }

    /// Returns the number of deliveries from each group whose destination had been deleted.
    pub fn dropped_deliveries(&self) -> impl Iterator<Item = (GroupId, u64)> {
        self.inboxes
            .iter()
            .map(|(source, inbox)| (source, inbox.dropped))
    }
}
