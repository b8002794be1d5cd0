//! Scans of a state that is full of expired values.

use millrace_tests::{Broker, repository};
use serde_json::json;

use super::{at, get, publish_batch, wait_for_cursor};
use crate::scene::{queue, subscribe, topic, upload};

#[test]
fn a_scan_finds_the_live_values_behind_pages_of_expired_ones() {
    let broker = Broker::start();
    let client = broker.client();
    topic(&client, "t");
    queue(&client, "q");
    let path = repository().join("plugins/host/tests/host/fixtures/recall.wat");
    upload(
        &client,
        "recall",
        &wat::parse_file(path).expect("a fixture"),
    )
    .expect(201);
    let plugin = json!({"name": "recall", "version": "1.0.0"});
    let config = json!({"run": "from_events", "plugin": plugin, "to": {"queue": "q"}});
    subscribe(&client, "t", "s", &config);
    for page in 0..5 {
        let items = (0..1_000).map(|number| {
            let key = format!("t{page}-{number}");
            json!({"key": key, "value": "", "expires_at": "2000-01-01T00:00:00Z"})
        });
        let items = json!({"items": Vec::from_iter(items)});
        client.post(&at("state"), &items).expect(200);
    }
    let live = json!({"items": [{"key": "t5", "value": ""}, {"key": "t6", "value": ""}]});
    client.post(&at("state"), &live).expect(200);
    publish_batch(&client, "scan", 1..=10);
    wait_for_cursor(&client);
    assert_eq!(get(&client, "parked")["items"], json!([]));
    // Each event counts itself and the two values that it found.
    assert_eq!(get(&client, "state?key=seen")["items"][0]["value"], "30");
}
