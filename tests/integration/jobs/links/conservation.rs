//! Each event of an outbound link is delivered, a dead letter with its reason, or counted as lost.

use millrace_tests::assert_contains_all;
use serde_json::{Value, json};

use super::Site;
use crate::scene::{get, numbered, numbers, post_all, queue, queue_with, relocate};

fn event_with(number: u64, name: &str, value: impl Into<Value>) -> Value {
    let mut event = numbered(number);
    event[name] = value.into();
    event
}

fn retained(site: &Site) -> Vec<u64> {
    let events = get(&site.client, "topics/t/events?limit=1000")["items"].take();
    numbers(events.as_array().unwrap())
}

#[test]
fn no_valid_event_stops_a_link_or_vanishes() {
    let (a, b) = (Site::start(), Site::start());
    a.link(&b, "--from-topic t");
    let mut full = numbered(0);
    (1..64).for_each(|at| full[format!("x{at}")] = "v".into());
    let hops = Vec::from_iter((100..132).map(|it| format!("{it:016x}")));
    let events = [
        full,
        event_with(1, "expirytime", "2020-01-01T00:00:00Z"),
        event_with(2, "millracepath", "x".repeat(600)),
        event_with(3, "millracepath", hops.join(",")),
        numbered(4),
    ];
    post_all(&a.client, "topics/t", None, events);
    let counters = a.until("/lag", 0);
    assert_eq!(retained(&b), [0, 1, 2, 4]);
    assert_eq!(
        (&counters["transferred"], &counters["lost"]),
        (&json!(4), &json!(1))
    );
    assert_eq!(counters["incidents"][0]["code"], "too_many_hops");
}

#[test]
fn a_new_target_gets_the_events_of_the_former_one() {
    let (a, b, c) = (Site::start(), Site::start(), Site::start());
    a.link(&b, "--from-topic t");
    b.link(&a, "--from-topic t");
    a.until("/state", "running");
    a.run(&format!("link update l --url {}", c.line.url()));
    a.post("topics/t", [1]);
    c.expect("q", [1]);
    b.post("topics/t", [2]);
    c.expect("q", [2]);
}

#[test]
fn dead_letters_have_a_reason_and_go_back_from_any_queue() {
    // The queues can refuse a send, and are in the buffer's group or in another.
    let configs = [
        json!({"max_entries": 1}),
        json!({"kind": "fifo", "max_message_bytes": 1}),
    ];
    for (config, shift) in [(&configs[0], 0), (&configs[0], 1), (&configs[1], 0)] {
        let (a, b) = (Site::start(), Site::start());
        b.put("topics/t", &json!({"schema": {"minimum": 3}}));
        queue_with(&a.client, "dead", config);
        let group = get(&a.client, "topics/t")["group"].as_u64().unwrap();
        relocate(
            &a.client,
            &json!({"queue": "dead", "group": (group - 1 + shift) % 3 + 1}),
        );
        a.link(&b, "--from-topic t --dead-letter dead");
        a.post("topics/t", 0..4);
        b.expect("q", [3]);
        a.until("/dead_lettered", 3);
        let counted = a
            .client
            .post("/v1/queues/dead/dead-letters/count", &json!({}));
        let counted = counted.with(200).text();
        assert_contains_all(&counted, &["link.l", "schema_violation"]);
        b.put("topics/t", &json!({}));
        let selection = json!({"dead_letter": {"sequences": [2]}});
        let response = a
            .client
            .post("/v1/queues/dead/dead-letters/redrive", &selection);
        assert_eq!(response.with(200).json()["processed"], 1);
        a.run("queue redrive dead");
        b.expect("q", [1, 0, 2]);
        a.expect("dead", []);
    }
}

#[test]
fn letters_that_are_rejected_again_count_as_moved() {
    let (a, b) = (Site::start(), Site::start());
    b.put("topics/t", &json!({"schema": {"minimum": 3}}));
    a.put("queues/dead", &json!({}));
    a.link(&b, "--from-topic t --dead-letter dead");
    a.post("topics/t", 0..3);
    for _ in 0..10 {
        a.until_at("queues/dead", "/counters/ready", 3);
        assert!(a.run("queue redrive dead").contains("3 events moved"));
    }
}

#[test]
fn the_dead_letters_of_a_link_into_a_topic_go_back_there() {
    let (a, b) = (Site::start(), Site::start());
    a.put("topics/t", &json!({"schema": false}));
    queue(&a.client, "dead");
    b.post("queues/q", 0..2);
    a.link(&b, "--into topic:t --remote q --dead-letter dead");
    a.until("/dead_lettered", 2);
    let redrive = || a.client.post("/v1/queues/dead/redrive", &json!({})).json()["moved"].take();
    assert_eq!(redrive(), 0);
    let paced = a
        .client
        .post("/v1/queues/dead/redrives", &json!({"per_second": 5}));
    paced.refused(422, "cannot_redrive");
    a.put("topics/t", &json!({}));
    assert_eq!(redrive(), 2);
    a.expect("q", 0..2);
}

#[test]
fn a_move_of_the_topic_ends_when_its_buffer_has_followed() {
    let (a, b) = (Site::start(), Site::start());
    a.link(&b, "--from-topic t");
    std::thread::scope(|scope| {
        scope.spawn(|| (0..150).for_each(|it| a.post("topics/t", it * 10..(it + 1) * 10)));
        for group in (1..=3).cycle().take(9) {
            relocate(&a.client, &json!({"topic": "t", "group": group}));
            assert_eq!(get(&a.client, "queues/link.l")["group"], group);
        }
    });
    b.expect("q", 0..1_500);
}
