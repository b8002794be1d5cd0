//! Tracks the median sync latency of the disk.

use std::time::Duration;

use millrace_model::admin::health::{SLOW_SYNC, VERY_SLOW_SYNC};
use millrace_model::observe::histogram::Spent;

/// A disk is slow if it was in most of so many samples, which are taken once a second.
const SAMPLES: usize = 15;

/// Fewer suffice for a disk that is slow enough to disturb elections.
const URGENT_SAMPLES: usize = 5;

#[derive(Debug, Default)]
pub(super) struct SyncTimes {
    /// The totals at the last sample.
    totals: Spent,
    /// The mean durations in the last intervals that had a sync, the newest first.
    samples: [Duration; SAMPLES],
}

impl SyncTimes {
    /// Adds the syncs since the last call, or the write in progress if that is slower.
    pub(super) fn sample(&mut self, totals: Spent, writing_for: Duration) {
        let before = std::mem::replace(&mut self.totals, totals);
        if totals == before && writing_for <= SLOW_SYNC {
            return;
        }
        self.samples.rotate_right(1);
        self.samples[0] = Duration::from_micros(totals.mean_since(before)).max(writing_for);
    }

    pub(super) fn last(&self) -> Option<Duration> {
        (self.totals.count > 0).then_some(self.samples[0])
    }

    pub(super) fn typical(&self) -> Duration {
        let urgent = median(&self.samples[..URGENT_SAMPLES]);
        if urgent >= VERY_SLOW_SYNC {
            return urgent;
        }
        median(&self.samples)
    }

    /// Whether more samples are needed even while the node is idle, to confirm or end a suspicion.
    pub(super) fn is_suspect(&self) -> bool {
        self.samples[0].max(self.typical()) > SLOW_SYNC
    }
}

fn median(samples: &[Duration]) -> Duration {
    let mut sorted = samples.to_vec();
    sorted.sort_unstable();
    sorted[sorted.len() / 2]
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_repeated_slow_syncs_count_and_very_slow_ones_sooner() {
        let mut times = SyncTimes::default();
        let mut totals = Spent::default();
        let mut after = |seconds, ms: u64| {
            for _ in 0..seconds {
                totals.count += 1;
                totals.micros += ms * 1_000;
                times.sample(totals, Duration::ZERO);
            }
            (times.typical().as_millis(), times.is_suspect())
        };

        assert_eq!(after(15, 2), (2, false));
        assert_eq!(after(2, 900), (2, true));
        assert_eq!(after(1, 900), (900, true));
        assert_eq!(after(15, 2), (2, false));
        assert_eq!(after(7, 70), (2, true));
        assert_eq!(after(1, 70), (70, true));
    }
}
