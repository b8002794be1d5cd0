//! The topics of a data group: their sequences, retained events and delivery records.
//!
//! A topic retains an event by a reference to its payload, so nothing is stored twice. A row holds
//! events from one log entry, and its key has the sequence of the last of them. So an event is in
//! the first row at or after its own sequence.
//!
//! A subscription's cursor *pins* the events that it has yet to process, which extends their
//! retention. A topic is *due* when a tick must drop some of its events.
//!
//! [`Topic`] and [`Topics`] list the invariants. Uses only `storage`.

mod audit;
mod erase;
mod incoming;
mod read;
mod retention;
mod row;
mod run;

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use millrace_model::config::topic::Retention;
use millrace_model::jobs::cursor::Cursor;
use millrace_model::log::command::Routed;
use millrace_model::messaging::totals::TopicTotals;
use millrace_model::observe::metric::{TopicState, TopicStats};
use millrace_model::{
    Decisions, Fault, Feature, FormatVersion, PayloadRef, SubscriptionId, Tables, Timestamp,
    TopicId, limit,
};
use serde::{Deserialize, Serialize};

use crate::storage::keys;
use crate::storage::records::{Record, Records};
use read::{NumberedRow, position};

pub(crate) use retention::ROW_WORK_MAX;
pub(crate) use row::EventRow;

/// The row of a topic.
///
/// Invariants: the retained events have exactly the sequences `first..=last`. `bytes` sums their
/// sizes, and none is older than `oldest`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Topic {
    /// The sequence of the last event; 0 before the first one.
    last: u64,
    /// The sequence of the first retained event, or `last + 1` if there is none.
    first: u64,
    bytes: u64,
    oldest: Timestamp,
    retention: Retention,
    totals: TopicTotals,
    /// No erased event has a higher sequence. Not written while there is none.
    #[serde(skip_serializing_if = "Option::is_none")]
    last_erased: Option<u64>,
}

impl Default for Topic {
    fn default() -> Self {
        Self {
            last: 0,
            first: 1,
            bytes: 0,
            oldest: Timestamp(0),
            retention: Retention::default(),
            totals: TopicTotals::default(),
            last_erased: None,
        }
    }
}

impl Record for Topic {
    type Id = TopicId;
    const TAG: u8 = keys::TOPIC_EVENTS;
    const NAME: &str = "a topic's events";

    fn violation(&self) -> Option<&'static str> {
        if self.first == 0 || self.first > self.last + 1 {
            return Some("its first sequence is out of range");
        }
        (self.is_empty() && self.bytes > 0).then_some("it keeps no events and has bytes")
    }
}

impl Topic {
    fn is_empty(&self) -> bool {
        self.first > self.last
    }

    /// Whether a cursor pins the first retained event.
    fn is_pinned(&self, pinned: Option<u64>) -> bool {
        pinned.is_some_and(|first| first <= self.first)
    }

    /// Returns the effective retention, which doubles while the first event is pinned.
    fn effective_retention(&self, pinned: Option<u64>) -> Retention {
        let Retention { ms, bytes } = self.retention;
        let factor = if self.is_pinned(pinned) { 2 } else { 1 };
        Retention {
            ms: ms.map(|ms| ms.saturating_mul(factor)),
            bytes: bytes.saturating_mul(factor),
        }
    }

    fn is_over_limit(&self, pinned: Option<u64>) -> bool {
        self.bytes > self.effective_retention(pinned).bytes
    }

    /// Counts a new event, and returns whether it is retained.
    fn accept(&mut self, at: Timestamp, len: u32) -> bool {
        if self.is_empty() {
            self.oldest = at;
        }
        self.last += 1;
        let is_retained = self.retention.bytes > 0;
        if is_retained {
            self.bytes += u64::from(len);
        } else {
            self.first = self.last + 1;
        }
        is_retained
    }
}

/// All topics that have had an event, or have a non-default retention.
///
/// Invariants, between batches:
/// - Each retained event is in a written row.
/// - Each topic is in `due` exactly at its due time, and `bytes` is the sum over all topics.
#[derive(Debug, Default)]
pub(crate) struct Topics {
    topics: Records<Topic>,
    /// The rows of this batch that are not written yet.
    pending: BTreeMap<TopicId, Vec<EventRow>>,
    /// For each topic, the first event that each cursor still needs. Derived from the cursors.
    pinned: BTreeMap<TopicId, BTreeMap<SubscriptionId, u64>>,
    due: BTreeSet<(Timestamp, TopicId)>,
    /// The values with which each topic is counted in `due` and `bytes`.
    indexed: BTreeMap<TopicId, IndexEntry>,
    bytes: u64,
    /// Topics that this batch has changed or removed.
    changed: Vec<TopicId>,
}

#[derive(Clone, Copy, Debug, PartialEq)]
struct IndexEntry {
    due: Option<Timestamp>,
    bytes: u64,
}

impl Topics {
    pub(crate) fn open(tables: &dyn Tables, cursors: &Records<Cursor>) -> Result<Self, Fault> {
        let mut topics = Self {
            topics: Records::open(tables)?,
            ..Self::default()
        };
        let ids: Vec<_> = topics.ids().collect();
        ids.into_iter().for_each(|id| topics.update_indexes(id));
        for (subscription, cursor) in cursors.iter() {
            topics.pin(cursor.topic, subscription, Some(cursor.needs));
        }
        Ok(topics)
    }

    /// Pins a topic's events from `first` on for a subscription. `None` removes the pin.
    pub(crate) fn pin(&mut self, id: TopicId, subscription: SubscriptionId, first: Option<u64>) {
        let pinned = self.pinned.entry(id).or_default();
        match first {
            Some(first) => pinned.insert(subscription, first),
            None => pinned.remove(&subscription),
        };
        if pinned.is_empty() {
            self.pinned.remove(&id);
        }
        self.update_indexes(id);
    }

    /// Returns the first event that any subscription pins.
    fn pinned(&self, id: TopicId) -> Option<u64> {
        self.pinned.get(&id)?.values().min().copied()
    }

    /// Returns the subscriptions whose pinned event has been dropped anyway.
    pub(crate) fn overtaken_cursors(&self, id: TopicId) -> Vec<SubscriptionId> {
        let first = self.first(id);
        let pinned = self.pinned.get(&id).into_iter().flatten();
        let overtaken = pinned.filter(|(_, needs)| **needs < first);
        overtaken.map(|(subscription, _)| *subscription).collect()
    }

    /// Returns the sequence of the first retained event, or of the next event if there is none.
    pub(crate) fn first(&self, id: TopicId) -> u64 {
        self.topics.get(id).map_or(1, |topic| topic.first)
    }

    /// Returns the sequence of the last event.
    pub(crate) fn last(&self, id: TopicId) -> u64 {
        self.topics.get(id).map_or(0, |topic| topic.last)
    }

    /// Returns the sequence of the next event, if the topic will retain it.
    pub(crate) fn next_retained(&self, id: TopicId) -> Option<u64> {
        let topic = self.topics.get(id).cloned().unwrap_or_default();
        (topic.retention.bytes > 0).then_some(topic.last + 1)
    }

    /// Appends an event, and returns its sequence. If the topic retains it, the caller must retain
    /// its payload.
    pub(crate) fn accept(
        &mut self,
        id: TopicId,
        at: Timestamp,
        payload: PayloadRef,
        event: &Routed,
        decisions: Decisions,
        format: FormatVersion,
    ) -> u64 {
        let topic = self.topics.edit(id);
        if topic.accept(at, payload.len) {
            let rows = self.pending.entry(id).or_default();
            if rows.last().is_none_or(EventRow::is_full) {
                let mut row = EventRow::new(payload.index, at);
                row.delays = format.has(Feature::Repairs).then(Vec::new);
                rows.push(row);
            }
            let row = rows.last_mut().expect("a row was just ensured");
            row.push(payload, event.id_crc, event.is_tried, decisions);
            if let Some(delay_ms) = event.options.delay_ms {
                row.note_delay(delay_ms);
            }
        }
        topic.last
    }

    pub(crate) fn note_publish(&mut self, id: TopicId, events: u64, bytes: u64, is_batch: bool) {
        if events > 0 {
            let topic = self.topics.edit(id);
            topic.totals.publish(events, bytes, is_batch);
        }
    }

    /// Returns a topic's statistics, if it has a row.
    pub(crate) fn stats(&self, id: TopicId) -> Option<TopicStats> {
        let topic = self.topics.get(id)?;
        let state = TopicState {
            published: topic.last,
            retained: topic.last + 1 - topic.first,
            retained_bytes: topic.bytes,
        };
        Some(TopicStats {
            state,
            totals: topic.totals,
            ..TopicStats::default()
        })
    }

    pub(crate) fn retentions(&self) -> impl Iterator<Item = (TopicId, Retention)> {
        self.topics.iter().map(|(id, topic)| (id, topic.retention))
    }

    pub(crate) fn ids(&self) -> impl Iterator<Item = TopicId> {
        self.topics.iter().map(|(id, _)| id)
    }

    /// Stores the decisions that a subscription made at `at` about events published earlier.
    /// `decided` is sorted by sequence. Skips events that are erased or no longer retained.
    pub(crate) fn add_decisions(
        &mut self,
        tables: &mut dyn Tables,
        id: TopicId,
        at: Timestamp,
        decided: Vec<(u64, Decisions)>,
    ) -> Result<(), Fault> {
        self.update_rows(tables, id, at, decided, EventRow::add_decisions)
    }

    /// As [`Self::add_decisions`], but replaces the whole record of each event.
    pub(crate) fn replace_records(
        &mut self,
        tables: &mut dyn Tables,
        id: TopicId,
        at: Timestamp,
        records: Vec<(u64, Decisions)>,
    ) -> Result<(), Fault> {
        self.update_rows(tables, id, at, records, EventRow::replace_records)
    }

    fn update_rows(
        &mut self,
        tables: &mut dyn Tables,
        id: TopicId,
        at: Timestamp,
        mut decided: Vec<(u64, Decisions)>,
        update: fn(&mut EventRow, Vec<(u32, Decisions)>),
    ) -> Result<(), Fault> {
        self.write_pending(tables);
        for (_, decisions) in &mut decided {
            decisions.note_time(at);
        }
        let mut decided = decided.into_iter().peekable();
        while let Some((sequence, decisions)) = decided.next() {
            let Some(NumberedRow { first, mut row }) = self.read_row(tables, id, sequence)? else {
                continue;
            };
            let last = first + row.len() - 1;
            let mut row_decisions = vec![(position(first, sequence), decisions)];
            while let Some((sequence, decisions)) = decided.next_if(|(next, _)| *next <= last) {
                row_decisions.push((position(first, sequence), decisions));
            }
            row_decisions.retain(|(position, _)| !row.is_erased(*position));
            update(&mut row, row_decisions);
            tables.put(&keys::retained(id, last), row.encode());
        }
        Ok(())
    }

    /// Writes the pending rows of this batch. Must be called before rows are read.
    pub(crate) fn write_pending(&mut self, tables: &mut dyn Tables) {
        for (id, pending) in std::mem::take(&mut self.pending) {
            let topic = self.topics.get(id).expect("pending rows have a topic");
            let mut sequence = topic.last - pending.iter().map(EventRow::len).sum::<u64>();
            for row in pending {
                sequence += row.len();
                tables.insert(&keys::retained(id, sequence), row.encode());
            }
        }
    }

    /// Sets a topic's retention. If that turns it off, returns the sequences to sweep.
    pub(crate) fn set_retention(&mut self, id: TopicId, retention: Retention) -> Range<u64> {
        let topic = self.topics.edit(id);
        topic.retention = retention;
        if retention.bytes > 0 {
            return 0..0;
        }
        let sequences = topic.first..topic.last + 1;
        (topic.first, topic.bytes) = (sequences.end, 0);
        sequences
    }

    /// Removes a topic, and returns the sequences to sweep.
    pub(crate) fn remove(&mut self, tables: &mut dyn Tables, id: TopicId) -> Range<u64> {
        let topic = self.topics.remove(tables, id);
        self.changed.push(id);
        self.update_indexes(id);
        topic.map_or(0..0, |topic| topic.first..topic.last + 1)
    }

    /// Ends a batch: writes the touched topics, and trims those over their size limit. Returns the
    /// topics that were changed or removed.
    pub(crate) fn finish(
        &mut self,
        tables: &mut dyn Tables,
        at: Timestamp,
    ) -> Result<Vec<TopicId>, Fault> {
        self.write_pending(tables);
        let touched: Vec<_> = self.topics.touched().collect();
        for id in touched {
            let pinned = self.pinned(id);
            let topic = self.topics.get(id);
            if topic.is_some_and(|topic| topic.is_over_limit(pinned)) {
                self.expire(tables, at, id, limit::TICK_WORK_MAX)?;
            }
            self.update_indexes(id);
            self.changed.push(id);
        }
        self.topics.finish(tables);
        Ok(std::mem::take(&mut self.changed))
    }

    /// Returns the topic that is next due to drop events.
    pub(crate) fn first_due(&self) -> Option<(Timestamp, TopicId)> {
        self.due.first().copied()
    }

    /// Returns the total size of all retained events.
    pub(crate) fn bytes(&self) -> u64 {
        self.bytes
    }

    /// Updates `due` and `bytes` after a change of a topic.
    fn update_indexes(&mut self, id: TopicId) {
        let pinned = self.pinned(id);
        let topic = self.topics.get(id);
        let new_entry = topic.map(|topic| IndexEntry {
            due: topic.due(pinned),
            bytes: topic.bytes,
        });
        let old_entry = match new_entry {
            Some(entry) => self.indexed.insert(id, entry),
            None => self.indexed.remove(&id),
        };
        if old_entry == new_entry {
            return;
        }
        if let Some(IndexEntry { due, bytes }) = old_entry {
            if let Some(due) = due {
                self.due.remove(&(due, id));
            }
            self.bytes -= bytes;
        }
        if let Some(IndexEntry { due, bytes }) = new_entry {
            self.due.extend(due.map(|due| (due, id)));
            self.bytes += bytes;
        }
    }
}
