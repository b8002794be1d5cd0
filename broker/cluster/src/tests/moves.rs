//! Queues that move to another group while they are used, and whatever leads is killed.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::{Duration, Instant};

use bytes::Bytes;
use millrace_model::log::command::{CatalogCommand, Settle, SettleVerb};
use millrace_model::ports::LeasedEvent;
use millrace_model::{
    Command, GroupId, Name, Outcome, Proposal, QueueId, Refusal, ReplicatedLog as _,
};

use super::groups::{audit, queue_in, settled};
use super::life::{configure, receive_command, send_proposal};
use super::rig::{TIMEOUT, TestCluster};
use crate::Cluster;

/// Messages of a backlog that are sent together.
const AT_ONCE: usize = 100;

/// Where the catalog of a node has the queue.
fn group_of(node: &Cluster) -> GroupId {
    node.catalog().queues["work"].group
}

/// Sends one message.
async fn send(node: &Cluster, queue: QueueId, text: String) {
    send_all(node, queue, vec![text]).await;
}

/// Sends, again until it is accepted; nothing is sent twice, or it would be told.
async fn send_all(node: &Cluster, queue: QueueId, texts: Vec<String>) {
    let payloads: Vec<_> = texts.into_iter().map(Bytes::from).collect();
    let start = Instant::now();
    loop {
        let sent = node.commit(group_of(node), send_proposal(queue, payloads.clone()));
        match sent.await {
            Ok(Outcome::Accepted(_)) => return,
            Ok(Outcome::Refused(Refusal::QueueMoving(_) | Refusal::QueueNotFound(_))) | Err(_) => {}
            Ok(other) => panic!("{other:?}"),
        }
        assert!(start.elapsed() < TIMEOUT, "not accepted");
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
}

/// A lease after which the messages of a lost response come back soon, in milliseconds.
const SHORT_LEASE: u64 = 4_000;

/// Receives with a long poll, and acks: what was acked.
async fn consume(node: &Cluster, queue: QueueId, wait: Duration, lease_ms: u64) -> Vec<String> {
    let receive = receive_command(queue, 100, Some(lease_ms));
    let got = node.receive(group_of(node), receive, wait).await;
    let messages: Vec<LeasedEvent> = got.ok().and_then(Result::ok).unwrap_or_default();
    let start = Instant::now();
    let mut open: Vec<_> = messages.iter().map(|it| it.lease.receipt).collect();
    while !open.is_empty() {
        let ack = Command::Settle(Settle::all(queue, open.clone(), SettleVerb::Ack));
        let acked = node.commit(group_of(node), Proposal::bare(ack));
        if let Ok(Outcome::Settled(settled)) = acked.await {
            let refused = settled.failed.into_iter();
            let moving = refused.filter(|(_, why)| matches!(why, Refusal::QueueMoving(_)));
            // An ack whose answer was lost took effect: then the receipt is used up.
            open = moving.map(|(at, _)| open[at as usize]).collect();
        }
        assert!(start.elapsed() < TIMEOUT, "not acked");
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
    let text = |message: LeasedEvent| String::from_utf8(message.event.to_vec()).unwrap();
    messages.into_iter().map(text).collect()
}

async fn begin(node: &Cluster, to: GroupId) {
    let name = Name::new("work").unwrap();
    configure(node, CatalogCommand::MoveQueue { name, to }).await;
}

async fn moved(rig: &TestCluster, to: GroupId) {
    rig.wait("the end of the move", || {
        let mut nodes = rig.running.values();
        nodes.all(|node| {
            let catalog = node.catalog();
            let queue = &catalog.queues["work"];
            queue.group == to && queue.moving.is_none()
        })
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn one_node_moves_a_queue_between_its_groups_and_back() {
    let mut rig = TestCluster::with_groups(1, 2).await;
    let node = rig.running[&1].clone();
    let queue = queue_in(&node, "work", 1).await;
    let expected: Vec<_> = (0..3_000).map(|number| format!("{number:04}")).collect();
    for texts in expected.chunks(AT_ONCE) {
        send_all(&node, queue, texts.to_vec()).await;
    }
    for to in [2, 1, 2] {
        begin(&node, GroupId(to)).await;
        moved(&rig, GroupId(to)).await;
    }
    audit(&rig).await;
    drop(node);
    rig.kill(1).await;
    let node = rig.start(1).await;
    rig.settle().await;
    let mut found = Vec::new();
    while found.len() < 3_000 {
        found.extend(consume(&node, queue, Duration::from_millis(500), 600_000).await);
    }
    assert_eq!(found, expected, "all of them, in order");
    audit(&rig).await;
    drop(node);
    rig.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_long_poll_is_woken_when_its_queue_moves() {
    let rig = TestCluster::with_groups(1, 2).await;
    let node = rig.running[&1].clone();
    let queue = queue_in(&node, "work", 1).await;
    let polling = Arc::clone(&node);
    let poll = tokio::spawn(async move {
        let receive = receive_command(queue, 1, None);
        polling.receive(GroupId(1), receive, TIMEOUT).await
    });
    tokio::time::sleep(Duration::from_millis(200)).await;
    begin(&node, GroupId(2)).await;
    let told = poll.await.unwrap().unwrap();
    // The second if the poll began only after the move.
    let has_left = matches!(
        told,
        Err(Refusal::QueueMoving(_) | Refusal::QueueNotFound(_))
    );
    assert!(has_left, "{told:?}");
    moved(&rig, GroupId(2)).await;
    drop(node);
    rig.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn three_nodes_move_a_queue_under_load_while_leaders_are_killed() {
    let mut rig = TestCluster::with_groups(3, 2).await;
    let queue = queue_in(rig.follower().await.as_ref(), "work", 1).await;
    let has_queue = |node: &Arc<Cluster>| !node.catalog().queues.is_empty();
    rig.wait("the queue", || rig.running.values().all(has_queue))
        .await;
    let first = rig.follower().await;
    let backlog: Vec<_> = (0..2_000).map(|it| format!("backlog {it}")).collect();
    for texts in backlog.chunks(AT_ONCE) {
        send_all(&first, queue, texts.to_vec()).await;
    }
    drop(first);
    let mut sent = BTreeSet::from_iter(backlog);
    let mut acked = Vec::new();
    for round in 0..4_usize {
        let to = GroupId(2 - (round % 2) as u32);
        // The leader of the group that it leaves, of the other one, of the catalog, and so on.
        let victim = rig.leader_of([1, 2, 0, 1][round]).await;
        let steady = rig.running.iter().find(|(node, _)| **node != victim);
        let steady = Arc::clone(steady.unwrap().1);
        let (stop, count) = (
            Arc::new(AtomicBool::new(false)),
            Arc::new(AtomicU64::new(0)),
        );
        let (stopped, counted, door) = (stop.clone(), count.clone(), steady.clone());
        let publisher = tokio::spawn(async move {
            while !stopped.load(Ordering::Relaxed) {
                let number = counted.load(Ordering::Relaxed);
                send(&door, queue, format!("{round} {number}")).await;
                counted.fetch_add(1, Ordering::Relaxed);
            }
        });
        let (stopped, door) = (stop.clone(), steady.clone());
        let consumer = tokio::spawn(async move {
            let mut acked = Vec::new();
            while !stopped.load(Ordering::Relaxed) {
                acked.extend(consume(&door, queue, Duration::from_millis(100), SHORT_LEASE).await);
            }
            acked
        });
        begin(&steady, to).await;
        rig.kill(victim).await;
        tokio::time::sleep(Duration::from_millis(300)).await;
        rig.start(victim).await;
        moved(&rig, to).await;
        stop.store(true, Ordering::Relaxed);
        publisher.await.unwrap();
        acked.extend(consumer.await.unwrap());
        let count = count.load(Ordering::Relaxed);
        sent.extend((0..count).map(|number| format!("{round} {number}")));
        drop(steady);
        rig.settle().await;
    }
    settled(&rig).await;
    let node = rig.follower().await;
    let start = Instant::now();
    let mut found: BTreeSet<_> = acked.iter().cloned().collect();
    while !found.is_superset(&sent) && start.elapsed() < TIMEOUT {
        let more = consume(&node, queue, Duration::from_millis(1_000), SHORT_LEASE).await;
        found.extend(more);
    }
    let lost: Vec<_> = sent.difference(&found).collect();
    assert!(lost.is_empty(), "of {} sent: {lost:?}", sent.len());
    audit(&rig).await;
    drop(node);
    rig.stop().await;
}
