//! Certificates of nodes that expire under load, and are replaced while the nodes run.

use std::time::Duration;

use millrace_tests::{Certificates, Cluster, Setting, eventually};

use crate::trial::Trial;
use crate::{alone, clock, seed};

/// Certificates are good for so long.
const YEAR_SECONDS: u64 = 365 * 24 * 3_600;
/// What is left of them when the nodes get them.
const LEFT_SECONDS: u64 = 3;
/// Nodes look every 2 seconds whether files have changed.
const NOTICED: Duration = Duration::from_secs(3);
/// Longest wait for a node to say something.
const SAID_MAX: Duration = Duration::from_secs(30);

#[test]
fn certificates_of_all_nodes_expire_under_load_and_are_replaced_without_a_loss() {
    let _alone = alone();
    let setting = Setting {
        certificates: Some(Certificates::make()),
        ..Setting::default()
    };
    let cluster = Cluster::start_on(3, setting);
    let mut trial = Trial::begin("certificates expire", cluster, seed());
    let nodes = trial.cluster.numbers();
    let last_year = clock::earlier(YEAR_SECONDS - LEFT_SECONDS);
    trial.cluster.certificates().renew(&nodes, &last_year);
    // The nodes take them while they are good.
    std::thread::sleep(Duration::from_secs(LEFT_SECONDS + 1));

    // Connections that stand go on. Whoever comes back now is told why nobody lets him in.
    trial.goes_on(100);
    let leader = trial.leader();
    let follower = trial.others(&[leader])[0];
    trial.cluster.node(follower).kill();
    trial.cluster.node(follower).spawn();
    says(&mut trial, leader, "has expired");
    trial.goes_on(100);

    trial.cluster.certificates().renew(&nodes, &[]);
    trial.cluster.node(follower).get_ready();
    std::thread::sleep(NOTICED);
    trial.cluster.node(leader).kill();
    trial.serves_through(&trial.others(&[leader]));
    trial.cluster.node(leader).restart();
    trial.heals();
    trial.end();
}

/// Waits until the log of a node has these words.
fn says(trial: &mut Trial, node: u64, words: &str) {
    eventually(&format!("node {node} logs: {words}"), SAID_MAX, || {
        trial.cluster.node(node).log().contains(words)
    });
}
