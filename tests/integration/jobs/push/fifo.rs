//! FIFO queues that post their messages in batches.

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
