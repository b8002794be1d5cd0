//! A node that has lost its disk is refused under its old number, never votes, and is replaced
//! under load.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use millrace_tests::{Client, Cluster, Load};

use crate::table::Run;
use crate::verdict::judge_cluster;
use crate::{DATA_GROUP, alone, deadlines};

/// How long to check that one voter and the emptied node form no majority: several elections.
const WATCHED: Duration = Duration::from_secs(6);
const NEWCOMER: u64 = 4;

#[test]
fn a_node_that_lost_its_disk_is_refused_and_replaced() {
    let _alone = alone();
    let mut cluster = Cluster::start(3);
    let mut load = Load::start(&cluster.urls(), 3);
    let lost = cluster.leader(DATA_GROUP).expect("a leader");
    lose_disk(&mut cluster, lost);
    let others: Vec<u64> = (1..=3).filter(|node| *node != lost).collect();
    let served = deadlines::served(&load, &cluster.urls_without(lost));
    says_why(&mut cluster, lost);

    makes_no_majority(&mut cluster, &load, lost, others[1]);
    replace(&mut cluster, lost, others[0], NEWCOMER);
    load.point_to(&cluster.urls());

    // The new node has a vote and the data, so another node may fail now, even the leader.
    let leader = cluster.leader(DATA_GROUP);
    let victim = leader.filter(|node| *node != NEWCOMER);
    let victim = victim.unwrap_or(others[0]);
    cluster.node(victim).kill();
    // This succeeds only if the new node votes.
    let again = deadlines::served(&load, &cluster.urls_without(victim));
    cluster.node(victim).restart();

    load.drain();
    let figures = judge_cluster(&mut cluster, &load);
    Run::new("disk lost, node replaced")
        .after(&[served, again])
        .record(figures);
    println!(
        "disk lost: served after {served:.2?}, with the newcomer after {again:.2?}; {figures:?}"
    );
}

fn lose_disk(cluster: &mut Cluster, node: u64) {
    let broker = cluster.node(node);
    broker.kill();
    std::fs::remove_dir_all(broker.data()).expect("removed");
    broker.spawn();
    if let Err(end) = broker.try_listen() {
        panic!("it ended ({end}): {}", broker.log());
    }
}

/// Checks that the node reports why it is refused, on `/readyz` and on standard error.
fn says_why(cluster: &mut Cluster, node: u64) {
    let client = Client::new(&cluster.url(node));
    let reason = cluster.wait("a reason on /readyz", |_| {
        let problem = client.get("/readyz").refused(503, "not_ready").to_string();
        names_the_loss(&problem).then_some(problem)
    });
    println!("/readyz of the node that lost its disk: {reason}");
    let log = cluster.node(node).log();
    assert!(names_the_loss(&log), "{log}");
    let publish = client.send("POST", "/v1/topics/crash/messages", &[], b"x");
    assert_eq!(publish.status, 503, "{}", publish.text());
}

fn names_the_loss(text: &str) -> bool {
    text.contains("other data") || text.contains("lost its") || text.contains("another incarnation")
}

/// Checks that the emptied node and one voter serve nothing until the other voter is back.
fn makes_no_majority(cluster: &mut Cluster, load: &Load, lost: u64, other: u64) {
    cluster.node(other).kill();
    // From now on, no new publish may be acknowledged.
    let began = Instant::now();
    let left = cluster.urls_without(other);
    if let Some(took) = load.probe(&left, WATCHED) {
        panic!("acknowledged by one voter after {took:?}");
    }
    assert!(began.elapsed() >= WATCHED);
    let view = cluster.view(lost).expect("it answers");
    for group in view {
        assert_ne!(group.leader, Some(lost), "{group:?}");
        assert_eq!(group.term, 0, "it took part in an election: {group:?}");
    }

    cluster.node(other).restart();
    // Wait for it to reconnect. Until then, a membership change would fail with a retryable error.
    deadlines::served(load, &left);
}

/// Replaces a lost node with a new, empty one, using `millrace cluster remove` and `add`.
pub(crate) fn replace(cluster: &mut Cluster, lost: u64, asked: u64, newcomer: u64) {
    cluster.command(asked, &["remove", &lost.to_string()]).ok();
    cluster.forget(lost);

    let mut list = cluster.numbers();
    list.push(newcomer);
    cluster.spawn_new(newcomer, &list);
    if let Err(end) = cluster.node(newcomer).try_listen() {
        panic!("it ended ({end}): {}", cluster.node(newcomer).log());
    }

    let member = cluster.member(newcomer);
    cluster
        .command(asked, &["add", &member, "--wait", "60"])
        .ok();
    cluster.node(newcomer).get_ready();
    let voters: BTreeSet<u64> = list.into_iter().collect();
    cluster.wait("three voters", |cluster| {
        let groups = cluster.view(newcomer)?;
        groups
            .iter()
            .all(|group| group.all_vote(&voters))
            .then_some(())
    });
}
