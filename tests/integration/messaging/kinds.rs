//! The kinds of queues, and deduplication.

use std::collections::BTreeMap;
use std::time::Duration;

use millrace_tests::{Broker, Client};
use serde_json::{Value, json};

use crate::scene::{
    await_counter, counter, publish, queue, queue_with, receive, settle, subscribe, topic,
};

/// Sends an event with a key to a queue.
fn send(client: &Client, queue: &str, key: &str, data: &Value) {
    let event = event(key, data);
    let path = format!("/v1/queues/{queue}/messages");
    client.post_event(&path, &event).expect(200);
}

fn event(key: &str, data: &Value) -> Value {
    json!({"specversion": "1.0", "id": data.to_string(), "source": "/test", "type": "test",
        "partitionkey": key, "data": data})
}

fn data(messages: &[Value]) -> Vec<&Value> {
    let data = messages.iter().map(|message| &message["event"]["data"]);
    data.collect()
}

#[test]
fn a_fifo_queue_wants_a_key() {
    let broker = Broker::start();
    let client = broker.client();
    queue_with(&client, "q", &json!({"kind": "fifo"}));
    let path = "/v1/queues/q/messages";
    let refused = client.post(path, &json!("x"));
    refused.refused(422, "missing_partition_key");
    let shown = client.read("/v1/queues/q");
    assert_eq!(shown["kind"], "fifo", "{shown}");
}

#[test]
fn consumers_side_by_side_get_each_key_in_order() {
    const KEYS: u64 = 5;
    const EVENTS: u64 = 40;
    let broker = Broker::start();
    let client = broker.client();
    queue_with(&client, "q", &json!({"kind": "fifo"}));
    for number in 0..KEYS * EVENTS {
        let key = format!("k{}", number % KEYS);
        send(&client, "q", &key, &json!({"key": key, "number": number}));
    }
    let consume = |_| {
        let client = broker.client();
        let mut seen = Vec::new();
        loop {
            let got = receive(&client, "q", 3);
            if got.is_empty() && counter(&client, "q", "ready") == 0 {
                return seen;
            }
            // Whoever is slow is not overtaken.
            std::thread::sleep(Duration::from_millis(got.len() as u64));
            seen.extend(got.iter().map(|message| message["event"]["data"].clone()));
            if !got.is_empty() {
                settle(&client, "q", "ack", &got, json!({})).expect(200);
            }
        }
    };
    let seen: Vec<Vec<Value>> = std::thread::scope(|scope| {
        let consumers: Vec<_> = (0..4).map(|at| scope.spawn(move || consume(at))).collect();
        let ended = consumers.into_iter().map(|it| it.join().expect("no panic"));
        ended.collect()
    });
    assert_eq!(
        seen.iter().map(Vec::len).sum::<usize>() as u64,
        KEYS * EVENTS
    );
    for own in seen {
        let mut last = BTreeMap::new();
        for data in own {
            let (key, number) = (data["key"].to_string(), data["number"].as_u64());
            assert!(last.insert(key, number) < Some(number), "{data} came late");
        }
    }
}

#[test]
fn a_subscription_brings_events_without_a_key_in_order() {
    let broker = Broker::start();
    let client = broker.client();
    queue_with(&client, "q", &json!({"kind": "fifo"}));
    topic(&client, "t");
    subscribe(&client, "t", "s", &json!({"to": {"queue": "q"}}));
    (0..3).for_each(|number| drop(publish(&client, "t", &json!(number))));
    let first = receive(&client, "q", 1);
    assert_eq!(data(&first), [&json!(0)]);
    assert!(receive(&client, "q", 10).is_empty(), "the others wait");
    settle(&client, "q", "ack", &first, json!({})).expect(200);
    assert_eq!(data(&receive(&client, "q", 10)), [&json!(1), &json!(2)]);
}

#[test]
fn kinds_of_queues_do_not_mix() {
    let broker = Broker::start();
    let client = broker.client();
    queue_with(&client, "ordered", &json!({"kind": "fifo"}));
    queue(&client, "plain");
    let dead_letter = json!({"dead_letter": {"queue": "plain", "max_receives": 3}, "kind": "fifo"});
    let refused = client.put("/v1/queues/other", &dead_letter);
    refused.refused(409, "kinds_differ");
    let refused = client.put("/v1/queues/plain", &json!({"kind": "fifo"}));
    refused.refused(409, "already_exists");
    let refused = client.post("/v1/queues/ordered/redrive", &json!({"to": "plain"}));
    refused.refused(409, "kinds_differ");
}

#[test]
fn events_are_known_by_their_data() {
    let broker = Broker::start();
    let client = broker.client();
    let config = json!({"content_deduplication": true});
    queue_with(&client, "q", &config);
    client.create("/v1/topics/t", &config);
    for path in ["/v1/queues/q/messages", "/v1/topics/t/messages"] {
        let send = |data: &Value| {
            let answer = client.invoke(path, data);
            answer["messages"][0]["sequence"].clone()
        };
        let first = send(&json!({"order": 1}));
        assert_eq!(send(&json!({"order": 1})), first);
        assert_ne!(send(&json!({"order": 2})), first);
        // Events without data have nothing to be known by: both are accepted.
        let bare = |id: &str| {
            let event = json!({"specversion": "1.0", "id": id, "source": "/t", "type": "t"});
            let answer = client.post_event(path, &event);
            answer.with(200).json()["messages"][0]["sequence"].clone()
        };
        assert_ne!(bare("1"), bare("2"));
    }
    assert_eq!(receive(&client, "q", 10).len(), 4);
}

#[test]
fn events_are_known_among_those_of_their_key() {
    let broker = Broker::start();
    let client = broker.client();
    let config = json!({"deduplication_by_key": true});
    queue_with(&client, "q", &config);
    client.create("/v1/topics/t", &config);
    for path in ["/v1/queues/q/messages", "/v1/topics/t/messages"] {
        let send = |key: &str| {
            let headers = [
                ("content-type", "application/json"),
                ("ce-specversion", "1.0"),
                ("ce-id", key),
                ("ce-source", "/t"),
                ("ce-type", "t"),
                ("ce-partitionkey", key),
                ("ce-deduplicationid", "1"),
            ];
            let answer = client.send("POST", path, &headers, b"{}").with(200).json();
            answer["messages"][0]["sequence"].clone()
        };
        let first = send("a");
        assert_ne!(send("b"), first);
        assert_eq!(send("a"), first);
    }
}

#[test]
fn urgent_messages_come_first() {
    let broker = Broker::start();
    let client = broker.client();
    queue_with(&client, "q", &json!({"kind": "priority"}));
    let send = |priority: &str, data: &str| {
        let headers = [
            ("content-type", "application/json"),
            ("ce-priority", priority),
        ];
        let required = [
            ("ce-specversion", "1.0"),
            ("ce-id", data),
            ("ce-source", "/t"),
            ("ce-type", "t"),
        ];
        let headers: Vec<_> = headers.into_iter().chain(required).collect();
        let data = format!("\"{data}\"");
        client.send("POST", "/v1/queues/q/messages", &headers, data.as_bytes())
    };
    for (priority, data) in [("0", "low"), ("31", "urgent"), ("7", "usual")] {
        send(priority, data).expect(200);
    }
    send("32", "none").refused(422, "out_of_range");
    send("high", "none").refused(422, "out_of_range");
    // A topic refuses it as well, wherever its subscriptions lead.
    topic(&client, "t");
    let mut event = event("k", &json!("none"));
    event["priority"] = json!(32);
    let publish = client.post_event("/v1/topics/t/messages", &event);
    publish.refused(422, "out_of_range");
    // One receive in 16 goes by turns, and gives the low one first.
    let got = receive(&client, "q", 10);
    let order = [json!("urgent"), json!("usual"), json!("low")];
    let by_turn = [json!("low"), json!("urgent"), json!("usual")];
    let got: Vec<Value> = data(&got).into_iter().cloned().collect();
    assert!(got == order || got == by_turn, "{got:?}");
}

#[test]
fn a_delayed_message_can_be_cancelled() {
    let broker = Broker::start();
    let client = broker.client();
    queue_with(&client, "q", &json!({"delay_seconds": 3600}));
    let sequence = &crate::scene::send(&client, "q", &json!("x"))["sequence"];
    let path = format!("/v1/queues/q/messages/{sequence}");
    client.delete(&path).expect(204);
    assert_eq!(counter(&client, "q", "delayed"), 0);
    client.delete(&path).refused(404, "message_not_found");
    queue(&client, "r");
    crate::scene::send(&client, "r", &json!("x"));
    let leased = receive(&client, "r", 1);
    let path = format!("/v1/queues/r/messages/{}", leased[0]["sequence"]);
    client.delete(&path).refused(409, "message_leased");
}

#[test]
fn an_expired_message_is_not_received() {
    let broker = Broker::start();
    let client = broker.client();
    queue(&client, "q");
    let send = |expires: &str| {
        let mut event = event("k", &json!("weather"));
        event["expirytime"] = json!(expires);
        client.post_event("/v1/queues/q/messages", &event)
    };
    send("2020-01-01T00:00:00Z").expect(200);
    send("2999-01-01T00:00:00Z").expect(200);
    send("soon").refused(400, "invalid_attribute");
    await_counter(&client, "q", "ready", 1, Duration::from_secs(25));
}
