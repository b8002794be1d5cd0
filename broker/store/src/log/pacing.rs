//! Keeps the zeroing of a spare segment from delaying the log's own writes.

use std::time::Duration;

/// The log's write rate, in bytes per second, above which writing every block twice costs more than
/// the cheaper syncs save.
const BUSY_RATE: f64 = (16 << 20) as f64;
/// The rate is averaged over at least this time, so that one large entry does not count as a heavy
/// load.
const WINDOW_MIN: Duration = Duration::from_millis(100);
/// While the log is in use, zeroing takes a quarter of the disk's time.
const PAUSE_FACTOR: u32 = 3;
const PAUSE_MAX: Duration = Duration::from_millis(20);

/// Returns the pause before the next chunk of zeros, or `None` to leave the rest of the file
/// allocated but not zeroed. The log has written `log_bytes` in the time `elapsed` since the first
/// chunk. `chunk_time` is the duration of the previous chunk.
pub(super) fn pause(log_bytes: u64, elapsed: Duration, chunk_time: Duration) -> Option<Duration> {
    if log_bytes == 0 {
        return Some(Duration::ZERO);
    }
    let rate = log_bytes as f64 / elapsed.max(WINDOW_MIN).as_secs_f64();
    (rate < BUSY_RATE).then(|| (chunk_time * PAUSE_FACTOR).min(PAUSE_MAX))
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
