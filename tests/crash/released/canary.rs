//! A canary that the release opens, and that stays open during the whole upgrade.

use std::ops::Range;

use millrace_tests::Client;
use millrace_tests::scene::{consume, counter, move_to, numbers, queue, subscribe, topic};
use serde_json::{Value, json};

/// So many that both sides get some, except once in 2^63 runs.
const EVENTS_PER_NODE: u64 = 64;

/// For each side, the queue behind the first topic and the one behind the second.
const OLD_QUEUES: [&str; 2] = ["fares-old", "tolls-old"];
const NEW_QUEUES: [&str; 2] = ["fares-new", "tolls-new"];

pub(super) struct Canary {
    number: u64,
    published: u64,
}

impl Canary {
    /// Opens a canary on two chained topics that routes half of the events to new queues.
    pub(super) fn open(client: &Client) -> Self {
        for name in OLD_QUEUES.into_iter().chain(NEW_QUEUES) {
            queue(client, name);
            move_to(client, ("queue", name), 1);
        }
        for name in ["fares", "tolls"] {
            topic(client, name);
            move_to(client, ("topic", name), 1);
        }

        let onward = json!({"to": {"topic": "tolls"}});
        subscribe(client, "fares", "onward", &onward);
        subscribe(client, "fares", "keep", &to_queue(OLD_QUEUES[0]));
        subscribe(client, "tolls", "keep", &to_queue(OLD_QUEUES[1]));

        let change = json!({
            "members": [
                {"topic": "fares", "subscription": "keep", "config": to_queue(NEW_QUEUES[0])},
                {"topic": "tolls", "subscription": "keep", "config": to_queue(NEW_QUEUES[1])},
            ],
            "rollout": {"mode": "canary", "share_percent": 50},
        });
        let opened = client.post("/v1/changes", &change).with(201).json();
        Self {
            number: opened["number"].as_u64().unwrap(),
            published: 0,
        }
    }

    /// Checks through each node that both sides get events, and that no event gets a mixture.
    pub(super) fn check(&mut self, urls: &[String]) {
        for url in urls {
            let client = Client::retrying(url);
            let published = self.publish(&client);

            let old_side = take_side(&client, OLD_QUEUES);
            let new_side = take_side(&client, NEW_QUEUES);
            assert!(!old_side.is_empty() && !new_side.is_empty(), "{url}");

            let mut delivered = [old_side, new_side].concat();
            delivered.sort_unstable();
            assert_eq!(delivered, Vec::from_iter(published), "{url}");
        }
    }

    /// Promotes the change. Every further event must take the new side.
    pub(super) fn promote(mut self, client: &Client) {
        client.invoke(&format!("/v1/changes/{}/promote", self.number), &json!({}));
        let published = self.publish(client);

        assert_eq!(take_side(client, NEW_QUEUES), Vec::from_iter(published));
        assert!(take_side(client, OLD_QUEUES).is_empty());
    }

    fn publish(&mut self, client: &Client) -> Range<u64> {
        let range = self.published..self.published + EVENTS_PER_NODE;
        self.published = range.end;

        let events = range.clone().map(|number| {
            json!({"specversion": "1.0", "id": number.to_string(), "source": "/gate",
                "type": "fare", "data": number})
        });
        client
            .post_batch("/v1/topics/fares/messages", &events.collect())
            .expect(200);
        range
    }
}

fn to_queue(name: &str) -> Value {
    json!({"to": {"queue": name}})
}

/// Empties the two queues of a side, which must hold the same events. Returns their numbers.
fn take_side(client: &Client, queues: [&str; 2]) -> Vec<u64> {
    let [fares, tolls] = queues.map(|name| {
        let waiting = counter(client, name, "ready");
        let mut taken = numbers(&consume(client, name, waiting as usize));
        taken.sort_unstable();
        taken
    });

    assert_eq!(fares, tolls, "{queues:?}");
    fares
}
