//! Detects CPU throttling during a run.
//!
//! Hosts throttle virtual machines, for example to a tenth of their speed for 20 to 50 ms, twice a
//! second. That inflates latency percentiles, but the guest kernel does not report it. So a thread
//! repeats a small fixed computation, and times it with the thread's CPU clock, which excludes
//! waiting for a core.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};

use rustix::time::{ClockId, clock_gettime};

/// The interval between samples.
const SAMPLE_INTERVAL: Duration = Duration::from_millis(4);
/// The iterations per sample. They take about 20 µs, or 0.5 % of a core.
const STEPS: u64 = 20_000;
/// A sample counts as throttled if it takes this many times its usual time. Caches, a sibling
/// hyperthread and frequency changes have smaller effects.
const THROTTLED_FACTOR: f64 = 3.0;

/// A thread that samples the CPU's speed until it is stopped or dropped.
#[derive(Debug)]
pub(crate) struct ThrottleMonitor {
    stopped: Arc<AtomicBool>,
    thread: Option<JoinHandle<Vec<Sample>>>,
}

/// One timed run of the computation.
#[derive(Debug, Clone, Copy)]
struct Sample {
    cpu_seconds: f64,
    /// The wall-clock time since the previous sample, which is this sample's weight.
    wall_seconds: f64,
}

impl ThrottleMonitor {
    /// Starts sampling. If no thread can be spawned, `stop` returns `None`.
    pub(crate) fn start() -> Self {
        let stopped = Arc::new(AtomicBool::new(false));
        let stop_flag = Arc::clone(&stopped);
        let thread = thread::Builder::new().name("bench-watch".to_owned());
        let thread = thread.spawn(move || sample_until(&stop_flag)).ok();
        Self { stopped, thread }
    }

    /// Returns the fraction of the time in which the CPU was throttled.
    pub(crate) fn stop(mut self) -> Option<f64> {
        self.stopped.store(true, Ordering::Relaxed);
        let samples = self.thread.take()?.join().ok()?;
        throttled_fraction(&samples)
    }
}

impl Drop for ThrottleMonitor {
    fn drop(&mut self) {
        self.stopped.store(true, Ordering::Relaxed);
    }
}

fn sample_until(stop_flag: &AtomicBool) -> Vec<Sample> {
    let mut samples = Vec::new();
    let mut before = Instant::now();
    while !stop_flag.load(Ordering::Relaxed) {
        thread::sleep(SAMPLE_INTERVAL);
        let began = thread_seconds();
        work();
        let cpu_seconds = thread_seconds() - began;
        let now = Instant::now();
        let wall_seconds = (now - before).as_secs_f64();
        samples.push(Sample {
            cpu_seconds,
            wall_seconds,
        });
        before = now;
    }
    samples
}

/// Runs a chain of dependent multiplications, whose time does not depend on memory or caches.
fn work() {
    let mut state = std::hint::black_box(1_u64);
    for _ in 0..STEPS {
        state = std::hint::black_box(state.wrapping_mul(6_364_136_223_846_793_005) + 1);
    }
}

#[expect(
    clippy::cast_precision_loss,
    reason = "both values stay far below 2^52"
)]
fn thread_seconds() -> f64 {
    let time = clock_gettime(ClockId::ThreadCPUTime);
    time.tv_sec as f64 + time.tv_nsec as f64 / 1e9
}

fn throttled_fraction(samples: &[Sample]) -> Option<f64> {
    let mut cpu_times: Vec<f64> = samples.iter().map(|sample| sample.cpu_seconds).collect();
    cpu_times.sort_by(f64::total_cmp);
    // The lower quartile is the usual time even if more than half of the samples are throttled.
    let usual = *cpu_times.get(cpu_times.len() / 4)?;
    let threshold = usual * THROTTLED_FACTOR;

    let throttled = samples
        .iter()
        .filter(|sample| sample.cpu_seconds > threshold);
    // An empty `sum` is -0.0, which would be printed with its sign.
    let throttled = throttled.fold(0.0, |sum, sample| sum + sample.wall_seconds);
    Some(
        throttled
            / samples
                .iter()
                .map(|sample| sample.wall_seconds)
                .sum::<f64>(),
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn samples_are_weighted_by_wall_time() {
        let sample = |cpu_seconds, wall_seconds| Sample {
            cpu_seconds,
            wall_seconds,
        };
        let usual = [sample(1.0, 4.0), sample(1.1, 4.0), sample(2.9, 4.0)];
        assert_eq!(throttled_fraction(&usual).map(f64::to_bits), Some(0));
        let with_a_slow_one = [&usual[..], &[sample(9.0, 12.0)]].concat();
        assert_eq!(throttled_fraction(&with_a_slow_one), Some(0.5));
        assert_eq!(throttled_fraction(&[]), None);
    }

    #[test]
    fn the_processor_is_watched() {
        let monitor = ThrottleMonitor::start();
        thread::sleep(Duration::from_millis(50));
        let slow = monitor.stop().expect("50 ms are enough for a sample");
        assert!((0.0..=1.0).contains(&slow), "{slow}");
    }
}
