//! A subscription that runs `event-counter`, for tests that share a broker between several cases.

use millrace_tests::Client;
use serde_json::{Value, json};

use super::{publish_batch, wait_for_cursor};
use crate::scene::{queue, receive, settle, shipped, subscribe, topic, upload_version};

/// Uploads the plugin, and creates the topic `t` and the queue `q`.
pub(super) fn prepare(client: &Client) {
    upload_version(client, "counter", "1", &shipped("event-counter")).expect(201);
    queue(client, "q");
    topic(client, "t");
}

/// The plugin with a configuration.
pub(super) fn counter(config: &Value) -> Value {
    json!({"name": "counter", "version": "1", "config": config})
}

/// The plugin, set to deliver only the first event of each key.
pub(super) fn once(by: &str) -> Value {
    counter(&json!({"by": by, "at_most": 1}))
}

/// Starts over with an empty topic, and a subscription with this plugin, or none for `null`.
pub(super) fn start_over(client: &Client, plugin: &Value) {
    client.delete("/v1/topics/t?cascade=true").expect(204);
    topic(client, "t");
    let config = json!({"run": "from_events", "plugin": plugin, "to": {"queue": "q"}});
    subscribe(client, "t", "s", &config);
}

/// Waits for the subscription, and consumes its events.
pub(super) fn consume(client: &Client) -> Vec<Value> {
    wait_for_cursor(client);
    let messages = receive(client, "q", 1_000);
    if !messages.is_empty() {
        settle(client, "q", "ack", &messages, json!({})).expect(200);
    }
    messages.iter().map(|it| it["event"].clone()).collect()
}

/// Publishes orders with these ids, and returns the events that are delivered.
pub(super) fn deliver(client: &Client, ids: impl IntoIterator<Item = u64>) -> Vec<Value> {
    publish_batch(client, "order", ids);
    consume(client)
}
