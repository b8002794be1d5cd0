//! The row of retained events, with the decisions about them. A decision records what one
//! subscription did with an event. An event's *position* is its index in the row.

use millrace_model::messaging::decision::EventOutputs;
use millrace_model::rollout::change::Acceptance;
use millrace_model::{
    Decisions, Fault, PayloadRef, Revision, SubscriptionId, Timestamp, base::row, limit,
};
use serde::{Deserialize, Serialize};

use super::run::Run;

/// The maximum events of one row, which then has about 1.5 KiB.
pub(super) const EVENTS_MAX: usize = 128;

/// A row with this many decisions, deliveries and parks, about 8 KiB, takes no further event.
const RUN_ITEMS_MAX: usize = 1_024;

/// Consecutive events of a topic from one log entry.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct EventRow {
    /// The index of the log entry.
    index: u64,
    /// When they were accepted.
    pub(super) at: Timestamp,
    #[serde(with = "millrace_model::base::row::list")]
    events: Vec<Event>,
    /// The decisions about the events when they were published, unless a redo has replaced them.
    runs: Vec<Run>,
    /// Later decisions from redrives, cursors and redos, each with the position of its event. The
    /// first decision of each belongs to the subscription that made it.
    later: Vec<(u32, Decisions)>,
    /// The delays that publishers asked for, in milliseconds, each with the position of its event.
    /// `None` before format 7, which did not record them.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) delays: Option<Vec<(u32, u64)>>,
}

/// The location of an event's payload in the log entry's body, and the CRC-32C of its id. All three
/// are zero if the event is erased.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct Event {
    offset: u32,
    len: u32,
    id_crc: [u8; 4],
    /// Whether it took the new side of a change on trial.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    is_tried: bool,
}

impl EventRow {
    pub(super) fn new(index: u64, at: Timestamp) -> Self {
        Self {
            index,
            at,
            events: Vec::new(),
            runs: Vec::new(),
            later: Vec::new(),
            delays: None,
        }
    }

    /// Points the row to copies of its events, which are in one log entry.
    pub(super) fn relocate(&mut self, payloads: &[PayloadRef]) {
        let stored = self.events.iter_mut().filter(|event| event.len > 0);
        for (event, payload) in stored.zip(payloads) {
            self.index = payload.index;
            event.offset = payload.offset;
        }
    }

    /// Whether the next event needs another row.
    pub(super) fn is_full(&self) -> bool {
        let items = self.runs.iter().map(Run::items);
        self.events.len() >= EVENTS_MAX || items.sum::<usize>() >= RUN_ITEMS_MAX
    }

    pub(super) fn push(
        &mut self,
        payload: PayloadRef,
        id_crc: [u8; 4],
        is_tried: bool,
        decisions: Decisions,
    ) {
        assert_eq!(payload.index, self.index, "a row covers one log entry");
        let PayloadRef { offset, len, .. } = payload;
        self.events.push(Event {
            offset,
            len,
            id_crc,
            is_tried,
        });
        self.extend_runs(decisions);
    }

    /// Records the delay of the last event.
    pub(super) fn note_delay(&mut self, delay_ms: u64) {
        let position = u32::try_from(self.events.len() - 1).expect("a row has few events");
        if let Some(delays) = &mut self.delays {
            delays.push((position, delay_ms));
        }
    }

    fn extend_runs(&mut self, decisions: Decisions) {
        match self.runs.last_mut() {
            Some(run) if run.is_followed_by(&decisions) => run.events += 1,
            _ => self.runs.push(Run::new(decisions)),
        }
    }

    /// Returns the run with the event at `position`, and the event's position in that run.
    fn find_run(&self, mut position: u32) -> Option<(&Run, u32)> {
        for run in &self.runs {
            if position < run.events {
                return Some((run, position));
            }
            position -= run.events;
        }
        None
    }

    /// Returns all decisions about the event at `position`, those of its publish first.
    pub(super) fn decisions(&self, position: u32) -> Vec<Decisions> {
        let at_publish = self.find_run(position).map(|(run, offset)| run.at(offset));
        let later = self.later.iter().filter(|(at, _)| *at == position);
        let later = later.map(|(_, decisions)| decisions.clone());
        at_publish.into_iter().chain(later).collect()
    }

    /// Returns a subscription's latest output for the event at `position`, if it matched the event.
    pub(super) fn outputs_of(
        &self,
        position: u32,
        subscription: SubscriptionId,
    ) -> Option<EventOutputs> {
        let mut later = self.later.iter().rev().filter(|(at, _)| *at == position);
        let later = later.find_map(|(_, decisions)| decisions.outputs_of(subscription));
        later.or_else(|| {
            let (run, offset) = self.find_run(position)?;
            run.outputs_of(offset, subscription)
        })
    }

    /// Whether more subscriptions may have taken the event at `position` than its record lists.
    pub(super) fn is_cut(&self, position: u32) -> bool {
        self.find_run(position)
            .is_some_and(|(run, _)| run.first.decisions.len() >= limit::DECISIONS_KEPT_MAX)
    }

    /// Returns how each event was accepted. `first` is the sequence of the first.
    pub(super) fn acceptances(&self, first: u64) -> impl Iterator<Item = Acceptance> {
        let runs = self.runs.iter();
        let revisions =
            runs.flat_map(|run| std::iter::repeat_n(run.first.revision, run.events as usize));
        let events = (first..).zip(revisions).zip(&self.events);
        events.map(|((sequence, revision), event)| Acceptance {
            sequence,
            revision,
            is_tried: event.is_tried,
        })
    }

    /// Counts the events that were accepted before the group adopted `revision`.
    pub(super) fn count_before(&self, revision: Revision) -> u64 {
        let earlier = self
            .runs
            .iter()
            .take_while(|run| run.first.revision < revision);
        earlier.map(|run| u64::from(run.events)).sum()
    }

    /// Stores later decisions of one subscription, sorted by position. They replace its earlier
    /// ones.
    pub(super) fn add_decisions(&mut self, decided: Vec<(u32, Decisions)>) {
        let author = |decisions: &Decisions| {
            decisions
                .decisions
                .first()
                .map(|decision| decision.subscription)
        };
        let subscription = decided.first().and_then(|(_, decisions)| author(decisions));
        self.later.retain(|(position, earlier)| {
            let is_replaced = || {
                decided
                    .binary_search_by_key(position, |(at, _)| *at)
                    .is_ok()
            };
            author(earlier) != subscription || !is_replaced()
        });
        self.later.extend(decided);
    }

    /// Replaces all decisions about some events, sorted by position. A position can repeat, for
    /// the later parts of its record. Each event keeps the revision that accepted it, by which
    /// events are searched and their sides are known.
    pub(super) fn replace_records(&mut self, records: Vec<(u32, Decisions)>) {
        self.later.retain(|(position, _)| {
            records
                .binary_search_by_key(position, |(at, _)| *at)
                .is_err()
        });

        let runs = std::mem::take(&mut self.runs);
        let stored = runs
            .iter()
            .flat_map(|run| (0..run.events).map(|offset| run.at(offset)));
        let mut records = records.into_iter().peekable();
        for (position, old) in (0..).zip(stored) {
            self.extend_runs(match records.next_if(|(at, _)| *at == position) {
                Some((_, new)) => Decisions {
                    revision: old.revision,
                    ..new
                },
                None => old,
            });
            while let Some(part) = records.next_if(|(at, _)| *at == position) {
                self.later.push(part);
            }
        }
    }

    /// Erases the events at these sorted positions, and returns the payloads to release. Their
    /// sides and deliveries stay.
    pub(super) fn erase(&mut self, positions: &[u32]) -> Vec<PayloadRef> {
        let mut released = Vec::new();
        let mut records = Vec::new();
        for &position in positions {
            if self.is_erased(position) {
                continue;
            }

            let event = &mut self.events[position as usize];
            released.push(PayloadRef {
                index: self.index,
                offset: std::mem::take(&mut event.offset),
                len: std::mem::take(&mut event.len),
            });
            event.id_crc = [0; 4];

            for mut part in self.decisions(position) {
                part.forget_content();
                records.push((position, part));
            }
        }

        self.replace_records(records);
        released
    }

    pub(super) fn is_erased(&self, position: u32) -> bool {
        self.events[position as usize].len == 0
    }

    /// Returns the invariant that the decisions violate, if any.
    pub(super) fn violation(&self) -> Option<&'static str> {
        let events = self.runs.iter().map(|run| u64::from(run.events));
        if events.sum::<u64>() != self.len() {
            return Some("a row has decisions about more or fewer events than it has");
        }
        let at_publish = self.runs.iter().map(|run| &run.first);
        let later = self.later.iter().map(|(_, decisions)| decisions);
        at_publish.chain(later).find_map(Decisions::violation)
    }

    pub(super) fn encode(&self) -> Vec<u8> {
        row::encode(self)
    }

    pub(crate) fn decode(value: &[u8]) -> Result<Self, Fault> {
        row::decode("events of a topic", value)
    }

    pub(crate) fn len(&self) -> u64 {
        self.events.len() as u64
    }

    pub(super) fn bytes(&self) -> u64 {
        self.events.iter().map(|event| u64::from(event.len)).sum()
    }

    /// Returns the payloads that the row refers to.
    pub(crate) fn payloads(&self) -> impl Iterator<Item = PayloadRef> {
        self.places().filter(|payload| payload.len > 0)
    }

    /// Returns the location of each event, which is empty for an erased one.
    pub(super) fn places(&self) -> impl DoubleEndedIterator<Item = PayloadRef> + ExactSizeIterator {
        let index = self.index;
        self.events.iter().map(move |event| PayloadRef {
            index,
            offset: event.offset,
            len: event.len,
        })
    }

    /// The CRC-32C of each event's id, in order.
    pub(super) fn id_crcs(&self) -> impl DoubleEndedIterator<Item = [u8; 4]> + ExactSizeIterator {
        self.events.iter().map(|event| event.id_crc)
    }
}

#[cfg(test)]
mod tests {
    use millrace_model::messaging::decision::Verdict;
    use millrace_model::{Decision, QueueId};

    use super::*;

    /// Builds the decisions of `subscriptions` that each deliver to a queue with a million entries.
    fn decisions(subscriptions: u32, entry: u64) -> Decisions {
        let decision = |subscription| Decision {
            subscription: SubscriptionId(subscription),
            outcome: Verdict::Delivered,
            deliveries: 1,
            topics: vec![],
            fuel: 40,
            edited: None,
            reason: None,
        };
        Decisions {
            revision: Revision(100),
            decisions: (1..=subscriptions).map(decision).collect(),
            entries: (1..=subscriptions)
                .map(|queue| (QueueId(queue), 1_000_000 + entry))
                .collect(),
            ..Decisions::default()
        }
    }

    /// Returns the encoded size of a row with this many events.
    fn bytes(events: u64, decisions: impl Fn(u64) -> Decisions) -> usize {
        let mut row = EventRow::new(10_000_000, Timestamp(1_700_000_000_000));
        for event in 0..events {
            let payload = PayloadRef {
                index: 10_000_000,
                offset: 300 * event as u32,
                len: 250,
            };
            row.push(payload, [1; 4], false, decisions(event));
        }
        assert_eq!(row.violation(), None);
        row.encode().len()
    }

    #[test]
    fn decisions_take_a_few_bytes() {
        let none = |_| Decisions::default();
        let decision_bytes = |events, subscriptions| {
            bytes(events, |event| decisions(subscriptions, event)) - bytes(events, none)
        };
        // The numbers in docs/internals/storage.md.
        let sizes = [(1, 1), (1, 3), (1, 10), (64, 1), (64, 3)]
            .map(|(events, count)| decision_bytes(events, count));
        assert_eq!(sizes, [11, 33, 111, 11, 33]);
    }
}
