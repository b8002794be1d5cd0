//! Commands that are larger than an entry of the log may be, and what is never proposed.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use bytes::Bytes;
use millrace_model::log::command::{Receive, Settle, SettleVerb};

use millrace_model::{
    Batch, Command, GroupId, Outcome, Proposal, QueueConfig, QueueId, ReplicatedLog as _,
    Unavailable, limit,
};
use millrace_store::log::LogOptions;

use super::client::send_text;
use super::life::{
    events, long_leases, options, queue, receive, receive_command, send, send_proposal,
};
use super::rig::{TIMEOUT, TestCluster, undisturbed};
use crate::{Cluster, waiting::piggyback};

fn to(queue: QueueId, bytes: usize) -> Proposal {
    let payloads = vec![vec![b'x'; bytes].into()];
    send_proposal(queue, payloads)
}

#[test]
fn a_log_entry_fits_the_largest_command_and_its_receives() {
    let receives = limit::BATCH_COMMANDS_MAX * piggyback::RECEIVE_BYTES_MAX;
    let body = limit::COMMAND_BYTES_MAX + Batch::FRAME_BYTES_MAX + receives;
    assert!(body <= LogOptions::default().body_bytes_max());
    let receive = Command::Receive(Receive {
        queue: QueueId(u32::MAX),
        max: u32::MAX,
        visibility_ms: Some(u64::MAX),
        nonce: u64::MAX,
        max_per_key: None,
    });
    assert!(Proposal::bare(receive).bytes() <= piggyback::RECEIVE_BYTES_MAX);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_command_too_large_for_the_log_is_refused_and_the_group_continues() {
    let dir = millrace_tests::fast_temp_dir().unwrap();
    let cluster = Cluster::start(options(&dir)).await.unwrap();
    let orders = queue(&cluster, "orders", QueueConfig::default()).await;
    let large = to(orders, options(&dir).log.body_bytes_max());
    let refused = cluster.commit(GroupId::DATA, large.clone()).await;
    let Err(Unavailable::TooLarge { bytes, limit }) = refused else {
        panic!("{refused:?}");
    };
    assert_eq!(bytes, large.bytes() as u64);
    let beside = large.bytes() - options(&dir).log.body_bytes_max();
    let fits = to(orders, limit as usize - beside);
    assert_eq!(fits.bytes() as u64, limit);
    let taken = cluster.commit(GroupId::DATA, fits).await.unwrap();
    assert!(matches!(taken, Outcome::Accepted(_)), "{taken:?}");
    send(&cluster, orders, vec!["small".into()]).await;
    let received = receive(&cluster, orders, 10, Duration::ZERO).await;
    assert_eq!(events(&received)[1], b"small");
    cluster.stop().await.unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_member_whose_log_cannot_fit_an_entry_falls_behind_and_does_not_fail() {
    let mut rig = TestCluster::new(3);
    rig.segment_bytes = BTreeMap::from([(1, 4 << 20), (2, 4 << 20)]);
    rig.start_all().await;
    let first = Arc::clone(&rig.running[&1]);
    let orders = queue(&first, "orders", QueueConfig::default()).await;
    // Node 3 would refuse the command if it led.
    let taken = undisturbed(async || {
        rig.transfer(1).await;
        first.commit(GroupId::DATA, to(orders, 2 << 20)).await.ok()
    })
    .await;
    assert!(matches!(taken, Outcome::Accepted(_)), "{taken:?}");
    let failed = tokio::time::timeout(Duration::from_secs(3), rig.running[&3].failed()).await;
    assert!(failed.is_err(), "{failed:?}");
    send_text(&first, orders, "small").await;
    rig.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_poll_that_could_get_nothing_proposes_nothing() {
    let dir = millrace_tests::fast_temp_dir().unwrap();
    let cluster = Arc::new(Cluster::start(options(&dir)).await.unwrap());
    let full = queue(&cluster, "full", long_leases()).await;
    let some = vec![Bytes::from_static(b"x"); 1_000];
    for _ in 0..limit::QUEUE_LEASED_MAX / 1_000 {
        send(&cluster, full, some.clone()).await;
        assert_eq!(
            receive(&cluster, full, 1_000, Duration::ZERO).await.len(),
            1_000
        );
    }
    send(&cluster, full, some).await;
    let proposed = || {
        let group = &cluster.node.data()[0];
        let load = group.load();
        load.proposed.load(Ordering::Relaxed)
    };
    let before = proposed();
    let nothing = receive(&cluster, full, 10, Duration::from_millis(500)).await;
    assert!(nothing.is_empty());
    assert_eq!(
        proposed(),
        before,
        "all leases are taken: nothing can happen"
    );
    cluster.stop().await.unwrap();
}

/// Starts a receive and drops it. False if this thread was so slow that the response came first.
async fn given_up(cluster: &Cluster, queue: QueueId) -> bool {
    let receive = receive_command(queue, 10, Some(3_600_000));
    let mut receive = cluster.receive(GroupId::DATA, receive, TIMEOUT);
    futures::poll!(&mut receive).is_pending()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn unclaimed_leases_are_released() {
    let dir = millrace_tests::fast_temp_dir().unwrap();
    let cluster = Arc::new(Cluster::start(options(&dir)).await.unwrap());
    let orders = queue(&cluster, "orders", long_leases()).await;
    send(&cluster, orders, vec!["one".into()]).await;
    // The client gives up after the receive is proposed and before its leases are seen.
    while !given_up(&cluster, orders).await {
        send(&cluster, orders, vec!["one".into()]).await;
    }
    let first = receive(&cluster, orders, 10, TIMEOUT).await;
    assert_eq!(events(&first), [b"one"]);
    assert_eq!(first[0].lease.receipt.receive_count, 1, "nobody saw it");
    // Asleep, and given up in the moment in which something comes.
    for round in 0..20 {
        let node = Arc::clone(&cluster);
        let sleeper = tokio::spawn(async move {
            receive(&node, orders, 10, TIMEOUT).await;
        });
        tokio::time::sleep(Duration::from_millis(20)).await;
        let text = round.to_string();
        let sent = send(&cluster, orders, vec![text.clone().into()]);
        let (_, ()) = tokio::join!(sent, async { sleeper.abort() });
        if sleeper.await.is_ok() {
            continue;
        }
        let next = receive(&cluster, orders, 10, TIMEOUT).await;
        assert_eq!(events(&next), [text.as_bytes()]);
    }
    cluster.stop().await.unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn only_a_full_batch_is_followed_by_a_second_and_all_get_a_result() {
    let missing = QueueId(99);
    let ack = Proposal::bare(Command::Settle(Settle::all(missing, [], SettleVerb::Ack)));
    let (full, small) = (to(missing, limit::BATCH_BYTES_MAX), to(missing, 100));
    for (first, in_flight) in [(&full, 2), (&ack, 1), (&small, 1)] {
        let unknown = undisturbed(async || {
            let mut rig = TestCluster::formed(3).await;
            let leader = rig.leader().await;
            let group = rig.running[&leader].node.group(GroupId::DATA).unwrap();
            let batches = || group.batcher().load().batches.load(Ordering::Relaxed);
            for follower in (1..=3).filter(|it| *it != leader) {
                rig.kill(follower).await;
            }
            let (before, mut results) = (batches(), vec![group.propose(first.clone())]);
            rig.wait("a batch", || batches() > before || !group.is_leader())
                .await;
            results.extend([&full; 2].map(|it| group.propose(it.clone())));
            let is_leader = group.is_leader();
            let results = futures::future::join_all(results).await;
            let unknown = results.iter().map(|it| match it {
                Err(Unavailable::OutcomeUnknown) => 1,
                Err(Unavailable::NoQuorum) => 0,
                other => panic!("{other:?}"),
            });
            let unknown: usize = unknown.sum();
            drop(group);
            rig.stop().await;
            // A stall can cost the leadership before the proposals.
            (is_leader && unknown > 0).then_some(unknown)
        })
        .await;
        assert_eq!(unknown, in_flight, "after {:?}", first.command);
    }
}
