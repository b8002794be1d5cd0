//! The past of one thing: fine for an hour, coarser for a day, coarse for two weeks.

use crate::tier::{Stretch, Tier};

/// How fine a tier is, and how far it reaches, both in seconds.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Resolution {
    pub(crate) step: u64,
    pub(crate) span: u64,
}

/// The tiers, the finest first. Each reaches a tenth further than the hour, the day and the two
/// weeks that it is for: whoever wants the last hour asks a moment later, and for a point before
/// it.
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

/// The number of the tick at a time, in seconds since 1970.
pub(crate) fn tick(tier: usize, at: u64) -> u32 {
    u32::try_from(at / TIERS[tier].step).unwrap_or(u32::MAX)
}

/// The past of one thing.
///
/// Invariant: a coarse tier has figures of its own only while they differ from the present ones.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Ring {
    /// The figures of the last sample.
    pub(crate) now: Box<[u64]>,
    /// When the thing was seen last, in seconds since 1970.
    pub(crate) seen_at: u64,
    /// When its history was last viewed.
    pub(crate) wanted_at: u64,
    tiers: [Tier; 3],
    /// What each tier noted last, if that is not `now`.
    noted: [Option<Box<[u64]>>; 3],
}

/// A ring as it is saved.
pub(crate) struct Parts<'r> {
    pub(crate) now: &'r [u64],
    pub(crate) tiers: &'r [Tier; 3],
    pub(crate) noted: &'r [Option<Box<[u64]>>; 3],
}

impl Ring {
    /// A thing that was not seen before.
    pub(crate) fn new(at: u64, figures: &[u64]) -> Self {
        Self {
            now: figures.into(),
            seen_at: at,
            wanted_at: 0,
            tiers: [0, 1, 2].map(|tier| Tier::new(tick(tier, at))),
            noted: [None, None, None],
        }
    }

    /// A ring as [`Ring::parts`] gave it.
    pub(crate) fn restored(
        seen_at: u64,
        now: Box<[u64]>,
        tiers: [Tier; 3],
        noted: [Option<Box<[u64]>>; 3],
    ) -> Self {
        Self {
            now,
            seen_at,
            wanted_at: 0,
            tiers,
            noted,
        }
    }

    /// What is to be saved.
    pub(crate) fn parts(&self) -> Parts<'_> {
        Parts {
            now: &self.now,
            tiers: &self.tiers,
            noted: &self.noted,
        }
    }

    /// Takes in a sample. Each tier notes the first one of each of its ticks.
    pub(crate) fn sample(&mut self, at: u64, figures: &[u64]) {
        if *self.now != *figures {
            for noted in &mut self.noted {
                noted.get_or_insert_with(|| self.now.clone());
            }
            self.now.copy_from_slice(figures);
        }
        self.repeat(at);
    }

    /// Records a sample with unchanged values.
    pub(crate) fn repeat(&mut self, at: u64) {
        let before = std::mem::replace(&mut self.seen_at, at);
        for (index, tier) in self.tiers.iter_mut().enumerate() {
            let tick = tick(index, at);
            if tick > self::tick(index, before)
                && let Some(noted) = self.noted[index].take()
                && noted != self.now
            {
                tier.push(tick, &noted, &self.now);
            }
        }
    }

    /// Forgets what is too old for each tier.
    pub(crate) fn forget(&mut self, at: u64) {
        for (index, tier) in self.tiers.iter_mut().enumerate() {
            let Resolution { step, span } = TIERS[index];
            tier.forget(tick(index, at.saturating_sub(span + step)));
            tier.shrink();
        }
    }

    /// Forgets all of a tier but the present.
    pub(crate) fn clear(&mut self, tier: usize, at: u64) {
        self.tiers[tier] = Tier::new(tick(tier, at));
        self.noted[tier] = None;
    }

    /// The clock went back to `at`: what was noted from then on is forgotten.
    pub(crate) fn go_back(&mut self, at: u64) {
        let before = at.saturating_sub(1);
        for (index, tier) in self.tiers.iter_mut().enumerate() {
            let noted = self.noted[index].get_or_insert_with(|| self.now.clone());
            tier.go_back(tick(index, before), noted);
        }
        self.seen_at = self.seen_at.min(before);
    }

    /// What a tier knows, the newest first.
    pub(crate) fn stretches(&self, tier: usize) -> impl Iterator<Item = Stretch> + '_ {
        let noted = self.noted[tier].as_ref().unwrap_or(&self.now);
        self.tiers[tier].stretches(noted)
    }

    /// Bytes of memory.
    pub(crate) fn size(&self) -> usize {
        let noted = self.noted.iter().flatten().map(|it| size_of_val(&**it));
        let tiers = self.tiers.iter().map(Tier::size);
        size_of::<Self>() + size_of_val(&*self.now) + noted.sum::<usize>() + tiers.sum::<usize>()
    }
}
