//! A correction has the place and the due time that its event would have had.

use std::ops::Range;
use std::time::Duration;

use millrace_tests::{Broker, Client, eventually};
use serde_json::{Value, json};

use super::{fields, follow, messages};
use crate::catalog::projects::redos::{TO_A, TO_B, assert_unknown, force, move_away, redo};
use crate::catalog::projects::{Checkout, routed};
use crate::scene::{audit, drain, receive_with, three_groups};

/// A project whose rule feeds the FIFO queue `a`.
fn file(rule: &str) -> String {
    let subscription = format!("orders/s: {{jq: '{rule}', to: {{queue: a}}}}");
    routed(&[&subscription]).replace("a: {}", "a: {kind: fifo}")
}

/// Publishes events with these numbers, and with one of `keys` keys each.
fn publish(client: &Client, numbers: Range<u64>, keys: u64) {
    for part in Vec::from_iter(numbers).chunks(500) {
        let events = part.iter().map(|number| {
            json!({
                "specversion": "1.0", "id": number.to_string(), "source": "/", "type": "order",
                "partitionkey": format!("k{}", number % keys), "data": {"n": number},
            })
        });
        let path = "/v1/topics/orders/messages";
        client
            .post_batch(path, &Value::from_iter(events))
            .expect(200);
    }
}

/// Requires that the queue has each of the events once, in order within its key.
#[track_caller]
fn assert_in_order(client: &Client, count: u64, keys: u64) {
    let mut numbers: Vec<u64> = serde_json::from_value(fields(client, "a", "n")).unwrap();
    numbers.sort_by_key(|number| number % keys);

    let mut expected = Vec::from_iter(0..count);
    expected.sort_by_key(|number| number % keys);
    assert_eq!(numbers, expected);
}

#[test]
#[ignore = "takes seconds of CPU time; run by tests/run integration"]
fn a_redo_puts_missed_and_edited_events_in_their_places_in_any_group() {
    for is_elsewhere in [false, true] {
        let wrong = "select(.n % 4 != 0) | .bad = (.n % 5 == 0)";
        let (mut broker, project) = Checkout::applied_to(three_groups(), &file(wrong));
        let client = broker.client();
        if is_elsewhere {
            move_away(&project, &client, "a");
        }
        publish(&client, 0..600, 7);
        force(&project, &file(".bad = false"));
        publish(&client, 600..630, 7);

        assert_eq!(redo(&project, "")["changed"], 240);
        assert_in_order(&client, 630, 7);
        assert!(!fields(&client, "a", "bad").to_string().contains("true"));

        // The messages that have moved are still found, by explanations and by the next redo.
        let explained = client.read("/v1/topics/orders/events/2?explain=true");
        assert_eq!(
            explained["subscriptions"][0]["to"][0]["found"]["state"],
            "ready"
        );
        force(&project, &file(".bad = false | .tag = 1"));
        assert_eq!(redo(&project, "--from 1")["changed"], 630);
        assert_in_order(&client, 630, 7);
        audit(&mut broker);
    }
}

#[test]
fn a_redo_swaps_events_between_a_fifo_queue_in_another_group_and_a_standard_one() {
    let file = |misfit: u64| {
        let rule = format!(r#"to(if .n == {misfit} then "other" else "own" end)"#);
        let subscription =
            format!("orders/s: {{jq: '{rule}', destinations: {{own: a, other: b}}}}");
        routed(&[&subscription]).replace("a: {}", "a: {kind: fifo}")
    };
    let (mut broker, project) = Checkout::applied_to(three_groups(), &file(0));
    let client = broker.client();
    move_away(&project, &client, "a");
    publish(&client, 0..3, 1);
    force(&project, &file(1));

    redo(&project, "");
    assert_eq!(fields(&client, "a", "n"), json!([0, 2]));
    audit(&mut broker);
}

#[test]
fn a_redo_puts_a_missed_event_before_one_that_failed_for_lack_of_it() {
    let (broker, project) = Checkout::applied(&file("select(.n > 0)"));
    let client = broker.client();
    publish(&client, 0..3, 1);
    let failed = receive_with(&client, "a", &json!({"max": 1}));
    let nack = json!({"receipts": [failed[0]["receipt"]], "delay_seconds": 3_600});
    client.post("/v1/queues/a/nack", &nack).expect(200);
    force(&project, &file("."));

    redo(&project, "");
    let received = drain(&client, "a");
    let numbers = received.iter().map(|data| data["n"].clone());
    assert_eq!(Value::from_iter(numbers), json!([0, 1, 2]));
}

#[test]
fn a_redo_orders_the_events_of_two_topics_by_their_acceptance() {
    let file = |rule: &str| {
        let subscription = format!("orders/s: {{jq: '{rule}', to: {{queue: a}}}}");
        routed(&[&subscription, "next/on: {to: {topic: orders}}"])
            .replace("a: {}", "a: {kind: fifo}")
    };
    let (broker, project) = Checkout::applied_to(three_groups(), &file("empty"));
    let client = broker.client();
    for number in 0..6 {
        let event = json!({
            "specversion": "1.0", "id": number.to_string(), "source": "/", "type": "order",
            "partitionkey": "k0", "data": {"n": number},
        });
        let topic = ["orders", "next"][number % 2];
        let path = format!("/v1/topics/{topic}/messages");
        client.post_event(&path, &event).expect(200);
        // Only the clock orders events of different topics.
        std::thread::sleep(Duration::from_millis(20));
    }
    force(&project, &file("."));

    assert_eq!(redo(&project, "")["inserted"], 6);
    assert_in_order(&client, 6, 1);
}

#[test]
fn a_redo_keeps_the_order_of_the_outputs_of_one_event() {
    let split = |parts: &str| file(&format!("{{n: (.n * 3 + ({parts}))}}"));
    let (broker, project) = Checkout::applied(&split("0, 2"));
    let client = broker.client();
    publish(&client, 0..3, 1);
    for _ in 0..2 {
        let received = receive_with(&client, "a", &json!({"max": 1}));
        let ack = json!({"receipts": [received[0]["receipt"]]});
        client.post("/v1/queues/a/ack", &ack).expect(200);
    }
    force(&project, &split("0, 1, 2"));

    // The outputs that a consumer already has are not sent again.
    redo(&project, "");
    assert_eq!(fields(&client, "a", "n"), json!([1, 3, 4, 5, 6, 7, 8]));
}

#[test]
#[ignore = "takes seconds of CPU time; run by tests/run integration"]
fn a_redo_leaves_a_long_key_unless_it_may_append() {
    let (broker, project) = Checkout::applied(&file("select(.n > 0) | .bad = (.n == 1)"));
    let client = broker.client();
    publish(&client, 0..1_003, 1);
    force(&project, &file(".bad = false"));

    // An edit needs no move, however long its key is.
    let results = redo(&project, "");
    assert_unknown(&results, "out_of_order", 1);
    assert_eq!(
        messages(&client, "a")[0]["event"]["data"],
        json!({"n": 1, "bad": false})
    );

    follow(&project, &results, "--append");
    assert_eq!(fields(&client, "a", "n")[1_002], 0);
}

#[test]
fn a_redo_does_not_move_a_message_that_was_sent_to_the_queue() {
    let (broker, project) = Checkout::applied(&file("select(.n > 1)"));
    let client = broker.client();
    publish(&client, 0..2, 2);
    let direct = json!({
        "specversion": "1.0", "id": "direct", "source": "/", "type": "order",
        "partitionkey": "k0", "data": {"n": 2},
    });
    client
        .post_event("/v1/queues/a/messages", &direct)
        .expect(200);
    force(&project, &file("."));

    assert_unknown(&redo(&project, ""), "out_of_order", 1);
    assert_eq!(fields(&client, "a", "n"), json!([2, 1]));
}

#[test]
fn at_format_6_a_redo_leaves_the_keys_that_it_would_reorder() {
    let mut broker = Broker::start_with_env(&[("MILLRACE_FORMAT_VERSION_MAX", "6")]);
    let project = Checkout::new(broker.url(), &file(".bad = (.n % 2 == 0 or .n == 1)"));
    project.run("apply").ok();
    let client = broker.client();
    publish(&client, 0..6, 2);
    force(&project, &file(".bad = false"));

    // All messages of the first key are wrong, so they stay in order.
    let results = redo(&project, "");
    assert_unknown(&results, "out_of_order", 1);
    assert_eq!(fields(&client, "a", "n"), json!([1, 3, 5, 0, 2, 4]));

    broker.set("MILLRACE_FORMAT_VERSION_MAX", "7");
    let client = broker.kill_and_restart();
    assert_eq!(redo(&Checkout::new(broker.url(), ""), "2")["changed"], 1);
    assert_in_order(&client, 6, 2);
    assert!(!fields(&client, "a", "bad").to_string().contains("true"));
    audit(&mut broker);
}

#[test]
fn a_redo_keeps_the_due_time_from_a_header_a_rule_or_a_queue() {
    let by_rule = |queue: &str| format!("orders/s: {{jq: 'delay(3600)', to: {{queue: {queue}}}}}");
    let delayed = |file: String| file.replace(": {}", ": {delay_seconds: 3600}");
    let by_queue = |subscription| {
        let file = routed(&[subscription]);
        let (topics, queues) = file.split_once("queues:").unwrap();
        format!("{topics}queues:{}", delayed(queues.to_owned()))
    };
    let cases = [
        (routed(&[TO_A]), routed(&[TO_B]), Some("3600")),
        (routed(&[&by_rule("a")]), routed(&[&by_rule("b")]), None),
        (by_queue(TO_A), by_queue(TO_B), None),
    ];

    for (wrong, right, header) in cases {
        let (broker, project) = Checkout::applied_to(Broker::start_with_one_group(), &wrong);
        let client = broker.client();
        let publisher = header.map(|seconds| client.with_header("millrace-delay-seconds", seconds));
        publish(publisher.as_ref().unwrap_or(&client), 0..1, 1);
        let due = messages(&client, "a")[0]["visible_at"].clone();
        force(&project, &right);

        redo(&project, "");
        assert_eq!(messages(&client, "b")[0]["visible_at"], due);
    }
}

#[test]
fn at_format_6_a_redo_takes_the_delay_from_a_message_or_says_that_it_has_none() {
    let broker = Broker::start_with_env(&[("MILLRACE_FORMAT_VERSION_MAX", "6")]);
    let wrong = "orders/s: {jq: 'select(.n == 0)', to: {queue: a}}";
    let (broker, project) = Checkout::applied_to(broker, &routed(&[wrong]));
    let client = broker.client();
    publish(
        &client.with_header("millrace-delay-seconds", "3600"),
        0..2,
        1,
    );
    force(&project, &routed(&[TO_B]));

    assert_eq!(redo(&project, "")["unknown_delays"], 1);
    eventually("both messages", Duration::from_secs(60), || {
        messages(&client, "b").len() == 2
    });
    let states = messages(&client, "b")
        .into_iter()
        .map(|message| message["state"].clone());
    assert_eq!(Value::from_iter(states), json!(["delayed", "ready"]));
}
