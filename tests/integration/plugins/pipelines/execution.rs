//! How events pass through the stages.

use millrace_tests::{Client, eventually};
use serde_json::{Value, json};

use super::{Scene, TIMEOUT, each, rename, router, splits, stage, upload_splits, with_data};
use crate::scene::counter;

pub(super) fn stages_see_the_outputs_before_them(client: &Client) {
    let scene = Scene::new(client, "flow");
    let mut first = rename("x", "y");
    first["config"]["remove_attributes"] = json!(["tenant"]);
    let untenanted = json!({"subject": "a", "tenant": {"exists": false}});
    let route = router(json!([
        {"attributes": untenanted, "data": {"/y": 1}, "to": ["a"]},
        {"attributes": {"subject": "b"}, "data": {"/y": {"max": 2}}, "to": ["b"]},
    ]));
    let plugins = json!([first, splits(), route]);
    scene.put(json!({ "plugins": plugins })).expect(201);
    let events = [1, 2, 3].map(|x| json!({ "x": x }));
    let explained = scene.publish(&Vec::from_iter(["1", "2", "3"].into_iter().zip(events)));
    let label = "field-redactor@1.0.0 | splits@1 | content-router@1.0.0";
    assert_eq!(explained[0]["plugin"], label);
    let outcomes = json!(["delivered", "delivered", "dropped"]);
    assert_eq!(each(&explained, "outcome"), outcomes);
    let dropped = "stage 3 (content-router@1.0.0) dropped it";
    assert_eq!(explained[2]["reason"], dropped);
    let (a, b) = (scene.take("a"), scene.take("b"));
    assert_eq!(each(&a, "id"), json!(["1#flow/s/1"]));
    assert_eq!(each(&b, "id"), json!(["1#flow/s/2", "2"]));
    assert_eq!(each(&b, "data"), json!([{"y": 1}, {"y": 2}]));
    assert_eq!(each(&b, "subject"), json!(["b", "b"]));
    assert_eq!(each(&b, "tenant"), json!([null, null]));
}

pub(super) fn a_pipeline_survives_a_restart(client: &Client) {
    let topic = "flow";
    let scene = Scene { client, topic };
    scene.publish(&[("4", json!({"x": 1}))]);
    assert_eq!(each(&scene.take("a"), "data"), json!([{"y": 1}]));
}

pub(super) fn destinations_and_delays_stay_until_a_stage_replaces_them(client: &Client) {
    let scene = Scene::new(client, "choices");
    let to = |name: &str| router(json!([{"to": [name]}]));
    // Its first output is delayed by 2^24 ms.
    let delay = r#"(data (i32.const 352) "\01\00\00\00\00\00\00\00\00\00\00\01")"#;
    let delays = upload_splits(client, "delays", with_data(delay));
    let plugins = json!([to("a"), delays, rename("x", "y")]);
    scene.put(json!({ "plugins": plugins })).expect(201);
    scene.publish(&[("1", json!({"x": 1}))]);
    assert_eq!(each(&scene.take("a"), "subject"), json!(["b"]));
    assert_eq!(counter(client, "choices-a", "delayed"), 1);
    assert!(scene.take("b").is_empty());

    let plugins = json!([to("a"), to("b")]);
    scene.put(json!({ "plugins": plugins })).expect(200);
    scene.publish(&[("2", json!({}))]);
    assert!(scene.take("a").is_empty());
    assert_eq!(each(&scene.take("b"), "id"), json!(["2"]));

    // Its first output names a destination that does not exist.
    let wrong = r#"(data (i32.const 320) "\00\01\00\00\01")"#;
    let plugins = json!([upload_splits(client, "lost", with_data(wrong)), to("b")]);
    scene.put(json!({ "plugins": plugins })).expect(200);
    let explained = scene.publish(&[("3", json!({}))]);
    assert_reason(
        &explained[0],
        "unknown_destination: stage 1 (splits@lost): ",
    );
}

#[track_caller]
fn assert_reason(item: &Value, start: &str) {
    let reason = item["reason"].as_str().unwrap_or_default();
    assert!(reason.starts_with(start), "{item}");
}

pub(super) fn a_failure_names_its_stage_and_fails_one_event(client: &Client) {
    let scene = Scene::new(client, "failure");
    let plugins = json!([splits(), rename("x", "y"), router(json!([{"to": ["a"]}]))]);
    scene.put(json!({ "plugins": plugins })).expect(201);
    let (good, bad) = (json!({"x": 1}), json!({"x": 1, "y": 2}));
    let explained = scene.publish(&[("1", good.clone()), ("2", bad), ("3", good)]);
    let outcomes = json!(["delivered", "parked", "delivered"]);
    assert_eq!(each(&explained, "outcome"), outcomes);
    let reason = "name_taken: stage 2 (field-redactor@1.0.0): ";
    assert_reason(&explained[1], reason);
    let stored = client.get("/v1/topics/failure/events/2?explain=true");
    assert_reason(&stored.with(200).json()["subscriptions"][0], reason);
    assert_eq!(scene.take("a").len(), 4);
    let parked = &scene.get("/parked")["items"][0];
    assert_eq!(parked["plugin"], "field-redactor@1.0.0");
    assert_eq!(parked["event"]["id"], "2", "the published event is parked");
    assert_reason(parked, "stage 2 (field-redactor@1.0.0): ");

    let metrics = client.metrics();
    let inputs = |plugin: &str| {
        let start = format!("millrace_plugin_events_total{{plugin=\"{plugin}\",topic=\"failure\"");
        let line = metrics.lines().find(|line| line.starts_with(&start));
        line.and_then(|line| line.rsplit(' ').next())
    };
    let all = ["splits@1", "field-redactor@1.0.0", "content-router@1.0.0"].map(inputs);
    assert_eq!(all, ["3", "6", "4"].map(Some));
}

pub(super) fn outputs_between_stages_are_bounded(client: &Client) {
    let scene = Scene::new(client, "bounds");
    let mut plugins = vec![splits(); 7];
    plugins.push(router(json!([{"to": ["a"]}])));
    scene.put(json!({ "plugins": plugins })).expect(201);
    // 16 copies are the first that exceed 8 MiB.
    let large = json!("x".repeat(600_000));
    let explained = scene.publish(&[("large", large), ("small", json!(1))]);
    assert_reason(&explained[0], "plugin_output_too_large: stage 4 ");
    let ids = (1..=128).map(|place| format!("small#bounds/s/{place}"));
    assert_eq!(each(&scene.take("a"), "id"), Value::from_iter(ids));

    // Zeroed memory is a list of unchanged outputs.
    let many = upload_splits(client, "many", |text| {
        let text = text.replace("$result) (i32.const 320)", "$result) (i32.const 8192)");
        text.replace("$result) (i32.const 2)", "$result) (i32.const 40)")
    });
    let plugins = json!([many, many, splits()]);
    scene.put(json!({ "plugins": plugins })).expect(200);
    let explained = scene.publish(&[("many", json!(1))]);
    assert_reason(&explained[0], "plugin_output_too_large: stage 2 ");
}

pub(super) fn state_is_kept_only_if_all_stages_succeed(client: &Client) {
    let scene = Scene::new(client, "state");
    let count = stage("event-counter", "1.0.0", json!({"by": "/key"}));
    let route = router(json!([{"data": {"/key": "k"}, "to": ["a"]}]));
    let plugins = json!([route, splits(), count, rename("x", "y")]);
    let config = json!({"plugins": plugins, "run": "from_events"});
    scene.put(config).expect(201);
    scene.publish(&[
        ("1", json!({"key": "k"})),
        ("dropped", json!({"key": "other"})),
        ("fails", json!({"key": "k", "x": 1, "y": 2})),
        ("2", json!({"key": "k"})),
    ]);
    eventually("the cursor", TIMEOUT, || scene.get("/cursor")["lag"] == 0);
    assert_eq!(each(&scene.take("a"), "count"), json!(["1", "2", "3", "4"]));
    assert_reason(&scene.get("/parked")["items"][0], "stage 4 ");
    assert_eq!(scene.get("/state")["keys"], 1);
}
