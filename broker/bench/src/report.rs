//! The results of a run, as printed.

use serde::Serialize;
use serde_json::{Map, Value, json};

use crate::args::{BenchArgs, Scenario};
use crate::measure::Measurement;
use crate::tally::Tally;

const MIB: f64 = 1024.0 * 1024.0;
/// Above this share of the time, CPU throttling determines the 99th percentile.
const SLOW_PERCENT_MAX: f64 = 1.0;

/// The results of a run. The field names are released JSON output. A value that could not be
/// measured is `null`.
#[derive(Debug, Clone, Serialize)]
pub(crate) struct Report {
    scenario: Scenario,
    /// The broker's number of nodes, or 0 for the floor.
    pub(crate) nodes: usize,
    connections: usize,
    batch: usize,
    bytes: usize,
    /// The actual duration. It differs from `--seconds` in scenarios that end with their work.
    seconds: f64,
    /// Published in `publish` and `floor`, else received and acknowledged.
    pub(crate) events_per_second: f64,
    pub(crate) requests_per_second: f64,
    pub(crate) p50_ms: Option<f64>,
    pub(crate) p99_ms: Option<f64>,
    p999_ms: Option<f64>,
    pub(crate) server_cpu_us_per_event: Option<f64>,
    server_rss_mib: Option<f64>,
    /// The share of the time in which the CPU ran at less than a third of its usual speed. See
    /// [`crate::throttling`].
    slow_processor_percent: Option<f64>,
    errors: u64,
    /// Values that are specific to the scenario.
    #[serde(flatten)]
    extra: Map<String, Value>,
    #[serde(skip)]
    first_error: Option<String>,
}

impl Report {
    pub(crate) fn new(args: &BenchArgs, tally: &Tally, measurement: &Measurement) -> Self {
        let seconds = measurement.elapsed.as_secs_f64();
        let cpu_us_per_event = match measurement.cpu_seconds {
            Some(cpu) if tally.events > 0 => Some(1e6 / per_second(tally.events, cpu)),
            _ => None,
        };
        Self {
            scenario: args.scenario,
            nodes: 1,
            connections: args.connections(),
            batch: args.batch(),
            bytes: args.bytes(),
            seconds: rounded(seconds),
            events_per_second: rounded(per_second(tally.events, seconds)),
            requests_per_second: rounded(per_second(tally.requests, seconds)),
            p50_ms: tally.percentile_ms(50.0).map(rounded),
            p99_ms: tally.percentile_ms(99.0).map(rounded),
            p999_ms: tally.percentile_ms(99.9).map(rounded),
            server_cpu_us_per_event: cpu_us_per_event.map(rounded),
            server_rss_mib: measurement.rss_bytes.map(|bytes| rounded(bytes / MIB)),
            slow_processor_percent: measurement
                .throttled_fraction
                .map(|part| rounded(100.0 * part)),
            errors: tally.errors,
            extra: Map::new(),
            first_error: tally.first_error.clone(),
        }
    }

    /// Adds a scenario-specific value.
    pub(crate) fn add(&mut self, name: &str, value: f64) {
        self.extra.insert(name.to_owned(), json!(rounded(value)));
    }

    /// Adds a scenario-specific value if it could be measured.
    pub(crate) fn add_if_some(&mut self, name: &str, value: Option<f64>) {
        if let Some(value) = value {
            self.add(name, value);
        }
    }

    /// Counts the failures of another run as well.
    pub(crate) fn add_errors_of(&mut self, other: &Self) {
        self.errors += other.errors;
        if self.first_error.is_none() {
            self.first_error.clone_from(&other.first_error);
        }
    }

    /// Returns a warning if CPU throttling has distorted the results.
    pub(crate) fn warning(&self) -> Option<String> {
        warning(self.slow_processor_percent?)
    }

    /// Returns an error message if any request or event failed.
    pub(crate) fn failure(&self) -> Option<String> {
        let first = self.first_error.as_deref().unwrap_or("unknown");
        let errors = self.errors;
        (errors > 0).then(|| format!("{errors} requests or events failed; first error: {first}"))
    }
}

fn warning(slow_percent: f64) -> Option<String> {
    (slow_percent > SLOW_PERCENT_MAX).then(|| {
        format!(
            "the CPU ran at less than a third of its usual speed for {slow_percent} % of the \
             time, which distorts the high percentiles; run again when the machine is idle"
        )
    })
}

#[expect(clippy::cast_precision_loss, reason = "no run counts to 2^52")]
pub(crate) fn to_f64(count: u64) -> f64 {
    count as f64
}

/// Returns `count` per second, or 0 for an empty interval.
pub(crate) fn per_second(count: u64, seconds: f64) -> f64 {
    if seconds > 0.0 {
        to_f64(count) / seconds
    } else {
        0.0
    }
}

/// Returns the mean of two values if both could be measured.
pub(crate) fn mean(first: Option<f64>, second: Option<f64>) -> Option<f64> {
    Some(f64::midpoint(first?, second?))
}

/// Converts bytes to MiB.
pub(crate) fn mib(bytes: f64) -> f64 {
    bytes / MIB
}

/// Rounds to three decimal places. More would overstate the precision.
fn rounded(value: f64) -> f64 {
    (value * 1000.0).round() / 1000.0
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn throttling_above_one_percent_gives_a_warning() {
        assert_eq!(warning(SLOW_PERCENT_MAX), None);
        let message = warning(4.25).expect("more than that");
        assert!(message.contains("for 4.25 % of the time"), "{message}");
    }
}
