//! Reads a frozen topic in parts.

use millrace_model::log::command::{TakeTopic, TopicStage};
use millrace_model::tables::Row;
use millrace_model::{
    Fault, KeyScope, PayloadRef, Revision, SubscriptionId, Tables, TopicId, base::row, limit,
};

use crate::deduplication::Deduplications;
use crate::keys;
use crate::machine::Machine;
use crate::references::references;
use crate::scan::{after, damaged};
use crate::topic_moves::Phase;

/// Rows of one scan. A value of a plugin can have 64 KiB.
const SCAN_ROWS: usize = 64;

#[derive(Default)]
struct Part {
    rows: Vec<Row>,
    places: Vec<PayloadRef>,
    bytes: usize,
}

impl Part {
    /// Adds a row with its payloads, unless the part is full. The first row always fits.
    fn add(&mut self, row: Row) -> Result<bool, Fault> {
        let mut places = Vec::new();
        references(&row.0, &row.1, &mut |place| places.push(place))?;
        self.bytes += row.0.len() + row.1.len();
        self.bytes += places.iter().map(|it| it.len as usize).sum::<usize>();
        let fits = self.rows.is_empty()
            || (self.bytes <= limit::CARRY_BYTES_MAX && self.rows.len() < limit::CARRY_ROWS_MAX);
        if fits {
            self.rows.push(row);
            self.places.extend(places);
        }
        Ok(fits)
    }
}

impl Machine<dyn Tables> {
    /// The part of a move at `stage`, with the places of its payloads. `None` unless the move that
    /// `revision` began has frozen the topic here.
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
                let (kept, is_last) =
                    Deduplications::portion(&self.tables, KeyScope::Topic(topic), *after)?;
                part.rows.extend(
                    kept.iter()
                        .map(|it| (vec![keys::REMEMBERED], row::encode(it))),
                );
                match kept.last() {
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
        Ok(Some((command, part.places)))
    }

    fn headers(&self, topic: TopicId, subscriptions: &[SubscriptionId]) -> Result<Vec<Row>, Fault> {
        let key = keys::numbered(keys::TOPIC_EVENTS, topic.0).to_vec();
        let mut rows = Vec::from_iter(self.tables.get(&key)?.map(|value| (key, value)));
        for id in subscriptions {
            let key = |tag| keys::numbered(tag, id.0).to_vec();
            rows.extend(
                self.parked
                    .get(*id)
                    .map(|it| (key(keys::PARKED_LIST), row::encode(it))),
            );
            rows.extend(
                self.cursors
                    .get(*id)
                    .map(|it| (key(keys::CURSOR), row::encode(it))),
            );
        }
        Ok(rows)
    }

    /// The key ranges with the state, the redos and the parked events of subscriptions, in order.
    fn ranges(&self, subscriptions: &[SubscriptionId]) -> Vec<(Vec<u8>, Vec<u8>)> {
        let all_of = |tag, id| {
            (
                keys::numbered(tag, id).to_vec(),
                keys::numbered(tag, id + 1).to_vec(),
            )
        };
        let mut ranges = Vec::new();
        for id in subscriptions {
            if let Some(cursor) = self.cursors.get(*id) {
                let sizes = cursor
                    .migration
                    .iter()
                    .map(|it| it.size)
                    .chain([cursor.state]);
                ranges.extend(
                    sizes
                        .filter(|it| it.keys > 0)
                        .map(|it| all_of(keys::VALUE, it.space)),
                );
            }
            ranges.extend(self.redos.get(*id).map(|_| all_of(keys::REDO, id.0)));
            let parked = |sequence| keys::parked(*id, sequence).to_vec();
            ranges.extend(
                self.parked
                    .extent(*id)
                    .map(|it| (parked(it.start), parked(it.end))),
            );
        }
        ranges.sort();
        ranges
    }

    /// Returns the key at which the next part starts, if any.
    fn add_rows(
        &self,
        part: &mut Part,
        subscriptions: &[SubscriptionId],
        from: &[u8],
    ) -> Result<Option<Vec<u8>>, Fault> {
        for (start, end) in self.ranges(subscriptions) {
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
            &keys::kept(topic, from),
            &keys::kept(topic, before),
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
        Ok(TopicStage::Events(before - part.places.len() as u64))
    }
}
