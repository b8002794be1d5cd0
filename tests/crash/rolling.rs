//! Graceful rolling restarts under load. The nodes get certificates in the first round, and refuse
//! unencrypted peers from the second round on.

use std::io::{Read as _, Write as _};
use std::net::TcpStream;
use std::time::Duration;

use millrace_tests::{Certificates, Cluster};

use crate::damage::write_until_snapshot;
use crate::trial::CrashRun;
use crate::{alone, deadlines, long, seed};

/// The longest allowed stall of the load during one restart.
const STALL_MAX: Duration = Duration::from_secs(1);
/// The same limit if another node has only just caught up: the time of a failover.
const FAILOVER_MAX: Duration = Duration::from_secs(3);
/// The time between two restarts.
const BETWEEN: Duration = Duration::from_secs(1);
/// Enabling TLS takes two rounds.
const ROUNDS_MIN: u32 = 2;

#[test]
fn rolling_restarts_that_enable_tls_lose_nothing_and_stall_no_client() {
    let _alone = alone();
    let cluster = Cluster::start(3);
    let mut trial = CrashRun::begin("rolling restart", cluster, seed());
    let mut stalls = Vec::new();
    let certificates = Certificates::make();
    for round in 0..long(2).max(ROUNDS_MIN) {
        for node in trial.cluster.numbers() {
            std::thread::sleep(BETWEEN);
            let broker = trial.cluster.node(node);
            certificates.give(broker, node);
            let allow_plaintext = (round == 0).to_string();
            broker.set("MILLRACE_ALLOW_PLAINTEXT_PEERS", &allow_plaintext);
            trial.stalled();
            let broker = trial.cluster.node(node);
            assert!(broker.stop().success(), "{}", broker.log());
            broker.restart();
            let stall = trial.stalled();
            deadlines::stalled_briefly(&trial.load, "a step", stall, STALL_MAX);
            stalls.push(stall.took);
        }
    }
    println!("the load stood still for {stalls:.2?} at the steps");
    for node in trial.cluster.numbers() {
        let answer = hello_without_encryption(&trial.cluster.member(node));
        assert!(answer.contains("only encrypted connections"), "{answer}");
    }
    trial.end();
}

#[test]
fn the_next_node_may_stop_as_soon_as_one_that_needs_a_snapshot_is_ready() {
    let _alone = alone();
    let mut trial = CrashRun::begin("restart on readiness", Cluster::start(3), seed());
    let leader = trial.leader();
    let followers = trial.others(&[leader]);
    assert!(trial.cluster.node(followers[0]).stop().success());
    write_until_snapshot(&trial);
    trial.stalled();
    let first = trial.cluster.node(followers[0]);
    first.restart();
    let log = first.log();
    assert!(
        log.contains("installed a snapshot from the leader"),
        "{log}"
    );
    for node in [followers[1], leader] {
        let broker = trial.cluster.node(node);
        assert!(broker.stop().success(), "{}", broker.log());
        broker.restart();
        let stall = trial.stalled();
        println!("the load stood still for {:.2?} at node {node}", stall.took);
        deadlines::stalled_briefly(&trial.load, "a step", stall, FAILOVER_MAX);
    }
    trial.end();
}

/// The response of the member `N=HOST:PORT` to the header of an unencrypted handshake.
fn hello_without_encryption(member: &str) -> String {
    let (_, address) = member.split_once('=').expect("N=HOST:PORT");
    let mut stream = TcpStream::connect(address).expect("the peer port is open");
    stream.write_all(&[0; 17]).expect("taken");
    let mut answer = Vec::new();
    stream.read_to_end(&mut answer).expect("an end");
    String::from_utf8_lossy(&answer).into_owned()
}
