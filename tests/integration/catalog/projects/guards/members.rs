//! Each member of a change supplies its own evidence.

use millrace_tests::{Client, assert_contains, assert_contains_all};
use serde_json::{Value, json};

use super::case::TIMEOUT;
use crate::catalog::projects::{Checkout, publish_kind, routed};

const COUNTER: &str = "{name: event-counter, version: 1.0.0, config: {by: id}}";

/// A file whose synchronous subscription takes these types, beside `other`.
fn beside(types: &str, other: &str, rollout: &str) -> String {
    let busy = format!("orders/busy: {{filter: {{match: {{type: [{types}]}}}}, to: {{queue: a}}}}");
    routed(&[&busy, other]) + &format!("rollout: {rollout}\n")
}

/// Publishes orders until change 2 has ended, and returns it.
fn drive(client: &Client) -> Value {
    TIMEOUT.value("the end of the change", || {
        publish_kind(client, "order", 20);
        let change = client.read("/v1/changes/2");
        (change["state"] != "running")
            .then_some(change)
            .ok_or("on trial")
    })
}

#[test]
fn a_shadow_runs_the_new_version_of_a_stateful_member() {
    let stateful = |rule: &str| {
        let plugins = format!("[{{jq: '{rule}'}}, {COUNTER}]");
        format!("orders/count: {{run: from_events, plugins: {plugins}, to: {{queue: b}}}}")
    };
    let absent = "orders/idle: {filter: {match: {type: [none]}}, to: {queue: c}}";
    let shadow = "{mode: shadow, guard: {seconds: 1}}";

    for (old, new_rule, state) in [
        (stateful("."), "error(1)", "rolled_back"),
        (stateful("."), ".seen = 1", "promoted"),
        (absent.to_owned(), "error(1)", "rolled_back"),
    ] {
        let (broker, project) = Checkout::applied(&beside("order", &old, "{}"));
        project.edit(&beside("order, refund", &stateful(new_rule), shadow));
        project.run("apply --wait 0").exits(4);

        let change = drive(&broker.client());
        assert_eq!(change["state"], state, "{old} to {new_rule}: {change}");
    }
}

#[test]
fn a_step_waits_for_a_member_that_a_full_queue_holds_back() {
    let file = |types, rule: &str, limit: u64| {
        let slow = format!("orders/slow: {{run: from_events, jq: '{rule}', to: {{queue: b}}}}");
        beside(types, &slow, "{steps: [100], guard: {seconds: 1}}")
            .replace("b: {}", &format!("b: {{max_entries: {limit}}}"))
    };
    let (broker, project) = Checkout::applied(&file("order", ".", 1));
    let client = broker.client();
    project.edit(&file("order, refund", ".seen = 1", 1));
    project.run("apply --wait 0").exits(4);

    publish_kind(&client, "order", 40);
    TIMEOUT.until("the cursor to block", || {
        client.read("/v1/changes/2")["waits_for"] == json!(["orders/slow"])
    });
    assert_contains(
        &project.run("apply --wait 3").exits(4).text(),
        "waiting for orders/slow",
    );

    client.update("/v1/queues/b", &json!({}));
    assert_eq!(drive(&client)["state"], "promoted");
}

#[test]
fn a_member_without_events_is_named_as_unchecked() {
    let idle = |rule: &str| {
        format!(
            "orders/idle: {{filter: {{match: {{type: [none]}}}}, jq: '{rule}', to: {{queue: b}}}}"
        )
    };
    let (broker, project) = Checkout::applied(&beside("order", &idle("."), "{}"));
    let rollout = "{steps: [100], guard: {seconds: 1}}";
    project.edit(&beside("order, refund", &idle(".seen = 1"), rollout));

    let printed = std::thread::scope(|scope| {
        let applying = scope.spawn(|| project.run("apply").ok());
        let client = broker.client();
        TIMEOUT.until("the change", || client.get("/v1/changes/2").status == 200);
        drive(&client);
        applying.join().unwrap()
    });
    assert_contains_all(&printed, &["unchecked", r#"subscription "orders/idle""#]);
}

#[test]
fn the_trial_of_an_asynchronous_subscription_sees_failures_behind_it() {
    let file = |rule: &str| {
        let feeder =
            format!("orders/feed: {{run: from_events, jq: '{rule}', to: {{topic: next}}}}");
        let reader = r#"next/read: {jq: 'select(.card | endswith("1"))', to: {queue: a}}"#;
        routed(&[&feeder, reader]) + "rollout: {mode: shadow, guard: {seconds: 1}}\n"
    };
    let (broker, project) = Checkout::applied(&file("."));
    project.edit(&file("del(.card)"));
    project.run("apply --wait 0").exits(4);

    let change = drive(&broker.client());
    assert_contains(change["ended"]["reason"].as_str().unwrap(), "next/read");
}

#[test]
fn a_deployment_can_accept_an_outage() {
    let (broker, project) = Checkout::applied(&routed(&["orders/s: {jq: '.', to: {queue: a}}"]));
    let client = broker.client();
    project
        .run("plugin deploy --on orders/s --jq empty --guard seconds=1 --accept outage")
        .ok();

    let ended = TIMEOUT.value("a verdict", || {
        publish_kind(&client, "order", 20);
        let subscription = client.read("/v1/topics/orders/subscriptions/s");
        subscription["canary"]
            .is_null()
            .then_some(subscription)
            .ok_or("on trial")
    });
    assert_eq!(ended["plugin"]["config"]["expression"], "empty");
}
