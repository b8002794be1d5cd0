//! Lets other entries pass those that keep failing, in a queue that promises no order.
//!
//! A receive treats a failing entry as if it had been appended when it last became ready. It waits
//! for the entries that were there by then, and for no later one, so neither side starves.

use std::collections::{BTreeMap, BTreeSet};

use millrace_model::{Fault, Lane, Tables, Timestamp};

use super::Queue;
use super::entry::Entry;

/// A ready entry that was received this often is *failing*. Earlier retries go first.
const FAILING_RECEIVES: u32 = 3;

/// The position of a failing entry among the others. The count rotates those that became ready in
/// the same millisecond.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Position {
    ready_at: Timestamp,
    receive_count: u32,
    sequence: u64,
}

/// The first ready entries of a lane, or of a queue without lanes.
///
/// Invariant: each ready entry below `until` is in `positions` and `failing`, or in `others`.
#[derive(Debug, Default)]
struct Front {
    until: u64,
    failing: BTreeSet<Position>,
    positions: BTreeMap<u64, Position>,
    /// Not failing, or not examined yet.
    others: BTreeSet<u64>,
}

/// The failing entries that receives have found, so that each is read once. This is only a cache:
/// no outcome depends on it.
#[derive(Debug, Default)]
pub(super) struct FailingCache(BTreeMap<Option<Lane>, Front>);

impl FailingCache {
    pub(super) fn has(&self, lane: Lane) -> bool {
        self.0.contains_key(&Some(lane))
    }

    /// Must be called for each entry that becomes ready anywhere but at the end of the queue.
    pub(super) fn note_ready(&mut self, lane: Option<Lane>, sequence: u64) {
        if let Some(front) = self.0.get_mut(&lane).filter(|it| sequence < it.until) {
            front.others.insert(sequence);
        }
    }

    /// Must be called for each entry that stops being ready.
    pub(super) fn note_gone(&mut self, lane: Option<Lane>, sequence: u64) {
        let Some(front) = self.0.get_mut(&lane) else {
            return;
        };
        front.others.remove(&sequence);
        if let Some(position) = front.positions.remove(&sequence) {
            front.failing.remove(&position);
        }
        if front.failing.is_empty() {
            self.0.remove(&lane);
        }
    }

    fn add(&mut self, lane: Option<Lane>, position: Position) {
        let front = self.0.entry(lane).or_default();
        front.until = front.until.max(position.sequence + 1);
        front.others.remove(&position.sequence);
        front.failing.insert(position);
        front.positions.insert(position.sequence, position);
    }
}

impl Queue {
    pub(super) fn is_failing(&self, entry: &Entry) -> bool {
        entry.receive_count >= FAILING_RECEIVES && self.rules.reorders_failing()
    }

    /// Returns the ready entry of `lane` that a receive takes next. No entry waits below `from`.
    pub(super) fn next_to_receive(
        &mut self,
        tables: &dyn Tables,
        lane: Option<Lane>,
        from: u64,
    ) -> Result<Option<(u64, Entry)>, Fault> {
        let other = loop {
            match self.first_other(tables, lane, from)? {
                Some((sequence, entry)) if self.is_failing(&entry) => {
                    let position = Position {
                        ready_at: self.ready_at(&entry),
                        receive_count: entry.receive_count,
                        sequence,
                    };
                    self.failing.add(lane, position);
                }
                other => break other,
            }
        };
        let receivable_end = self.receivable_end();
        let Some(front) = self.failing.0.get_mut(&lane) else {
            return Ok(other);
        };
        let (before, joined_at) = match &other {
            Some((sequence, entry)) => (*sequence, entry.enqueued_at),
            None => (receivable_end, Timestamp::MAX),
        };
        front.until = front.until.max(before);
        // Only the failing entries before `other` are sure to have been found.
        let earlier = front.failing.iter();
        let mut earlier = earlier.take_while(|it| it.ready_at < joined_at);
        match earlier.find(|it| it.sequence < before).copied() {
            Some(Position { sequence, .. }) => Ok(Some((sequence, self.read(tables, sequence)?))),
            None => Ok(other),
        }
    }

    /// Returns the first ready entry of `lane` that is not known to be failing.
    fn first_other(
        &mut self,
        tables: &dyn Tables,
        lane: Option<Lane>,
        from: u64,
    ) -> Result<Option<(u64, Entry)>, Fault> {
        let front = self.failing.0.get(&lane);
        let known = front.and_then(|it| it.others.first().copied());
        let from = front.map_or(from, |it| it.until.max(from));
        let first = match lane {
            Some(_) if known.is_some() => known,
            Some(lane) => {
                let first = self.waiting(tables, lane, from, 1)?.pop();
                first.filter(|it| *it < self.receivable_end())
            }
            None => match self.next_ready(tables, from)? {
                Some(next) if known.is_none_or(|it| next.0 < it) => return Ok(Some(next)),
                _ => known,
            },
        };
        let entry = first.map(|it| self.read(tables, it)).transpose()?;
        Ok(first.zip(entry))
    }

    /// Adds a ready entry that the window has already passed, in a queue without lanes.
    pub(super) fn list_returned(&mut self, sequence: u64) {
        self.returned.insert(sequence);
        self.failing.note_ready(None, sequence);
    }

    /// Removes an entry from `returned`, and returns whether it was there.
    pub(super) fn unlist_returned(&mut self, sequence: u64) -> bool {
        self.failing.note_gone(None, sequence);
        self.returned.remove(&sequence)
    }
}
