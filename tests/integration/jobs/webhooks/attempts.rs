//! An attempt is a request that was sent, and the queue's current rules decide what follows it.

use std::collections::BTreeSet;
use std::sync::atomic::{AtomicBool, AtomicU32, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use millrace_tests::{Endpoint, eventually};
use serde_json::json;

use super::{
    TIMEOUT, broker_at, event, event_ids, events, has_bad, put_hook, send_all, stored, text,
};
use crate::scene::{await_counter, counter, move_to, queue, queue_with, receive};

const BUSY: &str = "retry-after: 1\r\n";

#[test]
fn a_message_stays_if_its_dead_letter_queue_is_removed_during_its_request() {
    for format in [1, 2] {
        let gate = Arc::new(Mutex::new(()));
        let (closed, passed) = (gate.lock(), Arc::clone(&gate));
        let endpoint = Endpoint::start(move |_| {
            drop(passed.lock());
            (503, String::new())
        });
        let broker = broker_at(format);
        let client = broker.client();
        queue(&client, "dead");
        let mut config = json!({"retry_seconds": [600], "push": {"timeout_seconds": 120}});
        let without_dead_letter = config.clone();
        config["dead_letter"] = json!({"queue": "dead", "max_receives": 1});
        put_hook(&client, "hook", &endpoint, config);
        send_all(&client, "hook", &events("e", 1));
        eventually("the request arrives", TIMEOUT, || {
            !endpoint.posted().is_empty()
        });
        put_hook(&client, "hook", &endpoint, without_dead_letter);
        drop(closed);
        await_counter(&client, "hook", "leased", 0, TIMEOUT);
        assert_eq!(counter(&client, "hook", "delayed"), 1, "format {format}");
        assert_eq!(stored(&client, "dead"), 0);
    }
}

#[test]
fn a_pause_makes_no_dead_letters_of_unposted_messages() {
    let endpoint = Endpoint::start(|posted| {
        if has_bad(posted) {
            return (429, BUSY.to_owned());
        }
        (200, String::new())
    });
    let broker = broker_at(2);
    let client = broker.client();
    queue(&client, "dead");
    let config = json!({"dead_letter": {"queue": "dead", "max_receives": 1}});
    put_hook(&client, "hook", &endpoint, config);
    let mut all = events("e", 160);
    for (at, bad) in events("bad", 8).into_iter().enumerate() {
        all[at * 20] = bad;
    }
    send_all(&client, "hook", &all);
    eventually("all are settled", TIMEOUT, || stored(&client, "hook") == 0);
    assert_eq!(endpoint.posted().len(), 160);
    let dead = receive(&client, "dead", 200);
    assert_eq!(dead.len(), 8);
    assert!(
        dead.iter()
            .all(|it| text(&it["event"]["id"]).starts_with("bad"))
    );
}

#[test]
fn a_change_of_the_queue_uses_up_no_attempt() {
    let (broker, endpoint) = (broker_at(2), Endpoint::answering(200));
    let client = broker.client();
    queue(&client, "dead");
    for round in 0..8 {
        let dead_letter = json!({"queue": "dead", "max_receives": 1});
        let config = json!({"dead_letter": dead_letter, "push": {"max_per_second": 1_000 + round}});
        put_hook(&client, "hook", &endpoint, config);
        send_all(&client, "hook", &[event(&round.to_string(), "k")]);
        eventually("it is settled", TIMEOUT, || stored(&client, "hook") == 0);
    }
    assert_eq!(stored(&client, "dead"), 0);
    let posted = endpoint.posted();
    let attempts: Vec<_> = posted
        .iter()
        .map(|it| &it.headers["millrace-attempt"])
        .collect();
    assert_eq!(attempts, ["1"; 8]);
}

#[test]
fn messages_behind_a_refused_one_keep_their_attempts() {
    // `late` is refused the first time that it comes without the bad event.
    let is_refused = AtomicBool::new(false);
    let endpoint = Endpoint::start(move |posted| {
        let status = if has_bad(posted) {
            400
        } else if posted.body.contains("late") && !is_refused.swap(true, Ordering::SeqCst) {
            503
        } else {
            200
        };
        (status, String::new())
    });
    let broker = broker_at(2);
    let client = broker.client();
    queue_with(&client, "dead", &json!({"kind": "fifo"}));
    let config = json!({"kind": "fifo", "retry_seconds": [0], "push": {"format": "batch"},
        "dead_letter": {"queue": "dead", "max_receives": 2}});
    put_hook(&client, "hook", &endpoint, config);
    send_all(&client, "hook", &[event("bad", "k"), event("late", "k")]);
    eventually("all are settled", TIMEOUT, || stored(&client, "hook") == 0);
    let dead = receive(&client, "dead", 10);
    assert_eq!((dead.len(), &dead[0]["event"]["id"]), (1, &json!("bad")));
    let posted = endpoint.posted();
    let alone = posted.iter().filter(|it| event_ids(it) == ["late"]);
    let attempts: Vec<_> = alone.map(|it| &it.headers["millrace-attempt"]).collect();
    assert_eq!(attempts, ["1", "2"]);
}

#[test]
fn a_move_does_not_end_the_pause_that_an_endpoint_asked_for() {
    let endpoint = Endpoint::start(|_| (429, "retry-after: 3600\r\n".to_owned()));
    let broker = broker_at(2);
    let client = broker.client();
    put_hook(&client, "hook", &endpoint, json!({}));
    send_all(&client, "hook", &events("first", 1));
    await_counter(&client, "hook", "delayed", 1, TIMEOUT);
    move_to(&client, ("queue", "hook"), 2);
    send_all(&client, "hook", &events("second", 1));
    // A later task of the same node has posted by then.
    let witness = Endpoint::start(|_| (200, String::new()));
    put_hook(&client, "witness", &witness, json!({}));
    send_all(&client, "witness", &events("third", 1));
    eventually("a push", TIMEOUT, || stored(&client, "witness") == 0);
    assert_eq!(endpoint.posted().len(), 1);
}

#[test]
fn single_requests_after_a_refused_batch_obey_retry_after() {
    let count = AtomicU32::new(0);
    let endpoint = Endpoint::start(move |_| match count.fetch_add(1, Ordering::SeqCst) {
        0 => (400, String::new()),
        1 => (429, BUSY.to_owned()),
        _ => (200, String::new()),
    });
    let broker = broker_at(2);
    let client = broker.client();
    put_hook(
        &client,
        "hook",
        &endpoint,
        json!({"push": {"format": "batch"}}),
    );
    send_all(&client, "hook", &events("e", 5));
    eventually("all are settled", TIMEOUT, || stored(&client, "hook") == 0);
    let posted = endpoint.posted();
    assert!(posted[2].at - posted[1].at >= Duration::from_secs(1));
    let taken: BTreeSet<_> = posted[2..].iter().flat_map(event_ids).collect();
    assert_eq!(taken.len(), 5);
}

#[test]
fn no_transaction_is_rolled_back_without_its_query() {
    let count = AtomicU32::new(0);
    let endpoint = Endpoint::start(move |_| match count.fetch_add(1, Ordering::SeqCst) % 15 {
        0 => (429, BUSY.to_owned()),
        _ => (200, String::new()),
    });
    let broker = broker_at(2);
    let client = broker.client();
    queue(&client, "orders");
    let transactions = json!({"first_query_seconds": 1, "max_queries": 1});
    let mut config = json!({"transactions": transactions, "push": {"paused": true}});
    put_hook(&client, "open", &endpoint, config.clone());
    for event in events("e", 45) {
        let prepared = json!({"messages": [{"to": {"queue": "orders"}, "event": event}]});
        client
            .post("/v1/queues/open/transactions", &prepared)
            .expect(201);
    }
    await_counter(&client, "open", "ready", 45, TIMEOUT);
    config["push"]["paused"] = json!(false);
    put_hook(&client, "open", &endpoint, config);
    eventually("all are rolled back", TIMEOUT, || {
        stored(&client, "open") == 0
    });
    assert_eq!(endpoint.posted().len(), 45);
}
