//! Topics: where producers publish.

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::document::JsonDocument;
use crate::labels::Labels;
use crate::limit;
use crate::problem::{Problem, out_of_range};
use crate::subscription::PluginBinding;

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
    /// The plugin that checks each event before the topic accepts it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub admission: Option<Admission>,
    /// Client-defined labels. The broker stores them and does not interpret them.
    #[serde(skip_serializing_if = "Labels::is_empty")]
    #[schema(required = false)]
    pub labels: Labels,
}

/// A plugin that validates, enriches or rejects a topic's events before the publisher gets a
/// response.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct Admission {
    /// The plugin; its world is `admission`.
    pub plugin: PluginBinding,
}

/// How many of its events a topic keeps.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Retention {
    /// How long, in milliseconds; `None` is for ever.
    pub ms: Option<u64>,
    /// Most bytes of stored events; 0 keeps none.
    pub bytes: u64,
}

impl Default for Retention {
    /// The configuration of a topic that was created without one.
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
            deduplication_seconds: 300,
            key_required: false,
            max_published_per_second: None,
            schema: None,
            schema_mode: SchemaMode::default(),
            admission: None,
            labels: Labels::default(),
        }
    }
}

impl TopicConfig {
    /// What is wrong with the configuration, apart from the schema itself (the service compiles
    /// that).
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
        let checks = checks.map(|(at, value, range)| (at, value, *range.start(), *range.end()));
        let admission = self.admission.iter();
        let admission = admission.filter_map(|it| it.plugin.problem("/admission/plugin"));
        let schema = self.schema.iter();
        let schema = schema.filter_map(|it| it.depth_problem("/schema"));
        let found = out_of_range(checks).chain(schema).chain(admission);
        found.chain(self.labels.problems()).collect()
    }

    /// How many events are kept.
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
    fn unknown_fields_are_refused() {
        assert!(serde_json::from_value::<TopicConfig>(json!({"retention": 1})).is_err());
    }
}
