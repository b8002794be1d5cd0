//! A subscription runs a list of plugins as one version. The empty list is a version too.

mod commands;
mod execution;
mod no_plugin;
mod versions;

use std::fs;
use std::time::Duration;

use millrace_tests::{Broker, Client, TestResponse, eventually, repository};
use serde_json::{Value, json};

use crate::scene::{queue, receive, settle, shipped, topic, upload, upload_version};

/// How long a test waits before it takes the broker for stuck.
const TIMEOUT: Duration = Duration::from_secs(120);

/// A topic with the subscription `s`, and the queues of its destinations `a` and `b`.
struct Scene<'s> {
    client: &'s Client,
    topic: &'s str,
}

impl<'s> Scene<'s> {
    /// Creates the topic and the queues.
    fn new(client: &'s Client, name: &'s str) -> Self {
        topic(client, name);
        queue(client, &format!("{name}-a"));
        queue(client, &format!("{name}-b"));
        Self {
            client,
            topic: name,
        }
    }

    fn at(&self, path: &str) -> String {
        format!("/v1/topics/{}/subscriptions/s{path}", self.topic)
    }

    fn get(&self, path: &str) -> Value {
        self.client.read(&self.at(path))
    }

    fn post(&self, path: &str, body: &Value) -> TestResponse {
        self.client.post(&self.at(path), body)
    }

    /// Puts the subscription with these settings beside its destinations.
    fn put(&self, mut config: Value) -> TestResponse {
        let queue = |name| json!({"queue": format!("{}-{name}", self.topic)});
        config["to"] = json!({"destinations": {"a": queue("a"), "b": queue("b")}});
        self.client.put(&self.at(""), &config)
    }

    /// Publishes events with these ids and data in one request, and returns their explanations.
    fn publish(&self, events: &[(&str, Value)]) -> Vec<Value> {
        let events = events.iter().map(|(id, data)| {
            json!({"specversion": "1.0", "id": id, "source": "/s", "type": "t", "tenant": "x",
                "datacontenttype": "application/json", "data": data})
        });
        let body = Value::from_iter(events);
        let path = format!("/v1/topics/{}/messages?explain=true", self.topic);
        let response = self.client.post_batch(&path, &body);
        let response = response.with(200).json();
        let results = response["messages"].as_array().expect("a list").iter();
        results.map(|it| it["subscriptions"][0].clone()).collect()
    }

    /// Consumes the events of a destination.
    fn take(&self, destination: &str) -> Vec<Value> {
        let queue = format!("{}-{destination}", self.topic);
        let messages = receive(self.client, &queue, 1_000);
        if !messages.is_empty() {
            settle(self.client, &queue, "ack", &messages, json!({})).expect(200);
        }
        messages.iter().map(|it| it["event"].clone()).collect()
    }

    /// Waits until a deployment or a job has ended.
    fn ended(&self, path: &str) -> Value {
        eventually(path, TIMEOUT, || self.get(path)["state"] != "running");
        self.get(path)
    }
}

/// Uploads the fixture `splits`, which makes two outputs with the subjects `a` and `b`, after an
/// edit of its text.
fn upload_splits(client: &Client, version: &str, edit: impl Fn(String) -> String) -> Value {
    let path = repository().join("plugins/host/tests/host/fixtures/splits.wat");
    let text = edit(fs::read_to_string(path).expect("a fixture"));
    let component = wat::parse_str(text).expect("a component");
    upload_version(client, "splits", version, &component).expect(201);
    stage("splits", version, json!({}))
}

/// The edit that adds a data segment to `splits`.
fn with_data(data: &str) -> impl Fn(String) -> String {
    let describe = r#"(func (export "describe") (result i32)"#;
    move |text| text.replace(describe, &format!("{data} {describe}"))
}

fn stage(name: &str, version: &str, config: Value) -> Value {
    let mut stage = json!({"name": name, "version": version});
    stage["config"] = config;
    stage
}

fn splits() -> Value {
    stage("splits", "1", json!({}))
}

fn router(rules: Value) -> Value {
    let mut config = json!({});
    config["rules"] = rules;
    stage("content-router", "1.0.0", config)
}

/// Renames the field `from` to `to`, and fails if that exists.
fn rename(from: &str, to: &str) -> Value {
    let rule = json!({"action": "rename", "paths": [format!("/{from}")], "to": to});
    stage("field-redactor", "1.0.0", json!({"rules": [rule]}))
}

/// One field of each item.
fn each(items: &[Value], field: &str) -> Value {
    items.iter().map(|item| item[field].clone()).collect()
}

/// The cases share a broker, so that each plugin is compiled once.
#[test]
fn pipelines_run_and_change_as_one_version() {
    let mut broker = Broker::start();
    let client = broker.client();
    upload_splits(&client, "1", |text| text);
    for name in ["content-router", "field-redactor", "event-counter"] {
        upload(&client, name, &shipped(name)).expect(201);
    }
    execution::stages_see_the_outputs_before_them(&client);
    execution::destinations_and_delays_stay_until_a_stage_replaces_them(&client);
    execution::a_failure_names_its_stage_and_fails_one_event(&client);
    execution::outputs_between_stages_are_bounded(&client);
    execution::state_is_kept_only_if_all_stages_succeed(&client);
    versions::invalid_pipelines_are_refused_at_their_stage(&client);
    versions::a_pipeline_is_compared_deployed_redone_and_rolled_back(&client);
    no_plugin::a_first_stateful_pipeline_is_guarded(&client);
    versions::an_account_sees_its_own_names(&broker);
    commands::commands_take_stages_in_order(&broker);
    broker.kill_and_restart();
    execution::a_pipeline_survives_a_restart(&broker.client());
}
