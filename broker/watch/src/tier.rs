//! The past of one thing at one resolution.

use std::collections::VecDeque;

use crate::bytes;

/// Bytes that tell how long a record is.
const LEN_BYTES: usize = 2;

/// When the figures changed, and how: newest first. So only the present figures are kept whole, and
/// the oldest records are dropped by a cut at the end.
///
/// A record has the ticks since the one before, a mask of what changed, each change, and its own
/// length. A thing that rests costs nothing.
///
/// Invariants: the figures are known from tick `first` on; the records are from behind `first` up
/// to `last`, and their ticks sum up to the time between them.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Tier {
    first: u32,
    last: u32,
    records: VecDeque<u8>,
}

/// A time of which the figures are known.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Stretch {
    /// They hold from this tick on, until the next newer stretch.
    pub(crate) from: u32,
    /// The figures.
    pub(crate) figures: Vec<u64>,
}

impl Tier {
    /// Nothing is known before `first`.
    pub(crate) fn new(first: u32) -> Self {
        Self {
            first,
            last: first,
            records: VecDeque::new(),
        }
    }

    /// A tier as it was saved; `None` if it cannot have been one.
    pub(crate) fn restored(first: u32, last: u32, records: &[u8]) -> Option<Self> {
        let records = records.iter().copied().collect();
        (first <= last).then_some(Self {
            first,
            last,
            records,
        })
    }

    /// What [`Tier::restored`] takes.
    pub(crate) fn parts(&self) -> (u32, u32, (&[u8], &[u8])) {
        (self.first, self.last, self.records.as_slices())
    }

    /// Notes that the figures have changed by `tick`, which is behind all before.
    pub(crate) fn push(&mut self, tick: u32, before: &[u64], after: &[u64]) {
        assert!(tick > self.last, "ticks are noted in order");
        let mut record = Vec::with_capacity(32);
        bytes::put(&mut record, (tick - self.last).into());
        let changed = || {
            let pairs = before.iter().zip(after).enumerate();
            pairs.filter(|(_, (before, after))| before != after)
        };
        let mask = changed().fold(0, |mask, (place, _)| mask | 1_u64 << place);
        bytes::put(&mut record, mask);
        for (_, (before, after)) in changed() {
            bytes::put_change(&mut record, *before, *after);
        }
        let len = u16::try_from(record.len()).expect("a record has at most 64 numbers");
        record.extend(len.to_le_bytes());
        let newest_first = record.iter().rev();
        newest_first.for_each(|byte| self.records.push_front(*byte));
        self.last = tick;
    }

    /// Drops the records that are not needed to know the figures from tick `from` on.
    pub(crate) fn forget(&mut self, from: u32) {
        while let Some(start) = self.oldest() {
            let ticks = bytes::take(&mut self.records.range(start..).copied());
            let ticks = ticks.and_then(|ticks| u32::try_from(ticks).ok());
            let tick = self.first + ticks.unwrap_or(0);
            if tick > from {
                break;
            }
            self.first = tick;
            self.records.truncate(start);
        }
    }

    /// Where the oldest record starts.
    fn oldest(&self) -> Option<usize> {
        let len = self.records.len().checked_sub(LEN_BYTES)?;
        let record = u16::from_le_bytes([self.records[len], self.records[len + 1]]);
        len.checked_sub(record.into())
    }

    /// Forgets what was noted behind `tick`, and brings `figures` back to what they were then.
    pub(crate) fn go_back(&mut self, tick: u32, figures: &mut [u64]) {
        while self.last > tick {
            let mut records = self.records.iter().copied();
            let Some(ticks) = undo(&mut records, figures) else {
                break;
            };
            let left = records.len();
            self.records.drain(..self.records.len() - left);
            self.last = self.last.saturating_sub(ticks);
        }
        self.last = self.last.min(tick);
        self.first = self.first.min(self.last);
    }

    /// All stretches, the newest first. `now` has the present figures.
    pub(crate) fn stretches<'t>(&'t self, now: &[u64]) -> impl Iterator<Item = Stretch> + 't {
        let mut records = self.records.iter().copied();
        let newest = Stretch {
            from: self.last,
            figures: now.to_vec(),
        };
        std::iter::successors(Some(newest), move |stretch| {
            let mut figures = stretch.figures.clone();
            let ticks = undo(&mut records, &mut figures)?;
            let from = stretch.from.checked_sub(ticks)?;
            Some(Stretch { from, figures })
        })
    }

    /// Bytes of memory, beside the struct itself.
    pub(crate) fn size(&self) -> usize {
        self.records.capacity()
    }

    /// Gives back memory that is not used.
    pub(crate) fn shrink(&mut self) {
        if self.records.capacity() > 2 * self.records.len() {
            self.records.shrink_to_fit();
        }
    }
}

/// Reads a record, and brings the figures back to what they were before; how many ticks these had
/// held.
fn undo(records: &mut impl Iterator<Item = u8>, figures: &mut [u64]) -> Option<u32> {
    let ticks = bytes::take(records)?;
    let mask = bytes::take(records)?;
    for (place, figure) in figures.iter_mut().enumerate() {
        if mask >> place & 1 == 1 {
            *figure = bytes::take_change(records, *figure)?;
        }
    }
    records.nth(LEN_BYTES - 1);
    u32::try_from(ticks).ok()
}

#[cfg(test)]
mod tests {
    use proptest::collection::vec;
    use proptest::prelude::*;

    use super::*;

    /// Some figures, small steps and large ones.
    fn figures() -> impl Strategy<Value = Vec<u64>> {
        let figure = prop_oneof![3 => 0..4_u64, 2 => 0..100_000_u64, 1 => any::<u64>()];
        vec(figure, 28)
    }

    proptest! {
        #[test]
        fn a_tier_knows_what_a_list_knows(
            steps in vec((1..5_u32, figures()), 1..60),
            kept in 0..100_u32,
            back in 0..100_u32,
        ) {
            let mut now = vec![0; 28];
            let (mut tier, mut list) = (Tier::new(10), vec![(10, now.clone())]);
            let mut tick = 10;
            for (ticks, figures) in steps {
                tick += ticks;
                if figures != now {
                    tier.push(tick, &now, &figures);
                    list.push((tick, figures.clone()));
                    now = figures;
                }
            }
            let from = 10 + kept;
            tier.forget(from);
            while list.len() > 1 && list[1].0 <= from {
                list.remove(0);
            }
            let until = (tick - back.min(tick)).max(list[0].0);
            tier.go_back(until, &mut now);
            while list.len() > 1 && list[list.len() - 1].0 > until {
                list.pop();
            }
            let told: Vec<_> = tier.stretches(&now).map(|it| (it.from, it.figures)).collect();
            list.reverse();
            prop_assert_eq!(told, list);
        }
    }

    #[test]
    fn rest_costs_nothing_and_a_busy_queue_little() {
        let mut tier = Tier::new(0);
        let mut now = vec![0_u64; 28];
        for tick in 1..=360 {
            let before = now.clone();
            // A queue through which 500 messages a second go: nine totals and three states change.
            for (place, figure) in now.iter_mut().enumerate().take(12) {
                *figure += 5_000 * (place as u64 % 3 + 1);
            }
            tier.push(tick, &before, &now);
        }
        let each = tier.records.len() / 360;
        assert!(each <= 42, "{each} bytes a tick");
    }
}
