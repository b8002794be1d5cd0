//! A subscription with batch windows. Each of its versions removes `card`, on either side or both.
//!
//! Windows end by their size alone, so no result depends on the speed of the machine.

use std::collections::{BTreeMap, BTreeSet};

use millrace_tests::eventually;
use serde_json::{Value, json};

use super::super::{SUBSCRIPTION, TIMEOUT, read};
use super::Run;
use crate::scene::{jq, post_all, queue, receive, settle, subscribe, topic};

const QUEUES: [&str; 2] = ["q0", "q1"];

/// The variant of each part. Variant 0 of the first or last one redacts nothing.
#[derive(Clone, Copy)]
struct Parts([u8; 3]);

impl Parts {
    fn stages(self) -> Value {
        let [first, size, last] = self.0;
        let redacts = |variant| if variant > 0 { "del(.card)" } else { "." };
        let config = json!({"mode": "batch", "seconds": 86_400, "count": 3 + size});
        json!([
            jq(&format!(r#"{} | .via = {first} | set_attr("partitionkey"; .user)"#, redacts(first))),
            {"name": "window", "version": "1.0.0", "config": config},
            jq(&format!("map({} | .by = {last})", redacts(last))),
        ])
    }
}

pub(super) struct Windows {
    /// The version that was deployed last.
    parts: Parts,
    contents: BTreeMap<u64, Value>,
    published: BTreeSet<u64>,
    /// The events of each key that began during a canary, while its share stayed the same.
    probes: Vec<Vec<u64>>,
}

/// The parts of a subscription or a listed version that make its content.
fn content(holder: &Value) -> Value {
    json!([holder["filter"], holder["plugins"], holder["to"]])
}

impl Windows {
    pub(super) fn new(run: &mut Run) -> Self {
        let parts = Parts([run.rng.u8(..2), 0, 1]);
        topic(&run.client, "t");
        QUEUES.iter().for_each(|name| queue(&run.client, name));
        let config =
            json!({"run": "from_events", "plugins": parts.stages(), "to": {"queue": "q0"}});
        subscribe(&run.client, "t", "s", &config);
        Self {
            parts,
            contents: BTreeMap::new(),
            published: BTreeSet::new(),
            probes: Vec::new(),
        }
    }

    pub(super) fn step(&mut self, run: &mut Run) {
        let is_tried = read(&run.client, "")["canary"].is_object();
        match run.rng.u8(..10) {
            0..4 => self.publish_some(run),
            4..7 if is_tried => {
                let verb = if run.rng.bool() {
                    "promote"
                } else {
                    "rollback"
                };
                run.post("t", &format!("deployments/latest/{verb}"), &json!({}))
                    .expect(200);
            }
            4..7 => self.deploy(run),
            7 if run.is_numbered => Self::roll_back(run),
            8 if run.is_numbered => Self::update(run),
            _ => {
                let before = run.client.get(SUBSCRIPTION).with(200);
                let after = run.client.put(SUBSCRIPTION, &before.json()).with(200);
                assert_eq!(before.header("etag"), after.header("etag"), "invariant 2");
            }
        }
        if run.is_numbered {
            for version in read(&run.client, "/versions")["items"].as_array().unwrap() {
                let known = self.contents.entry(version["number"].as_u64().unwrap());
                assert_eq!(
                    *known.or_insert(content(version)),
                    content(version),
                    "invariant 1"
                );
            }
        }
    }

    fn publish_some(&mut self, run: &mut Run) {
        let users = Vec::from_iter((0..3).map(|_| run.rng.u8(..6).to_string()));
        self.publish(run, &users);
    }

    /// Publishes an event for each user, and waits until they are in their windows.
    fn publish(&mut self, run: &mut Run, users: &[String]) -> Vec<u64> {
        let numbers = Vec::from_iter(users.iter().map(|_| run.next()));
        let events = users.iter().zip(&numbers).map(|(user, n)| {
            json!({"specversion": "1.0", "id": n.to_string(), "source": "/", "type": "order",
                "data": {"n": n, "user": user, "card": "4111"}})
        });
        post_all(&run.client, "topics/t", None, events);
        self.published.extend(&numbers);
        eventually("the windows", TIMEOUT, || {
            read(&run.client, "/cursor")["lag"] == 0
        });
        numbers
    }

    fn deploy(&mut self, run: &mut Run) {
        let Parts(mut parts) = self.parts;
        for _ in 0..run.rng.u8(1..=3) {
            // Format 3 is safe only while the first part stays.
            let part = run.rng.usize(usize::from(!run.is_numbered)..3);
            parts[part] = (parts[part] + run.rng.u8(1..3)) % 3;
        }
        if run.is_numbered && run.rng.bool() {
            // The redaction moves to the other side.
            let (variant, was_late) = (run.rng.u8(1..3), self.parts.0[0] == 0);
            (parts[0], parts[2]) = if was_late { (variant, 0) } else { (0, variant) };
        }
        if parts[0] == 0 && parts[2] == 0 {
            parts[2] = 1;
        }
        self.parts = Parts(parts);
        let guard = json!({"min_events": 1_000_000});
        let mut request = match run.rng.u8(..6) {
            0 => json!({"mode": "shadow", "guard": guard}),
            1 => json!({"guard": guard}),
            2 | 3 => json!({"mode": "canary", "share_percent": 50, "guard": guard}),
            _ => json!({}),
        };
        request["plugins"] = self.parts.stages();
        let response = run.post("t", "deployments", &request);
        if response.status == 409 {
            return drop(response.fails(409, "limit_reached"));
        }
        response.expect(201);
        self.publish_some(run);
        if request["mode"] == "canary" && run.is_numbered {
            let user = format!("probe-{}", run.next());
            let numbers = self.publish(run, &vec![user; 7]);
            self.probes.push(numbers);
        }
    }

    fn roll_back(run: &mut Run) {
        let listed = read(&run.client, "/versions")["items"].take();
        let version = run.rng.choice(listed.as_array().unwrap()).unwrap();
        let request = json!({"use_version": version["number"]});
        let done = run
            .post("t", "deployments/latest/rollback", &request)
            .with(200);
        let now = read(&run.client, "");
        assert_eq!(
            content(&now),
            content(version),
            "invariant 3: {}",
            done.text()
        );
        assert!(now["canary"].is_null(), "invariant 3");
    }

    /// Changes the filter, which takes all events in either form, or the queue.
    fn update(run: &mut Run) {
        let mut config = read(&run.client, "");
        match run.rng.u8(..3) {
            0 => config["to"] = json!({"queue": run.rng.choice(QUEUES)}),
            _ if config["filter"].is_null() => {
                config["filter"] = json!({"match": {"type": ["order"]}});
            }
            _ => config["filter"] = Value::Null,
        }
        let response = run.client.put(SUBSCRIPTION, &config);
        assert!(
            response.status == 200 || response.code() == "limit_reached",
            "{}",
            response.text()
        );
    }

    /// Fills all windows, and checks their outputs.
    pub(super) fn finish(mut self, run: &mut Run) {
        let mut items = Vec::new();
        eventually("the last window", TIMEOUT, || {
            let timers = read(&run.client, "/state?timers=true")["items"].take();
            let timers = timers.as_array().unwrap().iter();
            let users = timers.map(|it| {
                it["attributes"]["partitionkey"]
                    .as_str()
                    .unwrap()
                    .to_owned()
            });
            let users = Vec::from_iter(users);
            if !users.is_empty() {
                self.publish(run, &users);
            }
            for name in QUEUES {
                let messages = receive(&run.client, name, 1_000);
                for message in &messages {
                    assert!(
                        !message.to_string().contains("millraceversions"),
                        "{message}"
                    );
                    items.extend(message["event"]["data"].as_array().unwrap().clone());
                }
                if !messages.is_empty() {
                    settle(&run.client, name, "ack", &messages, json!({})).expect(200);
                }
            }
            assert_eq!(read(&run.client, "/parked")["items"], json!([]));
            items.len() >= self.published.len()
        });
        let leaked = Vec::from_iter(items.iter().filter(|it| it.get("card").is_some()));
        assert!(leaked.is_empty(), "invariant 4: {leaked:?}");
        let by_number = BTreeMap::from_iter(items.iter().map(|it| (it["n"].as_u64().unwrap(), it)));
        assert!(
            by_number.keys().eq(&self.published) && by_number.len() == items.len(),
            "invariant 4"
        );
        for probe in &self.probes {
            let firsts = BTreeSet::from_iter(probe.iter().map(|it| by_number[it]["via"].as_u64()));
            assert_eq!(firsts.len(), 1, "invariant 5: events {probe:?}");
        }
    }
}
