//! Typed views of the broker's responses.
//!
//! A command keeps the response as JSON, which `--output json` prints unchanged, and uses
//! [`decode`] for the fields that it acts on. Unknown fields are ignored, and a field that release
//! 0.1.0 may omit is optional. Shared types are here; the others are next to their command.

use std::collections::BTreeMap;

use anyhow::{Context as _, Result};
use serde::Deserialize;
use serde::de::DeserializeOwned;
use serde_json::Value;

use super::{Client, Endpoint};
use crate::failure::Problem;
use crate::output::{self, log_line::LogLine};

/// The largest page that the API returns.
pub(crate) const PAGE_ITEMS: u32 = 1_000;
use crate::failure;

/// [`queues`] ignores the queues beyond this number.
const QUEUES_MAX: usize = 100_000;

/// Reads a response, or a part of one, as `T`.
///
/// # Errors
/// When a required field is missing, or a field has the wrong type.
pub fn decode<T: DeserializeOwned>(json: &Value) -> Result<T> {
    T::deserialize(json).context("unexpected response from the broker")
}

/// Formats a version's label, such as `jq@1.1.0`, for a sentence, where `none` would be misread.
pub(crate) fn version_name(label: &str) -> &str {
    match label {
        "none" => "the version without a plugin",
        label => label,
    }
}

/// Like [`version_name`], with the number of the version if it has one.
pub(crate) fn numbered_name(label: &str, number: Option<u64>) -> String {
    match (number, label) {
        (None, label) => version_name(label).to_owned(),
        (Some(number), "none") => format!("version {number} (no plugin)"),
        (Some(number), label) => format!("version {number} ({label})"),
    }
}

#[derive(Deserialize)]
pub(crate) struct Page<T> {
    pub(crate) items: Vec<T>,
    pub(crate) next: Option<String>,
}

/// Reads a list page by page.
pub(crate) struct Pages {
    first: Endpoint,
    next: Option<Endpoint>,
    coverage: Coverage,
    is_partial: bool,
}

/// What a list does for a caller who may list only some of its names.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Coverage {
    /// It fails.
    Complete,
    /// It has those names.
    Visible,
}

/// Fetches a page of a list. If the caller may not list all of it, the page has the part that it
/// may, and the second value is true.
pub(crate) async fn visible_page(client: &mut Client, list: Endpoint) -> Result<(Value, bool)> {
    let refusal = match client.get(list.clone()).await {
        Err(error) if failure::has_code(&error, "forbidden") => error,
        page => return Ok((page?, false)),
    };

    match client.get(only_visible(list)).await {
        // Older brokers have only complete lists.
        Err(error) if failure::has_code(&error, "unknown_parameter") => Err(refusal),
        page => Ok((page?, true)),
    }
}

fn only_visible(list: Endpoint) -> Endpoint {
    list.query("visible", Some(true))
}

impl Pages {
    pub(crate) fn new(list: Endpoint) -> Self {
        Self::covering(list, Coverage::Complete)
    }

    pub(crate) fn covering(list: Endpoint, coverage: Coverage) -> Self {
        let first = list.query("limit", Some(PAGE_ITEMS));
        let next = Some(first.clone());
        Self {
            first,
            next,
            coverage,
            is_partial: false,
        }
    }

    /// Whether the pages so far may have left out names that the caller may not list.
    pub(crate) fn is_partial(&self) -> bool {
        self.is_partial
    }

    /// Returns the items of the next page, or `None` after the last one.
    pub(crate) async fn next(&mut self, client: &mut Client) -> Result<Option<Vec<Value>>> {
        let Some(endpoint) = self.next.take() else {
            return Ok(None);
        };

        let page = if self.coverage == Coverage::Complete {
            client.get(endpoint).await?
        } else if self.is_partial {
            client.get(only_visible(endpoint)).await?
        } else {
            let (page, is_partial) = visible_page(client, endpoint).await?;
            self.is_partial = is_partial;
            page
        };

        let Page { items, next } = decode(&page)?;
        self.next = next.map(|after| self.first.clone().query("after", Some(after)));
        Ok(Some(items))
    }
}

#[derive(Deserialize)]
pub(crate) struct Named {
    pub(crate) name: String,
}

/// The caller's identity. An operator is neither a user nor the subject of an identity provider.
#[derive(Deserialize)]
pub(crate) struct Me<T> {
    pub(crate) user: Option<T>,
    pub(crate) subject: Option<T>,
}

#[derive(Deserialize)]
pub(crate) struct Queue {
    pub(crate) name: String,
    pub(crate) max_entries: Option<u64>,
    pub(crate) max_bytes: Option<u64>,
    pub(crate) max_leased: Option<u64>,
    pub(crate) max_leased_per_key: Option<u64>,
    #[serde(default)]
    pub(crate) paused: bool,
    pub(crate) push: Option<Push>,
    pub(crate) counters: Option<Counters>,
}

#[derive(Deserialize)]
pub(crate) struct Push {
    #[serde(default)]
    pub(crate) paused: bool,
}

#[derive(Clone, Copy, Default, Deserialize)]
pub(crate) struct Counters {
    pub(crate) ready: u64,
    pub(crate) leased: u64,
    pub(crate) delayed: u64,
    #[serde(default)]
    pub(crate) bytes: u64,
    #[serde(default)]
    pub(crate) rewindable: u64,
    pub(crate) oldest_ready_age_seconds: Option<u64>,
}

/// Lists the visible queues with their counters.
pub(crate) async fn queues(client: &mut Client, prefix: Option<&str>) -> Result<Vec<Queue>> {
    let list = Endpoint::of(["v1", "queues"]).query("usage", Some(true));
    let mut pages = Pages::covering(list.query("prefix", prefix), Coverage::Visible);
    let mut queues = Vec::new();
    while queues.len() < QUEUES_MAX
        && let Some(items) = pages.next(client).await?
    {
        queues.extend(decode::<Vec<Queue>>(&items.into())?);
    }
    Ok(queues)
}

/// The position of a subscription that runs from retained events.
#[derive(Default, Deserialize)]
#[serde(default)]
pub(crate) struct Cursor {
    pub(crate) next: u64,
    pub(crate) last: u64,
    pub(crate) lag: u64,
    pub(crate) obstacle: Option<Obstacle>,
    /// Absent unless timers are pending.
    pub(crate) timers: Option<Timers>,
}

/// The error that stops a cursor or a job.
#[derive(Deserialize)]
pub(crate) struct Obstacle {
    pub(crate) code: Option<String>,
    pub(crate) detail: String,
    pub(crate) plugin: Option<String>,
}

#[derive(Deserialize)]
pub(crate) struct Timers {
    pub(crate) pending: u64,
    pub(crate) next_due_at: Option<String>,
}

#[derive(Deserialize)]
pub(crate) struct Subscription {
    #[serde(default)]
    pub(crate) paused: bool,
}

/// A plugin version with its configuration: one stage of a pipeline.
#[derive(Deserialize)]
pub(crate) struct Binding {
    pub(crate) name: String,
    pub(crate) version: String,
    #[serde(default)]
    pub(crate) config: Value,
    /// The version of each lookup that it pins.
    #[serde(default)]
    pub(crate) lookups: BTreeMap<String, String>,
}

impl Binding {
    /// Formats the plugin and its pins, as in `jq@1.2.0 with customers@7`.
    pub(crate) fn label(&self) -> String {
        let plugin = format!("{}@{}", self.name, self.version);
        let pins = self
            .lookups
            .iter()
            .map(|(name, version)| (name.as_str(), version.as_str()));
        output::with_pins(plugin, pins)
    }
}

#[derive(Deserialize)]
pub(crate) struct Diagnosis {
    pub(crate) findings: Vec<QueueFinding>,
}

#[derive(Deserialize)]
pub(crate) struct QueueFinding {
    pub(crate) code: String,
    pub(crate) severity: String,
    pub(crate) text: String,
    pub(crate) fix: Option<String>,
}

/// The current statistics of objects, by names such as `queue:orders`.
#[derive(Deserialize)]
pub(crate) struct Live<T> {
    pub(crate) at: String,
    pub(crate) objects: BTreeMap<String, Option<T>>,
}

#[derive(Deserialize)]
pub(crate) struct Cluster {
    pub(crate) format_version: u16,
    #[serde(default)]
    pub(crate) on_hold: bool,
    pub(crate) nodes: Vec<Node>,
    pub(crate) groups: Vec<Group>,
}

#[derive(Deserialize)]
pub(crate) struct Node {
    pub(crate) node: u64,
    pub(crate) sickness: Option<String>,
    pub(crate) format_version_min: Option<u16>,
    pub(crate) format_version_max: Option<u16>,
    pub(crate) address: Option<String>,
}

#[derive(Deserialize)]
pub(crate) struct Group {
    pub(crate) id: u32,
    pub(crate) leader: Option<u64>,
    pub(crate) term: u64,
    pub(crate) members: Vec<Member>,
    pub(crate) halted: Option<String>,
}

#[derive(Deserialize)]
pub(crate) struct Member {
    pub(crate) node: u64,
    pub(crate) state: String,
    pub(crate) match_index: Option<u64>,
    pub(crate) reachable: Option<bool>,
}

/// The outcome of each event of a publish or send.
#[derive(Deserialize)]
pub(crate) struct Published {
    pub(crate) messages: Vec<PublishResult>,
}

#[derive(Deserialize)]
pub(crate) struct PublishResult {
    pub(crate) id: Option<String>,
    pub(crate) deliveries: Option<u64>,
    #[serde(default)]
    pub(crate) duplicate: bool,
    pub(crate) error: Option<Problem>,
    #[serde(default)]
    pub(crate) subscriptions: Vec<Decision<String>>,
}

/// The outcome of an event in one subscription. `T` is a destination.
#[derive(Deserialize)]
pub(crate) struct Decision<T> {
    pub(crate) topic: Option<String>,
    pub(crate) name: Option<String>,
    pub(crate) version: Option<u64>,
    pub(crate) outcome: String,
    pub(crate) to: Vec<T>,
    pub(crate) fuel: Option<u64>,
    pub(crate) plugin: Option<String>,
    pub(crate) config_digest: Option<String>,
    /// The lookups that its stages pinned, as `NAME@VERSION`.
    #[serde(default)]
    pub(crate) lookups: Vec<String>,
    pub(crate) reason: Option<String>,
    #[serde(default)]
    pub(crate) log: Vec<LogLine>,
}

/// A measurement of the current plugin version (`from`) and of its replacement (`to`).
#[derive(Default, Deserialize)]
pub(crate) struct Versions {
    pub(crate) from: u64,
    pub(crate) to: u64,
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn unknown_fields_are_ignored_and_a_missing_one_is_named() {
        let named: Named = decode(&json!({"name": "q", "new": 1})).expect("a name");
        assert_eq!(named.name, "q");
        let error = decode::<Named>(&json!({"title": "q"})).map(drop);
        let error = format!("{:#}", error.expect_err("no name"));
        assert_eq!(
            error,
            "unexpected response from the broker: missing field `name`"
        );
    }
}
