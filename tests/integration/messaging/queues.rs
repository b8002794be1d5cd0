//! Queues: leases, delays, retention, dead letters, peek, purge, long polls.

use std::time::{Duration, Instant};

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use millrace_tests::{Broker, Client, awaited, eventually};
use serde_json::{Value, json};

use crate::scene::{
    await_counter, await_waiting_receives, counter, drain, queue, queue_with, receive,
    receive_with, send, settle, subscribe, topic, with_growing_timeout,
};

/// Shorter than the default lease and the longest poll.
const SOON: Duration = Duration::from_secs(25);

#[test]
fn a_lease_that_ends_gives_the_message_back_and_its_receipt_is_worthless() {
    let broker = Broker::start();
    let client = broker.client();
    queue_with(&client, "q", &json!({"visibility_seconds": 1}));
    send(&client, "q", &json!("x"));
    let first = receive(&client, "q", 1);
    let again = || receive_with(&client, "q", &json!({"visibility_seconds": 600}));
    let second = awaited("the lease ends", SOON, again, |it| !it.is_empty());
    assert_eq!(second[0]["receive_count"], 2);
    assert_eq!(second[0]["sequence"], first[0]["sequence"]);
    let answer = settle(&client, "q", "ack", &first, json!({}))
        .with(200)
        .json();
    assert_eq!(answer["acked"], 0);
    assert_eq!(answer["failed"][0]["code"], "receipt_expired");
    assert_eq!(answer["failed"][0]["receipt"], first[0]["receipt"]);
    let answer = settle(&client, "q", "ack", &second, json!({}))
        .with(200)
        .json();
    assert_eq!(answer["acked"], 1);
}

#[test]
fn a_forged_receipt_acks_no_message_that_was_never_received() {
    let broker = Broker::start();
    let client = broker.client();
    queue(&client, "q");
    send(&client, "q", &json!("received"));
    send(&client, "q", &json!("waits"));
    let leased = receive(&client, "q", 1);
    let receipt = leased[0]["receipt"].as_str().expect("a receipt");
    let mut bytes = URL_SAFE_NO_PAD.decode(receipt).expect("base64url");
    // The last bytes of the sequence and of the receive count: the next message, never received.
    bytes[11] += 1;
    bytes[15] = 0;
    let forged = [json!({"receipt": URL_SAFE_NO_PAD.encode(bytes)})];
    let answer = settle(&client, "q", "ack", &forged, json!({"late": true}));
    let answer = answer.with(200).json();
    assert_eq!(answer["failed"][0]["code"], "receipt_invalid", "{answer}");
    assert_eq!(counter(&client, "q", "ready"), 1);
}

#[test]
fn extend_keeps_a_lease_and_nack_ends_it() {
    let broker = Broker::start();
    let client = broker.client();
    let (name, seconds, leased, answer) = with_growing_timeout(|seconds| {
        let name = format!("q{seconds}");
        queue(&client, &name);
        send(&client, &name, &json!("x"));
        let leased = receive_with(&client, &name, &json!({"visibility_seconds": seconds}));
        let longer = json!({"visibility_seconds": 600});
        let answer = settle(&client, &name, "extend", &leased, longer);
        (name, seconds, leased, answer)
    });
    assert_eq!(answer.with(200).json()["extended"], 1);
    let past_the_lease = json!({"wait_seconds": seconds + 1});
    assert!(
        receive_with(&client, &name, &past_the_lease).is_empty(),
        "extended"
    );
    let answer = settle(&client, &name, "nack", &leased, json!({}));
    assert_eq!(answer.with(200).json()["nacked"], 1);
    let again = receive(&client, &name, 1);
    assert_eq!(again[0]["receive_count"], 2);
    let began = Instant::now();
    let answer = settle(&client, &name, "nack", &again, json!({"delay_seconds": 1}));
    assert_eq!(answer.with(200).json()["nacked"], 1);
    assert_delayed(&client, &name, began);
}

/// The message that was delayed for a second after `began` comes, and not before its time.
#[track_caller]
fn assert_delayed(client: &Client, queue: &str, began: Instant) {
    eventually("the delay ends", SOON, || !drain(client, queue).is_empty());
    assert!(began.elapsed() > Duration::from_millis(950), "too early");
}

#[test]
fn delays_hold_messages_back() {
    let broker = Broker::start();
    let client = broker.client();
    queue_with(&client, "slow", &json!({"delay_seconds": 1}));
    queue(&client, "fast");
    let began = Instant::now();
    send(&client, "slow", &json!("by the queue"));
    assert_delayed(&client, "slow", began);
    let began = Instant::now();
    let delaying = client.with_header("millrace-delay-seconds", "1");
    send(&delaying, "fast", &json!("by the sender"));
    assert_delayed(&client, "fast", began);
}

/// A queue drops what is older than its retention, also while it is delayed.
#[test]
fn a_delay_beyond_the_retention_is_refused() {
    let broker = Broker::start();
    let client = broker.client();
    let vain = json!({"retention_seconds": 60, "delay_seconds": 60});
    let refused = client.put("/v1/queues/vain", &vain);
    refused.refused(422, "out_of_range");
    queue_with(&client, "short", &json!({"retention_seconds": 60}));
    topic(&client, "orders");
    subscribe(&client, "orders", "all", &json!({"to": {"queue": "short"}}));
    for path in ["/v1/queues/short/messages", "/v1/topics/orders/messages"] {
        let later = |seconds| {
            let headers = [("millrace-delay-seconds", seconds)];
            client.send("POST", path, &headers, b"x")
        };
        later("60").refused(422, "out_of_range");
        later("50").expect(200);
    }
    assert_eq!(counter(&client, "short", "delayed"), 2);
}

#[test]
fn a_message_received_too_often_becomes_a_dead_letter_and_can_be_redriven() {
    let broker = Broker::start();
    let client = broker.client();
    queue(&client, "dead");
    let dead_letter = json!({"queue": "dead", "max_receives": 2});
    queue_with(
        &client,
        "q",
        &json!({"dead_letter": dead_letter, "visibility_seconds": 60}),
    );
    send(&client, "q", &json!("poison"));
    for _ in 0..2 {
        let leased = receive(&client, "q", 1);
        settle(&client, "q", "nack", &leased, json!({})).expect(200);
    }
    await_counter(&client, "dead", "ready", 1, SOON);
    assert!(receive(&client, "q", 1).is_empty());
    let dead = receive(&client, "dead", 1);
    let letter = &dead[0]["dead_letter"];
    let told = [&letter["queue"], &letter["reason"], &letter["receives"]];
    assert_eq!(
        told,
        [&json!("q"), &json!("receives"), &json!(2)],
        "{letter}"
    );
    assert_eq!(dead[0]["event"]["data"], "poison");
    settle(&client, "dead", "nack", &dead, json!({})).expect(200);

    let moved = client.invoke("/v1/queues/dead/redrive", &json!({}));
    assert_eq!(moved["moved"], 1);
    assert_eq!(counter(&client, "dead", "ready"), 0);
    assert_eq!(drain(&client, "q"), [json!("poison")]);
}

#[test]
fn peek_shows_messages_without_leasing_or_counting() {
    let broker = Broker::start();
    let client = broker.client();
    queue(&client, "q");
    for number in 0..5 {
        send(&client, "q", &json!(number));
    }
    let leased = receive(&client, "q", 1);
    let page = |query: &str| client.read(&format!("/v1/queues/q/messages?{query}"));
    let data = |page: &Value| -> Vec<Value> {
        let items = page["items"].as_array().expect("items");
        items
            .iter()
            .map(|item| item["event"]["data"].clone())
            .collect()
    };
    assert_eq!(data(&page("state=ready")), [1, 2, 3, 4].map(Value::from));
    assert_eq!(data(&page("state=leased")), [json!(0)]);
    let first = page("state=ready&limit=2");
    assert_eq!(data(&first), [1, 2].map(Value::from));
    let after = first["next"]
        .as_str()
        .map_or_else(|| first["next"].to_string(), str::to_owned);
    assert_eq!(
        data(&page(&format!("state=ready&limit=2&after={after}"))),
        [3, 4].map(Value::from)
    );
    settle(&client, "q", "nack", &leased, json!({})).expect(200);
    assert_eq!(receive(&client, "q", 5).len(), 5, "peeking leased nothing");
}

#[test]
fn purge_empties_a_queue() {
    let broker = Broker::start();
    let client = broker.client();
    queue(&client, "q");
    for number in 0..50 {
        send(&client, "q", &json!(number));
    }
    let leased = receive(&client, "q", 10);
    let purged = client.invoke("/v1/queues/q/purge", &json!({}));
    assert!(purged["purged"].as_u64() >= Some(40), "{purged}");
    assert!(receive(&client, "q", 10).is_empty());
    assert_eq!(counter(&client, "q", "ready"), 0);
    let answer = settle(&client, "q", "ack", &leased, json!({}))
        .with(200)
        .json();
    assert_eq!(
        answer["acked"]
            .as_u64()
            .map(|acked| acked + answer["failed"].as_array().map_or(0, Vec::len) as u64),
        Some(10)
    );
    send(&client, "q", &json!("after"));
    assert_eq!(drain(&client, "q"), [json!("after")]);
}

#[test]
fn retention_drops_what_is_too_old() {
    let broker = Broker::start();
    let client = broker.client();
    queue_with(&client, "short", &json!({"retention_seconds": 60}));
    queue(&client, "long");
    let began = Instant::now();
    send(&client, "short", &json!("x"));
    send(&client, "long", &json!("x"));
    eventually("it is dropped", Duration::from_secs(120), || {
        std::thread::sleep(Duration::from_millis(500));
        counter(&client, "short", "ready") == 0
    });
    assert!(
        began.elapsed() > Duration::from_secs(55),
        "too early: {:?}",
        began.elapsed()
    );
    assert_eq!(counter(&client, "long", "ready"), 1);
}

#[test]
fn a_long_poll_returns_at_the_first_message() {
    let broker = Broker::start();
    let client = broker.client();
    queue(&client, "q");
    let poll = client.clone();
    let poll = std::thread::spawn(move || {
        receive_with(&poll, "q", &json!({"max": 10, "wait_seconds": 30}))
    });
    await_waiting_receives(&client, 1);
    send(&client, "q", &json!("wake up"));
    eventually("the poll ends before its wait", SOON, || poll.is_finished());
    assert_eq!(poll.join().expect("the poll is answered").len(), 1);
}

#[test]
fn an_empty_long_poll_ends_with_nothing_after_its_wait() {
    let broker = Broker::start();
    let client = broker.client();
    queue_with(&client, "q", &json!({"wait_seconds": 1}));
    let began = Instant::now();
    assert!(receive(&client, "q", 1).is_empty());
    let waited = began.elapsed();
    assert!(waited >= Duration::from_millis(900), "{waited:?}");
}

#[test]
fn a_full_queue_refuses_sends_until_it_has_capacity() {
    let broker = Broker::start();
    let client = broker.client();
    queue_with(&client, "q", &json!({"max_entries": 2}));
    send(&client, "q", &json!(1));
    send(&client, "q", &json!(2));
    let refused = client.post("/v1/queues/q/messages", &json!(3));
    assert!(refused.header("retry-after").is_some());
    refused.refused(429, "queue_full");
    assert_eq!(drain(&client, "q").len(), 2);
    send(&client, "q", &json!(3));
}

#[test]
fn a_queue_is_created_confirmed_updated_and_guarded_by_its_etag() {
    let broker = Broker::start();
    let client = broker.client();
    let created = client.put("/v1/queues/q", &json!({})).with(201);
    let etag = created.header("etag").expect("an etag").to_owned();
    let confirmed = client.put("/v1/queues/q", &json!({})).with(200);
    assert_eq!(
        confirmed.header("etag"),
        Some(etag.as_str()),
        "nothing changed"
    );
    let longer = json!({"visibility_seconds": 99}).to_string();
    let put = |etag: &str| {
        let headers = [("content-type", "application/json"), ("if-match", etag)];
        client.send("PUT", "/v1/queues/q", &headers, longer.as_bytes())
    };
    put("\"999999\"").refused(412, "precondition_failed");
    let updated = put(&etag).with(200);
    assert_ne!(updated.header("etag"), Some(etag.as_str()));
    put(&etag).refused(412, "precondition_failed");
    let shown = client.get("/v1/queues/q").with(200);
    assert_eq!(shown.header("etag"), updated.header("etag"));
    assert_eq!(find(&shown.json(), "visibility_seconds"), 99);
    client.delete("/v1/queues/q").expect(204);
    client.get("/v1/queues/q").refused(404, "queue_not_found");
}

fn find(shown: &Value, field: &str) -> Value {
    shown["config"]
        .get(field)
        .or_else(|| shown.get(field))
        .cloned()
        .unwrap_or_default()
}

#[test]
fn lists_are_paged_in_order() {
    let broker = Broker::start();
    let client = broker.client();
    for name in ["b2", "a1", "b1", "b3", "c1"] {
        queue(&client, name);
    }
    let names = |page: &Value| -> Vec<String> {
        let items = page["items"].as_array().expect("items");
        items
            .iter()
            .map(|item| item["name"].as_str().expect("a name").to_owned())
            .collect()
    };
    let page = client.read("/v1/queues?prefix=b&limit=2");
    assert_eq!(names(&page), ["b1", "b2"]);
    let next = page["next"].as_str().expect("there is more");
    let page = client.read(&format!("/v1/queues?prefix=b&limit=2&after={next}"));
    assert_eq!(names(&page), ["b3"]);
    assert!(page["next"].is_null());
    assert_eq!(names(&client.read("/v1/queues")).len(), 5);
}

#[test]
fn a_rejected_message_is_a_dead_letter_with_its_reason() {
    let broker = Broker::start();
    let client = broker.client();
    queue(&client, "dead");
    let dead_letter = json!({"queue": "dead", "max_receives": 9});
    queue_with(&client, "q", &json!({"dead_letter": dead_letter}));
    send(&client, "q", &json!("no address"));
    let leased = receive(&client, "q", 1);
    let why = json!({"reason": "the order has no address"});
    let answer = settle(&client, "q", "reject", &leased, why.clone())
        .with(200)
        .json();
    assert_eq!(answer, json!({"rejected": 1, "failed": []}));
    let again = settle(&client, "q", "reject", &leased, why)
        .with(200)
        .json();
    assert_eq!(again["failed"][0]["code"], "receipt_expired", "{again}");
    let path = "/v1/queues/dead/messages";
    let letter = client.read(path)["items"][0]["dead_letter"].clone();
    assert_eq!(letter["reason"], "rejected", "{letter}");
    assert_eq!(letter["detail"], "the order has no address", "{letter}");
    let long = json!({"reason": "x".repeat(257)});
    settle(&client, "q", "reject", &leased, long).refused(422, "out_of_range");
}

#[test]
fn an_unacked_message_waits_for_the_backoff() {
    let broker = Broker::start();
    let client = broker.client();
    queue_with(&client, "q", &json!({"retry_seconds": [0, 3600]}));
    send(&client, "q", &json!("a"));
    for ready in [1, 0] {
        let leased = receive(&client, "q", 1);
        settle(&client, "q", "nack", &leased, json!({})).expect(200);
        assert_eq!(counter(&client, "q", "ready"), ready);
    }
    assert_eq!(counter(&client, "q", "delayed"), 1);
    let path = "/v1/queues/q";
    client
        .put(path, &json!({"retry_seconds": vec![1; 33]}))
        .refused(422, "out_of_range");
}

#[test]
fn acked_messages_come_back_for_a_while() {
    let mut broker = Broker::start();
    let client = broker.client();
    queue_with(&client, "q", &json!({"rewind_seconds": 3600}));
    for number in 0..5 {
        send(&client, "q", &json!(number));
    }
    assert_eq!(drain(&client, "q").len(), 5);
    assert_eq!(counter(&client, "q", "rewindable"), 5);
    let client = broker.kill_and_restart();
    let rewind = |body: &Value| client.post("/v1/queues/q/rewind", body);
    assert_eq!(
        rewind(&json!({"sequence": 4})).with(200).json()["rewound"],
        2
    );
    assert_eq!(drain(&client, "q"), [json!(3), json!(4)]);
    assert_eq!(
        rewind(&json!({"to": "2020-01-01T00:00:00Z"}))
            .with(200)
            .json()["rewound"],
        5
    );
    assert_eq!(
        drain(&client, "q"),
        [0, 1, 2, 3, 4].map(|number| json!(number))
    );
    assert_eq!(
        rewind(&json!({"to": "2990-01-01T00:00:00Z"}))
            .with(200)
            .json()["rewound"],
        0
    );
    rewind(&json!({})).refused(422, "out_of_range");
    rewind(&json!({"to": "yesterday"})).refused(422, "out_of_range");
    queue(&client, "plain");
    let off = client.post("/v1/queues/plain/rewind", &json!({"sequence": 1}));
    off.refused(409, "rewind_off");
    let longer = json!({"rewind_seconds": 61, "retention_seconds": 60});
    client
        .put("/v1/queues/plain", &longer)
        .refused(422, "out_of_range");
}
