//! Certificates of nodes that expire under load, and are replaced while the nodes run.

use std::time::Duration;

use millrace_tests::{Certificates, Cluster, Setting, eventually};

use crate::trial::CrashRun;
use crate::{alone, clock, seed};

/// The validity period of a certificate.
const YEAR_SECONDS: u64 = 365 * 24 * 3_600;
/// The remaining validity when the nodes get their certificates.
const LEFT_SECONDS: u64 = 3;
/// Nodes check for changed files every 2 seconds.
const NOTICED: Duration = Duration::from_secs(3);
/// The longest wait for a log message.
const SAID_MAX: Duration = Duration::from_secs(30);

#[test]
fn certificates_of_all_nodes_expire_under_load_and_are_replaced_without_a_loss() {
    let _alone = alone();
    let setting = Setting {
        certificates: Some(Certificates::make()),
        ..Setting::default()
    };
    let cluster = Cluster::start_on(3, setting);
    let mut trial = CrashRun::begin("certificates expire", cluster, seed());
    let nodes = trial.cluster.numbers();
    let last_year = clock::earlier(YEAR_SECONDS - LEFT_SECONDS);
    trial.cluster.certificates().renew(&nodes, &last_year);
    // The nodes load them while they are still valid.
    std::thread::sleep(Duration::from_secs(LEFT_SECONDS + 1));

    // Established connections keep working. A restarted node is refused, and the reason is logged.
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

/// Waits until the log of a node contains `words`.
fn says(trial: &mut CrashRun, node: u64, words: &str) {
    eventually(&format!("node {node} logs: {words}"), SAID_MAX, || {
        trial.cluster.node(node).log().contains(words)
    });
}
