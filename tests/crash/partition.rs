//! Packet loss and network partitions: two-way, one-way, between two of three nodes, and in a ring.

use std::time::{Duration, Instant};

use millrace_tests::{Client, Cluster, Hosts};

use crate::trial::CrashRun;
use crate::{alone, deadlines, long, seed};

/// The duration of a partition.
const CUT: Duration = Duration::from_secs(4);
/// The time between two partitions.
const WHOLE: Duration = Duration::from_secs(1);
/// A node detects the loss of its majority within this time, and then refuses requests at once.
const KNOWN_AFTER: Duration = Duration::from_secs(3);
/// The deadline for a refusal. The node spends half a second of it on retries.
const REFUSED_WITHIN: Duration = Duration::from_secs(1);
/// The longest allowed stall of the load while a follower is cut off.
const STALL_MAX: Duration = Duration::from_secs(3);
const LOSS_PERCENT: u32 = 30;
const LOSSY: Duration = Duration::from_secs(12);

/// Cuts off the leader with `how`. It must refuse requests, and the others must elect a new one.
fn leader_is_cut(name: &'static str, times: u32, how: fn(&Hosts, u64, &[u64])) {
    let _alone = alone();
    let mut trial = on_hosts(name, 3);
    for _ in 0..long(times) {
        let leader = trial.leader();
        let others = trial.others(&[leader]);
        let apart = |trial: &CrashRun| how(trial.cluster.hosts(), leader, &others);
        cut(&mut trial, &others, apart, |trial| refuses(trial, leader));
    }
    trial.end();
}

#[test]
fn a_leader_that_is_cut_off_refuses_and_the_others_serve() {
    leader_is_cut("leader cut off", 2, |hosts, leader, _| {
        hosts.isolate(leader);
    });
}

#[test]
fn a_leader_that_is_not_heard_is_replaced() {
    leader_is_cut("leader not heard", 1, |hosts, leader, others| {
        for other in others {
            hosts.drop_from(leader, *other);
        }
    });
}

#[test]
fn a_leader_that_hears_nothing_is_replaced() {
    leader_is_cut("leader hears nothing", 1, |hosts, leader, others| {
        for other in others {
            hosts.drop_from(*other, leader);
        }
    });
}

#[test]
fn a_follower_that_is_cut_off_one_way_does_not_disrupt_the_cluster() {
    let _alone = alone();
    let mut trial = on_hosts("follower cut off one way", 3);
    for is_deaf in [true, false].repeat(long(1) as usize) {
        let leader = trial.leader();
        let follower = trial.others(&[leader])[0];
        let served = trial.others(&[follower]);
        cut(
            &mut trial,
            &served,
            |trial| {
                let hosts = trial.cluster.hosts();
                for other in &served {
                    let (from, to) = if is_deaf {
                        (*other, follower)
                    } else {
                        (follower, *other)
                    };
                    hosts.drop_from(from, to);
                }
            },
            |_| {},
        );
        let stall = trial.stalled();
        println!(
            "follower cut off, deaf: {is_deaf}, longest stall {:.2?}",
            stall.took
        );
        deadlines::stalled_briefly(&trial.load, "one follower cut off", stall, STALL_MAX);
    }
    trial.end();
}

#[test]
fn a_node_that_both_others_reach_is_enough() {
    let _alone = alone();
    let mut trial = on_hosts("leader and follower cut", 3);
    for _ in 0..long(1) {
        let leader = trial.leader();
        let others = trial.others(&[leader]);
        let (end, middle) = (others[0], others[1]);
        cut(
            &mut trial,
            &[leader, middle],
            |trial| {
                trial.cluster.hosts().part(leader, end);
            },
            |_| {},
        );
    }
    trial.end();
}

#[test]
fn a_ring_of_five_serves() {
    let _alone = alone();
    let mut trial = on_hosts("ring of five", 5);
    for _ in 0..long(1) {
        let leader = trial.leader();
        // The leader has a majority with its two neighbours. The others cannot reach it, and
        // refuse requests.
        let majority = [leader, leader % 5 + 1, (leader + 3) % 5 + 1];
        cut(
            &mut trial,
            &majority,
            |trial| {
                let hosts = trial.cluster.hosts();
                // Each node reaches only its two neighbours.
                (1..=5).for_each(|node| hosts.part(node, (node + 1) % 5 + 1));
            },
            |_| {},
        );
    }
    trial.end();
}

/// The old leader's heartbeats still reach one node of the majority, which must vote nevertheless.
#[test]
fn a_connected_majority_of_five_elects_a_leader() {
    let _alone = alone();
    let trial = on_hosts("leader of five reaches one", 5);
    trial.cluster.wait("five voters of the catalog", |cluster| {
        let status = cluster.client(1).get("/v1/cluster").json();
        let members = status["groups"][0]["members"].as_array()?.iter();
        let voters = members.filter(|it| it["state"] == "leader" || it["state"] == "follower");
        (voters.count() == 5).then_some(())
    });
    let leader = trial.leader();
    let others = trial.others(&[leader]);
    let (majority, absent) = (&others[..3], others[3]);

    let hosts = trial.cluster.hosts();
    hosts.isolate(absent);
    for node in &majority[1..] {
        hosts.part(leader, *node);
    }
    trial.cluster.wait("a leader of the majority", |cluster| {
        let groups = cluster.view(majority[1])?;
        let elected = groups.first()?.leader?;
        majority.contains(&elected).then_some(())
    });
    trial.cluster.wait("a change of the catalog", |cluster| {
        let json = [("content-type", "application/json")];
        let client = cluster.client(majority[1]);
        let response = client.call("PUT", "/v1/topics/after", &json, Some(b"{}"));
        (response.ok()?.status < 300).then_some(())
    });

    trial.cluster.hosts().heal();
    trial.heals();
    trial.end();
}

#[test]
fn a_network_that_loses_packets_loses_no_event() {
    let _alone = alone();
    let mut trial = on_hosts("30 % of packets lost", 3);
    for _ in 0..long(1) {
        let before = trial.load.deliveries();
        trial.cluster.hosts().lose(LOSS_PERCENT);
        std::thread::sleep(LOSSY);
        let delivered = trial.load.deliveries() - before;
        trial.cluster.hosts().heal();
        let healed = trial.heals();
        let stall = trial.stalled();
        println!(
            "{delivered} deliveries in {LOSSY:?} of loss, longest stall {:.2?}; healed after {healed:.2?}",
            stall.took
        );
    }
    trial.end();
}

fn on_hosts(fault: &'static str, nodes: u64) -> CrashRun {
    let seed = seed();
    CrashRun::begin(fault, Cluster::start_on_hosts(nodes), seed)
}

/// Runs one partition. The nodes in `served` must serve soon after its start and at its end, and
/// all nodes within 10 s after it heals.
fn cut(
    trial: &mut CrashRun,
    served: &[u64],
    make: impl FnOnce(&CrashRun),
    during: impl FnOnce(&CrashRun),
) {
    std::thread::sleep(WHOLE);
    make(trial);
    let began = Instant::now();
    let took = trial.serves_through(served);
    std::thread::sleep(KNOWN_AFTER.saturating_sub(began.elapsed()));
    during(trial);
    std::thread::sleep(CUT.saturating_sub(began.elapsed()));
    let late = trial.serves_through(served);
    trial.run.fail_overs.pop();
    trial.cluster.hosts().heal();
    let healed = trial.heals();
    println!("cut: served after {took:.2?}, {late:.2?} at its end; healed after {healed:.2?}");
}

/// Checks that a node without a majority refuses requests quickly, and writes with `Retry-After`.
fn refuses(trial: &CrashRun, node: u64) {
    let client = Client::new(&trial.cluster.url(node));
    let headers = [("content-type", "text/plain")];
    for path in ["/v1/topics/crash/messages", "/v1/queues/crash-a/messages"] {
        let began = Instant::now();
        let answer = client.send("POST", path, &headers, b"nobody may acknowledge this");
        let took = began.elapsed();
        assert_eq!(answer.status, 503, "{path}: {}", answer.text());
        assert!(
            answer.header("retry-after").is_some(),
            "{path}: when to come again"
        );
        deadlines::kept(
            &trial.load,
            &format!("{path}: to refuse"),
            began,
            took,
            REFUSED_WITHIN,
        );
    }
    let began = Instant::now();
    client.get("/v1/queues/crash-a").expect(503);
    client.get("/readyz").expect(503);
    let took = began.elapsed();
    deadlines::kept(&trial.load, "to refuse a read", began, took, REFUSED_WITHIN);
}
