//! Each command in each state of a deployment. Compiling `jq` is slow, so the cases share a broker.

mod destinations;
mod halted;

use std::time::Duration;

use millrace_tests::{Broker, Client, eventually};
use serde_json::{Value, json};

use crate::scene::{
    cli_stdout, drain, gate_text, jq, publish, queue, queue_with, refused, send, subscribe, topic,
    upload_version,
};

const TIMEOUT: Duration = Duration::from_secs(120);

/// The mode of the open trial, the version in force, and whether it handles all events.
const STATES: [(&str, u64, bool); 4] = [
    ("none", 1, true),
    ("shadow", 1, true),
    ("canary", 1, false),
    ("switch", 2, true),
];

#[test]
#[ignore = "takes seconds of CPU time; run by tests/run integration"]
fn commands_use_the_version_in_force() {
    let broker = Broker::start();
    let client = Client::patient(broker.url(), Duration::from_secs(600));
    for (mode, in_force, is_sole) in STATES {
        for run in ["at_publish", "from_events"] {
            let name = format!("{mode}-{run}");
            let path = set_up(&client, &name, "{v: 1}", &json!({"run": run}));
            publish(&client, &name, &json!({}));
            assert_eq!(delivered(&client, &name, 1), [json!({"v": 1})]);
            if mode != "none" {
                deploy(&client, &path, &trial(&version(2), mode));
            }
            for candidate in [1, 2] {
                let changed = backtest(&client, &path, &version(candidate));
                assert_eq!(changed, u64::from(candidate != in_force), "{name}");
            }
            let exported = export(&broker)["subscriptions"][format!("{name}/s")].take();
            assert_eq!(exported["plugin"], version(in_force), "{name}");
            assert_eq!(exported["canary"].is_object(), is_exported(mode), "{name}");
            check_redo(&client, &name, is_sole.then_some(in_force));
            let update = ["subscription", "update", &name, "s"];
            cli_stdout(&broker, &[&update[..], &["--on-failure", "skip"]].concat());
            assert_eq!(client.read(&path)["canary"].is_null(), mode == "none");
            let update = [&update[..], &["--jq", "{v: 3}"]].concat();
            if mode == "none" {
                cli_stdout(&broker, &update);
                let mut newest = version(3);
                newest["version"] = json!("1.3.0");
                assert_eq!(client.read(&path)["plugin"], newest);
            } else {
                assert!(refused(&broker, &update).contains("deployment_open"));
                let mut config = json!({"plugin": version(3), "to": {"queue": name}, "run": run});
                config["canary"] = client.read(&path)["canary"].take();
                client.put(&path, &config).refused(409, "deployment_open");
            }
        }
    }
    let back = [
        "subscription",
        "update",
        "switch-at_publish",
        "s",
        "--jq",
        "{v: 1}",
    ];
    assert!(refused(&broker, &back).contains("deployment_open"));
    a_rollback_ends_the_redo_of_its_version(&client);
    a_continued_trial_keeps_what_is_not_named(&client);
    a_guard_counts_each_newly_failing_event(&client);
    a_guard_ends_a_stop(&client);
    a_long_delay_fails_only_its_subscription(&client);
    a_trial_run_fails_where_a_subscription_does(&client);
}

#[test]
fn commands_use_the_admission_in_force() {
    let broker = Broker::start();
    let client = broker.client();
    for (number, letter) in [("1", 'r'), ("2", 'o')] {
        let component = wat::parse_str(gate_text(letter)).unwrap();
        upload_version(&client, "gate", number, &component).expect(201);
    }
    let gate = |number: u64| json!({"name": "gate", "version": number.to_string(), "config": {}});
    for (mode, in_force, _) in &STATES[1..] {
        let path = format!("/v1/topics/{mode}");
        let config = json!({"admission": {"plugin": gate(1)}});
        client.create(&path, &config);
        publish(&client, mode, &json!({}));
        let admission = format!("{path}/admission");
        deploy(&client, &admission, &trial(&gate(2), mode));
        let request = json!({"plugin": gate(1)});
        let task = client.post(&format!("{admission}/backtests"), &request);
        let from = task.with(202).json()["report"]["from"].take();
        assert_eq!(from, format!("gate@{in_force}"));
        let exported = export(&broker)["topics"][mode].take();
        assert_eq!(exported["admission"]["plugin"], gate(*in_force), "{mode}");
        assert_eq!(exported["admission_canary"].is_object(), is_exported(mode));
        let removal = json!({"admission_canary": client.read(&path)["admission_canary"]});
        client.put(&path, &removal).refused(409, "deployment_open");
    }
}

#[test]
fn a_file_with_a_migration_converts_the_state_once() {
    let broker = Broker::start();
    let client = Client::patient(broker.url(), Duration::from_secs(600));
    let counter = |ignore_case: bool| {
        let config = json!({"by": "/k", "ignore_case": ignore_case});
        json!({"name": "event-counter", "version": "1.0.0", "config": config})
    };
    let mut config = json!({"plugin": counter(false), "run": "from_events"});
    let path = set_up(&client, "t", "", &config);
    config["to"] = json!({"queue": "t"});
    config["canary"] = json!({"plugin": counter(true), "share_percent": 0, "migrates": true});
    for _ in 0..2 {
        client.update(&path, &config);
        eventually("the migration", TIMEOUT, || {
            client.read(&path)["canary"].is_null()
        });
        assert_eq!(client.read(&path)["plugin"], counter(true));
        assert_eq!(client.read(&format!("{path}/deployments/latest"))["id"], 3);
    }
}

fn is_exported(mode: &str) -> bool {
    ["shadow", "canary"].contains(&mode)
}

fn version(number: u64) -> Value {
    jq(&format!("{{v: {number}}}"))
}

/// A deployment that its guard never ends.
fn trial(plugin: &Value, mode: &str) -> Value {
    json!({"plugin": plugin, "mode": mode, "guard": {"min_events": 1_000_000}})
}

/// Creates a topic and a queue of this name, and returns the path of the subscription between them.
fn set_up(client: &Client, name: &str, expression: &str, more: &Value) -> String {
    topic(client, name);
    queue(client, name);
    let mut config = json!({"plugin": jq(expression), "to": {"queue": name}});
    let fields = config.as_object_mut().unwrap();
    fields.extend(more.as_object().cloned().unwrap());
    subscribe(client, name, "s", &config);
    format!("/v1/topics/{name}/subscriptions/s")
}

fn deploy(client: &Client, path: &str, request: &Value) {
    let path = format!("{path}/deployments");
    client.post(&path, request).expect(201);
}

fn export(broker: &Broker) -> Value {
    serde_json::from_str(&cli_stdout(broker, &["config", "export"])).unwrap()
}

fn finished(client: &Client, path: &str) -> Value {
    eventually(path, TIMEOUT, || client.read(path)["state"] != "running");
    client.read(path)
}

fn delivered(client: &Client, queue: &str, count: usize) -> Vec<Value> {
    let mut all = Vec::new();
    eventually("the messages", TIMEOUT, || {
        all.extend(drain(client, queue));
        all.len() >= count
    });
    all
}

/// How many events the version changes.
fn backtest(client: &Client, path: &str, plugin: &Value) -> Value {
    let path = format!("{path}/backtests");
    let task = client.post(&path, &json!({"plugin": plugin})).with(202);
    finished(client, &format!("{path}/{}", task.json()["id"]))["report"]["changed"].take()
}

/// Redoes the event that version 1 has handled. `runs` is `None` if that must be refused.
fn check_redo(client: &Client, name: &str, runs: Option<u64>) {
    let path = format!("/v1/topics/{name}/subscriptions/s/redo");
    let response = client.post(&path, &json!({"from": {"sequence": 1}}));
    let Some(runs) = runs else {
        response.refused(409, "deployment_open");
        let either = json!({"from": {"sequence": 1}, "with": {"name": "jq", "version": "1.1.0"}});
        client.post(&path, &either).refused(409, "deployment_open");
        return;
    };
    response.expect(202);
    assert_eq!(finished(client, &path)["state"], "done");
    let corrections = Vec::from_iter((runs != 1).then(|| json!({"v": runs})));
    assert_eq!(drain(client, name), corrections, "{name}");
}

fn a_rollback_ends_the_redo_of_its_version(client: &Client) {
    let path = set_up(client, "undone", "{v: 1}", &json!({}));
    publish(client, "undone", &json!({}));
    // The correction finds the queue full, so the redo cannot finish.
    assert_eq!(drain(client, "undone").len(), 1);
    let limit = json!({"max_entries": 1});
    client.update("/v1/queues/undone", &limit);
    send(client, "undone", &json!(0));
    deploy(client, &path, &trial(&version(2), "switch"));
    let redo = format!("{path}/redo");
    let request = json!({"from": {"sequence": 1}});
    client.post(&redo, &request).expect(202);
    eventually("the wait", TIMEOUT, || {
        client.read(&redo)["obstacle"].is_object()
    });
    let rollback = format!("{path}/deployments/latest/rollback");
    client.post(&rollback, &json!({})).expect(200);
    let ended = finished(client, &redo);
    assert_eq!(ended["obstacle"]["code"], "deployment_ended", "{ended}");
    assert_eq!(drain(client, "undone"), [json!(0)]);
}

fn a_continued_trial_keeps_what_is_not_named(client: &Client) {
    let path = set_up(client, "continued", "{v: 1}", &json!({}));
    deploy(client, &path, &trial(&version(2), "shadow"));
    let mut expected = client.read(&path)["canary"].take();
    let plugin = json!({"name": "jq", "version": "1.1.0"});
    for share in [30, 50] {
        let request = json!({"plugin": plugin, "mode": "canary", "share_percent": share});
        deploy(client, &path, &request);
        expected["share_percent"] = share.into();
        assert_eq!(client.read(&path)["canary"], expected);
    }
    let request = json!({"plugin": plugin, "mode": "canary", "guard": {"min_events": 7}});
    deploy(client, &path, &request);
    expected["guard"]["min_events"] = 7.into();
    assert_eq!(client.read(&path)["canary"], expected);
    deploy(client, &path, &trial(&version(2), "switch"));
    deploy(client, &path, &json!({"plugin": plugin, "mode": "shadow"}));
    assert!(client.read(&path)["canary"]["guard"]["seconds"].is_null());
}

fn a_guard_counts_each_newly_failing_event(client: &Client) {
    let path = set_up(client, "traded", ".name | ascii_upcase", &json!({}));
    let guard = json!({"seconds": 1, "min_events": 20});
    let request = json!({"plugin": jq(".title | ascii_upcase"), "guard": guard});
    deploy(client, &path, &request);
    for field in ["name", "title"].repeat(10) {
        publish(client, "traded", &json!({field: "a"}));
    }
    let ended = finished(client, &format!("{path}/deployments/2"));
    assert_eq!(ended["state"], "rolled_back", "{ended}");
}

fn a_guard_ends_a_stop(client: &Client) {
    let more = json!({"run": "from_events", "on_failure": "stop"});
    let path = set_up(client, "stopped", ".", &more);
    deploy(client, &path, &json!({"plugin": jq("error"), "guard": {}}));
    publish(client, "stopped", &json!(1));
    assert_eq!(delivered(client, "stopped", 1), [json!(1)]);
    let ended = client.read(&format!("{path}/deployments/2"));
    assert_eq!(ended["state"], "rolled_back", "{ended}");
}

fn a_long_delay_fails_only_its_subscription(client: &Client) {
    let path = set_up(client, "late", "delay(7200)", &json!({}));
    let short = json!({"retention_seconds": 3600});
    client.update("/v1/queues/late", &short);
    queue_with(client, "audit", &json!({}));
    subscribe(client, "late", "audit", &json!({"to": {"queue": "audit"}}));
    publish(client, "late", &json!(1));
    assert_eq!(drain(client, "audit"), [json!(1)]);
    let parked = client.read(&format!("{path}/parked"));
    assert_eq!(parked["items"][0]["code"], "out_of_range", "{parked}");

    // Through a topic, the delay fails the plugin too, unless a filter may exclude the event.
    let filter = json!({"match": {"type": [{"exists": true}]}});
    for (name, filter, fails) in [("plain", Value::Null, 0), ("filtered", filter, 1)] {
        let earlier = format!("to-{name}");
        let last = json!({"plugin": null, "filter": filter, "on_failure": "reject", "to": {"queue": "late"}});
        let last = set_up(client, name, ".", &last);
        let first = set_up(
            client,
            &earlier,
            "delay(7200)",
            &json!({"to": {"topic": name}}),
        );
        subscribe(
            client,
            &earlier,
            "audit",
            &json!({"to": {"queue": "audit"}}),
        );
        publish(client, &earlier, &json!(2));
        assert_eq!(drain(client, "audit"), [json!(2)]);
        let parked = client.read(&format!("{}/parked", [first, last][fails]));
        assert_eq!(parked["items"][0]["code"], "out_of_range", "{name}");
    }
    let skips = json!({"run": "from_events", "on_failure": "skip", "to": {"queue": "late"}});
    let skipping = set_up(client, "skipping", "delay(.)", &skips);
    for seconds in [7200, 0] {
        publish(client, "skipping", &json!(seconds));
    }
    assert_eq!(delivered(client, "late", 1), [json!(0)]);
    assert_eq!(
        client.read(&format!("{skipping}/parked"))["items"],
        json!([])
    );
}

fn a_trial_run_fails_where_a_subscription_does(client: &Client) {
    for (name, attribute) in [("time", "1"), ("priority", "100"), ("subject", r#""""#)] {
        let expression = format!(r#"set_attr("{name}"; {attribute})"#);
        let path = set_up(client, name, &expression, &json!({}));
        publish(client, name, &json!(1));
        let parked = client.read(&format!("{path}/parked"))["items"][0].take();
        let request = json!({"config": {"expression": expression}, "cases": [{"event": {}}]});
        let mut trial = client.invoke("/v1/plugins/jq/versions/1.1.0/try", &request);
        let reject = trial["results"][0]["answer"]["reject"].take();
        assert_eq!(parked["code"], "plugin_contract");
        assert_eq!(reject["code"], parked["code"]);
    }
}
