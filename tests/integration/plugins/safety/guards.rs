//! The score counts the failures that the broker finds in a plugin's result.

use std::fs;

use millrace_tests::{Broker, Client, eventually, repository};
use serde_json::{Value, json};

use super::{TIMEOUT, at, deploy, get, publish_batch, publish_events, score_of};
use crate::scene::{queue, queue_with, shipped, subscribe, topic, upload_version};

/// Most extensions of an event.
const EXTENSIONS_MAX: usize = 64;

/// Memory that makes the first output of the fixture `splits` wrong, with a name for the fault.
const FAULTS: [(&str, &str); 4] = [
    // Its destinations are the one text at 256.
    ("destination", r#"(i32.const 320) "\00\01\00\00\01""#),
    // It sets the attribute "Subject".
    ("attribute", r#"(i32.const 84) "S""#),
    // Its data is the word "splits".
    ("data", r#"(i32.const 328) "\01\00\00\00\40\00\00\00\06""#),
    // It is delayed by 65,536 ms.
    (
        "delay",
        r#"(i32.const 352) "\01\00\00\00\00\00\00\00\00\00\01""#,
    ),
];

/// Uploads the fixture `splits` with more data in its memory, and returns its binding.
pub(super) fn upload_splits(client: &Client, version: &str, data: &str) -> Value {
    let path = repository().join("plugins/host/tests/host/fixtures/splits.wat");
    let text = fs::read_to_string(path).expect("a fixture");
    let describe = r#"(func (export "describe") (result i32)"#;
    let text = text.replace(describe, &format!("(data {data}) {describe}"));
    let component = wat::parse_str(text).expect("a component");
    upload_version(client, "splits", version, &component).expect(201);
    json!({"name": "splits", "version": version})
}

fn subscribed() -> (Broker, Client) {
    let broker = Broker::start();
    let client = broker.client();
    topic(&client, "t");
    queue_with(&client, "q", &json!({"retention_seconds": 60}));
    let plugin = upload_splits(&client, "good", r#"(i32.const 0) """#);
    let config = json!({"plugin": plugin, "to": {"queue": "q"}});
    subscribe(&client, "t", "s", &config);
    (broker, client)
}

#[test]
fn a_shadow_fails_on_outputs_that_could_not_be_delivered() {
    let (_broker, client) = subscribed();
    for (fault, data) in FAULTS {
        let plugin = upload_splits(&client, fault, data);
        deploy(&client, json!({"plugin": plugin, "mode": "shadow"}));
        publish_batch(&client, "order", 1..=10);
        let score = score_of(&client, 10);
        assert_eq!(score["failed"], json!({"from": 0, "to": 10}), "{fault}");
        assert_eq!(score["drifted"], 0, "{fault}");
        let rollback = client.post(&at("deployments/latest/rollback"), &json!({}));
        rollback.expect(200);
    }
}

#[test]
fn a_canary_that_names_an_unknown_destination_is_rolled_back() {
    let (_broker, client) = subscribed();
    let plugin = upload_splits(&client, "bad", FAULTS[0].1);
    let canary = json!({
        "plugin": plugin, "mode": "canary", "share_percent": 50, "guard": {"seconds": 1},
    });
    deploy(&client, canary);
    publish_batch(&client, "order", 1..=200);
    eventually("the end of the canary", TIMEOUT, || {
        get(&client, "deployments/2")["state"] != "running"
    });
    let deployment = get(&client, "deployments/2");
    assert_eq!(deployment["state"], "rolled_back", "{deployment}");
    let parked = get(&client, "parked?limit=1000")["items"].take();
    let parked = parked.as_array().expect("a list").len();
    let failed = &deployment["score"]["failed"];
    assert_eq!(*failed, json!({"from": 0, "to": parked}));
    let metrics = client.metrics();
    let counted = format!("code=\"unknown_destination\"}} {parked}\n");
    assert!(metrics.contains(&counted), "{metrics}");
}

#[test]
fn a_stateful_version_fails_on_outputs_that_could_not_be_delivered() {
    let broker = Broker::start();
    let client = broker.client();
    topic(&client, "t");
    queue(&client, "q");
    upload_version(&client, "counter", "1", &shipped("event-counter")).expect(201);
    let plugin = |config| json!({"name": "counter", "version": "1", "config": config});
    let present = plugin(json!({"by": "id", "attribute": "subject"}));
    let config = json!({"run": "from_events", "plugin": present, "to": {"queue": "q"}});
    subscribe(&client, "t", "s", &config);
    let next = plugin(json!({"by": "id", "attribute": "count"}));
    deploy(&client, json!({"plugin": next, "mode": "shadow"}));
    // The event has no space for another extension.
    let mut event = json!({"specversion": "1.0", "id": "1", "source": "/s", "type": "order"});
    for number in 0..EXTENSIONS_MAX {
        event[format!("x{number}")] = json!("x");
    }
    publish_events(&client, &json!([event]));
    let score = score_of(&client, 1);
    assert_eq!(score["failed"], json!({"from": 0, "to": 1}));
}
