//! What each subscription did with an event: told of a publish, or of an event that a topic keeps.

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
struct Stored {
    sequence: u64,
}

#[derive(Deserialize)]
struct Place {
    topic: Option<String>,
    queue: Option<String>,
    sequence: Option<u64>,
    state: Option<String>,
    found: Option<Box<Place>>,
    dead_letter: Option<Letter>,
    #[serde(default)]
    search_incomplete: bool,
}

#[derive(Deserialize)]
struct Letter {
    reason: String,
    detail: Option<String>,
}

/// Prints what became of an event that a topic keeps.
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
    let rows = explained.subscriptions.iter().map(|it| {
        let name = match (&it.topic, &it.name) {
            (Some(topic), Some(name)) => Some(format!("{topic}/{name}")),
            (_, name) => name.clone(),
        };
        let to = Vec::from_iter(it.to.iter().map(place));
        json!({
            "name": name, "outcome": it.outcome, "to": to, "plugin": it.plugin, "reason": it.reason,
            "config_digest": it.config_digest,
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

/// The sequence of the newest event with an id. The search is limited in each request; `next` says
/// where to go on.
async fn find(client: &mut Client, topic: &str, id: &str) -> Result<u64> {
    let mut after = None;
    loop {
        let endpoint = Endpoint::of(["v1", "topics", topic, "events"])
            .query("id", Some(id))
            .query("limit", Some(1))
            .query("after", after.as_ref());
        let page: Page<Stored> = decode(&client.get_events(endpoint).await?.view())?;
        if let Some(event) = page.items.first() {
            return Ok(event.sequence);
        }
        after = page.next;
        if after.is_none() {
            bail!("{topic} has no retained event with ID {id}");
        }
    }
}

/// A place in words: `eu 17 (ready)`, `topic audit`, `parked 3`.
fn place(place: &Place) -> String {
    if let Some(topic) = &place.topic {
        return format!("topic {topic}");
    }
    let doubt = if place.search_incomplete {
        "; not searched fully"
    } else {
        ""
    };
    if let Some(found) = &place.found {
        let Some(letter) = &found.dead_letter else {
            return self::place(found) + doubt;
        };
        let why = letter
            .detail
            .as_deref()
            .unwrap_or(match letter.reason.as_str() {
                "receives" => "too many receives",
                other => other,
            });
        return format!("a dead letter in {}: {why}{doubt}", self::place(found));
    }
    let (queue, state, sequence) = (
        place.queue.as_deref(),
        place.state.as_deref(),
        place.sequence,
    );
    let number = sequence.map_or_else(String::new, |sequence| format!(" {sequence}"));
    match (queue, state.unwrap_or_default()) {
        (None, "parked") => format!("parked{number}"),
        (queue, state) => format!("{}{number} ({state}{doubt})", queue.unwrap_or("parked")),
    }
}

const NOBODY: &str = "the topic has no subscription that runs during a publish; one with \
                      `run: from_events` takes the event later";

const WHY_FILTERED: &str = "`millrace explain TOPIC EVENT` shows why a filter did not match";

/// Prints one row for each event and subscription; JSON output is the answer as it came.
pub(crate) fn print(out: Output, answer: &Value) -> Result<()> {
    if out.is_json() {
        return out.object(answer);
    }
    let (mut items, mut lacks_reasons) = (Vec::new(), false);
    for message in decode::<Published>(answer)?.messages {
        for it in message.subscriptions {
            lacks_reasons |= it.outcome == "filtered" && it.reason.is_none();
            items.push(json!({
                "event": message.id, "name": it.name, "outcome": it.outcome, "to": it.to,
                "plugin": it.plugin, "reason": it.reason,
            }));
        }
    }
    let columns = ["event", "name", "outcome", "to", "plugin", "reason"];
    out.items(&json!({ "items": items }), &columns, NOBODY)?;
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
        let told = |value: Value| place(&decode(&value).expect("a place"));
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
