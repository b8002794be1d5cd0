//! Queue rules at their edges: expiry, redrives past stuck dead letters, moves, purges, late acks.

use std::time::Duration;

use millrace_tests::{Broker, Client, eventually};
use serde_json::{Value, json};

use crate::scene::{await_move, counter, queue, queue_with, receive, receive_with, send, settle};

const TIMEOUT: Duration = Duration::from_secs(60);

/// Sends `count` events with additional `attributes`, and returns the result of the first one.
fn send_events(client: &Client, queue: &str, count: usize, attributes: &Value) -> Value {
    let mut event = json!({"specversion": "1.0", "id": "1", "source": "/test", "type": "test"});
    for (name, value) in attributes.as_object().unwrap() {
        event[name] = value.clone();
    }
    let path = format!("/v1/queues/{queue}/messages");
    let body = Value::from(vec![event; count]);
    let response = client.post_batch(&path, &body);
    response.with(200).json()["messages"][0].clone()
}

/// The queues `work` and `dead`.
fn work_with_dead_letters(client: &Client) {
    queue(client, "dead");
    let dead_letter = json!({"queue": "dead", "max_receives": 1});
    let config = json!({"dead_letter": dead_letter, "rewind_seconds": 3_600});
    queue_with(client, "work", &config);
}

/// Leases of zero length end at once, so each of these messages becomes a dead letter.
fn let_die(client: &Client, count: usize) -> Vec<Value> {
    send_events(client, "work", count, &json!({}));
    receive_with(
        client,
        "work",
        &json!({"max": count, "visibility_seconds": 0}),
    )
}

#[test]
fn expiry_purges_and_late_acks_are_exact() {
    let broker = Broker::start();
    let client = broker.client();
    work_with_dead_letters(&client);

    std::thread::scope(|scope| {
        let poll = scope.spawn(|| {
            let (client, wait) = (broker.client(), json!({"wait_seconds": 20}));
            let mut polls = (0..5).map(|_| receive_with(&client, "work", &wait));
            polls.find(|messages| !messages.is_empty()).unwrap()
        });
        let expired = json!({"expirytime": "2020-01-01T00:00:00Z"});
        (0..5).for_each(|_| drop(send_events(&client, "work", 1, &expired)));
        let live = send(&client, "work", &json!("live"));
        assert_eq!(poll.join().unwrap()[0]["sequence"], live["sequence"]);
    });

    let (acked, purged) = (
        json!({"deduplicationid": "a"}),
        json!({"deduplicationid": "p"}),
    );
    client.post("/v1/queues/work/purge", &json!({})).expect(200);
    send_events(&client, "work", 1, &purged);
    send_events(&client, "work", 1, &acked);
    let messages = receive_with(
        &client,
        "work",
        &json!({"max": 2, "visibility_seconds": 600}),
    );
    settle(&client, "work", "ack", &messages[1..], json!({})).expect(200);
    client.post("/v1/queues/work/purge", &json!({})).expect(200);
    assert_eq!(send_events(&client, "work", 1, &acked)["duplicate"], true);
    assert_ne!(send_events(&client, "work", 1, &purged)["duplicate"], true);

    client.post("/v1/queues/work/purge", &json!({})).expect(200);
    let messages = let_die(&client, 2);
    assert_eq!(receive(&client, "dead", 1).len(), 1);
    settle(&client, "work", "ack", &messages, json!({"late": true})).expect(200);
    let left = counter(&client, "dead", "ready") + counter(&client, "dead", "leased");
    assert_eq!(left, 1, "only the dead letter that was received stays");
}

#[test]
fn a_redrive_gets_past_more_stuck_messages_than_one_step_examines() {
    let broker = Broker::start();
    let client = broker.client();
    work_with_dead_letters(&client);
    // Messages that were sent directly have no source to go back to.
    (0..17).for_each(|_| drop(send_events(&client, "dead", 1_000, &json!({}))));
    let_die(&client, 10);
    let moved = client.post("/v1/queues/dead/redrive", &json!({"max": 4}));
    assert_eq!(moved.with(200).json()["moved"], 4);
    client
        .post("/v1/queues/dead/redrives", &json!({}))
        .expect(202);
    let task = || client.read("/v1/queues/dead/redrives/1");
    eventually("the task ends", TIMEOUT, || task()["state"] != "running");
    assert_eq!(task()["state"], "failed");
    assert_eq!(counter(&client, "work", "ready"), 10);
}

#[test]
fn a_move_keeps_the_running_redrive_and_the_acked_messages() {
    let broker = Broker::start_with_flags(&["--groups", "2"]);
    let client = broker.client();
    work_with_dead_letters(&client);
    send(&client, "work", &json!("acked"));
    let messages = receive_with(&client, "work", &json!({"visibility_seconds": 600}));
    settle(&client, "work", "ack", &messages, json!({})).expect(200);
    let_die(&client, 500);
    let paced = json!({"per_second": 1});
    client.post("/v1/queues/dead/redrives", &paced).expect(202);

    let group = client.read("/v1/queues/work")["group"].clone();
    let request = json!({"queue": "work", "group": 3 - group.as_u64().unwrap()});
    await_move(&client, &request, TIMEOUT);
    let task = || client.read("/v1/queues/dead/redrives/1");
    let before = task()["processed"].as_u64();
    eventually("the redrive goes on", TIMEOUT, || {
        task()["processed"].as_u64() > before
    });
    let rewound = client.post("/v1/queues/work/rewind", &json!({"sequence": 1}));
    assert_eq!(rewound.with(200).json()["rewound"], 1);
}
