//! [`StepSize`]: how many items the next step of a job takes.

use std::time::Duration;

/// A step is at most this many times as large as the one before.
const GROWTH: usize = 4;

/// Adapts the steps of a job to the cost of its items, so that they end within
/// [`StepSize::TIME_MAX`]. It starts at one item, since that cost is unknown.
#[derive(Clone, Copy, Debug)]
pub struct StepSize(usize);

impl Default for StepSize {
    fn default() -> Self {
        Self(1)
    }
}

impl StepSize {
    /// The time after which a step takes no further items. Sizes aim at half of it.
    pub const TIME_MAX: Duration = Duration::from_millis(250);

    /// The number of items for the next step, from 1 to `most`.
    #[must_use]
    pub fn items(self, most: u32) -> u32 {
        u32::try_from(self.0).map_or(most, |items| items.min(most))
    }

    /// Records that a step took `time` for `done` items.
    pub fn record(&mut self, done: usize, time: Duration) {
        let fitting = (Self::TIME_MAX / 2).as_nanos() * done as u128 / time.as_nanos().max(1);
        let fitting = usize::try_from(fitting).unwrap_or(usize::MAX);
        self.0 = fitting.clamp(1, self.0.max(done.saturating_mul(GROWTH)));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn steps_grow_gradually_and_shrink_at_once() {
        let mut size = StepSize::default();
        let mut step = |each: Duration| {
            let items = size.items(1_000);
            size.record(items as usize, each * items);
            size.items(1_000)
        };
        let cheap = [(); 6].map(|()| step(Duration::from_micros(1)));
        assert_eq!(cheap, [4, 16, 64, 256, 1_000, 1_000]);
        assert_eq!(step(Duration::from_millis(25)), 5);
        assert_eq!(step(Duration::from_secs(1)), 1);
    }
}
