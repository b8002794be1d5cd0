//! Converts between real time and the time of a group.
//!
//! A group's time never jumps, because that would end leases and retention early. After a wrong
//! clock it therefore differs from real time, and approaches it by one part in [`SLEW`].

use serde::{Deserialize, Serialize};

use crate::time::Timestamp;

/// A group's time deviates from the monotonic clock's rate by at most one part in this many.
pub const SLEW: i64 = 50;

/// A group's offset from real time at one moment, from which all later offsets follow.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct TimeSync {
    /// The real time of the measurement.
    pub at: Timestamp,
    /// How far the group's time was ahead then; negative if it was behind.
    pub offset_ms: i64,
}

impl TimeSync {
    /// Whether both times are the same.
    #[must_use]
    pub fn is_none(&self) -> bool {
        self.offset_ms == 0
    }

    /// What the group's time is at the real time `real`.
    #[must_use]
    pub fn to_group(self, real: Timestamp) -> Timestamp {
        let offset_ms = self.offset_after(real.since(self.at), SLEW);
        Timestamp(real.0.saturating_add_signed(offset_ms))
    }

    /// The inverse of [`TimeSync::to_group`].
    #[must_use]
    pub fn to_real(self, group: Timestamp) -> Timestamp {
        // A group that is ahead runs slow, so less of its own time passes for each step.
        let step = SLEW - self.offset_ms.signum();
        let offset_ms = self.offset_after(group.since(self.to_group(self.at)), step);
        Timestamp(group.0.saturating_add_signed(-offset_ms))
    }

    /// The offset shrinks by a millisecond in each `step` milliseconds.
    fn offset_after(self, elapsed_ms: u64, step: i64) -> i64 {
        let shrunk_ms = i64::try_from(elapsed_ms).unwrap_or(i64::MAX) / step;
        self.offset_ms - self.offset_ms.clamp(-shrunk_ms, shrunk_ms)
    }
}

/// How far `time` is ahead of `other`; negative if it is behind.
#[must_use]
pub fn offset_ms(time: Timestamp, other: Timestamp) -> i64 {
    let signed = |ms| i64::try_from(ms).unwrap_or(i64::MAX);
    signed(time.since(other)) - signed(other.since(time))
}

/// A duration in its largest unit, rounded.
#[must_use]
pub fn duration_text(ms: u64) -> String {
    let seconds = ms.saturating_add(500) / 1_000;
    match seconds {
        0..120 => format!("{seconds} s"),
        120..7_200 => format!("{} min", (seconds + 30) / 60),
        7_200..172_800 => format!("{} h", (seconds + 1_800) / 3_600),
        _ => format!("{} days", (seconds + 43_200) / 86_400),
    }
}

/// An offset as in "8 h ahead of" or "5 min behind".
#[must_use]
pub fn offset_text(offset_ms: i64) -> String {
    let direction = if offset_ms < 0 { "behind" } else { "ahead of" };
    format!("{} {direction}", duration_text(offset_ms.unsigned_abs()))
}

#[cfg(test)]
mod tests {
    use super::*;

    const AT: Timestamp = Timestamp(1_800_000_000_000);

    #[test]
    fn an_offset_shrinks_by_a_fiftieth_until_it_is_gone() {
        for sign in [1, -1] {
            let sync = TimeSync {
                at: AT,
                offset_ms: sign * 1_000,
            };
            for (elapsed_ms, left_ms) in [(0, 1_000), (5_000, 900), (50_000, 0), (90_000, 0)] {
                let real = AT.plus_ms(elapsed_ms);
                let group = sync.to_group(real);
                assert_eq!(offset_ms(group, real), sign * left_ms);
                assert_eq!(sync.to_real(group), real);
            }
        }
    }

    #[test]
    fn without_an_offset_nothing_changes() {
        for time in [Timestamp(0), AT, Timestamp::MAX] {
            assert_eq!(TimeSync::default().to_group(time), time);
            assert_eq!(TimeSync::default().to_real(time), time);
        }
    }
}
