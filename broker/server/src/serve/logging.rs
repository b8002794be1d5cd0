//! The log on standard error.

mod escaping;

use std::io::IsTerminal as _;

use millrace_cli::failure::Usage;
use millrace_model::observe::trace::{REQUEST, SPANS};
use millrace_watch::Traces;
use tracing::Subscriber;
use tracing_subscriber::filter::{FilterExt as _, LevelFilter, filter_fn};
use tracing_subscriber::layer::SubscriberExt as _;
use tracing_subscriber::util::SubscriberInitExt as _;
use tracing_subscriber::{EnvFilter, Layer as _, fmt};

use crate::config::LogFormat;
use escaping::{EscapedFields, EscapedJson};

/// The filter if `MILLRACE_LOG` is unset: `info` for the broker, and `warn` for libraries. Openraft
/// warns of every attempt to reach an unavailable peer, which the broker logs only once.
const DEFAULT: &str = "warn,openraft=error,millrace=info";

/// Starts logging, with the filter in `MILLRACE_LOG`, such as `debug`. If requests have spans, each
/// line of a request includes its span, with the request id.
///
/// # Errors
/// [`Usage`] when `MILLRACE_LOG` has something that is neither a level nor `TARGET=LEVEL`.
pub(super) fn start(format: LogFormat, traces: Option<&Traces>) -> Result<(), Usage> {
    let text = std::env::var("MILLRACE_LOG").unwrap_or_else(|_| DEFAULT.to_owned());
    subscriber(format, &text, traces)?.init();
    Ok(())
}

fn subscriber(
    format: LogFormat,
    text: &str,
    traces: Option<&Traces>,
) -> Result<Box<dyn Subscriber + Send + Sync>, Usage> {
    let filter = filter(text)?;
    let filter = match traces {
        Some(_) => filter.add_directive(format!("{SPANS}=info").parse().expect("a directive")),
        None => filter,
    };

    let lines = fmt::layer()
        .with_ansi(std::io::stderr().is_terminal())
        .with_writer(std::io::stderr);
    let lines = match format {
        LogFormat::Text => lines.fmt_fields(EscapedFields).boxed(),
        LogFormat::Json => lines.json().with_writer(|| EscapedJson).boxed(),
    };

    // Of the tracing spans, log lines show only the request's. Without a level hint, the filter
    // would run for all levels.
    let is_line = filter_fn(|metadata| metadata.target() != SPANS || metadata.name() == REQUEST)
        .with_max_level_hint(LevelFilter::TRACE);
    let lines = lines.with_filter(filter.and(is_line));

    let registry = tracing_subscriber::registry().with(lines);
    // A `None` layer would enable every span of every library, which costs a tenth of the CPU time
    // of a publish.
    Ok(match traces {
        Some(traces) => Box::new(registry.with(traces.layer())),
        None => Box::new(registry),
    })
}

/// The filter for a bare level, which applies to our own lines. Libraries log at most warnings, and
/// openraft only errors: it has a thousand lines a second for `debug`.
fn directives_for_level(level: LevelFilter) -> String {
    let libraries = level.min(LevelFilter::WARN);
    let raft = level.min(LevelFilter::ERROR);
    format!("{libraries},openraft={raft},millrace={level}")
}

/// Parses `MILLRACE_LOG`: one level, or directives separated by commas.
fn filter(text: &str) -> Result<EnvFilter, Usage> {
    if let Ok(level) = text.trim().parse::<LevelFilter>() {
        return Ok(EnvFilter::new(directives_for_level(level)));
    }

    let invalid = |wrong: &str| {
        Usage::new(format!(
            "MILLRACE_LOG: {wrong:?} is not a log level; use error, warn, info, debug or trace"
        ))
    };
    let directives = text
        .split(',')
        .map(str::trim)
        .filter(|directive| !directive.is_empty());
    let directives: Vec<_> = directives.collect();

    // `tracing-subscriber` would take a misspelt level for a target, and log nothing else.
    for directive in &directives {
        if !directive.contains('=') && directive.parse::<LevelFilter>().is_err() {
            return Err(invalid(directive));
        }
    }
    EnvFilter::try_new(directives.join(",")).map_err(|_| invalid(text))
}

#[cfg(test)]
mod tests {
    use tracing::Level;

    use super::*;

    #[test]
    fn a_disabled_log_level_creates_no_spans() {
        let quiet = subscriber(LogFormat::Text, DEFAULT, None).expect("the default is right");
        tracing::subscriber::with_default(quiet, || {
            assert!(tracing::enabled!(target: "millrace_cluster", Level::INFO));
            assert!(!tracing::enabled!(target: "openraft", Level::DEBUG));
            let span = tracing::debug_span!(target: "openraft", "a span of a library");
            assert!(span.is_disabled());
        });
    }

    #[test]
    fn one_level_is_that_of_our_own_lines() {
        let logs = |text: &str| {
            let lines = subscriber(LogFormat::Text, text, None).expect("a level");
            tracing::subscriber::with_default(lines, || {
                let ours = tracing::enabled!(target: "millrace_cluster", Level::DEBUG);
                [
                    ours,
                    tracing::enabled!(target: "openraft::core", Level::DEBUG),
                ]
            })
        };
        assert_eq!(logs("debug"), [true, false]);
        assert_eq!(logs("info"), [false, false]);
        assert_eq!(logs("info,openraft=debug"), [false, true]);
    }

    #[test]
    fn a_misspelt_level_is_refused_by_name() {
        for right in [DEFAULT, "debug", "", "INFO", "warn, millrace=trace"] {
            assert!(filter(right).is_ok(), "{right}");
        }
        for wrong in ["dbug", "warn,infos", "millrace=dbug"] {
            let error = filter(wrong).expect_err(wrong).to_string();
            assert!(error.contains("is not a log level"), "{error}");
        }
    }
}
