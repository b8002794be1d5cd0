//! Deliveries follow the `deliverat` of a plugin's output, not that of the published event.

use millrace_tests::{Broker, Client};
use serde_json::{Value, json};

use super::guards::upload_splits;
use super::{get, publish_events, wait_for_cursor};
use crate::scene::{queue, queue_with, subscribe, topic};

/// Makes the first output of the fixture `splits` set `deliverat`, and the second one remove it.
const RESCHEDULES: &str = concat!(
    r#"(i32.const 512) "deliverat2099-01-01T00:00:00Z") (data (i32.const 256) "#,
    r#""\00\02\00\00\09\00\00\00\01\00\00\00\09\02\00\00\14\00\00\00" "#,
    r#""\00\02\00\00\09\00\00\00\00""#,
);

/// The state of each message of a queue.
fn states(client: &Client, queue: &str) -> Vec<Value> {
    let listed = client.read(&format!("/v1/queues/{queue}/messages"));
    let items = listed["items"].as_array().expect("a list");
    items.iter().map(|item| item["state"].clone()).collect()
}

#[test]
fn a_plugin_sets_and_removes_the_delivery_time() {
    let broker = Broker::start();
    let client = broker.client();
    let plugin = upload_splits(&client, "1", RESCHEDULES);
    let forever = json!({"retention_seconds": null});
    for name in ["direct", "onward", "later"] {
        queue_with(&client, name, &forever);
    }
    let delayed = json!({"retention_seconds": null, "delay_seconds": 3_600});
    queue_with(&client, "delayed", &delayed);
    topic(&client, "t");
    topic(&client, "next");
    subscribe(&client, "next", "s", &json!({"to": {"queue": "onward"}}));
    for (name, run, to) in [
        ("direct", "at_publish", json!({"queue": "direct"})),
        ("onward", "at_publish", json!({"topic": "next"})),
        ("delayed", "at_publish", json!({"queue": "delayed"})),
        ("s", "from_events", json!({"queue": "later"})),
    ] {
        let config = json!({"plugin": plugin, "run": run, "to": to});
        subscribe(&client, "t", name, &config);
    }
    let event = |id: &str| json!({"specversion": "1.0", "id": id, "source": "/s", "type": "t"});
    let (prompt, mut late) = (event("1"), event("2"));
    late["deliverat"] = json!("2098-01-01T00:00:00Z");
    publish_events(&client, &json!([prompt, late]));
    wait_for_cursor(&client);
    for name in ["direct", "onward", "later"] {
        let expected = ["delayed", "ready", "delayed", "ready"];
        assert_eq!(states(&client, name), expected, "{name}");
    }
    assert_eq!(states(&client, "delayed"), ["delayed"; 4]);

    // The queue would drop the first output before its time.
    queue(&client, "brief");
    let config = json!({"plugin": plugin, "run": "from_events", "to": {"queue": "brief"}});
    client.update(super::SUBSCRIPTION, &config);
    publish_events(&client, &json!([event("3")]));
    wait_for_cursor(&client);
    assert_eq!(get(&client, "parked")["items"][0]["code"], "out_of_range");
}
