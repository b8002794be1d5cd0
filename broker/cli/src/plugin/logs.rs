//! `plugin logs`: prints the lines that a plugin version has logged.

use std::time::Duration;

use anyhow::Result;
use clap::Args;
use jiff::{SignedDuration, Timestamp};
use serde::Deserialize;
use serde_json::Value;

use crate::client::response::decode;
use crate::client::{Client, Endpoint};
use crate::input::values::{PluginChoice, PluginVersion};
use crate::output::{self, Output, log_line};

/// The pause between polls while a node does not respond.
const MISSING_PAUSE: Duration = Duration::from_secs(1);

#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  millrace plugin logs order-router@1.0.0 --follow
  millrace plugin logs order-router@1.0.0 --on orders/route --level warn --since 10m")]
pub(crate) struct LogsArgs {
    /// Name and version
    plugin: PluginChoice,
    /// Only lines for this topic or subscription
    #[arg(long, value_name = "TOPIC[/SUBSCRIPTION]")]
    on: Option<String>,
    /// Minimum log level
    #[arg(long, value_name = "LEVEL", value_parser = ["trace", "debug", "info", "warn", "error"])]
    level: Option<String>,
    /// Only lines since this time or duration, such as 2026-01-31T12:00:00Z or 10m
    #[arg(long, value_name = "TIME", value_parser = since)]
    since: Option<String>,
    /// Maximum number of lines [default: the newest 100]
    #[arg(long, value_name = "N")]
    limit: Option<u32>,
    /// Keep printing new lines until Ctrl-C
    #[arg(long, short)]
    follow: bool,
}

#[derive(Deserialize)]
struct Log {
    items: Vec<Value>,
    next: String,
    /// The nodes that did not respond.
    missing: Option<Vec<u64>>,
}

impl LogsArgs {
    /// Prints the lines that the nodes have. With `--follow`, prints new lines as they come.
    pub(super) async fn run(mut self, client: &mut Client, out: Output) -> Result<()> {
        let plugin = self.plugin.resolve(client).await;
        let mut log: Log = client.get_as(self.endpoint(&plugin, false)).await?;
        note_missing_nodes(&log);
        if !self.follow {
            return print(out, &log, "the plugin has no retained log lines");
        }
        loop {
            print(out, &log, "")?;
            self.since = Some(log.next);
            if log.missing.is_some() {
                tokio::time::sleep(MISSING_PAUSE).await;
            }
            log = client.get_as(self.endpoint(&plugin, true)).await?;
        }
    }

    fn endpoint(&self, plugin: &PluginVersion, follows: bool) -> Endpoint {
        let on = self.on.as_deref();
        let (topic, subscription) = match on.and_then(|on| on.split_once('/')) {
            Some((topic, subscription)) => (Some(topic), Some(subscription)),
            None => (on, None),
        };
        let logs = plugin.endpoint().then("logs");
        logs.query("topic", topic)
            .query("subscription", subscription)
            .query("level", self.level.as_ref())
            .query("since", self.since.as_ref())
            .query("limit", self.limit)
            .query("follow", follows.then_some(true))
    }
}

/// Parses `--since`: a time, or an age such as `10m`.
fn since(text: &str) -> Result<String, String> {
    let time = crate::input::values::full_time(text);
    if time.parse::<Timestamp>().is_ok() {
        return Ok(time);
    }
    let ago = text.parse::<SignedDuration>().ok();
    let time = ago.and_then(|ago| Timestamp::now().checked_sub(ago).ok());
    time.map(|time| time.to_string()).ok_or_else(|| {
        "expected a time such as 2026-01-31T12:00:00Z, or a duration such as 10m or 2h".to_owned()
    })
}

/// Notes the nodes whose lines are missing.
fn note_missing_nodes(log: &Log) {
    if let Some(nodes) = &log.missing {
        let nodes: Vec<_> = nodes.iter().map(u64::to_string).collect();
        let nodes = nodes.join(", ");
        output::eprint_line(&format!(
            "no response from node {nodes}: its lines are missing"
        ));
    }
}

fn print(out: Output, log: &Log, empty: &str) -> Result<()> {
    let mut text = String::new();
    for line in &log.items {
        let line = if out.is_json() {
            output::safe_json(&line.to_string())
        } else {
            log_line::format(&decode(line)?)
        };
        text.push_str(&line);
        text.push('\n');
    }
    if log.items.is_empty() && !empty.is_empty() && !out.is_json() {
        text = format!("{empty}\n");
    }
    output::write(text.as_bytes())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn since_takes_a_time_or_an_age() {
        let time = "2026-01-31T12:00:00Z";
        assert_eq!(since(time).as_deref(), Ok(time));
        let ago: Timestamp = since("10m").expect("a time").parse().expect("a time");
        let seconds = Timestamp::now().duration_since(ago).as_secs();
        assert!((600..610).contains(&seconds), "{seconds}");
        for invalid in ["", "yesterday", "10", "2026"] {
            assert!(since(invalid).is_err(), "{invalid}");
        }
    }
}
