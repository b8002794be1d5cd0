//! Random deployments, updates, rollbacks, events, firings, redos, imports and crashes, with one
//! switch from format 3. `VERSIONS_SEED` selects another run.
//!
//! 1. A number never changes its content.
//! 2. A `PUT` of a `GET` changes nothing.
//! 3. A rollback to a version puts exactly that version in force.
//! 4. Each window is delivered once, and without a field that every version removes.
//! 5. At a fixed share, one version handles all new windows of a key.
//! 6. With a fallback, an event fails only if the version in force fails on it.
//! 7. A redo never retracts a message without sending its correction.
//! 8. An import is visible completely or not at all.

mod windows;

use std::collections::BTreeSet;

use fastrand::Rng;
use millrace_tests::{Broker, Client, eventually};
use serde_json::{Value, json};

use self::windows::Windows;
use super::TIMEOUT;
use crate::scene::{
    audit, drain, get, jq, numbered, numbers, post_all, queue, receive, settle, subscribe, topic,
    wait_for_job,
};

const STEPS_AT_FORMAT_3: u32 = 12;
const STEPS: u32 = 90;

struct Run {
    broker: Broker,
    client: Client,
    rng: Rng,
    is_numbered: bool,
    /// The last number in an event, key or import.
    last: u64,
}

#[test]
fn random_changes_keep_the_invariants() {
    let seed = std::env::var("VERSIONS_SEED").map_or(1, |it| it.parse().unwrap());
    let mut run = Run::start(seed);
    let mut windows = Windows::new(&mut run);
    for _ in 0..STEPS_AT_FORMAT_3 {
        windows.step(&mut run);
    }
    run.switch_format();
    for _ in 0..STEPS {
        match run.rng.u8(..30) {
            0 => run.crash(),
            1 | 2 => run.fall_back(),
            3 | 4 => run.redo(),
            5 => run.import(),
            _ => windows.step(&mut run),
        }
    }
    // Whatever the seed, each has its turn.
    run.fall_back();
    run.redo();
    run.import();
    windows.finish(&mut run);
    audit(&mut run.broker);
}

impl Run {
    fn start(seed: u64) -> Self {
        let broker = Broker::start_with(|it| {
            it.set("MILLRACE_FORMAT_VERSION_MAX", "3");
            // A move of its topic ends an unfinished import.
            it.stop_shuffling();
        });
        let client = broker.client();
        for name in ["fallback", "redo", "import"] {
            topic(&client, name);
            queue(&client, name);
            let run = if name == "import" {
                "from_events"
            } else {
                "at_publish"
            };
            let config = json!({"plugin": jq("."), "run": run, "to": {"queue": name}});
            subscribe(&client, name, "s", &config);
        }
        queue(&client, "redone");
        Self {
            broker,
            client,
            rng: Rng::with_seed(seed),
            is_numbered: false,
            last: 0,
        }
    }

    fn crash(&mut self) {
        self.client = self.broker.kill_and_restart();
    }

    fn may_crash(&mut self) {
        if self.rng.u8(..4) == 0 {
            self.crash();
        }
    }

    fn switch_format(&mut self) {
        self.broker.set("MILLRACE_FORMAT_VERSION_MAX", "5");
        self.crash();
        let is_raised = || get(&self.client, "cluster")["format_version"] == 5;
        eventually("the switch", TIMEOUT, is_raised);
        self.is_numbered = true;
    }

    fn next(&mut self) -> u64 {
        self.last += 1;
        self.last
    }

    fn post(&self, topic: &str, path: &str, body: &Value) -> millrace_tests::TestResponse {
        self.client
            .post(&format!("/v1/topics/{topic}/subscriptions/s/{path}"), body)
    }

    /// Publishes new events, and returns their numbers and the first sequence.
    fn publish(&mut self, topic: &str, count: usize) -> (BTreeSet<u64>, Value) {
        let all = BTreeSet::from_iter((0..count).map(|_| self.next()));
        let events = all.iter().copied().map(numbered);
        let mut accepted = post_all(&self.client, &format!("topics/{topic}"), None, events);
        (all, accepted[0]["sequence"].take())
    }

    fn drain(&self, queue: &str) -> Vec<u64> {
        eventually("the deliveries", TIMEOUT, || self.is_settled());
        let all = drain(&self.client, queue);
        all.iter().map(|it| it.as_u64().unwrap()).collect()
    }

    /// Whether no message is on its way to another group.
    fn is_settled(&self) -> bool {
        let metrics = self.client.metrics();
        let mut outboxes = metrics
            .lines()
            .filter(|it| it.starts_with("millrace_outbox_deliveries"));
        outboxes.all(|it| it.ends_with(" 0"))
    }

    fn fall_back(&mut self) {
        let failing = |every: u64| jq(&format!(r#"if . % {every} == 0 then error("no") end"#));
        let own = self.rng.u64(5..8);
        let new = match self.rng.bool() {
            true => failing(2),
            false => jq(r#"if . % 2 == 0 then to(tostring) end"#),
        };
        let guard = json!({"min_events": 1_000_000});
        let canary = json!({"plugin": new, "mode": "canary", "share_percent": self.rng.u8(50..=100),
            "fallback": true, "guard": guard});
        self.post("fallback", "deployments", &json!({"plugin": failing(own)}))
            .expect(201);
        self.post("fallback", "deployments", &canary).expect(201);
        self.may_crash();
        let (all, _) = self.publish("fallback", 32);
        let delivered = self.drain("fallback");
        for number in all.into_iter().filter(|it| it % own != 0) {
            let copies = delivered.iter().filter(|it| **it == number).count();
            assert_eq!(copies, 1, "invariant 6: event {number}");
        }
        self.post("fallback", "deployments/latest/rollback", &json!({}))
            .expect(200);
    }

    fn redo(&mut self) {
        let deploy = |run: &Self, queue: &str| {
            run.post("redo", "deployments", &json!({"to": {"queue": queue}}))
                .expect(201);
        };
        deploy(self, "redo");
        let (all, first) = self.publish("redo", 12);
        eventually("the deliveries", TIMEOUT, || self.is_settled());
        let consumed = receive(&self.client, "redo", self.rng.u32(1..8));
        settle(&self.client, "redo", "ack", &consumed, json!({})).expect(200);
        let consumed = BTreeSet::from_iter(numbers(&consumed));
        deploy(self, "redone");
        let is_waiting_only = self.rng.u8(..3) > 0;
        let request = json!({"from": {"sequence": first}, "waiting_only": is_waiting_only});
        self.post("redo", "redo", &request).expect(202);
        self.may_crash();
        let done = wait_for_job(
            &self.client,
            "/v1/topics/redo/subscriptions/s/redo",
            TIMEOUT,
        );
        let expected = if is_waiting_only {
            &all - &consumed
        } else {
            all
        };
        let mut sent = self.drain("redone");
        sent.sort_unstable();
        assert_eq!(sent, Vec::from_iter(expected), "invariant 7");
        assert_eq!(self.drain("redo"), [0; 0]);
        assert_eq!(done["consumed"]["repeated"], consumed.len(), "{done}");
    }

    fn import(&mut self) {
        let state = |run: &Self| {
            let read = |query| {
                get(
                    &run.client,
                    &format!("topics/import/subscriptions/s/state{query}"),
                )
            };
            [
                read("")["items"].take(),
                read("?timers=true")["items"].take(),
            ]
        };
        let (before, id, is_abandoned) = (state(self), self.next(), self.rng.u8(..4) == 0);
        let (mut values, mut timers) = (Vec::new(), Vec::new());
        for part in 0..3 - u8::from(is_abandoned) {
            assert_eq!(state(self), before, "invariant 8");
            let key = format!("{:06}", self.next());
            let value = json!({"key": key, "value": "v"});
            let timer = json!({"key": key, "value": "t", "due_at": "2100-01-01T00:00:00.000Z"});
            let request = json!({"items": [value, timer], "reset": true,
                "import": {"id": id, "part": part, "last": part == 2}});
            for _ in 0..self.rng.u8(1..=2) {
                self.post("import", "state", &request).expect(200);
                self.may_crash();
            }
            values.push(value);
            timers.push(timer);
        }
        let expected = if is_abandoned {
            before
        } else {
            [json!(values), json!(timers)]
        };
        assert_eq!(state(self), expected, "invariant 8");
    }
}
