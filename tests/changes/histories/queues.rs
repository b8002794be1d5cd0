//! The publisher and the consumers of a history.

use std::collections::{BTreeMap, BTreeSet};

use fastrand::Rng;
use millrace_tests::scene::{self, BATCH};
use millrace_tests::{Client, Cluster};
use serde_json::{Value, json};

use super::ledger::Sighting;
use super::rules::{ENTRY, Event, FEEDER, Output, Routing};
use crate::counts::rows;
use crate::oracle::{event_number, list_events};
use crate::traffic::TIMEOUT;

const DAY_MS: u64 = 24 * 3600 * 1000;

pub(super) struct Queues {
    /// The prefix of the history's names, since seeds share brokers.
    scope: String,
    /// A client of each node.
    clients: Vec<Client>,
    is_fifo: BTreeMap<String, bool>,
    /// Each event with the time of day of its acceptance, in milliseconds.
    events: Vec<(Event, u64)>,
}

/// The messages that wait, in the order of each queue.
#[derive(Default, PartialEq)]
pub(super) struct Listing {
    pub(super) messages: Vec<Sighting>,
    sequences: Vec<u64>,
}

impl Queues {
    pub(super) fn new(scope: &str, cluster: &Cluster) -> Self {
        let mut queues = Self {
            scope: scope.to_owned(),
            clients: Vec::new(),
            is_fifo: BTreeMap::new(),
            events: Vec::new(),
        };
        queues.connect(cluster);
        queues
    }

    /// Also drops the connections to a killed process.
    pub(super) fn connect(&mut self, cluster: &Cluster) {
        let nodes = cluster.numbers().into_iter();
        self.clients = nodes.map(|node| cluster.client(node)).collect();
    }

    /// Creates the missing queues of a routing. They belong to no project, so a retired
    /// subscription's queue stays.
    pub(super) fn create_for(&mut self, routing: &Routing, random: &mut Rng) {
        for (name, subscription) in routing {
            for queue in [&subscription.low, &subscription.high] {
                if name == FEEDER || self.is_fifo.contains_key(queue) {
                    continue;
                }

                let is_fifo = random.u8(..4) > 0;
                let config = json!({"kind": if is_fifo { "fifo" } else { "standard" }});
                scene::queue_with(self.client(), &self.scoped(queue), &config);
                self.is_fifo.insert(queue.clone(), is_fifo);
            }
        }
    }

    pub(super) fn fifo_queues(&self) -> BTreeSet<String> {
        let mut names = BTreeSet::from_iter(self.is_fifo.keys().cloned());
        names.retain(|name| self.is_fifo[name]);
        names
    }

    /// The names without the scope, of the queues in a redo's report.
    pub(super) fn named_in(&self, report: &Value) -> Vec<String> {
        let mut names = Vec::from_iter(self.is_fifo.keys().cloned());
        names.retain(|name| {
            let mut reported = rows(&report["queues"]).iter();
            reported.any(|row| row["queue"] == self.scoped(name))
        });
        names
    }

    /// Publishes one batch, and repeats the request until its result is known.
    pub(super) fn publish(&mut self, events: &[Event]) {
        let first = self.events.len();
        let numbered = (first..).zip(events);
        let batch = Value::from_iter(numbered.map(|(number, event)| self.encode(number, event)));

        let key = format!("{}-{first}", self.scope);
        let delay = events[0].delay_seconds.map(|seconds| seconds.to_string());
        let mut headers = vec![("content-type", BATCH), ("idempotency-key", &key)];
        if let Some(delay) = &delay {
            headers.push(("millrace-delay-seconds", delay));
        }

        let topic = format!("/v1/topics/{}", self.scoped(ENTRY));
        TIMEOUT.value("a publish", || {
            let path = format!("{topic}/messages");
            let body = batch.to_string();
            let response = self.client().send("POST", &path, &headers, body.as_bytes());
            if matches!(response.status, 429 | 503 | 504) {
                return Err(response.text());
            }
            response.expect(200);
            Ok(())
        });

        let retained = list_events(self.client(), &format!("{topic}/events"));
        assert_eq!(retained.len(), first + events.len(), "retained events");
        for (event, (_, item)) in events.iter().zip(&retained[first..]) {
            self.events
                .push((*event, time_of_day(&item["accepted_at"])));
        }
    }

    /// Lists all queues, once no message is in transit between groups.
    pub(super) fn list(&self) -> Listing {
        if self.clients.len() > 1 {
            TIMEOUT.until("empty outboxes", || {
                self.clients.iter().all(has_empty_outboxes)
            });
        }

        let mut listing = Listing::default();
        for queue in self.is_fifo.keys() {
            let path = format!("/v1/queues/{}/messages", self.scoped(queue));
            for (_, item) in list_events(self.client(), &path) {
                let sequence = item["sequence"].as_u64().expect("a message has a sequence");
                listing.sequences.push(sequence);
                listing.messages.push(self.decode(queue, &item));
            }
        }
        listing
    }

    /// Receives and acknowledges at most `count` messages.
    pub(super) fn take(&self, queue: &str, count: usize) -> Vec<Sighting> {
        let name = self.scoped(queue);
        let request = json!({"max": count, "visibility_seconds": 3600});
        let received = scene::receive_with(self.client(), &name, &request);

        if !received.is_empty() {
            let response = scene::settle(self.client(), &name, "ack", &received, json!({}));
            let result = response.with(200).json();
            assert_eq!(result["acked"], received.len(), "an ack failed: {result}");
        }
        Vec::from_iter(received.iter().map(|item| self.decode(queue, item)))
    }

    fn encode(&self, number: usize, event: &Event) -> Value {
        json!({
            "specversion": "1.0",
            "id": number.to_string(),
            "source": self.scope,
            "type": event.kind,
            "partitionkey": event.key,
            "data": {"kind": event.kind, "total": event.total, "trail": []},
        })
    }

    fn decode(&self, queue: &str, item: &Value) -> Sighting {
        let number = event_number(item);
        let (event, accepted_ms) = &self.events[number];
        let data = &item["event"]["data"];

        let mut expected = self.encode(number, event);
        expected["data"]["label"] = data["label"].clone();
        expected["data"]["trail"] = data["trail"].clone();
        for (attribute, value) in expected.as_object().expect("a map") {
            let found = &item["event"][attribute];
            assert_eq!(found, value, "invariant 4: no rule makes {item}");
        }

        let mut delay_ms = 0;
        if item["state"] == "delayed" {
            delay_ms = (time_of_day(&item["visible_at"]) + DAY_MS - accepted_ms) % DAY_MS;
        }
        let output = Output {
            queue: queue.to_owned(),
            label: text(&data["label"]),
            trail: rows(&data["trail"]).iter().map(text).collect(),
            delay_ms,
        };
        Sighting {
            event: number,
            output,
        }
    }

    /// Uses the nodes in turn, as the history goes on.
    fn client(&self) -> &Client {
        &self.clients[self.events.len() / 2 % self.clients.len()]
    }

    fn scoped(&self, name: &str) -> String {
        format!("{}-{name}", self.scope)
    }
}

fn has_empty_outboxes(client: &Client) -> bool {
    let metrics = client.metrics();
    metrics
        .lines()
        .filter(|line| line.starts_with("millrace_outbox_deliveries{"))
        .all(|line| line.ends_with(" 0"))
}

fn text(value: &Value) -> String {
    value.as_str().expect("a text").to_owned()
}

/// The milliseconds since midnight of a time in UTC. All delays are shorter than a day.
fn time_of_day(time: &Value) -> u64 {
    let time = text(time);
    let (_, clock) = time.split_once('T').expect("RFC 3339");
    let seconds = clock
        .trim_end_matches('Z')
        .split(':')
        .map(|part| part.parse::<f64>().expect("a number"))
        .fold(0.0, |sum, part| sum * 60.0 + part);
    (seconds * 1000.0).round() as u64
}
