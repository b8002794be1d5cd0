//! Deployments and backtests of a topic's admission plugin.

use std::time::Duration;

use millrace_tests::{Broker, Client, TestResponse, awaited, eventually};
use serde_json::{Value, json};

use crate::scene::{backtest_report, cli_stdout, gate_text, refused, topic, upload_version};

const TOPIC: &str = "/v1/topics/t";

/// How long a test waits before it takes the broker for stuck.
const TIMEOUT: Duration = Duration::from_secs(120);

fn at(path: &str) -> String {
    format!("{TOPIC}/admission/{path}")
}

fn component(letter: char) -> Vec<u8> {
    wat::parse_str(gate_text(letter)).expect("a component")
}

/// Creates the topic `t`. Version 1 of `gate` refuses refunds, and version 2 refuses orders.
fn prepare(client: &Client) {
    topic(client, "t");
    upload_version(client, "gate", "1", &component('r')).expect(201);
    upload_version(client, "gate", "2", &component('o')).expect(201);
}

fn start() -> (Broker, Client) {
    let broker = Broker::start();
    let client = broker.client();
    prepare(&client);
    (broker, client)
}

fn gate(version: &str) -> Value {
    json!({"name": "gate", "version": version, "config": {}})
}

fn deploy(client: &Client, deployment: &Value) -> TestResponse {
    client.post(&at("deployments"), deployment)
}

fn end(client: &Client, verb: &str) -> TestResponse {
    client.post(&at(&format!("deployments/latest/{verb}")), &json!({}))
}

fn get(client: &Client, path: &str) -> Value {
    client.read(&at(path))
}

/// Publishes an event of this type, and returns the status.
fn publish(client: &Client, kind: &str, id: u32) -> u16 {
    let event = json!({"specversion": "1.0", "id": id.to_string(), "source": "/s", "type": kind,
        "data": {"id": id}});
    client
        .post_event(&format!("{TOPIC}/messages"), &event)
        .status
}

/// Waits until the deployment with this id satisfies `holds`.
fn deployment(client: &Client, id: u64, holds: impl Fn(&Value) -> bool) -> Value {
    let found = || get(client, &format!("deployments/{id}"));
    awaited("the deployment", TIMEOUT, found, holds)
}

fn score(client: &Client, id: u64, events: u64) -> Value {
    deployment(client, id, |it| it["score"]["events"] == events)["score"].take()
}

fn backtest(client: &Client, request: &Value) -> Value {
    backtest_report(client, &at("backtests"), request, TIMEOUT)
}

#[test]
fn every_change_is_in_the_history_and_can_be_rolled_back() {
    let (mut broker, client) = start();
    end(&client, "rollback").refused(404, "deployment_not_found");
    let config = json!({"admission": {"plugin": gate("1")}});
    client.update(TOPIC, &config);
    assert_eq!(publish(&client, "order", 1), 200);
    let second = json!({"plugin": gate("2"), "reason": "stricter"});
    let deployed = deploy(&client, &second).with(201).json();
    assert_eq!(deployed["from"], gate("1"), "{deployed}");
    assert_eq!(deployed["from_sequence"], 2, "{deployed}");
    assert_eq!(deployed["permissions"]["world"], "admission");
    assert!(deployed.get("unchanged").is_none(), "{deployed}");
    assert_eq!(deploy(&client, &second).with(201).json(), deployed);
    let again = json!({"plugin": gate("2"), "reason": "another reason"});
    assert_eq!(deploy(&client, &again).with(201).json()["unchanged"], true);
    assert_eq!(publish(&client, "order", 2), 422);

    broker.stop();
    broker.restart();
    let client = broker.client();
    let back = cli_stdout(&broker, &["plugin", "rollback", "t/@admission"]);
    assert_eq!(back, "version 2 (gate@1) is deployed (deployment 3)\n");
    assert_eq!(publish(&client, "order", 3), 200);
    assert_eq!(get(&client, "deployments/2")["state"], "rolled_back");
    let history = cli_stdout(&broker, &["plugin", "history", "t/@admission"]);
    assert!(history.contains("stricter"), "{history}");

    assert_eq!(publish(&client, "refund", 4), 422);
    let first = client.post(&at("deployments/1/rollback"), &json!({}));
    assert!(first.with(200).json().get("to").is_none());
    assert_eq!(publish(&client, "refund", 4), 200);
    let shown = client.read(TOPIC);
    assert!(shown.get("admission").is_none(), "{shown}");
    let audit = client.get("/v1/audit").with(200).text();
    assert_eq!(audit.matches("topic:put").count(), 5, "{audit}");
}

#[test]
fn a_guard_rolls_back_a_version_that_refuses_good_events() {
    let (_broker, client) = start();
    deploy(&client, &json!({"plugin": gate("1")})).expect(201);
    let guarded = json!({"plugin": gate("2"), "guard": {"min_events": 10}});
    deploy(&client, &guarded).expect(201);
    // Each version refuses half of the events, which must not cancel out.
    for id in 0..5 {
        assert_eq!(publish(&client, "order", id), 422);
        assert_eq!(publish(&client, "refund", id), 200);
    }
    let ended = deployment(&client, 2, |it| it["state"] != "running");
    assert_eq!(ended["state"], "rolled_back", "{ended}");
    assert_eq!(ended["ended"]["by"], "broker", "{ended}");
    assert_eq!(ended["score"]["failed"], json!({"from": 0, "to": 5}));
    assert_eq!(ended["score"]["drifted"], 5, "{ended}");
    assert_eq!(publish(&client, "order", 9), 200);

    // Events that both versions refuse are no failures.
    let mut same = gate("1");
    same["config"] = json!({"note": "another configuration"});
    let guard = json!({"min_events": 4, "seconds": 1, "drift_percent": 0});
    deploy(&client, &json!({"plugin": same, "guard": guard})).expect(201);
    for kind in ["refund", "refund", "change", "order"] {
        publish(&client, kind, 10);
    }
    let ended = deployment(&client, 4, |it| it["state"] != "running");
    assert_eq!(ended["state"], "promoted", "{ended}");
    let shown = client.read(TOPIC);
    assert_eq!(shown["admission"]["plugin"], same, "{shown}");
}

#[test]
fn a_first_plugin_runs_as_a_shadow_and_as_a_canary() {
    let (broker, client) = start();
    let schema = json!({"schema": {"required": ["id"]}});
    client.update(TOPIC, &schema);
    let guard = json!({"min_events": 1_000});
    let shadow = json!({"plugin": gate("1"), "mode": "shadow", "guard": guard});
    let id = deploy(&client, &shadow).with(201).json()["id"].take();
    let id = id.as_u64().expect("a number");
    for kind in ["order", "refund", "trap", "change"] {
        assert_eq!(publish(&client, kind, 1), 200, "{kind}");
    }
    // The changed event would violate the schema.
    let failed = json!({"from": 0, "to": 3});
    assert_eq!(score(&client, id, 4)["failed"], failed);
    let used = client.delete("/v1/plugins/gate/versions/1");
    used.refused(409, "in_use");
    deploy(&client, &json!({"plugin": gate("2")})).refused(409, "deployment_open");

    // Other changes of the topic keep the trial and its score.
    cli_stdout(&broker, &["topic", "update", "t", "--label", "team=shop"]);
    let cmq = b"Action=SetTopicAttributes&topicName=t&maxMsgSize=2048";
    let changed = client.post_as("/v2/index.php", "application/x-www-form-urlencoded", cmq);
    assert_eq!(changed.json()["code"], 0, "{}", changed.text());
    let folder = tempfile::tempdir().expect("a folder");
    let file = folder.path().join("config.json");
    std::fs::write(&file, cli_stdout(&broker, &["config", "export"])).expect("a file");
    cli_stdout(&broker, &["config", "apply", file.to_str().expect("text")]);
    assert_eq!(publish(&client, "order", 2), 200);
    assert_eq!(score(&client, id, 5)["failed"], failed);

    let canary =
        json!({"plugin": gate("1"), "mode": "canary", "share_percent": 50, "guard": guard});
    deploy(&client, &canary).expect(201);
    let statuses = || Vec::from_iter((0..30).map(|id| publish(&client, "refund", id)));
    let first = statuses();
    let refusals = first.iter().filter(|status| **status == 422).count() as u64;
    assert!((5..=25).contains(&refusals), "{first:?}");
    assert_eq!(score(&client, id + 1, refusals)["failed"]["to"], refusals);
    assert_eq!(statuses(), first, "an event stays with its version");
    end(&client, "promote").expect(200);
    assert_eq!(statuses(), [422; 30]);
    end(&client, "promote").refused(409, "deployment_ended");

    // Removing the plugin is tried in the same way.
    deploy(&client, &json!({"plugins": [], "mode": "shadow"})).expect(201);
    assert_eq!(publish(&client, "refund", 1), 422);
    assert_eq!(score(&client, id + 3, 1)["drifted"], 1);
    let config = json!({"admission": {"plugin": gate("1")}});
    client.update(TOPIC, &config);
    let ended = get(&client, &format!("deployments/{}", id + 3));
    assert_eq!(ended["state"], "rolled_back", "{ended}");
    assert_eq!(ended["score"]["events"], 1, "{ended}");
}

#[test]
fn a_backtest_reports_refusals_failures_and_changes() {
    let (broker, client) = start();
    for (id, kind) in (1..).zip(["order", "refund", "refund", "trap", "change"]) {
        assert_eq!(publish(&client, kind, id), 200);
    }
    let reasons = |failures: &Value| {
        let all = failures["reasons"].as_array().expect("a list").iter();
        Value::from_iter(all.map(|it| json!([it["code"], it["examples"]])))
    };
    let report = backtest(&client, &json!({"plugin": gate("1")}));
    let counts = ["events", "same", "changed"].map(|name| report[name].as_u64());
    assert_eq!(counts, [5, 1, 4].map(Some), "{report}");
    let failing = json!([["no_total", [2, 3]], ["plugin_trap", [4]]]);
    assert_eq!(reasons(&report["newly_failing"]), failing);
    assert_eq!(report["edited"]["examples"][0]["sequence"], 5, "{report}");
    assert_eq!(get(&client, "backtests")["items"][0]["report"], report);

    let line = "plugin deploy gate@1 --on t/@admission --fail-if newly_failing>0";
    broker.cli(line).run().exits(3);
    assert_eq!(get(&client, "deployments")["items"], json!([]));

    let schema = json!({"schema": {"required": ["id"]}});
    client.update(TOPIC, &schema);
    let report = backtest(&client, &json!({"plugin": gate("1"), "last": 1}));
    let failing = json!([["schema_violation", [5]]]);
    assert_eq!(reasons(&report["newly_failing"]), failing);

    deploy(&client, &json!({"plugin": gate("1")})).expect(201);
    let report = backtest(&client, &json!({"plugin": gate("2")}));
    let (failing, passing) = (&report["newly_failing"], &report["newly_passing"]);
    assert_eq!(reasons(failing), json!([["no_total", [1]]]));
    assert_eq!(reasons(passing), json!([["no_total", [2, 3]]]));
    let line = ["plugin", "backtest", "gate@2", "--on", "t/@admission"];
    let printed = cli_stdout(&broker, &line);
    assert!(printed.contains("were never stored"), "{printed}");

    let nine = json!({"plugins": vec![gate("1"); 9]});
    for path in ["deployments", "backtests"] {
        let problem = client.post(&at(path), &nine).refused(422, "out_of_range");
        assert_eq!(problem["pointer"], "/plugins", "{problem}");
    }
    let reset = json!({"plugin": gate("2"), "state": "reset"});
    deploy(&client, &reset).refused(422, "conflicting_settings");
    let redo = ["plugin", "redo", "--on", "t/@admission", "--from", "1"];
    assert!(refused(&broker, &redo).contains("requires a subscription"));
}

#[test]
fn an_account_has_its_own_admission_deployments() {
    let broker = Broker::start();
    let client = broker.client();
    let account = "123456789012";
    let path = format!("/v1/accounts/{account}");
    client.create(&path, &json!({}));
    let call = |method, path: &str, kind, body: &[u8]| {
        let headers = [("millrace-account", account), ("content-type", kind)];
        client.send(method, path, &headers, body)
    };
    let json = |method, path: &str, body: Value| {
        call(
            method,
            path,
            "application/json",
            body.to_string().as_bytes(),
        )
    };
    let path = "/v1/plugins/gate/versions/1";
    call("PUT", path, "application/wasm", &component('r')).expect(201);
    json("PUT", TOPIC, json!({})).expect(201);
    let publish = || {
        let event = br#"{"specversion": "1.0", "id": "1", "source": "/s", "type": "refund"}"#;
        let kind = "application/cloudevents+json";
        call("POST", &format!("{TOPIC}/messages"), kind, event).status
    };
    let get = |path: &str| call("GET", &at(path), "application/json", b"").json();
    assert_eq!(publish(), 200);
    let task = json("POST", &at("backtests"), json!({"plugin": gate("1")}));
    let task = format!("backtests/{}", task.with(202).json()["id"]);
    eventually("the backtest", TIMEOUT, || get(&task)["state"] == "done");
    assert_eq!(get(&task)["report"]["newly_failing"]["count"], 1);
    let guarded = json!({"plugin": gate("1"), "guard": {"min_events": 1}});
    let deployed = json("POST", &at("deployments"), guarded).with(201).json();
    assert_eq!(deployed["to"], gate("1"));
    assert_eq!(publish(), 422);
    let path = format!("deployments/{}", deployed["id"]);
    eventually("the rollback", TIMEOUT, || {
        get(&path)["state"] == "rolled_back"
    });
    assert_eq!(publish(), 200);
    let other = client.get(&at("deployments"));
    other.refused(404, "topic_not_found");
}

#[test]
fn format_1_keeps_no_history_and_its_plugin_can_be_restored_later() {
    let mut broker = Broker::idle(&["--listen", "127.0.0.1:0"]);
    broker.set("MILLRACE_FORMAT_VERSION_MAX", "1");
    broker.restart();
    let client = broker.client();
    prepare(&client);
    let config = json!({"admission": {"plugin": gate("1")}});
    client.update(TOPIC, &config);
    let second = json!({"plugin": gate("2")});
    deploy(&client, &second).refused(409, "upgrade_first");
    let canary = json!({"admission_canary": {"plugin": gate("2"), "share_percent": 5}});
    client.put(TOPIC, &canary).refused(409, "upgrade_first");

    broker.stop();
    broker.set("MILLRACE_FORMAT_VERSION_MAX", "2");
    broker.restart();
    let client = broker.client();
    assert_eq!(get(&client, "deployments/1")["to"], gate("1"));
    // Nothing says that the topic ever ran without a plugin.
    end(&client, "rollback").refused(404, "deployment_not_found");
    deploy(&client, &second).expect(201);
    assert_eq!(publish(&client, "refund", 1), 200);
    assert_eq!(end(&client, "rollback").with(200).json()["to"], gate("1"));
    assert_eq!(publish(&client, "refund", 1), 422);
}
