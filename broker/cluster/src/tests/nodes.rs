//! What several nodes do together: form, forward, fail over, hand over, change their members.

use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use millrace_model::ports::{ChangeError, MemberChange};
use millrace_model::{
    ClusterAdmin as _, Command, GroupId, Outcome, Proposal, Query, QueueConfig, QueueId,
    ReplicatedLog as _, Unavailable,
};

use super::client::{
    assert_refused, change_members, depth, receive_some, retry, send_once, send_text,
};
use super::life::{ack, events, queue, receive, send_proposal};
use super::rig::{NEVER, TestCluster, finished, free_address, pause, undisturbed};
use crate::Cluster;

/// Sends without a retry.
pub(super) async fn try_send(node: &Cluster, queue: QueueId) -> Result<Outcome, Unavailable> {
    let payloads = vec![Bytes::from_static(b"cut off")];
    finished(node.commit(GroupId::DATA, send_proposal(queue, payloads))).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn three_nodes_form_a_cluster_in_any_order_and_any_of_them_serves() {
    let mut rig = TestCluster::new(3);
    let third = rig.start(3).await;
    let early = send_early(&third).await;
    assert!(matches!(early, Unavailable::NotReady(_)), "{early:?}");
    assert!(third.status().reasons[0].contains("no contact with node 1, 2"));
    rig.start(1).await;
    tokio::time::sleep(Duration::from_millis(200)).await;
    rig.start(2).await;
    rig.settle().await;
    for (number, node) in rig.running.clone() {
        let name = format!("queue-{number}");
        let began = Instant::now();
        let queue = queue(&node, &name, QueueConfig::default()).await;
        let is_known = node
            .catalog()
            .queues
            .values()
            .any(|known| known.id == queue);
        // The response waits for the local catalog, but only for a second.
        assert!(
            is_known || began.elapsed() >= Duration::from_secs(1),
            "whoever made it through a node finds it there"
        );
        send_once(&node, queue, vec!["one".into(), "two".into()]).await;
        for other in rig.running.values() {
            retry(|| other.fresh()).await;
            assert!(
                other
                    .catalog()
                    .queues
                    .values()
                    .any(|known| known.id == queue)
            );
            assert_eq!(depth(other, queue).await, 2);
        }
        let got = receive_some(rig.follower().await.as_ref(), queue, 10).await;
        assert_eq!(events(&got), [b"one", b"two"]);
        ack(&node, queue, &got).await;
        assert!(receive(&node, queue, 10, Duration::ZERO).await.is_empty());
    }
    rig.assert_equal().await;
    rig.stop().await;
}

async fn send_early(node: &Cluster) -> Unavailable {
    let command = Proposal::bare(Command::Tick);
    node.commit(GroupId::DATA, command).await.unwrap_err()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn acknowledged_events_survive_the_leader_and_a_full_restart() {
    let mut rig = TestCluster::formed(3).await;
    let orders = rig.create_orders().await;
    for number in 0..50 {
        send_text(
            rig.follower().await.as_ref(),
            orders,
            &format!("before {number:02}"),
        )
        .await;
    }
    let old = rig.leader().await;
    let killed = Instant::now();
    rig.kill(old).await;
    let node = rig.running.values().next().unwrap().clone();
    send_text(&node, orders, "after").await;
    let got = receive_some(&node, orders, 100).await;
    assert_eq!(got.len(), 51, "acknowledged and there");
    ack(&node, orders, &got[..20]).await;
    tokio::time::sleep(Duration::from_secs(1)).await;
    let vain = |node: &Arc<Cluster>| {
        let [_, vain] = &node.node.peers().counters.entries;
        vain.load(std::sync::atomic::Ordering::Relaxed)
    };
    let vain: u64 = rig.running.values().map(vain).sum();
    assert!(
        vain < 50 + 25 * killed.elapsed().as_secs(),
        "the dead one is tried now and then, not {vain} times"
    );
    rig.start(old).await;
    rig.settle().await;
    rig.assert_equal().await;
    drop(node);
    for node in 1..=3 {
        rig.kill(node).await;
    }
    for node in 1..=3 {
        rig.start(node).await;
    }
    rig.settle().await;
    assert_eq!(depth(rig.follower().await.as_ref(), orders).await, 31);
    rig.assert_equal().await;
    rig.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_that_was_away_for_too_long_gets_a_snapshot_with_its_payloads() {
    let mut rig = TestCluster::formed(3).await;
    let orders = rig.create_orders().await;
    let leader = rig.leader().await;
    let away = (1..=3).find(|node| *node != leader).unwrap();
    rig.kill(away).await;
    let node = rig.running[&leader].clone();
    send_text(&node, orders, "kept").await;
    let missed = node.status().groups[1].applied;
    // More than the log that is kept for those who are away for a moment.
    for _ in 0..140 {
        let payload = Bytes::from(vec![b'x'; 700_000]);
        send_once(&node, orders, vec![payload]).await;
    }
    // On both nodes, since either may lead when the third comes back.
    for node in rig.running.values() {
        let group = &node.node.data()[0];
        group.raft().trigger().snapshot().await.unwrap();
        let is_purged = || group.log().purged().is_some_and(|last| last.index > missed);
        rig.wait("purge of the log", is_purged).await;
    }
    drop(node);
    let back = rig.start(away).await;
    rig.wait("readiness", || back.status().reasons.is_empty())
        .await;
    assert!(back.status().groups[1].applied > missed, "ready too early");
    rig.settle().await;
    rig.assert_equal().await;
    let installed = &back.node.data_routes()[0].view.installed.count;
    assert!(installed.load(std::sync::atomic::Ordering::Relaxed) > 0);
    rig.transfer(away).await;
    let got = receive_some(&back, orders, 1).await;
    assert_eq!(
        events(&got),
        [b"kept"],
        "read from what the snapshot brought"
    );
    drop(back);
    rig.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_minority_refuses_fast_and_reads_nothing() {
    let (rig, leader, orders) = undisturbed(async || {
        let mut rig = TestCluster::new(3);
        rig.commit_timeout = Some(NEVER);
        rig.start_all().await;
        let orders = rig.create_orders().await;
        send_text(rig.follower().await.as_ref(), orders, "one").await;
        let leader = rig.leader().await;
        for node in (1..=3).filter(|node| *node != leader) {
            rig.kill(node).await;
        }
        let members = rig.running[&leader].status().groups.remove(1).members;
        if members
            .iter()
            .any(|it| it.node == leader && it.state == "leader")
        {
            return Some((rig, leader, orders));
        }
        rig.stop().await;
        None
    })
    .await;
    let left = rig.running[&leader].clone();
    rig.wait("a reason for each group", || {
        left.status().reasons.len() == 2
    })
    .await;
    // No request waits for the commit timeout.
    let refused = try_send(&left, orders).await;
    assert!(matches!(refused, Err(Unavailable::NoQuorum)), "{refused:?}");
    let counters = finished(left.query(GroupId::DATA, Query::Counters(orders))).await;
    assert!(matches!(counters, Err(Unavailable::NoQuorum)));
    assert!(matches!(
        finished(left.fresh()).await,
        Err(Unavailable::NoQuorum)
    ));
    let status = left.status();
    for (group, reason) in status.groups.iter().zip(&status.reasons) {
        // Another node may have led group 0. A follower keeps naming its last leader.
        if let Some(lost) = group.leader {
            assert_eq!((group.id, lost == leader), (GroupId::CATALOG, false));
            assert_eq!(
                *reason,
                format!("node {lost} leads group 0 and cannot be reached")
            );
        } else {
            assert!(reason.contains("no leader with a majority"), "{reason}");
        }
    }
    rig.wait("both other nodes to count as unreachable", || {
        let data = left.status().groups.remove(1);
        let mut members = data.members.iter();
        members.all(|member| member.reachable == Some(member.node == leader))
    })
    .await;
    rig.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_follower_that_is_left_alone_names_the_nodes_that_are_missing() {
    let mut rig = TestCluster::formed(3).await;
    let leader = rig.leader().await;
    let alone = (1..=3).find(|node| *node != leader).unwrap();
    for node in (1..=3).filter(|node| *node != alone) {
        rig.kill(node).await;
    }
    let left = rig.running[&alone].clone();
    let began = Instant::now();
    loop {
        let status = left.cluster_status().await;
        let mut members = status.groups.iter().flat_map(|group| &group.members);
        if members.all(|member| member.reachable == Some(member.node == alone)) {
            break;
        }
        pause(began, status).await;
    }
    rig.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_isolated_follower_serves_no_stale_catalog_and_does_not_disrupt_the_cluster() {
    // A follower that raised its term would disturb every attempt.
    // The gates are returned because dropping one cuts its connections.
    let (rig, _gates, (orders, heard, stale, node)) = undisturbed(async || {
        let (rig, gates) = TestCluster::gated(3).await;
        let steps = async {
            let leaders = [rig.leader_of(0).await, rig.leader_of(1).await];
            let deaf = (1..=3).find(|node| !leaders.contains(node)).unwrap();
            gates[&deaf].set_open(false);
            let (leader, node) = (&rig.running[&leaders[0]], rig.running[&deaf].clone());
            rig.wait("the cut", || !leader.node.peers().reaches(deaf))
                .await;
            let orders = queue(leader, "orders", QueueConfig::default()).await;
            let heard = node.catalog().queues.len();
            // Longer than an election timeout: it asks the others for votes in vain.
            tokio::time::sleep(Duration::from_secs(3)).await;
            let stale = tokio::time::timeout(Duration::from_secs(1), node.fresh()).await;
            gates[&deaf].set_open(true);
            retry(|| node.fresh()).await;
            rig.settle().await;
            (orders, heard, stale, node)
        };
        if let Some(seen) = rig.without_election(steps).await {
            return Some((rig, gates, seen));
        }
        rig.stop().await;
        None
    })
    .await;
    assert_eq!(heard, 0, "it did not hear of the queue");
    assert!(!matches!(stale, Ok(Ok(()))), "{stale:?}");
    assert_eq!(node.catalog().queues.values().next().unwrap().id, orders);
    rig.assert_equal().await;
    rig.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_full_partition_acknowledges_nothing_until_it_heals() {
    let (rig, gates) = TestCluster::gated(3).await;
    let orders = rig.create_orders().await;
    send_text(rig.follower().await.as_ref(), orders, "before").await;
    gates.values().for_each(|gate| gate.set_open(false));
    rig.wait("all nodes to miss both leaders", || {
        rig.running
            .values()
            .all(|node| node.status().reasons.len() == 2)
    })
    .await;
    for node in rig.running.values() {
        let refused = try_send(node, orders).await;
        assert!(matches!(refused, Err(Unavailable::NoQuorum)), "{refused:?}");
    }
    gates.values().for_each(|gate| gate.set_open(true));
    send_text(&rig.running[&1], orders, "after").await;
    let got = receive_some(&rig.running[&2], orders, 10).await;
    assert_eq!(events(&got), [&b"before"[..], b"after"]);
    rig.assert_equal().await;
    rig.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_is_added_catches_up_votes_and_is_removed() {
    let mut rig = TestCluster::formed(3).await;
    let orders = rig.create_orders().await;
    for number in 0..20 {
        send_text(rig.follower().await.as_ref(), orders, &number.to_string()).await;
    }
    let address = free_address();
    rig.dirs.insert(4, millrace_tests::fast_temp_dir().unwrap());
    let change = MemberChange::Add {
        node: 4,
        address: address.clone(),
    };
    let nobody = rig.follower().await.change_members(change.clone()).await;
    assert!(
        matches!(nobody, Err(ChangeError::Unreachable(_))),
        "{nobody:?}"
    );
    rig.members.insert(4, address);
    let fourth = rig.start(4).await;
    rig.wait("the advice to add the node", || {
        let reasons = fourth.status().reasons;
        reasons
            .iter()
            .any(|reason| reason.contains("cluster add 4="))
    })
    .await;
    change_members(rig.follower().await.as_ref(), change.clone()).await;
    // A follower may know of the vote before its leader shows it.
    rig.wait("votes for the fourth", || {
        rig.running.values().all(|node| {
            let members = node.status().groups.into_iter().flat_map(|it| it.members);
            let voters = members.filter(|it| it.node == 4 && it.state != "learner");
            voters.count() == 2
        })
    })
    .await;
    rig.settle().await;
    assert_refused(&rig.running[&1], change, |error| {
        matches!(error, ChangeError::Conflict(_))
    })
    .await;
    send_text(&fourth, orders, "through the fourth").await;
    drop(fourth);
    rig.assert_equal().await;
    let leader = rig.leader().await;
    let change = MemberChange::Remove { node: leader };
    let via = Arc::clone(&rig.running[&(leader % 4 + 1)]);
    change_members(&via, change.clone()).await;
    rig.kill(leader).await;
    rig.settle().await;
    assert_refused(&via, change, |error| {
        matches!(error, ChangeError::NotFound(_))
    })
    .await;
    send_text(
        rig.follower().await.as_ref(),
        orders,
        "without the first leader",
    )
    .await;
    rig.assert_equal().await;
    rig.stop().await;
}
