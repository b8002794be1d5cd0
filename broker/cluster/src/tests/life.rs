//! Whole nodes: commit, receive, wait, tick, restart.

use std::time::Duration;

use bytes::Bytes;
use millrace_model::log::command::{
    CatalogCommand, Delivery, EventOptions, Expect, Publish, Receive, RemoteTargets, Routed, Send,
    Settle, SettleVerb,
};
use millrace_model::ports::LeasedEvent;
use millrace_model::rollout::deployment::DeploymentDetails;
use millrace_model::{
    Command, GroupId, Name, Outcome, Proposal, Query, QueryResponse, QueueConfig, QueueId, Refusal,
    ReplicatedLog as _, Revision, TopicConfig, TopicId,
};
use tempfile::TempDir;

use super::client::retry;
use super::rig::{NEVER, TIMEOUT, eventually, finished};
use crate::{Cluster, ClusterOptions, check};

pub(super) fn options(dir: &TempDir) -> ClusterOptions {
    let mut options = ClusterOptions::new(dir.path(), 1);
    options.log.segment_bytes = 1 << 20;
    options.commit_timeout = TIMEOUT;
    options
}

pub(super) async fn configure(cluster: &Cluster, command: CatalogCommand) -> Outcome {
    let proposal = Proposal::bare(Command::from(command));
    retry(|| cluster.commit(GroupId::CATALOG, proposal.clone())).await
}

pub(super) async fn queue(cluster: &Cluster, name: &str, config: QueueConfig) -> QueueId {
    let name = Name::new(name).unwrap();
    let command = CatalogCommand::PutQueue {
        among: vec![],
        name,
        config,
        group: GroupId::DATA,
        expect: Expect::Any,
    };
    match configure(cluster, command).await {
        Outcome::Queue { queue, .. } => queue.id,
        other => panic!("{other:?}"),
    }
}

/// Configures a queue whose leases outlast the test.
pub(super) fn long_leases() -> QueueConfig {
    QueueConfig {
        visibility_seconds: 3_600,
        ..QueueConfig::default()
    }
}

pub(super) async fn topic(cluster: &Cluster, name: &str) -> TopicId {
    let name = Name::new(name).unwrap();
    let command = CatalogCommand::PutTopic {
        cause: DeploymentDetails::default(),
        among: vec![],
        name,
        config: TopicConfig::default(),
        expect: Expect::Any,
    };
    match configure(cluster, command).await {
        Outcome::Topic { topic, .. } => topic.id,
        other => panic!("{other:?}"),
    }
}

/// Builds a send without an idempotency key.
pub(super) fn send_proposal(queue: QueueId, payloads: Vec<Bytes>) -> Proposal {
    let command = Command::Send(Send {
        queue,
        deduplication: None,
        events: vec![EventOptions::default(); payloads.len()],
        marks: vec![],
        partitions: None,
    });
    Proposal { command, payloads }
}

pub(super) fn receive_command(queue: QueueId, max: u32, visibility_ms: Option<u64>) -> Receive {
    Receive {
        queue,
        max,
        visibility_ms,
        nonce: 7,
        max_per_key: None,
    }
}

pub(super) async fn send(cluster: &Cluster, queue: QueueId, payloads: Vec<Bytes>) -> Outcome {
    let proposal = send_proposal(queue, payloads);
    cluster.commit(GroupId::DATA, proposal).await.unwrap()
}

pub(super) async fn receive(
    cluster: &Cluster,
    queue: QueueId,
    max: u32,
    wait: Duration,
) -> Vec<LeasedEvent> {
    let receive = receive_command(queue, max, None);
    let messages = retry(|| cluster.receive(GroupId::DATA, receive, wait)).await;
    let mut messages = messages.unwrap();
    cluster.fill(GroupId::DATA, &mut messages).await.unwrap();
    messages
}

pub(super) async fn ack(cluster: &Cluster, queue: QueueId, messages: &[LeasedEvent]) -> Outcome {
    let receipts = messages.iter().map(|message| message.lease.receipt);
    let ack = Proposal::bare(Command::Settle(Settle::all(
        queue,
        receipts,
        SettleVerb::Ack,
    )));
    retry(|| cluster.commit(GroupId::DATA, ack.clone())).await
}

pub(super) fn events(messages: &[LeasedEvent]) -> Vec<&[u8]> {
    messages.iter().map(|message| &message.event[..]).collect()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_restart_keeps_acknowledged_events_and_not_acked_messages() {
    let dir = millrace_tests::fast_temp_dir().unwrap();
    let cluster = Cluster::start(options(&dir)).await.unwrap();
    let orders = queue(&cluster, "orders", QueueConfig::default()).await;
    send(
        &cluster,
        orders,
        vec!["one".into(), "two".into(), "three".into()],
    )
    .await;
    let first = receive(&cluster, orders, 1, Duration::ZERO).await;
    assert_eq!(events(&first), [b"one"]);
    ack(&cluster, orders, &first).await;
    cluster.stop().await.unwrap();
    drop(cluster);

    let reports = check(&options(&dir)).unwrap();
    for report in &reports {
        assert_eq!(report.violations, Vec::<String>::new());
        assert_eq!(
            report.replay,
            Some(report.digest),
            "a replay of the log gives the same tables"
        );
    }

    let cluster = Cluster::start(options(&dir)).await.unwrap();
    let rest = receive(&cluster, orders, 10, Duration::ZERO).await;
    assert_eq!(events(&rest), [&b"two"[..], b"three"]);
    cluster.stop().await.unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_long_poll_wakes_at_the_first_message_and_costs_no_entry_while_it_waits() {
    let dir = millrace_tests::fast_temp_dir().unwrap();
    let cluster = std::sync::Arc::new(Cluster::start(options(&dir)).await.unwrap());
    let orders = queue(&cluster, "orders", QueueConfig::default()).await;
    let applied = || cluster.status().groups[1].applied;
    let before = applied();
    let waiting = {
        let cluster = std::sync::Arc::clone(&cluster);
        tokio::spawn(async move { receive(&cluster, orders, 10, NEVER).await })
    };
    eventually("the poll waits", || cluster.node.waiters().waiting() == 1).await;
    tokio::time::sleep(Duration::from_millis(100)).await;
    assert_eq!(applied(), before, "an idle long poll writes nothing");
    send(&cluster, orders, vec!["late".into()]).await;
    let messages = finished(waiting).await.unwrap();
    assert_eq!(events(&messages), [b"late"]);
    cluster.stop().await.unwrap();
}

/// Said to be a missing queue before: the client would have taken it for deleted.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_stopping_node_ends_its_long_polls_empty() {
    let dir = millrace_tests::fast_temp_dir().unwrap();
    let cluster = std::sync::Arc::new(Cluster::start(options(&dir)).await.unwrap());
    let orders = queue(&cluster, "orders", QueueConfig::default()).await;
    let waiting = {
        let cluster = std::sync::Arc::clone(&cluster);
        tokio::spawn(async move { receive(&cluster, orders, 10, NEVER).await })
    };
    eventually("the poll waits", || cluster.node.waiters().waiting() == 1).await;
    cluster.drain();
    assert_eq!(finished(waiting).await.unwrap(), []);
    assert_eq!(finished(receive(&cluster, orders, 1, NEVER)).await, []);
    cluster.stop().await.unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_lease_ends_by_itself() {
    let dir = millrace_tests::fast_temp_dir().unwrap();
    let cluster = Cluster::start(options(&dir)).await.unwrap();
    let orders = queue(&cluster, "orders", long_leases()).await;
    send(&cluster, orders, vec!["again".into()]).await;
    let first = receive(&cluster, orders, 1, Duration::ZERO).await;
    assert_eq!(receive(&cluster, orders, 1, Duration::ZERO).await, []);
    let shorten = SettleVerb::Extend { visibility_ms: 200 };
    let shorten = Command::Settle(Settle::all(orders, [first[0].lease.receipt], shorten));
    cluster
        .commit(GroupId::DATA, Proposal::bare(shorten))
        .await
        .unwrap();
    let second = receive(&cluster, orders, 1, TIMEOUT).await;
    assert_eq!(events(&second), [b"again"]);
    assert_eq!(second[0].lease.receipt.receive_count, 2);
    let Outcome::Settled(settled) = ack(&cluster, orders, &first).await else {
        panic!("an ack settles")
    };
    assert_eq!(settled.failed, [(0, Refusal::ReceiptExpired)]);
    cluster.stop().await.unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_plan_made_against_an_older_catalog_is_refused() {
    let dir = millrace_tests::fast_temp_dir().unwrap();
    let cluster = Cluster::start(options(&dir)).await.unwrap();
    let (orders, topic) = (
        queue(&cluster, "orders", QueueConfig::default()).await,
        topic(&cluster, "t").await,
    );
    let publish = |revision| {
        let delivery = Delivery {
            queue: orders,
            payload: 0,
            delay_ms: None,
            marks: millrace_model::EntryMetadata::default(),
            partition: None,
        };
        let routed = Routed {
            is_tried: false,
            payloads: 1,
            deliveries: vec![delivery],
            parked: Vec::new(),
            options: EventOptions::default(),
            id_crc: [0; 4],
            decisions: vec![],
        };
        let command = Command::Publish(Publish {
            topic,
            revision,
            since: Revision(0),
            elsewhere: RemoteTargets::default(),
            deduplication: None,
            events: vec![routed],
        });
        Proposal {
            command,
            payloads: vec!["event".into()],
        }
    };
    let old = cluster.catalog().revision;
    assert!(matches!(
        cluster.commit(GroupId::DATA, publish(old)).await.unwrap(),
        Outcome::Accepted(_)
    ));
    queue(&cluster, "another", QueueConfig::default()).await;
    let stale = cluster.commit(GroupId::DATA, publish(old)).await.unwrap();
    assert!(
        matches!(stale, Outcome::Refused(Refusal::StalePlan(_))),
        "{stale:?}"
    );
    let new = cluster.catalog().revision;
    assert!(matches!(
        cluster.commit(GroupId::DATA, publish(new)).await.unwrap(),
        Outcome::Accepted(_)
    ));
    let QueryResponse::Counters(counters) = cluster
        .query(GroupId::DATA, Query::Counters(orders))
        .await
        .unwrap()
    else {
        panic!("counters answer counters")
    };
    assert_eq!(counters.ready, 2);
    cluster.stop().await.unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_log_is_purged_and_its_segments_are_used_again() {
    let dir = millrace_tests::fast_temp_dir().unwrap();
    let mut options = options(&dir);
    options.snapshot_bytes = 2 << 20;
    let cluster = Cluster::start(options).await.unwrap();
    let orders = queue(&cluster, "orders", QueueConfig::default()).await;
    for _ in 0..200 {
        let payload = Bytes::from(vec![b'x'; 100_000]);
        send(&cluster, orders, vec![payload]).await;
        let messages = receive(&cluster, orders, 10, Duration::from_secs(5)).await;
        ack(&cluster, orders, &messages).await;
    }
    let recycled = || cluster.node.log().metrics().read().segments_recycled;
    // 20 MB went through segments of 1 MiB.
    eventually("recycled segments", || recycled() > 5).await;
    cluster.stop().await.unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn few_entries_of_a_quiet_group_keep_no_segments() {
    let dir = millrace_tests::fast_temp_dir().unwrap();
    let mut options = options(&dir);
    options.snapshot_bytes = 2 << 20;
    let cluster = Cluster::start(options).await.unwrap();
    // Each segment gets entries of the catalog.
    for round in 0..40 {
        let orders = queue(&cluster, &format!("q{round}"), QueueConfig::default()).await;
        send(&cluster, orders, vec![vec![b'x'; 400_000].into()]).await;
        let messages = receive(&cluster, orders, 10, Duration::from_secs(5)).await;
        ack(&cluster, orders, &messages).await;
    }
    let recycled = || cluster.node.log().metrics().read().segments_recycled;
    eventually("most of the 16 segments are recycled", || recycled() > 10).await;
    cluster.stop().await.unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_group_whose_agreement_has_ended_is_noticed() {
    let dir = millrace_tests::fast_temp_dir().unwrap();
    let cluster = Cluster::start(options(&dir)).await.unwrap();
    let early = tokio::time::timeout(Duration::from_millis(1500), cluster.failed()).await;
    assert!(early.is_err(), "a node that is well has not failed");
    cluster.node.data()[0].raft().shutdown().await.unwrap();
    let fault = finished(cluster.failed()).await;
    assert!(fault.to_string().contains("group 1"));
}
