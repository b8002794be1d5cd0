//! A node with several data groups behaves the same for its clients.

use millrace_gateway::GatewayConfig;
use millrace_model::{GroupId, ReplicatedLog as _};
use millrace_service::Supervisor;
use prometheus_client::registry::Registry;
use serde_json::{Value, json};

use super::rig::{EVENT, Node};

/// A topic whose subscription leads to a queue of its own group, and to one of the other.
async fn node() -> Node {
    let node = Node::on(GatewayConfig::default(), 2);
    node.create("/v1/topics/orders", &json!({})).await;
    for queue in ["orders-email", "work"] {
        node.create(&format!("/v1/queues/{queue}"), &json!({}))
            .await;
        let to = json!({"to": {"queue": queue}});
        node.create(&format!("/v1/topics/orders/subscriptions/{queue}"), &to)
            .await;
    }
    let catalog = node.ledger.catalog();
    assert_eq!(catalog.queues["orders-email"].group, GroupId(1));
    assert_eq!(catalog.queues["work"].group, GroupId(2));
    node
}

fn events(messages: &[Value]) -> Vec<&Value> {
    messages.iter().map(|message| &message["event"]).collect()
}

async fn publish(node: &Node, id: &str) -> Value {
    let event = json!({"specversion": "1.0", "id": id, "source": "/t", "type": "t"});
    let path = "/v1/topics/orders/messages";
    let answer = node.call("POST", path, EVENT, event.to_string()).await;
    answer.with(200).json()
}

#[tokio::test]
async fn an_event_reaches_queues_of_both_groups() {
    let node = node().await;
    let answer = publish(&node, "one").await;
    assert_eq!(answer["messages"][0]["deliveries"], 2);
    let near = node.receive_of("orders-email").await;
    let far = node.receive().await;
    assert_eq!(near.len(), 1);
    assert_eq!(events(&near), events(&far));
    let body = json!({"receipts": [far[0]["receipt"]]});
    let acked = node.invoke("/v1/queues/work/ack", &body).await;
    assert_eq!(acked.json()["acked"], 1);
}

#[tokio::test]
async fn parked_events_are_redriven_into_both_groups() {
    let node = node().await;
    let path = "/v1/topics/orders/subscriptions/work";
    let paused = json!({"to": {"queue": "work"}, "paused": true});
    node.update(path, &paused).await;
    publish(&node, "one").await;
    assert_eq!(node.receive().await, Vec::<Value>::new());
    let resumed = json!({"to": {"queue": "work"}});
    node.update(path, &resumed).await;
    let path = format!("{path}/parked/redrive");
    let redriven = node.invoke(&path, &json!({})).await.json();
    assert_eq!(redriven, json!({"redriven": 1, "parked": 0}));
    assert_eq!(node.receive().await.len(), 1);
}

#[tokio::test]
async fn messages_are_redriven_to_a_queue_of_another_group() {
    let node = node().await;
    node.submit("/v1/queues/work/messages", &[], "one").await;
    let to = json!({"to": "orders-email"});
    let moved = node.invoke("/v1/queues/work/redrive", &to).await;
    assert_eq!(moved.json(), json!({"moved": 1}));
    assert_eq!(node.receive_of("orders-email").await.len(), 1);
}

#[tokio::test]
async fn a_dead_letter_queue_and_its_source_stay_together() {
    let node = node().await;
    let rule = |queue: &str| json!({"dead_letter": {"queue": queue, "max_receives": 3}});
    let apart = node.put("/v1/queues/work", &rule("orders-email")).await;
    apart.fails(409, "already_exists");
    for queue in ["one", "two", "three"] {
        let path = format!("/v1/queues/{queue}");
        node.create(&path, &rule("work")).await;
    }
}

#[tokio::test]
async fn only_a_publish_that_reaches_a_fifo_queue_elsewhere_waits_for_its_group() {
    let node = node().await;
    let fifo = json!({"kind": "fifo"});
    node.create("/v1/queues/work-fifo", &fifo).await;
    let filter = json!({"match": {"type": ["ordered"]}});
    let to = json!({"to": {"queue": "work-fifo"}, "filter": filter});
    let path = "/v1/topics/orders/subscriptions/ordered";
    node.create(path, &to).await;
    *node.ledger.relays_late.lock().unwrap() = true;
    publish(&node, "to standard queues").await;

    let event = json!({"specversion": "1.0", "id": "1", "source": "/t", "type": "ordered"});
    let headers = [EVENT[0], ("idempotency-key", "once")];
    let path = "/v1/topics/orders/messages";
    let attempt = || node.call("POST", path, &headers, event.to_string());
    attempt().await.fails(504, "outcome_unknown");
    // The retry finds the stored result, and must not report success earlier than the first would.
    attempt().await.expect(504);
    *node.ledger.relays_late.lock().unwrap() = false;
    attempt().await.expect(200);
    assert_eq!(node.receive_of("work-fifo").await.len(), 1);
}

#[tokio::test(start_paused = true)]
async fn a_cursor_takes_no_step_while_its_earlier_fifo_deliveries_may_be_in_transit() {
    let node = node().await;
    node.create("/v1/queues/work-fifo", &json!({"kind": "fifo"}))
        .await;
    let to = json!({"to": {"queue": "work-fifo"}, "run": "from_events"});
    node.create("/v1/topics/orders/subscriptions/ordered", &to)
        .await;
    let start = || {
        let service = node.service();
        let supervisor = Supervisor::new(service.context(), &mut Registry::default());
        service.jobs().run_cursors(&supervisor);
        supervisor
    };
    let publish_and_count = async || {
        publish(&node, "event").await;
        tokio::time::sleep(std::time::Duration::from_secs(10)).await;
        node.get("/v1/queues/work-fifo").await.json()["counters"]["ready"].clone()
    };
    let supervisor = start();
    assert_eq!(publish_and_count().await, 1);
    *node.ledger.relays_late.lock().unwrap() = true;
    assert_eq!(publish_and_count().await, 2);
    assert_eq!(publish_and_count().await, 2, "after an unknown outcome");
    supervisor.stop().await;
    let _supervisor = start();
    assert_eq!(publish_and_count().await, 2, "after a change of leader");
    *node.ledger.relays_late.lock().unwrap() = false;
    assert_eq!(publish_and_count().await, 5);
}
