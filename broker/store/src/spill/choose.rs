//! Chooses the log segments to empty by *spilling*, which moves their payloads into the tables. A
//! payload is *live* while a row refers to it, and a segment with few live bytes is *sparse*.

use std::collections::BTreeMap;
use std::time::Duration;

use crate::clock::Instant;
use crate::log::SegmentId;

/// The options of spilling. The defaults are for production. Tests use smaller values.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SpillOptions {
    /// Segments with at most this share of live bytes are always emptied, in percent: 25.
    pub sparse_percent: u64,
    /// The dead bytes that the disk may hold beside the slack, in percent of the live bytes: 50.
    pub dead_percent: u64,
    /// Fuller segments are emptied too, sparsest first, once the dead bytes exceed `dead_percent`
    /// by this much, 128 MiB. Together with the active and spare segments, this makes up a node's
    /// allowed overhead of 256 MiB.
    pub slack_bytes: u64,
    /// The most segments that one round empties, 16.
    pub segments_max: usize,
    /// The most bytes that one round moves, 64 MiB. The first segment may exceed it.
    pub round_bytes_max: u64,
    /// The minimum time between two rounds, 5 s. The caller of
    /// [`Spiller::round`](super::Spiller::round) enforces it.
    pub pause: Duration,
    /// The most payloads that one round moves for one group, 1 Mi, which take 48 MiB of memory.
    pub round_payloads_max: usize,
    /// How long a segment's reference count must be unchanged before it is emptied, 3 min. Ignored
    /// while disk use exceeds its bound. A segment that is losing references usually empties by
    /// itself, because topics keep dropping their oldest events.
    pub rest: Duration,
}

impl SpillOptions {
    fn disk_bytes_max(&self, live_bytes: u64) -> u64 {
        live_bytes + live_bytes * self.dead_percent / 100 + self.slack_bytes
    }
}

impl Default for SpillOptions {
    fn default() -> Self {
        Self {
            sparse_percent: 25,
            dead_percent: 50,
            slack_bytes: 128 << 20,
            segments_max: 16,
            round_bytes_max: 64 << 20,
            pause: Duration::from_secs(5),
            round_payloads_max: 1 << 20,
            rest: Duration::from_secs(180),
        }
    }
}

/// The share of live bytes, in percent, above which emptying a segment copies too much for the
/// space that it frees.
const WORTHWHILE_PERCENT: u64 = 66;

/// The overhead of a spilled payload: two keys, a count and a checksum. Its command in the log has
/// a similar overhead.
pub(crate) const PAYLOAD_OVERHEAD_BYTES: u64 = 64;

/// A sealed segment that is retained only for its payloads.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Candidate {
    pub(crate) id: SegmentId,
    /// Bytes on disk.
    pub(crate) size: u64,
    /// The lengths of its live payloads, summed once per reference. This is an upper bound of the
    /// live bytes.
    pub(crate) referenced_bytes: u64,
    /// References to its payloads.
    pub(crate) references: u64,
}

impl Candidate {
    /// Estimates the space that `live_bytes` of its payloads would take when spilled.
    fn spilled_size(&self, live_bytes: u64) -> u64 {
        // The average length of a payload is `referenced_bytes / references`.
        let payload_count = u128::from(live_bytes) * u128::from(self.references)
            / u128::from(self.referenced_bytes.max(1));
        live_bytes + PAYLOAD_OVERHEAD_BYTES * u64::try_from(payload_count).unwrap_or(0)
    }
}

/// Estimates the live bytes of each candidate, and tracks how long its references were stable.
#[derive(Debug, Default)]
pub(crate) struct Estimates {
    /// Refines [`Candidate::referenced_bytes`], which counts a payload once for each of its
    /// references.
    measurements: BTreeMap<SegmentId, Measurement>,
    last_changes: BTreeMap<SegmentId, LastChange>,
}

/// The live bytes of a segment, with its [`Candidate::referenced_bytes`] at the same time.
#[derive(Clone, Copy, Debug)]
struct Measurement {
    referenced_bytes: u64,
    live_bytes: u64,
    /// Whether no scan of the rows has confirmed it.
    is_guess: bool,
}

/// The reference count of a segment, and when that count was first observed.
#[derive(Clone, Copy, Debug)]
struct LastChange {
    references: u64,
    at: Instant,
}

impl Estimates {
    /// Tracks the current `candidates`, and forgets all other segments.
    pub(crate) fn update(&mut self, candidates: &[Candidate]) {
        let is_candidate = |id: &SegmentId| candidates.iter().any(|candidate| candidate.id == *id);
        self.measurements.retain(|id, _| is_candidate(id));
        self.last_changes.retain(|id, _| is_candidate(id));
        for candidate in candidates {
            self.measurements
                .entry(candidate.id)
                .or_insert(Measurement {
                    referenced_bytes: candidate.referenced_bytes,
                    live_bytes: candidate.referenced_bytes.min(candidate.size),
                    is_guess: true,
                });
            let current = LastChange {
                references: candidate.references,
                at: Instant::now(),
            };
            let last_change = self.last_changes.entry(candidate.id).or_insert(current);
            if last_change.references != candidate.references {
                *last_change = current;
            }
        }
    }

    /// Returns whether the segment's reference count has been unchanged for `period`.
    fn is_stable(&self, candidate: &Candidate, period: Duration) -> bool {
        let last_change = self.last_changes.get(&candidate.id);
        period.is_zero() || last_change.is_some_and(|change| change.at.elapsed() >= period)
    }

    /// Records that a scan of the rows found `live_bytes` in the segment.
    pub(crate) fn record_measurement(&mut self, candidate: &Candidate, live_bytes: u64) {
        let measurement = Measurement {
            referenced_bytes: candidate.referenced_bytes,
            live_bytes,
            is_guess: false,
        };
        self.measurements.insert(candidate.id, measurement);
    }

    /// The live bytes if each reference that was lost since the last scan was a payload's only one.
    fn live_min(&self, candidate: &Candidate) -> u64 {
        let measured = self
            .measurements
            .get(&candidate.id)
            .filter(|measured| !measured.is_guess);
        measured.map_or(0, |measured| {
            let lost = measured
                .referenced_bytes
                .saturating_sub(candidate.referenced_bytes);
            measured.live_bytes.saturating_sub(lost)
        })
    }

    /// The segments that may be much sparser than estimated, because their payloads have many
    /// references. Returns none while disk use is within its bound in any case.
    pub(crate) fn doubtful(
        &self,
        candidates: &[Candidate],
        spilled_bytes: u64,
        options: &SpillOptions,
    ) -> Vec<Candidate> {
        let mut disk_bytes = spilled_bytes;
        let mut live_bytes_min = spilled_bytes;
        for candidate in candidates {
            disk_bytes += candidate.size;
            live_bytes_min += self.live_min(candidate);
        }
        if disk_bytes <= options.disk_bytes_max(live_bytes_min) {
            return Vec::new();
        }

        let is_doubtful = |candidate: &Candidate| {
            self.live(candidate) > self.live_min(candidate) + candidate.size / 8
        };
        candidates.iter().copied().filter(is_doubtful).collect()
    }

    /// Estimates the live bytes, assuming that they shrink in proportion to the references.
    pub(crate) fn live(&self, candidate: &Candidate) -> u64 {
        let Some(measured) = self.measurements.get(&candidate.id) else {
            return candidate.referenced_bytes.min(candidate.size);
        };
        if measured.referenced_bytes == 0 {
            // Earlier versions of the broker counted references, but not bytes.
            return measured.live_bytes.min(candidate.size);
        }
        let scaled = u128::from(measured.live_bytes) * u128::from(candidate.referenced_bytes)
            / u128::from(measured.referenced_bytes);
        let estimate = u64::try_from(scaled).unwrap_or(u64::MAX);
        estimate.min(candidate.size)
    }
}

/// Returns the segments to empty now, sparsest first. `spilled_bytes` is the size of the payloads
/// that are already spilled.
pub(crate) fn choose(
    candidates: &[Candidate],
    estimates: &Estimates,
    spilled_bytes: u64,
    options: &SpillOptions,
) -> Vec<Candidate> {
    let mut sparsest_first: Vec<_> = candidates
        .iter()
        .map(|candidate| (estimates.live(candidate), *candidate))
        .collect();
    sparsest_first.sort_by_key(|(live_bytes, candidate)| {
        let live_per_mille = live_bytes * 1_000 / candidate.size.max(1);
        (live_per_mille, candidate.id)
    });

    let mut disk_bytes = spilled_bytes
        + candidates
            .iter()
            .map(|candidate| candidate.size)
            .sum::<u64>();
    let live_bytes_in_log: u64 = sparsest_first.iter().map(|(bytes, _)| bytes).sum();
    let total_live_bytes = spilled_bytes + live_bytes_in_log;
    let disk_bytes_max = options.disk_bytes_max(total_live_bytes);

    let mut chosen = Vec::new();
    let mut round_bytes = 0;
    for (live_bytes, candidate) in sparsest_first {
        let is_sparse = live_bytes * 100 <= candidate.size * options.sparse_percent;
        let is_over_bound = disk_bytes > disk_bytes_max;
        let is_due = is_sparse && (is_over_bound || estimates.is_stable(&candidate, options.rest));
        let relieves_disk = is_over_bound
            && candidate.spilled_size(live_bytes) * 100 <= candidate.size * WORTHWHILE_PERCENT;
        let is_round_full = chosen.len() >= options.segments_max
            || (round_bytes + live_bytes > options.round_bytes_max && !chosen.is_empty());

        // The remaining candidates are fuller than this one.
        if is_round_full || !(is_sparse || relieves_disk) {
            break;
        }
        // This sparse segment is still losing references, and may empty by itself.
        if !(is_due || relieves_disk) {
            continue;
        }

        round_bytes += live_bytes;
        disk_bytes = disk_bytes.saturating_sub(candidate.size - live_bytes);
        chosen.push(candidate);
    }
    chosen
}

#[cfg(test)]
mod tests {
    use super::*;

    fn candidate(id: u64, referenced_bytes: u64) -> Candidate {
        Candidate {
            id: SegmentId(id),
            size: 100,
            referenced_bytes,
            references: 0,
        }
    }

    fn chosen(candidates: &[Candidate], estimates: &Estimates, slack: u64) -> Vec<u64> {
        let options = SpillOptions {
            slack_bytes: slack,
            round_bytes_max: 100,
            rest: Duration::ZERO,
            ..SpillOptions::default()
        };
        let chosen = choose(candidates, estimates, 0, &options);
        chosen.into_iter().map(|candidate| candidate.id.0).collect()
    }

    #[test]
    fn fuller_segments_are_chosen_only_when_the_disk_is_over_its_bound() {
        let all = [
            candidate(1, 90),
            candidate(2, 60),
            candidate(3, 5),
            candidate(4, 50),
            candidate(5, 25),
        ];
        let none = Estimates::default();
        assert_eq!(chosen(&all, &none, 1_000), [3, 5]);
        // 500 on disk, 230 live: the bound is 345; without 3 and 5, 330 are left.
        assert_eq!(chosen(&all, &none, 0), [3, 5]);
        let fuller = [
            candidate(1, 90),
            candidate(2, 60),
            candidate(4, 30),
            candidate(5, 30),
        ];
        // 400 on disk, 210 live: the bound is 315, reached with two.
        assert_eq!(chosen(&fuller, &none, 0), [4, 5]);
        assert_eq!(chosen(&fuller, &none, 100), [0_u64; 0]);
        assert_eq!(
            chosen(&[candidate(1, 90), candidate(2, 70)], &none, 0),
            [0_u64; 0]
        );
    }

    #[test]
    fn a_segment_that_loses_references_is_left_alone_until_the_disk_is_over_its_bound() {
        let mut estimates = Estimates::default();
        let losing = |references| Candidate {
            references,
            ..candidate(1, 5)
        };
        estimates.update(&[losing(2)]);
        estimates.update(&[losing(1)]);
        let chosen = |slack| choose(&[losing(1)], &estimates, 0, &options(slack)).len();
        assert_eq!((chosen(1_000), chosen(0)), (0, 1));
    }

    #[test]
    fn small_payloads_are_not_moved_where_they_would_take_as_much() {
        let small = Candidate {
            size: 200 << 10,
            referenced_bytes: 100 << 10,
            references: 1 << 10,
            id: SegmentId(1),
        };
        let large = Candidate {
            references: 10,
            ..small
        };
        let chosen = |candidate| choose(&[candidate], &Estimates::default(), 0, &options(0)).len();
        assert_eq!((chosen(small), chosen(large)), (0, 1));
    }

    fn options(slack_bytes: u64) -> SpillOptions {
        SpillOptions {
            slack_bytes,
            ..SpillOptions::default()
        }
    }

    #[test]
    fn a_segment_is_doubtful_until_it_is_measured_and_again_after_losses() {
        let mut estimates = Estimates::default();
        let is_doubtful = |estimates: &Estimates, referenced_bytes, slack| {
            !estimates
                .doubtful(&[candidate(1, referenced_bytes)], 0, &options(slack))
                .is_empty()
        };
        estimates.update(&[candidate(1, 1_000)]);
        assert!(is_doubtful(&estimates, 1_000, 0));
        assert!(!is_doubtful(&estimates, 1_000, 100), "the slack covers it");

        estimates.record_measurement(&candidate(1, 1_000), 100);
        assert!(!is_doubtful(&estimates, 1_000, 0));
        assert!(
            is_doubtful(&estimates, 901, 0),
            "one byte may have all these references"
        );
    }

    #[test]
    fn a_fan_out_is_measured_once_and_estimated_from_there() {
        let mut estimates = Estimates::default();
        estimates.update(&[candidate(1, 1_000)]);
        assert_eq!(estimates.live(&candidate(1, 1_000)), 100);
        assert_eq!(
            estimates.live(&candidate(1, 100)),
            10,
            "shrinks with references"
        );
        // A scan finds that every payload has one reference left.
        estimates.record_measurement(&candidate(1, 100), 100);
        assert_eq!(estimates.live(&candidate(1, 100)), 100);
        assert_eq!(estimates.live(&candidate(1, 20)), 20);
        estimates.update(&[candidate(2, 0)]);
        assert_eq!(
            estimates.live(&candidate(2, 0)),
            0,
            "unknown until measured"
        );
        estimates.record_measurement(&candidate(2, 0), 80);
        assert_eq!(estimates.live(&candidate(2, 0)), 80);
    }
}
