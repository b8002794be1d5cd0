//! Counts events, requests, errors and latencies, per connection and in total.

use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail};
use hdrhistogram::Histogram;
use tokio::task::JoinSet;

use crate::connection::Response;
use crate::response;

/// The histograms' upper bound: ten minutes.
const LATENCY_US_MAX: u64 = 600_000_000;

/// Counts and latencies.
#[derive(Debug, Clone)]
pub(crate) struct Tally {
    /// In microseconds, with an error of 0.1 %.
    latency: Histogram<u32>,
    /// From publish to receipt, where events are received.
    received: Histogram<u32>,
    /// Events that were published or acknowledged.
    pub(crate) events: u64,
    /// Successful requests.
    pub(crate) requests: u64,
    /// Requests that failed, and events of batches that were refused.
    pub(crate) errors: u64,
    pub(crate) first_error: Option<String>,
}

impl Tally {
    pub(crate) fn new() -> Result<Self> {
        Ok(Self {
            latency: histogram()?,
            received: histogram()?,
            events: 0,
            requests: 0,
            errors: 0,
            first_error: None,
        })
    }

    pub(crate) fn record_latency(&mut self, latency: Duration) {
        self.latency.saturating_record(microseconds(latency));
    }

    /// Records the time from the publish of an event to its receipt.
    pub(crate) fn record_received(&mut self, latency: Duration) {
        self.received.saturating_record(microseconds(latency));
    }

    /// Counts an error. `message` is called only for the first one.
    pub(crate) fn record_error(&mut self, message: impl FnOnce() -> String) {
        self.errors += 1;
        if self.first_error.is_none() {
            self.first_error = Some(message());
        }
    }

    /// Fails with the first error, if there was one.
    pub(crate) fn ensure_no_errors(&self) -> Result<()> {
        match &self.first_error {
            Some(error) => bail!("{error}"),
            None => Ok(()),
        }
    }

    /// Returns whether the response has status 200, and counts an error if not.
    pub(crate) fn check_status(&mut self, response: Response<'_>) -> bool {
        if response.status != 200 {
            self.record_error(|| {
                let excerpt = response::excerpt(response.body);
                format!("status {}: {excerpt}", response.status)
            });
        }
        response.status == 200
    }

    /// Counts a successful publish of `events` events, and returns how many were accepted.
    pub(crate) fn record_published(
        &mut self,
        response: Response<'_>,
        events: u64,
        began: Instant,
    ) -> u64 {
        let refused = response::refused(response.body, events);
        for _ in 0..refused {
            self.record_error(|| response::excerpt(response.body));
        }
        let accepted = events.saturating_sub(refused);
        self.record_latency(began.elapsed());
        self.requests += 1;
        self.events += accepted;
        accepted
    }

    /// Returns a latency percentile in milliseconds, or `None` without samples.
    pub(crate) fn percentile_ms(&self, percent: f64) -> Option<f64> {
        percentile_ms(&self.latency, percent)
    }

    /// Returns a percentile of the time from publish to receipt.
    pub(crate) fn received_percentile_ms(&self, percent: f64) -> Option<f64> {
        percentile_ms(&self.received, percent)
    }

    pub(crate) fn add(&mut self, other: &Self) -> Result<()> {
        self.latency
            .add(&other.latency)
            .and_then(|()| self.received.add(&other.received))
            .context("cannot merge latency histograms")?;
        self.events += other.events;
        self.requests += other.requests;
        self.errors += other.errors;
        if self.first_error.is_none() {
            self.first_error.clone_from(&other.first_error);
        }
        Ok(())
    }

    /// Waits for all tasks, and returns the sum of their tallies.
    pub(crate) async fn sum(mut tasks: JoinSet<Result<Self>>) -> Result<Self> {
        let mut sum = Self::new()?;
        while let Some(tally) = tasks.join_next().await {
            sum.add(&tally.context("a connection task failed")??)?;
        }
        Ok(sum)
    }
}

fn histogram() -> Result<Histogram<u32>> {
    Histogram::new_with_bounds(1, LATENCY_US_MAX, 3).context("cannot create a latency histogram")
}

fn microseconds(latency: Duration) -> u64 {
    u64::try_from(latency.as_micros())
        .unwrap_or(u64::MAX)
        .max(1)
}

fn percentile_ms(latencies: &Histogram<u32>, percent: f64) -> Option<f64> {
    #[expect(
        clippy::cast_precision_loss,
        reason = "at most ten minutes of microseconds"
    )]
    let ms = |microseconds: u64| microseconds as f64 / 1000.0;
    (!latencies.is_empty()).then(|| ms(latencies.value_at_percentile(percent)))
}
