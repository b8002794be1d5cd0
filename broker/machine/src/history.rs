//! The history of each queue: how and when its messages left it. Uses only `storage`.
//!
//! The rows stay in the group that wrote them, also when their queue moves on. There is no index:
//! a search seeks to a time, and skips pages by their summaries.

mod head;
mod page;
mod read;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};

use millrace_model::base::row;
use millrace_model::{Fault, QueueId, Tables, Timestamp, limit};

use crate::storage::keys;
use crate::storage::scan::{damaged, each_tagged};
use head::Head;
use page::{NAME, PAGE_BYTES};

pub(crate) use page::Exits;

/// Dropping a page counts as this many small rows in the budget of a tick.
const PAGE_WORK: usize = 4;

/// The histories of all queues that are or were in the group.
///
/// Invariants, between batches:
/// - `usage` has each head row, and `by_due` and `by_size` index `usage`.
/// - `bytes` is the size of all pages, and at most [`limit::HISTORY_BYTES_MAX`].
#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct Histories {
    /// No history of this group is complete before this time.
    began_at: Timestamp,
    usage: BTreeMap<QueueId, Usage>,
    by_due: BTreeSet<(Timestamp, QueueId)>,
    /// Counts in pages, so that few batches change it.
    by_size: BTreeSet<(u64, QueueId)>,
    bytes: u64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Usage {
    bytes: u64,
    due: Timestamp,
}

impl Usage {
    fn of(head: &Head) -> Self {
        Self {
            bytes: head.bytes(),
            due: head.due(),
        }
    }

    fn pages(self) -> u64 {
        self.bytes.div_ceil(PAGE_BYTES as u64)
    }
}

impl Histories {
    pub(crate) fn open(tables: &dyn Tables) -> Result<Self, Fault> {
        let mut histories = Self::default();
        each_tagged(tables, keys::HISTORY_HEAD, |key, value| {
            if key == keys::HISTORY_START {
                histories.began_at = row::decode(NAME, value)?;
                return Ok(());
            }
            let queue = QueueId(keys::number(key).ok_or_else(|| damaged(NAME))?);
            let head = Head::decode(value.to_vec())?;
            histories.set_usage(queue, Some(Usage::of(&head)));
            Ok(())
        })?;
        Ok(histories)
    }

    /// Returns the size of all pages.
    pub(crate) fn bytes(&self) -> u64 {
        self.bytes
    }

    /// Returns when a tick next has a page to drop.
    pub(crate) fn due(&self) -> Option<Timestamp> {
        self.by_due.first().map(|(due, _)| *due)
    }

    /// Records the exits of a queue at the time `at`.
    pub(crate) fn record(
        &mut self,
        tables: &mut dyn Tables,
        at: Timestamp,
        queue: QueueId,
        exits: Exits,
    ) -> Result<(), Fault> {
        if exits.is_empty() {
            return Ok(());
        }

        let mut head = Self::head_of(tables, at, queue)?;
        for run in exits.0 {
            head.append(tables, queue, at, run);
        }
        self.store(tables, queue, &head);
        Ok(())
    }

    /// Notes that exits of any queue up to the time `at` may be missing.
    pub(crate) fn begin_all(&mut self, tables: &mut dyn Tables, at: Timestamp) {
        self.began_at = at.plus_ms(1);
        tables.put(keys::HISTORY_START, row::encode(&self.began_at));
    }

    /// Notes that exits of one queue up to the time `at` may be missing.
    pub(crate) fn begin(
        &mut self,
        tables: &mut dyn Tables,
        at: Timestamp,
        queue: QueueId,
    ) -> Result<(), Fault> {
        let mut head = Self::head_of(tables, at, queue)?;
        head.complete_since = at.plus_ms(1);
        self.store(tables, queue, &head);
        Ok(())
    }

    /// Lets ticks drop the history of a deleted queue.
    pub(crate) fn forget(&mut self, tables: &mut dyn Tables, queue: QueueId) -> Result<(), Fault> {
        if let Some(mut head) = Head::read(tables, queue)? {
            head.is_deleted = true;
            self.store(tables, queue, &head);
        }
        Ok(())
    }

    /// Drops the pages that are too old, within `budget`. Returns the work done.
    pub(crate) fn expire(
        &mut self,
        tables: &mut dyn Tables,
        at: Timestamp,
        budget: usize,
    ) -> Result<usize, Fault> {
        let mut work = 0;
        while work + PAGE_WORK <= budget
            && let Some(&(due, queue)) = self.by_due.first()
            && due <= at
        {
            if self.usage[&queue].bytes > 0 {
                self.drop_oldest(tables, queue)?;
            } else {
                tables.remove(&keys::numbered(keys::HISTORY_HEAD, queue.0));
                self.set_usage(queue, None);
            }
            work += PAGE_WORK;
        }
        Ok(work)
    }

    /// Drops pages until at most `bytes_max` are left. It takes the oldest of the largest history,
    /// so that a busy queue does not displace the histories of others.
    pub(crate) fn trim(&mut self, tables: &mut dyn Tables, bytes_max: u64) -> Result<(), Fault> {
        while self.bytes > bytes_max
            && let Some(&(_, queue)) = self.by_size.last()
        {
            self.drop_oldest(tables, queue)?;
        }
        Ok(())
    }

    /// Drops as many pages as a tick could, and returns their size.
    pub(crate) fn give_way(&mut self, tables: &mut dyn Tables) -> Result<u64, Fault> {
        let bytes_before = self.bytes;
        for _ in 0..limit::TICK_WORK_MAX / PAGE_WORK {
            self.trim(tables, self.bytes.saturating_sub(1))?;
        }
        Ok(bytes_before - self.bytes)
    }

    fn drop_oldest(&mut self, tables: &mut dyn Tables, queue: QueueId) -> Result<(), Fault> {
        let mut head = Head::read(tables, queue)?.ok_or_else(|| damaged(NAME))?;
        head.drop_oldest(tables, queue)?;
        self.store(tables, queue, &head);
        Ok(())
    }

    /// Reads a queue's head. A queue without one has had no exit for as long as a history lasts.
    fn head_of(tables: &dyn Tables, now: Timestamp, queue: QueueId) -> Result<Head, Fault> {
        let oldest = Timestamp(now.0.saturating_sub(limit::HISTORY_MS));
        Ok(Head::read(tables, queue)?.unwrap_or_else(|| Head::new(oldest)))
    }

    fn store(&mut self, tables: &mut dyn Tables, queue: QueueId, head: &Head) {
        head.write(tables, queue);
        self.set_usage(queue, Some(Usage::of(head)));
    }

    fn set_usage(&mut self, queue: QueueId, new: Option<Usage>) {
        let old = match new {
            Some(usage) => self.usage.insert(queue, usage),
            None => self.usage.remove(&queue),
        };
        self.bytes += new.map_or(0, |usage| usage.bytes);
        self.bytes -= old.map_or(0, |usage| usage.bytes);

        let index_keys = |usage: Usage| (usage.due, usage.pages());
        if old.map(index_keys) == new.map(index_keys) {
            return;
        }
        if let Some(usage) = old {
            self.by_due.remove(&(usage.due, queue));
            self.by_size.remove(&(usage.pages(), queue));
        }
        if let Some(usage) = new {
            self.by_due.insert((usage.due, queue));
            self.by_size.insert((usage.pages(), queue));
        }
    }

    /// Checks the indexes and the sizes against the rows.
    pub(crate) fn audit(
        &self,
        tables: &dyn Tables,
        violations: &mut Vec<String>,
    ) -> Result<(), Fault> {
        if Self::open(tables)? != *self {
            violations.push("the index of histories is out of date".to_owned());
        }

        let mut stored_bytes = BTreeMap::<QueueId, u64>::new();
        each_tagged(tables, keys::EXITS, |key, value| {
            let queue = QueueId(keys::number(key).ok_or_else(|| damaged(NAME))?);
            *stored_bytes.entry(queue).or_default() += (key.len() + value.len()) as u64;
            Ok(())
        })?;
        for queue in BTreeSet::from_iter(stored_bytes.keys().chain(self.usage.keys())) {
            let counted = Head::read(tables, *queue)?.map_or(0, |head| head.sealed_bytes);
            let stored = stored_bytes.get(queue).copied().unwrap_or(0);
            if counted != stored {
                violations.push(format!(
                    "the history of queue {queue} counts {counted} bytes, but has {stored}"
                ));
            }
        }
        Ok(())
    }
}
