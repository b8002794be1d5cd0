//! Measures a server's resource usage over an interval.

use std::time::{Duration, Instant};

use anyhow::Result;

use crate::probe::{Probe, Usage};
use crate::throttling::ThrottleMonitor;

/// A measurement in progress.
#[derive(Debug)]
pub(crate) struct Meter {
    began: Instant,
    usage: Usage,
    monitor: ThrottleMonitor,
}

/// The result of a measurement.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Measurement {
    pub(crate) elapsed: Duration,
    /// The server's CPU time during the interval.
    pub(crate) cpu_seconds: Option<f64>,
    /// The server's resident memory at the end.
    pub(crate) rss_bytes: Option<f64>,
    /// The fraction of the interval in which the CPU was throttled.
    pub(crate) throttled_fraction: Option<f64>,
}

impl Meter {
    pub(crate) async fn start(probe: &Probe) -> Result<Self> {
        let usage = probe.read().await?;
        Ok(Self {
            began: Instant::now(),
            usage,
            monitor: ThrottleMonitor::start(),
        })
    }

    pub(crate) async fn stop(self, probe: &Probe) -> Result<Measurement> {
        let elapsed = self.began.elapsed();
        let usage = probe.read().await?;
        let cpu_seconds = usage
            .cpu_seconds
            .zip(self.usage.cpu_seconds)
            .map(|(now, then)| now - then);
        Ok(Measurement {
            elapsed,
            cpu_seconds,
            rss_bytes: usage.rss_bytes,
            throttled_fraction: self.monitor.stop(),
        })
    }
}
