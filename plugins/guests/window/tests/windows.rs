//! The three modes, with the timers that fire between their events.
#![allow(clippy::unwrap_used, clippy::panic, missing_docs)]

use millrace_plugin::testing::{StatefulHarness, TestEvent};
use millrace_plugin::{Failure, Output, Payload};
use serde_json::{Value, json};
use window::Window;

type Event = (u64, &'static str, &'static str, Value);

fn window(config: &Value) -> StatefulHarness<Window> {
    StatefulHarness::new(config, &["default"]).unwrap()
}

fn event(kind: &str, key: &str) -> TestEvent {
    TestEvent::new(kind).attribute("partitionkey", key)
}

fn data(output: Output) -> Value {
    match output.payload {
        Payload::Replaced(data) => serde_json::from_slice(&data).unwrap(),
        Payload::Same => Value::Null,
    }
}

/// The data of all outputs for events of (second, type, key, data), once all windows have ended.
fn run(config: &Value, events: &[Event]) -> Value {
    let (window, mut results) = (window(config), Vec::new());
    for (second, kind, key, data) in events {
        results.extend(window.fire(second * 1_000));
        let event = event(kind, key).json(data).accepted_at_ms(second * 1_000);
        results.extend(window.handle(&[event]));
    }
    results.extend(window.fire(u64::MAX));
    assert!(
        window
            .state()
            .keys()
            .all(|it| it.starts_with("sealed-now/"))
    );
    results
        .into_iter()
        .flat_map(Result::unwrap)
        .map(data)
        .collect()
}

fn numbered(events: &[(u64, &'static str)]) -> Vec<Event> {
    let events = events.iter().map(|(at, key)| (*at, "t", *key, json!(at)));
    events.collect()
}

#[test]
fn debounce_delivers_the_last_event_of_a_quiet_key() {
    let events = numbered(&[(0, "a"), (1, "b"), (4, "a"), (8, "a"), (13, "a")]);
    let config = json!({"mode": "debounce", "seconds": 5});
    assert_eq!(run(&config, &events), json!([1, 8, 13]));
    let config = json!({"mode": "debounce", "seconds": 5, "max_seconds": 7});
    assert_eq!(run(&config, &events), json!([1, 4, 8, 13]));
}

#[test]
fn large_data_is_kept_whole() {
    let large = |letter: &str, bytes| json!(letter.repeat(bytes));
    let events = [
        (0, "t", "a", large("x", 900_000)),
        (1, "t", "a", large("y", 500_000)),
    ];
    let config = json!({"mode": "debounce", "seconds": 5});
    assert_eq!(run(&config, &events), json!([large("y", 500_000)]));
}

#[test]
fn a_batch_ends_by_time_count_or_size() {
    let events = numbered(&[(10, "a"), (11, "b"), (12, "a"), (14, "a"), (15, "a")]);
    let config = json!({"mode": "batch", "seconds": 5});
    assert_eq!(run(&config, &events), json!([[10, 12, 14], [11], [15]]));
    let config = json!({"mode": "batch", "seconds": 5, "count": 2});
    assert_eq!(run(&config, &events), json!([[10, 12], [14, 15], [11]]));
    let config = json!({"mode": "batch", "seconds": 9, "max_bytes": 7});
    assert_eq!(run(&config, &events), json!([[10, 12], [11], [14, 15]]));
}

#[test]
fn batches_that_fill_at_one_time_keep_their_order() {
    let events = Vec::from_iter((0..25).map(|number| (1, "t", "a", json!(number))));
    let batches = Value::from_iter((0..25).map(|number| json!([number])));
    assert_eq!(
        run(&json!({"mode": "batch", "seconds": 5, "count": 1}), &events),
        batches
    );
}

#[test]
fn absent_reports_an_order_without_its_payment() {
    let config = json!({"mode": "absent", "seconds": 5, "after": "order", "expect": "paid"});
    let events = [
        (0, "order", "a", json!("a")),
        (0, "order", "b", json!("b")),
        (0, "order", "c", json!("c")),
        (3, "viewed", "b", json!(0)),
        (4, "paid", "a", json!(0)),
        (5, "paid", "c", json!(0)),
        (6, "paid", "d", json!(0)),
    ];
    assert_eq!(run(&config, &events), json!(["b", "c"]));
}

#[test]
fn absent_with_one_type_reports_a_key_that_falls_silent() {
    let config = json!({"mode": "absent", "seconds": 5, "after": "t", "expect": "t"});
    let events = numbered(&[(0, "a"), (4, "a"), (8, "a"), (20, "a")]);
    assert_eq!(run(&config, &events), json!([8, 20]));
}

#[test]
fn a_bad_event_fails_alone() {
    let batch = json!({"mode": "batch", "seconds": 5, "max_bytes": 16});
    for (config, event, code) in [
        (
            &json!({"mode": "debounce", "seconds": 5}),
            TestEvent::new("t"),
            "no_key",
        ),
        (&batch, event("t", &"k".repeat(201)), "no_key"),
        (
            &batch,
            event("t", "k").attribute("deliverat", "2030-01-01T00:00:00Z"),
            "scheduled_event",
        ),
        (
            &batch,
            event("t", "k").attribute("expirytime", "2030-01-01T00:00:00Z"),
            "scheduled_event",
        ),
        (&batch, event("t", "k").body(b"\xff"), "invalid_data"),
        (
            &batch,
            event("t", "k").json(&"x".repeat(13)),
            "batch_too_large",
        ),
    ] {
        let window = window(config);
        let failure = window.handle(&[event]).remove(0).unwrap_err();
        assert!(
            matches!(failure, Failure::Reject(it) if it.code == code),
            "{code}"
        );
        assert!(window.state().is_empty() && window.fire(u64::MAX).is_empty());
    }
}

#[test]
fn settings_must_fit_the_mode() {
    let config = json!({"mode": "absent", "seconds": 5, "count": 2, "after": "t"});
    let problems = StatefulHarness::<Window>::new(&config, &[]).unwrap_err();
    let pointers: Vec<_> = problems.iter().map(|it| &*it.pointer).collect();
    assert_eq!(pointers, ["/count", "/expect"]);
}
