//! The history of one resource at one resolution, stored as deltas. Time is counted in *ticks*, the
//! steps of that resolution.

use std::collections::VecDeque;

use crate::varint;

/// The size of the length field at the end of a record.
const LEN_BYTES: usize = 2;

/// The changes of a resource's stats, newest first. Older stats are rebuilt by undoing changes from
/// the current ones, so the oldest records can be dropped by truncation. An idle resource adds no
/// records.
///
/// A record holds the ticks since the previous record, a bit mask of the changed stats, each
/// difference, and its own length.
///
/// Invariants: the stats are known from tick `first` on. The records cover the ticks after `first`
/// up to `last`, and their tick counts add up to `last - first`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Tier {
    first: u32,
    last: u32,
    records: VecDeque<u8>,
}

/// An interval during which the stats were constant.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Interval {
    /// The first tick. The interval lasts until the next newer one starts.
    pub(crate) from: u32,
    pub(crate) stats: Vec<u64>,
}

impl Tier {
    /// Creates a tier whose history starts at tick `first`.
    pub(crate) fn new(first: u32) -> Self {
        Self {
            first,
            last: first,
            records: VecDeque::new(),
        }
    }

    /// Rebuilds a saved tier. Returns `None` if its ticks are inconsistent.
    pub(crate) fn restored(first: u32, last: u32, records: &[u8]) -> Option<Self> {
        let records = records.iter().copied().collect();
        (first <= last).then_some(Self {
            first,
            last,
            records,
        })
    }

    /// Appends the arguments of [`Tier::restored`] to `bytes`.
    pub(crate) fn encode(&self, bytes: &mut Vec<u8>) {
        varint::put(bytes, self.first.into());
        varint::put(bytes, self.last.into());
        varint::put(bytes, self.records.len() as u64);
        bytes.extend(&self.records);
    }

    /// Records that the stats changed at `tick`, which must be later than all recorded ticks.
    pub(crate) fn push(&mut self, tick: u32, before: &[u64], after: &[u64]) {
        assert!(tick > self.last, "ticks are noted in order");
        let mut record = Vec::with_capacity(32);
        varint::put(&mut record, (tick - self.last).into());
        let changed_stats = || {
            let pairs = before.iter().zip(after).enumerate();
            pairs.filter(|(_, (before, after))| before != after)
        };
        let mask = changed_stats().fold(0, |mask, (index, _)| mask | 1_u64 << index);
        varint::put(&mut record, mask);
        for (_, (before, after)) in changed_stats() {
            varint::put_change(&mut record, *before, *after);
        }
        let len = u16::try_from(record.len()).expect("a record has at most 64 numbers");
        record.extend(len.to_le_bytes());
        let newest_first = record.iter().rev();
        newest_first.for_each(|byte| self.records.push_front(*byte));
        self.last = tick;
    }

    /// Drops the records that are not needed to rebuild the stats from tick `from` on.
    pub(crate) fn drop_expired(&mut self, from: u32) {
        while let Some(start) = self.oldest_record_offset() {
            let first_field = varint::take(&mut self.records.range(start..).copied());
            let ticks = first_field.and_then(|ticks| u32::try_from(ticks).ok());
            let tick = self.first + ticks.unwrap_or(0);
            if tick > from {
                break;
            }
            self.first = tick;
            self.records.truncate(start);
        }
    }

    /// Finds the oldest record through the length field at the end of the buffer.
    fn oldest_record_offset(&self) -> Option<usize> {
        let end = self.records.len().checked_sub(LEN_BYTES)?;
        let record_len = u16::from_le_bytes([self.records[end], self.records[end + 1]]);
        end.checked_sub(record_len.into())
    }

    /// Drops the records after `tick`, and restores `stats` to their values at that tick.
    pub(crate) fn rewind(&mut self, tick: u32, stats: &mut [u64]) {
        while self.last > tick {
            let mut records = self.records.iter().copied();
            let Some(ticks) = undo(&mut records, stats) else {
                break;
            };
            let remaining_len = records.len();
            self.records.drain(..self.records.len() - remaining_len);
            self.last = self.last.saturating_sub(ticks);
        }
        self.last = self.last.min(tick);
        self.first = self.first.min(self.last);
    }

    /// Returns all intervals, newest first. `now` holds the most recently recorded stats.
    pub(crate) fn intervals<'t>(&'t self, now: &[u64]) -> impl Iterator<Item = Interval> + 't {
        let mut records = self.records.iter().copied();
        let newest = Interval {
            from: self.last,
            stats: now.to_vec(),
        };
        std::iter::successors(Some(newest), move |interval| {
            let mut stats = interval.stats.clone();
            let ticks = undo(&mut records, &mut stats)?;
            let from = interval.from.checked_sub(ticks)?;
            Some(Interval { from, stats })
        })
    }

    /// Returns the heap memory in bytes.
    pub(crate) fn size(&self) -> usize {
        self.records.capacity()
    }

    /// Frees unused capacity if the buffer is less than half full.
    pub(crate) fn shrink(&mut self) {
        if self.records.capacity() > 2 * self.records.len() {
            self.records.shrink_to_fit();
        }
    }
}

/// Reads one record, and restores `stats` to their previous values. Returns the number of ticks for
/// which those values held.
fn undo(records: &mut impl Iterator<Item = u8>, stats: &mut [u64]) -> Option<u32> {
    let ticks = varint::take(records)?;
    let mask = varint::take(records)?;
    for (index, value) in stats.iter_mut().enumerate() {
        if mask >> index & 1 == 1 {
            *value = varint::take_change(records, *value)?;
        }
    }
    // Skip the length field.
    records.nth(LEN_BYTES - 1);
    u32::try_from(ticks).ok()
}

#[cfg(test)]
mod tests {
    use proptest::collection::vec;
    use proptest::prelude::*;

    use super::*;

    /// Generates stats with both small and large values.
    fn stats() -> impl Strategy<Value = Vec<u64>> {
        let value = prop_oneof![3 => 0..4_u64, 2 => 0..100_000_u64, 1 => any::<u64>()];
        vec(value, 28)
    }

    proptest! {
        #[test]
        fn a_tier_matches_a_list_of_samples(
            steps in vec((1..5_u32, stats()), 1..60),
            kept in 0..100_u32,
            back in 0..100_u32,
        ) {
            let mut now = vec![0; 28];
            let (mut tier, mut list) = (Tier::new(10), vec![(10, now.clone())]);
            let mut tick = 10;
            for (ticks, stats) in steps {
                tick += ticks;
                if stats != now {
                    tier.push(tick, &now, &stats);
                    list.push((tick, stats.clone()));
                    now = stats;
                }
            }
            let from = 10 + kept;
            tier.drop_expired(from);
            while list.len() > 1 && list[1].0 <= from {
                list.remove(0);
            }
            let until = (tick - back.min(tick)).max(list[0].0);
            tier.rewind(until, &mut now);
            while list.len() > 1 && list[list.len() - 1].0 > until {
                list.pop();
            }
            let actual: Vec<_> = tier.intervals(&now).map(|it| (it.from, it.stats)).collect();
            list.reverse();
            prop_assert_eq!(actual, list);
        }
    }

    #[test]
    fn a_busy_queue_needs_few_bytes_per_tick() {
        let mut tier = Tier::new(0);
        let mut now = vec![0_u64; 28];
        for tick in 1..=360 {
            let before = now.clone();
            // A queue through which 500 messages a second go: nine totals and three states change.
            for (index, value) in now.iter_mut().enumerate().take(12) {
                *value += 5_000 * (index as u64 % 3 + 1);
            }
            tier.push(tick, &before, &now);
        }
        let each = tier.records.len() / 360;
        assert!(each <= 42, "{each} bytes a tick");
    }
}
