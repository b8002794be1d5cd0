//! FIFO queues that post their messages, singly or in batches.

use std::sync::atomic::{AtomicU32, Ordering};

use millrace_tests::{Endpoint, Posted, eventually};
use serde_json::json;

use super::{SOON, broker, is_empty, pushed};
use crate::scene::{publish, queue_with, receive, subscribe, topic};

#[test]
fn a_dead_letter_does_not_take_the_rest_of_its_batch_along() {
    const BAD: &str = "\"data\":0";
    let endpoint = Endpoint::start(|posted| {
        let is_bad = posted.body.contains(BAD);
        (if is_bad { 400 } else { 200 }, String::new())
    });
    let broker = broker();
    let client = broker.client();
    queue_with(&client, "dead", &json!({"kind": "fifo"}));
    let dead_letter = json!({"queue": "dead", "max_receives": 3});
    let config = json!({"kind": "fifo", "retry_seconds": [0], "dead_letter": dead_letter});
    let push = json!({"format": "batch", "paused": true});
    pushed(&client, "hook", &endpoint, push, config);
    let event = |number: u32| {
        json!({"specversion": "1.0", "id": "1", "source": "/t", "type": "t",
        "partitionkey": "k", "data": number})
    };
    let events: Vec<_> = (0..8).map(event).collect();
    let path = "/v1/queues/hook/messages";
    client.post_batch(path, &json!(events)).expect(200);
    let mut shown = client.read("/v1/queues/hook");
    shown["push"]["paused"] = json!(false);
    client.update("/v1/queues/hook", &shown);
    eventually("all are settled", SOON, || is_empty(&client, "hook"));
    let mut taken = endpoint.posted();
    taken.retain(|posted| !posted.body.contains(BAD));
    for number in 1..8 {
        let data = format!("\"data\":{number}");
        assert!(taken.iter().any(|it| it.body.contains(&data)), "{taken:#?}");
    }
    assert_eq!(receive(&client, "dead", 10).len(), 1);
}

#[test]
fn a_refused_batch_keeps_the_order_of_events_without_a_key() {
    // The first event is refused in the batch, and once more alone.
    let count = AtomicU32::new(0);
    let endpoint = Endpoint::start(move |posted| {
        let fails = posted.body.contains("first") && count.fetch_add(1, Ordering::SeqCst) < 2;
        (if fails { 400 } else { 200 }, String::new())
    });
    let broker = broker();
    let client = broker.client();
    let config = json!({"kind": "fifo", "retry_seconds": [0]});
    let push = json!({"format": "batch", "paused": true});
    pushed(&client, "hook", &endpoint, push, config);
    topic(&client, "orders");
    subscribe(&client, "orders", "hook", &json!({"to": {"queue": "hook"}}));
    for word in ["first", "later", "later"] {
        publish(&client, "orders", &json!(word));
    }
    let mut shown = client.read("/v1/queues/hook");
    shown["push"]["paused"] = json!(false);
    client.update("/v1/queues/hook", &shown);
    eventually("all are settled", SOON, || is_empty(&client, "hook"));
    let has_first = |posted: &Posted| posted.body.contains("first");
    let posted = endpoint.posted();
    let taken = posted.iter().rposition(has_first).expect("it was posted");
    assert!(posted[..taken].iter().all(has_first), "{posted:#?}");
}

#[test]
fn one_receive_fills_all_requests_and_each_key_keeps_its_order_through_failures() {
    const KEYS: u32 = 20;
    const COMMANDS: &str = "millrace_group_commands_total";
    let is_open = std::sync::Arc::new(std::sync::OnceLock::new());
    let (gate, requests) = (is_open.clone(), AtomicU32::new(1));
    let endpoint = Endpoint::start(move |_| {
        gate.wait();
        let fails = requests.fetch_add(1, Ordering::SeqCst).is_multiple_of(13);
        (if fails { 400 } else { 200 }, String::new())
    });
    let broker = broker();
    let client = broker.client();
    let push = json!({"paused": true, "max_in_flight": KEYS, "timeout_seconds": 120});
    pushed(
        &client,
        "hook",
        &endpoint,
        push,
        json!({"kind": "fifo", "retry_seconds": [0]}),
    );
    let events = (0..5 * KEYS).map(|number| {
        json!({"specversion": "1.0", "id": number.to_string(), "source": "/t", "type": "t",
            "partitionkey": (number / 5).to_string(), "data": number})
    });
    client
        .post_batch("/v1/queues/hook/messages", &events.collect())
        .expect(200);

    let mut shown = client.read("/v1/queues/hook");
    let commands = format!("{COMMANDS}{{group=\"{}\"}}", shown["group"]);
    let before = client.metric(&commands);
    shown["push"]["paused"] = json!(false);
    client.update("/v1/queues/hook", &shown);
    crate::scene::await_counter(&client, "hook", "leased", KEYS.into(), SOON);
    assert!(client.metric(&commands) - before < u64::from(KEYS));

    is_open.set(()).expect("it was closed");
    eventually("all are settled", SOON, || is_empty(&client, "hook"));
    let posted = endpoint.posted();
    let mut numbers = Vec::from_iter(
        posted
            .iter()
            .map(|one| one.body.parse::<u32>().expect("data")),
    );
    numbers.sort_by_key(|number| number / 5);
    numbers.dedup();
    assert_eq!(numbers, Vec::from_iter(0..5 * KEYS));
}
