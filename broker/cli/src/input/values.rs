//! The types and parsers of option values that several commands share.

use std::convert::Infallible;
use std::path::Path;
use std::str::FromStr;

use clap::builder::{StringValueParser, TypedValueParser};
use clap::{Args, ValueEnum};
use millrace_trust::text::{self, BOM};
use serde::Serialize;
use serde_json::Value;

use super::json_error;
use crate::client::{Client, Endpoint, shipped};
use crate::{failure, output};

/// JSON that is given inline (`{"a": 1}`), or as the name of a file.
#[derive(Debug, Clone, Serialize)]
#[serde(transparent)]
pub struct JsonArg(pub Value);

impl FromStr for JsonArg {
    type Err = String;

    fn from_str(argument: &str) -> Result<Self, String> {
        let inline = argument.trim_start_matches(BOM).trim_start();
        let (name, json) = if inline.starts_with(['{', '[']) {
            ("this", inline.to_owned())
        } else {
            (argument, text::read(Path::new(argument))?)
        };
        let value = serde_json::from_str(&json);
        let value = value.map_err(|error| {
            format!("{name} is not JSON: {}", json_error::explain(&json, &error))
        })?;
        if let Some(number) = output::inexact_number(&json) {
            failure::note(&format!(
                "configuration stores numbers in 64 bits, so {number} is rounded; use a string to \
                 keep all digits"
            ));
        }
        Ok(Self(value))
    }
}

/// Expands a plain date to midnight UTC, and leaves any other text unchanged.
pub(crate) fn full_time(text: &str) -> String {
    let is_date = text.len() == 10 && text.parse::<jiff::civil::Date>().is_ok();
    format!("{text}{}", if is_date { "T00:00:00Z" } else { "" })
}

/// Returns the value parser of [`full_time`]. The broker checks the rest.
pub(crate) fn time() -> impl TypedValueParser<Value = String> {
    StringValueParser::new().map(|text| full_time(&text))
}

/// A number of seconds, or `unlimited`, which is `null` in the API.
#[derive(Debug, Clone, Copy, Serialize)]
#[serde(transparent)]
pub(crate) struct SecondsOrUnlimited(Option<u64>);

impl FromStr for SecondsOrUnlimited {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        if text == "unlimited" {
            return Ok(Self(None));
        }
        text.parse()
            .map(|seconds| Self(Some(seconds)))
            .map_err(|_| "expected a number of seconds or `unlimited`".to_owned())
    }
}

/// A position in a topic: a sequence (`8000`), a time (`2026-01-31T08:00:00Z`) or an age (`2h`).
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
#[serde(rename_all = "lowercase")]
pub(crate) enum Start {
    Sequence(u64),
    Time(String),
}

impl FromStr for Start {
    type Err = Infallible;

    fn from_str(text: &str) -> Result<Self, Infallible> {
        Ok(match text.parse() {
            Ok(sequence) => Self::Sequence(sequence),
            Err(_) => Self::Time(time_ago(text).unwrap_or_else(|| full_time(text))),
        })
    }
}

/// Converts an age such as `90s`, `15m`, `2h` or `3d` to a time.
fn time_ago(text: &str) -> Option<String> {
    let units = [("s", 1), ("m", 60), ("h", 3_600), ("d", 86_400)];
    let age_ms = units.into_iter().find_map(|(unit, seconds)| {
        let count: u32 = text.strip_suffix(unit)?.parse().ok()?;
        Some(i64::from(count) * seconds * 1_000)
    })?;
    let then = (jiff::Timestamp::now().as_millisecond() - age_ms).max(0);
    Some(jiff::Timestamp::from_millisecond(then).ok()?.to_string())
}

/// How a repair treats an event that another admission has stored.
#[derive(Clone, Copy, Debug, Serialize, ValueEnum)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Admission {
    /// Route what that admission makes of the stored event; pseudonyms are made twice
    Rerun,
    /// Route the stored event; redactions that were added since are skipped
    Skip,
}

/// A plugin's version, written `NAME@VERSION`.
#[derive(Debug, Clone)]
pub(crate) struct PluginVersion {
    pub(crate) name: String,
    pub(crate) version: String,
}

impl PluginVersion {
    pub(crate) fn endpoint(&self) -> Endpoint {
        Endpoint::of(["v1", "plugins", &self.name, "versions", &self.version])
    }

    pub(crate) fn exact(text: &str) -> Result<Self, String> {
        match text.split_once('@') {
            Some((name, version)) if !name.is_empty() && !version.is_empty() => Ok(Self {
                name: name.to_owned(),
                version: version.to_owned(),
            }),
            _ => Err("expected NAME@VERSION, such as order-router@1.2.0".to_owned()),
        }
    }
}

/// A [`PluginVersion`], or only the name of a shipped plugin.
#[derive(Debug, Clone)]
pub(crate) struct PluginChoice {
    pub(crate) name: String,
    pub(crate) version: Option<String>,
}

impl PluginChoice {
    /// Returns the explicit version, or the default one. With `has_lookups`, jq is at least 1.2.0.
    pub(crate) async fn resolve(&self, client: &mut Client, has_lookups: bool) -> PluginVersion {
        let name = self.name.clone();
        if let Some(version) = self.version.clone() {
            return PluginVersion { name, version };
        }
        let version = shipped::version_for_stage(client, &name, has_lookups).await;
        shipped::note_choice(&name, &version);
        PluginVersion { name, version }
    }
}

impl FromStr for PluginChoice {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let (name, version) = match PluginVersion::exact(text) {
            Ok(PluginVersion { name, version }) => (name, Some(version)),
            Err(_) if !shipped::versions(text).is_empty() => (text.to_owned(), None),
            Err(why) => return Err(why + ", or the name of a shipped plugin"),
        };
        Ok(Self { name, version })
    }
}

/// The argument of a command that acts on one subscription.
#[derive(Debug, Args)]
pub(crate) struct Target {
    /// Subscription, such as orders/route
    #[arg(value_name = "TOPIC/SUBSCRIPTION")]
    pub(crate) on: Subscription,
}

/// The argument of a command that acts on a subscription or on a topic's admission.
#[derive(Debug, Args)]
pub(crate) struct PluginTarget {
    /// Subscription, such as orders/route, or a topic's admission plugin: orders/@admission
    #[arg(value_name = "TOPIC/SUBSCRIPTION", value_parser = Subscription::or_admission)]
    pub(crate) on: Subscription,
}

/// Stands for a topic's admission in place of a subscription. No name contains `@`.
const ADMISSION: &str = "@admission";

/// A subscription, written `TOPIC/SUBSCRIPTION`.
#[derive(Debug, Clone)]
pub(crate) struct Subscription {
    pub(crate) topic: String,
    pub(crate) name: String,
}

impl Subscription {
    pub(crate) fn new(topic: String, name: String) -> Self {
        Self { topic, name }
    }

    /// Creates the reference to a topic's admission.
    pub(crate) fn admission(topic: String) -> Self {
        Self::new(topic, ADMISSION.to_owned())
    }

    /// Parses a subscription, or `TOPIC/@admission`.
    pub(crate) fn or_admission(text: &str) -> Result<Self, String> {
        match text.split_once('/') {
            Some((topic, ADMISSION)) if !topic.is_empty() => Ok(Self::admission(topic.to_owned())),
            _ => text
                .parse()
                .map_err(|why| format!("{why}, or TOPIC/{ADMISSION}")),
        }
    }

    pub(crate) fn is_admission(&self) -> bool {
        self.name == ADMISSION
    }

    pub(crate) fn path(&self) -> Endpoint {
        if self.is_admission() {
            return Endpoint::of(["v1", "topics", &self.topic, "admission"]);
        }
        Endpoint::of(["v1", "topics", &self.topic, "subscriptions", &self.name])
    }

    /// Returns an endpoint below the subscription, such as `parked`.
    pub(crate) fn endpoint(&self, segment: &str) -> Endpoint {
        self.path().then(segment)
    }
}

impl std::fmt::Display for Subscription {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{}/{}", self.topic, self.name)
    }
}

impl FromStr for Subscription {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        match text.split_once('/') {
            Some((_, ADMISSION)) => {
                Err("this command requires a subscription, not an admission plugin".to_owned())
            }
            Some((topic, name)) if !topic.is_empty() && !name.is_empty() => {
                Ok(Self::new(topic.to_owned(), name.to_owned()))
            }
            _ => Err("expected TOPIC/SUBSCRIPTION, such as orders/route".to_owned()),
        }
    }
}

/// Parses the name of a topic. Rejects `TOPIC/SUBSCRIPTION`, which other commands take.
pub(crate) fn topic(text: &str) -> Result<String, String> {
    match text.split_once('/') {
        Some((topic, name)) => Err(format!(
            "pass the topic and name as separate arguments: {topic} {name}"
        )),
        None => Ok(text.to_owned()),
    }
}

/// A pair, written `NAME=VALUE`.
#[derive(Debug, Clone)]
pub(crate) struct Pair {
    pub(crate) name: String,
    pub(crate) value: String,
}

/// Converts `--label` options to the field `labels`. Returns `None` if there are none.
pub(crate) fn labels(given: &[Pair]) -> Option<Value> {
    let labels = given
        .iter()
        .map(|pair| (pair.name.clone(), pair.value.clone().into()));
    (!given.is_empty()).then(|| Value::Object(labels.collect()))
}

impl FromStr for Pair {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        match text.split_once('=') {
            Some((name, value)) if !name.is_empty() => Ok(Self {
                name: name.to_owned(),
                value: value.to_owned(),
            }),
            _ => Err("expected NAME=VALUE".to_owned()),
        }
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn an_event_is_named_by_its_sequence_or_its_time() {
        let body = |text: &str| json!(text.parse::<Start>().expect("any text"));
        assert_eq!(body("8000"), json!({"sequence": 8000}));
        let time = "2026-01-31T08:00:00Z";
        assert_eq!(body(time), json!({ "time": time }));
    }
}
