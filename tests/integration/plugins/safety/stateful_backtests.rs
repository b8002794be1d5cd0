//! A backtest runs each stateful version on a temporary state of its own.

use std::time::{Duration, Instant};

use millrace_tests::{Broker, Client};
use serde_json::{Value, json};

use super::counting::{consume, counter, deliver, once, prepare, start_over};
use super::guards::upload_splits;
use super::{TIMEOUT, at, get, publish_batch, publish_events};
use crate::scene::backtest_report;

/// The report of a completed backtest.
fn backtest(client: &Client, request: &Value) -> Value {
    backtest_report(client, &at("backtests"), request, TIMEOUT)
}

#[test]
fn stateful_versions_are_backtested_from_an_empty_state() {
    let broker = Broker::start();
    let client = broker.client();
    prepare(&client);
    each_version_has_its_own_state(&client);
    the_command_names_the_initial_state(&broker);
    values_expire_by_the_time_of_each_event(&client);
    an_undeliverable_output_leaves_no_writes(&client);
    a_stateful_stage_sees_each_output_of_the_stage_before(&client);
}

fn each_version_has_its_own_state(client: &Client) {
    start_over(client, &once("id"));
    assert_eq!(deliver(client, [1, 2, 1, 1, 3]).len(), 3);
    let stored = get(client, "state");
    let twice = counter(&json!({"by": "id", "at_most": 2}));
    let report = backtest(client, &json!({"plugin": twice}));
    let third = json!([{"from": [], "to": ["q"], "count": 1, "examples": [3]}]);
    assert_eq!(report["rerouted"]["routes"], third, "{report}");
    assert_eq!(report["same"], 4);
    let (keys, bytes) = (json!({"from": 3, "to": 3}), json!({"from": 6, "to": 6}));
    let state = json!({"start": "empty", "keys": keys, "bytes": bytes});
    assert_eq!(report["state"], state);
    let report = backtest(client, &json!({"plugins": []}));
    assert_eq!(report["rerouted"]["routes"][0]["examples"], json!([3, 4]));
    let sampled = client.post(&at("backtests"), &json!({"plugin": twice, "sample": 50}));
    sampled.refused(422, "conflicting_settings");
    assert_eq!(get(client, "state"), stored);
    assert_eq!(consume(client).len(), 0);
}

fn the_command_names_the_initial_state(broker: &Broker) {
    let line = "plugin backtest counter@1 --on t/s --from-sequence 2";
    let output = broker.cli(line).ok();
    assert!(output.contains("an empty state at sequence 2"), "{output}");
    broker.cli(line).line("--follow 600").run().exits(2);
}

fn values_expire_by_the_time_of_each_event(client: &Client) {
    start_over(client, &Value::Null);
    // More than a page, so the state has to last from one page to the next.
    publish_batch(client, "order", [1; 1_000]);
    publish_batch(client, "order", [1]);
    let expired = Instant::now() + Duration::from_millis(1_100);
    let report = backtest(client, &json!({"plugin": once("id")}));
    assert_eq!(report["rerouted"]["count"], 1_000, "{report}");
    std::thread::sleep(expired.saturating_duration_since(Instant::now()));
    publish_batch(client, "order", [1, 1]);
    let brief = counter(&json!({"by": "id", "at_most": 1, "within_seconds": 1}));
    let report = backtest(client, &json!({"plugin": brief, "last": 3}));
    assert_eq!(report["rerouted"]["routes"][0]["examples"], json!([1_003]));
}

fn an_undeliverable_output_leaves_no_writes(client: &Client) {
    start_over(client, &Value::Null);
    let event = json!({"specversion": "1.0", "id": "1", "source": "/s", "type": "order"});
    // This one has no space for the plugin's attribute.
    let mut full = event.clone();
    for number in 0..64 {
        full[format!("x{number}")] = json!("x");
    }
    publish_events(client, &json!([full, event]));
    let report = backtest(client, &json!({"plugin": once("id")}));
    assert_eq!(report["newly_failing"]["count"], 1, "{report}");
    assert_eq!(report["edited"]["examples"][0]["sequence"], 2, "{report}");
}

fn a_stateful_stage_sees_each_output_of_the_stage_before(client: &Client) {
    start_over(client, &Value::Null);
    publish_batch(client, "order", 1..=3);
    let splits = upload_splits(client, "1", r#"(i32.const 0) """#);
    let three = counter(&json!({"by": "type", "at_most": 3}));
    let report = backtest(client, &json!({"plugins": [splits, three]}));
    // Of six outputs, both of the first event pass, and one of the second.
    let routes = report["rerouted"]["routes"].as_array().expect("a list");
    let dropped = routes.iter().find(|route| route["to"] == json!([]));
    assert_eq!(
        dropped.expect("a route")["examples"],
        json!([3]),
        "{report}"
    );
    assert_eq!(report["edited"]["examples"][0]["sequence"], 2, "{report}");
}
