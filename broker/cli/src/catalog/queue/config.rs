//! The options that configure a queue.

use clap::{Args, ValueEnum};
use serde::Serialize;
use serde_json::Value;

use super::push;
use crate::failure::Usage;
use crate::input::values::{Pair, SecondsOrUnlimited, labels};
use crate::resource::{ArgHelp, Fields, Kind, Resource};

const IN_USE_ADVICE: &str = "\
`millrace subscription delete TOPIC NAME` deletes a subscription that delivers to the queue;
  `millrace link delete NAME` deletes a link that uses it;
  `millrace schedule delete NAME` deletes a schedule that sends to it;
  `millrace queue update NAME --unset dead_letter` stops another queue from dead-lettering to it.";

#[derive(Debug, Clone, Copy, ValueEnum, Serialize)]
#[serde(rename_all = "snake_case")]
enum Overflow {
    /// Reject the event with an error to the sender
    Refuse,
    /// Delete the oldest events to free space
    #[value(alias = "drop_oldest")]
    DropOldest,
    /// Pass deliveries from topics to the dead-letter queue, and reject sends
    #[value(alias = "dead_letter")]
    DeadLetter,
}

#[derive(Debug, Args, Serialize)]
pub(crate) struct QueueConfig {
    /// Lease duration of a received event (visibility timeout), 0 to 43200 s [default: 30]
    #[arg(long, value_name = "S")]
    visibility_seconds: Option<u64>,
    /// Retention period, at least 60 s, or `unlimited` [default: 345600, four days]
    #[arg(long, value_name = "S")]
    #[serde(skip)]
    retention_seconds: Option<SecondsOrUnlimited>,
    /// Delay before a new event can be received, in seconds [default: 0]
    #[arg(long, value_name = "S")]
    delay_seconds: Option<u64>,
    /// Time that a receive waits for an event (long polling), 0 to 30 s [default: 0]
    #[arg(long, value_name = "S")]
    wait_seconds: Option<u64>,
    /// Maximum event size, in bytes
    #[arg(long, value_name = "N")]
    max_message_bytes: Option<u64>,
    /// Spread the queue over this many data groups, up to 32; cannot be lowered
    #[arg(long, value_name = "N")]
    partitions: Option<u32>,
    /// Let the controller add partitions to a busy queue, up to this number
    #[arg(long, value_name = "N")]
    max_partitions: Option<u32>,
    /// Maximum number of events in the queue
    #[arg(long, value_name = "N")]
    max_entries: Option<u64>,
    /// Maximum total size of the events in the queue, in bytes
    #[arg(long, value_name = "N")]
    max_bytes: Option<u64>,
    /// Behavior when the queue is full [default: refuse]
    #[arg(long, value_enum, value_name = "POLICY")]
    overflow: Option<Overflow>,
    /// Maximum events sent to the queue per second, per node
    #[arg(long, value_name = "N")]
    max_sent_per_second: Option<u32>,
    /// Maximum events received per second, per node
    #[arg(long, value_name = "N")]
    max_received_per_second: Option<u32>,
    /// Maximum events leased at once, over all consumers
    #[arg(long, value_name = "N")]
    max_leased: Option<u32>,
    /// In a fair queue, the maximum events with the same `partitionkey` leased at once
    #[arg(long, value_name = "N")]
    max_leased_per_key: Option<u32>,
    /// Deliver no events to consumers, as after `queue pause`
    #[arg(long, value_name = "BOOL", num_args = 0..=1, default_missing_value = "true")]
    paused: Option<bool>,
    /// Delete the queue after this long without a receive, at least 60 s
    #[arg(long, value_name = "S")]
    idle_seconds: Option<u64>,
    /// Time to live of events without an `expirytime`, in seconds
    #[arg(long, value_name = "S")]
    ttl_seconds: Option<u64>,
    /// Treat events with identical data as duplicates
    #[arg(long, value_name = "BOOL", num_args = 0..=1, default_missing_value = "true")]
    content_deduplication: Option<bool>,
    /// Deduplicate only among events with the same `partitionkey`
    #[arg(long, value_name = "BOOL", num_args = 0..=1, default_missing_value = "true")]
    deduplication_by_key: Option<bool>,
    /// Accept events from senders that add their own query parameters to the URL
    #[arg(long, value_name = "BOOL", num_args = 0..=1, default_missing_value = "true")]
    ignore_unknown_parameters: Option<bool>,
    /// Deduplication window for idempotency keys, in seconds [default: 300]
    #[arg(long, value_name = "S")]
    deduplication_seconds: Option<u64>,
    /// Retry delays after the first, second, … unacknowledged receive, such as 0,10,60
    #[arg(long, value_name = "S,…", value_delimiter = ',')]
    retry_seconds: Option<Vec<u64>>,
    /// Dead-letter queue (DLQ) for events that are rejected or received too often
    #[arg(long, value_name = "QUEUE")]
    #[serde(skip)]
    dead_letter_queue: Option<String>,
    /// Number of receives before an event is dead-lettered, 1 to 1000
    #[arg(long, value_name = "N")]
    #[serde(skip)]
    max_receives: Option<u32>,
    /// Also dead-letter expired events (`expirytime`, --ttl-seconds)
    #[arg(long, value_name = "BOOL", num_args = 0..=1, default_missing_value = "true")]
    #[serde(skip)]
    dead_letter_expired: Option<bool>,
    /// Queues that may use this one as their dead-letter queue [default: all]
    #[arg(long, value_name = "QUEUE,…", value_delimiter = ',')]
    dead_letter_sources: Option<Vec<String>>,
    /// Time to retain acknowledged events for `resend --kept`, in seconds [default: 0]
    #[arg(long, value_name = "S")]
    rewind_seconds: Option<u64>,
    /// Record how and when each event leaves the queue [default: true]
    #[arg(long, value_name = "BOOL", num_args = 0..=1, default_missing_value = "true")]
    history: Option<bool>,
    /// Enable transactions; the producer is queried about any that stay open for this many seconds
    #[arg(long, value_name = "S")]
    #[serde(skip)]
    transactions: Option<u32>,
    /// Label, such as team=billing; repeatable. Labels do not affect behavior
    #[arg(long, value_name = "KEY=TEXT")]
    #[serde(skip)]
    label: Vec<Pair>,
    #[command(flatten)]
    #[serde(skip)]
    push: push::PushConfig,
}

impl Resource for QueueConfig {
    const KIND: Kind = Kind {
        fields: &[
            "visibility_seconds",
            "retention_seconds",
            "delay_seconds",
            "wait_seconds",
            "max_message_bytes",
            "partitions",
            "max_partitions",
            "max_entries",
            "max_bytes",
            "overflow",
            "max_sent_per_second",
            "max_received_per_second",
            "max_leased",
            "max_leased_per_key",
            "paused",
            "idle_seconds",
            "ttl_seconds",
            "kind",
            "content_deduplication",
            "deduplication_by_key",
            "deduplication_seconds",
            "ignore_unknown_parameters",
            "retry_seconds",
            "dead_letter",
            "dead_letter_sources",
            "rewind_seconds",
            "history",
            "transactions",
            "push",
            "labels",
        ],
        columns: &[
            "name",
            "counters/ready",
            "counters/leased",
            "counters/delayed",
            "counters/oldest_ready_age_seconds",
            "dead_letter/queue",
            "paused",
        ],
        empty: Some("there are no queues; create one with `millrace queue create NAME`"),
        unset: Some(ArgHelp::new(
            "FIELD",
            "Reset a setting to its default, such as dead_letter or push",
        )),
        help: &[("delete", "Delete a queue and its events")],
        delete_flag: Some(ArgHelp::new(
            "if-empty",
            "Delete the queue only if it is empty",
        )),
        delete_advice: Some(("in_use", IN_USE_ADVICE)),
        ..Kind::new("queue", "queues")
    };

    fn fields(&self, current: &Value) -> Result<Fields, Usage> {
        let dead_letter = self.dead_letter(&current["dead_letter"])?;
        Ok(Fields::non_null(self)
            .with("retention_seconds", self.retention_seconds)
            .with("dead_letter", dead_letter)
            .with("transactions", self.transactions(&current["transactions"]))
            .with("labels", labels(&self.label))
            .with("push", self.push.setting(&current["push"])?))
    }
}

impl QueueConfig {
    /// Builds the setting `transactions`, and keeps its other parts from `current`.
    fn transactions(&self, current: &Value) -> Option<Value> {
        let mut setting = current.as_object().cloned().unwrap_or_default();
        setting.insert("first_query_seconds".to_owned(), self.transactions?.into());
        Some(Value::Object(setting))
    }

    /// Builds the setting `dead_letter`. Parts that are not given are kept from `current`.
    fn dead_letter(&self, current: &Value) -> Result<Option<Value>, Usage> {
        let is_given = self.dead_letter_queue.is_some()
            || self.max_receives.is_some()
            || self.dead_letter_expired.is_some();
        if !is_given {
            return Ok(None);
        }
        let queue = self.dead_letter_queue.as_deref();
        let queue = queue.or_else(|| current["queue"].as_str());
        let max_receives = self.max_receives.map(u64::from);
        let max_receives = max_receives.or_else(|| current["max_receives"].as_u64());
        match (queue, max_receives) {
            (Some(queue), Some(max_receives)) => {
                let Fields(setting) = Fields::from_stored(current)
                    .with("queue", Some(queue))
                    .with("max_receives", Some(max_receives))
                    .with("expired", self.dead_letter_expired);
                Ok(Some(Value::Object(setting)))
            }
            (None, _) => Err(Usage::new(
                "--dead-letter-queue QUEUE is required: the queue has no dead-letter queue",
            )),
            (_, None) => Err(Usage::new(
                "--dead-letter-queue requires --max-receives N, such as --max-receives 5",
            )),
        }
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::testing::parse;

    /// Returns the setting for dead letters after an update of a queue with this one.
    fn dead_letter(line: &[&str], current: &Value) -> Result<Value, Usage> {
        let fields = parse::<QueueConfig>(line).fields(&json!({ "dead_letter": current }))?;
        Ok(fields.0["dead_letter"].clone())
    }

    #[test]
    fn half_a_setting_for_dead_letters_keeps_the_other_half() {
        let current = json!({"queue": "d", "max_receives": 3});
        assert_eq!(
            dead_letter(&["--max-receives", "5"], &current),
            Ok(json!({"queue": "d", "max_receives": 5}))
        );
        assert_eq!(
            dead_letter(&["--dead-letter-queue", "e"], &current),
            Ok(json!({"queue": "e", "max_receives": 3}))
        );
        for (line, missing) in [
            (["--max-receives", "5"], "--dead-letter-queue QUEUE is"),
            (["--dead-letter-queue", "e"], "requires --max-receives"),
        ] {
            let error = dead_letter(&line, &Value::Null).expect_err("the other half is missing");
            assert!(error.to_string().contains(missing), "{error}");
        }
    }
}
