//! A redo leaves room for publishes.

use millrace_tests::Client;
use serde_json::{Value, json};

use super::fields;
use crate::catalog::projects::redos::{await_ready, force, move_away};
use crate::catalog::projects::{Checkout, publish_kind, routed};
use crate::scene::{consume, three_groups};

/// Each of 20 events has missed the queues `a`, `b` and `c`. The first two take ten messages.
fn missed() -> (millrace_tests::Broker, Checkout) {
    let file = |kind: &str| {
        let filter = format!("filter: {{match: {{type: [{kind}]}}}}");
        let subscriptions = ["a", "b", "c"]
            .map(|name| format!("orders/{name}: {{{filter}, to: {{queue: {name}}}}}"));
        let limits = "a: {max_entries: 10}, b: {max_entries: 10}";
        routed(&subscriptions.each_ref().map(String::as_str)).replace("a: {}, b: {}", limits)
    };
    let (broker, project) = Checkout::applied(&file("ordr"));
    publish_kind(&broker.client(), "order", 20);
    force(&project, &file("order"));
    (broker, project)
}

/// Takes steps until one has to wait, or the redo ends. Returns the last, and how many events they
/// have corrected.
fn advance(client: &Client, mut after: Value) -> (Value, u64) {
    let mut changed = 0;
    loop {
        let response = client.post("/v1/changes/2/redo", &json!({"after": after}));
        let step = response.with(200).json();
        changed += step["changed"].as_u64().unwrap();
        let is_full = step["obstacle"].to_string().contains("is full");
        if step["next"].is_null() || is_full {
            return (step, changed);
        }
        after = step["next"].clone();
    }
}

#[test]
fn a_redo_skips_full_queues_and_returns_to_each_that_has_room() {
    let (broker, _project) = missed();
    let client = broker.client();
    let (mut step, mut changed) = advance(&client, Value::Null);
    await_ready(&client, [8, 8, 20]);
    publish_kind(&client, "order", 2);

    // A consumer of `b` goes on, although `a` has none.
    for (queue, count, ready) in [
        ("b", 10, [10, 8, 22]),
        ("b", 8, [10, 4, 22]),
        ("a", 10, [8, 4, 22]),
        ("a", 8, [4, 4, 22]),
    ] {
        consume(&client, queue, count);
        let (next, more) = advance(&client, step["next"].take());
        (step, changed) = (next, changed + more);
        await_ready(&client, ready);
    }
    assert_eq!(json!([step["next"], changed]), json!([null, 20]));
}

#[test]
fn a_full_queue_in_another_group_that_drops_its_oldest_holds_up_no_other() {
    let file = |tag: u32| {
        let subscriptions = ["a", "b"]
            .map(|name| format!("orders/{name}: {{jq: '.tag = {tag}', to: {{queue: {name}}}}}"));
        routed(&subscriptions.each_ref().map(String::as_str))
            .replace("a: {}", "a: {max_entries: 3, overflow: drop_oldest}")
    };
    let (broker, project) = Checkout::applied_to(three_groups(), &file(1));
    let client = broker.client();
    move_away(&project, &client, "a");
    publish_kind(&client, "order", 3);
    await_ready(&client, [3, 3, 0]);
    force(&project, &file(2));

    let (step, _) = advance(&client, Value::Null);
    assert_eq!(step["waiting"], 3);
    assert_eq!(fields(&client, "a", "tag"), json!([1, 1, 1]));
    assert_eq!(fields(&client, "b", "tag"), json!([2, 2, 2]));
}

#[test]
#[ignore = "waits for half a minute; run by tests/run integration"]
fn a_redo_fills_a_queue_that_nobody_has_used_for_half_a_minute() {
    let (broker, project) = missed();
    let client = broker.client();
    let began = std::time::Instant::now();

    std::thread::scope(|scope| {
        let redo = scope.spawn(|| project.json("redo --wait 40", 4));
        await_ready(&client, [10, 10, 20]);
        assert!(began.elapsed().as_secs() >= 30);
        assert_eq!(redo.join().unwrap()["waiting"], 20);
    });
}

#[test]
fn a_step_of_a_redo_corrects_no_more_than_its_limit() {
    let (broker, project) = missed();
    let client = broker.client();
    let step = client.post("/v1/changes/2/redo", &json!({"limit": 3}));
    assert_eq!(step.with(200).json()["changed"], 3);
    await_ready(&client, [3, 3, 3]);

    let began = std::time::Instant::now();
    project.run("redo --per-second 2 --wait 0").exits(4);
    assert!(began.elapsed().as_secs() >= 2);
}
