//! What a prepare refuses, its idempotency key, and moves of a queue with open transactions.

use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::Duration;

use millrace_tests::{Broker, Client, TestResponse, eventually};
use serde_json::{Value, json};

use super::{end, event, furnish, prepare};
use crate::messaging::idempotency::move_to;
use crate::scene::{counter, drain, keyed, queue_with, subscribe, topic};

const PREPARE: &str = "/v1/queues/tx/transactions";

fn prepare_to(client: &Client, destinations: &[Value], event: &Value) -> TestResponse {
    let message = |to| json!({"to": to, "event": event});
    let messages: Vec<_> = destinations.iter().map(message).collect();
    client.post(PREPARE, &json!({ "messages": messages }))
}

/// The group of a topic, which is that of a new queue with its name.
fn group_of(client: &Client, topic: &str) -> u64 {
    let shown = client.put(&format!("/v1/queues/{topic}"), &json!({}));
    let shown = shown.with(201).json();
    shown["group"].as_u64().expect("a group")
}

#[test]
fn a_prepare_refuses_what_its_commit_would_refuse() {
    let broker = Broker::start();
    let client = broker.client();
    furnish(&client, &json!({"transactions": {}}));
    let brief = json!({"retention_seconds": 60, "max_entries": 1});
    queue_with(&client, "brief", &brief);
    let strict = json!({"key_required": true, "schema": {"type": "integer"}});
    client.create("/v1/topics/strict", &strict);
    let tagged = json!({"to": {"queue": "brief"}, "filter": {"tags": ["brief"]}});
    subscribe(&client, "strict", "brief", &tagged);
    let with = |attributes: Value| {
        let mut event = event(&json!(1));
        let attributes = attributes.as_object().expect("an object").clone();
        event.as_object_mut().expect("an object").extend(attributes);
        event
    };
    let (topic, queue) = (json!({"topic": "strict"}), json!({"queue": "brief"}));
    let late = "2099-01-01T00:00:00Z";
    let wrong_data = json!({"partitionkey": "k", "data": "x"});
    let too_late = json!({"partitionkey": "k", "deliverat": late, "tags": "brief"});
    for (to, attributes, code, place) in [
        (&topic, json!({}), "missing_partition_key", "partitionkey"),
        (&topic, wrong_data, "schema_violation", "data"),
        (&topic, too_late.clone(), "out_of_range", "deliverat"),
        (&queue, too_late, "out_of_range", "deliverat"),
    ] {
        let response = prepare_to(&client, std::slice::from_ref(to), &with(attributes));
        let problem = response.refused(422, code);
        assert_eq!(problem["pointer"], format!("/messages/0/event/{place}"));
    }
    let two = prepare_to(&client, &[queue.clone(), queue], &with(json!({})));
    assert_eq!(two.refused(422, "out_of_range")["pointer"], "/messages");
    assert_eq!(counter(&client, "tx", "delayed"), 0);
    // The filter keeps this event from the queue that would drop it.
    let filtered = with(json!({"partitionkey": "k", "deliverat": late}));
    let id = prepare_to(&client, &[topic], &filtered).with(201).json()["id"].as_u64();
    end(&client, id.expect("a number"), "commit").expect(200);
}

#[test]
fn a_transaction_and_its_topics_stay_in_one_group() {
    let broker = Broker::start_with_flags(&["--groups", "2"]);
    let client = broker.client();
    topic(&client, "a");
    topic(&client, "b");
    let [home, away] = ["a", "b"].map(|name| group_of(&client, name));
    assert_ne!(home, away);
    queue_with(&client, "tx", &json!({"transactions": {}}));
    let dead_letter = json!({"dead_letter": {"queue": "tx", "max_receives": 1}});
    queue_with(&client, "source", &dead_letter);
    move_to(&client, "tx", home);
    let (a, b, event) = (
        json!({"topic": "a"}),
        json!({"topic": "b"}),
        event(&json!(1)),
    );
    for destinations in [vec![a.clone(), b.clone()], vec![b]] {
        prepare_to(&client, &destinations, &event).refused(409, "groups_differ");
    }
    let open = || prepare_to(&client, std::slice::from_ref(&a), &event);
    let id = open().with(201).json()["id"].as_u64().expect("a number");
    let ask = |queue| client.post("/v1/cluster/move", &json!({"queue": queue, "group": away}));
    for queue in ["tx", "source"] {
        ask(queue).refused(409, "groups_differ");
    }
    end(&client, id, "commit").expect(200);

    // A transaction that is prepared while the move begins can be committed too.
    let has_moved = AtomicBool::new(false);
    thread::scope(|scope| {
        scope.spawn(|| {
            for _ in 0..20 {
                let Some(id) = open().json()["id"].as_u64() else {
                    continue;
                };
                eventually("the commit", Duration::from_secs(30), || {
                    end(&client, id, "commit").status == 200 || has_moved.load(Ordering::SeqCst)
                });
            }
        });
        eventually("the move", Duration::from_secs(60), || {
            ask("tx").status == 200
        });
        has_moved.store(true, Ordering::SeqCst);
    });
    let open = ["ready", "delayed"].map(|state| counter(&client, "tx", state));
    assert_eq!(open, [0, 0], "no transaction was stranded");
}

#[test]
fn a_repeated_prepare_gets_the_same_transaction() {
    // The key is that of a send, so it needs no new format.
    let mut broker = Broker::start_with_flags(&["--format-version-max", "1", "--groups", "1"]);
    let client = broker.client();
    furnish(&client, &json!({"transactions": {}}));
    let body =
        |n: u32| json!({"messages": [{"to": {"topic": "orders"}, "event": event(&json!(n))}]});
    let again = |client: &Client, n| keyed(client, PREPARE, "k", &body(n)).with(201).json();
    let id = |prepared: &Value| prepared["id"].as_u64().expect("a number");
    let first = again(&client, 1);
    let client = broker.kill_and_restart();
    let strict = json!({"key_required": true});
    client.update("/v1/topics/orders", &strict);
    assert_eq!(
        again(&client, 1),
        first,
        "although the topic refuses it now"
    );
    keyed(&client, PREPARE, "new", &body(1)).refused(422, "missing_partition_key");
    client.update("/v1/topics/orders", &json!({}));
    end(&client, id(&first), "commit").expect(200);
    assert_eq!(id(&again(&client, 1)), id(&first));
    assert_eq!(drain(&client, "archive"), [1]);

    let other = again(&client, 2);
    assert_ne!(id(&other), id(&first), "another body is another request");
    end(&client, id(&other), "rollback").expect(204);
    let retried = again(&client, 2);
    assert_eq!(again(&client, 2), retried);
    end(&client, id(&retried), "commit").expect(200);
    assert_eq!(drain(&client, "archive"), [2]);
    assert_ne!(prepare(&client, 3), prepare(&client, 3), "without a key");
}
