//! Several nodes in one process, over real sockets, logs and tables.

use std::collections::BTreeMap;
use std::fmt::Debug;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::{Duration, Instant};

use millrace_model::ports::MemberChange;
use millrace_model::{
    FormatVersion, GroupId, Query, QueryResponse, QueueConfig, QueueId, ReplicatedLog as _,
};
use prometheus_client::encoding::text::encode_registry;
use prometheus_client::registry::Registry;
use tempfile::TempDir;

use super::client::change_members;
use super::gate::Gate;
use super::life::queue;
use crate::{Cluster, ClusterOptions};

/// Longest that anything here may take: machines that build beside are slow.
pub(super) const TIMEOUT: Duration = Duration::from_secs(90);

/// A timeout that no test waits for: whatever ends within [`TIMEOUT`] has another cause.
pub(super) const NEVER: Duration = Duration::from_secs(3_600);

/// Pauses a polling loop that began at `start`, and fails it after [`TIMEOUT`].
pub(super) async fn pause(start: Instant, state: impl Debug) {
    assert!(start.elapsed() < TIMEOUT, "timed out: {state:#?}");
    tokio::time::sleep(Duration::from_millis(20)).await;
}

/// Waits until a condition holds.
pub(super) async fn eventually(what: &str, holds: impl Fn() -> bool) {
    let start = Instant::now();
    while !holds() {
        pause(start, what).await;
    }
}

/// Awaits a future that must not hang.
pub(super) async fn finished<T>(future: impl Future<Output = T>) -> T {
    tokio::time::timeout(TIMEOUT, future).await.expect("hangs")
}

/// Runs a scenario that depends on Raft's timers. It returns `None` if a stall of the machine broke
/// its premise, and then starts over. A failed assertion is never retried.
pub(super) async fn undisturbed<T>(scenario: impl AsyncFn() -> Option<T>) -> T {
    for _ in 0..10 {
        if let Some(result) = scenario().await {
            return result;
        }
    }
    panic!("every attempt was disturbed by an election");
}

/// Directories and addresses of nodes, which run or not.
pub(super) struct TestCluster {
    pub(super) dirs: BTreeMap<u64, TempDir>,
    /// Where nodes listen that have a gate before them.
    behind: BTreeMap<u64, String>,
    pub(super) members: BTreeMap<u64, String>,
    pub(super) running: BTreeMap<u64, Arc<Cluster>>,
    /// Nodes that run as an older broker would: the newest format that each supports.
    pub(super) formats: BTreeMap<u64, FormatVersion>,
    /// Nodes whose logs have segments of another size, in bytes.
    pub(super) segment_bytes: BTreeMap<u64, u32>,
    /// What nodes are told of data groups when they start.
    pub(super) data_groups: Option<u32>,
    /// Overrides the default.
    pub(super) commit_timeout: Option<Duration>,
}

/// An address of this process alone (Linux has 16 million loopback addresses): no other test, and
/// no outgoing connection, ever takes it while its node is down.
pub(super) fn free_address() -> String {
    static GIVEN: AtomicU32 = AtomicU32::new(0);
    let (process, given) = (std::process::id(), GIVEN.fetch_add(1, Ordering::Relaxed));
    let (high, low) = (128 + process / 250 % 120, process % 250);
    format!(
        "127.{high}.{low}.{}:{}",
        1 + given % 250,
        7_500 + given / 250
    )
}

/// What a scrape shows of a node.
pub(super) fn scrape(node: &Cluster) -> String {
    let mut registry = Registry::default();
    node.register_metrics(&mut registry);
    let mut text = String::new();
    encode_registry(&mut text, &registry).unwrap();
    text
}

impl TestCluster {
    pub(super) fn new(nodes: u64) -> Self {
        let mut rig = Self {
            dirs: BTreeMap::new(),
            behind: BTreeMap::new(),
            members: BTreeMap::new(),
            running: BTreeMap::new(),
            formats: BTreeMap::new(),
            segment_bytes: BTreeMap::new(),
            data_groups: None,
            commit_timeout: None,
        };
        for node in 1..=nodes {
            rig.dirs
                .insert(node, millrace_tests::fast_temp_dir().unwrap());
            rig.members.insert(node, free_address());
        }
        rig
    }

    pub(super) fn options(&self, node: u64) -> ClusterOptions {
        let mut options = ClusterOptions::new(self.dirs[&node].path(), node);
        options.log.segment_bytes = self.segment_bytes.get(&node).copied().unwrap_or(1 << 20);
        options.log.reports_ideal_disk = true;
        options.snapshot_bytes = 16 << 20;
        options.data_groups = self.data_groups;
        options.commit_timeout = self.commit_timeout.unwrap_or(options.commit_timeout);
        options.members = self.members.clone();
        options.version_steady = Duration::from_millis(500);
        options.format_version_max = self
            .formats
            .get(&node)
            .copied()
            .unwrap_or(FormatVersion::MAX);
        let listen = self.behind.get(&node).unwrap_or(&self.members[&node]);
        options.peer_listen = listen.parse().unwrap();
        options
    }

    pub(super) async fn start(&mut self, node: u64) -> Arc<Cluster> {
        let cluster = Arc::new(Cluster::start(self.options(node)).await.unwrap());
        self.running.insert(node, Arc::clone(&cluster));
        cluster
    }

    /// Starts all nodes, and waits for their leaders. Unless the test has set their formats, it
    /// also waits for the newest one, since commands have other effects until then.
    pub(super) async fn start_all(&mut self) {
        for node in self.dirs.keys().copied().collect::<Vec<_>>() {
            self.start(node).await;
        }
        self.settle().await;
        if self.formats.is_empty() {
            self.raised().await;
        }
    }

    /// Waits until all running nodes are at the newest format.
    pub(super) async fn raised(&self) {
        self.wait("the raise on all nodes", || {
            let mut nodes = self.running.values();
            nodes.all(|node| node.catalog().version == FormatVersion::MAX)
        })
        .await;
    }

    pub(super) async fn formed(nodes: u64) -> Self {
        let mut rig = Self::new(nodes);
        rig.start_all().await;
        rig
    }

    /// The same, with several data groups.
    pub(super) async fn with_groups(nodes: u64, groups: u32) -> Self {
        let mut rig = Self::new(nodes);
        rig.data_groups = Some(groups);
        rig.start_all().await;
        rig
    }

    /// The same, each node with a gate before it.
    pub(super) async fn gated(nodes: u64) -> (Self, BTreeMap<u64, Gate>) {
        let mut rig = Self::new(nodes);
        rig.commit_timeout = Some(NEVER);
        let mut gates = BTreeMap::new();
        for node in 1..=nodes {
            let target = rig.members[&node].clone();
            let gate = Gate::before(target.clone()).await;
            rig.behind.insert(node, target);
            rig.members.insert(node, gate.address.to_string());
            gates.insert(node, gate);
        }
        rig.start_all().await;
        (rig, gates)
    }

    /// Waits until all that run know the members, and the same leader of every group.
    pub(super) async fn settle(&self) {
        self.wait("a leader of every group", || {
            let groups = |node: &Arc<Cluster>| {
                let groups = node.status().groups.into_iter();
                groups.map(|group| group.leader).collect::<Vec<_>>()
            };
            let all: Vec<_> = self.running.values().map(groups).collect();
            let runs = |leader: &Option<u64>| {
                leader.is_some_and(|leader| self.running.contains_key(&leader))
            };
            let knows_members = |node: &Arc<Cluster>| !node.membership.members.get().is_empty();
            self.running.values().all(knows_members)
                && all.iter().all(|one| *one == all[0] && one.iter().all(runs))
        })
        .await;
    }

    pub(super) async fn wait(&self, what: &str, holds: impl Fn() -> bool) {
        let start = Instant::now();
        while !holds() {
            let states: Vec<_> = self.running.values().map(|node| node.status()).collect();
            pause(start, (what, states)).await;
        }
    }

    /// The leader of a group in its newest term. Waits for the end of an election.
    pub(super) async fn leader_of(&self, group: usize) -> u64 {
        let start = Instant::now();
        loop {
            let views = self
                .running
                .values()
                .map(|node| node.status().groups.remove(group));
            let newest = views.max_by_key(|view| (view.term, view.leader)).unwrap();
            match newest.leader {
                Some(leader) if self.running.contains_key(&leader) => return leader,
                _ => pause(start, newest).await,
            }
        }
    }

    /// The leader of the first data group.
    pub(super) async fn leader(&self) -> u64 {
        self.leader_of(1).await
    }

    pub(super) async fn follower(&self) -> Arc<Cluster> {
        let leader = self.leader().await;
        let other = self.running.iter().find(|(node, _)| **node != leader);
        Arc::clone(other.unwrap().1)
    }

    /// Creates the queue `orders` through a follower.
    pub(super) async fn create_orders(&self) -> QueueId {
        let follower = self.follower().await;
        queue(&follower, "orders", QueueConfig::default()).await
    }

    /// Makes `node` the leader of all groups, by a request to node 1.
    pub(super) async fn transfer(&self, node: u64) {
        let (start, group) = (Instant::now(), None);
        loop {
            change_members(&self.running[&1], MemberChange::Transfer { node, group }).await;
            if self.leader().await == node {
                return;
            }
            pause(start, "another node leads").await;
        }
    }

    /// Transfers the leadership of the first data group, as a stopping node does.
    pub(super) async fn hand_over(&self) {
        let (start, old) = (Instant::now(), self.leader().await);
        while self.leader().await == old {
            self.running[&old].hand_over().await;
            pause(start, "the leader stays").await;
        }
    }

    /// The newest term of each group.
    fn terms(&self) -> Vec<u64> {
        let terms = self.running.values().map(|node| {
            let groups = node.status().groups.into_iter();
            groups.map(|group| group.term).collect::<Vec<_>>()
        });
        let newest =
            |a: Vec<u64>, b: Vec<u64>| a.into_iter().zip(b).map(|(a, b)| a.max(b)).collect();
        terms.reduce(newest).unwrap()
    }

    /// The result of `steps`, or `None` as soon as any group holds an election.
    pub(super) async fn without_election<T>(&self, steps: impl Future<Output = T>) -> Option<T> {
        let terms = self.terms();
        tokio::select! {
            result = steps => (self.terms() == terms).then_some(result),
            () = self.wait("the end of the steps", || self.terms() != terms) => None,
        }
    }

    /// Drops a node as a crash would: nothing is handed over.
    pub(super) async fn kill(&mut self, node: u64) {
        let cluster = self.running.remove(&node).unwrap();
        cluster.stop().await.unwrap();
        let left = Arc::downgrade(&cluster.node);
        drop(cluster);
        self.wait("end of the node", || left.strong_count() == 0)
            .await;
    }

    /// The digests of all groups on all nodes, once all have applied the same.
    pub(super) async fn assert_equal(&self) {
        let start = Instant::now();
        loop {
            let mut digests = Vec::new();
            for node in self.running.values() {
                let mut own = Vec::new();
                for group in [GroupId::CATALOG, GroupId::DATA] {
                    match node.query(group, Query::Audit).await.unwrap() {
                        QueryResponse::Audit(audit) => {
                            assert_eq!(audit.violations, Vec::<String>::new());
                            own.push(audit.digest);
                        }
                        other => panic!("{other:?}"),
                    }
                }
                digests.push(own);
            }
            if digests.iter().all(|own| *own == digests[0]) {
                return;
            }
            pause(start, ("the tables differ", digests)).await;
        }
    }

    pub(super) async fn stop(self) {
        for node in self.running.values() {
            node.stop().await.unwrap();
        }
    }
}
