//! Questions about the events that a topic keeps.

use millrace_model::log::query::{EventsWanted, KeptEvent, KeptEvents, MadeEvents, MadeWanted};
use millrace_model::{Decisions, Fault, Revision, Tables, Timestamp, TopicId, limit};

use super::row::{EVENTS_MAX, Kept};
use super::{Topic, Topics};
use crate::storage::keys;
use crate::storage::scan::damaged;

/// Most rows that a search by id looks at for one question, a few milliseconds: batches wait
/// meanwhile.
const SEARCHED_ROWS_MAX: usize = 4_096;

/// Sequences that a search looks at in one step.
const SEARCHED_STEP: u64 = 1_024;

/// A row with the sequence of its first event.
pub(super) type Numbered = (u64, Kept);

impl Topics {
    /// Some of the events that a topic keeps.
    pub(crate) fn page(
        &self,
        tables: &dyn Tables,
        id: TopicId,
        wanted: EventsWanted,
        limit: usize,
    ) -> Result<KeptEvents, Fault> {
        let topic = self.topics.get(id).cloned().unwrap_or_default();
        let (events, next) = match wanted {
            EventsWanted::From(sequence) => topic.events_from(tables, id, sequence, limit)?,
            EventsWanted::Since(at) => {
                let first = topic.first_since(tables, id, at)?;
                topic.events_from(tables, id, first, limit)?
            }
            EventsWanted::Following(revision) => {
                let first = topic.first_following(tables, id, revision)?;
                topic.events_from(tables, id, first, limit)?
            }
            EventsWanted::WithId { id_crc, before } => {
                topic.search(tables, id, (id_crc, before), limit)?
            }
        };
        Ok(KeptEvents {
            events,
            next,
            first: topic.first,
            last: topic.last,
        })
    }
}

impl Topics {
    /// What became of an event; `None` when the topic does not keep it.
    pub(crate) fn decisions(
        &self,
        tables: &dyn Tables,
        id: TopicId,
        sequence: u64,
    ) -> Result<Option<Vec<Decisions>>, Fault> {
        let found = self.row_of(tables, id, sequence)?;
        Ok(found.map(|(first, row)| row.decisions(place(first, sequence))))
    }

    /// What a subscription made of events: of those that it took.
    pub(crate) fn made(
        &self,
        tables: &dyn Tables,
        wanted: &MadeWanted,
    ) -> Result<MadeEvents, Fault> {
        let topic = self.topics.get(wanted.topic).cloned().unwrap_or_default();
        let most = wanted.limit.min(limit::PAGE_ITEMS_MAX);
        let from = wanted.from.max(topic.first);
        let next = from.saturating_add(most.into()).min(topic.last + 1);
        let mut events = Vec::new();
        for row in topic.rows_from(tables, wanted.topic, from, most as usize)? {
            let kept = kept_events(&row).filter(|event| (from..next).contains(&event.sequence));
            events.extend(kept.filter_map(|event| {
                let place = place(row.0, event.sequence);
                Some((event, row.1.made_by(place, wanted.subscription)?))
            }));
        }
        let next = next.max(from);
        Ok(MadeEvents { events, next })
    }

    /// The row of an event, if the topic keeps it.
    pub(super) fn row_of(
        &self,
        tables: &dyn Tables,
        id: TopicId,
        sequence: u64,
    ) -> Result<Option<Numbered>, Fault> {
        let topic = self.topics.get(id);
        let Some(topic) = topic.filter(|it| (it.first..=it.last).contains(&sequence)) else {
            return Ok(None);
        };
        let found = rows(tables, id, (sequence, topic.last), 1)?
            .into_iter()
            .next();
        let found = found.filter(|(first, _)| *first <= sequence);
        found.map(Some).ok_or_else(|| damaged("events of a topic"))
    }
}

impl Topics {
    /// The first event of the row that has this one; the event itself if it is still to come.
    pub(crate) fn row_start(
        &self,
        tables: &dyn Tables,
        id: TopicId,
        sequence: u64,
    ) -> Result<u64, Fault> {
        let found = self.row_of(tables, id, sequence)?;
        Ok(found.map_or(sequence, |(first, _)| first))
    }
}

/// The place of an event in the row whose first event is `first`.
pub(super) fn place(first: u64, sequence: u64) -> u32 {
    u32::try_from(sequence - first).expect("a row has few events")
}

impl Topic {
    fn events_from(
        &self,
        tables: &dyn Tables,
        id: TopicId,
        from: u64,
        limit: usize,
    ) -> Result<(Vec<KeptEvent>, Option<u64>), Fault> {
        let from = from.max(self.first);
        let found = self.rows_from(tables, id, from, limit)?;
        let events = found.iter().flat_map(kept_events);
        let events = events.filter(|event| event.sequence >= from).take(limit);
        let events: Vec<_> = events.collect();
        let next = events.last().map_or(from, |event| event.sequence + 1);
        Ok((events, (next <= self.last).then_some(next)))
    }

    /// The rows with the events from `from` on, so many of them. The first row may begin earlier,
    /// and the last one go on.
    fn rows_from(
        &self,
        tables: &dyn Tables,
        id: TopicId,
        from: u64,
        limit: usize,
    ) -> Result<Vec<Numbered>, Fault> {
        let (mut next, end) = (from, from.saturating_add(limit as u64).min(self.last + 1));
        let mut found = Vec::new();
        while next < end {
            let left = usize::try_from(end - next).unwrap_or(limit);
            // The fewest rows that can hold the missing events. Where rows hold few events, each
            // scan reads as many rows as all scans before it.
            let few = left.div_ceil(EVENTS_MAX).max(found.len()).min(left);
            let more = rows(tables, id, (next, self.last), few)?;
            let last = more.last().ok_or_else(|| damaged("events of a topic"))?;
            next = last.0 + last.1.len();
            found.extend(more);
        }
        Ok(found)
    }

    /// The first sequence that was accepted at `at` or later; behind the last one if none was.
    fn first_since(&self, tables: &dyn Tables, id: TopicId, at: Timestamp) -> Result<u64, Fault> {
        let (mut from, mut until) = (self.first, self.last + 1);
        while from < until {
            let middle = from + (until - from) / 2;
            let found = rows(tables, id, (middle, self.last), 1)?;
            let (first, row) = found.first().ok_or_else(|| damaged("events of a topic"))?;
            if row.at < at {
                from = first + row.len();
            } else {
                until = *first;
            }
        }
        Ok(from)
    }

    /// The first sequence that was accepted at `revision` of the catalog or a later one; behind the
    /// last one if none was.
    fn first_following(
        &self,
        tables: &dyn Tables,
        id: TopicId,
        revision: Revision,
    ) -> Result<u64, Fault> {
        let (mut from, mut until) = (self.first, self.last + 1);
        while from < until {
            let middle = from + (until - from) / 2;
            let found = rows(tables, id, (middle, self.last), 1)?;
            let (first, row) = found.first().ok_or_else(|| damaged("events of a topic"))?;
            match row.before(revision) {
                0 => until = *first,
                before if before == row.len() => from = first + before,
                before => return Ok(first + before),
            }
        }
        Ok(from)
    }

    /// Looks for an id from new to old.
    fn search(
        &self,
        tables: &dyn Tables,
        id: TopicId,
        (id_crc, before): ([u8; 4], u64),
        limit: usize,
    ) -> Result<(Vec<KeptEvent>, Option<u64>), Fault> {
        let mut end = before.min(self.last + 1);
        let (mut events, mut looked_at) = (Vec::new(), 0);
        while end > self.first && looked_at < SEARCHED_ROWS_MAX {
            let from = end.saturating_sub(SEARCHED_STEP).max(self.first);
            // The row of the last one may end behind it.
            let last = self.last.min(end + EVENTS_MAX as u64);
            let found = rows(tables, id, (from, last), usize::MAX)?;
            looked_at += found.len();
            for row in found.iter().rev() {
                let ids = row.1.id_crcs().rev();
                let both = kept_events(row).rev().zip(ids);
                let here = |event: &KeptEvent| (from..end).contains(&event.sequence);
                let same = both.filter(|(event, crc)| *crc == id_crc && here(event));
                events.extend(same.map(|(event, _)| event));
            }
            end = from;
            if events.len() >= limit {
                events.truncate(limit);
                end = events.last().map_or(end, |event| event.sequence);
                break;
            }
        }
        Ok((events, (end > self.first).then_some(end)))
    }
}

/// The rows with the events of these sequences, both ends included; at most so many.
fn rows(
    tables: &dyn Tables,
    id: TopicId,
    (first, last): (u64, u64),
    limit: usize,
) -> Result<Vec<Numbered>, Fault> {
    let (from, until) = (keys::kept(id, first), keys::kept(id, last + 1));
    let rows = tables.scan(&from, &until, limit)?.into_iter();
    let numbered = rows.map(|(key, value)| {
        let row = Kept::decode(&value)?;
        let last = keys::sequence(&key).ok_or_else(|| damaged("events of a topic"))?;
        Ok(((last + 1).saturating_sub(row.len()), row))
    });
    numbered.collect()
}

fn kept_events((first, row): &Numbered) -> impl DoubleEndedIterator<Item = KeptEvent> {
    let payloads = row.payloads().enumerate();
    payloads.map(move |(ordinal, payload)| KeptEvent {
        sequence: first + ordinal as u64,
        accepted_at: row.at,
        payload,
    })
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;

    use millrace_model::PayloadRef;
    use millrace_model::tables::Row;

    use super::*;
    use crate::MemoryTables;

    /// Counts how often rows are asked for, and how many are given.
    #[derive(Default)]
    struct Counted {
        tables: MemoryTables,
        scans: Cell<usize>,
        rows: Cell<usize>,
    }

    impl Tables for Counted {
        fn get(&self, key: &[u8]) -> Result<Option<Vec<u8>>, Fault> {
            self.tables.get(key)
        }

        fn scan(&self, from: &[u8], until: &[u8], limit: usize) -> Result<Vec<Row>, Fault> {
            let found = self.tables.scan(from, until, limit)?;
            self.scans.update(|scans| scans + 1);
            self.rows.update(|rows| rows + found.len());
            Ok(found)
        }

        fn insert(&mut self, key: &[u8], value: Vec<u8>) {
            self.tables.insert(key, value);
        }

        fn put(&mut self, key: &[u8], value: Vec<u8>) {
            self.tables.put(key, value);
        }

        fn remove(&mut self, key: &[u8]) {
            self.tables.remove(key);
        }

        fn retain(&mut self, payload: PayloadRef, count: u32) {
            self.tables.retain(payload, count);
        }

        fn release(&mut self, payload: PayloadRef, count: u32) {
            self.tables.release(payload, count);
        }
    }

    /// A topic of 100,000 events, so many in each row; how often rows are read for a page of 1,000
    /// from the middle, and how many.
    fn page_of(events_a_row: u32) -> (usize, usize) {
        let (id, mut tables) = (TopicId(1), Counted::default());
        let last = 100_000 / u64::from(events_a_row) * u64::from(events_a_row);
        for index in 1..=last / u64::from(events_a_row) {
            let mut row = Kept::new(index, Timestamp(index));
            for offset in 0..events_a_row {
                let len = 1;
                let payload = PayloadRef { index, offset, len };
                row.push(payload, [0; 4], Decisions::default());
            }
            let key = keys::kept(id, index * u64::from(events_a_row));
            tables.insert(&key, row.encode());
        }
        let topic = Topic {
            last,
            ..Topic::default()
        };
        let (events, next) = topic.events_from(&tables, id, 5_001, 1_000).expect("rows");
        let sequences: Vec<u64> = events.iter().map(|event| event.sequence).collect();
        assert_eq!(sequences, (5_001..=6_000).collect::<Vec<_>>());
        assert_eq!(next, Some(6_001));
        (tables.scans.get(), tables.rows.get())
    }

    #[test]
    fn a_page_reads_about_as_many_rows_as_it_needs() {
        let (scans, rows) = page_of(EVENTS_MAX as u32);
        assert!(scans <= 2 && rows <= 10, "{scans} {rows}");
        let (scans, rows) = page_of(1);
        assert!(scans <= 10 && rows == 1_000, "{scans} {rows}");
        let (scans, rows) = page_of(10);
        assert!(scans <= 10 && rows <= 250, "{scans} {rows}");
    }
}
