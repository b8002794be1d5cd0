//! [`LogWriter`]: writes and rate-limits the log lines of a plugin for one subscription.

use std::sync::Arc;
use std::time::Instant;

use millrace_model::observe::plugin_log::Level;
use millrace_model::observe::printout::{PrintedLine, Printout};
use millrace_model::{Account, Event};
use parking_lot::Mutex;

use crate::observe::log_ring::{CallEvents, LogRing, Source};
use crate::observe::owner::Purpose;
use crate::observe::stats::Stats;

/// Lines a second that a plugin may write for one subscription.
const LINES_PER_SECOND: f64 = 100.0;

/// Lines that it may write in one burst.
const BURST_LINES: f64 = 1_000.0;

/// Writes the lines of one source to where its [`Purpose`] allows.
#[derive(Debug)]
pub(crate) struct LogWriter {
    sink: Sink,
    source: Arc<Source>,
    stats: Arc<Stats>,
    allowance: Mutex<Allowance>,
    /// Whether the lines of calls are replaced by a notice.
    pub(crate) withholds: bool,
}

#[derive(Debug)]
enum Sink {
    /// The node's ring, and the broker's log.
    Logs(Arc<LogRing>),
    Caller(Printout),
    Nowhere,
}

/// A token bucket of log lines.
#[derive(Debug)]
struct Allowance {
    lines: f64,
    at: Instant,
    /// Lines that were lost since the last written line.
    lost: u64,
}

impl LogWriter {
    /// `plugin` is `name@version`.
    pub(crate) fn new(
        ring: &Arc<LogRing>,
        plugin: String,
        purpose: Purpose,
        stats: Arc<Stats>,
    ) -> Self {
        let (sink, subscription) = match purpose {
            Purpose::Live(owner) => (
                Sink::Logs(Arc::clone(ring)),
                Some((owner.topic, owner.subscription)),
            ),
            Purpose::Looking(Some(printout)) => (Sink::Caller(printout), None),
            Purpose::Looking(None) => (Sink::Nowhere, None),
        };
        Self {
            sink,
            source: Arc::new(Source {
                plugin,
                subscription,
            }),
            stats,
            allowance: Mutex::new(Allowance {
                lines: BURST_LINES,
                at: Instant::now(),
                lost: 0,
            }),
            withholds: false,
        }
    }

    /// Whether the plugin runs on live events, whose lines go to the logs.
    pub(crate) fn is_live(&self) -> bool {
        matches!(self.sink, Sink::Logs(_))
    }

    /// Writes the lines of one call, of which `lost` more were cut off.
    pub(crate) fn write(&self, lines: Vec<(Level, String)>, lost: u32, events: &[&Event]) {
        match &self.sink {
            Sink::Logs(ring) => self.log(ring, lines, lost, events),
            Sink::Caller(printout) => {
                let lines = lines.into_iter();
                printout.add(
                    lines.map(|(level, text)| self.printed_line(level, text, events)),
                    lost,
                );
            }
            Sink::Nowhere => {}
        }
    }

    fn printed_line(&self, level: Level, text: String, events: &[&Event]) -> PrintedLine {
        let (_, plugin) = Account::split(&self.source.plugin);
        PrintedLine {
            member: None,
            plugin: plugin.to_owned(),
            level: level.as_str().to_owned(),
            event: match events {
                [event] => Some(event.id.clone()),
                _ => None,
            },
            text,
        }
    }

    /// Logs as many lines as the rate allows. A loss is reported in a line of its own.
    fn log(&self, ring: &LogRing, mut lines: Vec<(Level, String)>, lost: u32, events: &[&Event]) {
        if self.withholds && !events.is_empty() {
            let notice = "lines that a filter or transform logs at admission are withheld, since \
                          they could quote an event: see them with `millrace plugin try`";
            lines = vec![(Level::Info, notice.to_owned())];
        }

        let called = Arc::new(CallEvents::with(events, &self.source));
        let wanted = lines.len();
        let (taken, lost_before, loses) = {
            let mut allowance = self.allowance.lock();
            allowance.take(Instant::now(), wanted, lost.into())
        };

        if lost_before > 0 {
            self.add(
                ring,
                Level::Warn,
                format!("{lost_before} lines were dropped"),
                &called,
            );
        }
        for (level, text) in lines.into_iter().take(taken) {
            self.add(ring, level, text, &called);
        }
        if loses {
            let text = format!(
                "further lines are dropped: a plugin may log {LINES_PER_SECOND} lines per second"
            );
            self.add(ring, Level::Warn, text, &called);
        }

        let lost = u64::from(lost) + (wanted - taken) as u64;
        self.stats.logged(taken as u64, lost);
    }

    fn add(&self, ring: &LogRing, level: Level, text: String, called: &Arc<CallEvents>) {
        let plugin = &self.source;
        match level {
            Level::Trace => tracing::trace!(%plugin, "{text}"),
            Level::Debug => tracing::debug!(%plugin, "{text}"),
            Level::Info => tracing::info!(%plugin, "{text}"),
            Level::Warn => tracing::warn!(%plugin, "{text}"),
            Level::Error => tracing::error!(%plugin, "{text}"),
        }
        ring.add(&self.source, level, text, called);
    }
}

impl Allowance {
    /// Takes up to `wanted` lines for a call that has already lost `lost`. Returns how many may be
    /// written, how many were lost before them, and whether a new loss begins after them.
    fn take(&mut self, now: Instant, wanted: usize, lost: u64) -> (usize, u64, bool) {
        let passed = now.saturating_duration_since(self.at).as_secs_f64();
        self.at = now;
        self.lines = (self.lines + passed * LINES_PER_SECOND).min(BURST_LINES);
        let taken = wanted.min(self.lines as usize);
        self.lines -= taken as f64;
        let lost = lost + (wanted - taken) as u64;
        if taken == 0 {
            let begins = lost > 0 && self.lost == 0;
            self.lost += lost;
            return (0, 0, begins);
        }
        (taken, std::mem::replace(&mut self.lost, lost), lost > 0)
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    #[test]
    fn a_flood_is_cut_and_reported() {
        let start = Instant::now();
        let mut allowance = Allowance {
            lines: BURST_LINES,
            at: start,
            lost: 0,
        };
        assert_eq!(allowance.take(start, 990, 0), (990, 0, false));
        assert_eq!(allowance.take(start, 30, 5), (10, 0, true));
        assert_eq!(allowance.take(start, 7, 0), (0, 0, false));
        let later = start + Duration::from_millis(500);
        assert_eq!(allowance.take(later, 3, 0), (3, 32, false));
        assert_eq!(allowance.take(later, 100, 0), (47, 0, true));
        let much_later = later + Duration::from_secs(3_600);
        assert_eq!(allowance.take(much_later, 2_000, 0), (1_000, 53, true));
    }

    #[test]
    fn silence_costs_nothing_and_reports_nothing() {
        let start = Instant::now();
        let mut allowance = Allowance {
            lines: 0.0,
            at: start,
            lost: 0,
        };
        assert_eq!(allowance.take(start, 0, 0), (0, 0, false));
        assert_eq!(allowance.take(start, 0, 3), (0, 0, true));
        assert_eq!(allowance.take(start, 0, 3), (0, 0, false));
        let later = start + Duration::from_secs(1);
        assert_eq!(allowance.take(later, 1, 0), (1, 6, false));
    }
}
