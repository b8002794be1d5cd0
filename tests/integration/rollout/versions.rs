//! Numbered versions, trials of filters, fallbacks and steps.

mod commands;
mod invariants;

use std::time::Duration;

use millrace_tests::{Broker, Client, eventually};
use serde_json::{Value, json};

use crate::scene::{
    consume, get, jq, numbered, numbers, post_all, queue, ready, subscribe, topic, wait_for_job,
};

const SUBSCRIPTION: &str = "/v1/topics/t/subscriptions/s";
const DEPLOYMENTS: &str = "/v1/topics/t/subscriptions/s/deployments";
const ROLLBACK: &str = "/v1/topics/t/subscriptions/s/deployments/latest/rollback";
const TIMEOUT: Duration = Duration::from_secs(120);

fn start_with(flags: &[&str], mut config: Value) -> (Broker, Client) {
    let broker = Broker::start_with_flags(flags);
    let client = broker.client();
    topic(&client, "t");
    queue(&client, "q");
    config["to"] = json!({"queue": "q"});
    subscribe(&client, "t", "s", &config);
    (broker, client)
}

fn start(config: Value) -> (Broker, Client) {
    start_with(&[], config)
}

fn publish(client: &Client, all: std::ops::Range<u64>) {
    post_all(client, "topics/t", None, all.map(numbered));
}

fn read(client: &Client, path: &str) -> Value {
    client.read(&format!("{SUBSCRIPTION}{path}"))
}

/// The state of each version, oldest first.
fn states(client: &Client) -> Value {
    let versions = read(client, "/versions");
    let all = versions["items"].as_array().unwrap().iter().rev();
    all.map(|it| it["state"].clone()).collect()
}

/// A filter for the events of [`numbered`] with these keys.
fn keys(keys: &[&str]) -> Value {
    json!({"match": {"partitionkey": keys}})
}

#[test]
fn a_filter_is_backtested_shadowed_deployed_and_rolled_back() {
    let (_broker, client) = start(json!({"filter": keys(&["0", "1"])}));
    let new = keys(&["1", "2", "3"]);
    publish(&client, 0..16);
    assert_eq!(numbers(&consume(&client, "q", 2)), [0, 1]);
    let path = format!("{SUBSCRIPTION}/backtests");
    let task = client.post(&path, &json!({"filter": new})).with(202).json();
    let report = &wait_for_job(&client, &format!("{path}/{}", task["id"]), TIMEOUT)["report"];
    let counts = ["same", "changed", "filtered", "from_version"].map(|it| &report[it]);
    assert_eq!(counts, [1, 3, 12, 1], "{report}");

    let shadow = json!({"filter": new, "mode": "shadow"});
    client.post(DEPLOYMENTS, &shadow).expect(201);
    publish(&client, 16..32);
    assert_eq!(numbers(&consume(&client, "q", 2)), [16, 17]);
    let score = || read(&client, "/deployments/latest")["score"].take();
    eventually("the score", TIMEOUT, || score()["events"] == 4);
    assert_eq!(score()["drifted"], 3);
    let mut update = read(&client, "");
    update["filter"] = keys(&["9"]);
    client
        .put(SUBSCRIPTION, &update)
        .refused(409, "deployment_open");

    client
        .post(&format!("{DEPLOYMENTS}/latest/promote"), &json!({}))
        .expect(200);
    publish(&client, 32..48);
    assert_eq!(numbers(&consume(&client, "q", 3)), [33, 34, 35]);
    assert_eq!(client.invoke(ROLLBACK, &json!({}))["version"], 1);
    assert_eq!(read(&client, "")["filter"], keys(&["0", "1"]));
    assert_eq!(states(&client), json!(["in_force", "rolled_back"]));
}

#[test]
fn the_share_of_a_canary_picks_the_filter() {
    let (_broker, client) = start(json!({"filter": keys(&["none"])}));
    let canary = json!({"filter": null, "mode": "canary", "share_percent": 50});
    client.post(DEPLOYMENTS, &canary).expect(201);
    publish(&client, 0..32);
    let taken = ready(&client, "q").as_u64().unwrap();
    let taken = numbers(&consume(&client, "q", taken as usize));
    assert!((2..32).contains(&taken.len()), "{taken:?}");
    for number in 0..32 {
        assert_eq!(taken.contains(&number), taken.contains(&(number % 16)));
        let explained = get(
            &client,
            &format!("topics/t/events/{}?explain=true", number + 1),
        );
        assert_eq!(
            explained.to_string().contains("filtered"),
            !taken.contains(&number)
        );
    }
}

#[test]
fn a_rollback_keeps_a_later_update_of_the_filter_unless_it_names_a_version() {
    let (_broker, client) = start(json!({"plugin": jq(".")}));
    let both = json!({"plugin": jq(". + 1"), "filter": keys(&["1"])});
    client.post(DEPLOYMENTS, &both).expect(201);
    let mut update = read(&client, "");
    update["filter"] = keys(&["2"]);
    client.update(SUBSCRIPTION, &update);
    client.post(ROLLBACK, &json!({})).expect(200);
    let now = read(&client, "");
    assert_eq!([&now["plugin"], &now["filter"]], [&jq("."), &keys(&["2"])]);
    client
        .post(ROLLBACK, &json!({"use_version": 1}))
        .expect(200);
    assert_eq!(read(&client, "")["filter"], Value::Null);
    let missing = client.post(ROLLBACK, &json!({"use_version": 9}));
    missing.refused(404, "version_not_found");
}

#[test]
fn the_guard_counts_a_failure_that_falls_back_and_the_explanation_names_the_version() {
    let (_broker, client) = start(json!({"plugin": jq(".")}));
    let guard = json!({"min_events": 8});
    let canary = json!({"plugin": jq(r#"error("no")"#), "fallback": true, "guard": guard});
    client.post(DEPLOYMENTS, &canary).expect(201);
    publish(&client, 0..8);
    assert_eq!(numbers(&consume(&client, "q", 8)), Vec::from_iter(0..8));
    let explained = get(&client, "topics/t/events/1?explain=true").to_string();
    assert!(explained.contains("version 1: "), "{explained}");
    let is_back = || states(&client) == json!(["in_force", "rolled_back"]);
    eventually("the rollback", TIMEOUT, is_back);
}

#[test]
fn a_refusal_at_admission_does_not_fall_back_but_a_failure_does() {
    let (_broker, client) = start(json!({}));
    let expression = r#"if . == 0 then error("no") elif . == 1 then ., . else . + 10 end"#;
    let guard = json!({"min_events": 1_000});
    let trial = json!({"plugin": jq(expression), "fallback": true, "guard": guard});
    client
        .post("/v1/topics/t/admission/deployments", &trial)
        .expect(201);
    let status = |number| client.post("/v1/topics/t/messages", &json!(number)).status;
    assert_eq!([0, 1, 2].map(status), [422, 200, 200]);
    assert_eq!(numbers(&consume(&client, "q", 2)), [1, 12]);
    let versions = get(&client, "topics/t/admission/versions");
    assert_eq!(versions["items"][0]["state"], "on_trial");
}

#[test]
fn steps_raise_the_share_and_promote() {
    let (_broker, client) = start(json!({"plugin": jq(".")}));
    let guard = json!({"seconds": 1, "min_events": 1});
    let steps = json!({"plugin": jq(". + 0"), "steps": [50, 100], "guard": guard});
    client.post(DEPLOYMENTS, &steps).expect(201);
    let mut next = 0;
    eventually("the promotion", TIMEOUT, || {
        next += 16;
        publish(&client, next - 16..next);
        states(&client) == json!(["replaced", "in_force"])
    });
    let history = read(&client, "/deployments");
    let steps = history["items"].as_array().unwrap().iter().rev().skip(1);
    let steps = Value::from_iter(steps.map(|it| json!([it["share_percent"], it["state"]])));
    assert_eq!(
        steps,
        json!([[50, "replaced"], [100, "promoted"], [100, "promoted"]])
    );
}

#[test]
fn options_that_could_have_no_effect_are_refused() {
    let window = json!({"name": "window", "version": "1.0.0",
        "config": {"mode": "batch", "seconds": 60}});
    let (_broker, client) = start(json!({"run": "from_events", "plugin": window}));
    let stateful = [jq("."), window];
    for request in [
        json!({"plugin": jq("."), "fallback": true}),
        json!({"plugin": jq("."), "fallback": true, "mode": "shadow"}),
        json!({"plugins": stateful, "fallback": true, "mode": "canary"}),
        json!({"plugins": stateful, "adopt_timers": true, "mode": "canary"}),
        json!({"plugins": stateful, "steps": [10], "mode": "shadow"}),
        json!({"plugins": stateful, "use_version": 1}),
        json!({"plugin": jq("."), "adopt_timers": true}),
    ] {
        let response = client.post(DEPLOYMENTS, &request);
        assert_eq!(response.code(), "conflicting_settings", "{request}");
    }
    let falling = json!({"plugins": stateful, "steps": [50, 10]});
    assert_eq!(client.post(DEPLOYMENTS, &falling).code(), "out_of_range");
}

#[test]
fn the_new_options_wait_for_format_5() {
    let config = json!({"plugin": jq("."), "run": "from_events"});
    let (_broker, client) = start_with(&["--format-version-max", "3"], config);
    publish(&client, 0..1);
    let (from, part) = (json!({"sequence": 1}), json!({"id": 1, "part": 0}));
    for (path, request) in [
        ("deployments", json!({"filter": keys(&["1"])})),
        ("deployments", json!({"use_version": 1})),
        ("deployments", json!({"plugin": jq("1"), "steps": [10]})),
        (
            "deployments",
            json!({"plugin": jq("1"), "mode": "canary", "fallback": true}),
        ),
        ("deployments", json!({"adopt_timers": true})),
        ("deployments/latest/rollback", json!({"use_version": 1})),
        ("redo", json!({"from": from, "waiting_only": true})),
        ("redo", json!({"from": from, "use_version": 1})),
        ("state", json!({"import": part})),
    ] {
        let response = client.post(&format!("{SUBSCRIPTION}/{path}"), &request);
        assert_eq!(response.code(), "upgrade_first", "{request}");
    }
}
