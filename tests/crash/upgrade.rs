//! A rolling upgrade of three nodes under load, and a downgrade that must be refused.
//!
//! Old and new brokers are the same binary, configured with different maximum format versions, so
//! this tests the version gate rather than the differences between releases.

use std::collections::BTreeMap;
use std::hash::{DefaultHasher, Hasher as _};
use std::path::{Path, PathBuf};
use std::time::Duration;

use millrace_tests::{Client, Cluster, Load, Setting};
use serde_json::{Value, json};

use crate::table::Run;
use crate::verdict::judge_cluster;
use crate::{alone, deadlines, seed};

/// The variable that limits the format version that a broker supports.
const VERSION_MAX: &str = "MILLRACE_FORMAT_VERSION_MAX";

/// The version that the upgrade begins with.
const FIRST: u64 = 1;

/// The version that the upgrade ends at.
const NEWEST: u64 = millrace_model::FormatVersion::MAX.0 as u64;

/// The node that is upgraded last. For a while, it alone holds the cluster at the old version.
const LAST: u64 = 3;

/// Longer than the members must have supported a version before the cluster is raised to it.
const A_WHILE: Duration = Duration::from_secs(5);

#[test]
fn a_rolling_upgrade_loses_nothing_and_a_way_back_is_refused() {
    let _alone = alone();
    let seed = seed();
    let mut cluster = start_old();
    let mut load = Load::start(&cluster.urls(), seed);

    for node in cluster.numbers() {
        if node == LAST {
            std::thread::sleep(A_WHILE);
        }
        assert_eq!(
            versions(&cluster),
            vec![FIRST; node as usize - 1],
            "before {node}"
        );
        upgrade(&mut cluster, &load, node);
    }

    cluster.wait("the raise on all nodes", |cluster| {
        (versions(cluster) == [NEWEST; 3]).then_some(())
    });
    says_so(&cluster);
    let stall = load.stall();
    refuses_the_way_back(&mut cluster, 2);

    load.drain();
    let figures = judge_cluster(&mut cluster, &load);
    let mut run = Run::new("rolling upgrade");
    run.stall = stall.took;
    run.record(figures);
    println!(
        "rolling upgrade: longest stall {:.2?}; {figures:?}",
        stall.took
    );
}

/// Three nodes of the first version.
fn start_old() -> Cluster {
    let old = || vec![(VERSION_MAX.to_owned(), FIRST.to_string())];
    let setting = Setting {
        environment: (1..=3).map(|node| (node, old())).collect(),
        ..Setting::default()
    };
    Cluster::start_on(3, setting)
}

/// From the next start on, the node supports formats up to this one.
fn support(cluster: &mut Cluster, node: u64, version: u64) {
    cluster.node(node).set(VERSION_MAX, &version.to_string());
}

fn upgrade(cluster: &mut Cluster, load: &Load, node: u64) {
    assert!(cluster.node(node).stop().success());
    support(cluster, node, NEWEST);
    cluster.node(node).restart();
    let served = deadlines::served(load, &[cluster.url(node)]);
    println!("node {node} upgraded; it serves after {served:.2?}");
}

fn status(cluster: &Cluster, node: u64) -> Value {
    Client::new(&cluster.url(node))
        .get("/v1/cluster")
        .with(200)
        .json()
}

/// The cluster's format version, as reported by each upgraded node.
fn versions(cluster: &Cluster) -> Vec<u64> {
    let answers = cluster
        .numbers()
        .into_iter()
        .map(|node| status(cluster, node));
    let is_new = |answer: &Value| {
        let nodes = answer["nodes"].as_array().cloned().unwrap_or_default();
        let mut own = nodes.iter().filter(|node| node["node"] == answer["node"]);
        own.any(|own| own["format_version_max"] == NEWEST)
    };
    let answers = answers.filter(is_new);
    answers
        .map(|answer| answer["format_version"].as_u64().expect("a number"))
        .collect()
}

/// Checks that the status lists the formats of every node, and that the command shows the new one.
fn says_so(cluster: &Cluster) {
    // The node that restarted last counts as up only after its next health poll.
    let nodes = cluster.wait("all nodes to be up", |cluster| {
        let nodes = status(cluster, 1)["nodes"].take();
        let are_up = nodes.as_array()?.iter().all(|node| node["up"] == true);
        are_up.then_some(nodes)
    });
    let one = |node| {
        json!({"node": node, "format_version_min": FIRST, "format_version_max": NEWEST,
            "address": cluster.member(node).split_once('=').unwrap().1, "up": true})
    };
    assert_eq!(nodes, json!([one(1), one(2), one(3)]));
    let said = cluster.command(1, &["status", "--output", "json"]).stdout;
    assert!(
        said.contains(&format!("\"format_version\": {NEWEST}"))
            || said.contains(&format!("\"format_version\":{NEWEST}")),
        "{said}"
    );
}

/// Checks that a downgraded node exits with the reason and leaves its data unchanged, and that it
/// starts again with the new version.
fn refuses_the_way_back(cluster: &mut Cluster, node: u64) {
    assert!(cluster.node(node).stop().success());
    let data = cluster.node(node).data().to_owned();
    let before = files(&data);
    support(cluster, node, FIRST);
    let end = cluster.node(node).try_restart().expect_err("refused");
    assert!(!end.success());
    let said = cluster.node(node).log();
    let is_told =
        said.contains(&format!("format {NEWEST}")) && said.contains("start the newer broker");
    assert!(is_told, "{said}");
    println!("the way back: {}", said.trim());
    assert!(
        files(&data) == before,
        "the data of node {node} is untouched"
    );
    support(cluster, node, NEWEST);
    cluster.node(node).restart();
}

/// All files under `dir`, with a digest of their contents.
pub(crate) fn files(dir: &Path) -> BTreeMap<PathBuf, u64> {
    let mut found = BTreeMap::new();
    for entry in std::fs::read_dir(dir).expect("a directory") {
        let path = entry.expect("an entry").path();
        if path.is_dir() {
            found.extend(files(&path));
            continue;
        }
        let mut hasher = DefaultHasher::new();
        hasher.write(&std::fs::read(&path).expect("a file"));
        found.insert(path, hasher.finish());
    }
    found
}
