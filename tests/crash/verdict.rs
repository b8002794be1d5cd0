//! The invariants that are checked at the end of every crash test.

use std::path::{Path, PathBuf};

use millrace_tests::{Broker, Cluster, Figures, Load, cli};
use serde_json::Value;

/// Checks the history of the load, stops the broker, and audits its data directory.
pub(crate) fn judge(broker: &mut Broker, load: &Load) -> Figures {
    let figures = keeps_its_promises(load);
    println!("{figures:?}, {} deliveries", load.deliveries());
    assert!(broker.stop().success());
    audit(broker.data());
    figures
}

/// Checks the history of the load, waits until all nodes have caught up, kills them, and audits
/// their data directories. Each must equal a replay of its log, and all must be equal at the same
/// index.
pub(crate) fn judge_cluster(cluster: &mut Cluster, load: &Load) -> Figures {
    let figures = keeps_its_promises(load);
    cluster.wait_until_level();
    // A graceful stop would hand over leadership, which writes an entry that the nodes that
    // stopped earlier do not have.
    let nodes = cluster.numbers();
    nodes.iter().for_each(|node| cluster.node(*node).kill());
    let data = nodes
        .iter()
        .map(|node| cluster.node(*node).data().to_owned());
    let data: Vec<PathBuf> = data.collect();
    let left: Vec<Vec<GroupLeft>> = std::thread::scope(|scope| {
        let audits = data.iter().map(|data| scope.spawn(move || audit(data)));
        let audits: Vec<_> = audits.collect();
        let left = audits.into_iter().map(|it| it.join().expect("it passes"));
        left.collect()
    });
    for (node, other) in nodes.iter().zip(&left) {
        assert_eq!(*other, left[0], "node {node} and node {}", nodes[0]);
    }
    figures
}

/// Asserts that the history has no violations.
fn keeps_its_promises(load: &Load) -> Figures {
    let violations = load.history().violations();
    let figures = load.history().figures();
    assert!(
        figures.acknowledged > 100,
        "a load that was no load proves nothing"
    );
    assert_eq!(violations, [], "{} promises broken", violations.len());
    assert_eq!(figures.lost, 0);
    figures
}

/// The state of one group in a data directory.
#[derive(Debug, PartialEq, Eq)]
struct GroupLeft {
    group: u64,
    last_index: u64,
    digest: String,
}

/// Asserts that the offline audit passes, and that the tables equal a replay of the log.
fn audit(data: &Path) -> Vec<GroupLeft> {
    let audit = cli("check --output json").arg(data).run().json();
    let groups = audit["groups"].as_array().expect("groups");
    assert!(groups.len() >= 2, "the catalog and the data: {audit}");
    groups.iter().map(audited).collect()
}

fn audited(group: &Value) -> GroupLeft {
    assert_eq!(group["violations"], serde_json::json!([]), "{group}");
    // A purged log has too few entries for a replay.
    let replay = &group["replay_digest"];
    assert!(replay.is_null() || *replay == group["digest"], "{group}");
    GroupLeft {
        group: group["group"].as_u64().expect("a number"),
        last_index: group["last_index"].as_u64().expect("an index"),
        digest: group["digest"].as_str().expect("a digest").to_owned(),
    }
}
