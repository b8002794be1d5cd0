//! `millrace queue …`

mod dead_letters;
mod diagnosis;
mod kind;
pub(crate) mod push;
mod redrive;
mod transaction;

use anyhow::Result;
use clap::{Args, Subcommand, ValueEnum};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use crate::choice::{Pair, SecondsOrUnlimited, labels};
use crate::client::{Client, Endpoint};
use crate::failure::{Usage, advised};
use crate::output::{self, Output, Verbatim};
use crate::resource::{Collection, Fields, Kind, ListArgs, Resource, Verbs};
use crate::resource_policy::ResourcePolicyVerb;
use crate::response::{Counters, Queue, decode};
use crate::search::SearchArgs;
use kind::QueueKind;

#[derive(Debug, Subcommand)]
pub(crate) enum QueueVerb {
    /// Create a queue
    Create {
        /// Name of the queue
        name: String,
        /// Delivery order [default: standard]
        #[arg(long, value_enum)]
        kind: Option<QueueKind>,
        #[command(flatten)]
        config: QueueConfig,
    },
    /// List queues with their event counts
    List(ListArgs),
    /// Show a queue's configuration and event counts
    Show {
        /// Name of the queue
        name: String,
    },
    /// Diagnose why a queue is growing or stalled
    Diagnose {
        /// Name of the queue
        name: String,
    },
    /// Delete all events in a queue, or a single event
    Purge {
        /// Name of the queue
        name: String,
        /// Delete only the event with this sequence number, for example to cancel a delayed event
        #[arg(long, value_name = "N")]
        sequence: Option<u64>,
    },
    /// List a queue's events without receiving them
    Peek(PeekArgs),
    /// Search a queue's events by time and filter
    Search(SearchArgs),
    /// Show the recent attempts of a push queue
    Attempts {
        /// Name of the queue
        name: String,
    },
    /// Count dead letters by source and reason, and redrive or delete a selection
    ///
    /// Without --redrive or --delete, nothing is changed.
    DeadLetters(dead_letters::DeadLetterArgs),
    /// Restore acknowledged events; requires `rewind_seconds` on the queue
    Rewind {
        /// Name of the queue
        name: String,
        /// Restore events accepted at or after this time (RFC 3339), such as 2030-01-31T08:00:00Z
        #[arg(long, value_name = "TIME", value_parser = crate::choice::time(), required_unless_present = "sequence")]
        to: Option<String>,
        /// Restore events from this sequence number on
        #[arg(long, value_name = "N", conflicts_with = "to")]
        sequence: Option<u64>,
    },
    /// Begin a transaction: hold an event until it is committed
    Prepare(transaction::PrepareArgs),
    /// Commit a transaction and deliver its events
    Commit(transaction::EndArgs),
    /// Roll back a transaction and discard its events
    Rollback(transaction::EndArgs),
    /// Move dead letters back to their source queues
    Redrive(redrive::RedriveArgs),
    /// Manage a queue's resource policy, which applies in addition to user policies
    #[command(subcommand)]
    Policy(ResourcePolicyVerb),
}

#[derive(Debug, Clone, Copy, ValueEnum, Serialize)]
#[serde(rename_all = "snake_case")]
enum Overflow {
    /// Reject the event with an error to the sender
    Refuse,
    /// Delete the oldest events to free space
    DropOldest,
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
    /// Time to retain acknowledged events for `queue rewind`, in seconds [default: 0]
    #[arg(long, value_name = "S")]
    rewind_seconds: Option<u64>,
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
            "idle_seconds",
            "ttl_seconds",
            "kind",
            "content_deduplication",
            "deduplication_by_key",
            "deduplication_seconds",
            "retry_seconds",
            "dead_letter",
            "dead_letter_sources",
            "rewind_seconds",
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
        ],
        empty: Some("there are no queues; create one with `millrace queue create NAME`"),
        unset: Some((
            "FIELD",
            "Reset a setting to its default, such as dead_letter or push",
        )),
        help: &[("delete", "Delete a queue and its events")],
        delete_flag: Some(("if-empty", "Delete the queue only if it is empty")),
        delete_advice: Some(("in_use", USERS)),
        ..Kind::new("queue", "queues")
    };

    fn fields(&self, present: &Value) -> Result<Fields, Usage> {
        let dead_letter = self.dead_letter(&present["dead_letter"])?;
        Ok(Fields::of(self)
            .with("retention_seconds", self.retention_seconds)
            .with("dead_letter", dead_letter)
            .with("transactions", self.transactions(&present["transactions"]))
            .with("labels", labels(&self.label))
            .with("push", self.push.setting(&present["push"])?))
    }
}

impl QueueConfig {
    /// The setting for transactions; its other parts stay as they are `present`.
    fn transactions(&self, present: &Value) -> Option<Value> {
        let mut setting = present.as_object().cloned().unwrap_or_default();
        setting.insert("first_query_seconds".to_owned(), self.transactions?.into());
        Some(Value::Object(setting))
    }

    /// The setting for dead letters; a part that is not given stays as it is `present`.
    fn dead_letter(&self, present: &Value) -> Result<Option<Value>, Usage> {
        let given = (
            &self.dead_letter_queue,
            self.max_receives,
            self.dead_letter_expired,
        );
        if given == (&None, None, None) {
            return Ok(None);
        }
        let queue = self.dead_letter_queue.as_deref();
        let queue = queue.or_else(|| present["queue"].as_str());
        let max_receives = self.max_receives.map(u64::from);
        let max_receives = max_receives.or_else(|| present["max_receives"].as_u64());
        match (queue, max_receives) {
            (Some(queue), Some(max_receives)) => {
                let expired = self.dead_letter_expired.map(Value::from);
                let expired = expired.or_else(|| present.get("expired").cloned());
                let Fields(setting) = Fields::default()
                    .with("queue", Some(queue))
                    .with("max_receives", Some(max_receives))
                    .with("expired", expired);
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

#[derive(Debug, Args)]
pub(crate) struct PeekArgs {
    /// Name of the queue
    name: String,
    /// Only events in these states
    #[arg(long, value_name = "STATE", value_delimiter = ',', value_parser = ["ready", "delayed", "leased"])]
    state: Vec<String>,
    /// Maximum number of events
    #[arg(long, value_name = "N")]
    limit: Option<u32>,
    /// Start after this sequence number, as printed at the end of the previous page
    #[arg(long, value_name = "SEQUENCE")]
    after: Option<String>,
}

impl Verbs for QueueVerb {
    async fn run(self, queues: &mut Collection) -> Result<()> {
        let (client, out) = (&mut queues.client, queues.out);
        match self {
            Self::Create { name, kind, config } => {
                let fields = config.fields(&Value::Null)?;
                kind::look_at_name(&name, kind);
                queues.create(&name, fields.with("kind", kind)).await
            }
            Self::List(list) => {
                queues.endpoint = queues.endpoint.clone().query("usage", Some(true));
                queues.list(&list).await
            }
            Self::Show { name } => {
                let json = queues.get(&name).await?;
                let counters = decode::<Queue>(&json)?.counters.unwrap_or_default();
                out.headed_object(&counts(&name, &counters), &json)
            }
            Self::Diagnose { name } => diagnosis::run(client, out, &name).await,
            Self::Purge { name, sequence } => purge(client, out, &name, sequence).await,
            Self::Peek(peek) => peek.run(client, out).await,
            Self::Rewind { name, to, sequence } => rewind(client, out, &name, to, sequence).await,
            Self::Search(search) => search.run(client, out, "queues", message_columns).await,
            Self::Attempts { name } => diagnosis::attempts(client, out, &name).await,
            Self::DeadLetters(letters) => letters.run(client, out).await,
            Self::Prepare(prepare) => prepare.run(client, out).await,
            Self::Commit(end) => end.commit(client, out).await,
            Self::Rollback(end) => end.roll_back(client, out).await,
            Self::Redrive(redrive) => redrive.run(client, out).await,
            Self::Policy(verb) => verb.run(client, out, "queues").await,
        }
    }
}

fn endpoint(name: &str) -> Endpoint {
    Endpoint::of(["v1", "queues", name])
}

#[derive(Deserialize)]
struct Purged {
    purged: u64,
}

#[derive(Deserialize)]
struct Rewound {
    rewound: u64,
}

fn counts(name: &str, counters: &Counters) -> String {
    let (ready, leased, delayed) = (counters.ready, counters.leased, counters.delayed);
    let mut text = format!("{name}: {ready} ready, {leased} leased, {delayed} delayed");
    if let Some(age) = counters.oldest_ready_age_seconds {
        text.push_str(&format!("; the oldest ready event is {age} s old"));
    }
    text
}

async fn purge(client: &mut Client, out: Output, name: &str, sequence: Option<u64>) -> Result<()> {
    if let Some(sequence) = sequence {
        let message = endpoint(name).then("messages").then(&sequence.to_string());
        client.delete(message).await?;
        let deleted = format!("event {sequence} deleted from {name}");
        return out.done(&deleted, &json!({ "purged": 1 }));
    }
    let answer = client
        .post(endpoint(name).then("purge"), &json!({}))
        .await?;
    let deleted = output::count(decode::<Purged>(&answer)?.purged, "event");
    out.done(&format!("{deleted} deleted from {name}"), &answer)
}

async fn rewind(
    client: &mut Client,
    out: Output,
    name: &str,
    to: Option<String>,
    sequence: Option<u64>,
) -> Result<()> {
    let body = Fields::default().with("to", to).with("sequence", sequence);

    let answer = client.post(endpoint(name).then("rewind"), &body).await;
    let advice = "Each run of this command is a new rewind: raise the limit before the next one.";
    let answer = answer.map_err(|it| advised(it, "queue_full", advice))?;
    let back = output::count(decode::<Rewound>(&answer)?.rewound, "event");
    out.done(&format!("{back} restored to {name}"), &answer)
}

impl PeekArgs {
    async fn run(&self, client: &mut Client, out: Output) -> Result<()> {
        let states = (!self.state.is_empty()).then(|| self.state.join(","));
        let endpoint = endpoint(&self.name).then("messages");
        let endpoint = endpoint
            .query("state", states)
            .query("limit", self.limit)
            .query("after", self.after.as_ref());
        let answer = client.get_events(endpoint).await?;
        let empty = match (&self.after, self.state.as_slice()) {
            (None, []) => format!("{} is empty", self.name),
            _ => format!("{} has no matching events", self.name),
        };
        out.event_rows(&answer, "items", message_columns(&answer), &empty)
    }
}

/// What can be done about the users of a queue.
const USERS: &str = "\
`millrace subscription delete TOPIC NAME` deletes a subscription that delivers to the queue;
  `millrace link delete NAME` deletes a link that uses it;
  `millrace schedule delete NAME` deletes a schedule that sends to it;
  `millrace queue update NAME --unset dead_letter` stops another queue from dead-lettering to it.";

/// The columns for a page of messages, which differ if it has dead letters.
fn message_columns(page: &Verbatim) -> &'static [&'static str] {
    match page.member("items") {
        Some(Verbatim::Array(items))
            if items.iter().any(|it| it.member("dead_letter").is_some()) =>
        {
            &dead_letters::COLUMNS
        }
        _ => &PEEK_COLUMNS,
    }
}

const PEEK_COLUMNS: [&str; 6] = [
    "sequence",
    "state",
    "receive_count",
    "event/id",
    "event/type",
    "event/data",
];

#[cfg(test)]
mod tests {

    use super::*;
    use crate::testing::parse;

    /// The setting for dead letters after an update of a queue with this one.
    fn dead_letter(line: &[&str], present: &Value) -> Result<Value, Usage> {
        let fields = parse::<QueueConfig>(line).fields(&json!({ "dead_letter": present }))?;
        Ok(fields.0["dead_letter"].clone())
    }

    #[test]
    fn half_a_setting_for_dead_letters_keeps_the_other_half() {
        let present = json!({"queue": "d", "max_receives": 3});
        assert_eq!(
            dead_letter(&["--max-receives", "5"], &present),
            Ok(json!({"queue": "d", "max_receives": 5}))
        );
        assert_eq!(
            dead_letter(&["--dead-letter-queue", "e"], &present),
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

    #[test]
    fn the_counts_are_told_in_words() {
        let counters = Counters {
            ready: 2,
            leased: 1,
            oldest_ready_age_seconds: Some(7),
            ..Counters::default()
        };
        assert_eq!(
            counts("q", &counters),
            "q: 2 ready, 1 leased, 0 delayed; the oldest ready event is 7 s old"
        );
        let counters = Counters::default();
        assert_eq!(counts("q", &counters), "q: 0 ready, 0 leased, 0 delayed");
    }
}
