//! Drops retained events that are too old, exceed the size limit, or take disk space that queues
//! need.
//!
//! `pinned` is the first event that a subscription's cursor still needs. A tick has a budget of
//! *work*. One unit of work is the cost of dropping one queue entry.

use std::cmp::Reverse;
use std::ops::RangeInclusive;

use millrace_model::config::topic::Retention;
use millrace_model::{Fault, Tables, Timestamp, TopicId};

use super::row::{EVENTS_MAX, EventRow};
use super::{Topic, Topics};
use crate::storage::keys;
use crate::storage::scan::damaged;

/// A topic over its size limit drops a further 1/`SLACK_DIVISOR` of the limit. Otherwise every
/// batch would have to read the first row.
const SLACK_DIVISOR: u64 = 64;

/// Dropping this many events costs as much as dropping one queue entry.
const EVENTS_PER_WORK: usize = 8;

/// The maximum work to drop one row.
pub(crate) const ROW_WORK_MAX: usize = 1 + EVENTS_MAX / EVENTS_PER_WORK;

/// The rows per scan.
const SCAN_ROWS: usize = 64;

/// Expired events wait for up to 1/`BATCH_DELAY_DIVISOR` of the retention period.
const BATCH_DELAY_DIVISOR: u64 = 64;

/// The longest time, in milliseconds, that expired events wait to be dropped together. A tick for
/// each event would cost a log entry each.
const BATCH_DELAY_MS_MAX: u64 = 60_000;

impl Topic {
    /// Returns when a tick next has work in this topic.
    pub(super) fn due(&self, pinned: Option<u64>) -> Option<Timestamp> {
        if self.is_empty() {
            return None;
        }
        if self.is_over_limit(pinned) {
            // A time in the past makes the topic due at once.
            return Some(Timestamp(0));
        }
        let retention_ms = self.effective_retention(pinned).ms?;
        let batch_delay_ms = (retention_ms / BATCH_DELAY_DIVISOR).clamp(1, BATCH_DELAY_MS_MAX);
        let expires_at = self.oldest.plus_ms(retention_ms);
        // Rounding up lets one tick drop all events that expire within the same interval.
        let due = expires_at.0.checked_next_multiple_of(batch_delay_ms);
        Some(due.map_or(Timestamp::MAX, Timestamp))
    }

    /// Drops rows from the front while `should_drop` holds, within `budget`. Returns the work done.
    fn drop_first(
        &mut self,
        tables: &mut dyn Tables,
        id: TopicId,
        budget: usize,
        should_drop: impl Fn(&Self, &EventRow) -> bool,
    ) -> Result<usize, Fault> {
        let mut work = 0;
        while !self.is_empty() {
            let from = keys::retained(id, self.first);
            let until = keys::retained(id, self.last + 1);
            let rows = tables.scan(&from, &until, SCAN_ROWS)?;
            if rows.is_empty() {
                return Err(damaged("events of a topic"));
            }

            for (key, value) in rows {
                let row = EventRow::decode(&value)?;
                self.oldest = row.at;
                let row_work = 1 + row.places().len() / EVENTS_PER_WORK;
                if work + row_work > budget || !should_drop(self, &row) {
                    return Ok(work);
                }

                tables.remove(&key);
                for payload in row.payloads() {
                    tables.release(payload, 1);
                }
                self.first = keys::sequence(&key).ok_or_else(|| damaged("events of a topic"))? + 1;
                assert!(
                    self.bytes >= row.bytes(),
                    "the size of topic {id} includes each of its rows"
                );
                self.bytes -= row.bytes();
                work += row_work;
            }
        }
        Ok(work)
    }
}

impl Topics {
    /// Drops the events that are due, within `budget`. Returns the work done.
    pub(crate) fn expire_due(
        &mut self,
        tables: &mut dyn Tables,
        at: Timestamp,
        budget: usize,
    ) -> Result<usize, Fault> {
        let mut work = 0;
        while let Some((due, id)) = self.first_due()
            && due <= at
        {
            work += self.expire(tables, at, id, budget - work)?;
            self.update_indexes(id);
            if self.first_due() == Some((due, id)) {
                // The budget is used up.
                break;
            }
        }
        assert!(work <= budget, "expiry stays within the budget of the tick");
        Ok(work)
    }

    /// Drops a topic's events that are too old or exceed its size limit.
    pub(super) fn expire(
        &mut self,
        tables: &mut dyn Tables,
        at: Timestamp,
        id: TopicId,
        budget: usize,
    ) -> Result<usize, Fault> {
        let pinned = self.pinned(id);
        let topic = self.topics.edit_existing(id);
        let topic = topic.expect("the index is up to date");
        let is_over_limit = topic.is_over_limit(pinned);
        let should_drop = |topic: &Topic, row: &EventRow| {
            let Retention {
                ms: retention_ms,
                bytes: bytes_max,
            } = topic.effective_retention(pinned);
            let slack = if is_over_limit {
                bytes_max / SLACK_DIVISOR
            } else {
                0
            };
            let is_too_large = topic.bytes > bytes_max - slack;
            let is_too_old = || retention_ms.is_some_and(|ms| row.at.plus_ms(ms) <= at);
            is_too_large || is_too_old()
        };
        topic.drop_first(tables, id, budget, should_drop)
    }

    /// Drops about `bytes` of the oldest events of the `chosen` topic, or else of the largest,
    /// within `budget`. Pinned ones stay. Returns the topic and the sequences, if it dropped any.
    pub(crate) fn free_disk_space(
        &mut self,
        tables: &mut dyn Tables,
        chosen: Option<TopicId>,
        bytes: u64,
        budget: usize,
    ) -> Result<Option<(TopicId, RangeInclusive<u64>)>, Fault> {
        let topics = self.topics.iter();
        let topics = topics.filter(|(id, _)| chosen.is_none_or(|chosen| chosen == *id));
        let unpinned = topics.filter(|(id, topic)| !topic.is_pinned(self.pinned(*id)));
        let largest = unpinned.max_by_key(|(id, topic)| (topic.bytes, Reverse(*id)));
        let Some((id, retained_bytes)) = largest.map(|(id, topic)| (id, topic.bytes)) else {
            return Ok(None);
        };
        let target_bytes = retained_bytes.saturating_sub(bytes);
        let pinned = self.pinned(id);
        let topic = self.topics.edit_existing(id);
        let topic = topic.expect("the topic was just selected");

        let first = topic.first;
        topic.drop_first(tables, id, budget, |topic, _| {
            topic.bytes > target_bytes && !topic.is_pinned(pinned)
        })?;
        Ok((topic.first > first).then_some((id, first..=topic.first - 1)))
    }

    /// Assumes that the topic's events have equal sizes.
    pub(crate) fn pinned_bytes(&self, id: TopicId) -> u64 {
        let (Some(topic), Some(pinned)) = (self.topics.get(id), self.pinned(id)) else {
            return 0;
        };
        let end = topic.last + 1;
        let mean_bytes = topic.bytes.div_ceil((end - topic.first).max(1));
        mean_bytes * end.saturating_sub(pinned.max(topic.first))
    }
}
