//! Events that a topic keeps.

use serde_json::{Value, json};

use super::rig::{BATCH, EVENT, Node};

fn event(id: &str) -> Value {
    json!({"specversion": "1.0", "id": id, "source": "/s", "type": "t"})
}

/// A node whose topic `orders` has the events a to e, each accepted a second after the other.
async fn five() -> Node {
    let node = Node::new().with_orders().await;
    for id in ["a", "b", "c", "d", "e"] {
        let path = "/v1/topics/orders/messages";
        let event = event(id).to_string();
        node.submit(path, EVENT, event).await;
        node.pass(1_000);
    }
    node
}

/// The ids of a page, and where the next one begins.
async fn page(node: &Node, query: &str) -> (String, Value) {
    let path = format!("/v1/topics/orders/events{query}");
    let page = node.read(&path).await;
    let items = page["items"].as_array().expect("items").iter();
    let ids = items.map(|item| item["event"]["id"].as_str().expect("an id"));
    (ids.collect(), page["next"].clone())
}

#[tokio::test]
async fn a_topic_shows_its_events_from_a_sequence_a_time_or_an_id_on() {
    let node = five().await;
    let page = async |query| page(&node, query).await;
    assert_eq!(page("").await, ("abcde".to_owned(), Value::Null));
    assert_eq!(page("?limit=2").await, ("ab".to_owned(), json!("2")));
    assert_eq!(
        page("?limit=2&after=2").await,
        ("cd".to_owned(), json!("4"))
    );
    assert_eq!(page("?from_sequence=4").await.0, "de");
    assert_eq!(page("?from_sequence=6").await.0, "");
    // The clock of the test began at 2025-11-13T02:13:20Z.
    assert_eq!(page("?from_time=2025-11-13T02:13:22Z").await.0, "cde");
    assert_eq!(
        page("?from_time=2025-11-13T03:13:22.001%2B01:00").await.0,
        "de"
    );
    let time = "?from_time=2025-11-13T02:13:22Z&limit=1";
    assert_eq!(page(time).await, ("c".to_owned(), json!("3")));
    let behind = format!("{time}&after=3");
    assert_eq!(page(&behind).await.0, "d");
    assert_eq!(page("?id=b").await, ("b".to_owned(), Value::Null));
    assert_eq!(page("?id=f").await, (String::new(), Value::Null));
    let one = node.get("/v1/topics/orders/events/2").await.with(200);
    let shown =
        json!({"sequence": 2, "accepted_at": "2025-11-13T02:13:21.000Z", "event": event("b")});
    assert_eq!(one.json(), shown);
}

#[tokio::test]
async fn of_events_with_the_same_id_the_newest_comes_first() {
    let node = five().await;
    let batch = json!([event("b"), event("f")]).to_string();
    let path = "/v1/topics/orders/messages";
    node.submit(path, BATCH, batch).await;
    let path = "/v1/topics/orders/events?id=b&limit=1";
    let newest = node.read(path).await;
    let sequence = newest["items"][0]["sequence"].as_u64();
    assert_eq!((sequence, &newest["next"]), (Some(6), &json!("6")));
    let older = node.get(&format!("{path}&after=6")).await.with(200);
    assert_eq!(older.json()["items"][0]["sequence"], 2);
}

#[tokio::test]
async fn a_topic_drops_events_by_its_retention_settings() {
    let node = five().await;
    let stored = event("a").to_string().len();
    let path = "/v1/topics/orders";
    let config = json!({"retention_bytes": 3 * stored, "retention_seconds": null});
    let changed = node.update(path, &config).await.json();
    assert_eq!(changed["retention_seconds"], Value::Null);
    assert_eq!(
        page(&node, "").await.0,
        "de",
        "a little more room than needed is made"
    );
    let gone = node.get("/v1/topics/orders/events/3").await;
    gone.fails(404, "event_not_kept");
    let none = json!({"retention_bytes": 0});
    node.update(path, &none).await;
    assert_eq!(page(&node, "").await.0, "");
    assert_eq!(node.receive().await.len(), 5, "queues have their own");
}
