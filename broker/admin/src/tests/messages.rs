//! The life of a message in a queue.

use std::sync::Arc;

use bytes::Bytes;
use http::Request;
use http_body_util::{BodyExt as _, Full};
use millrace_service::{Principal, StreamRequest};
use serde_json::{Value, json};

use super::rig::Node;

async fn sent(node: &Node, messages: usize) {
    for at in 0..messages {
        let answer = node.enqueue(format!("{at}")).await;
        let message = &answer.with(200).json()["messages"][0];
        assert!(message["sequence"].is_u64() && message.get("deliveries").is_none());
    }
}

pub(super) fn receipts(messages: &[Value]) -> Vec<Value> {
    messages
        .iter()
        .map(|message| message["receipt"].clone())
        .collect()
}

#[tokio::test]
async fn a_stream_acks_a_message_only_after_it_was_handed_out() {
    let node = Node::new().with_orders().await;
    sent(&node, 1).await;
    let request = Request::get("/v1/queues/work/stream?auto_ack=true").header("host", "x");
    let request = request.body(Full::new(Bytes::new())).expect("a request");
    let answer =
        millrace_gateway::server::request::respond(&node.gateway, Arc::default(), request).await;
    let mut body = answer.into_body();
    for begin in ["retry: ", "id: 1\ndata: "] {
        let piece = body.frame().await.expect("a piece").expect("no error");
        let piece = piece.into_data().expect("text");
        assert!(piece.starts_with(begin.as_bytes()), "{piece:?}");
    }
    // The client closes the connection, so the broker cannot know whether it got the message.
    drop(body);
    let shown = node.read("/v1/queues/work").await;
    assert_eq!(shown["counters"]["leased"], 1, "{shown}");
}

#[tokio::test(start_paused = true)]
async fn a_late_ack_does_not_prolong_the_silence_of_a_stream() {
    let node = Node::new().with_orders().await;
    sent(&node, 1).await;
    let request = StreamRequest {
        in_flight_max: 1,
        visibility_seconds: None,
        acks: false,
        max_per_key: None,
    };
    let service = node.service();
    let stream = service
        .messaging()
        .stream(Principal::BROKER, "work", request)
        .await;
    let mut stream = stream.expect("a stream");
    let first = stream.next(std::future::pending).await.expect("no error");
    let receipt = first.expect("a message").messages[0].lease.receipt;
    let ack = async {
        tokio::time::sleep(std::time::Duration::from_secs(10)).await;
        let body = json!({"receipts": [receipt.to_string()]});
        let acked = node.post("/v1/queues/work/ack", &body).await;
        assert_eq!(acked.with(200).json()["acked"], 1);
    };
    let began = tokio::time::Instant::now();
    let (next, ()) = tokio::join!(stream.next(std::future::pending), ack);
    assert!(next.is_ok_and(|next| next.is_some()));
    assert!(began.elapsed().as_secs() <= 15, "{:?}", began.elapsed());
}

#[tokio::test]
async fn an_acked_message_is_never_redelivered() {
    let node = Node::new().with_orders().await;
    sent(&node, 3).await;
    let messages = node.receive().await;
    assert_eq!(messages.len(), 3);
    assert_eq!(messages[0]["receive_count"], 1);
    assert_eq!(messages[0]["visible_at"], "2025-11-13T02:13:50.000Z");
    let acked = node
        .post(
            "/v1/queues/work/ack",
            &json!({"receipts": receipts(&messages)[..2]}),
        )
        .await;
    assert_eq!(acked.with(200).json(), json!({"acked": 2, "failed": []}));
    node.pass(31_000);
    let again = node.receive().await;
    assert_eq!(again.len(), 1);
    assert_eq!(again[0]["receive_count"], 2);
    assert_eq!(again[0]["sequence"], messages[2]["sequence"]);
}

#[tokio::test]
async fn invalid_receipts_are_reported_individually() {
    let node = Node::new().with_orders().await;
    sent(&node, 2).await;
    let messages = node.receive().await;
    let good = receipts(&messages);
    let forged = format!("{}AAAA", &good[0].as_str().expect("text")[..28]);
    let body = json!({"receipts": ["nonsense", good[0], forged, good[0], "ä"]});
    let answer = node.invoke("/v1/queues/work/ack", &body).await.json();
    assert_eq!(answer["acked"], 1);
    let failed = answer["failed"].as_array().expect("failed");
    let codes: Vec<_> = failed
        .iter()
        .map(|one| one["code"].as_str().expect("a code"))
        .collect();
    assert_eq!(codes.len(), 4);
    assert_eq!(failed[0]["receipt"].as_str(), Some("nonsense"));
    assert_eq!(codes[0], "receipt_invalid");
    assert_eq!(codes[3], "receipt_invalid");
    node.pass(31_000);
    let late = node
        .invoke("/v1/queues/work/ack", &json!({"receipts": [good[1]]}))
        .await;
    assert_eq!(late.json()["failed"][0]["code"], "receipt_expired");
}

#[tokio::test]
async fn nack_and_extend_move_the_end_of_a_lease() {
    let node = Node::new().with_orders().await;
    sent(&node, 1).await;
    let first = node.receive().await;
    let body = json!({"receipts": receipts(&first), "visibility_seconds": 120});
    let extended = node.invoke("/v1/queues/work/extend", &body).await.json();
    assert_eq!(extended, json!({"extended": 1, "failed": []}));
    node.pass(60_000);
    assert!(node.receive().await.is_empty());
    let body = json!({"receipts": receipts(&first)});
    let nacked = node.invoke("/v1/queues/work/nack", &body).await.json();
    assert_eq!(nacked, json!({"nacked": 1, "failed": []}));
    assert_eq!(node.receive().await[0]["receive_count"], 2);
}

#[tokio::test(start_paused = true)]
async fn a_long_poll_returns_at_the_first_message() {
    let node = Node::new().with_orders().await;
    let wait = json!({"max": 10, "wait_seconds": 20});
    let poll = node.post("/v1/queues/work/receive", &wait);
    let send = async {
        tokio::time::sleep(std::time::Duration::from_secs(5)).await;
        sent(&node, 1).await;
    };
    let began = tokio::time::Instant::now();
    let (answer, ()) = tokio::join!(poll, send);
    assert_eq!(
        answer.with(200).json()["messages"].as_array().map(Vec::len),
        Some(1)
    );
    assert_eq!(began.elapsed().as_secs(), 5);
    let empty = node.invoke("/v1/queues/work/receive", &wait).await;
    assert_eq!(empty.json(), json!({"messages": []}));
    assert_eq!(began.elapsed().as_secs(), 25);
    let config = json!({"wait_seconds": 3});
    node.create("/v1/queues/patient", &config).await;
    node.invoke("/v1/queues/patient/receive", &json!({})).await;
    assert_eq!(began.elapsed().as_secs(), 28, "the queue's own wait");
}

#[tokio::test(start_paused = true)]
async fn long_polls_end_when_the_node_stops() {
    let node = Node::new().with_orders().await;
    let wait = json!({"wait_seconds": 30});
    let poll = node.post("/v1/queues/work/receive", &wait);
    let began = tokio::time::Instant::now();
    let stop = async { node.service().context().stop() };
    let (answer, ()) = tokio::join!(poll, stop);
    assert_eq!(answer.with(200).json(), json!({"messages": []}));
    assert_eq!(began.elapsed().as_secs(), 0);
}

#[tokio::test]
async fn dead_letters_go_aside_and_come_back() {
    let node = Node::new().with_orders().await;
    node.create("/v1/queues/dead", &json!({})).await;
    let config = json!({"dead_letter": {"queue": "dead", "max_receives": 1}});
    node.update("/v1/queues/work", &config).await;
    sent(&node, 2).await;
    assert_eq!(node.receive().await.len(), 2);
    node.pass(31_000);
    assert!(node.receive().await.is_empty());
    let dead = node.read("/v1/queues/dead/messages").await;
    assert_eq!(dead["items"].as_array().map(Vec::len), Some(2));
    assert_eq!(dead["items"][0]["dead_letter"]["queue"], "work");
    let moved = node
        .invoke("/v1/queues/dead/redrive", &json!({"max": 1}))
        .await;
    assert_eq!(moved.json(), json!({"moved": 1}));
    assert_eq!(node.receive().await.len(), 1);
    let nowhere = node
        .post("/v1/queues/dead/redrive", &json!({"to": "nowhere"}))
        .await;
    nowhere.fails(404, "queue_not_found");
}

#[tokio::test]
async fn peek_pages_by_sequence_and_leases_nothing() {
    let node = Node::new().with_orders().await;
    sent(&node, 5).await;
    let first = node
        .read("/v1/queues/work/messages?limit=2&state=ready,leased")
        .await;
    assert_eq!(first["items"].as_array().map(Vec::len), Some(2));
    let next = first["next"].as_str().expect("more");
    let rest = node
        .read(&format!("/v1/queues/work/messages?after={next}"))
        .await;
    assert_eq!(rest["items"].as_array().map(Vec::len), Some(3));
    assert!(rest.get("next").is_none());
    let counters = node.read("/v1/queues/work").await;
    assert_eq!(counters["counters"]["ready"], 5);
}

#[tokio::test]
async fn purge_drops_everything() {
    let node = Node::new().with_orders().await;
    sent(&node, 4).await;
    let purged = node.submit("/v1/queues/work/purge", &[], "").await;
    assert_eq!(purged.json(), json!({"purged": 4}));
    assert!(node.receive().await.is_empty());
}
