//! `millrace queue`: manages queues, and inspects the events in them.
//!
//! `config`, `kind` and `push` define the options of a queue. The other files implement
//! subcommands.

mod config;
pub(super) mod dead_letters;
mod diagnosis;
pub(crate) mod feed;
mod history;
mod kind;
mod pause;
pub(crate) mod push;
pub(super) mod redrive;
pub(super) mod rewind;
mod transaction;

use anyhow::{Result, bail};
use clap::{Args, Subcommand};
use serde::Deserialize;
use serde_json::{Value, json};

use super::search::SearchArgs;
use crate::auth::resource_policy::ResourcePolicyVerb;
use crate::client::response::{Counters, Queue, decode};
use crate::client::{Client, Endpoint};
use crate::output::{self, Output, Verbatim};
use crate::resource::{Collection, Fields, ListArgs, Resource, Verbs};
use kind::QueueKind;

pub(crate) use config::QueueConfig;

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
    /// Stop deliveries to consumers, or for a push queue its push; events are still accepted
    Pause {
        /// Name of the queue
        name: String,
    },
    /// Resume the deliveries of a paused queue
    Resume {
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
        /// Delete the acknowledged event with that number, which `rewind_seconds` keeps
        #[arg(long, requires = "sequence")]
        rewindable: bool,
    },
    /// List a queue's events without receiving them
    Peek(PeekArgs),
    /// Search a queue's events by time and filter
    ///
    /// Acknowledged events that `rewind_seconds` keeps are not searched. `millrace erase --dry-run`
    /// counts those too.
    Search(SearchArgs),
    /// List how and when messages left a queue
    History(history::HistoryArgs),
    /// Show the recent attempts of a push queue
    Attempts {
        /// Name of the queue
        name: String,
    },
    /// End the delays of events that wait for a retry, and the pauses of a failing push
    Retry {
        /// Name of the queue
        name: String,
        /// Only the event with this sequence number
        #[arg(long, value_name = "N")]
        sequence: Option<u64>,
    },
    /// Count dead letters by source and reason, or delete a selection
    ///
    /// `millrace retry QUEUE --dead` moves them back to their queue.
    DeadLetters(dead_letters::DeadLetterArgs),
    /// Restore acknowledged events; requires `rewind_seconds` on the queue
    Rewind(rewind::RewindArgs),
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
        let client = &mut queues.client;
        let out = queues.out;

        match self {
            Self::Create { name, kind, config } => {
                let fields = config.fields(&Value::Null)?;
                kind::note_fifo_suffix(&name, kind);
                queues.create(&name, fields.with("kind", kind)).await
            }
            Self::List(list) => {
                queues.endpoint = queues.endpoint.clone().query("usage", Some(true));
                queues.list(&list).await
            }
            Self::Show { name } => {
                let mut json = queues.get(&name).await?;
                if !out.is_json()
                    && let Some(push) = json.get_mut("push")
                {
                    feed::trim_relay(push);
                }
                let queue: Queue = decode(&json)?;
                let counts = counts(&name, &queue.counters.unwrap_or_default());
                out.headed_object(&(counts + pause::heading_suffix(&queue)), &json)
            }
            Self::Diagnose { name } => diagnosis::run(client, out, &name).await,
            Self::Pause { name } => pause::set(queues, &name, true).await,
            Self::Resume { name } => pause::set(queues, &name, false).await,
            Self::Purge {
                name,
                sequence,
                rewindable,
            } => purge(client, out, &name, sequence, rewindable).await,
            Self::Peek(peek) => peek.run(client, out).await,
            Self::Rewind(rewind) => rewind.run(client, out).await,
            Self::History(history) => history.run(client, out).await,
            Self::Search(search) => search.run(client, out, "queues", message_columns).await,
            Self::Attempts { name } => diagnosis::attempts(client, out, &name).await,
            Self::Retry { name, sequence } => retry(client, out, &name, sequence).await,
            Self::DeadLetters(letters) => letters.run(client, out).await,
            Self::Prepare(prepare) => prepare.run(client, out).await,
            Self::Commit(end) => end.commit(client, out).await,
            Self::Rollback(end) => end.roll_back(client, out).await,
            Self::Redrive(redrive) => redrive.run(client, out).await,
            Self::Policy(verb) => verb.run(client, out, "queues").await,
        }
    }
}

pub(super) fn endpoint(name: &str) -> Endpoint {
    Endpoint::of(["v1", "queues", name])
}

#[derive(Deserialize)]
struct Purged {
    purged: u64,
}

#[derive(Deserialize)]
struct Retried {
    retried: u64,
}

fn counts(name: &str, counters: &Counters) -> String {
    let Counters {
        ready,
        leased,
        delayed,
        ..
    } = counters;
    let mut text = format!("{name}: {ready} ready, {leased} leased, {delayed} delayed");
    if let Some(age) = counters.oldest_ready_age_seconds {
        text.push_str(&format!("; the oldest ready event is {age} s old"));
    }
    text
}

async fn purge(
    client: &mut Client,
    out: Output,
    name: &str,
    sequence: Option<u64>,
    is_rewindable: bool,
) -> Result<()> {
    if let Some(sequence) = sequence {
        let list = if is_rewindable {
            "rewindable"
        } else {
            "messages"
        };
        let message = endpoint(name).then(list).then(&sequence.to_string());
        let deletion = client.delete(message).await;
        deletion.map_err(|error| {
            let advice = "If it was acknowledged, and `rewind_seconds` keeps it, add --rewindable.";
            if is_rewindable {
                error
            } else {
                crate::failure::with_advice(error, "message_not_found", advice)
            }
        })?;

        let deleted = format!("event {sequence} deleted from {name}");
        return out.done(&deleted, &json!({ "purged": 1 }));
    }
    let response = client
        .post(endpoint(name).then("purge"), &json!({}))
        .await?;
    let deleted = output::count(decode::<Purged>(&response)?.purged, "event");
    out.done(&format!("{deleted} deleted from {name}"), &response)
}

pub(super) async fn retry(
    client: &mut Client,
    out: Output,
    name: &str,
    sequence: Option<u64>,
) -> Result<()> {
    let body = Fields::default().with("sequence", sequence);
    let response = client.post(endpoint(name).then("retry"), &body).await?;

    let sentence = match (decode::<Retried>(&response)?.retried, sequence) {
        (0, Some(sequence)) => bail!("event {sequence} of {name} is not waiting for a retry"),
        (0, None) => format!(
            "no event of {name} has a retry delay; pushes that were backing off resume now, unless \
             you have paused them. For dead letters, use `retry --dead`"
        ),
        (retried, _) => format!("{} of {name} due now", output::count(retried, "event")),
    };
    out.done(&sentence, &response)
}

impl PeekArgs {
    async fn run(&self, client: &mut Client, out: Output) -> Result<()> {
        let states = (!self.state.is_empty()).then(|| self.state.join(","));
        let endpoint = endpoint(&self.name).then("messages");
        let endpoint = endpoint
            .query("state", states)
            .query("limit", self.limit)
            .query("after", self.after.as_ref());
        let response = client.get_events(endpoint).await?;
        let empty = match (&self.after, self.state.as_slice()) {
            (None, []) => format!("{} is empty", self.name),
            _ => format!("{} has no matching events", self.name),
        };
        out.event_rows(&response, "items", message_columns(&response), &empty)
    }
}

/// Returns the columns for a page of messages, which differ if it has dead letters.
fn message_columns(page: &Verbatim) -> &'static [&'static str] {
    match page.member("items") {
        Some(Verbatim::Array(items))
            if items
                .iter()
                .any(|item| item.member("dead_letter").is_some()) =>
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

    #[test]
    fn counts_are_formatted() {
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
