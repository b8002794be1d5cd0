//! Replicas that leave a node and return.

use std::time::{Duration, Instant};

use millrace_model::admin::layout::{BalancingUpdate, LayoutChange};
use millrace_model::{ClusterAdmin as _, Feature, GroupId, QueueConfig, ReplicatedLog as _};
use openraft::network::{RPCOption, RaftNetworkFactory as _, RaftNetworkV2 as _};
use openraft::raft::{AppendEntriesRequest, VoteRequest};

use super::client::{receive_some, send_text};
use super::life::{events, queue};
use super::rig::{TestCluster, pause};
use crate::peer::network::Network;
use crate::raft::types::{Vote, position};

/// Sets the number of replicas, waits for the moves, and returns the nodes of the data group.
async fn set_replicas(rig: &TestCluster, replicas: u32) -> Vec<u64> {
    rig.wait("the format", || {
        rig.running[&1].catalog().has(Feature::Layout)
    })
    .await;
    let update = BalancingUpdate {
        replicas: Some(replicas),
        ..BalancingUpdate::default()
    };
    let start = Instant::now();
    loop {
        let plan = rig.running[&1]
            .plan(Some(LayoutChange::Balance(update)))
            .await;
        if let Ok(group) = plan.as_ref().map(|it| &it.groups[1])
            && group.leader.is_some()
            && group.nodes.len() == replicas as usize
            && group.joining.is_empty()
            && group.leaving.is_empty()
        {
            return group.nodes.clone();
        }
        pause(start, plan).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_replica_is_deleted_and_its_successor_refuses_the_old_membership() {
    let mut rig = TestCluster::formed(3).await;
    let orders = queue(&rig.running[&1], "orders", QueueConfig::default()).await;
    send_text(&rig.running[&1], orders, "before").await;
    let holder = set_replicas(&rig, 1).await[0];
    let other = holder % 3 + 1;
    rig.wait("the deletion", || {
        let node = &rig.running[&other].node;
        let log = node.log().group(GroupId::DATA);
        node.data().is_empty() && log.last().is_none() && log.read_vote().is_none()
    })
    .await;
    rig.kill(other).await;
    assert!(rig.start(other).await.node.data().is_empty());
    send_text(&rig.running[&other], orders, "without a replica").await;

    assert_eq!(set_replicas(&rig, 3).await, [1, 2, 3]);
    rig.kill(other).await;
    rig.start(other).await;
    let peers = rig.running[&holder].node.peers().clone();
    let member = peers.membership.members.get()[&other].clone();
    let catalog = std::sync::Arc::default();
    let mut peer = Network {
        group: 1,
        peers,
        catalog,
        election_pause: std::sync::Arc::default(),
    }
    .new_client(other, &member)
    .await;
    let (start, option) = (Instant::now(), || RPCOption::new(Duration::from_secs(5)));
    loop {
        let candidacy = VoteRequest::new(Vote::new(1_000, holder), Some(position(1, 1)));
        let heartbeat = AppendEntriesRequest {
            vote: Vote::new_committed(0, holder),
            prev_log_id: None,
            entries: Vec::new(),
            leader_commit: None,
        };
        let errors = [
            peer.vote(candidacy, option()).await.unwrap_err(),
            peer.append_entries(heartbeat, option()).await.unwrap_err(),
        ];
        if errors
            .iter()
            .all(|it| it.to_string().contains("earlier replica"))
        {
            break;
        }
        pause(start, errors).await;
    }

    // Only replicas that have returned are left, and they elect a leader.
    rig.assert_equal().await;
    rig.kill(holder).await;
    let messages = receive_some(&rig.running[&other], orders, 10).await;
    assert_eq!(events(&messages), [&b"before"[..], b"without a replica"]);
    rig.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_limited_copy_takes_its_time_and_can_be_cancelled() {
    let rig = TestCluster::formed(2).await;
    let node = &rig.running[&set_replicas(&rig, 1).await[0]];
    let orders = queue(node, "orders", QueueConfig::default()).await;
    for _ in 0..64 {
        send_text(node, orders, &"x".repeat(1 << 19)).await;
    }
    rig.wait("the purge", || {
        node.node.log().group(GroupId::DATA).purged().is_some()
    })
    .await;
    let start = Instant::now();
    let change = async |change| loop {
        match node.plan(Some(change)).await {
            Ok(plan) => return plan,
            Err(error) => pause(start, error).await,
        }
    };
    let balance = |paused, mib| {
        LayoutChange::Balance(BalancingUpdate {
            replicas: Some(3),
            paused: Some(paused),
            copy_mib_per_second: Some(mib),
            ..BalancingUpdate::default()
        })
    };
    while change(balance(false, 1)).await.groups[1].joining.is_empty() {
        pause(start, "no move").await;
    }
    change(balance(true, 1)).await;
    assert_eq!(
        change(LayoutChange::CancelMove(GroupId::DATA)).await.groups[1]
            .nodes
            .len(),
        1
    );
    set_replicas(&rig, 1).await;

    let resumed = Instant::now();
    loop {
        let group = change(balance(false, 8)).await.groups.remove(1);
        if group.nodes.len() == 2 && group.joining.is_empty() {
            break;
        }
        pause(start, group).await;
    }
    assert!(resumed.elapsed() >= Duration::from_secs(4));
    rig.assert_equal().await;
    rig.stop().await;
}
