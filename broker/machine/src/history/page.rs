//! A page: consecutive exits of one queue, packed into about [`PAGE_BYTES`].
//!
//! A [`Summary`] comes first, by which a search skips the page. The runs follow, with their numbers
//! relative to the summary's.

use std::ops::Range;

use millrace_model::base::row;
use millrace_model::messaging::exit::{
    ExitFilter, ExitLinks, ExitOutcome, ExitPosition, ExitRecord,
};
use millrace_model::{Fault, Origin, Timestamp, TopicId};
use serde::{Deserialize, Serialize};

/// A page of this size is full. Each batch rewrites the last page of its queues.
pub(super) const PAGE_BYTES: usize = 2_048;

/// A page takes no exit that is this much later than its first, so that all of it expires soon
/// after that one.
pub(super) const PAGE_SPAN_MS: u64 = 3_600_000;

pub(super) const NAME: &str = "a queue's history";

/// Exits that differ only in their sequences, which are consecutive in the queue and in the topic.
#[derive(Clone, Copy, Debug)]
pub(crate) struct ExitRun {
    pub(super) count: u32,
    /// The first exit. Its position is set when a page takes the run.
    pub(super) first: ExitRecord,
}

impl ExitRun {
    #[inline]
    pub(super) fn nth(&self, index: u32) -> ExitRecord {
        let offset = u64::from(index);
        let mut exit = self.first;
        exit.position.number += offset;
        exit.sequence += offset;
        if let Some(origin) = &mut exit.origin {
            origin.sequence += offset;
        }
        if let Some((_, sequence)) = &mut exit.links.from {
            *sequence += offset;
        }
        exit
    }

    /// Whether `exit` continues the run. Neither has a position yet.
    #[inline]
    fn is_followed_by(&self, exit: &ExitRecord) -> bool {
        let next = ExitRecord {
            position: exit.position,
            ..self.nth(self.count)
        };
        next == *exit
    }

    /// Whether the run can have an exit that matches, at the position `from` or later.
    pub(super) fn may_match(&self, filter: &ExitFilter, from: ExitPosition) -> bool {
        let (first, last) = (&self.first, self.nth(self.count - 1));
        let has_sequence = |sequence| (first.sequence..=last.sequence).contains(&sequence);
        let has_events = |(topic, wanted): &(TopicId, Range<u64>)| {
            first.origin.zip(last.origin).is_some_and(|(first, last)| {
                first.topic == *topic
                    && first.sequence < wanted.end
                    && wanted.start <= last.sequence
            })
        };

        last.position >= from
            && filter.sequence.is_none_or(has_sequence)
            && filter.events.as_ref().is_none_or(has_events)
    }
}

/// The exits of one queue in the current batch.
#[derive(Debug, Default)]
pub(crate) struct Exits(pub(super) Vec<ExitRun>);

impl Exits {
    /// Adds an exit whose position is not set.
    #[inline]
    pub(crate) fn push(&mut self, exit: ExitRecord) {
        match self.0.last_mut() {
            Some(run) if run.is_followed_by(&exit) => run.count += 1,
            _ => self.0.push(ExitRun {
                count: 1,
                first: exit,
            }),
        }
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }
}

#[derive(Serialize, Deserialize)]
struct StoredRun {
    count: u32,
    /// Milliseconds after the page's first exit.
    after_ms: u64,
    sequence: i64,
    outcome: ExitOutcome,
    receive_count: u32,
    /// Milliseconds that the messages were in the queue.
    stay_ms: u64,
    origin: Option<(TopicId, i64)>,
    stamp: Option<[u8; 8]>,
    links: Option<ExitLinks>,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct Summary {
    pub(super) first: ExitPosition,
    pub(super) last: ExitPosition,
    /// The runs count their sequences from these: in the queue, and in any topic.
    bases: (u64, u64),
    sequences: Range<u64>,
    events: Vec<(TopicId, Range<u64>)>,
}

impl Summary {
    /// Starts the summary of a page whose first exit is `exit`.
    pub(super) fn new(exit: &ExitRecord) -> Self {
        let event = exit.origin.map_or(0, |origin| origin.sequence);
        Self {
            first: exit.position,
            last: exit.position,
            bases: (exit.sequence, event),
            sequences: exit.sequence..exit.sequence,
            events: Vec::new(),
        }
    }

    /// Whether the page can have an exit that matches.
    pub(super) fn may_match(&self, filter: &ExitFilter) -> bool {
        let has_events = |(topic, wanted): &(TopicId, Range<u64>)| {
            let mut own = self.events.iter().filter(|(id, _)| id == topic);
            own.any(|(_, events)| events.start < wanted.end && wanted.start < events.end)
        };
        let has_sequence = |sequence| self.sequences.contains(&sequence);
        filter.sequence.is_none_or(has_sequence) && filter.events.as_ref().is_none_or(has_events)
    }

    /// Appends a run to `runs`, the rest of this page.
    pub(super) fn append(&mut self, runs: &mut Vec<u8>, run: &ExitRun) {
        let exit = &run.first;
        let count = u64::from(run.count);
        self.last = ExitPosition {
            at: exit.position.at,
            number: exit.position.number + count - 1,
        };
        widen(&mut self.sequences, exit.sequence, count);
        if let Some(Origin { topic, sequence }) = exit.origin {
            match self.events.iter_mut().find(|(id, _)| *id == topic) {
                Some((_, events)) => widen(events, sequence, count),
                None => self.events.push((topic, sequence..sequence + count)),
            }
        }

        let (sequence_base, event_base) = self.bases;
        let stored = StoredRun {
            count: run.count,
            after_ms: exit.position.at.since(self.first.at),
            sequence: offset(exit.sequence, sequence_base),
            outcome: exit.outcome,
            receive_count: exit.receive_count,
            stay_ms: exit.position.at.since(exit.enqueued_at),
            origin: exit
                .origin
                .map(|origin| (origin.topic, offset(origin.sequence, event_base))),
            stamp: exit.stamp.map(u64::to_le_bytes),
            links: (exit.links != ExitLinks::default()).then_some(exit.links),
        };
        row::append(runs, &stored);
    }

    /// Decodes `runs`, the rest of this page.
    pub(super) fn decode_runs(&self, mut runs: &[u8]) -> Result<Vec<ExitRun>, Fault> {
        let (sequence_base, event_base) = self.bases;
        let mut decoded = Vec::new();
        let mut number = self.first.number;
        while !runs.is_empty() {
            let stored: StoredRun = row::take(NAME, &mut runs)?;
            let at = self.first.at.plus_ms(stored.after_ms);
            let first = ExitRecord {
                position: ExitPosition { at, number },
                sequence: sequence_base.wrapping_add_signed(stored.sequence),
                outcome: stored.outcome,
                receive_count: stored.receive_count,
                enqueued_at: Timestamp(at.0.saturating_sub(stored.stay_ms)),
                origin: stored.origin.map(|(topic, offset)| Origin {
                    topic,
                    sequence: event_base.wrapping_add_signed(offset),
                }),
                stamp: stored.stamp.map(u64::from_le_bytes),
                links: stored.links.unwrap_or_default(),
            };

            number += u64::from(stored.count);
            decoded.push(ExitRun {
                count: stored.count,
                first,
            });
        }
        Ok(decoded)
    }
}

fn offset(number: u64, base: u64) -> i64 {
    number.wrapping_sub(base).cast_signed()
}

fn widen(range: &mut Range<u64>, first: u64, count: u64) {
    range.start = range.start.min(first);
    range.end = range.end.max(first + count);
}
