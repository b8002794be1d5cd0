//! What nodes say of who leads.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use millrace_model::ReplicatedLog as _;

use super::rig::TestCluster;
use crate::Cluster;

/// Group, term and leader of each group that has a leader.
fn leaders(node: &Cluster) -> impl Iterator<Item = (u32, u64, u64)> {
    let groups = node.status().groups.into_iter();
    groups.filter_map(|group| Some((group.id.0, group.term, group.leader?)))
}

fn watch(node: &Cluster, is_over: &AtomicBool) -> BTreeSet<(u32, u64, u64)> {
    let mut seen = BTreeSet::new();
    while !is_over.load(Ordering::Relaxed) {
        seen.extend(leaders(node));
        // Spinning would starve the nodes, and those of other tests.
        std::thread::yield_now();
    }
    seen
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_status_never_names_the_leader_of_another_term() {
    let rig = TestCluster::formed(3).await;
    let is_over = Arc::new(AtomicBool::new(false));
    let watchers = rig.running.values().map(|node| {
        let (node, is_over) = (Arc::clone(node), Arc::clone(&is_over));
        std::thread::spawn(move || watch(&node, &is_over))
    });
    let watchers: Vec<_> = watchers.collect();
    let mut seen = BTreeSet::new();
    for turn in 0..12 {
        let node = turn % 3 + 1;
        rig.transfer(node).await;
        seen.extend(leaders(&rig.running[&node]));
    }
    is_over.store(true, Ordering::Relaxed);
    for watcher in watchers {
        seen.extend(watcher.join().unwrap());
    }
    let mut leaders = BTreeMap::new();
    for (group, term, leader) in seen {
        let first = *leaders.entry((group, term)).or_insert(leader);
        assert_eq!(first, leader, "group {group}, term {term}");
    }
    assert!(leaders.len() > 6, "{leaders:?}");
    rig.stop().await;
}
