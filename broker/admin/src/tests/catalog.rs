//! Topics, subscriptions and queues: put, read, list, delete, and guarded changes.

use serde_json::{Value, json};

use super::rig::{JSON, Node};

#[tokio::test]
async fn put_creates_confirms_and_updates() {
    let node = Node::new();
    for (path, change) in [
        ("/v1/queues/q", json!({"visibility_seconds": 5})),
        ("/v1/topics/t", json!({"max_message_bytes": 5})),
    ] {
        let created = node.call("PUT", path, &[], "").await.with(201);
        let confirmed = node.update(path, &json!({})).await;
        assert_eq!(created.header_text("etag"), confirmed.header_text("etag"));
        let updated = node.update(path, &change).await;
        assert_ne!(created.header_text("etag"), updated.header_text("etag"));
        let shown = node.get(path).await.with(200);
        assert_eq!(shown.header_text("etag"), updated.header_text("etag"));
        let (name, value) = change
            .as_object()
            .and_then(|map| map.iter().next())
            .expect("one field");
        assert_eq!(&shown.json()[name], value);
    }
}

#[tokio::test]
async fn the_response_of_a_get_is_a_valid_put() {
    let node = Node::new().with_orders().await;
    for path in [
        "/v1/queues/work",
        "/v1/topics/orders",
        "/v1/topics/orders/subscriptions/all",
    ] {
        let shown = node.get(path).await.with(200);
        let put = node.update(path, &shown.json()).await;
        assert_eq!(
            put.header_text("etag"),
            shown.header_text("etag"),
            "{path}: nothing changed"
        );
        let mut other = shown.json();
        other["name"] = json!("other");
        let refused = node.put(path, &other).await.with(400).json();
        assert_eq!(refused["code"], "invalid_value");
        assert_eq!(refused["pointer"], "/name");
        let mut unknown = shown.json();
        unknown["colour"] = json!("red");
        node.put(path, &unknown).await.fails(400, "unknown_field");
    }
    let twice = r#"{"name":"work","wait_seconds":1,"wait_seconds":2}"#;
    let refused = node.call("PUT", "/v1/queues/work", JSON, twice).await;
    refused.fails(400, "duplicate_field");
}

#[tokio::test]
async fn preconditions_guard_changes() {
    let node = Node::new().with_orders().await;
    for path in [
        "/v1/queues/work",
        "/v1/topics/orders",
        "/v1/topics/orders/subscriptions/all",
    ] {
        let shown = node.get(path).await.with(200);
        let etag = shown.header_text("etag").to_owned();
        let known = node
            .call("GET", path, &[("if-none-match", &etag)], "")
            .await
            .with(304);
        assert_eq!(known.header_text("etag"), etag);
        let body = json!({"to": {"queue": "work"}}).to_string();
        let body = if path.contains("subscriptions") {
            body
        } else {
            "{}".to_owned()
        };
        let put = async |header: &str, value: &str| {
            node.call("PUT", path, &[JSON[0], (header, value)], body.clone())
                .await
        };
        put("if-match", &etag).await.expect(200);
        let refused = put("if-match", "\"999\"").await;
        refused.fails(412, "precondition_failed");
        let refused = put("if-match", "\"other\"").await;
        refused.fails(412, "precondition_failed");
        let refused = put("if-none-match", "*").await;
        refused.fails(412, "precondition_failed");
        put("if-match", "oops").await.fails(400, "invalid_header");
        let gone = node
            .call("DELETE", path, &[("if-match", "\"999\"")], "")
            .await;
        gone.fails(412, "precondition_failed");
    }
    let absent = node
        .call("PUT", "/v1/queues/new", &[("if-match", "*")], "")
        .await;
    absent.fails(412, "precondition_failed");
    node.call("PUT", "/v1/queues/new", &[("if-none-match", "*")], "")
        .await
        .expect(201);
}

#[tokio::test]
async fn users_and_teams_are_not_sent_again_to_a_client_that_knows_their_version() {
    let node = Node::new();
    for path in ["/v1/users/ann", "/v1/teams/shop"] {
        let put = node.create(path, &json!({})).await;
        let known = [("if-none-match", put.header_text("etag"))];
        node.call("GET", path, &known, "").await.expect(304);
        let other = [("if-none-match", "\"999\"")];
        node.call("GET", path, &other, "").await.expect(200);
    }
}

#[tokio::test]
async fn things_in_use_stay() {
    let node = Node::new().with_orders().await;
    node.delete("/v1/topics/orders").await.fails(409, "in_use");
    node.delete("/v1/queues/work").await.fails(409, "in_use");
    node.remove("/v1/topics/orders?cascade=true").await;
    node.remove("/v1/queues/work").await;
    let refused = node.get("/v1/queues/work").await;
    refused.fails(404, "queue_not_found");
    let refused = node.delete("/v1/queues/work").await;
    refused.fails(404, "queue_not_found");
    let refused = node.delete("/v1/topics/orders").await;
    refused.fails(404, "topic_not_found");
}

#[tokio::test]
async fn a_queue_can_be_deleted_only_if_it_is_empty() {
    let node = Node::new().with_orders().await;
    let queue = "/v1/queues/other";
    node.create(queue, &json!({})).await;
    let path = format!("{queue}/messages");
    node.submit(&path, &[], "x").await;
    let only_empty = format!("{queue}?if_empty=true");
    node.delete(&only_empty).await.fails(409, "queue_not_empty");
    node.invoke(&format!("{queue}/purge"), &json!({})).await;
    node.remove(&only_empty).await;
}

#[tokio::test]
async fn lists_have_pages() {
    let node = Node::new();
    for name in ["a1", "a2", "a3", "b1", "b2"] {
        node.create(&format!("/v1/queues/{name}"), &json!({})).await;
    }
    let names = async |query: &str| -> (Vec<String>, Value) {
        let page = node.read(&format!("/v1/queues{query}")).await;
        let items = page["items"].as_array().expect("items");
        let names = items
            .iter()
            .map(|item| item["name"].as_str().expect("a name").to_owned());
        (names.collect(), page["next"].clone())
    };
    assert_eq!(
        names("").await,
        (
            ["a1", "a2", "a3", "b1", "b2"].map(str::to_owned).to_vec(),
            Value::Null
        )
    );
    assert_eq!(
        names("?prefix=a&limit=2").await,
        (vec!["a1".into(), "a2".into()], json!("a2"))
    );
    assert_eq!(
        names("?prefix=a&limit=2&after=a2").await,
        (vec!["a3".into()], Value::Null)
    );
    assert_eq!(names("?after=b1").await, (vec!["b2".into()], Value::Null));
    assert_eq!(
        names("?prefix=b&after=a2").await,
        (vec!["b1".into(), "b2".into()], Value::Null)
    );
    assert_eq!(names("?prefix=zz").await, (vec![], Value::Null));
}

#[tokio::test]
async fn topics_may_chain_but_not_in_a_circle() {
    let node = Node::new().with_orders().await;
    node.create("/v1/topics/audit", &json!({})).await;
    let to = |topic: &str| json!({"to": {"topic": topic}});
    node.create("/v1/topics/orders/subscriptions/on", &to("audit"))
        .await;
    let back = node
        .put("/v1/topics/audit/subscriptions/back", &to("orders"))
        .await;
    back.fails(422, "topic_cycle");
    let list = node.read("/v1/topics/orders/subscriptions?prefix=o").await;
    assert_eq!(list["items"][0]["to"], json!({"topic": "audit"}));
    node.remove("/v1/topics/orders/subscriptions/on").await;
    let gone = node.get("/v1/topics/orders/subscriptions/on").await;
    gone.fails(404, "subscription_not_found");
}
