//! A redo leaves room for publishes.

use millrace_tests::Client;
use serde_json::{Value, json};

use crate::catalog::projects::redos::{await_ready, force};
use crate::catalog::projects::{Checkout, publish_kind, routed};
use crate::scene::consume;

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
