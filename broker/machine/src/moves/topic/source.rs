//! The source's side of a topic move: reads the frozen rows in parts.

use millrace_model::base::row;
use millrace_model::log::command::{TopicMovePart, TopicStage};
use millrace_model::tables::Row;
use millrace_model::{
    Fault, KeyScope, PayloadRef, Revision, SubscriptionId, Tables, TopicId, limit,
};

use super::Phase;
use crate::Machine;
use crate::deduplication::{Deduplications, RecordPage};
use crate::references::references;
use crate::storage::keys::{self, TopicRow};
use crate::storage::scan::{after, damaged};
use crate::topic::EventRow;

/// The rows per scan. Small, because a plugin's value can have 64 KiB.
const SCAN_ROWS: usize = 64;

/// The rows of a topic's subscriptions.
#[derive(Default)]
struct SubscriptionRows {
    /// The rows that the target needs before it accepts events.
    headers: Vec<Row>,
    /// The key ranges of all others, in order.
    ranges: Vec<(Vec<u8>, Vec<u8>)>,
}

/// The rows that one command carries, with the payloads that they refer to.
#[derive(Default)]
struct Part {
    rows: Vec<Row>,
    payloads: Vec<PayloadRef>,
    bytes: usize,
}

impl Part {
    /// Adds a row with its payloads, unless the part is full. The first row always fits.
    fn add(&mut self, row: Row) -> Result<bool, Fault> {
        let (key, value) = &row;
        let mut payloads = Vec::new();
        references(key, value, &mut |payload| payloads.push(payload))?;
        self.bytes += key.len() + value.len();
        self.bytes += payloads
            .iter()
            .map(|payload| payload.len as usize)
            .sum::<usize>();

        let fits = self.rows.is_empty()
            || (self.bytes <= limit::CARRY_BYTES_MAX && self.rows.len() < limit::CARRY_ROWS_MAX);
        if fits {
            self.rows.push(row);
            self.payloads.extend(payloads);
        }
        Ok(fits)
    }
}

impl Machine<dyn Tables> {
    /// Reads the part of a move at `stage`, with the locations of its payloads. Returns `None`
    /// unless the move that `revision` began has frozen the topic here.
    ///
    /// # Errors
    /// A [`Fault`] when a row cannot be read or is damaged.
    pub fn topic_part(
        &self,
        topic: TopicId,
        revision: Revision,
        stage: TopicStage,
    ) -> Result<Option<(TopicMovePart, Vec<PayloadRef>)>, Fault> {
        let Some(moving) = self.topic_moves.get(topic) else {
            return Ok(None);
        };
        if moving.revision != revision || !matches!(moving.phase, Phase::Leaving(_)) {
            return Ok(None);
        }

        // Each stage fills the part, and names the stage of the next part.
        let mut part = Part::default();
        let next = match &stage {
            TopicStage::Begin => {
                part.rows = self.headers(topic, &moving.subscriptions)?;
                TopicStage::Keys(None)
            }
            TopicStage::Keys(after) => self.add_idempotency_records(&mut part, topic, *after)?,
            TopicStage::Rows(from) => {
                match self.add_rows(&mut part, &moving.subscriptions, from)? {
                    Some(next_key) => TopicStage::Rows(next_key),
                    None => TopicStage::Events(self.topics.last(topic) + 1),
                }
            }
            TopicStage::Events(before) => self.add_events(&mut part, topic, *before)?,
            TopicStage::Finish => TopicStage::Done,
            TopicStage::Prepare(_) | TopicStage::Done => return Ok(None),
        };

        let command = TopicMovePart {
            topic,
            revision,
            min_revision: self.state.revision,
            stage,
            next,
            rows: part.rows,
        };
        Ok(Some((command, part.payloads)))
    }

    /// Adds the topic's idempotency records after the key `after`. Returns the next stage.
    fn add_idempotency_records(
        &self,
        part: &mut Part,
        topic: TopicId,
        after: Option<[u8; 16]>,
    ) -> Result<TopicStage, Fault> {
        let RecordPage { records, is_last } =
            Deduplications::page(&self.tables, KeyScope::Topic(topic), after)?;

        // The target rebuilds the keys of these rows, so only their kind is sent.
        for record in &records {
            part.rows
                .push((vec![keys::IDEMPOTENCY], row::encode(record)));
        }

        Ok(match records.last() {
            Some(last) if !is_last => TopicStage::Keys(Some(last.key)),
            _ => TopicStage::Rows(Vec::new()),
        })
    }

    /// Reads the rows that the target needs before it accepts events.
    fn headers(&self, topic: TopicId, subscriptions: &[SubscriptionId]) -> Result<Vec<Row>, Fault> {
        let key = keys::numbered(keys::TOPIC_EVENTS, topic.0).to_vec();
        let mut rows = Vec::from_iter(self.tables.get(&key)?.map(|value| (key, value)));
        rows.extend(self.subscription_rows(subscriptions).headers);
        Ok(rows)
    }

    fn subscription_rows(&self, subscriptions: &[SubscriptionId]) -> SubscriptionRows {
        let mut rows = SubscriptionRows::default();
        for id in subscriptions {
            for kind in TopicRow::ALL {
                self.add_kind(&mut rows, *id, *kind);
            }
        }
        rows.ranges.sort();
        rows
    }

    /// Adds a subscription's header row or key ranges of one kind, if it has any.
    fn add_kind(&self, rows: &mut SubscriptionRows, id: SubscriptionId, kind: TopicRow) {
        let key = |tag, number| keys::numbered(tag, number).to_vec();
        let key_range = |tag, number| (key(tag, number), key(tag, number + 1));
        let SubscriptionRows { headers, ranges } = rows;
        let cursor = self.cursors.get(id);

        match kind {
            TopicRow::ParkedList => {
                if let Some(list) = self.parked.get(id) {
                    headers.push((key(keys::PARKED_LIST, id.0), row::encode(list)));
                }
            }
            TopicRow::Cursor => {
                if let Some(cursor) = cursor {
                    headers.push((key(keys::CURSOR, id.0), row::encode(cursor)));
                }
            }
            TopicRow::Timers => {
                if let Some(timers) = self.timers.get(id) {
                    headers.push((key(keys::TIMERS, id.0), row::encode(timers)));
                }
            }
            TopicRow::Value => {
                // The state that a migration builds, the plugin's state and its timers each have
                // a key range of their own.
                let migration = cursor.and_then(|cursor| cursor.migration.as_ref());
                let sizes = [
                    migration.map(|migration| migration.size),
                    cursor.map(|cursor| cursor.state),
                    Some(self.timers_size(id)),
                ];
                for size in sizes.into_iter().flatten() {
                    if size.keys > 0 {
                        ranges.push(key_range(keys::VALUE, size.state_id));
                    }
                }
            }
            TopicRow::Redo => {
                if self.redos.get(id).is_some() {
                    ranges.push(key_range(keys::REDO, id.0));
                }
            }
            TopicRow::Parked => {
                let parked_key = |sequence| keys::parked(id, sequence).to_vec();
                if let Some(extent) = self.parked.extent(id) {
                    ranges.push((parked_key(extent.start), parked_key(extent.end)));
                }
            }
            // The topic's own rows have their stages, and the target rebuilds the expiries.
            TopicRow::Header | TopicRow::Results | TopicRow::Events | TopicRow::ValueExpiry => {}
        }
    }

    /// Adds the subscriptions' rows from the key `from` on. Returns where the next part starts.
    fn add_rows(
        &self,
        part: &mut Part,
        subscriptions: &[SubscriptionId],
        from: &[u8],
    ) -> Result<Option<Vec<u8>>, Fault> {
        for (start, end) in self.subscription_rows(subscriptions).ranges {
            let mut next = start.max(from.to_vec());
            while next < end {
                let rows = self.tables.scan(&next, &end, SCAN_ROWS)?;
                next = match rows.last() {
                    Some((last_key, _)) if rows.len() == SCAN_ROWS => after(last_key),
                    _ => end.clone(),
                };
                for (key, value) in rows {
                    if !part.add((key.clone(), value))? {
                        return Ok(Some(key));
                    }
                }
            }
        }
        Ok(None)
    }

    /// Adds retained events below the sequence `before`, newest first. Returns the next stage.
    fn add_events(
        &self,
        part: &mut Part,
        topic: TopicId,
        before: u64,
    ) -> Result<TopicStage, Fault> {
        let first = self.topics.first(topic);
        if before <= first {
            return Ok(TopicStage::Finish);
        }

        let from = first.max(before.saturating_sub(limit::CARRY_ROWS_MAX as u64));
        let start = keys::retained(topic, from);
        let end = keys::retained(topic, before);
        let rows = self.tables.scan(&start, &end, limit::CARRY_ROWS_MAX)?;
        if rows.is_empty() {
            return Err(damaged("events of a topic"));
        }

        // Erased events have no payload, so the rows are counted.
        let mut next_before = before;
        for row in rows.into_iter().rev() {
            let event_count = EventRow::decode(&row.1)?.len();
            if !part.add(row)? {
                break;
            }
            next_before -= event_count;
        }
        Ok(TopicStage::Events(next_before))
    }
}
