//! Plugin versions, their bindings, and their effects on events.

use std::sync::Arc;

use millrace_gateway::GatewayConfig;
use millrace_trust::PluginKeys;
use serde_json::json;

use super::rig::{Node, TestResponse};
use super::users::{as_user, token};

const WASM: &[(&str, &str)] = &[("content-type", "application/wasm")];
const VERSION: &str = "/v1/plugins/router/versions/1.2.0";
const COMPONENT: &[u8] = b"\0asm\x0d and more";

/// A client without the right to upload must not learn which plugins the broker would accept.
#[tokio::test]
async fn rights_are_asked_for_before_signatures() {
    let key = "-----BEGIN PUBLIC KEY-----\n\
               MCowBQYDK2VwAyEAiYYgur95vsbDZD3+RvN09RqztkwP3S+U0Hsoc868Oo0=\n\
               -----END PUBLIC KEY-----\n";
    let keys = PluginKeys::read(key.as_bytes()).expect("a key");
    let node = Node::with(GatewayConfig {
        plugin_keys: Some(Arc::new(keys)),
        ..GatewayConfig::default()
    });
    node.create("/v1/users/ann", &json!({})).await;
    for (policy, code) in [("viewer", "forbidden"), ("developer", "untrusted_plugin")] {
        let token = token(&node, &[policy]).await;
        let text = std::str::from_utf8(COMPONENT).expect("text");
        let refused = as_user(&node, &token, "PUT", VERSION, text).await;
        assert_eq!(refused.with(403).code(), code, "{policy}");
    }
}

pub(super) async fn uploaded() -> Node {
    let node = Node::new().with_orders().await;
    node.call("PUT", VERSION, WASM, COMPONENT).await.expect(201);
    node
}

async fn bound(node: &Node, config: serde_json::Value) -> TestResponse {
    let plugin = json!({"name": "router", "version": "1.2.0", "config": config});
    let body = json!({"plugin": plugin, "to": {"queue": "work"}});
    node.put("/v1/topics/orders/subscriptions/all", &body).await
}

#[tokio::test]
async fn versions_are_immutable_and_can_be_read_back() {
    let node = uploaded().await;
    node.call("PUT", VERSION, WASM, COMPONENT).await.expect(200);
    let other = node
        .call("PUT", VERSION, WASM, b"\0asm\x0d other".as_slice())
        .await;
    other.fails(409, "already_exists");
    let shown = node.read(VERSION).await;
    assert_eq!(shown["world"], "router");
    assert_eq!(shown["bytes"], json!(COMPONENT.len()));
    let bytes = node.get(&format!("{VERSION}?format=wasm")).await.with(200);
    assert_eq!(bytes.body, COMPONENT);
    assert_eq!(bytes.header_text("content-type"), "application/wasm");
    let list = node.read("/v1/plugins").await;
    assert_eq!(
        list["items"],
        json!([{"name": "router", "versions": ["1.2.0"], "declared_versions": {"1.2.0": "9.9.9"}}])
    );
    let plugin = node.read("/v1/plugins/router").await;
    assert_eq!(plugin["versions"][0]["version"], "1.2.0");
    let check = node.submit("/v1/plugins/check", WASM, COMPONENT).await;
    assert_eq!(check.json()["name"], "own-name");
}

#[tokio::test]
async fn versions_in_use_cannot_be_deleted() {
    let node = uploaded().await;
    bound(&node, json!({})).await.expect(200);
    node.delete(VERSION).await.fails(409, "in_use");
    node.remove("/v1/topics/orders/subscriptions/all").await;
    node.remove(VERSION).await;
    node.get(VERSION).await.fails(404, "plugin_not_found");
    let refused = node.get("/v1/plugins/router").await;
    refused.fails(404, "plugin_not_found");
}

#[tokio::test]
async fn configurations_are_checked_by_schema_and_by_the_plugin() {
    let node = uploaded().await;
    let wrong = bound(&node, json!({"do": "dance"})).await;
    let wrong = wrong.fails(422, "schema_violation");
    assert_eq!(wrong.json()["errors"][0]["pointer"], "/plugin/config/do");
    let refused = bound(&node, json!({"do": "refuse"})).await;
    let refused = refused.fails(422, "plugin_refused_config");
    assert_eq!(refused.json()["errors"][0]["pointer"], "/plugin/config/do");
    let plugin = json!({"name": "router", "version": "7"});
    let body = json!({"plugin": plugin, "to": {"queue": "work"}});
    let missing = node.put("/v1/topics/orders/subscriptions/all", &body).await;
    missing.fails(404, "plugin_not_found");
}

#[tokio::test]
async fn a_new_plugin_version_lists_the_permissions_that_it_adds() {
    let node = Node::new().with_orders().await;
    let put = async |version: &str| {
        let path = format!("/v1/plugins/router/versions/{version}");
        let put = node.call("PUT", &path, WASM, COMPONENT).await;
        put.with(201).json()
    };
    let first = put("1.0.0").await;
    let may = &first["permissions"];
    assert_eq!(may["limits"]["memory_bytes"], json!(64 << 20));
    assert_eq!(may["added"], json!([]));
    let unknown = ["attributes", "data"].map(|name| may.get(name));
    assert_eq!((unknown, first.get("present")), ([None, None], None));

    let plugin = json!({"name": "router", "version": "1.0.0"});
    let body = json!({"plugin": plugin, "to": {"queue": "work"}});
    let path = "/v1/topics/orders/subscriptions/all";
    node.update(path, &body).await;
    let next = put("1.1.0").await;
    let may = &next["permissions"];
    assert_eq!(may["attributes"], json!(["type"]));
    assert_eq!(may["data"], true);
    assert_eq!(may["added"], json!(["data"]));
    let present = json!({"topic": "orders", "subscription": "all", "version": "1.0.0"});
    assert_eq!(next["present"], present);
}

#[tokio::test]
async fn a_plugin_that_remembers_is_refused_when_it_is_put_and_not_on_its_way_back() {
    let node = uploaded().await;
    let remembers = json!({"do": "remember"});
    // There is no event to try it on.
    bound(&node, remembers.clone()).await.expect(200);
    node.publish("x").await.expect(200);
    // It runs already.
    bound(&node, remembers.clone()).await.expect(200);
    bound(&node, json!({})).await.expect(200);
    bound(&node, remembers).await.fails(422, "impure_plugin");
    let path = "/v1/topics/orders/subscriptions/all/deployments/latest/rollback";
    let back = node.invoke(path, &json!({})).await.json();
    assert_eq!(back["to"]["config"], json!({"do": "remember"}));
}

#[tokio::test]
async fn a_rejected_event_is_refused_alone() {
    let node = uploaded().await;
    bound(&node, json!({"do": "reject"})).await.expect(200);
    let refused = node.publish("x").await;
    refused.fails(422, "rejected_by_plugin");
    assert!(node.receive().await.is_empty());
}

#[tokio::test]
async fn an_event_that_may_succeed_later_is_refused_with_when_to_come_back() {
    let node = uploaded().await;
    bound(&node, json!({"do": "defer"})).await.expect(200);
    let deferred = node.publish("x").await.fails(503, "deferred_by_plugin");
    assert_eq!(deferred.headers["retry-after"], "1");
    assert!(node.receive().await.is_empty());
}

#[tokio::test]
async fn parked_events_can_be_listed_and_redriven() {
    let node = uploaded().await;
    bound(&node, json!({"do": "park"})).await.expect(200);
    for at in 0..3 {
        let answer = node.publish(format!("{at}")).await;
        assert_eq!(answer.with(200).json()["messages"][0]["deliveries"], 0);
    }
    let path = "/v1/topics/orders/subscriptions/all/parked";
    let page = node.read(&format!("{path}?limit=2")).await;
    assert_eq!(page["items"].as_array().map(Vec::len), Some(2));
    let first = &page["items"][0];
    assert_eq!(first["code"], "plugin_trap");
    assert_eq!(first["plugin"], "router@1.2.0");
    let next = page["next"].as_str().expect("more");
    let rest = node.read(&format!("{path}?after={next}")).await;
    assert_eq!(rest["items"].as_array().map(Vec::len), Some(1));

    let again = node.invoke(&format!("{path}/redrive"), &json!({})).await;
    assert_eq!(
        again.json(),
        json!({"redriven": 0, "parked": 3}),
        "the plugin still fails"
    );
    bound(&node, json!({"do": "reject"})).await.expect(200);
    let refused = node.invoke(&format!("{path}/redrive"), &json!({})).await;
    assert_eq!(
        refused.json(),
        json!({"redriven": 0, "parked": 3}),
        "nobody is there to be told no"
    );
    bound(&node, json!({})).await.expect(200);
    let one = node
        .invoke(&format!("{path}/redrive"), &json!({"max": 1}))
        .await;
    assert_eq!(one.json(), json!({"redriven": 1, "parked": 0, "next": 1}));
    let all = node.submit(&format!("{path}/redrive"), &[], "").await;
    assert_eq!(all.json(), json!({"redriven": 2, "parked": 0}));
    assert_eq!(node.receive().await.len(), 3);
    let none = node.submit(&format!("{path}/redrive"), &[], "").await;
    assert_eq!(none.json(), json!({"redriven": 0, "parked": 0}));
}

#[tokio::test]
async fn parked_events_can_be_dropped_one_by_one_and_all_at_once() {
    let node = uploaded().await;
    bound(&node, json!({"do": "park"})).await.expect(200);
    for _ in 0..4 {
        let path = "/v1/topics/orders/messages";
        node.submit(path, &[], "x").await;
    }
    let path = "/v1/topics/orders/subscriptions/all/parked";
    let delete = async |sequence: &str| {
        let path = format!("{path}/{sequence}");
        node.call("DELETE", &path, &[], "").await
    };
    delete("2").await.expect(204);
    delete("2").await.fails(404, "parked_event_not_found");
    delete("two").await.fails(400, "invalid_sequence");
    let listed = node.read(path).await;
    let sequences: Vec<_> = (listed["items"].as_array().expect("items").iter())
        .map(|item| item["sequence"].as_u64())
        .collect();
    assert_eq!(sequences, [Some(1), Some(3), Some(4)]);

    bound(&node, json!({})).await.expect(200);
    let redrive = format!("{path}/redrive");
    let behind = node.invoke(&redrive, &json!({"after": 3})).await;
    assert_eq!(behind.json(), json!({"redriven": 1, "parked": 0}));
    let purge = format!("{path}/purge");
    let purged = node.submit(&purge, &[], "").await;
    assert_eq!(purged.json(), json!({"purged": 2}));
    assert_eq!(node.read(path).await["items"], json!([]));
    let again = node.invoke(&purge, &json!({})).await;
    assert_eq!(again.json(), json!({"purged": 0}));
    assert_eq!(node.receive().await.len(), 1);
    let metrics = node.get("/metrics").await.with(200);
    let text = String::from_utf8_lossy(&metrics.body).into_owned();
    assert!(text.contains("millrace_parked_discarded_total 3"), "{text}");
}

#[tokio::test]
async fn a_panic_costs_one_request() {
    let node = uploaded().await;
    bound(&node, json!({"do": "panic"})).await.expect(200);
    let broken = node.publish("x").await;
    broken.fails(500, "internal");
    bound(&node, json!({})).await.expect(200);
    node.submit("/v1/topics/orders/messages", &[], "x").await;
}
