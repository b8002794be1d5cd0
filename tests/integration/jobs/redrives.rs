//! Automatic redrives of dead letters.

use std::time::{Duration, Instant};

use millrace_tests::{Broker, eventually};
use serde_json::json;

use crate::scene::{cli_stdout, counter, queue, queue_with, receive, send, settle, words};

/// A queue with so many dead letters in another one.
fn dead_letters(broker: &Broker, count: u32) {
    let client = broker.client();
    queue(&client, "dead");
    let dead_letter = json!({"queue": "dead", "max_receives": 1});
    queue_with(&client, "inbox", &json!({ "dead_letter": dead_letter }));
    (0..count).for_each(|number| drop(send(&client, "inbox", &json!(number))));
    let messages = receive(&client, "inbox", count);
    settle(&client, "inbox", "nack", &messages, json!({})).expect(200);
    assert_eq!(counter(&client, "dead", "ready"), u64::from(count));
}

#[test]
fn a_queue_has_one_redrive_at_a_time() {
    let broker = Broker::start();
    dead_letters(&broker, 40);
    let start = || {
        broker
            .client()
            .post("/v1/queues/dead/redrives", &json!({"per_second": 1}))
    };
    start().expect(202);
    start().refused(409, "redrive_running");
}

#[test]
fn dead_letters_go_back_at_a_set_pace() {
    let mut broker = Broker::start();
    dead_letters(&broker, 40);
    let client = broker.client();
    let (began, redrives) = (Instant::now(), "/v1/queues/dead/redrives");
    client
        .post(redrives, &json!({"to": "nowhere"}))
        .refused(404, "queue_not_found");
    let started = client.post(redrives, &json!({"per_second": 20}));
    let started = started.with(202).json();
    assert_eq!(
        (&started["state"], &started["total"]),
        (&json!("running"), &json!(40))
    );
    eventually("some have moved", Duration::from_secs(25), || {
        counter(&client, "inbox", "ready") > 2
    });
    // It goes on where it was.
    let client = broker.kill_and_restart();
    eventually("all have moved", Duration::from_secs(20), || {
        client.read(&format!("{redrives}/1"))["state"] == "done"
    });
    assert!(
        began.elapsed() >= Duration::from_millis(1_900),
        "at most 20 a second"
    );
    assert_eq!(counter(&client, "inbox", "ready"), 40);
    assert_eq!(counter(&client, "dead", "ready"), 0);
    client
        .get(&format!("{redrives}/2"))
        .refused(404, "redrive_not_found");
}

#[test]
fn a_redrive_can_be_cancelled_and_commands_show_how_it_ends() {
    let broker = Broker::start();
    dead_letters(&broker, 30);
    let client = broker.client();
    let slow = client.post("/v1/queues/dead/redrives", &json!({"per_second": 1}));
    let id = slow.with(202).json()["id"].to_string();
    let stopped = cli_stdout(&broker, &["queue", "redrive", "dead", "--cancel", &id]);
    assert!(
        stopped.ends_with(" of 30 events moved from dead; cancelled\n"),
        "{stopped}"
    );
    let line = words("queue redrive dead --max 5 --per-second 100");
    assert_eq!(
        cli_stdout(&broker, &line),
        "5 of 5 events moved from dead\n"
    );
    let rest = counter(&client, "dead", "ready");
    let all = cli_stdout(&broker, &["queue", "redrive", "dead"]);
    assert_eq!(all, format!("{rest} events moved from dead\n"));
    let wrong = client.post("/v1/queues/dead/redrives", &json!({"per_second": 0}));
    wrong.refused(422, "out_of_range");
}
