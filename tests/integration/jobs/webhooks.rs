//! Webhooks lose nothing, and an id names one message.

mod attempts;
mod fairness;
mod headers;
mod ids;
mod model;
mod notifiers;
mod oauth;
mod origin;
mod pressure;

use std::collections::BTreeSet;
use std::time::Duration;

use millrace_tests::{Broker, Client, Endpoint, Posted};
use serde_json::{Value, json};

/// Only a hang takes this long.
const TIMEOUT: Duration = Duration::from_secs(90);

/// A broker that may push to this machine, not started yet.
fn idle_broker() -> Broker {
    let mut broker = Broker::with_flags(&[]);
    broker.set("MILLRACE_PUSH_ALLOW", "127.0.0.1/32");
    broker
}

/// A broker that is held at a format version.
fn broker_at(format: u16) -> Broker {
    let mut broker = idle_broker();
    broker.set("MILLRACE_FORMAT_VERSION_MAX", &format.to_string());
    broker.restart();
    broker
}

/// Creates or changes a queue that pushes to `endpoint`.
#[track_caller]
fn put_hook(client: &Client, name: &str, endpoint: &Endpoint, mut config: Value) {
    config["push"]["url"] = json!(endpoint.url());
    let response = client.put(&format!("/v1/queues/{name}"), &config);
    assert!([200, 201].contains(&response.status), "{response:?}");
}

fn event(id: &str, key: &str) -> Value {
    json!({"specversion": "1.0", "id": id, "source": "/t", "type": "t", "partitionkey": key})
}

/// Events with the ids `PREFIX0`, `PREFIX1` and so on, each with its own key.
fn events(prefix: &str, count: u32) -> Vec<Value> {
    let ids = (0..count).map(|number| format!("{prefix}{number}"));
    ids.map(|id| event(&id, &id)).collect()
}

#[track_caller]
fn send_all(client: &Client, queue: &str, events: &[Value]) {
    let path = format!("/v1/queues/{queue}/messages");
    client.post_batch(&path, &json!(events)).expect(200);
}

/// The ids of the events in a request of the format `binary` or `batch`.
fn event_ids(posted: &Posted) -> Vec<String> {
    if let Some(id) = posted.headers.get("ce-id") {
        return vec![id.clone()];
    }
    let events: Vec<Value> = serde_json::from_str(&posted.body).expect("a batch");
    events.iter().map(|event| text(&event["id"])).collect()
}

fn text(value: &Value) -> String {
    value.as_str().expect("a string").to_owned()
}

fn has_bad(posted: &Posted) -> bool {
    event_ids(posted).iter().any(|id| id.starts_with("bad"))
}

/// Responds with `status` to requests that carry a bad event, and with 200 to the others.
fn refusing_bad(status: u16) -> Endpoint {
    Endpoint::start(move |posted| (if has_bad(posted) { status } else { 200 }, String::new()))
}

/// The ids of the events in requests without a bad event.
fn accepted(endpoint: &Endpoint) -> BTreeSet<String> {
    let posted = endpoint.posted();
    let good = posted.iter().filter(|it| !has_bad(it));
    good.flat_map(event_ids).collect()
}

/// How many messages a queue holds in any state.
fn stored(client: &Client, name: &str) -> u64 {
    let queue = client.read(&format!("/v1/queues/{name}"));
    let count = |state| millrace_tests::counter(&queue, state).expect("a counter");
    ["ready", "leased", "delayed"].into_iter().map(count).sum()
}
