//! Plugins lose no events to full queues, large batches or late failures.

mod batches;
mod counting;
mod delivery_time;
mod expired;
mod guards;
mod partial_steps;
mod slow;
mod stateful_backtests;
mod stateful_trials;

use std::time::Duration;

use millrace_tests::{Client, eventually};
use serde_json::{Value, json};

const SUBSCRIPTION: &str = "/v1/topics/t/subscriptions/s";

/// How long a test waits before it takes the broker for stuck.
const TIMEOUT: Duration = Duration::from_secs(120);

/// A path below the subscription.
fn at(path: &str) -> String {
    format!("{SUBSCRIPTION}/{path}")
}

fn get(client: &Client, path: &str) -> Value {
    client.read(&at(path))
}

/// Publishes events of one type to the topic `t` in one request, one for each id.
fn publish_batch(client: &Client, kind: &str, ids: impl IntoIterator<Item = u64>) {
    let events = ids.into_iter().map(|id| {
        json!({"specversion": "1.0", "id": id.to_string(), "source": "/s", "type": kind,
            "datacontenttype": "application/json", "data": {"number": id}})
    });
    publish_events(client, &events.collect());
}

/// Publishes a list of CloudEvents to the topic `t`.
fn publish_events(client: &Client, events: &Value) {
    let response = client.post_batch("/v1/topics/t/messages", events);
    response.expect(200);
}

/// Waits until the subscription has handled all events of its topic.
fn wait_for_cursor(client: &Client) {
    eventually("the cursor", TIMEOUT, || get(client, "cursor")["lag"] == 0);
}

/// Deploys a version, with consent to whatever it may do.
fn deploy(client: &Client, mut deployment: Value) {
    let permissions = client.post(&at("permissions"), &deployment["plugin"]);
    deployment["accept"] = permissions.with(200).json()["added"].take();
    client.post(&at("deployments"), &deployment).expect(201);
}

/// The score of the newest deployment, as soon as so many events were compared.
fn score_of(client: &Client, events: u64) -> Value {
    let mut score = Value::Null;
    eventually("the score", TIMEOUT, || {
        score = get(client, "deployments/latest")["score"].take();
        score["events"].as_u64() >= Some(events)
    });
    score
}
