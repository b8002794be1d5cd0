//! The configuration of queues.

mod counters;
mod problems;

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::base::labels::Labels;
use crate::base::name::Name;
use crate::config::push::Push;
use crate::limit;
use crate::messaging::kind::QueueKind;
use crate::messaging::transaction::Transactions;

pub use counters::QueueCounters;

/// The configuration of a queue (`docs/reference/api.md`, Queues).
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields, default)]
pub struct QueueConfig {
    /// Length of a lease, in seconds.
    #[schema(minimum = 0, maximum = 43_200)]
    #[serde(deserialize_with = "crate::whole::number")]
    pub visibility_seconds: u32,
    /// How long a message is retained, consumed or not, in seconds; null retains it indefinitely.
    #[schema(minimum = 60, maximum = 3_162_240_000_u64)]
    #[serde(deserialize_with = "crate::whole::optional")]
    pub retention_seconds: Option<u64>,
    /// Delay before each message becomes ready, in seconds.
    #[schema(minimum = 0, maximum = 3_162_240_000_u64)]
    #[serde(deserialize_with = "crate::whole::number")]
    pub delay_seconds: u64,
    /// Default long-poll duration of a receive, in seconds.
    #[schema(minimum = 0, maximum = 30)]
    #[serde(deserialize_with = "crate::whole::number")]
    pub wait_seconds: u32,
    /// Maximum event size, in bytes. Default: the broker's limit.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(minimum = 1, maximum = 1_048_576)]
    #[serde(deserialize_with = "crate::whole::optional")]
    pub max_message_bytes: Option<u64>,
    /// Maximum number of messages. Default: unlimited.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(minimum = 1)]
    #[serde(deserialize_with = "crate::whole::optional")]
    pub max_entries: Option<u64>,
    /// Maximum total size of the events, in bytes. The event that reaches the limit is still
    /// accepted. Default: unlimited.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(minimum = 1)]
    #[serde(deserialize_with = "crate::whole::optional")]
    pub max_bytes: Option<u64>,
    /// What happens to a new event when the queue is full.
    #[serde(skip_serializing_if = "is_refused")]
    pub overflow: Overflow,
    /// Maximum events per second that senders can send, per node; deliveries from topics do not
    /// count. Default: unlimited.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(minimum = 1, maximum = 1_000_000)]
    #[serde(deserialize_with = "crate::whole::optional")]
    pub max_sent_per_second: Option<u32>,
    /// Maximum events per second that consumers can receive, per node. Default: unlimited.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(minimum = 1, maximum = 1_000_000)]
    #[serde(deserialize_with = "crate::whole::optional")]
    pub max_received_per_second: Option<u32>,
    /// Whether deliveries are paused. The queue still accepts messages, and they still expire.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub paused: bool,
    /// Maximum number of messages that are leased at once, over all consumers. Default: 120,000.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(minimum = 1, maximum = 120_000)]
    #[serde(deserialize_with = "crate::whole::optional")]
    pub max_leased: Option<u32>,
    /// In a fair queue, the maximum number of leased messages with the same `partitionkey`.
    /// Messages without a key share one limit. Default: unlimited.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(minimum = 1, maximum = 1_000)]
    #[serde(deserialize_with = "crate::whole::optional")]
    pub max_leased_per_key: Option<u32>,
    /// Deletes the queue after this many seconds without a receive, together with the subscriptions
    /// that deliver only to it. Default: never.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(minimum = 60, maximum = 3_162_240_000_u64)]
    #[serde(deserialize_with = "crate::whole::optional")]
    pub idle_seconds: Option<u64>,
    /// Time to live of an event without an `expirytime`, in seconds, counted from the end of its
    /// delay. Default: as long as the queue retains it.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(minimum = 1, maximum = 3_162_240_000_u64)]
    #[serde(deserialize_with = "crate::whole::optional")]
    pub ttl_seconds: Option<u64>,
    /// The delivery order. Cannot be changed later.
    #[serde(skip_serializing_if = "is_standard")]
    pub kind: QueueKind,
    /// Whether events without a `deduplicationid` are deduplicated by their data.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub content_deduplication: bool,
    /// Whether deduplication, by `deduplicationid` or by data, applies only among events with the
    /// same `partitionkey`.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub deduplication_by_key: bool,
    /// Whether a send ignores query parameters that the broker does not know, for senders that
    /// add their own.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub ignore_unknown_parameters: bool,
    /// Window in which an `Idempotency-Key` is accepted once, in seconds.
    #[schema(minimum = 0, maximum = 604_800)]
    #[serde(deserialize_with = "crate::whole::number")]
    pub deduplication_seconds: u64,
    /// Redelivery delays after the first unacked receive, the second, and so on, in seconds; the
    /// last value applies to all later ones. Empty: no delay. At most 32 values.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    #[schema(max_items = 32)]
    pub retry_seconds: Vec<u64>,
    /// The queue for messages that were received too often or rejected.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub dead_letter: Option<DeadLetter>,
    /// The queues that may use this one as their dead-letter queue, at most 10. Default: any.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(max_items = 10)]
    pub dead_letter_sources: Option<Vec<Name>>,
    /// How long a rewind can restore an acked message, counted from its acceptance, in seconds. At
    /// most the retention; 0 disables rewinds.
    #[schema(minimum = 0, maximum = 3_162_240_000_u64)]
    #[serde(
        deserialize_with = "crate::whole::number",
        skip_serializing_if = "is_zero"
    )]
    pub rewind_seconds: u64,
    /// Whether the broker records how and when each message leaves the queue. Default: true.
    #[serde(skip_serializing_if = "is_set")]
    #[schema(required = false)]
    pub history: bool,
    /// Makes this a transaction queue, in which transactions wait for a commit or rollback.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub transactions: Option<Transactions>,
    /// The endpoint or topic to which the queue pushes its messages.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub push: Option<Box<Push>>,
    /// Spreads the queue over this many data groups. Can be raised, but not lowered. Default: 1.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(minimum = 1, maximum = 32)]
    #[serde(deserialize_with = "crate::whole::optional")]
    pub partitions: Option<u32>,
    /// Lets the controller add partitions to a busy queue, up to this number. Default: none.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(minimum = 1, maximum = 32)]
    #[serde(deserialize_with = "crate::whole::optional")]
    pub max_partitions: Option<u32>,
    /// Client-defined labels. The broker stores them and does not interpret them.
    #[serde(skip_serializing_if = "Labels::is_empty")]
    #[schema(required = false)]
    pub labels: Labels,
}

/// What a full queue does with a new event.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub enum Overflow {
    /// The event is rejected with 429 `queue_full`.
    #[default]
    Refuse,
    /// The oldest events of the queue are deleted to free capacity, including leased ones.
    DropOldest,
    /// A delivery from a topic goes to the dead-letter queue. Sends and redrives are refused.
    DeadLetter,
}

/// When a message becomes a dead letter, and where it goes.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct DeadLetter {
    /// The dead-letter queue.
    pub queue: Name,
    /// A message is moved when its lease ends without an ack after this many receives.
    #[schema(minimum = 1, maximum = 1_000)]
    #[serde(deserialize_with = "crate::whole::number")]
    pub max_receives: u32,
    /// Whether messages whose `expirytime` has passed are moved too.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub expired: bool,
}

#[expect(clippy::trivially_copy_pass_by_ref, reason = "serde calls it so")]
fn is_zero(seconds: &u64) -> bool {
    *seconds == 0
}

#[expect(clippy::trivially_copy_pass_by_ref, reason = "serde calls it so")]
fn is_set(flag: &bool) -> bool {
    *flag
}

#[expect(clippy::trivially_copy_pass_by_ref, reason = "serde calls it so")]
fn is_refused(overflow: &Overflow) -> bool {
    *overflow == Overflow::Refuse
}

#[expect(clippy::trivially_copy_pass_by_ref, reason = "serde calls it so")]
fn is_standard(kind: &QueueKind) -> bool {
    *kind == QueueKind::Standard
}

impl Default for QueueConfig {
    fn default() -> Self {
        Self {
            visibility_seconds: 30,
            retention_seconds: Some(345_600),
            delay_seconds: 0,
            wait_seconds: 0,
            max_message_bytes: None,
            max_entries: None,
            max_bytes: None,
            overflow: Overflow::Refuse,
            max_sent_per_second: None,
            max_received_per_second: None,
            paused: false,
            max_leased: None,
            max_leased_per_key: None,
            idle_seconds: None,
            ttl_seconds: None,
            kind: QueueKind::Standard,
            content_deduplication: false,
            deduplication_by_key: false,
            ignore_unknown_parameters: false,
            deduplication_seconds: 300,
            retry_seconds: Vec::new(),
            dead_letter: None,
            dead_letter_sources: None,
            rewind_seconds: 0,
            history: true,
            transactions: None,
            push: None,
            partitions: None,
            max_partitions: None,
            labels: Labels::default(),
        }
    }
}

impl QueueConfig {
    /// Whether the queue needs background work: pushes, or deletion when idle.
    #[must_use]
    pub fn is_tended(&self) -> bool {
        self.push.is_some() || self.idle_seconds.is_some()
    }

    /// The topic to which its push publishes.
    #[must_use]
    pub fn fed_topic(&self) -> Option<&Name> {
        self.push.as_ref()?.fed_topic()
    }

    /// The first flow control setting that is in use, as a JSON Pointer.
    #[must_use]
    pub fn flow_control(&self) -> Option<&'static str> {
        let settings = [
            ("/paused", self.paused),
            ("/max_leased", self.max_leased.is_some()),
            ("/max_leased_per_key", self.max_leased_per_key.is_some()),
        ];
        let (pointer, _) = settings.into_iter().find(|(_, is_set)| *is_set)?;
        Some(pointer)
    }

    /// The first setting in use that requires [`crate::Feature::Pressure`], in words.
    #[must_use]
    pub fn pressure_setting(&self) -> Option<&'static str> {
        let push = self.push.as_deref();
        let oauth = push.and_then(|push| push.oauth.as_deref());
        if self.overflow == Overflow::DeadLetter {
            Some("`overflow: dead_letter`")
        } else if push.is_some_and(|push| !push.reject_statuses.is_empty()) {
            Some("`reject_statuses` of a push")
        } else if oauth.is_some_and(|oauth| oauth.resource.is_some() || !oauth.form.is_empty()) {
            Some("`resource` or `form` of `oauth`")
        } else {
            None
        }
    }

    /// The most partitions that the queue may have.
    #[must_use]
    pub fn partitions_max(&self) -> u32 {
        self.max_partitions.or(self.partitions).unwrap_or(1)
    }

    /// Largest event of this queue, in bytes.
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

    fn places(config: Value) -> Vec<(String, String)> {
        let config: QueueConfig = serde_json::from_value(config).unwrap();
        let problems = config.problems().into_iter();
        problems
            .map(|problem| (problem.pointer, problem.code))
            .collect()
    }

    #[test]
    fn the_defaults_are_those_of_the_contract() {
        let config: QueueConfig = serde_json::from_str("{}").unwrap();
        assert_eq!(config, QueueConfig::default());
        let expected = json!({
            "visibility_seconds": 30, "retention_seconds": 345_600, "delay_seconds": 0, "wait_seconds": 0,
            "deduplication_seconds": 300
        });
        assert_eq!(serde_json::to_value(&config).unwrap(), expected);
        assert!(config.problems().is_empty());
    }

    #[test]
    fn the_ends_of_every_range_are_inside() {
        let longest = limit::DURATION_SECONDS_MAX;
        let least = json!({
            "visibility_seconds": 0, "retention_seconds": 60, "delay_seconds": 0, "wait_seconds": 0,
            "max_message_bytes": 1, "max_entries": 1, "max_bytes": 1, "ttl_seconds": 1,
            "deduplication_seconds": 0,
            "dead_letter": {"queue": "d", "max_receives": 1}
        });
        let most = json!({
            "visibility_seconds": 43_200, "retention_seconds": longest,
            "delay_seconds": longest - 1, "wait_seconds": 30, "max_message_bytes": 1_048_576,
            "max_entries": u64::MAX,
            "deduplication_seconds": 604_800, "retry_seconds": vec![longest; 32],
            "dead_letter": {"queue": "d", "max_receives": 1_000}
        });
        assert_eq!(places(least), []);
        assert_eq!(places(most), []);
        assert_eq!(places(json!({"retention_seconds": null})), []);
    }

    #[test]
    fn past_the_ends_is_out_of_range() {
        let past = limit::DURATION_SECONDS_MAX + 1;
        for (config, pointer) in [
            (json!({"visibility_seconds": 43_201}), "/visibility_seconds"),
            (json!({"retention_seconds": 59}), "/retention_seconds"),
            (json!({ "retention_seconds": past }), "/retention_seconds"),
            (json!({"delay_seconds": 345_600}), "/delay_seconds"),
            (json!({"wait_seconds": 31}), "/wait_seconds"),
            (json!({"max_message_bytes": 0}), "/max_message_bytes"),
            (
                json!({"max_message_bytes": 1_048_577}),
                "/max_message_bytes",
            ),
            (json!({"max_entries": 0}), "/max_entries"),
            (json!({"max_bytes": 0}), "/max_bytes"),
            (json!({"ttl_seconds": 0}), "/ttl_seconds"),
            (json!({"max_leased": 0}), "/max_leased"),
            (json!({"max_leased": 120_001}), "/max_leased"),
            (
                json!({"kind": "fair", "max_leased_per_key": 1_001}),
                "/max_leased_per_key",
            ),
            (
                json!({"deduplication_seconds": 604_801}),
                "/deduplication_seconds",
            ),
            (
                json!({"dead_letter": {"queue": "d", "max_receives": 0}}),
                "/dead_letter/max_receives",
            ),
            (
                json!({"dead_letter": {"queue": "d", "max_receives": 1_001}}),
                "/dead_letter/max_receives",
            ),
        ] {
            assert_eq!(
                places(config),
                [(pointer.to_owned(), "out_of_range".to_owned())]
            );
        }
    }

    #[test]
    fn settings_that_exclude_each_other_are_named() {
        for (config, pointer) in [
            (json!({"overflow": "drop_oldest"}), "/overflow"),
            (
                json!({"overflow": "dead_letter", "max_entries": 1}),
                "/overflow",
            ),
            (
                json!({"transactions": {}, "ttl_seconds": 5}),
                "/ttl_seconds",
            ),
            (json!({"transactions": {}, "kind": "fifo"}), "/kind"),
            (json!({"max_leased_per_key": 1}), "/max_leased_per_key"),
            (json!({"max_leased": 1, "max_partitions": 2}), "/max_leased"),
            (
                json!({"kind": "fair", "max_leased_per_key": 1, "partitions": 2}),
                "/max_leased_per_key",
            ),
            (
                json!({"paused": true, "push": {"url": "https://example.com/"}}),
                "/paused",
            ),
        ] {
            let expected = (pointer.to_owned(), "conflicting_settings".to_owned());
            assert_eq!(places(config), [expected]);
        }
    }

    #[test]
    fn unknown_fields_and_bad_names_are_refused() {
        for bad in [
            json!({"visibility": 3}),
            json!({"visibility_seconds": -1}),
            json!({"dead_letter": {"queue": ".1", "max_receives": 1}}),
            json!({"dead_letter": {"queue": "d"}}),
            json!({"dead_letter": {"queue": "d", "max_receives": 1, "after": 2}}),
        ] {
            assert!(
                serde_json::from_value::<QueueConfig>(bad.clone()).is_err(),
                "{bad}"
            );
        }
    }
}
