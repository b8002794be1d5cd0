//! `millrace queue …`

mod diagnosis;
mod kind;
mod push;
mod redrive;
mod transaction;

use anyhow::Result;
use clap::{Args, Subcommand, ValueEnum};
use serde::Serialize;
use serde_json::{Value, json};

use crate::ClientArgs;
use crate::choice::{Pair, SecondsOrUnlimited, labels};
use crate::client::{Client, Endpoint};
use crate::edit::{self, Fields, ListArgs};
use crate::failure::{self, Usage};
use crate::output::{self, Output};
use crate::resource_policy::ResourcePolicyVerb;
use kind::Kind;

/// The fields of a queue's configuration.
const FIELDS: [&str; 23] = [
    "visibility_seconds",
    "retention_seconds",
    "delay_seconds",
    "wait_seconds",
    "max_message_bytes",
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
];

#[derive(Debug, Args)]
pub struct QueueArgs {
    #[command(flatten)]
    client: ClientArgs,
    #[command(subcommand)]
    verb: QueueVerb,
}

#[derive(Debug, Subcommand)]
enum QueueVerb {
    /// Create a queue
    Create {
        /// Name of the queue
        name: String,
        /// Which events come first [default: standard]
        #[arg(long, value_enum)]
        kind: Option<Kind>,
        #[command(flatten)]
        config: QueueConfig,
    },
    /// List queues, and how many events are in them
    List(ListArgs),
    /// Show a queue: its configuration, and how many events are in it
    Show {
        /// Name of the queue
        name: String,
    },
    /// Say why a queue grows, or why nothing leaves it
    Diagnose {
        /// Name of the queue
        name: String,
    },
    /// Change parts of a queue's configuration
    Update {
        /// Name of the queue
        name: String,
        #[command(flatten)]
        config: QueueConfig,
        /// Setting that goes back to its default, as in dead_letter or push
        #[arg(long, value_name = "FIELD")]
        unset: Vec<String>,
    },
    /// Delete a queue with everything in it
    Delete {
        /// Name of the queue
        name: String,
        /// Keep the queue if there are events in it
        #[arg(long)]
        if_empty: bool,
    },
    /// Delete everything in a queue, or one event
    Purge {
        /// Name of the queue
        name: String,
        /// Only this event, as in a delayed one that is not wanted any more
        #[arg(long, value_name = "N")]
        sequence: Option<u64>,
    },
    /// Look at a queue's events without receiving them
    Peek(PeekArgs),
    /// Bring acknowledged events back, for queues with `rewind_seconds`
    Rewind {
        /// Name of the queue
        name: String,
        /// Bring back events accepted at this time or later (RFC 3339), as in 2030-01-31T08:00:00Z
        #[arg(long, value_name = "TIME", required_unless_present = "sequence")]
        to: Option<String>,
        /// Bring back events with this sequence or a larger one
        #[arg(long, value_name = "N", conflicts_with = "to")]
        sequence: Option<u64>,
    },
    /// Keep an event until you commit it: a transaction
    Prepare(transaction::PrepareArgs),
    /// Deliver the events of a transaction
    Commit(transaction::EndArgs),
    /// Drop the events of a transaction
    Rollback(transaction::EndArgs),
    /// Move dead letters back to the queues that they came from
    Redrive(redrive::RedriveArgs),
    /// Who may do what with a queue, beside what the policies of users say
    #[command(subcommand)]
    Policy(ResourcePolicyVerb),
}

#[derive(Debug, Clone, Copy, ValueEnum, Serialize)]
#[serde(rename_all = "snake_case")]
enum Overflow {
    /// Refuse the event: its sender gets an error
    Refuse,
    /// Delete the oldest events to make room
    DropOldest,
}

#[derive(Debug, Args)]
struct QueueConfig {
    /// Time that a received event stays leased (visibility timeout), 0 to 43200 s [default: 30]
    #[arg(long, value_name = "S")]
    visibility_seconds: Option<u64>,
    /// Time that an event is kept, at least 60 s, or `unlimited` [default: 345600, four days]
    #[arg(long, value_name = "S")]
    retention_seconds: Option<SecondsOrUnlimited>,
    /// Time before a new event can be received, in seconds [default: 0]
    #[arg(long, value_name = "S")]
    delay_seconds: Option<u64>,
    /// Time that a receive waits for an event (long poll), 0 to 30 s [default: 0]
    #[arg(long, value_name = "S")]
    wait_seconds: Option<u64>,
    /// Largest event, in bytes
    #[arg(long, value_name = "N")]
    max_message_bytes: Option<u64>,
    /// Maximum number of events in the queue
    #[arg(long, value_name = "N")]
    max_entries: Option<u64>,
    /// Most bytes of events in the queue
    #[arg(long, value_name = "N")]
    max_bytes: Option<u64>,
    /// What a full queue does with a new event [default: refuse]
    #[arg(long, value_enum, value_name = "POLICY")]
    overflow: Option<Overflow>,
    /// Most events a second that the queue takes from senders, for each node
    #[arg(long, value_name = "N")]
    max_sent_per_second: Option<u32>,
    /// Most events a second that are received, for each node
    #[arg(long, value_name = "N")]
    max_received_per_second: Option<u32>,
    /// Delete the queue when nobody has received from it for so long, at least 60 s
    #[arg(long, value_name = "S")]
    idle_seconds: Option<u64>,
    /// Time that an event can be received, in seconds, unless it has an `expirytime` (TTL)
    #[arg(long, value_name = "S")]
    ttl_seconds: Option<u64>,
    /// Take an event whose data was seen before for the same event
    #[arg(long, value_name = "BOOL", num_args = 0..=1, default_missing_value = "true")]
    content_deduplication: Option<bool>,
    /// Know an event again only among those of its `partitionkey`
    #[arg(long, value_name = "BOOL", num_args = 0..=1, default_missing_value = "true")]
    deduplication_by_key: Option<bool>,
    /// Time that idempotency keys are remembered, in seconds [default: 300]
    #[arg(long, value_name = "S")]
    deduplication_seconds: Option<u64>,
    /// Time that an event rests after its first receive without an ack, its second, …: 0,10,60
    #[arg(long, value_name = "S,…", value_delimiter = ',')]
    retry_seconds: Option<Vec<u64>>,
    /// Queue for dead letters: events that were received too often or rejected (DLQ)
    #[arg(long, value_name = "QUEUE")]
    dead_letter_queue: Option<String>,
    /// Receives of an event before it becomes a dead letter, 1 to 1000
    #[arg(long, value_name = "N")]
    max_receives: Option<u32>,
    /// Make dead letters of events whose time is over (`expirytime`, --ttl-seconds), too
    #[arg(long, value_name = "BOOL", num_args = 0..=1, default_missing_value = "true")]
    dead_letter_expired: Option<bool>,
    /// The only queues whose dead letters may come here
    #[arg(long, value_name = "QUEUE,…", value_delimiter = ',')]
    dead_letter_sources: Option<Vec<String>>,
    /// Time that acknowledged events can come back (`queue rewind`), in seconds [default: 0]
    #[arg(long, value_name = "S")]
    rewind_seconds: Option<u64>,
    /// Keep transactions: the time until their producer is asked, in seconds, as in 30
    #[arg(long, value_name = "S")]
    transactions: Option<u32>,
    /// Note on the queue, as team=billing; repeat it. The broker keeps labels, and follows none
    #[arg(long, value_name = "KEY=TEXT")]
    label: Vec<Pair>,
    #[command(flatten)]
    push: push::PushConfig,
}

impl QueueConfig {
    /// The fields that were given. `present` is the current configuration; `null` for a new queue.
    ///
    /// # Errors
    /// [`Usage`] when one of the options for dead letters lacks the other.
    fn fields(&self, present: &Value) -> Result<Fields, Usage> {
        let dead_letter = self.dead_letter(&present["dead_letter"])?;
        Ok(Fields::default()
            .with("visibility_seconds", self.visibility_seconds)
            .with("retention_seconds", self.retention_seconds)
            .with("delay_seconds", self.delay_seconds)
            .with("wait_seconds", self.wait_seconds)
            .with("max_message_bytes", self.max_message_bytes)
            .with("max_entries", self.max_entries)
            .with("max_bytes", self.max_bytes)
            .with("overflow", self.overflow)
            .with("max_sent_per_second", self.max_sent_per_second)
            .with("max_received_per_second", self.max_received_per_second)
            .with("idle_seconds", self.idle_seconds)
            .with("ttl_seconds", self.ttl_seconds)
            .with("content_deduplication", self.content_deduplication)
            .with("deduplication_by_key", self.deduplication_by_key)
            .with("deduplication_seconds", self.deduplication_seconds)
            .with("retry_seconds", self.retry_seconds.as_ref())
            .with("dead_letter", dead_letter)
            .with("dead_letter_sources", self.dead_letter_sources.as_ref())
            .with("rewind_seconds", self.rewind_seconds)
            .with("transactions", self.transactions(&present["transactions"]))
            .with("labels", labels(&self.label))
            .with("push", self.push.setting(&present["push"])?))
    }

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
                "give --dead-letter-queue QUEUE as well: the queue has no dead-letter queue",
            )),
            (_, None) => Err(Usage::new(
                "--dead-letter-queue needs --max-receives N, as in --max-receives 5",
            )),
        }
    }
}

#[derive(Debug, Args)]
struct PeekArgs {
    /// Name of the queue
    name: String,
    /// Only events in these states
    #[arg(long, value_name = "STATE", value_delimiter = ',', value_parser = ["ready", "delayed", "leased"])]
    state: Vec<String>,
    /// Maximum number of events
    #[arg(long, value_name = "N")]
    limit: Option<u32>,
    /// Only events after this sequence; a list that goes on ends with it
    #[arg(long, value_name = "SEQUENCE")]
    after: Option<String>,
}

/// Runs a `queue` command.
pub(crate) async fn run(args: QueueArgs) -> Result<()> {
    let (mut client, out) = args.client.open()?;
    let client = &mut client;
    match args.verb {
        QueueVerb::Create { name, kind, config } => {
            let fields = config.fields(&Value::Null)?;
            kind::look_at_name(&name, kind);
            let fields = fields.with("kind", kind);
            edit::create(client, out, endpoint(&name), &name, fields).await
        }
        QueueVerb::List(list) => {
            let endpoint = Endpoint::of(["v1", "queues"]).query("usage", Some(true));
            list.run(client, out, endpoint, &LIST_COLUMNS, NO_QUEUES)
                .await
        }
        QueueVerb::Show { name } => show(client, out, &name).await,
        QueueVerb::Diagnose { name } => diagnosis::run(client, out, &name).await,
        QueueVerb::Update {
            name,
            config,
            unset,
        } => {
            let changes = |present: &_| config.fields(present);
            edit::update(client, out, endpoint(&name), &FIELDS, changes, &unset).await
        }
        QueueVerb::Delete { name, if_empty } => {
            let endpoint = endpoint(&name).query("if_empty", if_empty.then_some(true));
            let deleted = edit::delete(client, out, endpoint, &name).await;
            deleted.map_err(|error| failure::in_use(error, USERS))
        }
        QueueVerb::Purge { name, sequence } => purge(client, out, &name, sequence).await,
        QueueVerb::Peek(peek) => peek.run(client, out).await,
        QueueVerb::Rewind { name, to, sequence } => rewind(client, out, &name, to, sequence).await,
        QueueVerb::Prepare(prepare) => prepare.run(client, out).await,
        QueueVerb::Commit(end) => end.commit(client, out).await,
        QueueVerb::Rollback(end) => end.roll_back(client, out).await,
        QueueVerb::Redrive(redrive) => redrive.run(client, out).await,
        QueueVerb::Policy(verb) => verb.run(client, out, "queues").await,
    }
}

fn endpoint(name: &str) -> Endpoint {
    Endpoint::of(["v1", "queues", name])
}

/// Shows the configuration and the counters; people get the counters in a sentence first.
async fn show(client: &mut Client, out: Output, name: &str) -> Result<()> {
    let queue = client.get(endpoint(name)).await?;
    out.headed_object(&counts(name, &queue["counters"]), &queue)
}

fn counts(name: &str, counters: &Value) -> String {
    let count = |state: &str| counters[state].as_u64().unwrap_or(0);
    let (ready, leased, delayed) = (count("ready"), count("leased"), count("delayed"));
    let mut text = format!("{name}: {ready} ready, {leased} leased, {delayed} delayed");
    if let Some(age) = counters["oldest_ready_age_seconds"].as_u64() {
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
    let deleted = output::count(answer["purged"].as_u64().unwrap_or(0), "event");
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
    let body = Value::Object(body.0);
    let answer = client.post(endpoint(name).then("rewind"), &body).await?;
    let back = output::count(answer["rewound"].as_u64().unwrap_or(0), "event");
    out.done(&format!("back in {name}: {back}"), &answer)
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
            _ => format!("{} has no such events", self.name),
        };
        out.event_rows(&answer, "items", &PEEK_COLUMNS, &empty)
    }
}

/// What can be done about the users of a queue.
const USERS: &str = "\
`millrace subscription delete TOPIC NAME` deletes a subscription that leads to the queue;
  `millrace schedule delete NAME` deletes a schedule that sends to it;
  `millrace queue update NAME --unset dead_letter` ends its use as the dead-letter queue of another.";

/// Said of a broker without queues.
const NO_QUEUES: &str = "there are no queues; `millrace queue create NAME` makes one";

const LIST_COLUMNS: [&str; 6] = [
    "name",
    "counters/ready",
    "counters/leased",
    "counters/delayed",
    "counters/oldest_ready_age_seconds",
    "dead_letter/queue",
];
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
    use clap::Parser;

    use super::*;

    #[derive(Debug, Parser)]
    struct Line {
        #[command(flatten)]
        config: QueueConfig,
    }

    /// The setting for dead letters after an update of a queue with this one.
    fn dead_letter(line: &[&str], present: &Value) -> Result<Value, Usage> {
        let line = Line::try_parse_from([&["x"], line].concat()).expect("a right command line");
        let fields = line.config.fields(&json!({ "dead_letter": present }))?;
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
            (["--max-receives", "5"], "give --dead-letter-queue"),
            (["--dead-letter-queue", "e"], "needs --max-receives"),
        ] {
            let error = dead_letter(&line, &Value::Null).expect_err("the other half is missing");
            assert!(error.to_string().contains(missing), "{error}");
        }
    }

    #[test]
    fn the_counts_are_told_in_words() {
        let counters =
            json!({"ready": 2, "leased": 1, "delayed": 0, "oldest_ready_age_seconds": 7});
        assert_eq!(
            counts("q", &counters),
            "q: 2 ready, 1 leased, 0 delayed; the oldest ready event is 7 s old"
        );
        let counters = json!({"ready": 0, "oldest_ready_age_seconds": null});
        assert_eq!(counts("q", &counters), "q: 0 ready, 0 leased, 0 delayed");
    }
}
