//! Builds the one command that sends the messages of a page, within the room of their queue and in
//! the order of their FIFO keys.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;

use bytes::Bytes;
use millrace_model::base::unknown::UnknownReason;
use millrace_model::log::command::{Delivery, EventCorrection};
use millrace_model::log::outcome::CorrectionResult;
use millrace_model::messaging::decision::Resent;
use millrace_model::{Decisions, QueueId, QueueKind, Refusal, Timestamp, limit};

use super::Draft;
use super::tally::Tally;
use crate::ServiceError;
use crate::rollout::repair::commit::{Stop, Writer};
use crate::rollout::repair::followers::{Followers, are_movable};
use crate::rollout::repair::order::Order;
use crate::rollout::repair::parts::Place;
use crate::rollout::repair::resend::pairing::Replacement;
use crate::rollout::repair::resend::source::is_copy;
use crate::rollout::repair::resend::{Indexes, Run, copies};
use crate::rollout::repair::room::{Growth, Room};
use crate::rollout::repair::today::Wanted;

pub(super) struct Page<'r> {
    run: &'r Run,
    writer: Writer<'r>,
    /// The counts of each event. Those that send messages have a correction.
    tallies: Vec<Tally>,
    corrections: Vec<EventCorrection>,
    later_parts: Vec<(u64, Decisions)>,
    payloads: Vec<Bytes>,
    /// An estimate of the command's size.
    bytes: usize,
    /// By partition; `None` for one without limits.
    rooms: BTreeMap<QueueId, Option<Room>>,
    followers: Followers,
    /// The events whose messages go before later ones of their keys, by partition.
    ordered: BTreeMap<QueueId, Vec<(u64, Timestamp)>>,
}

impl<'r> Page<'r> {
    pub(super) fn new(run: &'r Run, writer: Writer<'r>) -> Self {
        Self {
            run,
            writer,
            tallies: Vec::new(),
            corrections: Vec::new(),
            later_parts: Vec::new(),
            payloads: Vec::new(),
            bytes: 0,
            rooms: BTreeMap::new(),
            followers: Followers::default(),
            ordered: BTreeMap::new(),
        }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.tallies.is_empty()
    }

    pub(super) fn is_full(&self) -> bool {
        self.bytes >= limit::REQUEST_BYTES_MAX || self.followers.is_full()
    }

    /// Counts the messages that it sends.
    pub(super) fn sent(&self) -> u64 {
        self.tallies.iter().map(|tally| tally.sent).sum()
    }

    /// Adds an event, or returns why it has to wait.
    pub(super) async fn add(
        &mut self,
        mut draft: Draft<'_>,
        replacements: Vec<Replacement>,
        indexes: &mut Indexes,
    ) -> Result<Option<Stop>, ServiceError> {
        if replacements.is_empty() {
            self.tallies.push(draft.tally);
            return Ok(None);
        }

        let candidate = draft.candidate;
        let resent = Resent {
            run: self.run.id.0,
            queue: self.run.queue.id,
            at: self.writer.rollout.context.clock().now(),
        };
        let recorded = (&candidate.record.decisions[..], &candidate.entries[..]);
        let revision = self.run.scope.catalog.revision;
        let Some(record) = copies::record(recorded, &replacements, resent, revision) else {
            draft.tally.leave(UnknownReason::IncompleteRecord);
            self.tallies.push(draft.tally);
            return Ok(None);
        };

        let messages = Vec::from_iter(replacements.iter().flat_map(|each| &each.new));
        if let Some(stop) = self.await_handover(&messages) {
            return Ok(Some(stop));
        }
        if let Some(stop) = self.take_room(&draft, &messages, indexes).await? {
            return Ok(Some(stop));
        }
        for (subscription, wanted) in &messages {
            let ordering = self.put_in_order(&draft, *subscription, wanted, &mut indexes.order);
            if !ordering.await? {
                draft.tally.out_of_order += 1;
            }
        }
        self.push_correction(&draft, &messages, record)?;

        let tally = &mut draft.tally;
        tally.sent = messages.len() as u64;
        let differing = replacements.iter().filter(|each| each.differs());
        tally.differing = differing.map(|each| each.new.len() as u64).sum();
        let was_resent = |place: &Place| is_copy(&candidate.entries, *place, |_| true);
        let repeated = replacements
            .iter()
            .filter(|each| each.old.iter().any(was_resent));
        tally.resent_before = repeated.map(|each| each.new.len() as u64).sum();
        self.tallies.push(draft.tally);
        Ok(None)
    }

    /// Returns why to wait if a key's messages can be in two partitions, which cannot be ordered.
    fn await_handover(&self, messages: &[&(usize, Wanted)]) -> Option<Stop> {
        let queue = &self.run.queue;
        let mut lanes = messages
            .iter()
            .filter_map(|(_, new)| new.delivery.marks.lane);
        if self.run.request.dry_run || !lanes.any(|lane| queue.is_handing_over(lane)) {
            return None;
        }

        Some(Stop::Full(format!(
            "queue {:?} is handing keys over to its new partitions, which needs running consumers. \
             The resent messages will then follow the later ones of their keys",
            queue.name.short(self.run.scope.account).as_str()
        )))
    }

    /// Reserves room in the queue and the account, or returns why there is none.
    async fn take_room(
        &mut self,
        draft: &Draft<'_>,
        messages: &[&(usize, Wanted)],
        indexes: &mut Indexes,
    ) -> Result<Option<Stop>, ServiceError> {
        if self.run.request.dry_run {
            return Ok(None);
        }

        let event_bytes = i64::from(draft.candidate.record.event.payload.len);
        let mut growth = Growth::new();
        for (_, wanted) in messages {
            let (entries, bytes) = growth.entry(wanted.delivery.target()).or_default();
            *entries += 1;
            *bytes += wanted
                .body
                .as_ref()
                .map_or(event_bytes, |body| body.len() as i64);
        }

        let rollout = self.writer.rollout;
        let account = self.run.scope.account;
        let whole = &self.run.queue;
        for partition in whole.partitions() {
            let Some(added) = growth.get(&partition.id) else {
                continue;
            };
            if let Entry::Vacant(unread) = self.rooms.entry(partition.id) {
                unread.insert(rollout.room(whole, partition, false).await?);
            }

            if let Some(Some(room)) = self.rooms.get_mut(&partition.id) {
                if !room.takes(*added) {
                    let name = whole.name.short(account);
                    let obstacle = format!(
                        "queue {:?} has no room, besides the fifth that a resend leaves to \
                         publishers: consume, or raise its limits",
                        name.as_str()
                    );
                    return Ok(Some(Stop::Full(obstacle)));
                }
                room.fill(*added);
            }
        }

        let bytes = growth.values().map(|(_, bytes)| bytes).sum();
        let taken = indexes.account.take(rollout, account, bytes);
        Ok(taken.err().map(Stop::Full))
    }

    /// Lists the waiting messages that must follow a message. Returns `false` if they cannot.
    async fn put_in_order(
        &mut self,
        draft: &Draft<'_>,
        subscription: usize,
        wanted: &Wanted,
        order: &mut Order,
    ) -> Result<bool, ServiceError> {
        let whole = &self.run.queue;
        if whole.settings.config.kind != QueueKind::Fifo {
            return Ok(true);
        }

        // A move could take messages away between the look at them and the command.
        let mut partitions = whole.partitions();
        let queue = partitions.find(|partition| partition.id == wanted.delivery.target());
        let Some(queue) = queue.filter(|queue| queue.moving.is_none()) else {
            return Err(Refusal::QueueMoving(whole.id.into()).into());
        };

        let event = &draft.candidate.record.event;
        let mut arrival = self.writer.arrival(event, subscription, &wanted.delivery);
        arrival.origin = arrival.origin.previous();

        let rollout = self.writer.rollout;
        match self.followers.find(rollout, order, queue, &arrival).await? {
            Some(followers) if are_movable(&followers) => {
                self.followers.list(order, queue.id, &arrival, &followers);
                let events = self.ordered.entry(queue.id).or_default();
                events.push((event.sequence, event.accepted_at));
                Ok(true)
            }
            _ => Ok(false),
        }
    }

    fn push_correction(
        &mut self,
        draft: &Draft<'_>,
        messages: &[&(usize, Wanted)],
        (parts, entries): (Vec<Decisions>, Vec<usize>),
    ) -> Result<(), ServiceError> {
        let record = &draft.candidate.record;
        let mut bodies = 0;
        let mut deliveries = Vec::new();
        for (subscription, wanted) in messages {
            // Payload 0 is the retained event.
            let mut payload = 0;
            if let Some(body) = self.body(draft, *subscription, wanted)? {
                self.bytes += body.len();
                self.payloads.push(body);
                bodies += 1;
                payload = bodies;
            }
            deliveries.push(Delivery {
                payload,
                delay_ms: Some(wanted.due.since(record.event.accepted_at)),
                ..wanted.delivery
            });
        }

        let rows = parts
            .iter()
            .map(|part| part.decisions.len() + part.entries.len());
        self.bytes += rows.sum::<usize>() * limit::ROW_BYTES;

        let sequence = record.event.sequence;
        let mut parts = parts.into_iter();
        self.corrections.push(EventCorrection {
            sequence,
            expected: record.decisions.clone(),
            record: parts.next().unwrap_or_default(),
            payloads: bodies,
            deliveries,
            entries,
            ..EventCorrection::default()
        });
        self.later_parts.extend(parts.map(|part| (sequence, part)));
        Ok(())
    }

    /// Returns the body of a message, unless that is the retained event.
    fn body(
        &self,
        draft: &Draft<'_>,
        subscription: usize,
        wanted: &Wanted,
    ) -> Result<Option<Bytes>, ServiceError> {
        if !self.run.request.new_ids {
            return Ok(wanted.body.clone());
        }

        let mut event = wanted.event(&draft.stored().event)?;
        let name = self.run.scope.history.timelines[subscription].name.short();
        event.id = format!("{}#{}/resend-{}", event.id, name.path(), self.run.id);
        event.text = None;
        Ok(Some(event.stored()))
    }

    /// Sends the messages. Returns the counts and the result of each event, up to the first that
    /// was refused.
    pub(super) async fn commit(
        self,
        order: &Order,
    ) -> Result<Vec<(Tally, CorrectionResult)>, ServiceError> {
        let topic = self.writer.topic.id;
        let mut orders = self.followers.into_orders(order, topic, self.ordered);
        for order in &mut orders {
            order.is_resend = true;
        }

        let committing =
            self.writer
                .commit(self.corrections, self.later_parts, self.payloads, orders);
        let mut results = committing.await?.into_iter();

        let by_event = self.tallies.into_iter().map_while(|tally| {
            let result = match tally.sent {
                0 => CorrectionResult::Done,
                _ => results.next()?,
            };
            Some((tally, result))
        });
        Ok(by_event.collect())
    }
}
