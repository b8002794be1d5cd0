//! Bad messages never starve good ones, and a slow endpoint never starves another queue.

use std::net::TcpListener;

use millrace_tests::{Endpoint, eventually};
use serde_json::json;

use super::{
    TIMEOUT, accepted, broker_at, event_ids, events, has_bad, put_hook, refusing_bad, send_all,
    stored,
};
use crate::scene::{counter, publish, queue, queue_with, receive, send, subscribe, topic};

#[test]
fn good_messages_pass_those_that_always_fail() {
    let broker = broker_at(2);
    let client = broker.client();
    let mut hooks = Vec::new();
    for (kind, status, rest) in [
        ("standard", 500, 2),
        ("standard", 502, 0),
        ("priority", 404, 0),
        ("fair", 503, 0),
        ("fifo", 502, 0),
    ] {
        let (name, endpoint) = (format!("{kind}{status}"), refusing_bad(status));
        put_hook(
            &client,
            &name,
            &endpoint,
            json!({"kind": kind, "retry_seconds": [rest]}),
        );
        let mut bad = events("bad", 6);
        for event in &mut bad {
            event["priority"] = json!(9);
        }
        send_all(&client, &name, &bad);
        hooks.push((name, endpoint));
    }
    for (name, endpoint) in &hooks {
        eventually("a bad one is retried", TIMEOUT, || {
            endpoint.posted().len() > 6
        });
        send_all(&client, name, &events("good", 20));
    }
    for (name, endpoint) in &hooks {
        eventually(name, TIMEOUT, || accepted(endpoint).len() == 20);
        eventually("the bad ones stay", TIMEOUT, || stored(&client, name) == 6);
    }
}

#[test]
fn a_long_run_of_bad_messages_is_not_taken_for_an_outage() {
    let (broker, endpoint) = (broker_at(2), refusing_bad(502));
    let client = broker.client();
    put_hook(&client, "hook", &endpoint, json!({"retry_seconds": [600]}));
    send_all(
        &client,
        "hook",
        &[events("bad", 60), events("good", 3)].concat(),
    );
    eventually("a good one is accepted", TIMEOUT, || {
        !accepted(&endpoint).is_empty()
    });
    let posted = endpoint.posted();
    assert!(posted.iter().take_while(|it| has_bad(it)).count() < 60);
    assert!(
        posted
            .iter()
            .all(|it| it.headers["millrace-attempt"] == "1")
    );
}

#[test]
fn a_retry_gets_its_turn_behind_older_ones_that_always_fail() {
    let endpoint = Endpoint::start(|posted| {
        let is_taken = event_ids(posted) == ["good0"] && posted.headers["millrace-attempt"] == "2";
        (if is_taken { 200 } else { 400 }, String::new())
    });
    let broker = broker_at(2);
    let client = broker.client();
    let config = json!({"retry_seconds": [0], "push": {"max_in_flight": 1}});
    put_hook(&client, "hook", &endpoint, config);
    send_all(
        &client,
        "hook",
        &[events("bad", 5), events("good", 1)].concat(),
    );
    eventually("the good one is acked", TIMEOUT, || {
        stored(&client, "hook") == 5
    });
}

#[test]
fn a_message_that_fails_like_an_outage_does_not_kill_its_batch() {
    let (broker, endpoint) = (broker_at(2), refusing_bad(502));
    let client = broker.client();
    queue(&client, "dead");
    let config = json!({"retry_seconds": [0], "push": {"format": "batch"},
        "dead_letter": {"queue": "dead", "max_receives": 3}});
    put_hook(&client, "hook", &endpoint, config);
    send_all(
        &client,
        "hook",
        &[events("bad", 1), events("good", 9)].concat(),
    );
    eventually("all are settled", TIMEOUT, || stored(&client, "hook") == 0);
    assert_eq!(accepted(&endpoint).len(), 9);
    assert_eq!(receive(&client, "dead", 10).len(), 1);
}

#[test]
fn slow_endpoints_leave_memory_for_other_queues() {
    // Connections wait in the backlog, and nothing is ever read from them.
    let silent = TcpListener::bind("127.0.0.1:0").expect("a free port");
    let url = format!("http://{}/", silent.local_addr().expect("its address"));
    let (broker, quick) = (broker_at(2), Endpoint::answering(200));
    let client = broker.client();
    queue(&client, "dead");
    topic(&client, "large");
    let config = json!({"dead_letter": {"queue": "dead", "max_receives": 1}});
    put_hook(&client, "quick", &quick, config.clone());
    let slow: Vec<_> = (0..16).map(|number| format!("slow{number}")).collect();
    for name in &slow {
        let mut config = config.clone();
        config["push"] = json!({"url": url, "timeout_seconds": 300, "format": "structured"});
        queue_with(&client, name, &config);
        subscribe(&client, "large", name, &json!({"to": {"queue": name}}));
    }
    let large = json!("x".repeat(1_000_000));
    for _ in 0..10 {
        publish(&client, "large", &large);
    }
    eventually("the slow queues hold their shares", TIMEOUT, || {
        let leased = slow.iter().map(|name| counter(&client, name, "leased"));
        leased.sum::<u64>() >= 110
    });
    for _ in 0..3 {
        send(&client, "quick", &large);
    }
    eventually("the other queue is served", TIMEOUT, || {
        stored(&client, "quick") == 0
    });
    assert_eq!((quick.posted().len(), stored(&client, "dead")), (3, 0));
}
