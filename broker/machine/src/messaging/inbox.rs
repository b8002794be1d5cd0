//! What other groups have accepted for this one is taken in, exactly once.
//!
//! Each source numbers what it carries; the last number taken in is a row here. Whoever carries the
//! same twice, because an answer was lost or the leader changed, changes nothing the second time.

use millrace_model::log::command::{Carried, CarriedTo, Deliver, Park};
use millrace_model::messaging::totals::Entrance;
use millrace_model::{Fault, GroupId, Outcome, PayloadRef, QueueId, Refusal, Tables, Timestamp};
use serde::{Deserialize, Serialize};

use super::parked::Parked;
use super::payloads::place;
use super::plan;
use crate::Machine;
use crate::moves::topic::Phase;
use crate::queue::Arrival;
use crate::storage::keys;
use crate::storage::records::{Record, Records};

/// How far one source was taken in.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Inbox {
    /// The last sequence of the source's outbox that was taken in.
    pub(crate) last: u64,
    /// How many items were dropped because their queue or subscription was deleted.
    pub(crate) dropped: u64,
}

/// How far each source was taken in.
pub(crate) type Inboxes = Records<Inbox>;

impl Record for Inbox {
    type Id = GroupId;
    const TAG: u8 = keys::INBOX;
    const NAME: &str = "an inbox";

    fn violation(&self) -> Option<&'static str> {
        (self.dropped > self.last).then_some("more was dropped than taken in")
    }
}

impl Inbox {
    /// Notes what was taken in, or dropped for want of a place.
    pub(crate) fn take(&mut self, sequence: u64, has_place: bool) {
        assert_eq!(
            sequence,
            self.last + 1,
            "everything is taken in once and in order"
        );
        self.last = sequence;
        self.dropped += u64::from(!has_place);
    }
}

impl Machine<dyn Tables> {
    /// Takes in the deliveries that another group accepted. Skips those taken in before, and takes
    /// none after a gap in the sequences. Stops at a delivery for a queue that the source is
    /// handing over, until that queue has begun here.
    pub(crate) fn take_in(
        &mut self,
        deliver: Deliver,
        places: &[PayloadRef],
    ) -> Result<Outcome, Fault> {
        if deliver.revision > self.state.revision {
            return Ok(Outcome::Refused(Refusal::StalePlan(self.state.revision)));
        }
        let last = self.inboxes.touch(deliver.source).last;
        if deliver.first > last + 1 {
            return Ok(Outcome::Carried(last));
        }
        for (sequence, carried) in (deliver.first..).zip(deliver.items) {
            let payload = place(places, carried.payload)?;
            if sequence <= self.inboxes.touch(deliver.source).last {
                continue;
            }
            if self.must_wait(deliver.source, &carried.to) {
                break;
            }
            let has_place = self.take_in_one(carried, payload)?;
            self.inboxes.touch(deliver.source).take(sequence, has_place);
        }
        let last = self.inboxes.touch(deliver.source).last;
        Ok(Outcome::Carried(last))
    }

    /// Whether something must wait until its queue has begun here: then its place in the queue is
    /// known.
    fn must_wait(&self, source: GroupId, to: &CarriedTo) -> bool {
        match to {
            CarriedTo::Queue { queue, .. }
            | CarriedTo::DeadLetter { queue, .. }
            | CarriedTo::Repaired { queue, .. } => self.moves.awaited_from(*queue) == Some(source),
            CarriedTo::Parked { subscription, .. } => {
                let phase = self.topic_moves.phase_of(*subscription);
                phase.is_some_and(|it| it.onward().is_none() && !it.accepts_events())
            }
        }
    }

    /// The group to forward a delivery to: the one that the queue moved to, or the one that is
    /// handing the queue over, which sends the delivery back later.
    pub(crate) fn sent_on_to(&self, queue: QueueId) -> Option<GroupId> {
        let onward = self.moves.onward(queue);
        onward.or_else(|| self.moves.awaited_from(queue))
    }

    /// The group for a new delivery to a queue that the catalog places in `known`. The pointer
    /// from an earlier stay in this group is not used, because its target may be dissolved.
    pub(crate) fn route_to(&self, queue: QueueId, known: GroupId) -> GroupId {
        self.sent_on_to(queue)
            .filter(|_| known == self.group)
            .unwrap_or(known)
    }

    /// Takes in one item. Returns false if its queue or subscription is gone. A full queue or list
    /// takes it anyway, because it was already acknowledged.
    pub(crate) fn take_in_one(
        &mut self,
        carried: Carried,
        payload: PayloadRef,
    ) -> Result<bool, Fault> {
        // The clock of the other leader may be ahead.
        let at = carried.accepted_at.min(self.state.at);
        let is_repair = matches!(carried.to, CarriedTo::Repaired { .. });
        let arrival = |delay_ms, marks| Arrival {
            payload,
            delay_ms,
            letter: None,
            accepted_at: Some(at),
            marks,
            how: Entrance::Delivered,
            is_repair,
        };
        let has_place = match carried.to {
            CarriedTo::Queue {
                queue,
                delay_ms,
                marks,
            }
            | CarriedTo::Repaired {
                queue,
                delay_ms,
                marks,
            } => self.take_in_entry(queue, arrival(delay_ms, marks))?,
            CarriedTo::DeadLetter {
                queue,
                marks,
                letter,
            } => {
                let arrival = Arrival {
                    letter: Some(letter),
                    how: Entrance::DeadLetter,
                    ..arrival(Some(0), marks)
                };
                self.take_in_entry(queue, arrival)?
            }
            CarriedTo::Parked {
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
                self.park_carried(at, &park, payload)?
            }
        };
        if has_place {
            self.tables.retain(payload, 1);
        }
        Ok(has_place)
    }

    fn take_in_entry(&mut self, queue: QueueId, arrival: Arrival) -> Result<bool, Fault> {
        if self.queues.touch(queue).is_some() {
            self.enqueue(queue, arrival)?;
        } else if let Some(group) = self.sent_on_to(queue) {
            self.forward(group, queue, arrival);
        } else {
            return Ok(false);
        }
        Ok(true)
    }

    fn park_carried(
        &mut self,
        at: Timestamp,
        park: &Park,
        payload: PayloadRef,
    ) -> Result<bool, Fault> {
        let phase = self.topic_moves.phase_of(park.subscription);
        if let Some(group) = phase.and_then(Phase::onward) {
            self.send_on(group, payload, at, plan::list(park));
            return Ok(true);
        }
        let gone = keys::numbered(keys::GONE, park.subscription.0);
        if self.tables.get(&gone)?.is_some() {
            return Ok(false);
        }
        let parked = Parked::new(park, payload, at, None);
        self.parked
            .park(&mut self.tables, park.subscription, &parked);
        Ok(true)
    }

    /// The last sequence of the outbox of `source` that was taken in here.
    #[must_use]
    pub fn taken_in(&self, source: GroupId) -> u64 {
        self.inboxes.get(source).map_or(0, |inbox| inbox.last)
    }

    /// The last sequence that was accepted from each other group.
    pub fn inboxes(&self) -> impl Iterator<Item = (GroupId, u64)> {
        self.inboxes
            .iter()
            .map(|(source, inbox)| (source, inbox.last))
    }

    /// How much was carried here from each other group and found no place any more.
    pub fn dropped(&self) -> impl Iterator<Item = (GroupId, u64)> {
        let boxes = self.inboxes.iter();
        boxes.map(|(source, inbox)| (source, inbox.dropped))
    }
}
