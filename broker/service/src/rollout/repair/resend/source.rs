//! Reads the records of one topic, and selects the messages that the queue got.

use std::collections::{BTreeMap, VecDeque};
use std::ops::Range;
use std::sync::Arc;

use millrace_model::base::unknown::UnknownReason;
use millrace_model::catalog::TopicRoute;
use millrace_model::log::delivered::RecordedDelivery;
use millrace_model::log::query::EventRecord;
use millrace_model::messaging::decision::{RecordedStatus, Resent};
use millrace_model::rollout::resend::ResendStep;
use millrace_model::{QueueId, Timestamp};

use super::Run;
use super::acks::Acks;
use crate::rollout::repair::commit::Writer;
use crate::rollout::repair::parts::Place;
use crate::rollout::repair::record::{self, Entry};
use crate::{Rollout, ServiceError};

/// The events whose acks one search of the history reads.
const ACKED_EVENTS_AT_ONCE: u64 = 65_536;

/// Describes acks that lead to no message on a record.
pub(super) const NOT_ON_RECORD: &str = "acknowledged messages that no topic has on record for this \
    queue (they came from another queue, a timer, a topic that retains nothing, or an older \
    release)";

/// The sequence of an acked message, and the time of its ack.
type Ack = (u64, Timestamp);

/// An event of which the queue got a message.
pub(super) struct Candidate {
    pub(super) record: EventRecord,
    pub(super) entries: Vec<Entry>,
    pub(super) choice: Choice,
}

/// The selected messages of an event.
pub(super) enum Choice {
    Known {
        /// The last copy of each message that is to be sent again.
        places: Vec<Place>,
        already_sent: u64,
    },
    /// The record does not show all messages.
    Cut,
    /// The queue has had a message of it, which the record does not list.
    NotOnRecord,
    /// It has several, and the history does not say which of them were acked in the period.
    Partial { places: Vec<Place>, ack_count: u64 },
}

/// The unread events of one topic.
pub(super) struct Source<'r> {
    pub(super) route: &'r Arc<TopicRoute>,
    /// The selected events that were read, and are not done yet.
    pub(super) candidates: VecDeque<Candidate>,
    unread: Range<u64>,
    /// With a selection by acks: those of the unread events before `acks_until`.
    acks: BTreeMap<u64, Vec<Ack>>,
    acks_until: u64,
}

impl<'r> Source<'r> {
    pub(super) fn new(route: &'r Arc<TopicRoute>, unread: Range<u64>) -> Self {
        Self {
            route,
            candidates: VecDeque::new(),
            unread,
            acks: BTreeMap::new(),
            acks_until: 0,
        }
    }

    /// Returns the events that are not done.
    pub(super) fn remaining(&self) -> Range<u64> {
        let first = self.candidates.front();
        first.map_or(self.unread.start, |first| first.record.event.sequence)..self.unread.end
    }

    /// Returns when the first candidate was accepted.
    pub(super) fn next_time(&self) -> Option<Timestamp> {
        Some(self.candidates.front()?.record.event.accepted_at)
    }

    /// Reads a page of records. It may have no candidate.
    pub(super) async fn read(
        &mut self,
        rollout: Rollout<'_>,
        run: &Run,
        results: &mut ResendStep,
    ) -> Result<(), ServiceError> {
        let mut end = self.unread.end;
        if let Some(times) = run.ack_times() {
            self.skip_to_acked(rollout, run, times).await?;
            end = self.acks_until;
        }
        if self.unread.start >= end {
            return Ok(());
        }

        let writer = Writer {
            rollout,
            scope: &run.scope,
            topic: &self.route.topic,
        };
        let mut records = writer.records(self.unread.start).await?;
        records.retain(|record| record.event.sequence < end);

        // The topic may have dropped events since the run began.
        let first = records.first().map_or(end, |record| record.event.sequence);
        let mut dropped = first - self.unread.start;
        if run.ack_times().is_some() {
            dropped = self.acks.extract_if(..first, |_, _| true).count() as u64;
        }
        results.unknown.add(UnknownReason::NotRetained, dropped);

        let last = records.last();
        self.unread.start = last.map_or(end, |record| record.event.sequence + 1);
        for record in records {
            let acks = self.acks.remove(&record.event.sequence);
            if acks.is_some() || run.ack_times().is_none() {
                self.candidates.extend(select(run, record, acks));
            }
        }
        Ok(())
    }

    /// Advances to the next event with an ack, or past the events whose acks were searched for.
    async fn skip_to_acked(
        &mut self,
        rollout: Rollout<'_>,
        run: &Run,
        times: Range<Timestamp>,
    ) -> Result<(), ServiceError> {
        if self.unread.start >= self.acks_until {
            let until = self.unread.start.saturating_add(ACKED_EVENTS_AT_ONCE);
            let until = until.min(self.unread.end);
            let events = Some((self.route.topic.id, self.unread.start..until));

            let mut reader = Acks::open(rollout.context, run, times, events).await?;
            while let Some(exit) = reader.next().await? {
                if let (Some(origin), None) = (exit.origin, exit.links.from) {
                    let acks = self.acks.entry(origin.sequence).or_default();
                    acks.push((exit.sequence, exit.position.at));
                }
            }
            self.acks_until = until;
        }

        let next_acked = self.acks.keys().next().copied();
        self.unread.start = next_acked.unwrap_or(self.acks_until);
        Ok(())
    }
}

/// Returns an event's messages in a queue, also the copies from before a replay or resend.
pub(super) fn messages_in(
    entries: &[Entry],
    queue: QueueId,
) -> impl Iterator<Item = (Place, &RecordedDelivery)> {
    let all = entries.iter().enumerate().flat_map(|(entry_index, entry)| {
        let messages = entry.messages.iter().enumerate();
        messages.map(move |(index, message)| ((entry_index, index), message))
    });
    all.filter(move |(_, message)| message.queue == queue)
}

/// Returns `None` if the queue has got no message of the event.
fn select(run: &Run, record: EventRecord, acks: Option<Vec<Ack>>) -> Option<Candidate> {
    let queue = run.queue.id;
    let Some(entries) = record::read(&record.decisions) else {
        return Some(Candidate {
            record,
            entries: Vec::new(),
            choice: Choice::Cut,
        });
    };

    let current = messages_in(&entries, queue).filter(|(_, message)| message.is_current());
    let current = Vec::from_iter(current.map(|(place, _)| place));
    if current.is_empty() {
        let is_unlisted = acks.is_some() && messages_in(&entries, queue).next().is_none();
        return is_unlisted.then_some(Candidate {
            record,
            entries,
            choice: Choice::NotOnRecord,
        });
    }

    let resends = entries.iter().flat_map(|entry| &entry.provenance.resends);
    let resends = Vec::from_iter(resends.filter(|resent| resent.queue == queue));
    let is_repeat = |place: &Place| is_copy(&entries, *place, |resent| run.repeats(resent));
    let is_done =
        resends.iter().any(|resent| resent.run == run.id.0) || current.iter().all(is_repeat);
    let message_count = current.len();

    let mut choice = match acks {
        _ if is_done => Choice::Known {
            places: Vec::new(),
            already_sent: acks.map_or(message_count, |acks| acks.len().min(message_count)) as u64,
        },
        None => Choice::Known {
            places: current,
            already_sent: 0,
        },
        Some(acks) => {
            let resent_at = resends.iter().map(|resent| resent.at).max();
            by_sequence(&entries, queue, &acks)
                .unwrap_or_else(|| by_count(current, &acks, resent_at))
        }
    };

    if let Choice::Known {
        places,
        already_sent,
    } = &mut choice
    {
        let repeat_count = places.extract_if(.., |place| is_repeat(place)).count();
        *already_sent = (*already_sent).max(repeat_count as u64);
    }
    Some(Candidate {
        record,
        entries,
        choice,
    })
}

/// Returns whether a message was sent by a resend for which `is_meant` holds.
pub(super) fn is_copy(
    entries: &[Entry],
    (entry, index): Place,
    is_meant: impl Fn(&Resent) -> bool,
) -> bool {
    let entry = &entries[entry];
    let message = &entry.messages[index];
    let mut resends = entry.provenance.resends.iter();
    let was_resent = resends.any(|resent| resent.queue == message.queue && is_meant(resent));

    // Of a split event, only some pieces may have been resent. A long record forgets which.
    let in_queue = entry.messages.iter().filter(|it| it.queue == message.queue);
    let earlier = in_queue.filter(|it| it.detail.status == RecordedStatus::Replayed);
    let pieces = Vec::from_iter(earlier.map(|it| it.detail.piece));
    was_resent && (pieces.is_empty() || pieces.contains(&message.detail.piece))
}

/// Selects the acked messages, if the record has the sequence of each. One that is not current has
/// been sent again since.
fn by_sequence(entries: &[Entry], queue: QueueId, acks: &[Ack]) -> Option<Choice> {
    let recorded = messages_in(entries, queue);
    let recorded = BTreeMap::from_iter(recorded.map(|found| (found.1.sequence, found)));

    let mut places = Vec::new();
    let mut already_sent = 0;
    for (sequence, _) in acks {
        let (place, message) = recorded.get(sequence)?;
        if message.is_current() {
            places.push(*place);
        } else {
            already_sent += 1;
        }
    }

    places.sort_unstable();
    Some(Choice::Known {
        places,
        already_sent,
    })
}

/// Selects all messages or none. Another group or a redrive has given them their sequences.
fn by_count(current: Vec<Place>, acks: &[Ack], resent_at: Option<Timestamp>) -> Choice {
    let of_last_copies = acks.iter().filter(|(_, at)| Some(*at) >= resent_at);
    match of_last_copies.count() {
        0 => Choice::Known {
            places: Vec::new(),
            already_sent: acks.len().min(current.len()) as u64,
        },
        count if count >= current.len() => Choice::Known {
            places: current,
            already_sent: 0,
        },
        count => Choice::Partial {
            places: current,
            ack_count: count as u64,
        },
    }
}
