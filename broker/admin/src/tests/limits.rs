//! The limits of topics and queues, and late or repeated requests.

use std::time::Duration;

use millrace_service::Supervisor;
use prometheus_client::registry::Registry;
use serde_json::{Value, json};

use super::messages::receipts;
use super::moving::{move_to, with_groups};
use super::rig::{JSON, Node};

async fn sent(node: &Node, count: usize) {
    for _ in 0..count {
        let sent = node.call("POST", "/v1/queues/work/messages", JSON, "{}");
        sent.await.expect(200);
    }
}

/// Runs the deletion of idle queues until the supervisor is dropped.
fn delete_idle_queues(node: &Node) -> Supervisor {
    let service = node.gateway.state.service();
    let supervisor = Supervisor::new(service.context(), &mut Registry::default());
    service.jobs().run_idle_deletion(&supervisor);
    supervisor
}

async fn received(node: &Node, body: Value) -> Vec<Value> {
    let answer = node.post("/v1/queues/work/receive", &body).await.with(200);
    let answer = answer.json();
    answer["messages"].as_array().expect("messages").clone()
}

#[tokio::test]
async fn an_ack_with_the_late_flag_counts_after_the_lease() {
    let node = Node::new().with_orders().await;
    sent(&node, 1).await;
    let receipts = [received(&node, json!({})).await[0]["receipt"].clone()];
    node.pass(31_000);
    let again = received(&node, json!({})).await;
    assert_eq!(again[0]["receive_count"], 2);
    let (path, mut body) = ("/v1/queues/work/ack", json!({"receipts": receipts}));
    let answer = node.post(path, &body).await.with(200).json();
    assert_eq!(answer["failed"][0]["code"], "receipt_expired");
    body["late"] = json!(true);
    for _ in 0..2 {
        let answer = node.post(path, &body).await.with(200).json();
        assert_eq!(answer, json!({"acked": 1, "failed": []}));
    }
    node.pass(31_000);
    assert_eq!(received(&node, json!({})).await, [json!(null); 0]);
}

#[tokio::test]
async fn a_receive_whose_response_was_lost_can_be_retried() {
    let node = Node::new().with_orders().await;
    sent(&node, 3).await;
    let ask = || received(&node, json!({"max": 2, "attempt": "7c9e"}));
    let first = ask().await;
    node.pass(20_000);
    let second = ask().await;
    assert_eq!(receipts(&first), receipts(&second));
    assert_eq!(second[0]["event"], first[0]["event"]);
    // The leases begin anew.
    node.pass(20_000);
    assert_eq!(received(&node, json!({"max": 9})).await.len(), 1);
    node.pass(11_000);
    assert_eq!(
        ask().await.len(),
        2,
        "their leases have ended: a new receive"
    );
    let body = json!({"attempt": "x".repeat(129)});
    let refused = node.post("/v1/queues/work/receive", &body).await.with(422);
    assert_eq!(refused.json()["pointer"], "/attempt");
}

#[tokio::test]
async fn an_attempt_that_is_made_twice_at_once_gets_the_same() {
    let node = Node::new().with_orders().await;
    let wait = json!({"max": 1, "wait_seconds": 5, "attempt": "both"});
    node.invoke("/v1/queues/work/purge", &json!({})).await;
    let (one, other, ()) = tokio::join!(
        received(&node, wait.clone()),
        received(&node, wait.clone()),
        async {
            tokio::task::yield_now().await;
            sent(&node, 2).await;
        },
    );
    assert_eq!((one.len(), receipts(&one)), (1, receipts(&other)));
}

#[tokio::test(start_paused = true)]
async fn no_more_events_pass_in_a_second_than_allowed() {
    let node = Node::new().with_orders().await;
    let queue = json!({"max_sent_per_second": 10, "max_received_per_second": 5});
    node.update("/v1/queues/work", &queue).await;
    let topic = json!({"max_published_per_second": 10});
    node.update("/v1/topics/orders", &topic).await;
    for path in ["/v1/queues/work/messages", "/v1/topics/orders/messages"] {
        let send = || node.call("POST", path, JSON, "{}");
        for _ in 0..10 {
            send().await.expect(200);
        }
        let refused = send().await.fails(429, "rate_limited");
        assert_eq!(refused.header_text("retry-after"), "1");
        tokio::time::advance(Duration::from_secs(1)).await;
        send().await.expect(200);
    }
    let began = tokio::time::Instant::now();
    let mut count = 0;
    while count < 9 {
        count += received(&node, json!({"max": 1, "wait_seconds": 5}))
            .await
            .len();
    }
    let took = began.elapsed().as_millis();
    assert!((700..=1_300).contains(&took), "{took} ms for 9 messages");
}

#[tokio::test]
async fn a_topic_can_ask_for_a_key() {
    let node = Node::new().with_orders().await;
    let topic = json!({"key_required": true});
    node.update("/v1/topics/orders", &topic).await;
    let path = "/v1/topics/orders/messages";
    let refused = node.call("POST", path, JSON, "{}").await.with(422);
    assert_eq!(refused.code(), "missing_partition_key");
    let headers = [JSON[0], ("ce-partitionkey", "k"), ("ce-type", "t")];
    let headers = [
        &headers[..],
        &[
            ("ce-id", "1"),
            ("ce-source", "s"),
            ("ce-specversion", "1.0"),
        ],
    ];
    node.call("POST", path, &headers.concat(), "{}")
        .await
        .expect(200);
}

#[tokio::test(start_paused = true)]
async fn an_idle_queue_is_deleted_with_its_subscription() {
    let node = Node::new().with_orders().await;
    let queue = json!({"idle_seconds": 60});
    node.update("/v1/queues/work", &queue).await;
    let _supervisor = delete_idle_queues(&node);
    pass(&node, 50).await;
    // A receive counts as use of the queue, even if the queue is empty.
    received(&node, json!({})).await;
    pass(&node, 50).await;
    node.get("/v1/queues/work").await.expect(200);
    pass(&node, 20).await;
    node.get("/v1/queues/work").await.expect(404);
    let left = node.get("/v1/topics/orders/subscriptions").await.with(200);
    assert_eq!(left.json()["items"], json!([]));
}

#[tokio::test(start_paused = true)]
async fn an_idle_queue_that_takes_dead_letters_keeps_its_subscription() {
    let node = Node::new().with_orders().await;
    let queue = json!({"idle_seconds": 60});
    node.update("/v1/queues/work", &queue).await;
    let other = json!({"dead_letter": {"queue": "work", "max_receives": 3}});
    node.create("/v1/queues/other", &other).await;
    let _supervisor = delete_idle_queues(&node);
    pass(&node, 70).await;
    node.get("/v1/queues/work").await.expect(200);
    let path = "/v1/topics/orders/subscriptions";
    let kept = node.get(path).await.with(200).json();
    assert_eq!(kept["items"].as_array().map(Vec::len), Some(1), "{kept}");
}

#[tokio::test(start_paused = true)]
async fn an_idle_queue_that_a_notifier_names_keeps_its_subscription() {
    let node = Node::new().with_orders().await;
    let queue = json!({"idle_seconds": 60});
    node.update("/v1/queues/work", &queue).await;
    let notifier = json!({"queue": "work"});
    node.create("/v1/notifiers/log", &notifier).await;
    let _supervisor = delete_idle_queues(&node);
    pass(&node, 70).await;
    node.get("/v1/queues/work").await.expect(200);
    let path = "/v1/topics/orders/subscriptions/all";
    node.get(path).await.expect(200);
}

#[tokio::test(start_paused = true)]
async fn a_queue_that_was_used_before_its_move_is_not_idle() {
    let node = with_groups().await;
    let queue = json!({"idle_seconds": 60});
    node.update("/v1/queues/work", &queue).await;
    let _supervisor = delete_idle_queues(&node);
    pass(&node, 50).await;
    received(&node, json!({})).await;
    move_to(&node, "work", 2).await.expect(200);
    pass(&node, 50).await;
    node.get("/v1/queues/work").await.expect(200);
    pass(&node, 20).await;
    node.get("/v1/queues/work").await.expect(404);
}

#[tokio::test(start_paused = true)]
async fn a_queue_with_an_endpoint_is_never_idle() {
    for paused in [false, true] {
        let node = Node::new().with_orders().await;
        // No pusher runs here, so nothing is received, as with an endpoint that asks for a pause.
        let push = json!({"url": "https://example.com/hook", "paused": paused});
        let queue = json!({"idle_seconds": 60, "push": push});
        node.update("/v1/queues/work", &queue).await;
        let _supervisor = delete_idle_queues(&node);
        pass(&node, 70).await;
        node.get("/v1/queues/work").await.expect(200);
    }
}

#[tokio::test(start_paused = true)]
async fn a_queue_is_not_idle_while_it_is_paused_or_a_consumer_is_busy() {
    let node = Node::new().with_orders().await;
    let mut queue = json!({"idle_seconds": 60, "paused": true});
    node.update("/v1/queues/work", &queue).await;
    let _supervisor = delete_idle_queues(&node);
    sent(&node, 1).await;
    pass(&node, 70).await;
    queue["paused"] = json!(false);
    node.update("/v1/queues/work", &queue).await;
    pass(&node, 30).await;
    let held = received(&node, json!({"visibility_seconds": 600})).await;
    pass(&node, 130).await;
    let ack = json!({"receipts": receipts(&held)});
    node.invoke("/v1/queues/work/ack", &ack).await;
    pass(&node, 70).await;
    node.get("/v1/queues/work").await.expect(404);
}

/// Lets so many seconds pass, for the broker's clock and for its timers.
async fn pass(node: &Node, seconds: u64) {
    for _ in 0..seconds {
        node.pass(1_000);
        tokio::time::sleep(Duration::from_secs(1)).await;
    }
}
