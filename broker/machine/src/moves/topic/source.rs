//! The source's side of a topic move: reads the frozen rows in parts.

use millrace_model::base::row;
use millrace_model::log::command::{TakeTopic, TopicStage};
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

#[derive(Default)]
struct Part {
    rows: Vec<Row>,
    payloads: Vec<PayloadRef>,
    bytes: usize,
}

impl Part {
    /// Adds a row with its payloads, unless the part is full. The first row always fits.
    fn add(&mut self, row: Row) -> Result<bool, Fault> {
        let mut payloads = Vec::new();
        references(&row.0, &row.1, &mut |place| payloads.push(place))?;
        self.bytes += row.0.len() + row.1.len();
        self.bytes += payloads.iter().map(|it| it.len as usize).sum::<usize>();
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
    ) -> Result<Option<(TakeTopic, Vec<PayloadRef>)>, Fault> {
        let moving = self.topic_moves.get(topic);
        let Some(moving) =
            moving.filter(|it| it.revision == revision && matches!(it.phase, Phase::Leaving(_)))
        else {
            return Ok(None);
        };
        let mut part = Part::default();
        let next = match &stage {
            TopicStage::Begin => {
                part.rows = self.headers(topic, &moving.subscriptions)?;
                TopicStage::Keys(None)
            }
            TopicStage::Keys(after) => {
                let RecordPage { records, is_last } =
                    Deduplications::page(&self.tables, KeyScope::Topic(topic), *after)?;
                part.rows.extend(
                    records
                        .iter()
                        .map(|it| (vec![keys::IDEMPOTENCY], row::encode(it))),
                );
                match records.last() {
                    Some(last) if !is_last => TopicStage::Keys(Some(last.key)),
                    _ => TopicStage::Rows(Vec::new()),
                }
            }
            TopicStage::Rows(from) => self
                .add_rows(&mut part, &moving.subscriptions, from)?
                .map_or(
                    TopicStage::Events(self.topics.last(topic) + 1),
                    TopicStage::Rows,
                ),
            TopicStage::Events(before) => self.add_events(&mut part, topic, *before)?,
            TopicStage::Finish => TopicStage::Done,
            TopicStage::Ask(_) | TopicStage::Done => return Ok(None),
        };
        let command = TakeTopic {
            topic,
            revision,
            needs: self.state.revision,
            stage,
            next,
            rows: part.rows,
        };
        Ok(Some((command, part.payloads)))
    }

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

    fn add_kind(&self, rows: &mut SubscriptionRows, id: SubscriptionId, kind: TopicRow) {
        let key = |tag, number| keys::numbered(tag, number).to_vec();
        let all_of = |tag, number| (key(tag, number), key(tag, number + 1));
        let SubscriptionRows { headers, ranges } = rows;
        let cursor = self.cursors.get(id);
        match kind {
            TopicRow::ParkedList => {
                let list = self.parked.get(id);
                headers.extend(list.map(|it| (key(keys::PARKED_LIST, id.0), row::encode(it))));
            }
            TopicRow::Cursor => {
                headers.extend(cursor.map(|it| (key(keys::CURSOR, id.0), row::encode(it))));
            }
            TopicRow::Timers => {
                let timers = self.timers.get(id);
                headers.extend(timers.map(|it| (key(keys::TIMERS, id.0), row::encode(it))));
            }
            TopicRow::Value => {
                let next = cursor
                    .and_then(|it| it.migration.as_ref())
                    .map(|it| it.size);
                let sizes = next.into_iter().chain(cursor.map(|it| it.state));
                let sizes = sizes.chain([self.timers_size(id)]);
                let spaces = sizes.filter(|it| it.keys > 0);
                ranges.extend(spaces.map(|it| all_of(keys::VALUE, it.space)));
            }
            TopicRow::Redo => ranges.extend(self.redos.get(id).map(|_| all_of(keys::REDO, id.0))),
            TopicRow::Parked => {
                let parked = |sequence| keys::parked(id, sequence).to_vec();
                ranges.extend(
                    self.parked
                        .extent(id)
                        .map(|it| (parked(it.start), parked(it.end))),
                );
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
                next = rows
                    .get(SCAN_ROWS - 1)
                    .map_or_else(|| end.clone(), |(key, _)| after(key));
                for (key, value) in rows {
                    if !part.add((key.clone(), value))? {
                        return Ok(Some(key));
                    }
                }
            }
        }
        Ok(None)
    }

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
        let rows = self.tables.scan(
            &keys::retained(topic, from),
            &keys::retained(topic, before),
            limit::CARRY_ROWS_MAX,
        )?;
        if rows.is_empty() {
            return Err(damaged("events of a topic"));
        }
        for row in rows.into_iter().rev() {
            if !part.add(row)? {
                break;
            }
        }
        Ok(TopicStage::Events(before - part.payloads.len() as u64))
    }
}
