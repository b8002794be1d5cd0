//! The options and commands of subscriptions that run from retained events.

use anyhow::Result;
use clap::{Args, ValueEnum};
use serde::Serialize;
use serde_json::Value;

use super::Name;
use crate::client::response::{Cursor, decode};
use crate::client::{Client, Endpoint};
use crate::failure::{self, Usage};
use crate::input::values::Start;
use crate::output::Output;
use crate::resource::Fields;

/// The options that decide when a subscription runs.
#[derive(Debug, Args)]
pub(super) struct RunArgs {
    /// When the subscription processes events
    #[arg(long, value_name = "WHEN", value_enum)]
    run: Option<Run>,
    /// Sequence number or time at which an asynchronous subscription starts [default: the next
    /// event]
    #[arg(long, value_name = "SEQUENCE|TIME")]
    start: Option<Start>,
}

#[derive(Debug, Clone, Copy, ValueEnum, Serialize)]
#[serde(rename_all = "snake_case")]
enum Run {
    /// During the publish; the publisher waits for the plugin
    AtPublish,
    /// Asynchronously from retained events; can start in the past and replay
    FromEvents,
}

impl RunArgs {
    /// Refuses `--start` for a subscription that has a cursor but no stored `start`. The broker
    /// accepts it, so that a configuration file applies to an imported subscription.
    pub(super) fn check(&self, current: &Value) -> Result<(), Usage> {
        if current["run"] == "from_events" && current["start"].is_null() && self.start.is_some() {
            return Err(Usage::new(
                "--start cannot move a subscription that already runs from events: use `millrace \
                 subscription replay`",
            ));
        }
        Ok(())
    }

    pub(super) async fn note(&self, client: &mut Client, topic: &str) {
        if self.start.is_some() {
            note_admission(client, topic).await;
        }
    }

    pub(super) fn add_to(&self, fields: Fields) -> Fields {
        fields
            .with("run", self.run)
            .with("start", self.start.as_ref())
    }
}

#[derive(Debug, Args)]
pub(crate) struct ReplayArgs {
    #[command(flatten)]
    name: Name,
    /// Sequence number or time to resume from; a position ahead of the cursor skips events
    #[arg(long, value_name = "SEQUENCE|TIME")]
    from: Start,
    /// Last event to replay [default: the last one processed]
    #[arg(long, value_name = "SEQUENCE")]
    to: Option<u64>,
    /// Give replayed events new IDs, so that consumers do not treat them as duplicates
    #[arg(long)]
    new_ids: bool,
}

impl ReplayArgs {
    pub(super) async fn run(self, client: &mut Client, out: Output) -> Result<()> {
        let body = Fields::default()
            .with("from", Some(&self.from))
            .with("to", self.to)
            .with("ids", self.new_ids.then_some("new"));

        let response = client.post(endpoint(&self.name, "replay"), &body).await?;
        let Name { topic, name } = &self.name;
        let Cursor { next, lag, .. } = decode(&response)?;
        let sentence = format!("{topic}/{name} resumes at event {next}; events remaining: {lag}");

        note_admission(client, topic).await;
        out.done(&sentence, &response)
    }
}

/// Says that reading earlier events bypasses the topic's admission, if it has one.
async fn note_admission(client: &mut Client, topic: &str) {
    // The caller may lack the right to read the topic.
    let settings = client.get(Endpoint::of(["v1", "topics", topic])).await;
    if settings.is_ok_and(|settings| !settings["admission"].is_null()) {
        failure::note(
            "events are replayed as they are stored: those from before an edit of the admission \
             still have what it now removes",
        );
    }
}

/// Shows the position and lag of a subscription.
pub(super) async fn show(client: &mut Client, out: Output, name: &Name) -> Result<()> {
    out.object(&client.get(endpoint(name, "cursor")).await?)
}

fn endpoint(name: &Name, verb: &str) -> Endpoint {
    let Name { topic, name } = name;
    Endpoint::of(["v1", "topics", topic, "subscriptions", name, verb])
}
