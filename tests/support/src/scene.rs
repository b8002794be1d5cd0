//! What most tests begin with: topics, queues, subscriptions and events of the plainest kind.

use std::time::{Duration, Instant};

use serde_json::{Value, json};

use crate::{Answer, Client, repository};

/// Creates a queue with the defaults.
#[track_caller]
pub fn queue(client: &Client, name: &str) {
    queue_with(client, name, &json!({}));
}

/// Creates a queue.
#[track_caller]
pub fn queue_with(client: &Client, name: &str, config: &Value) {
    client
        .put(&format!("/v1/queues/{name}"), config)
        .expect(201);
}

/// Creates a topic with the defaults.
#[track_caller]
pub fn topic(client: &Client, name: &str) {
    client
        .put(&format!("/v1/topics/{name}"), &json!({}))
        .expect(201);
}

/// Creates a subscription.
#[track_caller]
pub fn subscribe(client: &Client, topic: &str, name: &str, config: &Value) {
    let path = format!("/v1/topics/{topic}/subscriptions/{name}");
    client.put(&path, config).expect(201);
}

/// Publishes a plain JSON body; the broker makes an event of it.
#[track_caller]
pub fn publish(client: &Client, topic: &str, data: &Value) -> Value {
    let answer = client.post(&format!("/v1/topics/{topic}/messages"), data);
    answer.with(200).json()["messages"][0].clone()
}

/// Sends a plain JSON body straight to a queue.
#[track_caller]
pub fn send(client: &Client, queue: &str, data: &Value) -> Value {
    let answer = client.post(&format!("/v1/queues/{queue}/messages"), data);
    answer.with(200).json()["messages"][0].clone()
}

/// Receives what is there, at once.
#[track_caller]
pub fn receive(client: &Client, queue: &str, max: u32) -> Vec<Value> {
    receive_with(client, queue, &json!({ "max": max }))
}

/// Receives.
#[track_caller]
pub fn receive_with(client: &Client, queue: &str, request: &Value) -> Vec<Value> {
    let answer = client.post(&format!("/v1/queues/{queue}/receive"), request);
    let answer = answer.with(200).json();
    answer["messages"].as_array().expect("a list").clone()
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
) -> Answer {
    let receipts: Vec<&Value> = messages.iter().map(|message| &message["receipt"]).collect();
    fields["receipts"] = json!(receipts);
    client.post(&format!("/v1/queues/{queue}/{verb}"), &fields)
}

/// A counter of a queue.
#[track_caller]
pub fn counter(client: &Client, queue: &str, name: &str) -> u64 {
    let shown = client.get(&format!("/v1/queues/{queue}")).with(200).json();
    let value = shown["counters"].get(name).or_else(|| shown.get(name));
    value
        .and_then(Value::as_u64)
        .unwrap_or_else(|| panic!("no {name} in {shown}"))
}

/// Runs `steps` with a number of seconds for a lease or a delay, and returns their result if they
/// ended within that time. After a stall of the machine they run again with a longer one.
pub fn outrun<T>(mut steps: impl FnMut(u64) -> T) -> T {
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

/// Waits until something holds.
#[track_caller]
pub fn eventually(what: &str, most: Duration, mut holds: impl FnMut() -> bool) {
    let began = Instant::now();
    while !holds() {
        assert!(began.elapsed() < most, "not within {most:?}: {what}");
        std::thread::sleep(Duration::from_millis(20));
    }
}

/// A plugin that ships with the broker, as `plugins/build` made it.
pub fn shipped(name: &str) -> Vec<u8> {
    let path = repository().join(format!("plugins/guests/dist/{name}.wasm"));
    std::fs::read(&path).unwrap_or_else(|error| panic!("{}: {error}", path.display()))
}

/// Uploads a component as NAME 1.0.0.
#[track_caller]
pub fn upload(client: &Client, name: &str, component: &[u8]) -> Answer {
    upload_version(client, name, "1.0.0", component)
}

/// Uploads a component.
#[track_caller]
pub fn upload_version(client: &Client, name: &str, version: &str, component: &[u8]) -> Answer {
    let path = format!("/v1/plugins/{name}/versions/{version}");
    client.send(
        "PUT",
        &path,
        &[("content-type", "application/wasm")],
        component,
    )
}

/// The text of a file in `plugins/host/tests/host/fixtures`.
fn fixture(name: &str) -> String {
    let folder = repository().join("plugins/host/tests/host/fixtures");
    std::fs::read_to_string(folder.join(name)).expect("a fixture")
}

/// The source of a router plugin that does what the first letter of an event's type says.
pub fn moody_text() -> String {
    fixture("shell.wat").replace("{{core module}}", &fixture("moody.wat"))
}

/// The source of an admission plugin that refuses the events whose type starts with `letter`. It
/// traps on `t`, and replaces the data for `c`.
pub fn gate_text(letter: char) -> String {
    let letter = format!("(i32.const {})", u32::from(letter));
    fixture("gate.wat").replace("(i32.const 114)", &letter)
}

/// The router, made so large by a section that nobody reads.
pub fn padded(bytes: usize) -> Vec<u8> {
    let mut component = shipped("content-router");
    // The section has a number, its length in four groups of seven bits, and zeros.
    let length = bytes - component.len() - 5;
    component.push(0);
    component.extend((0..4).map(|group| {
        let bits = (length >> (7 * group) & 0x7f) as u8;
        if group < 3 { bits | 0x80 } else { bits }
    }));
    component.resize(bytes, 0);
    component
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
