//! Reads a server's CPU time and memory from the system or from its metrics.

use anyhow::{Context, Result};

use crate::credentials;
use millrace_cli::client::Endpoint;

/// The source of a server's resource usage.
#[derive(Debug, Clone)]
pub(crate) enum Probe {
    /// The local process with this id.
    Process(u32),
    /// The `/metrics` of a broker at this URL.
    Metrics(String),
}

/// A server's total CPU time and current memory. A value is `None` if `/metrics` lacks it.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Usage {
    pub(crate) cpu_seconds: Option<f64>,
    pub(crate) rss_bytes: Option<f64>,
}

impl Probe {
    pub(crate) async fn read(&self) -> Result<Usage> {
        match self {
            Self::Process(id) => read_process(*id),
            Self::Metrics(url) => {
                let mut client = credentials::client(url)?;
                let text = client.get_text(Endpoint::of(["metrics"])).await?;
                Ok(parse_metrics(&text))
            }
        }
    }
}

/// Returns a plugin's mean call time per event in microseconds, or `None` before the first event.
/// `label` must occur only in the metrics of this plugin.
pub(crate) fn call_us_per_event(metrics: &str, label: &str) -> Option<f64> {
    let value = |name: &str| {
        let mut lines = metrics.lines();
        let line = lines.find(|line| line.starts_with(name) && line.contains(label))?;
        line.split_whitespace().last()?.parse::<f64>().ok()
    };
    let seconds = value("millrace_plugin_run_seconds_total")?;
    let events = value("millrace_plugin_events_total").filter(|events| *events > 0.0)?;
    Some(1e6 * seconds / events)
}

fn read_process(id: u32) -> Result<Usage> {
    let usage = millrace_platform::usage(id).context("the server has exited")?;
    Ok(Usage {
        cpu_seconds: Some(usage.cpu_time.as_secs_f64()),
        rss_bytes: Some(usage.resident_bytes as f64),
    })
}

/// Returns the value of the first series with exactly this name.
pub(crate) fn metric(text: &str, name: &str) -> Option<f64> {
    let line = text.lines().find(|line| {
        line.strip_prefix(name)
            .is_some_and(|rest| rest.starts_with([' ', '{']))
    })?;
    line.split_whitespace().last()?.parse().ok()
}

fn parse_metrics(text: &str) -> Usage {
    Usage {
        cpu_seconds: metric(text, "process_cpu_seconds_total"),
        rss_bytes: metric(text, "process_resident_memory_bytes"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn this_process_uses_memory_and_time() {
        let usage = read_process(std::process::id()).expect("this process is there");
        assert!(
            usage.rss_bytes.is_some_and(|bytes| bytes > 100_000.0),
            "{usage:?}"
        );
        assert!(usage.cpu_seconds.is_some(), "{usage:?}");
    }

    #[test]
    fn call_time_is_read_for_one_plugin_only() {
        let text = "millrace_plugin_events_total{plugin=\"a@1\"} 5\n\
                    millrace_plugin_events_total{plugin=\"b@1\"} 200000\n\
                    millrace_plugin_run_seconds_total{plugin=\"b@1\"} 0.5\n";
        assert_eq!(call_us_per_event(text, "b@1"), Some(2.5));
        assert_eq!(call_us_per_event(text, "a@1"), None);
    }

    #[test]
    fn metrics_are_read_by_their_exact_name() {
        let text = "# TYPE process_cpu_seconds counter\nprocess_cpu_seconds_total 12.5\nprocess_resident_memory_bytes_max 9\n\
                    process_resident_memory_bytes 1048576\n";
        let usage = parse_metrics(text);
        assert_eq!(
            (usage.cpu_seconds, usage.rss_bytes),
            (Some(12.5), Some(1_048_576.0))
        );
        assert!(parse_metrics("").cpu_seconds.is_none());
    }
}
