//! Long polls in a cluster of several nodes.

use std::sync::Arc;
use std::time::Duration;

use millrace_model::log::command::{Receive, Settle, SettleVerb};
use millrace_model::{GroupId, Query, QueryResponse, QueueConfig, ReplicatedLog as _};

use super::client::send_text;
use super::life::{events, queue, receive, receive_command};
use super::rig::{TestCluster, pause, undisturbed};
use crate::Cluster;

/// The longest wait of a forwarded long poll.
const POLL_WAIT: Duration = Duration::from_secs(30);

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_forwarded_long_poll_wakes_and_ends_with_its_client() {
    let got = undisturbed(async || {
        let rig = TestCluster::formed(3).await;
        let steps = async {
            let follower = rig.follower().await;
            let orders = queue(&follower, "orders", QueueConfig::default()).await;
            let leader = &rig.running[&rig.leader().await].node;
            let poll = || {
                let node = Arc::clone(&follower);
                tokio::spawn(async move { receive(&node, orders, 10, POLL_WAIT).await })
            };
            let polls = |count| {
                rig.wait("polls at the leader", move || {
                    leader.waiters().waiting() == count
                })
            };
            let abandoned = poll();
            polls(1).await;
            abandoned.abort();
            // The polls end before their wait is over.
            let ended = tokio::time::timeout(POLL_WAIT * 2 / 3, polls(0)).await;
            ended.expect("the poll ends with its client");
            let waiting = poll();
            polls(1).await;
            send_text(&follower, orders, "late").await;
            tokio::time::timeout(POLL_WAIT * 2 / 3, waiting).await
        };
        let got = rig.without_election(steps).await;
        rig.stop().await;
        got
    })
    .await;
    assert_eq!(events(&got.expect("woken").unwrap()), [b"late"]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_forwarded_receive_that_is_dropped_unread_returns_its_leases() {
    let counts = undisturbed(async || {
        let rig = TestCluster::formed(3).await;
        let steps = async {
            let follower = rig.follower().await;
            let mut counts = Vec::new();
            for name in ["plain", "acking"] {
                let queue = queue(&follower, name, QueueConfig::default()).await;
                send_text(&follower, queue, "one").await;
                let request = Receive {
                    queue,
                    max: 1,
                    visibility_ms: Some(3_600_000),
                    nonce: 9,
                    max_per_key: None,
                };
                let settle = Settle::all(queue, [], SettleVerb::Ack);
                let mut abandoned = Box::pin(async {
                    if name == "plain" {
                        drop(follower.receive(GroupId::DATA, request, POLL_WAIT).await);
                    } else {
                        let group = GroupId::DATA;
                        drop(
                            follower
                                .settle_and_receive(group, settle, request, false)
                                .await,
                        );
                    }
                });
                assert!(futures::poll!(&mut abandoned).is_pending());
                let start = std::time::Instant::now();
                loop {
                    match follower.query(GroupId::DATA, Query::Counters(queue)).await {
                        Ok(QueryResponse::Counters(it)) if it.leased == 1 => break,
                        other => pause(start, other).await,
                    }
                }
                drop(abandoned);
                let again = receive(&follower, queue, 1, POLL_WAIT).await;
                counts.extend(again.iter().map(|it| it.lease.receipt.receive_count));
            }
            counts
        };
        let counts = rig.without_election(steps).await;
        rig.stop().await;
        counts
    })
    .await;
    assert_eq!(counts, [1, 1]);
}

/// Starts a long poll at the node that `choose` returns, and sends to it after `change`.
async fn assert_poll_outlasts(
    choose: impl AsyncFn(&TestCluster) -> Arc<Cluster>,
    change: impl AsyncFn(&TestCluster),
) {
    let got = undisturbed(async || {
        let rig = TestCluster::formed(3).await;
        let node = choose(&rig).await;
        let queue = queue(&node, "orders", QueueConfig::default()).await;
        let receive = receive_command(queue, 1, None);
        let polling = Arc::clone(&node);
        let poll =
            tokio::spawn(async move { polling.receive(GroupId::DATA, receive, POLL_WAIT).await });
        rig.wait("the poll", || {
            node.node.waiters().waiting() == 1 || poll.is_finished()
        })
        .await;
        change(&rig).await;
        send_text(&node, queue, "one").await;
        let got = tokio::time::timeout(POLL_WAIT * 2 / 3, poll).await;
        // A poll gives up if a stall leaves the group without a leader for half a second.
        let mut got = got.expect("woken").unwrap().ok().map(Result::unwrap);
        if let Some(messages) = &mut got {
            node.fill(GroupId::DATA, messages).await.unwrap();
        }
        rig.stop().await;
        got
    })
    .await;
    assert_eq!(events(&got), [b"one"]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn leadership_is_handed_over_and_long_polls_go_with_it() {
    let leader = async |rig: &TestCluster| Arc::clone(&rig.running[&rig.leader().await]);
    assert_poll_outlasts(leader, async |rig: &TestCluster| {
        rig.transfer(rig.leader().await % 3 + 1).await;
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_long_poll_outlasts_several_changes_of_the_leader() {
    let twice = async |rig: &TestCluster| {
        for _ in 0..2 {
            // Longer than a request waits for a leader.
            tokio::time::sleep(Duration::from_secs(1)).await;
            rig.hand_over().await;
        }
    };
    assert_poll_outlasts(async |rig: &TestCluster| rig.follower().await, twice).await;
}
