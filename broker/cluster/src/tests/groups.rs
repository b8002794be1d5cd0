//! Several data groups: what is accepted in one reaches queues of others, exactly once, whatever
//! fails in between.

use std::collections::BTreeMap;
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use bytes::Bytes;
use millrace_model::log::command::{
    CatalogCommand, Delivery, EventOptions, Expect, Publish, RemoteTargets, Routed,
};
use millrace_model::ports::{ChangeError, MemberChange};
use millrace_model::rollout::deployment::DeploymentDetails;
use millrace_model::{
    Command, GroupId, Name, Outcome, Proposal, Query, QueryResponse, QueueConfig, QueueId,
    ReplicatedLog as _, Revision, TopicConfig, TopicId, Unavailable,
};

use openraft::async_runtime::WatchReceiver as _;
use tokio::time::timeout;

use super::client::{assert_refused, change_members, retry};
use super::life::{configure, receive_command};
use super::rig::{TIMEOUT, TestCluster, free_address, pause, scrape, undisturbed};
use crate::group::Group;
use crate::peer::snapshot;
use crate::raft::incoming_snapshot::{IncomingSnapshot, discard_when_abandoned};
use crate::raft::snapshot::Builder;
use crate::{Cluster, group::members, placement::leader_balance};

/// The group of a topic, and a queue in each of two groups.
struct World {
    topic: TopicId,
    near: QueueId,
    far: QueueId,
}

/// A queue in group `group`.
pub(super) async fn queue_in(node: &Cluster, name: &str, group: u32) -> QueueId {
    let command = CatalogCommand::PutQueue {
        name: Name::new(name).unwrap(),
        config: QueueConfig::default(),
        group: GroupId(group),
        among: vec![],
        expect: Expect::Any,
    };
    match configure(node, command).await {
        Outcome::Queue { queue, .. } => queue.id,
        other => panic!("{other:?}"),
    }
}

async fn world(node: &Cluster) -> World {
    let command = CatalogCommand::PutTopic {
        cause: DeploymentDetails::default(),
        name: Name::new("orders").unwrap(),
        config: TopicConfig::default(),
        among: node.data_groups(),
        expect: Expect::Any,
    };
    let topic = match configure(node, command).await {
        Outcome::Topic { topic, .. } => topic,
        other => panic!("{other:?}"),
    };
    assert_eq!(topic.group, GroupId::DATA);
    World {
        topic: topic.id,
        near: queue_in(node, "near", 1).await,
        far: queue_in(node, "far", 2).await,
    }
}

/// Publishes one event to both queues.
async fn publish(node: &Cluster, world: &World, text: String) -> Result<Outcome, Unavailable> {
    let delivery = |queue| Delivery {
        queue,
        payload: 0,
        delay_ms: None,
        marks: millrace_model::EntryMetadata::default(),
        partition: None,
    };
    let event = Routed {
        is_tried: false,
        payloads: 1,
        deliveries: vec![delivery(world.near), delivery(world.far)],
        parked: vec![],
        options: EventOptions::default(),
        id_crc: [0; 4],
        decisions: vec![],
    };
    let publish = Publish {
        topic: world.topic,
        revision: node.catalog().revision,
        since: Revision(0),
        elsewhere: RemoteTargets {
            queues: vec![(world.far, GroupId(2))],
            subscriptions: vec![],
        },
        deduplication: None,
        events: vec![event],
    };
    let command = Command::Publish(publish);
    let payloads = vec![Bytes::from(text)];
    node.commit(GroupId::DATA, Proposal { command, payloads })
        .await
}

/// Publishes again until it is acknowledged; how often it may have been accepted is not known.
async fn publish_at_last(node: &Cluster, world: &World, text: &str) {
    let start = Instant::now();
    loop {
        match publish(node, world, text.to_owned()).await {
            Ok(Outcome::Accepted(events)) => {
                assert_eq!(events.len(), 1);
                assert_eq!(events[0].as_ref().unwrap().deliveries, 2);
                return;
            }
            Ok(Outcome::Refused(_)) | Err(_) => {}
            Ok(other) => panic!("{other:?}"),
        }
        assert!(start.elapsed() < TIMEOUT, "not accepted");
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
}

/// Everything in a queue, with how often it is there.
async fn drain(node: &Cluster, group: u32, queue: QueueId) -> BTreeMap<String, usize> {
    let mut found = BTreeMap::new();
    loop {
        let receive = receive_command(queue, 1_000, Some(600_000));
        let got = retry(|| node.receive(GroupId(group), receive, Duration::from_millis(200)));
        let got = got.await.unwrap();
        if got.is_empty() {
            return found;
        }
        for message in got {
            let text = String::from_utf8(message.event.to_vec()).unwrap();
            *found.entry(text).or_default() += 1;
        }
    }
}

/// Waits until nothing is on its way between groups.
pub(super) async fn settled(rig: &TestCluster) {
    rig.settle().await;
    rig.wait("empty outbox", || {
        let nodes = rig.running.values();
        let mut boxes = nodes.flat_map(|node| node.node.data());
        boxes.all(|group| {
            let boxes = group.view().outboxes.borrow();
            boxes.values().all(|outbox| outbox.rows() == 0)
        })
    })
    .await;
}

pub(super) async fn audit(rig: &TestCluster) {
    for node in rig.running.values() {
        for group in node.data_groups() {
            match node.query(group, Query::Audit).await.unwrap() {
                QueryResponse::Audit(audit) => assert_eq!(audit.violations, Vec::<String>::new()),
                other => panic!("{other:?}"),
            }
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn one_node_carries_between_its_groups_and_survives_restarts() {
    let mut rig = TestCluster::with_groups(1, 2).await;
    let node = rig.running[&1].clone();
    let world = world(&node).await;
    for number in 0..50 {
        publish_at_last(&node, &world, &format!("event {number}")).await;
    }
    drop(node);
    // Killed with whatever was under way, several times.
    for round in 0..3 {
        rig.kill(1).await;
        let node = rig.start(1).await;
        rig.settle().await;
        publish_at_last(&node, &world, &format!("round {round}")).await;
    }
    settled(&rig).await;
    let node = rig.running[&1].clone();
    let near = drain(&node, 1, world.near).await;
    let far = drain(&node, 2, world.far).await;
    assert_eq!(near.len(), 53);
    assert_eq!(far, near, "each of them once in each queue");
    assert!(far.values().all(|count| *count == 1), "{far:?}");
    assert!(scrape(&node).contains("millrace_outbox_deliveries{group=\"1\",to=\"2\"} 0"));
    audit(&rig).await;
    drop(node);
    rig.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn three_nodes_carry_exactly_once_while_leaders_of_both_groups_are_killed() {
    let mut rig = TestCluster::with_groups(3, 2).await;
    let world = world(rig.follower().await.as_ref()).await;
    let mut acknowledged = 0;
    for round in 0..4_usize {
        for number in 0..25 {
            let node = rig.running.values().nth(number % rig.running.len());
            let node = Arc::clone(node.unwrap());
            publish_at_last(&node, &world, &format!("{round} {number}")).await;
            acknowledged += 1;
        }
        // The leader of the home group, of the other one, and so on.
        let leader = rig.leader_of(1 + round % 2).await;
        rig.kill(leader).await;
        let left = Arc::clone(rig.running.values().next().unwrap());
        publish_at_last(&left, &world, &format!("{round} between")).await;
        acknowledged += 1;
        drop(left);
        rig.start(leader).await;
        rig.settle().await;
    }
    settled(&rig).await;
    let node = rig.follower().await;
    let near = drain(&node, 1, world.near).await;
    let far = drain(&node, 2, world.far).await;
    assert_eq!(
        near.len(),
        acknowledged,
        "every acknowledged event is there"
    );
    // A publish whose outcome was not known was made again: then it is twice in both, never in one
    // only.
    assert_eq!(far, near, "as often in one queue as in the other");
    audit(&rig).await;
    drop(node);
    rig.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn leaders_of_data_groups_spread_over_the_nodes() {
    let rig = TestCluster::with_groups(3, 3).await;
    rig.wait("leader of a data group on each node", || {
        let status = rig.running[&1].status();
        let leaders = status.groups[1..].iter().filter_map(|group| group.leader);
        leaders.collect::<std::collections::BTreeSet<_>>().len() == 3
    })
    .await;
    rig.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn leaders_that_were_asked_for_by_hand_are_left_alone() {
    let rig = TestCluster::with_groups(3, 3).await;
    let node = Arc::clone(&rig.running[&2].node);
    let could_hand_over = || {
        node.data()
            .iter()
            .all(|group| group.is_leader() && !members::fit(group).is_empty())
    };
    // An election ends the operator's choice, which is then made again.
    let start = Instant::now();
    loop {
        rig.transfer(2).await;
        if could_hand_over()
            && leader_balance::choose(&node, &leader_balance::leaders(&node)).is_none()
            && could_hand_over()
        {
            break;
        }
        pause(start, "the balancer would move a leader").await;
    }
    rig.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_number_of_data_groups_is_fixed_when_the_cluster_is_created() {
    let mut rig = TestCluster::with_groups(1, 3).await;
    rig.kill(1).await;
    rig.data_groups = Some(2);
    let node = rig.start(1).await;
    assert_eq!(node.data_groups().len(), 3, "what it was created with");
    drop(node);
    rig.kill(1).await;
    rig.data_groups = None;
    let node = rig.start(1).await;
    assert_eq!(node.data_groups().len(), 3);
    drop(node);
    rig.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_of_another_number_of_groups_is_not_taken_in() {
    let mut rig = TestCluster::with_groups(1, 2).await;
    let first = rig.running[&1].clone();
    let address = free_address();
    rig.dirs.insert(2, millrace_tests::fast_temp_dir().unwrap());
    rig.members.insert(2, address.clone());
    rig.data_groups = None;
    rig.start(2).await;
    let add = MemberChange::Add { node: 2, address };
    assert_refused(&first, add.clone(), |error| {
matches!(error, ChangeError::Unreachable(reason) if reason.contains("start it with --groups 2"))
}).await;
    rig.kill(2).await;
    rig.data_groups = Some(2);
    rig.start(2).await;
    change_members(&first, add).await;
    rig.wait("votes for the second", || {
        let groups = first.status().groups.into_iter();
        let mut members = groups.map(|group| group.members);
        members.all(|members| {
            members.len() == 2 && members.iter().all(|member| member.state != "learner")
        })
    })
    .await;
    drop(first);
    rig.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn founders_with_different_group_counts_form_no_cluster_and_report_why() {
    let mut rig = TestCluster::new(2);
    rig.data_groups = Some(2);
    rig.start(1).await;
    rig.data_groups = Some(3);
    rig.start(2).await;
    rig.wait("reason", || {
        let nodes = rig.running.values();
        nodes.map(|node| node.status()).all(|status| {
            let mut reasons = status.reasons.iter();
            reasons.any(|reason| reason.contains("data groups"))
        })
    })
    .await;
    // Corrected while nothing is agreed on yet.
    rig.kill(2).await;
    rig.data_groups = Some(2);
    rig.start(2).await;
    rig.settle().await;
    assert_eq!(rig.running[&2].data_groups().len(), 2);
    rig.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn snapshots_of_two_groups_reach_a_node_at_once() {
    let rig = TestCluster::with_groups(3, 2).await;
    let from = &rig.running[&1].node;
    // A snapshot comes with the committed vote of a leader, and never goes to that leader.
    let agreed = |group: &Arc<Group>| {
        let metrics = group.raft().metrics().borrow_watched().clone();
        let is_usable = metrics.vote.is_committed() && metrics.current_leader == Some(1);
        is_usable.then_some(metrics)
    };
    let votes: Vec<_> = undisturbed(async || {
        rig.transfer(1).await;
        from.data().iter().map(agreed).collect()
    })
    .await;
    let is_mixed = |error: &str| error.contains("no transfer was started");
    let groups = from.data();
    let sends = groups
        .iter()
        .zip(&votes)
        .map(|(group, metrics)| async move {
            let membership = metrics.membership_config.membership();
            let links = from.peers().to(2, membership.get_node(&2).unwrap());
            let snapshot = Builder::build(group.applier(), true).unwrap();
            let until = Instant::now() + TIMEOUT;
            loop {
                // A connection that a slow machine has lost is made again. The fault looked for is
                // two snapshots that mix on one connection: the first one's chunks belong to none.
                match snapshot::send(&links, group.id().0, &metrics.vote, &snapshot, || 0).await {
                    Err(error) if !is_mixed(&error.to_string()) && Instant::now() < until => {
                        tokio::time::sleep(Duration::from_millis(50)).await;
                    }
                    sent => return sent,
                }
            }
        });
    for sent in futures::future::join_all(sends).await {
        sent.unwrap();
    }
    rig.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_snapshot_that_its_leader_never_ends_does_not_keep_the_next_one_out() {
    let rig = TestCluster::with_groups(1, 1).await;
    let group = &rig.running[&1].node.data()[0];
    let begin =
        async |arriving: &IncomingSnapshot, term| group.receiving().begin(arriving, term).await;
    let (first, next) = (IncomingSnapshot::default(), IncomingSnapshot::default());
    begin(&first, 3).await.unwrap();
    // Whoever led before that comes too late.
    begin(&next, 2).await.unwrap_err();
    begin(&next, 3).await.unwrap();
    assert!(first.lock().await.is_none(), "one of them at most");
    begin(&first, 4).await.unwrap();
    assert!(next.lock().await.is_none(), "one of them at most");
    begin(&first, 4).await.unwrap();
    drop((first, next));
    rig.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_abandoned_snapshot_is_discarded_once_the_replica_advances_without_it() {
    let rig = TestCluster::with_groups(1, 1).await;
    let group = &rig.running[&1].node.data()[0];
    let arriving = IncomingSnapshot::default();
    group.receiving().begin(&arriving, 3).await.unwrap();

    let applied = AtomicU64::new(7);
    let silence_max = Duration::from_millis(40);
    let read_applied = || applied.load(Ordering::Relaxed);
    let mut watch = pin!(discard_when_abandoned(
        Arc::clone(&arriving),
        read_applied,
        silence_max
    ));

    // The sender may only be slow, and the replica still needs the snapshot.
    timeout(5 * silence_max, &mut watch).await.unwrap_err();
    assert!(arriving.lock().await.is_some());

    applied.store(8, Ordering::Relaxed);
    timeout(TIMEOUT, watch).await.unwrap();
    assert!(arriving.lock().await.is_none());
    rig.stop().await;
}
