//! Subscriptions that run from stored events: their options, their cursor, and replay.

use anyhow::Result;
use clap::{Args, ValueEnum};
use serde::Serialize;
use serde_json::Value;

use super::Name;
use crate::choice::Start;
use crate::client::{Client, Endpoint};
use crate::edit::Fields;
use crate::output::Output;

/// When a subscription runs.
#[derive(Debug, Args)]
pub(super) struct RunArgs {
    /// Run while events are published, or behind that over the events that the topic keeps
    #[arg(long, value_name = "WHEN", value_enum)]
    run: Option<Run>,
    /// First event of a subscription that runs from events, by its sequence or time [default: next]
    #[arg(long, value_name = "SEQUENCE|TIME")]
    start: Option<Start>,
}

#[derive(Debug, Clone, Copy, ValueEnum, Serialize)]
#[serde(rename_all = "snake_case")]
enum Run {
    /// The publisher waits for the plugin
    AtPublish,
    /// The subscription can begin in the past, and go back there
    FromEvents,
}

impl RunArgs {
    pub(super) fn add_to(&self, fields: Fields) -> Fields {
        fields
            .with("run", self.run)
            .with("start", self.start.as_ref())
    }
}

#[derive(Debug, Args)]
pub(super) struct ReplayArgs {
    #[command(flatten)]
    name: Name,
    /// Event to go on with, by its sequence or time; a later one than the next passes over events
    #[arg(long, value_name = "SEQUENCE|TIME")]
    from: Start,
    /// Last event that comes again [default: all that were done]
    #[arg(long, value_name = "SEQUENCE")]
    to: Option<u64>,
    /// Give other ids to what comes of the events, so that consumers do not take them for known
    /// ones
    #[arg(long)]
    new_ids: bool,
}

impl ReplayArgs {
    pub(super) async fn run(self, client: &mut Client, out: Output) -> Result<()> {
        let body = Fields::default()
            .with("from", Some(&self.from))
            .with("to", self.to)
            .with("ids", self.new_ids.then_some("new"));
        let body = Value::Object(body.0);
        let answer = client.post(endpoint(&self.name, "replay"), &body).await?;
        let Name { topic, name } = &self.name;
        let sentence = format!(
            "{topic}/{name} goes on with event {}; events to do: {}",
            answer["next"], answer["lag"]
        );
        out.done(&sentence, &answer)
    }
}

/// Shows how far a subscription is.
pub(super) async fn show(client: &mut Client, out: Output, name: &Name) -> Result<()> {
    out.object(&client.get(endpoint(name, "cursor")).await?)
}

fn endpoint(name: &Name, verb: &str) -> Endpoint {
    let Name { topic, name } = name;
    Endpoint::of(["v1", "topics", topic, "subscriptions", name, verb])
}
