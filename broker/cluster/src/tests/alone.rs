//! A node alone, which others join later.

use std::sync::Arc;
use std::time::Duration;

use millrace_model::log::command::Receive;
use millrace_model::ports::MemberChange;
use millrace_model::{ClusterAdmin as _, GroupId, QueueConfig, QueueId, ReplicatedLog as _};

use super::client::{change_members, receive_some};
use super::life::{events, queue, send};
use super::rig::{TestCluster, free_address};
use crate::group::Group;
use crate::raft::leadership::Leader;
use crate::raft::types::Member;
use crate::{Cluster, ClusterOptions};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_that_was_alone_is_given_a_list_and_joined_by_another() {
    let mut rig = TestCluster::new(2);
    let second = rig.members.remove(&2).unwrap();
    let mut options = rig.options(1);
    options.members.clear();
    let alone = Cluster::start(options).await.unwrap();
    let orders = queue(&alone, "orders", QueueConfig::default()).await;
    send(&alone, orders, vec!["alone".into()]).await;
    alone.stop().await.unwrap();
    drop(alone);
    let first = rig.start(1).await;
    rig.members.insert(2, second.clone());
    let joined = rig.start(2).await;
    let add = MemberChange::Add {
        node: 2,
        address: second,
    };
    change_members(&first, add).await;
    rig.wait("votes for the second", || {
        let mut groups = first.status().groups.into_iter();
        groups.all(|group| {
            group
                .members
                .iter()
                .filter(|it| it.state != "learner")
                .count()
                == 2
        }) && first.node.meta().leader() != Leader::SoleVoter
    })
    .await;
    rig.settle().await;
    // Through the second, which has to know where the first is.
    let got = receive_some(&joined, orders, 10).await;
    assert_eq!(events(&got), [b"alone"]);
    rig.assert_equal().await;
    drop(first);
    drop(joined);
    for node in 1..=2 {
        rig.kill(node).await;
    }
    // Without a list the members are those that were agreed on.
    for node in 1..=2 {
        let mut options = rig.options(node);
        options.members.clear();
        let cluster = Arc::new(Cluster::start(options).await.unwrap());
        rig.running.insert(node, cluster);
    }
    rig.settle().await;
    rig.assert_equal().await;
    rig.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_learner_gets_its_vote_although_the_only_voter_restarts() {
    let mut rig = TestCluster::new(2);
    let address = rig.members.remove(&2).unwrap();
    let first = rig.start(1).await;
    rig.settle().await;
    rig.members.insert(2, address.clone());
    let incarnation = rig.start(2).await.node.membership().own.incarnation;
    // While it is down, the learner cannot be promoted.
    rig.kill(2).await;
    for group in first.node.groups() {
        let learner = Member {
            address: address.clone(),
            incarnation,
        };
        group.raft().add_learner(2, learner, false).await.unwrap();
    }
    drop(first);
    rig.kill(1).await;
    let mut options = rig.options(1);
    options.members.clear();
    let first = Arc::new(Cluster::start(options).await.unwrap());
    rig.running.insert(1, Arc::clone(&first));
    rig.start(2).await;
    let has_two_voters = |group: Arc<Group>| group.raft().voter_ids().count() == 2;
    rig.wait("votes", || first.node.groups().all(has_two_voters))
        .await;
    drop(first);
    rig.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_learner_gets_its_vote_without_a_request_or_an_election() {
    let mut rig = TestCluster::new(2);
    let address = rig.members.remove(&2).unwrap();
    let first = rig.start(1).await;
    rig.settle().await;
    rig.members.insert(2, address.clone());
    let incarnation = rig.start(2).await.node.membership().own.incarnation;
    for group in first.node.groups() {
        let learner = Member {
            address: address.clone(),
            incarnation,
        };
        group.raft().add_learner(2, learner, false).await.unwrap();
    }
    let has_two_voters = |group: Arc<Group>| group.raft().voter_ids().count() == 2;
    rig.wait("votes", || first.node.groups().all(has_two_voters))
        .await;
    drop(first);
    rig.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_alone_needs_no_peers_and_stays_alone() {
    let dir = millrace_tests::fast_temp_dir().unwrap();
    let options = ClusterOptions::new(dir.path(), 1);
    let cluster = Cluster::start(options.clone()).await.unwrap();
    assert_eq!(cluster.node.meta().leader(), Leader::SoleVoter);
    cluster.fresh().await.unwrap();
    let add = MemberChange::Add {
        node: 2,
        address: free_address(),
    };
    let refused = cluster.change_members(add).await.unwrap_err();
    assert!(
        refused.to_string().contains("cannot reach node 1"),
        "{refused}"
    );
    let remove = MemberChange::Remove { node: 1 };
    let refused = cluster.change_members(remove).await.unwrap_err();
    assert!(refused.to_string().contains("only member"), "{refused}");
    let receive = Receive {
        queue: QueueId(99),
        max: 1,
        visibility_ms: None,
        nonce: 1,
        max_per_key: None,
    };
    let missing = cluster.receive(GroupId::DATA, receive, Duration::ZERO);
    assert!(missing.await.unwrap().is_err());
    cluster.stop().await.unwrap();
    drop(cluster);
    let wrong = ClusterOptions::new(dir.path(), 2);
    let Err(refused) = Cluster::start(wrong).await else {
        panic!("the data of another node")
    };
    assert!(refused.to_string().contains("data of node 1"), "{refused}");
}
