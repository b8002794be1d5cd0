//! The past of all things, within a limit of memory.

use std::collections::{BTreeMap, VecDeque};

use millrace_model::QueueId;
use millrace_model::observe::board::{Block, StatsKey};
use millrace_model::watch;

use crate::ring::{Ring, TIERS, tick};
use crate::sums::{Sums, list};

/// A thing that is on no board for so long is gone, in seconds. One that moves to another group is
/// away for less.
const GONE_AFTER: u64 = 600;

/// A longer time between two samples is a gap, in seconds: the node did not run.
const GAP: u64 = 60;

/// If the clock goes back by at most this many seconds, samples are skipped and no history is
/// dropped.
const BACK: u64 = 60;

/// The past of all things.
#[derive(Debug, Default, PartialEq)]
pub(crate) struct Past {
    /// Boxed: the nodes of the map are half empty.
    pub(crate) rings: BTreeMap<StatsKey, Box<Ring>>,
    /// Times in which samples were taken, in order: first and last second.
    pub(crate) known: VecDeque<(u64, u64)>,
    pub(crate) gone: Sums,
    /// As `gone`, with things that were on no board when the last sample was taken.
    pub(crate) away: Sums,
    /// What the present sample comes to so far.
    sum: Sums,
    /// Most bytes of memory.
    bytes_max: usize,
    /// Bytes of memory, as of the last sample.
    pub(crate) bytes: usize,
}

impl Past {
    pub(crate) fn new(bytes_max: usize) -> Self {
        Self {
            bytes_max,
            ..Self::default()
        }
    }

    /// When the last sample was taken, in seconds since 1970.
    pub(crate) fn last(&self) -> u64 {
        self.known.back().map_or(0, |(_, last)| *last)
    }

    /// Begins a sample: false if it is too early for the next one.
    pub(crate) fn begin(&mut self, at: u64) -> bool {
        let last = self.last();
        if at + BACK < last {
            self.go_back(at);
        } else if tick(0, at) <= tick(0, last) {
            return false;
        }
        match self.known.back_mut() {
            Some((_, last)) if at <= *last + GAP => *last = at.max(*last),
            _ => self.known.push_back((at, at)),
        }
        self.sum = Sums::default();
        true
    }

    /// Takes in the figures of a thing.
    pub(crate) fn sample(&mut self, at: u64, thing: StatsKey, figures: &[u64]) {
        self.sum.add(thing, figures);
        self.note(at, thing, figures);
    }

    /// Samples a block of queues that has not changed since the sample at `before`.
    pub(crate) fn repeat(&mut self, (before, at): (u64, u64), block: Block, sums: Sums) {
        self.sum = self.sum.with(sums);
        for (_, ring) in self.rings.range_mut(block.queues()) {
            if ring.seen_at == before {
                ring.repeat(at);
            }
        }
    }

    /// After the sample of an unused queue that got no history: the queues from it to the next one
    /// that has a history. The unused ones among them would get none either.
    pub(crate) fn untracked_from(&self, queue: StatsKey) -> Option<std::ops::Range<StatsKey>> {
        let end = StatsKey::Queue(QueueId(u32::MAX));
        if queue >= end {
            return None;
        }
        Some(
            queue
                ..self
                    .rings
                    .range(queue..end)
                    .next()
                    .map_or(end, |(next, _)| *next),
        )
    }

    fn note(&mut self, at: u64, thing: StatsKey, figures: &[u64]) {
        match self.rings.get_mut(&thing) {
            // Two groups have it for a moment while it moves.
            Some(ring) if ring.seen_at == at => {}
            Some(ring) => ring.sample(at, figures),
            None => {
                if !self.has_room(thing, figures) {
                    return;
                }
                let ring = Ring::new(at, figures);
                self.bytes += ring.size();
                self.rings.insert(thing, Box::new(ring));
            }
        }
    }

    /// Whether a new thing gets a history. New things are admitted until three quarters of the
    /// memory are used, so that existing histories can grow; things whose figures are all zero,
    /// until one quarter. Groups, nodes and sums are few, and always admitted.
    fn has_room(&self, thing: StatsKey, figures: &[u64]) -> bool {
        let is_blank = figures.iter().all(|figure| *figure == 0);
        let quarters = if is_blank { 1 } else { 3 };
        match thing {
            StatsKey::Queues | StatsKey::Topics | StatsKey::Group(_) | StatsKey::Node(_) => true,
            _ => self.bytes < self.bytes_max / 4 * quarters,
        }
    }

    /// Ends a sample: forgets what is too old or too much.
    pub(crate) fn end(&mut self, at: u64) {
        self.away = self.gone;
        let absent = self.rings.iter().filter(|(thing, ring)| {
            !matches!(thing, StatsKey::Queues | StatsKey::Topics) && ring.seen_at < at
        });
        let absent: Vec<_> = absent.map(|(thing, ring)| (*thing, ring.seen_at)).collect();
        for (thing, seen_at) in absent {
            self.away.add_ended(thing, &self.rings[&thing].now);
            if seen_at + GONE_AFTER < at
                && let Some(ring) = self.rings.remove(&thing)
            {
                self.gone.add_ended(thing, &ring.now);
            }
        }
        let all = self.sum.with(self.away);
        self.note(at, StatsKey::Queues, &list(&all.queues));
        self.note(at, StatsKey::Topics, &list(&all.topics));
        if at % TIERS[1].step < TIERS[0].step {
            self.rings.values_mut().for_each(|ring| ring.forget(at));
            let oldest = at.saturating_sub(TIERS[2].span);
            self.known.retain(|(_, last)| *last >= oldest);
        }
        self.bytes = self.rings.values().map(|ring| ring.size()).sum();
        self.give_way(at);
    }

    /// Frees memory if it is over the limit: clears the finest tier first, starting with the things
    /// that were viewed least recently, then the coarser tiers.
    fn give_way(&mut self, at: u64) {
        if self.bytes <= self.bytes_max {
            return;
        }
        let enough = self.bytes_max / 10 * 9;
        for tier in 0..TIERS.len() {
            let mut rings: Vec<_> = self.rings.values_mut().collect();
            rings.sort_by_key(|ring| ring.wanted_at);
            for ring in rings {
                let before = ring.size();
                ring.clear(tier, at);
                self.bytes = self.bytes + ring.size() - before;
                if self.bytes <= enough {
                    return;
                }
            }
        }
    }

    /// The clock went back.
    fn go_back(&mut self, at: u64) {
        tracing::warn!(
            seconds = self.last() - at,
            "the clock moved backwards; dropping newer history samples"
        );
        self.rings.values_mut().for_each(|ring| ring.go_back(at));
        self.known.retain(|(first, _)| *first < at);
        if let Some((_, last)) = self.known.back_mut() {
            *last = at.min(*last);
        }
    }

    fn knows(&self, at: u64) -> bool {
        let mut known = self.known.iter().rev();
        known.any(|(first, last)| (first / TIERS[0].step * TIERS[0].step..=*last).contains(&at))
    }

    /// Whether a thing's first sample is later than `at`, and follows a sample without it.
    pub(crate) fn was_unused(&self, thing: StatsKey, at: u64) -> bool {
        let first_tick = |tier| Some(self.rings.get(&thing)?.stretches(tier).last()?.from);
        first_tick(0).is_some_and(|first| {
            let first = u64::from(first) * TIERS[0].step;
            // The finest tier also begins anew when memory is short.
            first > at
                && first_tick(2) == Some(tick(2, first))
                && self.knows(first.saturating_sub(TIERS[0].step))
        })
    }

    /// The history of a thing, which is marked as viewed at `now`, the present time.
    pub(crate) fn look(
        &mut self,
        thing: StatsKey,
        range: watch::Range,
        now: u64,
    ) -> watch::TimeSeries {
        if let Some(ring) = self.rings.get_mut(&thing) {
            ring.wanted_at = now;
        }
        self.glance(thing, range, now)
    }

    /// The past of a thing.
    pub(crate) fn glance(
        &self,
        thing: StatsKey,
        range: watch::Range,
        now: u64,
    ) -> watch::TimeSeries {
        let age = now.saturating_sub(range.from);
        let fits = TIERS.iter().position(|tier| age <= tier.span);
        let tier = fits.unwrap_or(TIERS.len() - 1);
        let step = range
            .step
            .next_multiple_of(TIERS[tier].step)
            .max(TIERS[tier].step);
        let from = range.from.next_multiple_of(step);
        let until = range.until.min(self.last());
        let times: Vec<u64> = (from..=until)
            .step_by(usize::try_from(step).unwrap_or(usize::MAX))
            .collect();
        let mut points = vec![None; times.len()];
        if let Some(ring) = self.rings.get(&thing) {
            (tier..TIERS.len()).for_each(|tier| fill(&mut points, &times, ring, tier));
        }
        for (point, at) in points.iter_mut().zip(&times) {
            if !self.knows(*at) {
                *point = None;
            }
        }
        watch::TimeSeries { from, step, points }
    }
}

/// Takes the points that are still missing from a tier.
fn fill(points: &mut [Option<Vec<u64>>], times: &[u64], ring: &Ring, tier: usize) {
    if points.iter().all(Option::is_some) {
        return;
    }
    let mut stretches = ring.stretches(tier).peekable();
    for (point, at) in points.iter_mut().zip(times).rev() {
        let tick = tick(tier, *at);
        while stretches.next_if(|stretch| stretch.from > tick).is_some() {}
        let Some(stretch) = stretches.peek() else {
            break;
        };
        point.get_or_insert_with(|| stretch.figures.clone());
    }
}
