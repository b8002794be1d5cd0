//! Keeps the zeroing of a spare segment from delaying the log's own writes.

use std::time::Duration;

/// Above this rate of the log, in bytes a second, writing every block twice costs more than the
/// simpler syncs save.
const BUSY_RATE: f64 = (16 << 20) as f64;
/// The rate is averaged over at least this time, so that one large entry is not taken for a load.
const WINDOW_MIN: Duration = Duration::from_millis(100);
/// While the log is in use, zeroing takes a quarter of the disk's time.
const REST_FACTOR: u32 = 3;
const REST_MAX: Duration = Duration::from_millis(20);

/// The pause before the next piece of zeros, or `None` to leave the rest merely allocated. The log
/// has written `log_bytes` in the `elapsed` time since the first piece, and the last one
/// `took` so long.
pub(super) fn pause(log_bytes: u64, elapsed: Duration, took: Duration) -> Option<Duration> {
    if log_bytes == 0 {
        return Some(Duration::ZERO);
    }
    let rate = log_bytes as f64 / elapsed.max(WINDOW_MIN).as_secs_f64();
    (rate < BUSY_RATE).then(|| (took * REST_FACTOR).min(REST_MAX))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn zeroing_yields_to_a_light_load_and_stops_for_a_heavy_one() {
        let ms = Duration::from_millis;
        assert_eq!(pause(0, ms(500), ms(1)), Some(ms(0)));
        assert_eq!(pause(1 << 20, ms(1), ms(1)), Some(ms(3)));
        assert_eq!(pause(4 << 20, ms(900), ms(800)), Some(ms(20)));
        assert_eq!(pause(4 << 20, ms(200), ms(1)), None);
    }
}
