//! `millrace explain` and `publish --explain`: show how each subscription handled an event.

use anyhow::{Result, bail};
use clap::Args;
use serde::Deserialize;
use serde_json::{Value, json};

use crate::client::response::{Decision, Page, Published, decode};
use crate::client::{Client, ClientArgs, Endpoint};
use crate::failure::{self, Problem};
use crate::output::{self, Output, log_line};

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

const COLUMNS: [&str; 6] = ["name", "outcome", "to", "plugin", "config_digest", "reason"];

#[derive(Deserialize)]
struct Explanation {
    event: Event,
    accepted_at: String,
    #[serde(default)]
    subscriptions: Vec<Decision<Place>>,
}

#[derive(Deserialize)]
struct Event {
    id: String,
}

#[derive(Deserialize)]
struct RetainedEvent {
    sequence: u64,
}

/// A destination of the event, with its current state there.
#[derive(Deserialize)]
struct Place {
    topic: Option<String>,
    queue: Option<String>,
    sequence: Option<u64>,
    state: Option<String>,
    /// Where the event is now, if it has left this destination.
    found: Option<Box<Place>>,
    dead_letter: Option<DeadLetter>,
    #[serde(default)]
    search_incomplete: bool,
}

#[derive(Deserialize)]
struct DeadLetter {
    reason: String,
    detail: Option<String>,
}

/// Prints how a retained event was routed and delivered.
pub(crate) async fn run(args: ExplainArgs) -> Result<()> {
    let (mut client, out) = args.client.open()?;
    let number = args.event.parse::<u64>().ok().filter(|_| !args.id);
    let mut sequence = match number {
        Some(sequence) => sequence,
        None => find(&mut client, &args.topic, &args.event).await?,
    };
    let endpoint = |sequence: u64| {
        let event = Endpoint::of(["v1", "topics", &args.topic, "events", &sequence.to_string()]);
        event.query("explain", Some(true))
    };
    let mut response = client.get_events(endpoint(sequence)).await;
    let is_missing = |it: &anyhow::Error| {
        it.downcast_ref::<Problem>()
            .is_some_and(|it| it.status < 500)
    };
    if number.is_some()
        && response.as_ref().is_err_and(is_missing)
        && let Ok(found) = find(&mut client, &args.topic, &args.event).await
    {
        failure::note(&format!(
            "no retained event has the sequence {}, but one has this ID",
            args.event
        ));
        (sequence, response) = (found, client.get_events(endpoint(found)).await);
    }
    let response = response?;
    if out.is_json() {
        return out.event_object(&response);
    }
    let explained: Explanation = decode(&response.view())?;
    let (id, at, topic) = (explained.event.id, explained.accepted_at, &args.topic);
    let sentence = format!("event {id}, number {sequence} of {topic}, accepted at {at}");
    out.done(&sentence, &Value::Null)?;
    let rows = explained.subscriptions.iter().map(|decision| {
        let name = match (&decision.topic, &decision.name) {
            (Some(topic), Some(name)) => Some(format!("{topic}/{name}")),
            (_, name) => name.clone(),
        };
        let to = Vec::from_iter(decision.to.iter().map(describe));
        json!({
            "name": name, "outcome": decision.outcome, "to": to, "plugin": decision.plugin,
            "reason": decision.reason, "config_digest": decision.config_digest,
        })
    });
    let mut columns = COLUMNS.to_vec();
    if explained
        .subscriptions
        .iter()
        .all(|it| it.config_digest.is_none())
    {
        columns.retain(|column| *column != "config_digest");
    }
    out.items(
        &json!({ "items": Value::from_iter(rows) }),
        &columns,
        "the topic had no subscriptions for this event, or you lack `subscription:get` on them",
    )?;
    let lines = explained.subscriptions.iter().flat_map(|it| &it.log);
    let text: String = lines.map(|line| log_line::format(line) + "\n").collect();
    output::write(text.as_bytes())
}

/// Finds the sequence of the newest event with this id. Each request searches only a part of the
/// topic, so this follows `next`.
async fn find(client: &mut Client, topic: &str, id: &str) -> Result<u64> {
    let mut after = None;
    loop {
        let endpoint = Endpoint::of(["v1", "topics", topic, "events"])
            .query("id", Some(id))
            .query("limit", Some(1))
            .query("after", after.as_ref());
        let page: Page<RetainedEvent> = decode(&client.get_events(endpoint).await?.view())?;
        if let Some(event) = page.items.first() {
            return Ok(event.sequence);
        }
        after = page.next;
        if after.is_none() {
            bail!("{topic} has no retained event with ID {id}");
        }
    }
}

/// Formats a destination: `eu 17 (ready)`, `topic audit`, `parked 3`.
fn describe(place: &Place) -> String {
    if let Some(topic) = &place.topic {
        return format!("topic {topic}");
    }
    let caveat = if place.search_incomplete {
        "; not searched fully"
    } else {
        ""
    };
    if let Some(found) = &place.found {
        let Some(letter) = &found.dead_letter else {
            return describe(found) + caveat;
        };
        let why = letter
            .detail
            .as_deref()
            .unwrap_or(match letter.reason.as_str() {
                "receives" => "too many receives",
                other => other,
            });
        return format!("a dead letter in {}: {why}{caveat}", describe(found));
    }
    let number = place
        .sequence
        .map_or_else(String::new, |it| format!(" {it}"));
    let state = place.state.as_deref().unwrap_or_default();
    match place.queue.as_deref() {
        None if state == "parked" => format!("parked{number}"),
        queue => format!("{}{number} ({state}{caveat})", queue.unwrap_or("parked")),
    }
}

const NO_SUBSCRIPTIONS: &str = "the topic has no subscription that runs during a publish; one with \
                      `run: from_events` takes the event later";

const WHY_FILTERED: &str = "`millrace explain TOPIC EVENT` shows why a filter did not match";

/// Prints the response to a publish, with one row for each event and subscription.
pub(crate) fn print(out: Output, response: &Value) -> Result<()> {
    if out.is_json() {
        return out.object(response);
    }
    let (mut items, mut lacks_reasons) = (Vec::new(), false);
    for message in decode::<Published>(response)?.messages {
        for decision in message.subscriptions {
            lacks_reasons |= decision.outcome == "filtered" && decision.reason.is_none();
            items.push(json!({
                "event": message.id, "name": decision.name, "outcome": decision.outcome,
                "to": decision.to, "plugin": decision.plugin, "reason": decision.reason,
            }));
        }
    }
    let columns = ["event", "name", "outcome", "to", "plugin", "reason"];
    out.items(&json!({ "items": items }), &columns, NO_SUBSCRIPTIONS)?;
    if lacks_reasons {
        out.done(WHY_FILTERED, response)?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn destinations_are_formatted() {
        let text = |value: Value| describe(&decode(&value).expect("a place"));
        let queue = json!({"queue": "eu", "sequence": 17, "state": "ready"});
        assert_eq!(text(queue), "eu 17 (ready)");
        assert_eq!(
            text(json!({"queue": "eu", "state": "carried"})),
            "eu (carried)"
        );
        assert_eq!(text(json!({"topic": "audit"})), "topic audit");
        assert_eq!(text(json!({"sequence": 3, "state": "parked"})), "parked 3");
        assert_eq!(
            text(json!({"sequence": 3, "state": "gone"})),
            "parked 3 (gone)"
        );
    }
}
