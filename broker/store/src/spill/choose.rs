//! Which segments to empty.

use std::collections::BTreeMap;
use std::time::Duration;

use crate::clock::Instant;
use crate::log::SegmentId;

/// When payloads are moved out of the log. `SpillOptions::default()` is for production; tests make
/// everything small.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SpillOptions {
    /// Segments with at most this share of live bytes are always emptied, in percent: 25.
    pub sparse_percent: u64,
    /// Fuller segments are emptied too, sparsest first, once disk use exceeds 1.5 times the live
    /// bytes by this much, 128 MiB. With the segments in use and those that stand ready it makes up
    /// the 256 MiB that a node may take beyond one and a half times what lives.
    pub slack_bytes: u64,
    /// Most segments that one round empties, 16.
    pub segments_max: usize,
    /// Most bytes that one round moves, once it has one segment, 64 MiB.
    pub round_bytes_max: u64,
    /// The least time between two rounds, 5 s; kept by whoever calls them.
    pub pause: Duration,
    /// Most payloads that one round moves for one group, 1 Mi: 48 MiB of memory.
    pub round_payloads_max: usize,
    /// How long a segment must have kept all its references before it is emptied while the disk is
    /// not over its bound, 3 min. One that loses some is soon empty by itself: topics drop the
    /// oldest of the events that they keep, all the time.
    pub rest: Duration,
}

impl Default for SpillOptions {
    fn default() -> Self {
        Self {
            sparse_percent: 25,
            slack_bytes: 128 << 20,
            segments_max: 16,
            round_bytes_max: 64 << 20,
            pause: Duration::from_secs(5),
            round_payloads_max: 1 << 20,
            rest: Duration::from_secs(180),
        }
    }
}

/// Emptying a fuller segment than this frees less than it copies, in percent.
const WORTHWHILE_PERCENT: u64 = 66;

/// What a payload takes outside the log beside its bytes: two keys, a count and a checksum. In the
/// log its command takes as much.
const PAYLOAD_BYTES: u64 = 64;

/// A sealed segment that is kept for payloads alone.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Kept {
    pub(crate) id: SegmentId,
    /// Bytes on disk.
    pub(crate) size: u64,
    /// Lengths of its live payloads, once for each reference: an upper bound.
    pub(crate) referred: u64,
    /// References to its payloads.
    pub(crate) references: u64,
}

impl Kept {
    /// What `live` bytes of its payloads would take outside the log.
    fn outside(&self, live: u64) -> u64 {
        let payloads = u128::from(self.references) * u128::from(live);
        let payloads = payloads / u128::from(self.referred.max(1));
        live + PAYLOAD_BYTES * u64::try_from(payloads).unwrap_or(0)
    }
}

/// Estimates about segments.
#[derive(Debug, Default)]
pub(crate) struct Estimates {
    /// Estimates of live bytes that are closer than the upper bound: a payload with a hundred
    /// references is counted a hundred times in [`Kept::referred`].
    live: BTreeMap<SegmentId, (u64, u64)>,
    /// How many references each segment had when it was looked at last, and since when.
    rests: BTreeMap<SegmentId, (u64, Instant)>,
}

impl Estimates {
    /// Forgets segments that are gone, and looks at new ones.
    pub(crate) fn look(&mut self, kept: &[Kept]) {
        let is_there = |id: &SegmentId| kept.iter().any(|kept| kept.id == *id);
        self.live.retain(|id, _| is_there(id));
        self.rests.retain(|id, _| is_there(id));
        for kept in kept {
            let first = (kept.referred, kept.referred.min(kept.size));
            self.live.entry(kept.id).or_insert(first);
            let now = (kept.references, Instant::now());
            let rests = self.rests.entry(kept.id).or_insert(now);
            if rests.0 != kept.references {
                *rests = now;
            }
        }
    }

    /// Whether a segment has lost no reference for so long.
    fn has_rested(&self, kept: &Kept, rest: Duration) -> bool {
        let rests = self.rests.get(&kept.id);
        rest.is_zero() || rests.is_some_and(|(_, since)| since.elapsed() >= rest)
    }

    /// The payloads of a segment were looked at one by one: `live` bytes.
    pub(crate) fn measured(&mut self, kept: &Kept, live: u64) {
        self.live.insert(kept.id, (kept.referred, live));
    }

    /// Live bytes: they shrink as the references do.
    pub(crate) fn live(&self, kept: &Kept) -> u64 {
        let Some((then, live)) = self.live.get(&kept.id).copied() else {
            return kept.referred.min(kept.size);
        };
        if then == 0 {
            // Counted by an earlier broker, which knew no bytes.
            return live.min(kept.size);
        }
        let live = u128::from(live) * u128::from(kept.referred) / u128::from(then);
        u64::try_from(live).unwrap_or(u64::MAX).min(kept.size)
    }
}

/// The segments to empty now, sparsest first; `moved` are the bytes that lie outside the log
/// already.
pub(crate) fn choose(
    kept: &[Kept],
    estimates: &Estimates,
    moved: u64,
    options: &SpillOptions,
) -> Vec<Kept> {
    let mut sparsest: Vec<_> = kept
        .iter()
        .map(|kept| (estimates.live(kept), *kept))
        .collect();
    sparsest.sort_by_key(|(live, kept)| (live * 1_000 / kept.size.max(1), kept.id));
    let mut disk = moved + kept.iter().map(|kept| kept.size).sum::<u64>();
    let alive = moved + sparsest.iter().map(|(live, _)| live).sum::<u64>();
    let bound = alive + alive / 2 + options.slack_bytes;
    let (mut chosen, mut bytes) = (Vec::new(), 0);
    for (live, kept) in sparsest {
        let is_sparse = live * 100 <= kept.size * options.sparse_percent;
        let sparse = is_sparse && (disk > bound || estimates.has_rested(&kept, options.rest));
        let over = disk > bound && kept.outside(live) * 100 <= kept.size * WORTHWHILE_PERCENT;
        let full = chosen.len() >= options.segments_max
            || (bytes + live > options.round_bytes_max && !chosen.is_empty());
        if full || !(is_sparse || over) {
            break;
        }
        if !(sparse || over) {
            continue;
        }
        bytes += live;
        disk = disk.saturating_sub(kept.size - live);
        chosen.push(kept);
    }
    chosen
}

#[cfg(test)]
mod tests {
    use super::*;

    fn kept(id: u64, referred: u64) -> Kept {
        Kept {
            id: SegmentId(id),
            size: 100,
            referred,
            references: 0,
        }
    }

    fn chosen(kept: &[Kept], estimates: &Estimates, slack: u64) -> Vec<u64> {
        let options = SpillOptions {
            slack_bytes: slack,
            round_bytes_max: 100,
            rest: Duration::ZERO,
            ..SpillOptions::default()
        };
        let chosen = choose(kept, estimates, 0, &options);
        chosen.into_iter().map(|kept| kept.id.0).collect()
    }

    #[test]
    fn sparse_segments_go_always_and_fuller_ones_when_the_disk_is_over_its_bound() {
        let all = [
            kept(1, 90),
            kept(2, 60),
            kept(3, 5),
            kept(4, 50),
            kept(5, 25),
        ];
        let none = Estimates::default();
        assert_eq!(chosen(&all, &none, 1_000), [3, 5]);
        // 500 on disk, 230 live: the bound is 345; without 3 and 5, 330 are left.
        assert_eq!(chosen(&all, &none, 0), [3, 5]);
        let fuller = [kept(1, 90), kept(2, 60), kept(4, 30), kept(5, 30)];
        // 400 on disk, 210 live: the bound is 315, reached with two.
        assert_eq!(chosen(&fuller, &none, 0), [4, 5]);
        assert_eq!(chosen(&fuller, &none, 100), [0_u64; 0]);
        assert_eq!(chosen(&[kept(1, 90), kept(2, 70)], &none, 0), [0_u64; 0]);
    }

    #[test]
    fn a_segment_that_loses_references_is_left_alone_until_the_disk_is_over_its_bound() {
        let mut estimates = Estimates::default();
        let losing = |references| Kept {
            references,
            ..kept(1, 5)
        };
        estimates.look(&[losing(2)]);
        estimates.look(&[losing(1)]);
        let chosen = |slack| choose(&[losing(1)], &estimates, 0, &options(slack)).len();
        assert_eq!((chosen(1_000), chosen(0)), (0, 1));
    }

    #[test]
    fn small_payloads_are_not_moved_where_they_would_take_as_much() {
        let small = Kept {
            size: 200 << 10,
            referred: 100 << 10,
            references: 1 << 10,
            id: SegmentId(1),
        };
        let large = Kept {
            references: 10,
            ..small
        };
        let chosen = |kept| choose(&[kept], &Estimates::default(), 0, &options(0)).len();
        assert_eq!((chosen(small), chosen(large)), (0, 1));
    }

    fn options(slack_bytes: u64) -> SpillOptions {
        SpillOptions {
            slack_bytes,
            ..SpillOptions::default()
        }
    }

    #[test]
    fn a_fan_out_is_measured_once_and_estimated_from_there() {
        let mut estimates = Estimates::default();
        estimates.look(&[kept(1, 1_000)]);
        assert_eq!(estimates.live(&kept(1, 1_000)), 100);
        assert_eq!(estimates.live(&kept(1, 100)), 10, "as the references go");
        // It turned out that every payload has one reference left.
        estimates.measured(&kept(1, 100), 100);
        assert_eq!(estimates.live(&kept(1, 100)), 100);
        assert_eq!(estimates.live(&kept(1, 20)), 20);
        estimates.look(&[kept(2, 0)]);
        assert_eq!(estimates.live(&kept(2, 0)), 0, "nothing is known: look");
        estimates.measured(&kept(2, 0), 80);
        assert_eq!(estimates.live(&kept(2, 0)), 80);
    }
}
