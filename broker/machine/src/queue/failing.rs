//! Entries that keep failing, in a queue that promises no order.
//!
//! A receive takes such an entry as if it had joined the queue when it last became ready. It so
//! waits for the entries that were there by then, and for no later one: neither side can starve.

use std::collections::{BTreeMap, BTreeSet};

use millrace_model::{Fault, Lane, Tables, Timestamp};

use super::Queue;
use super::entry::Entry;

/// A ready entry that was received this often is *failing*. Earlier retries go first.
const FAILING_RECEIVES: u32 = 3;

/// The position of a failing entry among the others. The count rotates those that became ready in
/// the same millisecond.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Place {
    ready_at: Timestamp,
    receive_count: u32,
    sequence: u64,
}

/// The first ready entries of a lane, or of a queue without lanes.
///
/// Invariant: each ready entry below `until` is in `places` and `failing`, or in `others`.
#[derive(Debug, Default)]
struct Front {
    until: u64,
    failing: BTreeSet<Place>,
    places: BTreeMap<u64, Place>,
    /// Not failing, or not examined yet.
    others: BTreeSet<u64>,
}

/// The failing entries that receives have found, so that each is read once. This is a cache: what a
/// receive takes does not depend on it.
#[derive(Debug, Default)]
pub(super) struct Failing(BTreeMap<Option<Lane>, Front>);

impl Failing {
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
        if let Some(place) = front.places.remove(&sequence) {
            front.failing.remove(&place);
        }
        if front.failing.is_empty() {
            self.0.remove(&lane);
        }
    }

    fn add(&mut self, lane: Option<Lane>, place: Place) {
        let front = self.0.entry(lane).or_default();
        front.until = front.until.max(place.sequence + 1);
        front.others.remove(&place.sequence);
        front.failing.insert(place);
        front.places.insert(place.sequence, place);
    }
}

impl Queue {
    pub(super) fn is_failing(&self, entry: &Entry) -> bool {
        entry.receive_count >= FAILING_RECEIVES && self.rules.reorders_failing()
    }

    /// The ready entry of `lane` that a receive takes next. None waits in front of `from`.
    pub(super) fn next_to_receive(
        &mut self,
        tables: &dyn Tables,
        lane: Option<Lane>,
        from: u64,
    ) -> Result<Option<(u64, Entry)>, Fault> {
        let other = loop {
            match self.first_other(tables, lane, from)? {
                Some((sequence, entry)) if self.is_failing(&entry) => {
                    let place = Place {
                        ready_at: self.ready_at(&entry),
                        receive_count: entry.receive_count,
                        sequence,
                    };
                    self.failing.add(lane, place);
                }
                other => break other,
            }
        };
        let reach = self.reach();
        let Some(front) = self.failing.0.get_mut(&lane) else {
            return Ok(other);
        };
        let (before, joined_at) = match &other {
            Some((sequence, entry)) => (*sequence, entry.enqueued_at),
            None => (reach, Timestamp::MAX),
        };
        front.until = front.until.max(before);
        // Only those in front of the other entry are sure to have been found.
        let earlier = front.failing.iter();
        let mut earlier = earlier.take_while(|it| it.ready_at < joined_at);
        match earlier.find(|it| it.sequence < before).copied() {
            Some(Place { sequence, .. }) => Ok(Some((sequence, self.read(tables, sequence)?))),
            None => Ok(other),
        }
    }

    /// The first ready entry of `lane` that is not known to be failing.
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
                first.filter(|it| *it < self.reach())
            }
            None => match self.next_ready(tables, from)? {
                Some(next) if known.is_none_or(|it| next.0 < it) => return Ok(Some(next)),
                _ => known,
            },
        };
        let entry = first.map(|it| self.read(tables, it)).transpose()?;
        Ok(first.zip(entry))
    }

    /// Records a ready entry behind the read-ahead window, in a queue without lanes.
    pub(super) fn list_returned(&mut self, sequence: u64) {
        self.returned.insert(sequence);
        self.failing.note_ready(None, sequence);
    }

    /// Returns whether the entry was listed.
    pub(super) fn unlist_returned(&mut self, sequence: u64) -> bool {
        self.failing.note_gone(None, sequence);
        self.returned.remove(&sequence)
    }
}
