//! A full queue makes the group apply only a part of a step. The other events are planned again.

use millrace_tests::{Broker, Client, eventually};
use serde_json::{Value, json};

use super::{TIMEOUT, deploy, get, publish_batch, score_of};
use crate::plugins::hostile::moody;
use crate::scene::{
    move_to, queue_with, receive, settle, shipped, subscribe, topic, upload_version,
};

/// A subscription into a queue with space for five messages, and a deployment of the same counter
/// with the configuration `next`.
fn deployed((present, next): (&Value, &Value), mut deployment: Value) -> Broker {
    let broker = Broker::start();
    let client = broker.client();
    topic(&client, "t");
    queue_with(&client, "q", &json!({"max_entries": 5}));
    for version in ["1", "2"] {
        upload_version(&client, "counter", version, &shipped("event-counter")).expect(201);
    }
    let plugin = json!({"name": "counter", "version": "1", "config": present});
    let config = json!({"run": "from_events", "plugin": plugin, "to": {"queue": "q"}});
    subscribe(&client, "t", "s", &config);
    deployment["plugin"] = json!({"name": "counter", "version": "2", "config": next});
    deploy(&client, deployment);
    broker
}

/// Waits until the queue is full, and then consumes all events: an attribute of each.
fn consume(client: &Client, attribute: &str) -> Vec<u64> {
    eventually("a full queue", TIMEOUT, || {
        get(client, "cursor")["obstacle"]["code"] == "queue_full"
    });
    consume_all(client, attribute)
}

fn consume_all(client: &Client, attribute: &str) -> Vec<u64> {
    let mut numbers = Vec::new();
    eventually("the last event", TIMEOUT, || {
        let is_done = get(client, "cursor")["lag"] == 0;
        let messages = receive(client, "q", 100);
        if !messages.is_empty() {
            settle(client, "q", "ack", &messages, json!({})).expect(200);
        }
        numbers.extend(messages.iter().map(|message| {
            let text = message["event"][attribute].as_str().expect("an attribute");
            text.parse::<u64>().expect("a number")
        }));
        is_done
    });
    numbers
}

#[test]
fn a_tried_version_does_not_take_repeated_events_for_duplicates() {
    let once = json!({"by": "id", "at_most": 1});
    for deployment in [
        json!({"guard": {}}),
        json!({"mode": "canary", "share_percent": 50}),
    ] {
        let broker = deployed((&once, &once), deployment.clone());
        let client = broker.client();
        publish_batch(&client, "order", (1..=15).chain([3, 12]));
        let expected = Vec::from_iter(1..=15);
        assert_eq!(consume(&client, "id"), expected, "{deployment}");
    }
}

#[test]
fn a_tried_version_keeps_its_own_count_over_a_full_queue() {
    // The versions count under different keys, so the stored state cannot stand in for the copy on
    // which the previous version is compared.
    let configs = (&json!({"by": "source"}), &json!({"by": "type"}));
    let broker = deployed(configs, json!({"guard": {}}));
    let client = broker.client();
    publish_batch(&client, "order", 1..=15);
    assert_eq!(consume(&client, "count"), Vec::from_iter(1..=15));
    assert_eq!(get(&client, "state")["items"][0]["value"], "15");
    let score = score_of(&client, 15);
    assert_eq!([&score["events"], &score["drifted"]], [15, 0]);
}

#[test]
fn a_trial_scores_each_event_once_although_its_topic_moves() {
    let configs = (&json!({"by": "source"}), &json!({"by": "type"}));
    let broker = deployed(configs, json!({"guard": {}}));
    let client = broker.client();
    publish_batch(&client, "order", 1..=15);
    eventually("a full queue", TIMEOUT, || {
        get(&client, "cursor")["obstacle"]["code"] == "queue_full"
    });
    for group in [2, 1, 2, 1] {
        move_to(&client, ("topic", "t"), group);
    }
    assert_eq!(consume_all(&client, "count"), Vec::from_iter(1..=15));
    let score = score_of(&client, 15);
    assert_eq!([&score["events"], &score["drifted"]], [15, 0]);
}

#[test]
fn a_stateless_shadow_is_scored_once_for_each_event() {
    let broker = Broker::start();
    let client = broker.client();
    topic(&client, "t");
    queue_with(&client, "q", &json!({"max_entries": 5}));
    for version in ["1", "2"] {
        upload_version(&client, "moody", version, &moody()).expect(201);
    }
    let config = json!({
        "run": "from_events", "plugin": {"name": "moody", "version": "1"},
        "to": {"destinations": {"good": {"queue": "q"}}},
    });
    subscribe(&client, "t", "s", &config);
    let shadow = json!({"plugin": {"name": "moody", "version": "2"}, "mode": "shadow"});
    deploy(&client, shadow);
    publish_batch(&client, "order", 1..=15);
    assert_eq!(consume(&client, "id"), Vec::from_iter(1..=15));
    assert_eq!(score_of(&client, 15)["events"], 15);
    let metrics = client.metrics();
    assert!(metrics.contains("outcome=\"delivered\"} 15\n"), "{metrics}");
}
