//! What a server spends: its CPU time and its memory.

use std::fs;

use anyhow::{Context, Result};
use rustix::param::{clock_ticks_per_second, page_size};

use crate::token;
use millrace_cli::client::Endpoint;

/// Where the usage of a server can be read.
#[derive(Debug, Clone)]
pub(crate) enum Probe {
    /// The kernel, about a process of this machine.
    Process(u32),
    /// The `/metrics` of a broker at this URL.
    Metrics(String),
}

/// CPU time since the start of a server, and its memory now; `None` where `/metrics` lacks it.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Usage {
    pub(crate) cpu_seconds: Option<f64>,
    pub(crate) rss_bytes: Option<f64>,
}

impl Probe {
    /// Reads the usage now.
    ///
    /// # Errors
    /// When the server is gone.
    pub(crate) async fn read(&self) -> Result<Usage> {
        match self {
            Self::Process(id) => of_process(*id),
            Self::Metrics(url) => {
                let mut client = token::client(url)?;
                let text = client.get_text(Endpoint::of(["metrics"])).await?;
                Ok(of_metrics(&text))
            }
        }
    }
}

/// The mean time of a plugin's calls per event, in microseconds; `None` before the first event.
/// `label` must occur in the metrics of this plugin only.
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

#[expect(
    clippy::cast_precision_loss,
    reason = "ticks and pages stay far below 2^52"
)]
fn of_process(id: u32) -> Result<Usage> {
    let stat = fs::read_to_string(format!("/proc/{id}/stat")).context("the server has exited")?;
    let (ticks, pages) = parse_stat(&stat).context("unexpected format of /proc/…/stat")?;
    Ok(Usage {
        cpu_seconds: Some(ticks as f64 / clock_ticks_per_second() as f64),
        rss_bytes: Some(pages as f64 * page_size() as f64),
    })
}

/// User and system ticks, and resident pages: fields 14, 15 and 24 of proc_pid_stat(5). The name in
/// field 2 may hold blanks, so that counting begins behind its bracket.
fn parse_stat(stat: &str) -> Option<(u64, u64)> {
    let (_, rest) = stat.rsplit_once(')')?;
    let fields: Vec<&str> = rest.split_whitespace().collect();
    let field = |number: usize| fields.get(number - 3)?.parse::<u64>().ok();
    Some((field(14)? + field(15)?, field(24)?))
}

fn of_metrics(text: &str) -> Usage {
    let value = |name: &str| {
        let line = text.lines().find(|line| {
            line.strip_prefix(name)
                .is_some_and(|rest| rest.starts_with([' ', '{']))
        })?;
        line.split_whitespace().last()?.parse().ok()
    };
    Usage {
        cpu_seconds: value("process_cpu_seconds_total"),
        rss_bytes: value("process_resident_memory_bytes"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn this_process_uses_memory_and_time() {
        let usage = of_process(std::process::id()).expect("this process is there");
        assert!(
            usage.rss_bytes.is_some_and(|bytes| bytes > 100_000.0),
            "{usage:?}"
        );
        assert!(usage.cpu_seconds.is_some(), "{usage:?}");
    }

    #[test]
    fn a_name_with_blanks_and_brackets_is_skipped() {
        let stat = "7 (a) b) S 1 1 1 0 -1 4194560 1 2 3 4 150 50 0 0 20 0 1 0 100 4096 321 18446744073709551615";
        assert_eq!(parse_stat(stat), Some((200, 321)));
    }

    #[test]
    fn the_calls_of_a_plugin_are_told_from_those_of_others() {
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
        let usage = of_metrics(text);
        assert_eq!(
            (usage.cpu_seconds, usage.rss_bytes),
            (Some(12.5), Some(1_048_576.0))
        );
        assert!(of_metrics("").cpu_seconds.is_none());
    }
}
