//! A monitored cluster under load into which a test injects faults, and the final checks.

use std::time::{Duration, Instant};

use millrace_tests::{Client, Cluster, Load, Stall, Watch};
use serde_json::json;

use crate::table::Run;
use crate::verdict::judge_cluster;
use crate::{DATA_GROUP, deadlines};

/// Every node must serve within this time after a fault has ended.
const HEALED: Duration = Duration::from_secs(10);
/// The timeout of that wait. It is longer, so that a late recovery is reported with its duration.
const TIMEOUT: Duration = Duration::from_secs(60);

/// Makes the leader of the data group lead all groups. The controller respects that choice.
pub(crate) fn one_leads_all(cluster: &Cluster) -> u64 {
    cluster.wait("one node to lead all groups", |cluster| {
        let leader = cluster.leader(DATA_GROUP)?;
        let client = Client::patient(&cluster.url(leader), HEALED);
        let body = json!({ "node": leader }).to_string();
        let headers = [("content-type", "application/json")];
        let path = "/v1/cluster/transfer";
        let response = client.call("POST", path, &headers, Some(body.as_bytes()));
        let groups = cluster.view(leader)?;
        let leads_all = groups.iter().all(|it| it.leader == Some(leader));
        (response.ok()?.status < 300 && leads_all).then_some(leader)
    })
}

/// One run of one fault on one cluster.
pub(crate) struct CrashRun {
    pub(crate) load: Load,
    pub(crate) run: Run,
    watch: Watch,
    /// Dropped last, so that no client outlives its addresses.
    pub(crate) cluster: Cluster,
}

impl CrashRun {
    /// Starts the load, and a monitor that checks that no term has two leaders.
    pub(crate) fn begin(fault: &'static str, cluster: Cluster, seed: u64) -> Self {
        let load = Load::start(&cluster.urls(), seed);
        let watch = Watch::start(&cluster.urls());
        Self {
            load,
            run: Run::new(fault),
            watch,
            cluster,
        }
    }

    /// Makes the data group's leader lead all groups, and returns it.
    pub(crate) fn leader(&self) -> u64 {
        one_leads_all(&self.cluster)
    }

    /// All nodes except the given ones.
    pub(crate) fn others(&self, but: &[u64]) -> Vec<u64> {
        let nodes = self.cluster.numbers();
        nodes
            .into_iter()
            .filter(|node| !but.contains(node))
            .collect()
    }

    /// Records and returns the time until one of these nodes acknowledges a publish.
    pub(crate) fn serves_through(&mut self, nodes: &[u64]) -> Duration {
        let doors: Vec<String> = nodes.iter().map(|node| self.cluster.url(*node)).collect();
        let took = deadlines::served(&self.load, &doors);
        self.run.fail_overs.push(took);
        took
    }

    /// Waits until each node acknowledges a publish again, and returns the elapsed time.
    pub(crate) fn heals(&self) -> Duration {
        let began = Instant::now();
        for node in self.cluster.numbers() {
            let door = [self.cluster.url(node)];
            let took = self.load.probe(&door, TIMEOUT);
            assert!(took.is_some(), "node {node} serves nothing");
        }
        let took = began.elapsed();
        deadlines::kept(&self.load, "to heal", began, took, HEALED);
        took
    }

    /// Waits for `events` more deliveries.
    pub(crate) fn goes_on(&self, events: u64) {
        let before = self.load.deliveries();
        self.cluster.wait("the load to go on", |_| {
            (self.load.deliveries() >= before + events).then_some(())
        });
    }

    /// Records and returns the longest stall since the last call.
    pub(crate) fn stalled(&mut self) -> Stall {
        let stall = self.load.stall();
        self.run.stall = self.run.stall.max(stall.took);
        stall
    }

    /// Drains the queues, and checks the history and the disks.
    pub(crate) fn end(mut self) {
        self.stalled();
        self.load.drain();
        let terms = self.watch.end();
        let figures = judge_cluster(&mut self.cluster, &self.load);
        println!("{terms} terms, one leader in each");
        self.run.record(figures);
    }
}
