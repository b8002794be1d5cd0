//! What each subscription did with an event: told of a publish, or of an event that a topic keeps.

use anyhow::{Result, bail};
use clap::Args;
use serde_json::{Value, json};

use crate::client::{Client, Endpoint};
use crate::output::{self, Output};
use crate::{ClientArgs, log_line};

#[derive(Debug, Args)]
pub struct ExplainArgs {
    /// Name of the topic
    topic: String,
    /// Sequence number or ID of the event
    #[arg(value_name = "SEQUENCE|ID")]
    event: String,
    /// Treat the argument as an ID even if it is a number
    #[arg(long)]
    id: bool,
    #[command(flatten)]
    client: ClientArgs,
}

const COLUMNS: [&str; 5] = ["name", "outcome", "to", "plugin", "reason"];

/// Prints what became of an event that a topic keeps.
pub(crate) async fn run(args: ExplainArgs) -> Result<()> {
    let (mut client, out) = args.client.open()?;
    let sequence = match args.event.parse::<u64>() {
        Ok(sequence) if !args.id => sequence,
        _ => find(&mut client, &args.topic, &args.event).await?,
    };
    let endpoint = Endpoint::of(["v1", "topics", &args.topic, "events", &sequence.to_string()]);
    let response = client
        .get_events(endpoint.query("explain", Some(true)))
        .await?;
    if out.is_json() {
        return out.event_object(&response);
    }
    let answer = response.view();
    let (id, at) = (&answer["event"]["id"], &answer["accepted_at"]);
    let text = |value: &Value| value.as_str().unwrap_or_default().to_owned();
    let (id, at, topic) = (text(id), text(at), &args.topic);
    out.done(
        &format!("event {id}, number {sequence} of {topic}, accepted at {at}"),
        &answer,
    )?;
    out.rows(&rows(&answer), "items", &COLUMNS, NOBODY)?;
    let subscriptions = answer["subscriptions"].as_array().into_iter().flatten();
    let lines = subscriptions
        .filter_map(|one| one["log"].as_array())
        .flatten();
    let text: String = lines.map(|line| log_line::told(line) + "\n").collect();
    output::write(text.as_bytes())
}

/// The sequence of the newest event with an id. The search is limited in each request; `next` says
/// where to go on.
async fn find(client: &mut Client, topic: &str, id: &str) -> Result<u64> {
    let mut after = None;
    loop {
        let endpoint = Endpoint::of(["v1", "topics", topic, "events"])
            .query("id", Some(id))
            .query("limit", Some(1))
            .query("after", after.as_ref());
        let answer = client.get_events(endpoint).await?.view();
        if let Some(sequence) = answer["items"][0]["sequence"].as_u64() {
            return Ok(sequence);
        }
        after = answer["next"].as_str().map(str::to_owned);
        if after.is_none() {
            bail!("{topic} has no retained event with ID {id}");
        }
    }
}

/// The subscriptions of an answer as rows, with their destinations in words. A subscription of
/// another topic is named `TOPIC/NAME`.
fn rows(answer: &Value) -> Value {
    let subscriptions = answer["subscriptions"].as_array().into_iter().flatten();
    let rows = subscriptions.map(|subscription| {
        let mut row = subscription.clone();
        let places = subscription["to"].as_array().into_iter().flatten();
        row["to"] = places.map(place).collect();
        if let (Some(topic), Some(name)) = (row["topic"].as_str(), row["name"].as_str()) {
            row["name"] = format!("{topic}/{name}").into();
        }
        row
    });
    json!({ "items": rows.collect::<Vec<_>>() })
}

/// A place in words: `eu 17 (ready)`, `topic audit`, `parked 3`.
fn place(place: &Value) -> String {
    if let Some(topic) = place["topic"].as_str() {
        return format!("topic {topic}");
    }
    let (queue, state) = (place["queue"].as_str(), place["state"].as_str());
    let sequence = place["sequence"].as_u64();
    let number = sequence.map_or_else(String::new, |sequence| format!(" {sequence}"));
    match (queue, state.unwrap_or_default()) {
        (None, "parked") => format!("parked{number}"),
        (queue, state) => format!("{}{number} ({state})", queue.unwrap_or("parked")),
    }
}

const NOBODY: &str = "the topic has no subscriptions, so the event is not delivered";

const WHY_FILTERED: &str = "`millrace explain TOPIC EVENT` shows why a filter did not match";

/// Prints one row for each event and subscription; JSON output is the answer as it came.
pub(crate) fn print(out: Output, answer: &Value) -> Result<()> {
    if out.is_json() {
        return out.object(answer);
    }
    let none = Vec::new();
    let mut items = Vec::new();
    for message in answer["messages"].as_array().unwrap_or(&none) {
        for subscription in message["subscriptions"].as_array().unwrap_or(&none) {
            let mut row = subscription.clone();
            row["event"] = message["id"].clone();
            items.push(row);
        }
    }
    let is_filtered = |row: &Value| row["outcome"] == "filtered" && row["reason"].is_null();
    let lacks_reasons = items.iter().any(is_filtered);
    let columns = ["event", "name", "outcome", "to", "plugin", "reason"];
    out.rows(&json!({ "items": items }), "items", &columns, NOBODY)?;
    if lacks_reasons {
        out.done(WHY_FILTERED, answer)?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn places_are_told_in_words() {
        let told = |value: Value| place(&value);
        let queue = json!({"queue": "eu", "sequence": 17, "state": "ready"});
        assert_eq!(told(queue), "eu 17 (ready)");
        assert_eq!(
            told(json!({"queue": "eu", "state": "carried"})),
            "eu (carried)"
        );
        assert_eq!(told(json!({"topic": "audit"})), "topic audit");
        assert_eq!(told(json!({"sequence": 3, "state": "parked"})), "parked 3");
        assert_eq!(
            told(json!({"sequence": 3, "state": "gone"})),
            "parked 3 (gone)"
        );
    }
}
