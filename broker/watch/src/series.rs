//! The history of one resource, in three *tiers* of decreasing resolution. A *tick* is one step of
//! a tier's resolution.

use crate::tier::{Interval, Tier};

/// The interval between a tier's samples and its retention time, both in seconds.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Resolution {
    pub(crate) step: u64,
    pub(crate) span: u64,
}

/// The tiers, finest first. Each retains a tenth more than its nominal hour, day or two weeks,
/// because a chart's request arrives a moment late, and includes one point before its range.
pub(crate) const TIERS: [Resolution; 3] = [
    Resolution {
        step: 10,
        span: 3_960,
    },
    Resolution {
        step: 120,
        span: 95_040,
    },
    Resolution {
        step: 1_800,
        span: 14 * 95_040,
    },
];

/// Returns the number of the tier's tick that contains `at`, in seconds since 1970.
pub(crate) fn tick(tier: usize, at: u64) -> u32 {
    u32::try_from(at / TIERS[tier].step).unwrap_or(u32::MAX)
}

/// The history of one resource.
///
/// Invariant: a tier has a baseline only if the stats have changed since the tier last recorded
/// them.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Series {
    /// The stats of the last sample.
    pub(crate) now: Box<[u64]>,
    /// The time of the last sample, in seconds since 1970.
    pub(crate) seen_at: u64,
    /// When its history was last viewed.
    pub(crate) viewed_at: u64,
    pub(crate) tiers: [Tier; 3],
    /// The stats that each tier recorded last. `None` means that they equal `now`.
    pub(crate) baselines: [Option<Box<[u64]>>; 3],
}

impl Series {
    /// Starts a series with its first sample.
    pub(crate) fn new(at: u64, stats: &[u64]) -> Self {
        Self {
            now: stats.into(),
            seen_at: at,
            viewed_at: 0,
            tiers: [0, 1, 2].map(|tier| Tier::new(tick(tier, at))),
            baselines: [None, None, None],
        }
    }

    /// Adds a sample. Each tier records only the first sample in each of its ticks.
    pub(crate) fn sample(&mut self, at: u64, stats: &[u64]) {
        if *self.now != *stats {
            for baseline in &mut self.baselines {
                baseline.get_or_insert_with(|| self.now.clone());
            }
            self.now.copy_from_slice(stats);
        }
        self.repeat(at);
    }

    /// Records a sample with unchanged values.
    pub(crate) fn repeat(&mut self, at: u64) {
        let previous_at = std::mem::replace(&mut self.seen_at, at);
        for (index, tier) in self.tiers.iter_mut().enumerate() {
            let tick = tick(index, at);
            let is_new_tick = tick > self::tick(index, previous_at);
            if is_new_tick
                && let Some(baseline) = self.baselines[index].take()
                && baseline != self.now
            {
                tier.push(tick, &baseline, &self.now);
            }
        }
    }

    /// Drops the records that are older than each tier's retention time.
    pub(crate) fn drop_expired(&mut self, at: u64) {
        for (index, tier) in self.tiers.iter_mut().enumerate() {
            let Resolution { step, span } = TIERS[index];
            tier.drop_expired(tick(index, at.saturating_sub(span + step)));
            tier.shrink();
        }
    }

    /// Drops all records of one tier.
    pub(crate) fn clear(&mut self, tier: usize, at: u64) {
        self.tiers[tier] = Tier::new(tick(tier, at));
        self.baselines[tier] = None;
    }

    /// Drops the records from `at` on, after the clock has moved backwards.
    pub(crate) fn rewind(&mut self, at: u64) {
        let just_before = at.saturating_sub(1);
        for (index, tier) in self.tiers.iter_mut().enumerate() {
            let baseline = self.baselines[index].get_or_insert_with(|| self.now.clone());
            tier.rewind(tick(index, just_before), baseline);
        }
        self.seen_at = self.seen_at.min(just_before);
    }

    /// Returns the intervals of one tier, newest first.
    pub(crate) fn intervals(&self, tier: usize) -> impl Iterator<Item = Interval> + '_ {
        let baseline = self.baselines[tier].as_ref().unwrap_or(&self.now);
        self.tiers[tier].intervals(baseline)
    }

    /// Returns the memory use in bytes.
    pub(crate) fn size(&self) -> usize {
        let baseline = self
            .baselines
            .iter()
            .flatten()
            .map(|stats| size_of_val(&**stats));
        let tiers = self.tiers.iter().map(Tier::size);
        size_of::<Self>() + size_of_val(&*self.now) + baseline.sum::<usize>() + tiers.sum::<usize>()
    }
}
