//! Schedules on a node whose clock becomes doubtful.

use std::time::Duration;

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
