//! A node before queues that move to another group.

use std::sync::Arc;
use std::time::Duration;

use millrace_gateway::GatewayConfig;
use millrace_model::{GroupId, ReplicatedLog as _};
use serde_json::{Value, json};

use super::rig::{EVENT, Node};

/// A node before two groups; the queue `work` is in the first.
pub(super) async fn with_groups() -> Node {
    let node = Node::on(GatewayConfig::default(), 2);
    node.create("/v1/queues/work", &json!({})).await;
    assert_eq!(node.ledger.catalog().queues["work"].group, GroupId(1));
    node
}

pub(super) async fn move_to(node: &Node, queue: &str, group: u32) -> super::rig::TestResponse {
    let body = json!({"queue": queue, "group": group});
    node.post("/v1/cluster/move", &body).await
}

async fn send(node: &Node, text: &str, headers: &[(&str, &str)]) -> Value {
    let path = "/v1/queues/work/messages";
    let sent = node.call("POST", path, headers, text.to_owned()).await;
    sent.with(200).json()["messages"][0]["sequence"].clone()
}

#[tokio::test]
async fn a_queue_moves_with_what_is_in_it() {
    let node = with_groups().await;
    for text in ["one", "two", "three"] {
        send(&node, text, &[]).await;
    }
    let leased = &node
        .invoke("/v1/queues/work/receive", &json!({}))
        .await
        .json()["messages"][0];
    let answer = move_to(&node, "work", 2).await.with(200).json();
    let there = json!({"queue": "work", "group": 2, "is_moving": false, "entries_left": 0});
    assert_eq!(answer, there);
    let shown = node.read("/v1/queues/work").await;
    assert_eq!(shown["group"], 2);
    assert_eq!(shown["moving"], Value::Null);
    assert_eq!(shown["counters"]["leased"], 1);
    assert_eq!(shown["counters"]["ready"], 2);
    assert_eq!(send(&node, "four", &[]).await, 4, "sequences go on");
    let receipts = json!({"receipts": [leased["receipt"]]});
    let acked = node.post("/v1/queues/work/ack", &receipts).await;
    assert_eq!(acked.with(200).json()["acked"], 1, "receipts stay valid");
    let sequences: Vec<_> = node
        .receive()
        .await
        .iter()
        .map(|it| it["sequence"].clone())
        .collect();
    assert_eq!(sequences, [2, 3, 4], "and so does the order");
    // Asked again it is there.
    assert_eq!(move_to(&node, "work", 2).await.with(200).json(), there);
}

#[tokio::test]
async fn a_queue_move_reports_its_progress_and_excludes_another() {
    let node = with_groups().await;
    let rule = json!({"dead_letter": {"queue": "work", "max_receives": 3}});
    node.create("/v1/queues/source", &rule).await;
    for text in ["one", "two"] {
        send(&node, text, &[]).await;
    }
    node.ledger.hold_moves(true);
    let expected = json!({
        "queue": "work", "group": 2, "is_moving": true, "from": 1, "queues": ["source", "work"], "entries_left": 2
    });
    for _ in 0..2 {
        let answer = move_to(&node, "work", 2).await.with(202).json();
        assert_eq!(answer, expected, "asked again it is the same move");
    }
    node.ledger.leave_moves();
    let back = move_to(&node, "work", 1).await;
    back.fails(409, "move_in_progress");
    let untied = node.put("/v1/queues/source", &json!({})).await;
    untied.fails(409, "move_in_progress");
    let rule =
        json!({"visibility_seconds": 7, "dead_letter": {"queue": "work", "max_receives": 3}});
    let shown = node.update("/v1/queues/source", &rule).await.json();
    assert_eq!(shown["moving"], json!({"from": 1, "to": 2}));
    node.ledger.begin_moves();
    let shown = node.read("/v1/queues/work").await;
    assert_eq!(
        shown["moving"],
        json!({"from": 1, "to": 2, "entries_left": 2})
    );
    assert_eq!(shown["counters"]["ready"], 2, "those that come count");
    node.ledger.hold_moves(false);
    assert_eq!(
        move_to(&node, "work", 2).await.with(200).json()["entries_left"],
        0
    );
    let shown = node.read("/v1/queues/source").await;
    assert_eq!(shown["group"], 2);
    assert_eq!(shown["visibility_seconds"], 7);
}

#[tokio::test(start_paused = true)]
async fn requests_wait_for_a_queue_that_moves_and_give_up_after_a_while() {
    let node = Arc::new(with_groups().await);
    send(&node, "one", &[]).await;
    let leased = node.receive().await;
    node.ledger.hold_moves(true);
    move_to(&node, "work", 2).await.expect(202);
    node.ledger.leave_moves();
    let paths = ["send", "receive", "ack", "purge", "peek"];
    let receipts = json!({"receipts": [leased[0]["receipt"]]});
    for path in paths {
        let refused = match path {
            "send" => node.enqueue("two").await,
            "peek" => node.get("/v1/queues/work/messages").await,
            "ack" => node.post("/v1/queues/work/ack", &receipts).await,
            path => {
                node.post(&format!("/v1/queues/work/{path}"), &json!({}))
                    .await
            }
        };
        let refused = refused.with(503);
        assert_eq!(refused.code(), "queue_moving", "{path}");
        let detail = refused.json()["detail"].to_string();
        assert!(detail.contains("work"), "{path}: {detail}");
    }
    // Once the move has begun, the queue serves everything except entries that have not arrived.
    node.ledger.begin_moves();
    assert_eq!(send(&node, "two", &[]).await, 2);
    assert_eq!(node.receive().await, Vec::<Value>::new(), "the order stays");
    let late = node.invoke("/v1/queues/work/ack", &receipts).await.json();
    assert_eq!(late["failed"][0]["code"], "queue_moving");
    let waits = Arc::clone(&node);
    let waits = tokio::spawn(async move { waits.post("/v1/queues/work/ack", &receipts).await });
    let polls = Arc::clone(&node);
    let polls = tokio::spawn(async move {
        let body = json!({"wait_seconds": 20});
        polls.post("/v1/queues/work/receive", &body).await
    });
    tokio::time::sleep(Duration::from_secs(1)).await;
    node.ledger.hold_moves(false);
    assert_eq!(waits.await.unwrap().with(200).json()["acked"], 1);
    let got = polls.await.unwrap().with(200).json();
    assert_eq!(got["messages"][0]["sequence"], 2);
}

#[tokio::test(start_paused = true)]
async fn a_queue_is_not_reported_as_missing_while_a_partition_moves() {
    let node = Node::on(GatewayConfig::default(), 3);
    node.create("/v1/queues/work", &json!({"partitions": 2}))
        .await;
    let catalog = node.ledger.catalog();
    let mut partitions = catalog.queues["work"].partitions();
    let elsewhere = partitions.nth(1).unwrap().group.0 % 3 + 1;

    node.ledger.hold_moves(true);
    let body = json!({"queue": "work", "partition": 1, "group": elsewhere});
    node.post("/v1/cluster/move", &body).await.expect(202);
    node.ledger.leave_moves();

    let body = json!({"wait_seconds": 1});
    let received = node.post("/v1/queues/work/receive", &body).await;
    received.fails(503, "queue_moving");
    let peeked = node.get("/v1/queues/work/messages").await;
    peeked.fails(503, "queue_moving");
}

#[tokio::test(start_paused = true)]
async fn a_key_is_accepted_once_before_during_and_after_a_move() {
    let node = with_groups().await;
    let key = |key| [("idempotency-key", key)];
    assert_eq!(send(&node, "one", &key("one")).await, 1);
    node.ledger.hold_moves(true);
    move_to(&node, "work", 2).await.expect(202);
    node.ledger.begin_moves();
    assert_eq!(send(&node, "one", &key("one")).await, 1);
    assert_eq!(send(&node, "two", &key("two")).await, 2);
    assert_eq!(send(&node, "two", &key("two")).await, 2);
    let path = "/v1/queues/work/messages";
    let reused = node.call("POST", path, &key("one"), "other").await;
    reused.fails(422, "idempotency_key_reused");
    node.ledger.hold_moves(false);
    assert_eq!(send(&node, "one", &key("one")).await, 1);
    assert_eq!(send(&node, "two", &key("two")).await, 2);
    assert_eq!(node.receive().await.len(), 2);
}

#[tokio::test]
async fn topics_of_both_groups_reach_a_queue_that_moves() {
    let node = with_groups().await;
    for topic in ["work-orders", "bills"] {
        let path = format!("/v1/topics/{topic}");
        node.create(&path, &json!({})).await;
        let to = json!({"to": {"queue": "work"}});
        node.create(&format!("{path}/subscriptions/work"), &to)
            .await;
    }
    let catalog = node.ledger.catalog();
    assert_eq!(catalog.topics["work-orders"].topic.group, GroupId(1));
    assert_eq!(catalog.topics["bills"].topic.group, GroupId(2));
    let mut number = 0;
    let mut publish_all = async || {
        for topic in ["work-orders", "bills"] {
            number += 1;
            let event = json!({"specversion": "1.0", "id": number.to_string(), "source": "/t", "type": "t"});
            let path = format!("/v1/topics/{topic}/messages");
            let answer = node.call("POST", &path, EVENT, event.to_string()).await;
            assert_eq!(answer.with(200).json()["messages"][0]["deliveries"], 1);
        }
    };
    publish_all().await;
    for group in [2, 1, 2] {
        node.ledger.hold_moves(true);
        move_to(&node, "work", group).await.expect(202);
        publish_all().await;
        node.ledger.leave_moves();
        publish_all().await;
        node.ledger.begin_moves();
        publish_all().await;
        node.ledger.hold_moves(false);
        move_to(&node, "work", group).await.expect(200);
        publish_all().await;
    }
    let ids = node.receive().await;
    let mut ids: Vec<u64> = ids
        .iter()
        .map(|message| message["event"]["id"].as_str().unwrap().parse().unwrap())
        .collect();
    ids.sort_unstable();
    assert_eq!(ids, (1..=26).collect::<Vec<_>>(), "each of them once");
}

#[tokio::test]
async fn redriven_messages_find_a_queue_that_moves() {
    let node = with_groups().await;
    node.create("/v1/queues/other", &json!({})).await;
    assert_eq!(node.ledger.catalog().queues["other"].group, GroupId(2));
    for text in ["one", "two", "three"] {
        let path = "/v1/queues/other/messages";
        node.submit(path, &[], text).await;
    }
    let one = json!({"to": "work", "max": 1});
    let redrive = async || {
        let moved = node.invoke("/v1/queues/other/redrive", &one).await;
        assert_eq!(moved.json(), json!({"moved": 1}));
    };
    node.ledger.hold_moves(true);
    move_to(&node, "work", 2).await.expect(202);
    node.ledger.begin_moves();
    redrive().await;
    node.ledger.hold_moves(false);
    redrive().await;
    node.ledger.hold_moves(true);
    move_to(&node, "work", 1).await.expect(202);
    node.ledger.begin_moves();
    redrive().await;
    node.ledger.hold_moves(false);
    assert_eq!(node.receive().await.len(), 3);
}

#[tokio::test]
async fn a_queue_is_served_where_it_is_until_it_leaves_and_may_stay() {
    let node = with_groups().await;
    node.ledger.hold_moves(true);
    move_to(&node, "work", 2).await.expect(202);
    send(&node, "one", &[]).await;
    let shown = node.read("/v1/queues/work").await;
    assert_eq!(shown["group"], 1);
    assert_eq!(
        shown["moving"],
        json!({"from": 1, "to": 2, "entries_left": 1})
    );
    let listed = node.read("/v1/queues").await;
    assert_eq!(listed["items"][0]["moving"], json!({"from": 1, "to": 2}));
    let stays = move_to(&node, "work", 1).await.with(200).json();
    assert_eq!(stays["group"], 1);
    assert_eq!(stays["is_moving"], false);
    node.ledger.hold_moves(false);
    assert_eq!(node.receive().await.len(), 1);
    let shown = node.read("/v1/queues/work").await;
    assert_eq!(shown["group"], 1);
    assert_eq!(shown["moving"], Value::Null);
}

#[tokio::test]
async fn a_queue_that_moves_can_be_deleted() {
    let node = with_groups().await;
    send(&node, "one", &[]).await;
    node.ledger.hold_moves(true);
    move_to(&node, "work", 2).await.expect(202);
    node.ledger.begin_moves();
    node.remove("/v1/queues/work").await;
    node.ledger.hold_moves(false);
    let gone = node.post("/v1/queues/work/receive", &json!({})).await;
    gone.fails(404, "queue_not_found");
    let refused = move_to(&node, "work", 2).await;
    refused.fails(404, "queue_not_found");
    node.create("/v1/queues/work", &json!({})).await;
    assert_eq!(node.receive().await, Vec::<Value>::new());
}

#[tokio::test]
async fn an_impossible_move_is_refused_with_the_reason() {
    let node = Node::on(GatewayConfig::default(), 2);
    node.create("/v1/queues/work", &json!({})).await;
    for group in [0, 3, u32::MAX] {
        let unknown = move_to(&node, "work", group).await;
        let unknown = unknown.fails(422, "unknown_group");
        assert_eq!(unknown.json()["pointer"], "/group");
    }
    let body = json!({"queue": "work", "group": 2, "now": true});
    let unknown = node.post("/v1/cluster/move", &body).await;
    unknown.fails(400, "unknown_field");
    let none = move_to(&node, "none", 2).await;
    none.fails(404, "queue_not_found");
    let alone = Node::new();
    alone.create("/v1/queues/work", &json!({})).await;
    move_to(&alone, "work", 2).await.fails(409, "single_group");
    move_to(&alone, "work", 1).await.expect(200);
}
