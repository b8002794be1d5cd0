//! `plugin logs`: prints the lines that a plugin has logged.

use std::time::Duration;

use anyhow::Result;
use clap::Args;
use jiff::{SignedDuration, Timestamp};
use serde::Deserialize;
use serde_json::Value;

use crate::client::response::decode;
use crate::client::{Client, Endpoint, shipped};
use crate::failure;
use crate::input::values::{PluginChoice, PluginVersion};
use crate::output::{self, Output, log_line};

/// The pause between polls while a node does not respond.
const MISSING_PAUSE: Duration = Duration::from_secs(1);

/// The error codes of older brokers, which require a version to read a log.
const OLDER_BROKER: [&str; 2] = ["upgrade_first", "not_found"];

const BY_VERSION: &str = "Give NAME@VERSION; `millrace plugin show NAME` lists the versions.";

const BY_TOPIC: &str = "If you may see only some subscriptions, add `--on TOPIC/SUBSCRIPTION`.";

#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  millrace plugin logs order-router --follow
  millrace plugin logs order-router@1.0.0 --on orders/route --level warn --since 10m")]
pub(crate) struct LogsArgs {
    /// NAME for all versions, or NAME@VERSION
    #[arg(value_parser = logged)]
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
        let mut log = match self.first_page(client).await {
            Err(error) if self.on.is_none() && failure::has_code(&error, "forbidden") => {
                return Err(failure::with_advice(error, "forbidden", BY_TOPIC));
            }
            page => page?,
        };
        note_missing_nodes(&log);
        if !self.follow {
            return self.print(out, &log, "the plugin has no retained log lines");
        }
        loop {
            self.print(out, &log, "")?;
            self.since = Some(log.next);
            if log.missing.is_some() {
                tokio::time::sleep(MISSING_PAUSE).await;
            }
            log = client.get_as(self.endpoint(true)).await?;
        }
    }

    async fn first_page(&mut self, client: &mut Client) -> Result<Log> {
        let page = client.get_as(self.endpoint(false)).await;
        let is_shipped = !shipped::versions(&self.plugin.name).is_empty();
        if page.is_ok() || self.plugin.version.is_some() {
            return page;
        }
        if !is_shipped {
            let advise = |error, code| failure::with_advice(error, code, BY_VERSION);
            return page.map_err(|error| OLDER_BROKER.into_iter().fold(error, advise));
        }

        // Before format 7, a broker has logs only by version.
        self.plugin.version = Some(self.plugin.resolve(client, false).await.version);
        client.get_as(self.endpoint(false)).await
    }

    fn print(&self, out: Output, log: &Log, empty: &str) -> Result<()> {
        let mut text = String::new();
        for line in &log.items {
            let formatted = if out.is_json() {
                output::safe_json(&line.to_string())
            } else if self.plugin.version.is_some() {
                log_line::format(&decode(line)?)
            } else {
                log_line::format_with_version(&decode(line)?)
            };
            text.push_str(&formatted);
            text.push('\n');
        }
        if log.items.is_empty() && !empty.is_empty() && !out.is_json() {
            text = format!("{empty}\n");
        }
        output::write(text.as_bytes())
    }

    fn endpoint(&self, follows: bool) -> Endpoint {
        let on = self.on.as_deref();
        let (topic, subscription) = match on.and_then(|on| on.split_once('/')) {
            Some((topic, subscription)) => (Some(topic), Some(subscription)),
            None => (on, None),
        };
        let name = self.plugin.name.as_str();
        let logs = match &self.plugin.version {
            Some(version) => Endpoint::of(["v1", "plugins", name, "versions", version, "logs"]),
            None => Endpoint::of(["v1", "plugins", name, "logs"]),
        };
        logs.query("topic", topic)
            .query("subscription", subscription)
            .query("level", self.level.as_ref())
            .query("since", self.since.as_ref())
            .query("limit", self.limit)
            .query("follow", follows.then_some(true))
    }
}

/// Parses `NAME` or `NAME@VERSION`.
fn logged(text: &str) -> Result<PluginChoice, String> {
    if !text.is_empty() && !text.contains('@') {
        let name = text.to_owned();
        return Ok(PluginChoice {
            name,
            version: None,
        });
    }
    let PluginVersion { name, version } = PluginVersion::exact(text)?;
    Ok(PluginChoice {
        name,
        version: Some(version),
    })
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
