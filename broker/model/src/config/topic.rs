//! The configuration of topics.

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::base::labels::Labels;
use crate::config::admission::{Admission, AdmissionFields};
use crate::config::pipeline::{Fields, PluginBinding};
use crate::config::routing::Routing;
use crate::config::subscription::Canary;
use crate::config::webhook::IncomingWebhook;
use crate::document::JsonDocument;
use crate::limit;
use crate::problem::{Problem, out_of_range};

/// The JSON Pointer of [`TopicConfig::admission_canary`].
const CANARY: &str = "/admission_canary";

/// The configuration of a topic (`docs/reference/api.md`, Topics).
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields, default)]
pub struct TopicConfig {
    /// How long the topic retains events, in seconds; null retains them until `retention_bytes` is
    /// exceeded.
    #[schema(minimum = 60, maximum = 3_162_240_000_u64)]
    #[serde(deserialize_with = "crate::whole::optional")]
    pub retention_seconds: Option<u64>,
    /// Maximum bytes of retained events; the oldest are dropped first. 0 disables retention.
    #[schema(minimum = 0, maximum = 1_125_899_906_842_624_u64)]
    #[serde(deserialize_with = "crate::whole::number")]
    pub retention_bytes: u64,
    /// Maximum event size, in bytes. Default: the broker's limit.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(minimum = 1, maximum = 1_048_576)]
    #[serde(deserialize_with = "crate::whole::optional")]
    pub max_message_bytes: Option<u64>,
    /// Whether events without a `deduplicationid` are deduplicated by their data.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub content_deduplication: bool,
    /// Whether deduplication, by `deduplicationid` or by data, applies only among events with the
    /// same `partitionkey`.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub deduplication_by_key: bool,
    /// Whether a publish ignores query parameters that the broker does not know, for senders that
    /// add their own.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub ignore_unknown_parameters: bool,
    /// Deduplication window for `Idempotency-Key` and for duplicate events, in seconds.
    #[schema(minimum = 1, maximum = 604_800)]
    #[serde(deserialize_with = "crate::whole::number")]
    pub deduplication_seconds: u64,
    /// Whether events without a `partitionkey` are rejected. Intended for topics with ordered
    /// queues.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub key_required: bool,
    /// Maximum events per second that the topic accepts, per node. Default: unlimited.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(minimum = 1, maximum = 1_000_000)]
    #[serde(deserialize_with = "crate::whole::optional")]
    pub max_published_per_second: Option<u32>,
    /// JSON Schema that the data of every event must satisfy, of the draft that its `$schema` names
    /// (2020-12 when it names none).
    #[serde(skip_serializing_if = "Option::is_none")]
    pub schema: Option<JsonDocument>,
    /// What happens when the data violates the schema.
    pub schema_mode: SchemaMode,
    /// The plugins that check or change each event before the topic accepts it.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<AdmissionFields>)]
    pub admission: Option<Admission>,
    /// Other admission plugins, or none, that handle a share of the events instead.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub admission_canary: Option<Canary>,
    /// Opens `POST /v1/topics/{topic}/webhook` to a sender that signs its requests.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub webhook: Option<Box<IncomingWebhook>>,
    /// Client-defined labels. The broker stores them and does not interpret them.
    #[serde(skip_serializing_if = "Labels::is_empty")]
    #[schema(required = false)]
    pub labels: Labels,
}

/// The retention limits of a topic.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Retention {
    /// Maximum age, in milliseconds; `None` is unlimited.
    pub ms: Option<u64>,
    /// Most bytes of stored events; 0 keeps none.
    pub bytes: u64,
}

impl Default for Retention {
    /// The retention of a topic with the default configuration.
    fn default() -> Self {
        TopicConfig::default().retention()
    }
}

/// What happens when an event violates its topic's schema.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub enum SchemaMode {
    /// The event is rejected with 422 `schema_violation`.
    #[default]
    Reject,
    /// The event is accepted, and the violation is counted and logged.
    Warn,
}

impl Default for TopicConfig {
    fn default() -> Self {
        Self {
            retention_seconds: Some(86_400),
            retention_bytes: 1 << 30,
            max_message_bytes: None,
            content_deduplication: false,
            deduplication_by_key: false,
            ignore_unknown_parameters: false,
            deduplication_seconds: 300,
            key_required: false,
            max_published_per_second: None,
            schema: None,
            schema_mode: SchemaMode::default(),
            admission: None,
            admission_canary: None,
            webhook: None,
            labels: Labels::default(),
        }
    }
}

impl TopicConfig {
    /// Validates the configuration, except for the schema itself, which the service compiles.
    #[must_use]
    pub fn problems(&self) -> Vec<Problem> {
        let longest = limit::DURATION_SECONDS_MAX;
        let checks = [
            (
                "/retention_seconds",
                self.retention_seconds.unwrap_or(longest),
                limit::RETENTION_SECONDS_MIN..=longest,
            ),
            (
                "/retention_bytes",
                self.retention_bytes,
                0..=limit::TOPIC_RETENTION_BYTES_MAX,
            ),
            (
                "/max_message_bytes",
                self.max_message_bytes.unwrap_or(1),
                1..=limit::EVENT_BYTES_MAX as u64,
            ),
            (
                "/deduplication_seconds",
                self.deduplication_seconds,
                1..=limit::DEDUPLICATION_SECONDS_MAX,
            ),
            (
                "/max_published_per_second",
                u64::from(self.max_published_per_second.unwrap_or(1)),
                1..=u64::from(limit::EVENTS_PER_SECOND_MAX),
            ),
        ];
        let checks =
            checks.map(|(pointer, value, range)| (pointer, value, *range.start(), *range.end()));
        let mut problems: Vec<_> = out_of_range(checks).collect();

        if let Some(schema) = &self.schema {
            problems.extend(schema.depth_problem("/schema"));
        }

        for (pointer, plugin) in self.located_plugins() {
            problems.extend(plugin.problem(&pointer));
        }
        problems.extend(self.admission.iter().filter_map(Admission::problem));
        problems.extend(self.canary_problems());

        if let Some(webhook) = &self.webhook {
            problems.extend(webhook.problems());
        }
        problems.extend(self.labels.problems());
        problems
    }

    fn canary_problems(&self) -> Vec<Problem> {
        let Some(canary) = &self.admission_canary else {
            return Vec::new();
        };

        let mut problems = Vec::new();
        if canary.migrates {
            let detail = "an admission plugin has no state to migrate";
            let code = "conflicting_settings";
            problems.push(Problem::new("/canary/migrates", code, detail));
        }
        if canary.to.is_some() {
            let detail = "an admission plugin has no destinations";
            problems.push(Problem::new("/canary/to", "conflicting_settings", detail));
        }
        if canary.filter.is_some() {
            let detail = "an admission has no filter: refuse events in a stage";
            problems.push(Problem::new(
                "/canary/filter",
                "conflicting_settings",
                detail,
            ));
        }

        problems.extend(canary.problems());
        if self.all_plugins().next().is_none() {
            let detail = "neither the topic nor its canary has an admission plugin";
            problems.push(Problem::new("/canary", "invalid_value", detail));
        }

        // A topic has its canary in another field than a subscription.
        for problem in &mut problems {
            problem.pointer = problem.pointer.replacen("/canary", CANARY, 1);
        }
        problems
    }

    /// The content of the admission in force.
    #[must_use]
    pub fn routing(&self) -> Routing {
        Routing {
            stages: self.stages().into(),
            ..Routing::default()
        }
    }

    /// Whether events pass through an admission plugin, or through one on trial.
    #[must_use]
    pub fn has_admission(&self) -> bool {
        self.admission.is_some() || self.admission_canary.is_some()
    }

    /// The current version of the admission.
    #[must_use]
    pub fn stages(&self) -> &[PluginBinding] {
        let admission = self.admission.as_ref();
        admission.map_or(&[], Admission::stages)
    }

    /// The admission plugins, and those on trial.
    pub fn all_plugins(&self) -> impl Iterator<Item = &PluginBinding> {
        let canary = self.admission_canary.iter().flat_map(Canary::stages);
        self.stages().iter().chain(canary)
    }

    /// As [`Self::all_plugins`], each with its JSON Pointer.
    pub fn located_plugins(&self) -> impl Iterator<Item = (String, &PluginBinding)> {
        self.admission_versions().into_iter().flatten()
    }

    /// The stages of the current admission and of the one on trial, with their JSON Pointers.
    #[must_use]
    pub fn admission_versions(&self) -> [Vec<(String, &PluginBinding)>; 2] {
        let in_force = self.admission.iter().flat_map(Admission::located);
        let canary = self.admission_canary.iter().map(|canary| Fields {
            parent: CANARY,
            ..canary.fields()
        });
        [
            in_force.collect(),
            canary.flat_map(Fields::located).collect(),
        ]
    }

    /// The retention limits.
    #[must_use]
    pub fn retention(&self) -> Retention {
        Retention {
            ms: self.retention_seconds.map(|seconds| seconds * 1_000),
            bytes: self.retention_bytes,
        }
    }

    /// Largest event of this topic, in bytes.
    #[must_use]
    pub fn event_bytes_max(&self) -> usize {
        let limit = limit::EVENT_BYTES_MAX as u64;
        usize::try_from(self.max_message_bytes.unwrap_or(limit).min(limit))
            .unwrap_or(limit::EVENT_BYTES_MAX)
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use serde_json::{Value, json};

    use super::*;

    fn read(config: Value) -> TopicConfig {
        serde_json::from_value(config).unwrap()
    }

    #[test]
    fn a_topic_needs_no_configuration() {
        let config = read(json!({}));
        assert_eq!(config, TopicConfig::default());
        assert!(config.problems().is_empty());
        assert_eq!(config.event_bytes_max(), limit::EVENT_BYTES_MAX);
    }

    #[test]
    fn the_size_of_events_is_limited_downwards_only() {
        assert_eq!(read(json!({"max_message_bytes": 1})).event_bytes_max(), 1);
        for wrong in [0, limit::EVENT_BYTES_MAX + 1] {
            let config = read(json!({ "max_message_bytes": wrong }));
            let problems = config.problems();
            assert_eq!(
                (&*problems[0].pointer, &*problems[0].code),
                ("/max_message_bytes", "out_of_range")
            );
            assert!(config.event_bytes_max() <= limit::EVENT_BYTES_MAX);
        }
    }

    #[test]
    fn a_topic_keeps_events_for_a_minute_at_least_or_none() {
        let none = read(json!({"retention_bytes": 0, "retention_seconds": null}));
        assert!(none.problems().is_empty());
        assert_eq!(none.retention(), Retention { ms: None, bytes: 0 });
        let wrong = read(json!({"retention_bytes": 1_u64 << 51, "retention_seconds": 59}));
        let problems = wrong.problems().into_iter();
        let pointers: Vec<_> = problems.map(|problem| problem.pointer).collect();
        assert_eq!(pointers, ["/retention_seconds", "/retention_bytes"]);
    }

    #[test]
    fn an_admission_canary_has_plugins_and_no_state() {
        let plugin = json!({"name": "gate", "version": "1"});
        let pointers = |canary: Value| {
            let problems = read(json!({ "admission_canary": canary })).problems();
            Vec::from_iter(problems.into_iter().map(|problem| problem.pointer))
        };
        assert!(pointers(json!({"plugin": plugin, "share_percent": 5})).is_empty());
        let two = json!({"plugins": [plugin, plugin], "share_percent": 5});
        assert!(pointers(two).is_empty());
        let nine = json!({"plugins": vec![&plugin; 9], "share_percent": 5});
        assert_eq!(pointers(nine), ["/admission_canary/plugins"]);
        let migrates = json!({"plugin": plugin, "share_percent": 0, "migrates": true});
        assert_eq!(pointers(migrates), ["/admission_canary/migrates"]);
        let none = json!({"plugins": [], "share_percent": 5});
        assert_eq!(pointers(none), ["/admission_canary"]);
    }

    #[test]
    fn unknown_fields_are_refused() {
        assert!(serde_json::from_value::<TopicConfig>(json!({"retention": 1})).is_err());
    }
}
