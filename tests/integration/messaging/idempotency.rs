//! `Idempotency-Key` on requests that bring no events.

use std::time::Duration;

use millrace_tests::{Broker, Client, eventually};
use serde_json::{Value, json};

use crate::scene::{
    await_counter, await_move, counter, drain, keyed, orders, publish, queue, queue_with, receive,
    rules, send, settle, shipped, subscribe, topic, upload,
};

const HANG: Duration = Duration::from_secs(30);

/// Moves a queue, and waits until it has arrived.
pub(crate) fn move_to(client: &Client, queue: &str, group: u64) {
    let body = json!({"queue": queue, "group": group});
    await_move(client, &body, HANG);
}

#[test]
fn a_repeated_purge_spares_later_messages_across_restarts_and_moves() {
    let mut broker = Broker::start_with_flags(&["--groups", "2"]);
    let client = broker.client();
    queue(&client, "q");
    let purge = |client: &Client, key: &str| {
        let response = keyed(client, "/v1/queues/q/purge", key, &json!({}));
        response.with(200).json()["purged"].clone()
    };
    send(&client, "q", &json!(0));
    assert_eq!(purge(&client, "k"), 1);
    (1..=2).for_each(|number| drop(send(&client, "q", &json!(number))));
    let client = broker.kill_and_restart();
    for group in [2, 1] {
        let body = json!({"queue": "q", "group": group});
        eventually("the queue has moved", HANG, || {
            let has_moved = client.post("/v1/cluster/move", &body).status == 200;
            let response = keyed(&client, "/v1/queues/q/purge", "k", &json!({}));
            assert!(response.status == 503 || response.json()["purged"] == 1);
            has_moved
        });
    }
    assert_eq!(counter(&client, "q", "ready"), 2);
    assert_eq!(purge(&client, &"long".repeat(100)), 2);
    assert_eq!(purge(&client, "k"), 1, "a purge forgets no key");
}

#[test]
fn a_cluster_at_the_released_format_ignores_the_key_of_a_purge() {
    let broker = Broker::start_with_flags(&["--format-version-max", "1"]);
    let client = broker.client();
    queue(&client, "q");
    for _ in 0..2 {
        send(&client, "q", &json!(1));
        keyed(&client, "/v1/queues/q/purge", "k", &json!({})).expect(200);
        assert_eq!(counter(&client, "q", "ready"), 0);
    }
}

#[test]
fn a_repeated_redrive_or_rewind_moves_nothing_more() {
    let broker = Broker::start();
    let client = broker.client();
    queue(&client, "dead");
    let dead_letter = json!({"queue": "dead", "max_receives": 1});
    let config = json!({"dead_letter": dead_letter, "rewind_seconds": 600, "max_entries": 5});
    queue_with(&client, "q", &config);
    (0..5).for_each(|number| drop(send(&client, "q", &json!(number))));
    settle(&client, "q", "nack", &receive(&client, "q", 5), json!({})).expect(200);
    // One key for all routes.
    let post = |path: &str, body: Value| keyed(&client, &format!("/v1/queues/{path}"), "k", &body);
    for _ in 0..2 {
        assert_eq!(post("dead/redrive", json!({"max": 2})).json()["moved"], 2);
        let task = post("dead/redrives", json!({"max": 1})).with(202).json();
        assert_eq!(task["id"], 1);
        eventually("the task is done", HANG, || {
            client.get("/v1/queues/dead/redrives/1").json()["state"] == "done"
        });
        assert_eq!(counter(&client, "dead", "ready"), 2);
    }
    assert_eq!(drain(&client, "q").len(), 3);

    // A full queue stops the rewind after one message. The retry goes on from there.
    (0..4).for_each(|_| drop(send(&client, "q", &json!("filler"))));
    let rewind = || post("q/rewind", json!({"sequence": 1}));
    let problem = rewind().refused(429, "queue_full");
    assert!(problem.to_string().contains("restored 1 "), "{problem}");
    let roomy = json!({"rewind_seconds": 600});
    client.update("/v1/queues/q", &roomy);
    assert_eq!(rewind().with(200).json()["rewound"], 3);
    assert_eq!(drain(&client, "q")[4..], [0, 1, 2]);
    assert_eq!(rewind().with(200).json()["rewound"], 3);
    assert_eq!(counter(&client, "q", "ready"), 0);
}

#[test]
fn repeated_requests_about_a_subscription_run_once() {
    let broker = Broker::start();
    let client = broker.client();
    topic(&client, "t");
    queue(&client, "q");
    let post = |path: &str, body: &Value| {
        let path = format!("/v1/topics/{path}");
        keyed(&client, &path, "k", body).json()
    };
    let subscription =
        json!({"to": {"queue": "q"}, "run": "from_events", "start": {"sequence": 0}});
    subscribe(&client, "t", "follower", &subscription);
    publish(&client, "t", &json!(1));
    let delivered = |count| {
        await_counter(&client, "q", "ready", count, HANG);
    };
    delivered(1);
    let from = json!({"from": {"sequence": 1}});
    post("t/subscriptions/follower/replay", &from);
    delivered(2);
    let cursor = post("t/subscriptions/follower/replay", &from);
    assert_eq!((&cursor["next"], &cursor["lag"]), (&json!(2), &json!(0)));
    assert_eq!(counter(&client, "q", "ready"), 2);

    topic(&client, "p");
    upload(&client, "redactor", &shipped("field-redactor")).expect(201);
    let config = json!({"rules": [{"action": "mask", "paths": ["/card"]}]});
    let plugin = json!({"name": "redactor", "version": "1.0.0", "config": config});
    let failing = json!({"plugin": plugin, "to": {"queue": "q"}, "on_failure": "park"});
    subscribe(&client, "p", "s", &failing);
    let park = || {
        let published = client.post_as("/v1/topics/p/messages", "text/plain", b"no JSON");
        published.expect(200);
    };
    let parked = || client.get("/v1/topics/p/subscriptions/s/parked").json();
    for (verb, body, left) in [
        ("purge", json!({}), 1),
        ("purge", json!({"after": 0}), 1),
        ("redrive", json!({}), 3),
    ] {
        let path = format!("p/subscriptions/s/parked/{verb}");
        park();
        let first = post(&path, &body);
        park();
        assert_eq!(post(&path, &body), first, "{verb} {body}");
        assert_eq!(parked()["items"].as_array().map(Vec::len), Some(left));
    }
}

#[test]
fn a_repeated_redo_starts_no_second_one() {
    let broker = Broker::start();
    let client = broker.client();
    orders(&client);
    let path = "/v1/topics/orders/subscriptions/route/redo";
    let with = json!({"name": "router", "version": "1.1.0", "config": rules(&["fr"])});
    let body = json!({"from": {"sequence": 1}, "with": with});
    for _ in 0..2 {
        assert_eq!(keyed(&client, path, "k", &body).with(202).json()["id"], 1);
        eventually("the redo is done", HANG, || {
            client.get(path).json()["state"] == "done"
        });
    }
}
