//! Commands that go to a leader elsewhere.

use std::sync::atomic::Ordering;

use bytes::Bytes;
use futures::future::join_all;
use millrace_model::{Outcome, QueueConfig};

use super::client::{depth, send_once};
use super::life::queue;
use super::rig::{TestCluster, undisturbed};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn commands_that_come_together_go_in_few_messages() {
    const COMMANDS: u64 = 400;
    let messages = undisturbed(async || {
        let rig = TestCluster::formed(3).await;
        let steps = async {
            let node = rig.follower().await;
            let orders = queue(&node, "orders", QueueConfig::default()).await;
            let answered = || node.node.peers().counters.requests[0].load(Ordering::Relaxed);
            let before = answered();
            let send = |event: u64| send_once(&node, orders, vec![Bytes::from(event.to_string())]);
            for outcome in join_all((0..COMMANDS).map(send)).await {
                let Outcome::Accepted(accepted) = outcome else {
                    panic!("{outcome:?}")
                };
                assert!(accepted.len() == 1 && accepted[0].is_ok(), "{accepted:?}");
            }
            let messages = answered() - before;
            assert_eq!(depth(&node, orders).await, COMMANDS);
            messages
        };
        let messages = rig.without_election(steps).await;
        rig.stop().await;
        messages
    })
    .await;
    assert!(messages < COMMANDS / 4, "{messages} messages");
}
