//! Lets other entries pass those that keep failing, in a queue that promises no order.
//!
//! A receive treats a failing entry as if it had been appended when it last became ready. It waits
//! for the entries that were there by then, and for no later one, so neither side starves.
//!
//! A *lane* holds the ready entries of one key or priority. `None` stands for a queue without any.

use std::collections::{BTreeMap, BTreeSet};

use millrace_model::{Fault, Lane, Tables, Timestamp};

use super::{Entry, Queue};

/// A ready entry that was received this often is *failing*. Before that, it keeps its place.
const FAILING_RECEIVES: u32 = 3;

/// The position of a failing entry among the others. The receive count rotates entries that
/// became ready in the same millisecond.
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
        if let Some(front) = self.0.get_mut(&lane)
            && sequence < front.until
        {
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
        // Find the first entry that is not failing, and cache the failing entries before it.
        let healthy = loop {
            match self.first_other(tables, lane, from)? {
                Some((sequence, entry)) if self.is_failing(&entry) => {
                    let position = Position {
                        ready_at: self.ready_at(&entry),
                        receive_count: entry.receive_count,
                        sequence,
                    };
                    self.failing.add(lane, position);
                }
                healthy => break healthy,
            }
        };

        let receivable_end = self.receivable_end();
        let Some(front) = self.failing.0.get_mut(&lane) else {
            return Ok(healthy);
        };
        let (healthy_sequence, healthy_since) = match &healthy {
            Some((sequence, entry)) => (*sequence, entry.enqueued_at),
            None => (receivable_end, Timestamp::MAX),
        };
        front.until = front.until.max(healthy_sequence);

        // A failing entry goes first if it was ready before the healthy one arrived. It must also
        // have a lower sequence, because only those are sure to be cached on every replica.
        let overtaking = front
            .failing
            .iter()
            .take_while(|position| position.ready_at < healthy_since)
            .find(|position| position.sequence < healthy_sequence);
        match overtaking {
            Some(&Position { sequence, .. }) => Ok(Some((sequence, self.read(tables, sequence)?))),
            None => Ok(healthy),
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
        let first_cached = front.and_then(|front| front.others.first().copied());
        let uncached_from = front.map_or(from, |front| front.until.max(from));

        let first = match lane {
            Some(_) if first_cached.is_some() => first_cached,
            Some(lane) => {
                let first = self.waiting(tables, lane, uncached_from, 1)?.pop();
                first.filter(|sequence| *sequence < self.receivable_end())
            }
            None => match self.next_ready(tables, uncached_from)? {
                Some((sequence, entry)) if first_cached.is_none_or(|cached| sequence < cached) => {
                    return Ok(Some((sequence, entry)));
                }
                _ => first_cached,
            },
        };

        let Some(first) = first else { return Ok(None) };
        Ok(Some((first, self.read(tables, first)?)))
    }

    /// Adds a ready entry that the cache of fresh entries has passed, in a queue without lanes.
    pub(super) fn add_returned(&mut self, sequence: u64) {
        self.returned.insert(sequence);
        self.unexamined.note_returned(sequence);
        self.failing.note_ready(None, sequence);
    }

    /// Removes an entry from `returned`, and returns whether it was there.
    pub(super) fn remove_returned(&mut self, sequence: u64) -> bool {
        self.failing.note_gone(None, sequence);
        self.unexamined.remove(sequence);
        self.returned.remove(&sequence)
    }
}
