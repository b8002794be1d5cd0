//! Batches of numbered events, for tests of completeness and order.

use serde_json::{Value, json};

use super::{BATCH, ready, receive_with, settle};
use crate::Client;

/// An event with one of 16 keys.
pub fn numbered(number: u64) -> Value {
    json!({"specversion": "1.0", "id": number.to_string(), "source": "/", "type": "t",
        "partitionkey": (number % 16).to_string(), "data": number})
}

/// Posts a batch to `queues/NAME` or `topics/NAME`, and returns the result of each event.
pub fn post_all(
    client: &Client,
    to: &str,
    key: Option<&str>,
    events: impl IntoIterator<Item = Value>,
) -> Value {
    let mut headers = vec![("content-type", BATCH)];
    headers.extend(key.map(|key| ("idempotency-key", key)));
    let body = Value::from_iter(events).to_string();
    let path = format!("/v1/{to}/messages");
    let response = client.send("POST", &path, &headers, body.as_bytes());
    response.with(200).json()["messages"].take()
}

/// Receives and acks `count` messages, and checks that no other is left.
pub fn consume(client: &Client, queue: &str, count: usize) -> Vec<Value> {
    let mut all = Vec::new();
    while all.len() < count {
        let messages = receive_with(client, queue, &json!({"max": 1000, "wait_seconds": 20}));
        assert!(!messages.is_empty(), "{} of {count}", all.len());
        assert_eq!(
            settle(client, queue, "ack", &messages, json!({})).json()["acked"],
            messages.len()
        );
        all.extend(messages);
    }
    assert_eq!((all.len(), ready(client, queue)), (count, json!(0)));
    all
}

/// The data of messages that [`numbered`] made.
pub fn numbers(messages: &[Value]) -> Vec<u64> {
    messages
        .iter()
        .map(|it| it["event"]["data"].as_u64().unwrap())
        .collect()
}

/// Checks that these are the numbers from 0 on, each once and in the order of its key.
pub fn assert_in_key_order(mut numbers: Vec<u64>) {
    let mut expected = Vec::from_iter(0..numbers.len() as u64);
    expected.sort_by_key(|it| it % 16);
    numbers.sort_by_key(|it| it % 16);
    assert_eq!(numbers, expected);
}
