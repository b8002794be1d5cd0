//! What most tests begin with: topics, queues, subscriptions and events of the plainest kind.

mod batches;
mod brokers;
mod plugins;

use std::time::{Duration, Instant};

use serde_json::{Value, json};

use crate::{Client, TestResponse, awaited, eventually};

pub use self::batches::{assert_in_key_order, consume, numbered, numbers, post_all};
pub use self::brokers::{
    TOKEN, audit, broker_with_tokens, cli_stdout, file_of_tokens, refused, run, three_groups, words,
};
pub use self::plugins::{
    french, gate_text, jq, lazy_text, moody_text, orders, padded, rules, shipped, upload,
    upload_version,
};
pub use crate::client::{BATCH, STRUCTURED};

/// The id of an account.
pub const SHOP: &str = "123456789012";
/// The id of another account.
pub const BANK: &str = "222222222222";

/// Creates a queue with the defaults.
#[track_caller]
pub fn queue(client: &Client, name: &str) {
    queue_with(client, name, &json!({}));
}

/// Creates a queue.
#[track_caller]
pub fn queue_with(client: &Client, name: &str, config: &Value) {
    client.create(&format!("/v1/queues/{name}"), config);
}

/// Creates a topic with the defaults.
#[track_caller]
pub fn topic(client: &Client, name: &str) {
    client.create(&format!("/v1/topics/{name}"), &json!({}));
}

/// Creates a subscription.
#[track_caller]
pub fn subscribe(client: &Client, topic: &str, name: &str, config: &Value) {
    let path = format!("/v1/topics/{topic}/subscriptions/{name}");
    client.create(&path, config);
}

/// Publishes a plain JSON body; the broker makes an event of it.
#[track_caller]
pub fn publish(client: &Client, topic: &str, data: &Value) -> Value {
    client.invoke(&format!("/v1/topics/{topic}/messages"), data)["messages"][0].clone()
}

/// Sends a plain JSON body straight to a queue.
#[track_caller]
pub fn send(client: &Client, queue: &str, data: &Value) -> Value {
    client.invoke(&format!("/v1/queues/{queue}/messages"), data)["messages"][0].clone()
}

/// Receives what is there, at once.
#[track_caller]
pub fn receive(client: &Client, queue: &str, max: u32) -> Vec<Value> {
    receive_with(client, queue, &json!({ "max": max }))
}

/// Receives.
#[track_caller]
pub fn receive_with(client: &Client, queue: &str, request: &Value) -> Vec<Value> {
    let answer = client.invoke(&format!("/v1/queues/{queue}/receive"), request);
    answer["messages"].as_array().expect("a list").clone()
}

/// Waits until `count` long polls wait on this node. A poll counts once for each partition.
#[track_caller]
pub fn await_waiting_receives(client: &Client, count: u32) {
    let waiting = || {
        let metrics = client.metrics();
        let mut lines = metrics.lines();
        lines.find_map(|it| it.strip_prefix("millrace_waiting_receives ")?.parse().ok())
    };
    let most = Duration::from_secs(60);
    awaited("waiting receives", most, waiting, |it| *it == Some(count));
}

/// Receives everything that is there and acks it; gives the data of the events.
#[track_caller]
pub fn drain(client: &Client, queue: &str) -> Vec<Value> {
    let messages = receive(client, queue, 1000);
    if !messages.is_empty() {
        let answer = settle(client, queue, "ack", &messages, json!({}))
            .with(200)
            .json();
        assert_eq!(answer["acked"], messages.len(), "{answer}");
    }
    messages
        .into_iter()
        .map(|message| message["event"]["data"].clone())
        .collect()
}

/// ack, nack or extend of received messages, with more fields.
#[track_caller]
pub fn settle(
    client: &Client,
    queue: &str,
    verb: &str,
    messages: &[Value],
    mut fields: Value,
) -> TestResponse {
    let receipts: Vec<&Value> = messages.iter().map(|message| &message["receipt"]).collect();
    fields["receipts"] = json!(receipts);
    client.post(&format!("/v1/queues/{queue}/{verb}"), &fields)
}

/// A counter of a queue.
#[track_caller]
pub fn counter(client: &Client, queue: &str, name: &str) -> u64 {
    let shown = client.read(&format!("/v1/queues/{queue}"));
    let value = shown["counters"].get(name).or_else(|| shown.get(name));
    value
        .and_then(Value::as_u64)
        .unwrap_or_else(|| panic!("no {name} in {shown}"))
}

/// Waits until a counter of a queue has the expected value.
#[track_caller]
pub fn await_counter(client: &Client, queue: &str, name: &str, expected: u64, most: Duration) {
    let what = format!("{expected} {name} in {queue}");
    awaited(
        &what,
        most,
        || counter(client, queue, name),
        |it| *it == expected,
    );
}

/// Runs `steps` with a number of seconds for a lease or a delay, and returns their result if they
/// ended within that time. After a stall of the machine they run again with a longer one.
pub fn with_growing_timeout<T>(mut steps: impl FnMut(u64) -> T) -> T {
    for seconds in [1, 4, 16] {
        let began = Instant::now();
        let result = steps(seconds);
        // The broker counts whole milliseconds on its own clock.
        if began.elapsed() + Duration::from_millis(50) < Duration::from_secs(seconds) {
            return result;
        }
    }
    panic!("the steps took longer than every timer");
}

/// Moves a `topic` or `queue` to a data group, and waits until it has arrived.
#[track_caller]
pub fn move_to(client: &Client, (kind, name): (&str, &str), group: u32) {
    let request = json!({kind: name, "group": group});
    eventually("the end of the move", Duration::from_secs(120), || {
        let response = client.post("/v1/cluster/move", &request);
        assert!([200, 202, 409].contains(&response.status), "{response:?}");
        response.json()["is_moving"] == false
    });
}

/// Repeats a request to `/v1/cluster/move`, whatever errors it gets, until the move is complete.
#[track_caller]
pub fn await_move(client: &Client, request: &Value, most: Duration) {
    let repeat = || client.post("/v1/cluster/move", request).json();
    awaited("the end of the move", most, repeat, |it| {
        it["is_moving"] == false
    });
}

/// The JSON at `/v1/PATH`.
#[track_caller]
pub fn get(client: &Client, path: &str) -> Value {
    client.read(&format!("/v1/{path}"))
}

/// The number of ready messages in a queue.
#[track_caller]
pub fn ready(client: &Client, queue: &str) -> Value {
    get(client, &format!("queues/{queue}"))["counters"]["ready"].take()
}

/// Repeats a request to `/v1/cluster/move` until the move is complete.
#[track_caller]
pub fn relocate(client: &Client, request: &Value) {
    eventually("the move", Duration::from_secs(120), || {
        let response = client.post("/v1/cluster/move", request);
        assert!(
            response.status < 300 || response.status > 500,
            "{}",
            response.text()
        );
        response.status == 200
    });
}

/// Posts JSON with an idempotency key.
#[track_caller]
pub fn keyed(client: &Client, path: &str, key: &str, body: &Value) -> TestResponse {
    let headers = [
        ("content-type", "application/json"),
        ("idempotency-key", key),
    ];
    client.send("POST", path, &headers, body.to_string().as_bytes())
}

/// Posts a backtest to `path`, and returns its report. See [`wait_for_job`] for `most`.
#[track_caller]
pub fn backtest_report(client: &Client, path: &str, request: &Value, most: Duration) -> Value {
    let task = client.post(path, request).with(202).json();
    let mut task = wait_for_job(client, &format!("{path}/{}", task["id"]), most);
    assert_eq!(task["state"], "done", "{task}");
    task["report"].take()
}

/// Creates a key for a user, and returns its token.
#[track_caller]
pub fn create_token(client: &Client, user: &str) -> String {
    let response = client.post(&format!("/v1/users/{user}/keys"), &json!({}));
    let key = response.with(201).json();
    key["token"].as_str().expect("a key has a token").to_owned()
}

/// Waits until the job or deployment at `path` no longer runs, and returns it. It has `most` for
/// each event that it began with, and cannot save any up: one that stalls, starts over or grows
/// fails the test.
#[track_caller]
pub fn wait_for_job(client: &Client, path: &str, most: Duration) -> Value {
    let job = || client.read(path);
    let mut last = job();
    let total = last["total"].as_u64();
    let progress = |job: &Value| job["processed"].as_u64().min(total);
    while last["state"] == "running" {
        let has_moved = |job: &Value| job["state"] != "running" || progress(job) > progress(&last);
        last = awaited(path, most, job, has_moved);
    }
    last
}

/// Returns a delivery's `found` entry, or the delivery itself if it has none. An explanation uses
/// `found` for a message that has left its queue or was sent to another group.
#[must_use]
pub fn message_of(delivery: &Value) -> &Value {
    delivery.get("found").unwrap_or(delivery)
}
