//! Follows the links between events and those that pushes have made from them, in both directions.

use std::collections::{BTreeMap, BTreeSet};

use anyhow::{Result, ensure};
use jiff::{SignedDuration, Timestamp};
use serde::Serialize;
use serde_json::{Value, json};

use super::{Position, explanation_of};
use crate::catalog::queue::feed;
use crate::catalog::search::Scan;
use crate::client::response::PAGE_ITEMS;
use crate::client::{Client, Endpoint};
use crate::output::{Verbatim, one_line};
use crate::resource::Fields;

/// The attribute that names an event's source, as `TOPIC/SEQUENCE/CREATED`.
const ORIGIN: &str = "millraceorigin";

/// The most events that links may add to the output.
const LINKED_MAX: usize = 1_000;

/// The most sources that one search looks for.
const ORIGINS_MAX: usize = 100;

/// A search starts this long before its sources, since their groups may have other clocks.
const CLOCK_SKEW: SignedDuration = SignedDuration::from_mins(10);

/// An event that the push of a queue has made from another one.
#[derive(Serialize)]
pub(super) struct Link {
    from: Position,
    queue: String,
    to: Position,
}

/// The events to show, and their links.
#[derive(Default)]
pub(super) struct Trail {
    /// The matches, and then the linked events, each with its explanation.
    pub(super) events: Vec<(Position, Verbatim)>,
    pub(super) links: Vec<Link>,
    /// The reasons why links may be missing.
    pub(super) unfollowed: BTreeSet<String>,
    /// The topics and queues that have been read; `null` if that has failed.
    resources: BTreeMap<String, Value>,
}

/// For each fed topic, the origins to search for, with the times of those events.
type Searches = BTreeMap<String, BTreeMap<String, Timestamp>>;

impl Trail {
    pub(super) async fn add(&mut self, client: &mut Client, position: Position) {
        if self.events.iter().all(|(known, _)| *known != position) {
            let explanation = explanation_of(client, &position).await;
            self.events.push((position, explanation));
        }
    }

    /// Adds the events that are linked to those so far, directly or not.
    pub(super) async fn follow(&mut self, client: &mut Client) {
        let events_max = self.events.len() + LINKED_MAX;
        let mut visited = 0;
        while visited < self.events.len() {
            // The events of one round share their searches, each of which scans a topic.
            let mut searches = Searches::new();
            let mut neighbours = Vec::new();
            for index in visited..self.events.len() {
                let (position, explanation) = &self.events[index];
                let position = position.clone();
                let explanation = explanation.view();
                neighbours.extend(self.source_of(client, &position, &explanation).await);
                self.add_searches(client, &position, &explanation, &mut searches)
                    .await;
            }
            visited = self.events.len();

            for (topic, origins) in &searches {
                for origins in Vec::from_iter(origins).chunks(ORIGINS_MAX) {
                    if let Err(error) = search(client, topic, origins, &mut neighbours).await {
                        self.unfollowed.insert(format!("topic {topic}: {error:#}"));
                    }
                }
            }
            for position in neighbours {
                if self.events.len() == events_max {
                    self.unfollowed
                        .insert(format!("over {LINKED_MAX} events are linked"));
                    break;
                }
                self.add(client, position).await;
            }
        }
    }

    /// Returns the event that this one was made from, and records their link.
    async fn source_of(
        &mut self,
        client: &mut Client,
        position: &Position,
        explanation: &Value,
    ) -> Option<Position> {
        let origin = explanation["event"][ORIGIN].as_str()?;
        let queue = explanation["event"]["millracequeue"].as_str()?;
        let mut parts = origin.split('/');
        let source = Position {
            topic: parts.next()?.to_owned(),
            sequence: parts.next()?.parse().ok()?,
        };

        if self.origin_of(client, &source).await? != origin {
            let reason = format!("{position} comes from another topic named {}", source.topic);
            self.unfollowed.insert(reason);
            return None;
        }
        self.links.push(Link {
            from: source.clone(),
            queue: queue.to_owned(),
            to: position.clone(),
        });
        Some(source)
    }

    /// Plans a search for this event in each topic that one of its queues feeds.
    async fn add_searches(
        &mut self,
        client: &mut Client,
        position: &Position,
        explanation: &Value,
        searches: &mut Searches,
    ) {
        let accepted_at = explanation["accepted_at"].as_str();
        let accepted_at = accepted_at.and_then(|time| time.parse().ok());

        for name in queues_in(explanation) {
            let config = self.read(client, "queue", name).await;
            if let Some(topic) = feed::fed_topic(&config["push"]).map(str::to_owned)
                && let Some(origin) = self.origin_of(client, position).await
            {
                let origins = searches.entry(topic).or_default();
                origins.insert(origin, accepted_at.unwrap_or_default());
            }
        }
    }

    /// Returns the value of [`ORIGIN`] in the events that are made from this one.
    async fn origin_of(&mut self, client: &mut Client, position: &Position) -> Option<String> {
        let Position { topic, sequence } = position;
        let config = self.read(client, "topic", topic).await;
        let created_at: Timestamp = config["created_at"].as_str()?.parse().ok()?;
        Some(format!(
            "{topic}/{sequence}/{}",
            created_at.as_millisecond()
        ))
    }

    async fn read(&mut self, client: &mut Client, noun: &str, name: &str) -> &Value {
        let title = format!("{noun} {name}");
        if !self.resources.contains_key(&title) {
            let path = Endpoint::of(["v1", &format!("{noun}s"), name]);
            let config = client.get(path).await.unwrap_or_else(|error| {
                self.unfollowed.insert(format!("{title}: {error:#}"));
                Value::Null
            });
            self.resources.insert(title.clone(), config);
        }
        &self.resources[&title]
    }

    /// Says in a line for each link of an event how it is linked.
    pub(super) fn lines(&self, position: &Position) -> Vec<String> {
        let mut lines = Vec::new();
        for Link { from, queue, to } in &self.links {
            if to == position {
                lines.push(format!("made from {from} by the push of queue {queue}"));
            } else if from == position {
                lines.push(format!("the push of queue {queue} made {to} from it"));
            }
        }
        lines.iter().map(|line| one_line(line)).collect()
    }
}

/// Returns the queues that have had a message of an event, also as a dead letter.
fn queues_in(explanation: &Value) -> BTreeSet<&str> {
    let mut queues = BTreeSet::new();
    for timeline in explanation["timelines"].as_array().into_iter().flatten() {
        queues.extend(timeline["queue"].as_str());
        let steps = timeline["steps"].as_array().into_iter().flatten();
        queues.extend(steps.filter_map(|step| step["queue"].as_str()));
    }
    queues
}

/// Adds the events of a topic that have one of these origins to `positions`.
async fn search(
    client: &mut Client,
    topic: &str,
    origins: &[(&String, &Timestamp)],
    positions: &mut Vec<Position>,
) -> Result<()> {
    let values = Vec::from_iter(origins.iter().map(|(origin, _)| origin));
    let earliest = origins.iter().map(|(_, time)| **time - CLOCK_SKEW).min();
    let request = || {
        Fields::default()
            .with("filter", Some(json!({"match": {ORIGIN: values}})))
            .with("from_time", earliest.map(|time| time.to_string()))
            .with("limit", Some(PAGE_ITEMS))
    };

    let endpoint = Endpoint::of(["v1", "topics", topic, "search"]);
    let mut scan = Scan::new(endpoint, None, "following links");
    let count_max = positions.len() + LINKED_MAX;
    while let Some(page) = scan.next(client, request()).await? {
        for item in page.into_items("items") {
            let sequence = item.view()["sequence"].as_u64().unwrap_or_default();
            let topic = topic.to_owned();
            positions.push(Position { topic, sequence });
        }
        ensure!(
            positions.len() <= count_max,
            "it has too many linked events"
        );
    }
    Ok(())
}
