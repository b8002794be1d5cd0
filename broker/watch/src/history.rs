//! The metric history of all resources, within a memory limit.
//!
//! Samples come from *registries*, in which the groups publish their current stats. Each resource
//! has a *series* with three *tiers* of resolution. A *tick* is one step of a tier.

use std::collections::{BTreeMap, VecDeque};

use millrace_model::QueueId;
use millrace_model::observe::board::{Block, StatsKey};
use millrace_model::watch;

use crate::series::{Series, TIERS, tick};
use crate::sums::{Sums, to_values};

/// A resource that is in no registry for this many seconds counts as deleted. A resource that moves
/// to another group is absent for less.
const DELETED_AFTER: u64 = 600;

/// A longer time between two samples, in seconds, means that the node was not running.
const GAP: u64 = 60;

/// If the clock goes back by at most this many seconds, samples are skipped and no history is
/// dropped.
const CLOCK_TOLERANCE: u64 = 60;

/// Indexes into [`TIERS`].
const FINEST: usize = 0;
const MIDDLE: usize = 1;
const COARSEST: usize = 2;

/// A time during which the node sampled without a gap, in seconds since 1970.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) struct Period {
    pub(crate) first: u64,
    pub(crate) last: u64,
}

/// The series of all resources. A sample is one call of `begin`, one of `sample` for each resource,
/// and one of `end`.
#[derive(Debug, Default, PartialEq)]
pub(crate) struct History {
    /// The values are boxed, because the map's nodes are half empty.
    pub(crate) by_resource: BTreeMap<StatsKey, Box<Series>>,
    /// In chronological order.
    pub(crate) periods: VecDeque<Period>,
    /// The final totals of deleted resources, which stay part of the overall sums.
    pub(crate) deleted: Sums,
    /// `deleted`, plus the resources that were in no registry at the last sample.
    pub(crate) absent: Sums,
    /// The running sums of the current sample.
    sum: Sums,
    /// The memory limit.
    bytes_max: usize,
    /// The memory use at the last sample.
    pub(crate) bytes: usize,
}

impl History {
    pub(crate) fn new(bytes_max: usize) -> Self {
        Self {
            bytes_max,
            ..Self::default()
        }
    }

    /// Returns the time of the last sample, in seconds since 1970.
    pub(crate) fn last(&self) -> u64 {
        self.periods.back().map_or(0, |period| period.last)
    }

    /// Starts a sample. Returns false if the current tick already has one.
    pub(crate) fn begin(&mut self, at: u64) -> bool {
        let last = self.last();
        if at + CLOCK_TOLERANCE < last {
            self.rewind(at);
        } else if tick(FINEST, at) <= tick(FINEST, last) {
            return false;
        }
        match self.periods.back_mut() {
            Some(period) if at <= period.last + GAP => period.last = at.max(period.last),
            _ => self.periods.push_back(Period {
                first: at,
                last: at,
            }),
        }
        self.sum = Sums::default();
        true
    }

    /// Adds the stats of one resource to the current sample.
    pub(crate) fn sample(&mut self, at: u64, key: StatsKey, stats: &[u64]) {
        self.sum.add(key, stats);
        self.record(at, key, stats);
    }

    /// Samples a block of queues that has not changed since the sample at `previous_at`.
    pub(crate) fn repeat(&mut self, previous_at: u64, at: u64, block: Block, sums: Sums) {
        self.sum = self.sum.combine(sums);
        for (_, series) in self.by_resource.range_mut(block.queues()) {
            if series.seen_at == previous_at {
                series.repeat(at);
            }
        }
    }

    /// Returns the keys from `queue` up to the next queue that has a series. If an unused `queue`
    /// was just denied a series, the unused queues in this range would be denied too, and can be
    /// skipped.
    pub(crate) fn untracked_from(&self, queue: StatsKey) -> Option<std::ops::Range<StatsKey>> {
        let end = StatsKey::Queue(QueueId(u32::MAX));
        if queue >= end {
            return None;
        }
        let next_tracked = self.by_resource.range(queue..end).next();
        Some(queue..next_tracked.map_or(end, |(next, _)| *next))
    }

    fn record(&mut self, at: u64, key: StatsKey, stats: &[u64]) {
        match self.by_resource.get_mut(&key) {
            // Two groups briefly report the same resource while it moves.
            Some(series) if series.seen_at == at => {}
            Some(series) => series.sample(at, stats),
            None => {
                if !self.has_capacity(key, stats) {
                    return;
                }
                let series = Series::new(at, stats);
                self.bytes += series.size();
                self.by_resource.insert(key, Box::new(series));
            }
        }
    }

    /// Returns whether a new resource gets a series. New resources are admitted until three
    /// quarters of the memory are used, so that existing series can grow. Those whose stats are all
    /// zero are admitted only up to one quarter. Groups, nodes and sums are few, and always
    /// admitted.
    fn has_capacity(&self, key: StatsKey, stats: &[u64]) -> bool {
        let is_blank = stats.iter().all(|value| *value == 0);
        let allowed_quarters = if is_blank { 1 } else { 3 };
        match key {
            StatsKey::Queues | StatsKey::Topics | StatsKey::Group(_) | StatsKey::Node(_) => true,
            _ => self.bytes < self.bytes_max / 4 * allowed_quarters,
        }
    }

    /// Ends a sample: records the overall sums, drops expired data, and enforces the memory limit.
    pub(crate) fn end(&mut self, at: u64) {
        self.absent = self.deleted;
        let mut absent_resources = Vec::new();
        for (key, series) in &self.by_resource {
            let is_sum = matches!(key, StatsKey::Queues | StatsKey::Topics);
            if !is_sum && series.seen_at < at {
                absent_resources.push((*key, series.seen_at));
            }
        }

        // The sums keep the counters of absent resources, so that they never decrease.
        for (key, seen_at) in absent_resources {
            self.absent.add_ended(key, &self.by_resource[&key].now);
            if seen_at + DELETED_AFTER < at
                && let Some(series) = self.by_resource.remove(&key)
            {
                self.deleted.add_ended(key, &series.now);
            }
        }

        let totals = self.sum.combine(self.absent);
        self.record(at, StatsKey::Queues, &to_values(&totals.queues));
        self.record(at, StatsKey::Topics, &to_values(&totals.topics));

        // Expired data is dropped only once per tick of the middle tier.
        if at % TIERS[MIDDLE].step < TIERS[FINEST].step {
            for series in self.by_resource.values_mut() {
                series.drop_expired(at);
            }
            let oldest = at.saturating_sub(TIERS[COARSEST].span);
            self.periods.retain(|period| period.last >= oldest);
        }

        self.bytes = self.by_resource.values().map(|series| series.size()).sum();
        self.evict(at);
    }

    /// Frees memory if it is over the limit. Clears the finest tier first, starting with the least
    /// recently viewed resources, and then the coarser tiers.
    fn evict(&mut self, at: u64) {
        if self.bytes <= self.bytes_max {
            return;
        }
        // Go down to 90 % of the limit, so that the next sample does not evict again.
        let target_bytes = self.bytes_max / 10 * 9;
        for tier in 0..TIERS.len() {
            let mut by_resource: Vec<_> = self.by_resource.values_mut().collect();
            by_resource.sort_by_key(|series| series.viewed_at);
            for series in by_resource {
                let old_size = series.size();
                series.clear(tier, at);
                self.bytes = self.bytes + series.size() - old_size;
                if self.bytes <= target_bytes {
                    return;
                }
            }
        }
    }

    /// Drops the samples from `at` on, after the clock has moved backwards.
    fn rewind(&mut self, at: u64) {
        tracing::warn!(
            seconds = self.last() - at,
            "the clock moved backwards; dropping newer history samples"
        );
        for series in self.by_resource.values_mut() {
            series.rewind(at);
        }
        self.periods.retain(|period| period.first < at);
        if let Some(period) = self.periods.back_mut() {
            period.last = at.min(period.last);
        }
    }

    /// Returns whether the node was sampling at the time `at`.
    fn was_sampling(&self, at: u64) -> bool {
        let step = TIERS[FINEST].step;
        let mut periods = self.periods.iter().rev();
        periods.any(|period| (period.first / step * step..=period.last).contains(&at))
    }

    /// Returns whether a resource is known to have been unused at `at`: its series starts later,
    /// and the node was already sampling just before that start.
    pub(crate) fn was_unused(&self, key: StatsKey, at: u64) -> bool {
        let first_tick = |tier| Some(self.by_resource.get(&key)?.intervals(tier).last()?.from);
        let Some(finest_tick) = first_tick(FINEST) else {
            return false;
        };
        let started_at = u64::from(finest_tick) * TIERS[FINEST].step;
        // The finest tier also restarts when it is evicted, so check the coarsest too.
        started_at > at
            && first_tick(COARSEST) == Some(tick(COARSEST, started_at))
            && self.was_sampling(started_at.saturating_sub(TIERS[FINEST].step))
    }

    /// Like [`Self::glance`], but also marks the resource as viewed at `now`, which delays its
    /// eviction.
    pub(crate) fn view(
        &mut self,
        key: StatsKey,
        range: watch::Range,
        now: u64,
    ) -> watch::TimeSeries {
        if let Some(series) = self.by_resource.get_mut(&key) {
            series.viewed_at = now;
        }
        self.glance(key, range, now)
    }

    /// Returns a resource's stats over `range`, from the finest tier that reaches back far enough.
    /// Times at which the node was not running have no point.
    pub(crate) fn glance(&self, key: StatsKey, range: watch::Range, now: u64) -> watch::TimeSeries {
        let age = now.saturating_sub(range.from);
        let covering_tier = TIERS.iter().position(|tier| age <= tier.span);
        let tier = covering_tier.unwrap_or(COARSEST);
        let tier_step = TIERS[tier].step;
        let step = range.step.next_multiple_of(tier_step).max(tier_step);
        let from = range.from.next_multiple_of(step);
        let until = range.until.min(self.last());
        let times: Vec<u64> = (from..=until)
            .step_by(usize::try_from(step).unwrap_or(usize::MAX))
            .collect();
        let mut points = vec![None; times.len()];
        if let Some(series) = self.by_resource.get(&key) {
            (tier..TIERS.len()).for_each(|tier| fill(&mut points, &times, series, tier));
        }
        for (point, at) in points.iter_mut().zip(&times) {
            if !self.was_sampling(*at) {
                *point = None;
            }
        }
        watch::TimeSeries { from, step, points }
    }
}

/// Fills the gaps in `points`, which belong to `times`, with the stats that `tier` has recorded.
fn fill(points: &mut [Option<Vec<u64>>], times: &[u64], series: &Series, tier: usize) {
    if points.iter().all(Option::is_some) {
        return;
    }
    let mut intervals = series.intervals(tier).peekable();
    for (point, at) in points.iter_mut().zip(times).rev() {
        let tick = tick(tier, *at);
        while intervals.next_if(|interval| interval.from > tick).is_some() {}
        let Some(interval) = intervals.peek() else {
            break;
        };
        point.get_or_insert_with(|| interval.stats.clone());
    }
}
