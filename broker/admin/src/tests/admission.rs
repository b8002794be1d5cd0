//! Topics with a plugin that admits events.

use serde_json::{Value, json};

use super::rig::{EVENT, Node, TestResponse};

const WASM: &[(&str, &str)] = &[("content-type", "application/wasm")];
const GATE: &str = "/v1/plugins/gate/versions/1";
const TOPIC: &str = "/v1/topics/orders";

/// A node with a plugin that admits events, and one that routes them.
async fn with_gate() -> Node {
    let node = Node::new().with_orders().await;
    for (path, component) in [
        (GATE, b"\0asm\x0d admission".as_slice()),
        (
            "/v1/plugins/router/versions/1",
            b"\0asm\x0d router".as_slice(),
        ),
    ] {
        node.call("PUT", path, WASM, component).await.expect(201);
    }
    node
}

/// Gives the topic, which takes no event without a key, a plugin that does this.
async fn admits(node: &Node, plugin: &str, config: Value) -> TestResponse {
    let plugin = json!({"name": plugin, "version": "1", "config": config});
    let topic = json!({"key_required": true, "admission": {"plugin": plugin}});
    node.put(TOPIC, &topic).await
}

/// Publishes an event without a partition key, under an idempotency key.
async fn publish(node: &Node, key: &str) -> TestResponse {
    let event = json!({"specversion": "1.0", "id": key, "source": "/s", "type": "t", "data": {}});
    let path = format!("{TOPIC}/messages");
    let headers = [EVENT[0], ("idempotency-key", key)];
    node.call("POST", &path, &headers, event.to_string()).await
}

#[tokio::test]
async fn the_changed_event_is_judged_by_the_topic_and_stored() {
    let node = with_gate().await;
    node.update(TOPIC, &json!({"key_required": true})).await;
    let refused = publish(&node, "a").await;
    refused.fails(422, "missing_partition_key");
    admits(&node, "gate", json!({})).await.expect(200);
    publish(&node, "b").await.expect(200);
    let received = node.receive().await;
    assert_eq!(received.len(), 1);
    assert_eq!(received[0]["event"]["partitionkey"], "k");
    let kept = node.read(&format!("{TOPIC}/events")).await;
    assert_eq!(kept["items"][0]["event"], received[0]["event"]);
}

#[tokio::test]
async fn a_refusal_has_the_words_of_the_plugin_and_a_failure_admits_nothing() {
    let node = with_gate().await;
    admits(&node, "gate", json!({"do": "reject"}))
        .await
        .expect(200);
    let refused = publish(&node, "a").await;
    let refused = refused.fails(422, "refused_by_admission").json();
    let problem =
        json!({"pointer": "/data/total", "code": "no_total", "detail": "an order has a total"});
    assert_eq!(refused["errors"], json!([problem]));
    assert_eq!(refused["pointer"], "/data/total");

    admits(&node, "gate", json!({"do": "defer"}))
        .await
        .expect(200);
    let failed = publish(&node, "a").await.fails(503, "admission_failed");
    assert_eq!(failed.headers["retry-after"], "5");
    assert!(node.receive().await.is_empty());
}

#[tokio::test]
async fn an_idempotency_key_gets_its_first_response_after_the_admission_plugin_changes() {
    let node = with_gate().await;
    admits(&node, "gate", json!({})).await.expect(200);
    let first = publish(&node, "a").await.with(200).json();
    admits(&node, "gate", json!({"do": "reject"}))
        .await
        .expect(200);
    assert_eq!(publish(&node, "a").await.with(200).json(), first);
    publish(&node, "b").await.expect(422);
    assert_eq!(node.receive().await.len(), 1);
}

#[tokio::test]
async fn an_invalid_admission_plugin_is_refused_with_the_path_of_the_field() {
    let node = with_gate().await;
    for (plugin, config, status, code, place) in [
        ("router", json!({}), 422, "wrong_world", "/admission/plugin"),
        (
            "gate",
            json!({"do": "dance"}),
            422,
            "schema_violation",
            "/admission/plugin/config/do",
        ),
        (
            "gate",
            json!({"do": "refuse"}),
            422,
            "plugin_refused_config",
            "/admission/plugin/config/do",
        ),
    ] {
        let wrong = admits(&node, plugin, config).await.fails(status, code);
        assert_eq!(wrong.json()["pointer"], place);
    }
    let missing = admits(&node, "nobody", json!({})).await;
    missing.fails(404, "plugin_not_found");
    let plugin = json!({"name": "gate", "version": "1"});
    let subscription = json!({"plugin": plugin, "to": {"queue": "work"}});
    let path = format!("{TOPIC}/subscriptions/all");
    let wrong = node.put(&path, &subscription).await;
    wrong.fails(422, "wrong_world");
}

#[tokio::test]
async fn a_plugin_that_admits_events_is_in_use_and_compared_with_its_next_version() {
    let node = with_gate().await;
    admits(&node, "gate", json!({})).await.expect(200);
    node.delete(GATE).await.fails(409, "in_use");
    let next = "/v1/plugins/gate/versions/2";
    let next = node.call("PUT", next, WASM, b"\0asm\x0d next admission".as_slice());
    let stored = next.await.with(201).json();
    assert_eq!(
        stored["present"],
        json!({"topic": "orders", "version": "1"})
    );
    assert_eq!(stored["permissions"]["world"], "admission");
    let shown = node.read(TOPIC).await;
    let plugin = json!({"name": "gate", "version": "1", "config": {}});
    assert_eq!(shown["admission"], json!({ "plugin": plugin }));
    node.update(TOPIC, &json!({})).await;
    node.remove(GATE).await;
}
