//! Input that is too much: bodies, batches and nesting, with and without a length.

use std::convert::Infallible;

use bytes::Bytes;
use futures::stream;
use http::Request;
use http_body_util::StreamBody;
use hyper::body::{Body, Frame};
use serde_json::json;

use super::rig::{BATCH, EVENT, JSON, Node};

const TOPIC: &str = "/v1/topics/orders/messages";
const QUEUE: &str = "/v1/queues/work/messages";
const RECEIVE: &str = "/v1/queues/work/receive";
const ACK: &str = "/v1/queues/work/ack";
const VERSION: &str = "/v1/plugins/p/versions/1";

const NONE: &[(&str, &str)] = &[];

/// A body without a declared length.
fn chunked(
    path: &str,
    content_type: &str,
    chunks: usize,
) -> Request<impl Body<Data = Bytes, Error = Infallible> + use<>> {
    let chunk = Bytes::from(vec![b'x'; 64 * 1024]);
    let chunks = stream::iter((0..chunks).map(move |_| Ok(Frame::data(chunk.clone()))));
    let request = Request::builder()
        .method("POST")
        .uri(path)
        .header("host", "localhost")
        .header("content-type", content_type);
    request.body(StreamBody::new(chunks)).expect("a request")
}

#[tokio::test]
async fn oversize_bodies_are_refused_with_and_without_a_length() {
    let node = Node::new().with_orders().await;
    let (event, batch) = (
        "application/cloudevents+json",
        "application/cloudevents-batch+json",
    );
    for (content_type, code) in [
        ("text/plain", "message_too_large"),
        (event, "message_too_large"),
        (batch, "batch_too_large"),
    ] {
        let long = vec![b'x'; 4 * 1024 * 1024 + 1];
        let known = node
            .call("POST", TOPIC, &[("content-type", content_type)], long)
            .await;
        known.fails(413, code);
        let unknown = node.send(chunked(TOPIC, content_type, 100)).await;
        unknown.fails(413, code);
    }
    let event = vec![b'x'; 1024 * 1024 + 1];
    let refused = node.call("POST", TOPIC, NONE, event.clone()).await;
    refused.fails(413, "message_too_large");
    let refused = node.call("POST", QUEUE, NONE, event).await;
    refused.fails(413, "message_too_large");
    node.update("/v1/queues/work", &json!({"max_message_bytes": 100}))
        .await;
    let refused = node.call("POST", QUEUE, NONE, vec![b'x'; 101]).await;
    refused.fails(413, "message_too_large");
    assert!(node.receive().await.is_empty());
}

#[tokio::test]
async fn oversize_documents_and_components_are_refused() {
    let node = Node::new().with_orders().await;
    let config = vec![b' '; 512 * 1024 + 1];
    let refused = node.call("PUT", "/v1/queues/work", JSON, config).await;
    refused.fails(413, "body_too_large");
    let component = vec![0; 64 * 1024 * 1024 + 1];
    let refused = node.call("PUT", VERSION, NONE, component).await;
    refused.fails(413, "component_too_large");
    let refused = node
        .send(chunked("/v1/plugins/check", "application/wasm", 1_100))
        .await;
    refused.fails(413, "component_too_large");
}

#[tokio::test]
async fn a_batch_of_a_thousand_is_taken_and_one_more_is_not() {
    let node = Node::new().with_orders().await;
    let event =
        |at: usize| json!({"specversion": "1.0", "id": at.to_string(), "source": "s", "type": "t"});
    let batch = |events: usize| {
        serde_json::to_vec(&(0..events).map(event).collect::<Vec<_>>()).expect("JSON")
    };
    let refused = node.call("POST", TOPIC, BATCH, batch(1_001)).await;
    refused.fails(413, "batch_too_large");
    let flood = format!("[{}0]", "0,".repeat(2_000_000));
    let refused = node.call("POST", TOPIC, BATCH, flood).await;
    refused.fails(413, "batch_too_large");
    node.submit(TOPIC, BATCH, batch(1_000)).await;
    let messages = node.receive().await;
    let receipts: Vec<_> = messages.iter().map(|message| &message["receipt"]).collect();
    assert_eq!(receipts.len(), 1_000);
    let acked = node.invoke(ACK, &json!({"receipts": receipts})).await;
    assert_eq!(acked.json()["acked"], 1_000);
    let many = vec!["x"; 1_001];
    let refused = node.post(ACK, &json!({"receipts": many})).await;
    refused.fails(413, "batch_too_large");
}

#[tokio::test]
async fn nesting_and_numbers_without_end_do_no_harm() {
    let node = Node::new().with_orders().await;
    let deep = "[".repeat(400_000);
    node.submit(TOPIC, JSON, deep.clone()).await;
    let refused = node.call("PUT", "/v1/topics/t", JSON, deep).await;
    refused.fails(400, "malformed_json");
    let nested = format!("{}{}", "[".repeat(100_000), "]".repeat(100_000));
    let event =
        format!(r#"{{"specversion":"1.0","id":"1","source":"s","type":"t","data":{nested}}}"#);
    let refused = node.call("POST", TOPIC, EVENT, event).await;
    refused.fails(400, "invalid_data");
    let refused = node.call("POST", TOPIC, JSON, nested).await;
    refused.fails(400, "invalid_data");
    let number = format!("1{}", "0".repeat(100_000));
    node.submit(TOPIC, JSON, number).await;
    let config = format!(r#"{{"visibility_seconds":{}}}"#, "9".repeat(1_000));
    node.call("PUT", "/v1/queues/q", JSON, config)
        .await
        .expect(400);
    let answer = node.invoke(RECEIVE, &json!({"max": 1})).await;
    let bytes = &answer.json()["messages"][0]["event"]["data_base64"];
    assert_eq!(
        bytes.as_str().map(str::len),
        Some(533_336),
        "what is not JSON comes out as bytes"
    );
}
