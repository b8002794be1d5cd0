//! `config apply` and `serve --apply` keep their rules, and list the changes that a plan lists.

use millrace_tests::{Broker, assert_contains, assert_contains_all};
use serde_json::json;

use super::{BY_SIZE, Checkout, change_by_hand, shop};
use crate::scene::{jq, queue, shipped};

#[test]
fn a_dry_run_lists_only_real_changes_and_names_what_ends() {
    let broker = Broker::start();
    let (client, project) = (broker.client(), Checkout::new(broker.url(), ""));
    let mut file = json!({
        "$schema": "millrace.schema.json",
        "queues": {"q": {"paused": false}},
        "topics": {"t": {"admission": {"plugin": jq("del(.card)")}, "webhook": {"scheme": "github", "secrets": ["one"]}}},
        "subscriptions": {"t/s": {"plugin": jq("."), "to": {"queue": "q"}}},
        "policies": {"web": {"statements": [{"actions": ["topic:publish"], "resources": ["topic/t"]}]}},
    });
    let run = |file: &serde_json::Value, flags: &str| {
        let command = project.command(&format!("config apply - {flags}"));
        command.input(file.to_string().as_bytes()).ok()
    };
    run(&file, "--output json");
    assert_contains(&run(&file, "--dry-run"), "no changes");
    file["topics"]["t"]["webhook"]["secrets"] = json!(["two"]);
    assert_contains(&run(&file, "--dry-run"), "its secrets change");
    file["topics"]["t"]["admission"].take();
    change_by_hand(&client, "/v1/queues/q", &json!({"paused": true}));
    project
        .run("plugin deploy --on t/s --jq .a --mode canary")
        .ok();
    let listed = run(&file, "--dry-run");
    assert_contains_all(
        &listed,
        &[
            "- admission: jq: del(.card)",
            "the pause ends",
            "the open trial ends: canary at 10 %",
        ],
    );
    assert!(
        !listed.contains("confirm") && !listed.contains("web"),
        "{listed}"
    );
}

#[test]
fn a_project_file_overwrites_keeps_pauses_and_prunes_only_its_own() {
    let (broker, project) =
        Checkout::applied(&shop("1000").replace("small: {}", "small: {}\n  old: {}"));
    let client = broker.client();
    queue(&client, "foreign");
    change_by_hand(
        &client,
        "/v1/queues/small",
        &json!({"paused": true, "max_entries": 5}),
    );
    project
        .run("plugin deploy --on orders/by-size --jq . --mode shadow")
        .ok();
    project.edit(&shop("100"));
    let listed = project.run("config apply millrace.yaml").ok();
    assert_contains_all(
        &listed,
        &[
            "- max_entries: 5",
            "the open trial ends: shadow",
            "+ to(if .total > 100 ",
        ],
    );
    assert_eq!(client.read("/v1/queues/small")["paused"], true);
    assert_eq!(client.read(BY_SIZE).get("canary"), None);
    let pruned = project.json("config apply millrace.yaml --prune", 0);
    assert_eq!(
        pruned["changes"],
        json!([{"change": "delete", "kind": "queues", "name": "old"}])
    );
    change_by_hand(&client, "/v1/queues/small", &json!({"paused": false}));
    project.assert_in_sync();
}

#[test]
fn a_node_starts_with_a_project_and_its_component() {
    let stage = "    wasm: own.wasm\n    config: {$var: redaction}";
    let file = shop("1").replace(shop("1").lines().nth(8).unwrap(), stage)
        + "environments: {dev: {redaction: {rules: []}}}";
    let mut project = Checkout::new("", &file);
    project.write("own.wasm", shipped("field-redactor"));
    let path = project.dir.path().join("millrace.yaml");
    let flags = [
        "--listen",
        "127.0.0.1:0",
        "--apply",
        path.to_str().unwrap(),
        "--apply-env",
        "dev",
    ];
    let mut broker = Broker::idle(&flags);
    broker.restart();
    assert_eq!(broker.client().read(BY_SIZE)["plugin"]["name"], "own");
    project.url = broker.url().to_owned();
    assert_eq!(
        project.json("plan --check --env dev", 0)["adopted"],
        json!([])
    );
}
