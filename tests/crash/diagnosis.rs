//! Each fault that the crash tests inject is the first finding of the diagnosis and of the doctor.
//!
//! A power loss and a failed sync end the node, so a kill stands for them. `sick` covers damage.

use std::time::{Duration, Instant};

use millrace_tests::scene;
use millrace_tests::{
    Broker, Certificates, Client, Cluster, Load, LoopDisk, Setting, SlowDisk, Wait, cli,
};
use serde_json::{Value, json};

use crate::clock::{self, Clocks};
use crate::trial::one_leads_all;
use crate::{alone, seed};

const TIMEOUT: Duration = Duration::from_secs(120);
const DISK_MEBIBYTES: u32 = 1024;

/// Waits until the first findings of a node's diagnosis and of the doctor satisfy `is_expected`.
#[track_caller]
fn wait_for_first(url: &str, is_expected: impl Fn(&str, &str) -> bool) {
    let (client, began) = (Client::patient(url, TIMEOUT), Instant::now());
    let is_first = |all: &Value| {
        let field = |name| all["findings"][0][name].as_str().unwrap_or_default();
        is_expected(field("code"), field("text"))
    };
    let wait = Wait::at_most(TIMEOUT).every_ms(500);
    let text = wait.value("the finding", || {
        let own = client.get("/v1/diagnosis").json();
        let doctor = cli("doctor --output json").server(url).run().stdout;
        let doctor: Value = serde_json::from_str(&doctor).unwrap_or_default();
        match is_first(&own) && is_first(&doctor) {
            true => Ok(own["findings"][0]["text"].clone()),
            false => Err(format!("{own}\n{doctor}")),
        }
    });
    println!("after {:.0?}: {text}", began.elapsed());
}

/// Waits until the first finding has one of these codes, and names `node`.
#[track_caller]
pub(crate) fn names(url: &str, codes: &[&str], node: u64) {
    let node = format!("node {node} ");
    wait_for_first(url, |code, text| {
        codes.contains(&code) && format!("{text} ").contains(&node)
    });
}

/// Waits until no node reports a missing node or leader.
fn wait_until_whole(cluster: &Cluster) {
    for url in cluster.urls() {
        wait_for_first(&url, |code, _| {
            !["node_away", "no_leader", "nodes_cut_off"].contains(&code)
        });
    }
}

/// The leader of all groups, and the two other nodes.
fn roles(cluster: &Cluster) -> [u64; 3] {
    let leader = one_leads_all(cluster);
    [leader, leader % 3 + 1, (leader + 1) % 3 + 1]
}

#[test]
fn a_node_that_is_frozen_dead_or_without_its_data_comes_first() {
    let _alone = alone();
    let mut cluster = Cluster::start(3);
    let [leader, other, _] = roles(&cluster);
    let url = cluster.url(other);
    cluster.node(leader).signal("STOP");
    names(&url, &["node_away"], leader);
    cluster.node(leader).signal("CONT");

    wait_until_whole(&cluster);
    cluster.node(leader).kill();
    names(&url, &["node_away"], leader);

    std::fs::remove_dir_all(cluster.node(leader).data()).unwrap();
    cluster.node(leader).spawn();
    cluster.node(leader).try_listen().unwrap();
    names(&url, &["node_away"], leader);
    wait_for_first(&cluster.url(leader), |code, _| !code.is_empty());
}

#[test]
fn each_fault_of_the_network_comes_first() {
    let _alone = alone();
    let cluster = Cluster::start_on_hosts(3);
    let hosts = cluster.hosts();
    hosts.lose(30);
    wait_for_first(&cluster.url(1), |code, text| {
        // Large probes span several packets, so random loss can be reported as a lossy link.
        let names_loss = code == "nodes_cut_off" && text.ends_with("large ones are lost");
        names_loss || ["node_unsteady", "node_away", "no_leader"].contains(&code)
    });
    hosts.heal();
    wait_until_whole(&cluster);

    let [leader, other, _] = roles(&cluster);
    hosts.isolate(leader);
    names(&cluster.url(other), &["node_away"], leader);
    wait_for_first(&cluster.url(leader), |code, _| code == "no_leader");

    for is_deaf in [true, false] {
        hosts.heal();
        wait_until_whole(&cluster);
        let [leader, cut, other] = roles(&cluster);
        match is_deaf {
            true => hosts.drop_from(leader, cut),
            false => hosts.drop_from(cut, leader),
        }
        let pair = format!("nodes {} and {} ", leader.min(cut), leader.max(cut));
        wait_for_first(&cluster.url(other), |code, text| {
            code == "nodes_cut_off" && text.contains(&pair)
        });
    }
}

#[test]
fn a_firewall_around_one_node_is_named_with_its_direction() {
    let _alone = alone();
    let cluster = Cluster::start_on_hosts(3);
    let cases = [
        ([(3, 1), (3, 2)], "node 3 cannot connect to node 1"),
        ([(1, 3), (2, 3)], "node 1 cannot connect to node 3"),
    ];

    for (blocked, cause) in cases {
        for (from, to) in blocked {
            let member = cluster.member(to);
            let (_, port) = member.rsplit_once(':').unwrap();
            cluster.hosts().block_connections(from, to, port);
        }
        wait_for_first(&cluster.url(1), |code, text| {
            code == "nodes_cut_off" && text.contains(cause)
        });
        let findings = cli("doctor").server(&cluster.url(1)).run().stdout;
        for wrong_advice in ["cluster replace", "start or reconnect"] {
            assert!(!findings.contains(wrong_advice), "{findings}");
        }

        cluster.hosts().heal();
        wait_until_whole(&cluster);
    }
}

#[test]
fn each_fault_of_a_disk_comes_first() {
    let _alone = alone();
    let disks = (1..=3).map(|node| (node, LoopDisk::make(DISK_MEBIBYTES)));
    let setting = Setting {
        disks: disks.collect(),
        ..Setting::default()
    };
    let mut cluster = Cluster::start_on(3, setting);
    let _load = Load::start(&cluster.urls(), seed());
    let [leader, follower, other] = roles(&cluster);
    let url = cluster.url(other);
    for node in [follower, leader] {
        cluster.disk(node).freeze();
        names(&url, &["disk_stalled"], node);
        names(&cluster.url(node), &["disk_stalled"], node);
        cluster.disk(node).thaw();
        wait_until_whole(&cluster);
    }

    let pid = cluster.node(follower).pid();
    let slow = SlowDisk::make(cluster.disk(follower), pid, 10);
    names(&url, &["disk_slow"], follower);
    drop(slow);

    let [leader, _, other] = roles(&cluster);
    cluster.disk(leader).fill();
    names(&cluster.url(other), &["disk_full"], leader);
    names(&cluster.url(leader), &["disk_full"], leader);
    assert_eq!(full_disks(&cluster, leader), 1);
    // A node with space takes over the queue, so the full disk stops being its problem.
    cluster.wait("the queue to recover", |it| {
        (full_disks(it, other) == 0).then_some(())
    });
    // Once all disks are full, each node reports its own, and followers also report the leader's.
    for node in (1..=3).filter(|it| *it != leader) {
        cluster.disk(node).fill();
    }
    cluster.wait("the followers to name the leader's disk", |it| {
        let mut counts = [1, 2, 3].map(|node| full_disks(it, node));
        counts.sort_unstable();
        (counts == [1, 2, 2]).then_some(())
    });
}

/// The number of full disks with which a node's diagnosis of a queue begins.
fn full_disks(cluster: &Cluster, node: u64) -> usize {
    let diagnosis = cluster.client(node).get("/v1/queues/crash-a/diagnosis");
    let findings = diagnosis.with(200).json()["findings"].take();
    let findings = findings.as_array().unwrap().iter();
    findings.take_while(|it| it["code"] == "disk_full").count()
}

#[test]
fn a_single_node_with_a_stalled_disk_calls_no_queue_healthy() {
    let _alone = alone();
    let disk = LoopDisk::make(DISK_MEBIBYTES);
    let broker = Broker::start_in(&disk.path().join("data"));
    let client = Client::patient(broker.url(), TIMEOUT);
    scene::queue(&client, "q");
    let _frozen = crate::slow::Frozen::new(&disk);
    client.post("/v1/queues/q/messages", &json!(1)).expect(504);
    names(broker.url(), &["disk_stalled"], 1);
    let own = client.get("/v1/queues/q/diagnosis").with(200).json();
    assert_eq!(own["findings"][0]["code"], "disk_stalled", "{own}");
}

#[test]
fn a_wrong_clock_comes_first() {
    let _alone = alone();
    let clocks = Clocks::set();
    let cluster = clocks.cluster();
    clocks.show(2, "+3600");
    names(&cluster.url(1), &["clock_offset"], 2);
}

#[test]
fn an_expired_certificate_comes_before_the_node_that_it_shuts_out() {
    const YEAR_SECONDS: u64 = 365 * 24 * 3_600;
    let _alone = alone();
    let setting = Setting {
        certificates: Some(Certificates::make()),
        ..Setting::default()
    };
    let mut cluster = Cluster::start_on(3, setting);
    let last_year = clock::earlier(YEAR_SECONDS - 10);
    cluster.certificates().renew(&[2], &last_year);
    wait_for_first(&cluster.url(1), |_, text| {
        text == "a certificate of node 2 has expired"
    });

    cluster.node(2).kill();
    cluster.node(2).spawn();
    cluster.wait("node 2 to be missed", |it| {
        let all = it.client(1).get("/v1/diagnosis").json();
        (all["findings"][1]["code"] == "node_away").then_some(())
    });
    names(&cluster.url(1), &["certificate_ends"], 2);
}
