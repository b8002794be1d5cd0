//! Nodes that are cut off, or are no members any more.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use millrace_model::ports::{ChangeError, MemberChange};
use millrace_model::{ClusterAdmin as _, FormatVersion, ReplicatedLog as _, Unavailable};
use openraft::EntryPayload;

use super::client::{change_members, send_text};
use super::nodes::try_send;
use super::rig::{TIMEOUT, TestCluster, pause, undisturbed};
use crate::group::Group;
use crate::raft::types::Membership;
use crate::{Cluster, group::members};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_request_in_flight_ends_soon_when_its_leader_is_cut_off() {
    let (rig, gates, orders, answered, refused) = undisturbed(async || {
        let (rig, gates) = TestCluster::gated(3).await;
        let orders = rig.create_orders().await;
        let number = rig.leader().await;
        let leader = rig.running[&number].clone();
        gates.values().for_each(|gate| gate.set_open(false));
        let is_cut = |node| node == number || !leader.node.peers().reaches(node);
        rig.wait("the cut", || (1..=3).all(is_cut)).await;
        let group = &leader.node.data()[0];
        let proposed = || group.load().proposed.load(Ordering::Relaxed);
        let before = proposed();
        let behind = async {
            rig.wait("the first proposal", || {
                proposed() > before || !group.is_leader()
            })
            .await;
            try_send(&leader, orders).await
        };
        // Under its lease it still takes commits. Neither waits for the commit timeout.
        let (answered, refused) = tokio::join!(try_send(&leader, orders), behind);
        if proposed() > before && !matches!(answered, Err(Unavailable::NoQuorum)) {
            return Some((rig, gates, orders, answered, refused));
        }
        rig.stop().await;
        None
    })
    .await;
    assert!(
        matches!(answered, Err(Unavailable::OutcomeUnknown)),
        "{answered:?}"
    );
    assert!(
        matches!(refused, Err(Unavailable::NoQuorum)),
        "what was never proposed is refused: {refused:?}"
    );
    gates.values().for_each(|gate| gate.set_open(true));
    send_text(&rig.running[&1], orders, "after").await;
    rig.assert_equal().await;
    rig.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_removed_node_reports_its_removal_and_does_not_stand_for_election() {
    let mut rig = TestCluster::formed(3).await;
    let leader = rig.leader_of(0).await;
    let gone = (1..=3).find(|node| *node != leader).unwrap();
    rig.kill(gone).await;
    let asked = rig.running[&leader].clone();
    let remove = MemberChange::Remove { node: gone };
    change_members(&asked, remove).await;
    let back = rig.start(gone).await;
    let says = |node: &Cluster, part: &str| {
        let reasons = node.status().reasons;
        reasons.iter().any(|reason| reason.contains(part))
    };
    rig.wait("word of the removal", || {
        assert!(says(&back, ""), "it is never ready");
        says(&back, "was removed from the cluster")
    })
    .await;
    let asks = || {
        let votes = &back.node.peers().counters.control;
        votes
            .iter()
            .map(|count| count.load(Ordering::Relaxed))
            .sum::<u64>()
    };
    // A request that began before may still end. Then none comes for several election timeouts.
    let start = Instant::now();
    loop {
        let before = asks();
        tokio::time::sleep(Duration::from_secs(3)).await;
        if asks() == before {
            break;
        }
        pause(start, "it asks for votes").await;
    }
    let address = rig.members[&gone].clone();
    let add = MemberChange::Add {
        node: gone,
        address,
    };
    change_members(&asked, add).await;
    rig.wait("the node to be ready again", || {
        back.status().reasons.is_empty()
    })
    .await;
    // Removed while it runs: it is told no more than if it had been away.
    let remove = MemberChange::Remove { node: gone };
    rig.wait("votes for it", || {
        let groups = asked.status().groups.into_iter();
        let mut members = groups.flat_map(|group| group.members);
        members.all(|member| member.state != "learner")
    })
    .await;
    change_members(&asked, remove).await;
    rig.wait("word of the removal", || {
        says(&back, "was removed from the cluster")
    })
    .await;
    drop((back, asked));
    rig.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_follower_is_not_ready_while_its_leader_has_no_majority() {
    let mut rig = TestCluster::formed(4).await;
    let leader = rig.leader_of(0).await;
    let others = Vec::from_iter((1..=4).filter(|node| *node != leader));
    rig.kill(others[0]).await;
    rig.kill(others[1]).await;
    let follower = rig.running[&others[2]].clone();
    rig.wait("the follower's objection", || {
        let mut reasons = follower.status().reasons.into_iter();
        reasons.any(|it| it == "group 0 has no leader with a majority")
    })
    .await;
    rig.start(others[0]).await;
    rig.wait("readiness", || follower.status().reasons.is_empty())
        .await;
    drop(follower);
    rig.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_that_its_leader_cannot_reach_is_not_ready() {
    let (rig, gates) = TestCluster::gated(3).await;
    let follower = rig.follower().await;
    let reasons = || follower.status().reasons;
    rig.wait("readiness", || reasons().is_empty()).await;
    // The node's own connections to the others stay open.
    gates[&follower.status().node].set_open(false);
    rig.wait("the objection", || !reasons().is_empty()).await;
    gates[&follower.status().node].set_open(true);
    rig.wait("readiness", || reasons().is_empty()).await;
    drop(follower);
    rig.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_new_cluster_is_not_ready_before_it_has_its_format() {
    let mut rig = TestCluster::new(3);
    for node in 1..=3 {
        rig.start(node).await;
    }
    let is_ready = |node: &Arc<Cluster>| {
        let is_ready = node.status().reasons.is_empty();
        assert!(!is_ready || node.catalog().version == FormatVersion::MAX);
        is_ready
    };
    let ready = || rig.running.values().filter(|it| is_ready(it)).count();
    rig.wait("readiness", || ready() == 3).await;
    rig.stop().await;
}

/// Seed 1340 of the simulation: the removal met another change in one group and took the node from
/// group 0 all the same, where that one went on to lead and nobody heard it but for its heartbeats.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn group_0_keeps_a_node_that_another_group_cannot_let_go_yet() {
    // Another node that becomes leader finishes the change. Then the test starts over.
    let (rig, leader, gone, changing, refused) = undisturbed(async || {
        let rig = TestCluster::with_groups(3, 2).await;
        let leader = rig.leader_of(2).await;
        let gone = (1..=3).find(|node| *node != leader).unwrap();
        let group = Arc::clone(&rig.running[&leader].node.data()[1]);
        let changing = group.begin_change();
        if half_remove(&group, gone).await {
            let remove = MemberChange::Remove { node: gone };
            let result = rig.running[&leader].change_members(remove).await;
            let is_decided = !matches!(result, Err(ChangeError::Unavailable(_)));
            if is_decided && group.is_leader() && members::is_half_done(&group) {
                return Some((rig, leader, gone, changing, result.unwrap_err()));
            }
        }
        rig.stop().await;
        None
    })
    .await;
    assert!(
        matches!(&refused, ChangeError::Conflict(reason) if reason.contains("in progress")),
        "{refused:?}"
    );
    assert!(
        refused.to_string().contains("repeat the request"),
        "group 1 has let it go: {refused}"
    );
    let (members, _) = rig.running[&leader].node.meta().members().await.unwrap();
    assert!(members.contains(&gone), "group 0 keeps it: {members:?}");
    // Whoever asks again once the change is finished gets what was asked for.
    drop(changing);
    let node = &rig.running[&leader];
    change_members(node, MemberChange::Remove { node: gone }).await;
    rig.wait("the removal from group 0", || {
        let members = node.status().groups.remove(0).members;
        members.iter().all(|member| member.node != gone)
    })
    .await;
    rig.stop().await;
}

/// Does the first of the two steps with which a leader of an earlier release takes a vote away.
/// False if the group is not led here, or the step was refused or overtaken.
async fn half_remove(group: &Group, node: u64) -> bool {
    let Ok((nodes, voters)) = members::settled(group) else {
        return false;
    };
    let rest = &voters - &BTreeSet::from([node]);
    let joint = Membership::new(vec![voters, rest], nodes).unwrap();
    let raft = group.raft();
    let appended = raft.append_membership(joint, EntryPayload::Blank, []);
    if appended.await.is_err() {
        return false;
    }
    let start = Instant::now();
    while !members::is_half_done(group) {
        if !group.is_leader() || start.elapsed() > TIMEOUT / 4 {
            return false;
        }
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
    true
}
