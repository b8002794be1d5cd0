//! Reads and searches the retained events of a topic.

use std::ops::Range;

use millrace_model::log::query::{
    DeliveryRecordQuery, DeliveryRecords, EventRecord, EventsWanted, RetainedEventRef,
    RetainedEvents,
};
use millrace_model::rollout::change::Acceptance;
use millrace_model::{Decisions, Fault, SubscriptionId, Tables, TopicId, limit};

use super::row::{EVENTS_MAX, EventRow};
use super::{Topic, Topics};
use crate::storage::keys;
use crate::storage::scan::damaged;

/// The maximum rows that one search by id reads. This takes a few milliseconds, during which
/// batches wait.
const SEARCHED_ROWS_MAX: usize = 4_096;

/// The sequences per scan of a search.
const SEARCHED_STEP: u64 = 1_024;

struct EventPage {
    events: Vec<RetainedEventRef>,
    /// Where the next page starts, unless this is the last one.
    next: Option<u64>,
}

/// A row with the sequence of its first event, which the row does not store.
pub(super) struct NumberedRow {
    pub(super) first: u64,
    pub(super) row: EventRow,
}

impl Topics {
    /// Returns up to `limit` of the selected events.
    pub(crate) fn page(
        &self,
        tables: &dyn Tables,
        id: TopicId,
        selection: EventsWanted,
        limit: usize,
    ) -> Result<RetainedEvents, Fault> {
        let topic = self.topics.get(id).cloned().unwrap_or_default();
        let EventPage { events, next } = match selection {
            EventsWanted::From(sequence) => topic.events_from(tables, id, sequence, limit)?,
            EventsWanted::Since(at) => {
                // All events of a row have the same time.
                let count_older = |row: &EventRow| if row.at < at { row.len() } else { 0 };
                let first = topic.partition_point(tables, id, count_older)?;
                topic.events_from(tables, id, first, limit)?
            }
            EventsWanted::Following(revision) => {
                let first = topic.partition_point(tables, id, |row| row.count_before(revision))?;
                topic.events_from(tables, id, first, limit)?
            }
            EventsWanted::WithId { id_crc, before } => {
                topic.search(tables, id, id_crc, before, limit)?
            }
        };

        Ok(RetainedEvents {
            events,
            next,
            first: topic.first,
            last: topic.last,
        })
    }

    /// Returns all decisions about an event, or `None` if it is not retained.
    pub(crate) fn decisions(
        &self,
        tables: &dyn Tables,
        id: TopicId,
        sequence: u64,
    ) -> Result<Option<Vec<Decisions>>, Fault> {
        let numbered = self.read_row(tables, id, sequence)?;
        Ok(numbered.map(|NumberedRow { first, row }| row.decisions(position(first, sequence))))
    }

    /// Returns a subscription's recorded outputs for a range of events, omitting those that it did
    /// not match, and erased ones.
    pub(crate) fn subscription_outputs(
        &self,
        tables: &dyn Tables,
        selection: &DeliveryRecordQuery,
    ) -> Result<DeliveryRecords, Fault> {
        let topic = self
            .topics
            .get(selection.topic)
            .cloned()
            .unwrap_or_default();
        let max = selection.limit.min(limit::PAGE_ITEMS_MAX);
        let from = selection.from.max(topic.first);
        let next = from.saturating_add(max.into()).min(topic.last + 1);

        let mut events = Vec::new();
        for numbered in topic.rows_from(tables, selection.topic, from, max as usize)? {
            for event in
                row_events(&numbered).filter(|event| (from..next).contains(&event.sequence))
            {
                let position = position(numbered.first, event.sequence);
                if !event.is_erased()
                    && let Some(outputs) = numbered.row.outputs_of(position, selection.subscription)
                {
                    events.push((event, outputs));
                }
            }
        }
        let next = next.max(from);
        Ok(DeliveryRecords { events, next })
    }

    /// Returns how up to `limit` retained events were accepted, from the sequence `from` on.
    pub(crate) fn acceptances(
        &self,
        tables: &dyn Tables,
        id: TopicId,
        from: u64,
        limit: u32,
    ) -> Result<Vec<Acceptance>, Fault> {
        let topic = self.topics.get(id).cloned().unwrap_or_default();
        let from = from.max(topic.first);
        let limit = limit.min(limit::PAGE_ITEMS_MAX) as usize;

        let rows = topic.rows_from(tables, id, from, limit)?;
        let events = rows
            .iter()
            .flat_map(|numbered| numbered.row.acceptances(numbered.first));
        Ok(events
            .filter(|event| event.sequence >= from)
            .take(limit)
            .collect())
    }

    /// Counts the events whose records were cut at their limit, and do not say whether a
    /// subscription took them.
    pub(crate) fn count_cut_off(
        &self,
        tables: &dyn Tables,
        id: TopicId,
        subscription: SubscriptionId,
        sequences: Range<u64>,
    ) -> Result<u64, Fault> {
        let topic = self.topics.get(id).cloned().unwrap_or_default();
        let from = sequences.start.max(topic.first);
        let length = sequences.end.saturating_sub(from) as usize;

        let mut count = 0;
        for numbered in topic.rows_from(tables, id, from, length)? {
            let row = &numbered.row;
            for sequence in from.max(numbered.first)..sequences.end.min(numbered.first + row.len())
            {
                let position = position(numbered.first, sequence);
                if row.is_cut(position) && row.outputs_of(position, subscription).is_none() {
                    count += 1;
                }
            }
        }
        Ok(count)
    }

    /// Returns the publishers' delays of the events from `from` on whose rows record them.
    pub(crate) fn delays(
        &self,
        tables: &dyn Tables,
        id: TopicId,
        from: u64,
        limit: u32,
    ) -> Result<Vec<(u64, Option<u64>)>, Fault> {
        let topic = self.topics.get(id).cloned().unwrap_or_default();
        let from = from.max(topic.first);
        let limit = limit.min(limit::PAGE_ITEMS_MAX);
        let wanted = from..from + u64::from(limit);

        let mut events = Vec::new();
        for numbered in topic.rows_from(tables, id, from, limit as usize)? {
            let Some(delays) = &numbered.row.delays else {
                continue;
            };
            let sequences = numbered.first..numbered.first + numbered.row.len();
            for sequence in sequences.filter(|sequence| wanted.contains(sequence)) {
                let position = position(numbered.first, sequence);
                let delay = delays.iter().find(|(delayed, _)| *delayed == position);
                events.push((sequence, delay.map(|(_, delay_ms)| *delay_ms)));
            }
        }
        Ok(events)
    }

    /// Returns the records of up to `limit` retained events, from the sequence `from` on.
    pub(crate) fn records(
        &self,
        tables: &dyn Tables,
        id: TopicId,
        from: u64,
        limit: u32,
    ) -> Result<Vec<EventRecord>, Fault> {
        /// A page ends after this many decisions and deliveries.
        const ITEMS_MAX: usize = 16_384;

        let topic = self.topics.get(id).cloned().unwrap_or_default();
        let from = from.max(topic.first);
        let limit = limit.min(limit::PAGE_ITEMS_MAX) as usize;

        let mut records = Vec::new();
        let mut items = 0;
        for numbered in topic.rows_from(tables, id, from, limit)? {
            let events = row_events(&numbered).zip(numbered.row.acceptances(numbered.first));
            for (event, acceptance) in events.filter(|(event, _)| event.sequence >= from) {
                if records.len() == limit || items >= ITEMS_MAX {
                    return Ok(records);
                }

                let decisions = numbered
                    .row
                    .decisions(position(numbered.first, event.sequence));
                for part in &decisions {
                    items += part.decisions.len() + part.entries.len();
                }
                records.push(EventRecord {
                    event,
                    acceptance,
                    decisions,
                });
            }
        }
        Ok(records)
    }

    /// Reads the row of an event, if it is retained.
    pub(super) fn read_row(
        &self,
        tables: &dyn Tables,
        id: TopicId,
        sequence: u64,
    ) -> Result<Option<NumberedRow>, Fault> {
        let topic = self.topics.get(id);
        let Some(topic) = topic.filter(|topic| (topic.first..=topic.last).contains(&sequence))
        else {
            return Ok(None);
        };
        match read_rows(tables, id, sequence, topic.last, 1)?.pop() {
            Some(numbered) if numbered.first <= sequence => Ok(Some(numbered)),
            _ => Err(damaged("events of a topic")),
        }
    }

    /// Returns the first sequence in the row of an event, or `sequence` if it is not retained.
    pub(crate) fn row_start(
        &self,
        tables: &dyn Tables,
        id: TopicId,
        sequence: u64,
    ) -> Result<u64, Fault> {
        let numbered = self.read_row(tables, id, sequence)?;
        Ok(numbered.map_or(sequence, |numbered| numbered.first))
    }
}

/// Returns the position of an event in the row that starts at `first`.
pub(super) fn position(first: u64, sequence: u64) -> u32 {
    u32::try_from(sequence - first).expect("a row has few events")
}

impl Topic {
    fn events_from(
        &self,
        tables: &dyn Tables,
        id: TopicId,
        from: u64,
        limit: usize,
    ) -> Result<EventPage, Fault> {
        let from = from.max(self.first);
        let rows = self.rows_from(tables, id, from, limit)?;
        let events = rows.iter().flat_map(row_events);
        let events = events.filter(|event| event.sequence >= from).take(limit);
        let events: Vec<_> = events.collect();
        let next = events.last().map_or(from, |event| event.sequence + 1);
        Ok(EventPage {
            events,
            next: (next <= self.last).then_some(next),
        })
    }

    /// Reads the rows that hold `limit` events from `from` on. The first and last may hold others
    /// too.
    fn rows_from(
        &self,
        tables: &dyn Tables,
        id: TopicId,
        from: u64,
        limit: usize,
    ) -> Result<Vec<NumberedRow>, Fault> {
        let mut next = from;
        let end = from.saturating_add(limit as u64).min(self.last + 1);
        let mut rows = Vec::new();
        while next < end {
            let missing_events = usize::try_from(end - next).unwrap_or(limit);
            // Start with the fewest rows that can hold the missing events. If rows turn out to be
            // small, double the total with each scan.
            let row_count = missing_events
                .div_ceil(EVENTS_MAX)
                .max(rows.len())
                .min(missing_events);
            let scanned_rows = read_rows(tables, id, next, self.last, row_count)?;
            let last = scanned_rows
                .last()
                .ok_or_else(|| damaged("events of a topic"))?;
            next = last.first + last.row.len();
            rows.extend(scanned_rows);
        }
        Ok(rows)
    }

    /// Finds by binary search the first event that is not before some point, or `last + 1`.
    /// `count_before` returns how many events of a row are before that point.
    fn partition_point(
        &self,
        tables: &dyn Tables,
        id: TopicId,
        count_before: impl Fn(&EventRow) -> u64,
    ) -> Result<u64, Fault> {
        let mut from = self.first;
        let mut until = self.last + 1;
        while from < until {
            let middle = from + (until - from) / 2;
            let rows = read_rows(tables, id, middle, self.last, 1)?;
            let NumberedRow { first, row } =
                rows.first().ok_or_else(|| damaged("events of a topic"))?;
            match count_before(row) {
                0 => until = *first,
                count if count == row.len() => from = first + count,
                count => return Ok(first + count),
            }
        }
        Ok(from)
    }

    /// Searches for events with an id's checksum below the sequence `before`, newest first.
    fn search(
        &self,
        tables: &dyn Tables,
        id: TopicId,
        id_crc: [u8; 4],
        before: u64,
        limit: usize,
    ) -> Result<EventPage, Fault> {
        let mut end = before.min(self.last + 1);
        let mut events = Vec::new();
        let mut rows_read = 0;
        while end > self.first && rows_read < SEARCHED_ROWS_MAX {
            let from = end.saturating_sub(SEARCHED_STEP).max(self.first);
            // The row of the last event may extend beyond it.
            let last = self.last.min(end + EVENTS_MAX as u64);
            let rows = read_rows(tables, id, from, last, usize::MAX)?;
            rows_read += rows.len();

            for numbered in rows.iter().rev() {
                let crcs = numbered.row.id_crcs().rev();
                let with_crcs = row_events(numbered).rev().zip(crcs);
                let is_in_range = |event: &RetainedEventRef| (from..end).contains(&event.sequence);
                let matches = with_crcs.filter(|(event, crc)| *crc == id_crc && is_in_range(event));
                events.extend(matches.map(|(event, _)| event));
            }

            end = from;
            if events.len() >= limit {
                events.truncate(limit);
                end = events.last().map_or(end, |event| event.sequence);
                break;
            }
        }

        Ok(EventPage {
            events,
            next: (end > self.first).then_some(end),
        })
    }
}

/// Reads up to `limit` rows that end within `first..=last`.
fn read_rows(
    tables: &dyn Tables,
    id: TopicId,
    first: u64,
    last: u64,
    limit: usize,
) -> Result<Vec<NumberedRow>, Fault> {
    let from = keys::retained(id, first);
    let until = keys::retained(id, last + 1);
    let rows = tables.scan(&from, &until, limit)?.into_iter();
    let numbered = rows.map(|(key, value)| {
        let row = EventRow::decode(&value)?;
        let last = keys::sequence(&key).ok_or_else(|| damaged("events of a topic"))?;
        let first = (last + 1).saturating_sub(row.len());
        Ok(NumberedRow { first, row })
    });
    numbered.collect()
}

fn row_events(
    NumberedRow { first, row }: &NumberedRow,
) -> impl DoubleEndedIterator<Item = RetainedEventRef> {
    let payloads = row.places().enumerate();
    payloads.map(move |(ordinal, payload)| RetainedEventRef {
        sequence: first + ordinal as u64,
        accepted_at: row.at,
        payload,
    })
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;

    use millrace_model::tables::Row;
    use millrace_model::{PayloadRef, Timestamp};

    use super::*;
    use crate::MemoryTables;

    /// Counts the scans, and the rows that they return.
    #[derive(Default)]
    struct CountingTables {
        tables: MemoryTables,
        scans: Cell<usize>,
        rows: Cell<usize>,
    }

    impl Tables for CountingTables {
        fn get(&self, key: &[u8]) -> Result<Option<Vec<u8>>, Fault> {
            self.tables.get(key)
        }

        fn scan(&self, from: &[u8], until: &[u8], limit: usize) -> Result<Vec<Row>, Fault> {
            let rows = self.tables.scan(from, until, limit)?;
            self.scans.update(|scans| scans + 1);
            self.rows.update(|count| count + rows.len());
            Ok(rows)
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

    /// Reads 1,000 of a topic's 100,000 events, and returns the numbers of scans and of rows read.
    fn count_page_reads(events_per_row: u32) -> (usize, usize) {
        let id = TopicId(1);
        let mut tables = CountingTables::default();
        let last = 100_000 / u64::from(events_per_row) * u64::from(events_per_row);
        for index in 1..=last / u64::from(events_per_row) {
            let mut row = EventRow::new(index, Timestamp(index));
            for offset in 0..events_per_row {
                let len = 1;
                let payload = PayloadRef { index, offset, len };
                row.push(payload, [0; 4], false, Decisions::default());
            }
            let key = keys::retained(id, index * u64::from(events_per_row));
            tables.insert(&key, row.encode());
        }
        let topic = Topic {
            last,
            ..Topic::default()
        };
        let EventPage { events, next } =
            topic.events_from(&tables, id, 5_001, 1_000).expect("rows");
        let sequences: Vec<u64> = events.iter().map(|event| event.sequence).collect();
        assert_eq!(sequences, (5_001..=6_000).collect::<Vec<_>>());
        assert_eq!(next, Some(6_001));
        (tables.scans.get(), tables.rows.get())
    }

    #[test]
    fn a_page_reads_about_as_many_rows_as_it_needs() {
        let (scans, rows) = count_page_reads(EVENTS_MAX as u32);
        assert!(scans <= 2 && rows <= 10, "{scans} {rows}");
        let (scans, rows) = count_page_reads(1);
        assert!(scans <= 10 && rows == 1_000, "{scans} {rows}");
        let (scans, rows) = count_page_reads(10);
        assert!(scans <= 10 && rows <= 250, "{scans} {rows}");
    }
}
