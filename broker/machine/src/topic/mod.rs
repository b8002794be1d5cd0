//! Topics of a data group: the sequence of each, and the events that it keeps.
//!
//! A topic keeps an event by a reference to its payload, so nothing is stored twice. A row has the
//! events that one log entry brought to a topic, and its key is the sequence of the last of them:
//! the row of an event is the first one from the event's sequence on.

mod audit;
mod incoming;
mod read;
mod retention;
mod row;
mod run;

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use millrace_model::config::topic::Retention;
use millrace_model::messaging::totals::TopicTotals;
use millrace_model::observe::metric::{TopicFigures, TopicState};
use millrace_model::{
    Decisions, Fault, PayloadRef, SubscriptionId, Tables, Timestamp, TopicId, limit,
};
use serde::{Deserialize, Serialize};

use crate::jobs::cursor::Cursors;
use crate::storage::keys;
use crate::storage::records::{Record, Records};
use read::place;

pub(crate) use retention::ROW_WORK_MAX;
pub(crate) use row::Kept;

/// What a group holds of a topic.
///
/// Invariants: the kept events have the sequences from `first` to `last`, without a gap; `bytes`
/// sums their sizes; none of them is older than `oldest`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Topic {
    /// The sequence of the last event; 0 before the first one.
    last: u64,
    /// The sequence of the first event that is kept; behind `last` when none is.
    first: u64,
    bytes: u64,
    oldest: Timestamp,
    retention: Retention,
    totals: TopicTotals,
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
        }
    }
}

impl Record for Topic {
    type Id = TopicId;
    const TAG: u8 = keys::TOPIC_EVENTS;
    const NAME: &str = "a topic's events";

    fn violation(&self) -> Option<&'static str> {
        if self.first == 0 || self.first > self.last + 1 {
            return Some("its cursors crossed");
        }
        (self.is_empty() && self.bytes > 0).then_some("it keeps no events and has bytes")
    }
}

impl Topic {
    fn is_empty(&self) -> bool {
        self.first > self.last
    }

    /// Whether a subscription that runs over the events still needs the first one.
    fn is_needed(&self, needed: Option<u64>) -> bool {
        needed.is_some_and(|first| first <= self.first)
    }

    /// How much may be kept: twice the retention while the first event is needed.
    fn allowed(&self, needed: Option<u64>) -> Retention {
        let Retention { ms, bytes } = self.retention;
        let times = if self.is_needed(needed) { 2 } else { 1 };
        Retention {
            ms: ms.map(|ms| ms.saturating_mul(times)),
            bytes: bytes.saturating_mul(times),
        }
    }

    /// Whether more is kept than may be.
    fn is_over(&self, needed: Option<u64>) -> bool {
        self.bytes > self.allowed(needed).bytes
    }

    /// Counts the next event; whether it is kept.
    fn accept(&mut self, at: Timestamp, len: u32) -> bool {
        if self.is_empty() {
            self.oldest = at;
        }
        self.last += 1;
        let is_kept = self.retention.bytes > 0;
        if is_kept {
            self.bytes += u64::from(len);
        } else {
            self.first = self.last + 1;
        }
        is_kept
    }
}

/// Each topic that ever had an event, or keeps more or fewer than others do.
///
/// Invariants:
/// - Between two batches every event that is kept is in a row.
/// - Between two batches every topic is in `due` exactly at its own due time, and `bytes` sums what
///   all topics keep.
#[derive(Debug, Default)]
pub(crate) struct Topics {
    topics: Records<Topic>,
    /// What this batch has brought, in rows that are not written yet.
    fresh: BTreeMap<TopicId, Vec<Kept>>,
    /// For each topic, the first event that each subscription with a cursor needs. The row with
    /// that event is kept. Derived from the cursors.
    needed: BTreeMap<TopicId, BTreeMap<SubscriptionId, u64>>,
    due: BTreeSet<(Timestamp, TopicId)>,
    /// When each topic is due, and how many bytes it keeps, as `due` and `bytes` have it.
    listed: BTreeMap<TopicId, (Option<Timestamp>, u64)>,
    bytes: u64,
    /// Topics that this batch has changed or removed.
    changed: Vec<TopicId>,
}

impl Topics {
    pub(crate) fn open(tables: &dyn Tables, cursors: &Cursors) -> Result<Self, Fault> {
        let mut topics = Self {
            topics: Records::open(tables)?,
            ..Self::default()
        };
        let ids: Vec<_> = topics.topics.iter().map(|(id, _)| id).collect();
        ids.into_iter().for_each(|id| topics.list(id));
        for (subscription, cursor) in cursors.iter() {
            topics.need(cursor.topic, subscription, Some(cursor.needs));
        }
        Ok(topics)
    }

    /// Notes the first event that a subscription needs of a topic; `None` when it needs none any
    /// more.
    pub(crate) fn need(&mut self, id: TopicId, subscription: SubscriptionId, first: Option<u64>) {
        let needed = self.needed.entry(id).or_default();
        match first {
            Some(first) => needed.insert(subscription, first),
            None => needed.remove(&subscription),
        };
        if needed.is_empty() {
            self.needed.remove(&id);
        }
        self.list(id);
    }

    /// The first event that any subscription needs of a topic.
    fn needed(&self, id: TopicId) -> Option<u64> {
        self.needed.get(&id)?.values().min().copied()
    }

    /// The subscriptions that need events of a topic which it does not keep any more.
    pub(crate) fn late(&self, id: TopicId) -> Vec<SubscriptionId> {
        let first = self.first(id);
        let needed = self.needed.get(&id).into_iter().flatten();
        let late = needed.filter(|(_, needs)| **needs < first);
        late.map(|(subscription, _)| *subscription).collect()
    }

    /// The first event that a topic keeps; the next one when it keeps none.
    pub(crate) fn first(&self, id: TopicId) -> u64 {
        self.topics.get(id).map_or(1, |topic| topic.first)
    }

    /// The last event of a topic.
    pub(crate) fn last(&self, id: TopicId) -> u64 {
        self.topics.get(id).map_or(0, |topic| topic.last)
    }

    /// The sequence that the next event of a topic gets; `None` when the topic keeps no events.
    pub(crate) fn next_kept(&self, id: TopicId) -> Option<u64> {
        let topic = self.topics.get(id).cloned().unwrap_or_default();
        (topic.retention.bytes > 0).then_some(topic.last + 1)
    }

    /// Accepts the next event of a topic, and gives its sequence. The reference of one that is kept
    /// is the caller's to count.
    pub(crate) fn accept(
        &mut self,
        id: TopicId,
        at: Timestamp,
        (payload, id_crc): (PayloadRef, [u8; 4]),
        decisions: Decisions,
    ) -> u64 {
        let topic = self.topics.touch(id);
        if topic.accept(at, payload.len) {
            let rows = self.fresh.entry(id).or_default();
            if rows.last().is_none_or(Kept::is_full) {
                rows.push(Kept::new(payload.index, at));
            }
            let row = rows.last_mut().expect("one was added if there was none");
            row.push(payload, id_crc, decisions);
        }
        topic.last
    }

    /// Counts a request that published so many events with so many bytes.
    pub(crate) fn note_publish(
        &mut self,
        id: TopicId,
        (events, bytes): (u64, u64),
        is_batch: bool,
    ) {
        if events > 0 {
            let topic = self.topics.touch(id);
            topic.totals.publish(events, bytes, is_batch);
        }
    }

    /// What is known of a topic; `None` if it never had an event.
    pub(crate) fn figures(&self, id: TopicId) -> Option<TopicFigures> {
        let topic = self.topics.get(id)?;
        let state = TopicState {
            published: topic.last,
            retained: topic.last + 1 - topic.first,
            retained_bytes: topic.bytes,
        };
        Some(TopicFigures {
            state,
            totals: topic.totals,
            ..TopicFigures::default()
        })
    }

    pub(crate) fn retentions(&self) -> impl Iterator<Item = (TopicId, Retention)> {
        self.topics.iter().map(|(id, it)| (id, it.retention))
    }

    /// The topics that have figures.
    pub(crate) fn ids(&self) -> impl Iterator<Item = TopicId> {
        self.topics.iter().map(|(id, _)| id)
    }

    /// Stores the decisions that a subscription made at `at` about events published earlier.
    /// `decided` is ordered by sequence. Skips events that the topic no longer keeps.
    pub(crate) fn redrive(
        &mut self,
        tables: &mut dyn Tables,
        (id, at): (TopicId, Timestamp),
        mut decided: Vec<(u64, Decisions)>,
    ) -> Result<(), Fault> {
        self.write_fresh(tables);
        let all = decided.iter_mut();
        all.for_each(|(_, decisions)| decisions.note_time(at));
        let mut decided = decided.into_iter().peekable();
        while let Some((sequence, decisions)) = decided.next() {
            let Some((first, mut row)) = self.row_of(tables, id, sequence)? else {
                continue;
            };
            let last = first + row.len() - 1;
            let mut own = vec![(place(first, sequence), decisions)];
            while let Some((sequence, decisions)) = decided.next_if(|(next, _)| *next <= last) {
                own.push((place(first, sequence), decisions));
            }
            row.redrive(own);
            tables.put(&keys::kept(id, last), row.encode());
        }
        Ok(())
    }

    /// Writes the rows of what this batch has brought so far: to be called before rows are looked
    /// at.
    pub(crate) fn write_fresh(&mut self, tables: &mut dyn Tables) {
        for (id, fresh) in std::mem::take(&mut self.fresh) {
            let topic = self.topics.get(id).expect("it has accepted events");
            let mut sequence = topic.last - fresh.iter().map(Kept::len).sum::<u64>();
            for row in fresh {
                sequence += row.len();
                tables.insert(&keys::kept(id, sequence), row.encode());
            }
        }
    }

    /// Sets the retention of a topic. If the topic keeps nothing now, returns the sequences to
    /// sweep.
    pub(crate) fn keep(&mut self, id: TopicId, retention: Retention) -> Range<u64> {
        let topic = self.topics.touch(id);
        topic.retention = retention;
        if retention.bytes > 0 {
            return 0..0;
        }
        let dead = topic.first..topic.last + 1;
        (topic.first, topic.bytes) = (dead.end, 0);
        dead
    }

    /// Forgets a deleted topic: where its rows are to be swept.
    pub(crate) fn remove(&mut self, tables: &mut dyn Tables, id: TopicId) -> Range<u64> {
        let topic = self.topics.remove(tables, id);
        self.changed.push(id);
        self.list(id);
        topic.map_or(0..0, |topic| topic.first..topic.last + 1)
    }

    /// Ends a batch: writes what it touched, and drops events of topics that keep too much. Gives
    /// the topics that have other figures now, or none.
    pub(crate) fn finish(
        &mut self,
        tables: &mut dyn Tables,
        at: Timestamp,
    ) -> Result<Vec<TopicId>, Fault> {
        self.write_fresh(tables);
        let touched: Vec<_> = self.topics.touched().collect();
        for id in touched {
            let needed = self.needed(id);
            if self.topics.get(id).is_some_and(|it| it.is_over(needed)) {
                self.expire(tables, at, id, limit::TICK_WORK_MAX)?;
            }
            self.list(id);
            self.changed.push(id);
        }
        self.topics.finish(tables);
        Ok(std::mem::take(&mut self.changed))
    }

    /// The topic that is next due to drop events, and when.
    pub(crate) fn first_due(&self) -> Option<(Timestamp, TopicId)> {
        self.due.first().copied()
    }

    /// How many bytes of events all topics keep.
    pub(crate) fn bytes(&self) -> u64 {
        self.bytes
    }

    /// Brings the index of what is due, and the sum of bytes, up to date with a topic.
    fn list(&mut self, id: TopicId) {
        let needed = self.needed(id);
        let topic = self.topics.get(id);
        let now = topic.map(|topic| (topic.due(needed), topic.bytes));
        let before = match now {
            Some(now) => self.listed.insert(id, now),
            None => self.listed.remove(&id),
        };
        if before == now {
            return;
        }
        if let Some((due, bytes)) = before {
            due.map(|due| self.due.remove(&(due, id)));
            self.bytes -= bytes;
        }
        if let Some((due, bytes)) = now {
            self.due.extend(due.map(|due| (due, id)));
            self.bytes += bytes;
        }
    }
}
