//! The operator and the consumers, who note what they ask for and what they are told.

use std::ops::RangeInclusive;
use std::thread;
use std::time::Duration;

use millrace_model::Timestamp;
use millrace_tests::{Client, TestResponse, Wait};
use serde_json::{Value, json};

use crate::observe::history_of_exits::{SOON, now_ms};
use crate::scene::{BATCH, numbered};

/// Each event goes to `plain` and `work`. Only `work` has a dead-letter queue.
pub(super) const QUEUES: [&str; 3] = ["plain", "work", "dead"];
pub(super) const MAX_RECEIVES: u64 = 2;
pub(super) const LEASE_SECONDS: u64 = 1;

const JSON: &str = "application/json";

/// A queue, and the sequence of a message in it.
pub(super) type Stay<'a> = (&'a str, u64);

/// When a request can have taken effect, in milliseconds.
pub(super) type Period = RangeInclusive<u64>;

#[derive(Debug)]
pub(super) enum Fact {
    Published {
        number: u64,
        event: u64,
        expires_at: Option<u64>,
    },
    Received {
        stay: Stay<'static>,
        number: u64,
        receive_count: u64,
        asked_at: u64,
    },
    /// A receive that may have leased messages.
    LostReceive { queue: &'static str, asked_at: u64 },
    /// An `ack`, `nack`, `reject` or `delete` that was not refused.
    Settled {
        stay: Stay<'static>,
        verb: &'static str,
        /// That of the lease; a delete has none.
        receive_count: Option<u64>,
        period: Period,
        is_confirmed: bool,
    },
    /// A purge or redrive.
    Emptied {
        queue: &'static str,
        outcome: &'static str,
        count: u64,
        period: Period,
    },
}

pub(super) struct Actor {
    pub(super) facts: Vec<Fact>,
    clients: Vec<Client>,
    /// The index of the client in use. It changes after a failure.
    node: usize,
    random: fastrand::Rng,
    published: u64,
    open_move: Option<Value>,
}

impl Actor {
    pub(super) fn new(urls: &[String], mut random: fastrand::Rng) -> Self {
        Self {
            facts: Vec::new(),
            clients: Vec::from_iter(urls.iter().map(|url| Client::new(url))),
            node: random.usize(..urls.len()),
            random,
            published: 0,
            open_move: None,
        }
    }

    /// Takes one random step of the operator.
    pub(super) fn operate(&mut self) {
        let queue = QUEUES[self.random.usize(..QUEUES.len())];
        match self.random.u32(..100) {
            0..4 => {
                // A purge of messages in transit would restart the history.
                self.finish_move();
                self.empty(queue, "purge", &json!({}), ("purged", "purged"));
            }
            4..8 => self.start_move(queue),
            8..23 => self.empty("dead", "redrive", &json!({"max": 5}), ("moved", "redriven")),
            23..38 => self.delete(queue),
            _ => self.publish(),
        }
        thread::sleep(Duration::from_millis(15));
    }

    /// Receives a few messages, and acks, nacks, rejects or abandons each.
    pub(super) fn consume(&mut self) {
        let queue = QUEUES[self.random.usize(..QUEUES.len())];
        for message in self.receive(queue, 4) {
            match self.random.u32(..10) {
                0..3 => self.settle(queue, "ack", &[message]),
                3..7 => self.settle(queue, "nack", &[message]),
                7 => self.settle(queue, "reject", &[message]),
                _ => {}
            }
        }
        thread::sleep(Duration::from_millis(15));
    }

    /// Acks all messages that are ready.
    pub(super) fn drain(&mut self) {
        for queue in QUEUES {
            let messages = self.receive(queue, 1_000);
            if !messages.is_empty() {
                self.settle(queue, "ack", &messages);
            }
        }
    }

    pub(super) fn finish_move(&mut self) {
        let Some(request) = self.open_move.take() else {
            return;
        };
        Wait::at_most(SOON).until("the end of the move", || {
            let response = self.call("POST", "cluster/move", &[], &request);
            response.is_some_and(|response| response.json()["is_moving"] == false)
        });
    }

    fn start_move(&mut self, queue: &str) {
        self.finish_move();
        let request = json!({"queue": queue, "group": self.random.u32(1..=2)});
        self.call("POST", "cluster/move", &[], &request);
        self.open_move = Some(request);
    }

    fn publish(&mut self) {
        let first = self.published;
        self.published += self.random.u64(1..=8);
        let mut events = Vec::from_iter((first..self.published).map(numbered));
        let mut expires_at = None;
        if self.random.u32(..10) == 0 {
            let at = now_ms() + 100;
            for event in &mut events {
                event["expirytime"] = json!(Timestamp(at).to_string());
            }
            expires_at = Some(at);
        }

        let results = self.call_once_only("topics/orders/messages", BATCH, &json!(events));
        for (number, result) in (first..).zip(results["messages"].as_array().unwrap()) {
            assert_eq!(result["deliveries"], 2, "{result}");
            self.facts.push(Fact::Published {
                number,
                event: result["sequence"].as_u64().unwrap(),
                expires_at,
            });
        }
    }

    /// Purges or redrives. The response counts the messages with `outcome` in `field`.
    fn empty(
        &mut self,
        queue: &'static str,
        verb: &str,
        request: &Value,
        (field, outcome): (&str, &'static str),
    ) {
        let asked_at = now_ms();
        let response = self.call_once_only(&format!("queues/{queue}/{verb}"), JSON, request);
        self.facts.push(Fact::Emptied {
            queue,
            outcome,
            count: response[field].as_u64().unwrap(),
            period: asked_at..=now_ms(),
        });
    }

    fn delete(&mut self, queue: &'static str) {
        let path = format!("queues/{queue}/messages");
        let page = self.call("GET", &format!("{path}?limit=20"), &[], &Value::Null);
        let page = page.map(|page| page.json()).unwrap_or_default();
        let messages = page["items"].as_array().map_or(&[][..], Vec::as_slice);
        let Some(message) = self.random.choice(messages) else {
            return;
        };

        let sequence = message["sequence"].as_u64().unwrap();
        let asked_at = now_ms();
        let response = self.call("DELETE", &format!("{path}/{sequence}"), &[], &Value::Null);
        if response
            .as_ref()
            .is_none_or(|response| response.status == 204)
        {
            self.facts.push(Fact::Settled {
                stay: (queue, sequence),
                verb: "delete",
                receive_count: None,
                period: period_since(asked_at, response.is_some()),
                is_confirmed: response.is_some(),
            });
        }
    }

    fn receive(&mut self, queue: &'static str, max: u32) -> Vec<Value> {
        let asked_at = now_ms();
        let request = json!({"max": max, "visibility_seconds": LEASE_SECONDS});
        let path = format!("queues/{queue}/receive");
        let Some(response) = self.call("POST", &path, &[], &request) else {
            self.facts.push(Fact::LostReceive { queue, asked_at });
            return Vec::new();
        };

        let messages = response.with(200).json()["messages"].take();
        let messages = messages.as_array().unwrap();
        for message in messages {
            self.facts.push(Fact::Received {
                stay: (queue, message["sequence"].as_u64().unwrap()),
                number: message["event"]["data"].as_u64().unwrap(),
                receive_count: message["receive_count"].as_u64().unwrap(),
                asked_at,
            });
        }
        messages.clone()
    }

    fn settle(&mut self, queue: &'static str, verb: &'static str, messages: &[Value]) {
        let receipts = Vec::from_iter(messages.iter().map(|message| &message["receipt"]));
        let mut request = json!({ "receipts": receipts });
        if verb == "nack" {
            request["delay_seconds"] = json!(0);
        }

        let asked_at = now_ms();
        let response = self.call("POST", &format!("queues/{queue}/{verb}"), &[], &request);
        let failures = response.map(|response| response.with(200).json()["failed"].to_string());
        for message in messages {
            let receipt = message["receipt"].to_string();
            if failures
                .as_ref()
                .is_some_and(|text| text.contains(&receipt))
            {
                continue;
            }
            self.facts.push(Fact::Settled {
                stay: (queue, message["sequence"].as_u64().unwrap()),
                verb,
                receive_count: message["receive_count"].as_u64(),
                period: period_since(asked_at, failures.is_some()),
                is_confirmed: failures.is_some(),
            });
        }
    }

    /// Repeats a request with one idempotency key until it succeeds.
    fn call_once_only(&mut self, path: &str, media_type: &str, body: &Value) -> Value {
        let key = self.random.u128(..).to_string();
        let headers = [("content-type", media_type), ("idempotency-key", &key)];
        Wait::at_most(SOON).value(path, || match self.call("POST", path, &headers, body) {
            Some(response) if response.status == 200 => Ok(response.json()),
            other => Err(format!("{:?}", other.map(|response| response.text()))),
        })
    }

    /// Sends a request. Returns `None` if its effect is unknown.
    fn call(
        &mut self,
        method: &str,
        path: &str,
        mut headers: &[(&str, &str)],
        body: &Value,
    ) -> Option<TestResponse> {
        if headers.is_empty() {
            headers = &[("content-type", JSON)];
        }
        let text = body.to_string();
        let body = (method == "POST").then_some(text.as_bytes());

        match self.clients[self.node].call(method, &format!("/v1/{path}"), headers, body) {
            Ok(response) if response.status < 500 => Some(response),
            failure => {
                assert!(
                    !failure
                        .as_ref()
                        .is_ok_and(|response| response.status == 500)
                );
                self.node = (self.node + 1) % self.clients.len();
                None
            }
        }
    }
}

/// A request without a response can take effect at any later time.
fn period_since(asked_at: u64, has_response: bool) -> Period {
    if has_response {
        asked_at..=now_ms()
    } else {
        asked_at..=u64::MAX
    }
}
