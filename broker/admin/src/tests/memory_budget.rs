//! The memory that requests reserve beyond their bodies, and its release.

use futures::poll;
use millrace_service::Limits;
use serde_json::{Map, json};

use super::rig::Node;

const TOPIC: &str = "/v1/topics/orders/messages";
const SEND: &str = "/v1/queues/work/messages";
const TEXT: &[(&str, &str)] = &[("content-type", "text/plain")];

/// A node whose topic delivers to `queues` queues, with a memory budget of `bytes` for requests.
async fn fan_out(queues: usize, bytes: usize) -> Node {
    let node = Node::with(Limits {
        request_bytes: bytes,
        ..Limits::default()
    });
    node.create("/v1/topics/orders", &json!({})).await;
    let mut destinations = Map::new();
    for at in 0..queues {
        let (name, path) = (format!("q{at}"), format!("/v1/queues/q{at}"));
        node.create(&path, &json!({})).await;
        destinations.insert(name.clone(), json!({ "queue": name }));
    }
    let subscription = json!({"to": {"destinations": destinations}});
    node.create("/v1/topics/orders/subscriptions/all", &subscription)
        .await;
    node
}

#[tokio::test]
async fn a_small_event_for_many_queues_takes_the_memory_of_its_deliveries() {
    let node = fan_out(20, 3_072).await;
    node.submit(TOPIC, TEXT, "x").await;
    // Each request releases its memory, so reservations add up only while they are in flight.
    node.submit(TOPIC, TEXT, "x").await;
    let node = fan_out(20, 640).await;
    let refused = node.call("POST", TOPIC, TEXT, "x").await;
    let refused = refused.fails(429, "overloaded");
    assert_eq!(refused.header_text("retry-after"), "1");
    assert!(node.receive_of("q7").await.is_empty());
}

#[tokio::test(start_paused = true)]
async fn messages_return_to_their_queue_if_the_client_leaves_while_waiting_for_memory() {
    let limits = Limits {
        answer_bytes: 2 << 20,
        ..Limits::default()
    };
    let node = Node::with(limits).with_orders().await;
    let large = vec![b'x'; 1 << 19];
    node.submit(SEND, TEXT, large).await;
    let all = (2 << 20) - 1024;
    let taken = node
        .service()
        .context()
        .responses()
        .try_take(
            millrace_service::Holder::account(millrace_model::Account::DEFAULT),
            all,
        )
        .expect("room");
    let body = json!({});
    let mut receive = Box::pin(node.post("/v1/queues/work/receive", &body));
    assert!(poll!(&mut receive).is_pending(), "it waits for room");
    drop(receive);
    drop(taken);
    tokio::task::yield_now().await;
    let messages = node.receive().await;
    assert_eq!(messages.len(), 1);
    assert_eq!(messages[0]["receive_count"], 1, "nobody saw it");
}
