//! Retention of topics: drops events that are too old, too many, or in the way of queues on a full
//! disk.

use std::cmp::Reverse;

use millrace_model::config::topic::Retention;
use millrace_model::{Fault, Tables, Timestamp, TopicId};

use super::row::{EVENTS_MAX, Kept};
use super::{Topic, Topics};
use crate::storage::keys;
use crate::storage::scan::damaged;

/// A topic over its limit of bytes drops a further 1/`PORTION` of the limit. Otherwise every batch
/// would have to look for the first row.
const PORTION: u64 = 64;

/// Events that take as long to drop as one entry of a queue.
const EVENTS_PER_WORK: usize = 8;

/// Most work of one row.
pub(crate) const ROW_WORK_MAX: usize = 1 + EVENTS_MAX / EVENTS_PER_WORK;

/// Rows that are read at once.
const ROWS: usize = 64;

/// The longest time, in milliseconds, that expired events wait to be dropped together. A tick for
/// each event would cost a log entry each.
const TOGETHER_MS_MAX: u64 = 60_000;

impl Topic {
    /// When a tick has work here.
    pub(super) fn due(&self, needed: Option<u64>) -> Option<Timestamp> {
        if self.is_empty() {
            return None;
        }
        if self.is_over(needed) {
            return Some(Timestamp(0));
        }
        let ms = self.allowed(needed).ms?;
        let together = (ms / PORTION).clamp(1, TOGETHER_MS_MAX);
        let end = self.oldest.plus_ms(ms);
        let due = end.0.checked_next_multiple_of(together);
        Some(due.map_or(Timestamp::MAX, Timestamp))
    }

    /// Drops rows from the front while `goes` holds, within `budget`. Returns the work done.
    fn drop_first(
        &mut self,
        tables: &mut dyn Tables,
        id: TopicId,
        budget: usize,
        goes: impl Fn(&Self, &Kept) -> bool,
    ) -> Result<usize, Fault> {
        let mut work = 0;
        while !self.is_empty() {
            let (from, until) = (keys::kept(id, self.first), keys::kept(id, self.last + 1));
            let rows = tables.scan(&from, &until, ROWS)?;
            if rows.is_empty() {
                return Err(damaged("events of a topic"));
            }
            for (key, value) in rows {
                let row = Kept::decode(&value)?;
                self.oldest = row.at;
                let more = 1 + row.payloads().len() / EVENTS_PER_WORK;
                if work + more > budget || !goes(self, &row) {
                    return Ok(work);
                }
                tables.remove(&key);
                row.payloads().for_each(|it| tables.release(it, 1));
                self.first = keys::sequence(&key).ok_or_else(|| damaged("events of a topic"))? + 1;
                assert!(self.bytes >= row.bytes(), "topic {id} sums its events");
                self.bytes -= row.bytes();
                work += more;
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
            self.list(id);
            if self.first_due() == Some((due, id)) {
                // There is more to do than may be done now.
                break;
            }
        }
        assert!(work <= budget, "a tick is bounded");
        Ok(work)
    }

    /// Drops the events of one topic that are too old or too many.
    pub(super) fn expire(
        &mut self,
        tables: &mut dyn Tables,
        at: Timestamp,
        id: TopicId,
        budget: usize,
    ) -> Result<usize, Fault> {
        let needed = self.needed(id);
        let topic = self.topics.touch_known(id);
        let topic = topic.expect("what is listed is there");
        let is_over = topic.is_over(needed);
        let goes = |topic: &Topic, row: &Kept| {
            let Retention { ms, bytes } = topic.allowed(needed);
            let rest = if is_over { bytes / PORTION } else { 0 };
            topic.bytes > bytes - rest || ms.is_some_and(|ms| row.at.plus_ms(ms) <= at)
        };
        topic.drop_first(tables, id, budget, goes)
    }

    /// Drops about `bytes` of the oldest events of the topic that keeps most, with at most `budget`
    /// of work. How much that was: nothing when no topic keeps anything but what subscriptions
    /// still need.
    pub(crate) fn give_way(
        &mut self,
        tables: &mut dyn Tables,
        bytes: u64,
        budget: usize,
    ) -> Result<usize, Fault> {
        let topics = self.topics.iter();
        let free = topics.filter(|(id, topic)| !topic.is_needed(self.needed(*id)));
        let most = free.max_by_key(|(id, topic)| (topic.bytes, Reverse(*id)));
        let Some((id, kept)) = most.map(|(id, topic)| (id, topic.bytes)) else {
            return Ok(0);
        };
        let left = kept.saturating_sub(bytes);
        let needed = self.needed(id);
        let topic = self.topics.touch_known(id).expect("it was just looked at");
        topic.drop_first(tables, id, budget, |topic, _| {
            topic.bytes > left && !topic.is_needed(needed)
        })
    }
}
