//! `millrace explain` and `publish --explain`: show how each subscription handled an event.

use anyhow::{Result, bail};
use clap::Args;
use serde::Deserialize;
use serde_json::{Value, json};

use super::timeline::{Timeline, dead_letter_reason, outcome_word};
use crate::client::response::{Decision, Page, Published, decode};
use crate::client::{Client, ClientArgs, Endpoint};
use crate::failure::{self, Problem};
use crate::output::unknown::Unknowns;
use crate::output::{self, Output, Verbatim, log_line};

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
    detail: Detail,
    #[command(flatten)]
    client: ClientArgs,
}

/// How much of an explanation is printed.
#[derive(Clone, Copy, Debug, Args)]
pub(crate) struct Detail {
    /// Also show the digests of the plugins' configurations, and their instruction counts
    #[arg(long)]
    details: bool,
}

const COLUMNS: [&str; 9] = [
    "name",
    "version",
    "outcome",
    "to",
    "plugin",
    "lookups",
    "config_digest",
    "instructions",
    "reason",
];

#[derive(Deserialize)]
pub(crate) struct Explanation {
    event: Event,
    accepted_at: String,
    #[serde(default)]
    subscriptions: Vec<Decision<Location>>,
    #[serde(default)]
    timelines: Vec<Timeline>,
    change: Option<RoutedBy>,
    #[serde(default)]
    unknown: Unknowns,
}

const GONE: &str = "`gone` means acknowledged, or else expired, purged or otherwise removed.";

const INCOMPLETE: &str = "`not searched fully` means that it may be in a queue that is long, \
                          unavailable or hidden from you, or in an earlier dead-letter queue.";

impl Explanation {
    /// Explains the words that do not speak for themselves.
    pub(crate) fn footnotes(&self) -> Vec<&'static str> {
        let mut footnotes = Vec::new();
        for place in self.subscriptions.iter().flat_map(|decision| &decision.to) {
            let is_gone = place.state.as_deref() == Some("gone") && place.moved_to.is_none();
            if is_gone && !self.accounts_for(place) {
                footnotes.push(GONE);
            }
            if place.search_incomplete {
                footnotes.push(INCOMPLETE);
            }
        }
        footnotes
    }

    /// Returns whether a timeline says what became of a delivery.
    fn accounts_for(&self, place: &Location) -> bool {
        let mut timelines = self.timelines.iter();
        timelines
            .any(|timeline| Some(&timeline.queue) == place.queue.as_ref() && timeline.is_known())
    }

    /// Formats a destination, with the last exit of its message in place of `gone` or `carried`.
    fn describe(&self, place: &Location) -> String {
        let has_left = matches!(place.state.as_deref(), Some("gone" | "carried"));
        if !has_left || place.moved_to.is_some() || !self.accounts_for(place) {
            return describe(place);
        }

        let queue = place.queue.as_deref().unwrap_or_default();
        match place.exits.last() {
            Some(exit) => format!("{queue} ({})", outcome_word(&exit.outcome)),
            None => queue.to_owned(),
        }
    }
}

#[derive(Deserialize)]
struct RoutedBy {
    number: u64,
    side: String,
    #[serde(default)]
    redone: bool,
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
struct Location {
    topic: Option<String>,
    /// Without a topic or a queue, this is the subscription's list of parked events.
    queue: Option<String>,
    sequence: Option<u64>,
    state: Option<String>,
    /// Where the event is now, if it has left this destination.
    #[serde(rename = "found")]
    moved_to: Option<Box<Location>>,
    dead_letter: Option<DeadLetter>,
    #[serde(default)]
    search_incomplete: bool,
    #[serde(default)]
    exits: Vec<Exit>,
}

#[derive(Deserialize)]
struct Exit {
    outcome: String,
}

#[derive(Deserialize)]
struct DeadLetter {
    reason: String,
    detail: Option<String>,
}

/// Prints how a retained event was routed and delivered.
pub(crate) async fn run(args: ExplainArgs) -> Result<()> {
    let (mut client, out) = args.client.open()?;
    let (sequence, response) = fetch(&mut client, &args).await?;
    if out.is_json() {
        return out.event_object(&response);
    }
    let explanation = decode(&response.view())?;
    print_explanation(out, (&args.topic, sequence), &explanation, args.detail)
}

/// Returns the event's sequence and its explanation. A number is tried as a sequence first, and
/// then as an id.
async fn fetch(client: &mut Client, args: &ExplainArgs) -> Result<(u64, Verbatim)> {
    let ExplainArgs { topic, event, .. } = args;
    let is_refusal = |problem: &Problem| problem.status < 500;
    let sequence = match event.parse() {
        Ok(sequence) if !args.id => match client.get_events(endpoint(topic, sequence)).await {
            Err(error) if error.downcast_ref().is_some_and(is_refusal) => {
                let sequence = find(client, topic, event).await.map_err(|_| error)?;
                let note =
                    format!("no retained event has the sequence {event}, but one has this ID");
                failure::note(&note);
                sequence
            }
            response => return Ok((sequence, response?)),
        },
        _ => find(client, topic, event).await?,
    };
    Ok((
        sequence,
        client.get_events(endpoint(topic, sequence)).await?,
    ))
}

/// The explanation of a retained event.
pub(crate) fn endpoint(topic: &str, sequence: u64) -> Endpoint {
    let event = Endpoint::of(["v1", "topics", topic, "events", &sequence.to_string()]);
    event.query("explain", Some(true))
}

pub(crate) fn print_explanation(
    out: Output,
    (topic, sequence): (&str, u64),
    explanation: &Explanation,
    detail: Detail,
) -> Result<()> {
    let id = &explanation.event.id;
    let at = &explanation.accepted_at;
    let sentence = format!("event {id}, number {sequence} of {topic}, accepted at {at}");
    out.done(&sentence, &Value::Null)?;
    if let Some(RoutedBy {
        number,
        side,
        redone,
    }) = &explanation.change
    {
        let verb = if *redone { "redone with" } else { "routed by" };
        let sentence = format!("{verb} the {side} side of change {number}");
        out.done(&sentence, &Value::Null)?;
    }
    for line in explanation.unknown.lines() {
        out.done(&line, &Value::Null)?;
    }

    print_decisions(out, explanation, detail)?;
    for timeline in &explanation.timelines {
        out.done(&timeline.text(), &Value::Null)?;
    }

    let lines = explanation
        .subscriptions
        .iter()
        .flat_map(|decision| &decision.log);
    let text: String = lines.map(|line| log_line::format(line) + "\n").collect();
    output::write(text.as_bytes())
}

/// Prints a row for each subscription.
fn print_decisions(out: Output, explanation: &Explanation, detail: Detail) -> Result<()> {
    let rows = Vec::from_iter(explanation.subscriptions.iter().map(|decision| {
        let name = match (&decision.topic, &decision.name) {
            (Some(topic), Some(name)) => Some(format!("{topic}/{name}")),
            (_, name) => name.clone(),
        };
        let to = Vec::from_iter(decision.to.iter().map(|place| explanation.describe(place)));
        let lookups = (!decision.lookups.is_empty()).then_some(&decision.lookups);
        json!({
            "name": name, "version": decision.version, "outcome": decision.outcome, "to": to,
            "plugin": decision.plugin, "reason": decision.reason, "lookups": lookups,
            "config_digest": decision.config_digest, "instructions": decision.fuel,
        })
    }));

    let is_used = |column: &str| rows.iter().any(|row| !row[column].is_null());
    let mut columns = COLUMNS.to_vec();
    columns.retain(|column| match *column {
        "config_digest" | "instructions" => detail.details && is_used(column),
        "version" | "lookups" => is_used(column),
        _ => true,
    });
    out.items(
        &json!({ "items": rows }),
        &columns,
        "the topic had no subscriptions for this event, or you lack `subscription:get` on them",
    )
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
fn describe(location: &Location) -> String {
    if let Some(topic) = &location.topic {
        return format!("topic {topic}");
    }

    let caveat = if location.search_incomplete {
        "; not searched fully"
    } else {
        ""
    };
    if let Some(current) = &location.moved_to {
        let Some(letter) = &current.dead_letter else {
            return describe(current) + caveat;
        };
        let why = letter.detail.as_deref();
        let why = why.unwrap_or(dead_letter_reason(&letter.reason));
        return format!("a dead letter in {}: {why}{caveat}", describe(current));
    }

    let number = location
        .sequence
        .map_or_else(String::new, |sequence| format!(" {sequence}"));
    let state = location.state.as_deref().unwrap_or("unknown to you");
    match location.queue.as_deref() {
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
    let mut items = Vec::new();
    let mut lacks_reasons = false;
    let mut has_lookups = false;
    for message in decode::<Published>(response)?.messages {
        for decision in message.subscriptions {
            lacks_reasons |= decision.outcome == "filtered" && decision.reason.is_none();
            has_lookups |= !decision.lookups.is_empty();
            items.push(json!({
                "event": message.id, "name": decision.name, "outcome": decision.outcome,
                "to": decision.to, "plugin": decision.plugin, "reason": decision.reason,
                "lookups": decision.lookups,
            }));
        }
    }
    let mut columns = vec!["event", "name", "outcome", "to", "plugin"];
    columns.extend(has_lookups.then_some("lookups"));
    columns.push("reason");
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
        assert_eq!(text(json!({"queue": "eu"})), "eu (unknown to you)");
        assert_eq!(text(json!({"topic": "audit"})), "topic audit");
        assert_eq!(text(json!({"sequence": 3, "state": "parked"})), "parked 3");
        assert_eq!(
            text(json!({"sequence": 3, "state": "gone"})),
            "parked 3 (gone)"
        );
    }
}
