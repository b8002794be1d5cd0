//! Publishes numbered events, and records what was promised for each.
//!
//! Event N has the type and data of sample N % [`SAMPLES`]. Routings read nothing else, so the
//! oracle needs each sample only once.

use std::sync::mpsc::{self, RecvTimeoutError};
use std::thread;
use std::time::Duration;

use millrace_tests::scene::BATCH;
use millrace_tests::{Client, Cluster, Wait};
use serde_json::{Value, json};

use crate::routing::{ENTRY, Routing};

// These three are coprime, so that all their combinations occur.
pub(crate) const TYPES: usize = 6;
pub(crate) const VARIANTS: usize = 5;
/// Enough for a step of 30 % to draw one.
pub(crate) const KEYS: usize = 23;
pub(crate) const SAMPLES: usize = TYPES * VARIANTS;

/// The variant on which both sides may fail.
pub(crate) const OLD_FLAW: usize = 2;
/// The variant on which only the new side may fail.
pub(crate) const NEW_FLAW: usize = 3;

/// Only ends a wait that hangs.
pub(crate) const TIMEOUT: Wait = Wait::at_most(Duration::from_secs(120)).every_ms(100);

/// The outcome that an event must have, given when it was published.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) enum Promise {
    Old,
    New,
    Either,
    /// Either, within one step of a canary with fallback.
    Canary,
    /// The old one, since the change is refused.
    Unchanged,
}

pub(crate) struct Published {
    pub(crate) promise: Promise,
    pub(crate) refusal: Option<String>,
}

/// One publisher, which uses the nodes in turn.
pub(crate) struct Traffic<'a> {
    routing: &'a Routing,
    clients: Vec<Client>,
    requests: usize,
    /// Indexed by the event's number.
    pub(crate) events: Vec<Published>,
}

impl<'a> Traffic<'a> {
    pub(crate) fn new(cluster: &Cluster, routing: &'a Routing) -> Self {
        Self {
            routing,
            clients: cluster.urls().iter().map(|url| Client::new(url)).collect(),
            requests: 0,
            events: Vec::new(),
        }
    }

    /// Publishes one batch, and repeats the request until its result is known.
    pub(crate) fn publish(&mut self, count: usize, promise: Promise) {
        let first = self.events.len();
        let batch = Value::from_iter((first..first + count).map(|number| self.event(number)));
        let key = format!("{}-{first}", self.routing.project);

        let response = TIMEOUT.value("a publish", || self.post(&key, &batch));
        let results = response["messages"].as_array().expect("a list of results");
        assert_eq!(results.len(), count, "{response}");

        self.events.extend(results.iter().map(|result| Published {
            promise,
            refusal: result["error"]["code"].as_str().map(str::to_owned),
        }));
    }

    /// Publishes while `action` runs. The pauses grow, so that a slow action costs few events.
    pub(crate) fn during<T>(&mut self, promise: Promise, action: impl FnOnce() -> T) -> T {
        thread::scope(|scope| {
            // Dropping the sender ends the publisher, also if the action panics.
            let (_running, ended) = mpsc::channel::<()>();
            scope.spawn(move || {
                let mut pause = Duration::from_millis(10);
                while ended.recv_timeout(pause) == Err(RecvTimeoutError::Timeout) {
                    self.publish(TYPES, promise);
                    pause = pause.mul_f32(1.12).min(Duration::from_millis(500));
                }
            });
            action()
        })
    }

    fn post(&mut self, key: &str, batch: &Value) -> Result<Value, String> {
        self.requests += 1;
        let client = &self.clients[self.requests % self.clients.len()];
        let path = format!("{}/messages", self.routing.topic_path(ENTRY));
        let headers = [("content-type", BATCH), ("idempotency-key", key)];

        match client.call("POST", &path, &headers, Some(batch.to_string().as_bytes())) {
            Err(error) => Err(error.to_string()),
            Ok(response) if matches!(response.status, 429 | 503 | 504) => Err(response.text()),
            // Every batch has an event that both sides accept.
            Ok(response) => Ok(response.with(200).json()),
        }
    }

    fn event(&self, number: usize) -> Value {
        let project = &self.routing.project;
        let kind = number % TYPES;
        let mut event = json!({
            "specversion": "1.0",
            "id": number.to_string(),
            "source": project,
            "type": format!("t{kind}"),
            "data": {"kind": kind, "variant": number % VARIANTS, "total": 40, "card": "4242"},
        });
        if self.routing.has_keys {
            event["partitionkey"] = json!(format!("{project}-{}", number % KEYS));
        }
        event
    }
}
