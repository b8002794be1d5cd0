//! A node with a stale catalog must reflect at once the changes that another node has acknowledged.

use millrace_gateway::GatewayConfig;
use millrace_model::log::command::{CatalogCommand, Expect};
use millrace_model::rollout::deployment::DeploymentDetails;
use millrace_model::{GroupId, Name, QueueConfig, TopicConfig};
use serde::Deserialize as _;
use serde_json::{Value, json};

use super::rig::{BATCH, JSON, Node};

fn name(text: &str) -> Name {
    Name::new(text).expect("a name")
}

fn delete(queue: &str) -> CatalogCommand {
    CatalogCommand::DeleteQueue {
        name: name(queue),
        expect: Expect::Any,
    }
}

fn put(queue: &str, config: QueueConfig) -> CatalogCommand {
    CatalogCommand::PutQueue {
        name: name(queue),
        config,
        group: GroupId::DATA,
        among: Vec::new(),
        expect: Expect::Any,
    }
}

fn put_topic(topic: &str, config: &Value) -> CatalogCommand {
    let config = TopicConfig::deserialize(config).expect("a configuration");
    CatalogCommand::PutTopic {
        cause: DeploymentDetails::default(),
        name: name(topic),
        config,
        among: Vec::new(),
        expect: Expect::Any,
    }
}

/// Calls that need the queue `work`.
fn calls() -> Vec<(&'static str, &'static str, Value)> {
    let receipts = json!({"receipts": ["A".repeat(32)]});
    let extend = json!({"receipts": receipts["receipts"], "visibility_seconds": 1});
    vec![
        ("POST", "/v1/queues/work/messages", json!({"a": 1})),
        ("POST", "/v1/queues/work/receive", json!({})),
        ("POST", "/v1/queues/work/ack", receipts.clone()),
        ("POST", "/v1/queues/work/nack", receipts),
        ("POST", "/v1/queues/work/extend", extend),
        ("GET", "/v1/queues/work/messages", Value::Null),
        ("POST", "/v1/queues/work/purge", json!({})),
        ("POST", "/v1/queues/work/redrive", json!({})),
        ("GET", "/v1/queues/work", Value::Null),
    ]
}

#[tokio::test]
async fn a_queue_that_was_made_again_elsewhere_is_there() {
    for groups in [1, 2] {
        for (method, path, body) in calls() {
            let node = Node::on(GatewayConfig::default(), groups)
                .with_orders()
                .await;
            let again = vec![
                delete("other"),
                delete("work"),
                put("work", QueueConfig::default()),
            ];
            node.create("/v1/queues/other", &json!({})).await;
            node.remove("/v1/topics/orders?cascade=true").await;
            node.ledger.change_elsewhere(again);
            node.call(method, path, JSON, body.to_string())
                .await
                .expect(200);
        }
    }
}

#[tokio::test]
async fn a_queue_that_was_deleted_elsewhere_is_missed_by_its_name() {
    for (method, path, body) in calls() {
        let node = Node::new().with_orders().await;
        node.remove("/v1/topics/orders?cascade=true").await;
        node.ledger.change_elsewhere(vec![delete("work")]);
        let answer = node.call(method, path, JSON, body.to_string()).await;
        let problem = answer.with(404).json();
        assert_eq!(problem["code"], "queue_not_found", "{method} {path}");
        let detail = problem["detail"].as_str().expect("a sentence");
        assert!(detail.contains("work"), "{method} {path}: {detail}");
    }
}

const BATCH_OF_TWO: &str = r#"[{"specversion":"1.0","id":"1","source":"s","type":"t","data":{"n":"x"}},
    {"specversion":"1.0","id":"2","source":"s","type":"t","data":{"n":1}}]"#;

#[tokio::test]
async fn a_schema_that_was_set_elsewhere_is_kept_at_once() {
    let node = Node::new().with_orders().await;
    let schema = json!({"properties": {"n": {"type": "integer"}}});
    let strict = json!({ "schema": schema });
    let path = "/v1/topics/orders/messages";
    node.ledger
        .change_elsewhere(vec![put_topic("orders", &strict)]);
    let refused = node.call("POST", path, JSON, r#"{"n":"x"}"#).await;
    refused.fails(422, "schema_violation");
    node.update("/v1/topics/orders", &json!({})).await;
    node.ledger
        .change_elsewhere(vec![put_topic("orders", &strict)]);
    let answer = node.submit(path, BATCH, BATCH_OF_TWO).await.json();
    assert_eq!(
        answer["messages"][0]["error"]["code"], "schema_violation",
        "{answer}"
    );
    assert_eq!(answer["messages"][1]["id"], "2", "{answer}");
    assert_eq!(
        node.receive().await.len(),
        1,
        "the good one alone was accepted"
    );
}

#[tokio::test]
async fn a_size_that_was_lowered_elsewhere_is_kept_at_once() {
    let node = Node::new().with_orders().await;
    let small = json!({"max_message_bytes": 100});
    node.ledger
        .change_elsewhere(vec![put_topic("orders", &small)]);
    let path = "/v1/topics/orders/messages";
    let large = "x".repeat(200);
    let refused = node.call("POST", path, &[], large).await;
    refused.fails(413, "message_too_large");
    assert!(node.receive().await.is_empty());
}

#[tokio::test]
async fn a_topic_that_was_made_again_elsewhere_is_there() {
    let node = Node::new().with_orders().await;
    let delete = CatalogCommand::DeleteTopic {
        name: name("orders"),
        cascade: true,
        expect: Expect::Any,
    };
    let again = vec![delete, put_topic("orders", &json!({}))];
    node.ledger.change_elsewhere(again);
    let path = "/v1/topics/orders/messages";
    let answer = node.submit(path, &[], "x").await.json();
    assert_eq!(answer["messages"][0]["deliveries"], 0, "{answer}");
}
