//! A node whose clock no majority confirms.

use std::time::Duration;

use millrace_model::ReplicatedLog as _;
use millrace_model::admin::scrub::Scrubs;
use millrace_service::Supervisor;
use prometheus_client::registry::Registry;
use serde_json::json;
use tokio::time::sleep;

use super::rig::Node;

const DAY_MS: u64 = 86_400_000;

#[tokio::test(start_paused = true)]
async fn a_schedule_waits_as_soon_as_the_clock_is_in_doubt() {
    let node = Node::new();
    node.create("/v1/queues/work", &json!({})).await;
    let schedule = json!({
        "every_seconds": 5, "missed": "one", "to": {"queue": "work"}, "event": {"type": "tick"}
    });
    node.create("/v1/schedules/tick", &schedule).await;

    // The schedule wakes after 4.9 s, between the supervisor's polls at 4.75 s and 5 s.
    node.pass(100);
    let supervisor = Supervisor::new(node.service().context(), &mut Registry::default());
    node.service().jobs().run_schedules(&supervisor);
    sleep(Duration::from_millis(4_800)).await;

    *node.ledger.is_clock_in_doubt.lock().unwrap() = true;
    node.pass(5 * DAY_MS);
    sleep(Duration::from_secs(1)).await;
    assert_eq!(node.read("/v1/queues/work").await["counters"]["ready"], 0);

    *node.ledger.is_clock_in_doubt.lock().unwrap() = false;
    sleep(Duration::from_secs(1)).await;
    assert_ne!(node.read("/v1/queues/work").await["counters"]["ready"], 0);
}

#[tokio::test]
async fn no_scrub_is_ordered_while_the_clock_is_in_doubt() {
    let node = Node::new();
    let path = "/v1/cluster/scrub";
    *node.ledger.is_clock_in_doubt.lock().unwrap() = true;

    for order in [json!({"now": true}), json!({"within_seconds": 60})] {
        node.post(path, &order).await.expect(503);
    }
    assert_eq!(*node.ledger.catalog().scrubs, Scrubs::default());
    node.post(path, &json!({"off": true})).await.expect(200);

    *node.ledger.is_clock_in_doubt.lock().unwrap() = false;
    node.post(path, &json!({"now": true})).await.expect(200);
}
