//! Misconfigured nodes beside a running cluster, and invalid connections to its peer ports. Each is
//! refused, the nodes with a reason, and the cluster keeps serving.

use std::io::{Read as _, Write as _};
use std::net::TcpStream;
use std::time::Duration;

use millrace_tests::{Broker, Client, Cluster, closed_address};

use crate::trial::CrashRun;
use crate::{alone, seed};

/// Invalid handshakes for a peer port: HTTP, all ones (a length of 4 GiB), zeros, and noise.
const STRANGE: [&[u8]; 4] = [
    b"GET / HTTP/1.1\r\nHost: millrace\r\n\r\n",
    &[0xff; 4096],
    &[0; 4096],
    b"\x01\x02\x03noise",
];
/// An invalid connection must be closed within this time.
const TURNED_AWAY: Duration = Duration::from_secs(15);

#[test]
fn foreign_and_misconfigured_nodes_are_refused_with_the_reason() {
    let _alone = alone();
    let mut trial = CrashRun::begin(
        "strangers, nodes started wrongly",
        Cluster::start(3),
        seed(),
    );
    let members = trial.cluster.numbers().into_iter();
    let members: Vec<String> = members.map(|node| trial.cluster.member(node)).collect();
    std::thread::scope(|scope| {
        for member in &members {
            let (_, address) = member.split_once('=').expect("N=HOST:PORT");
            scope.spawn(move || STRANGE.iter().for_each(|bytes| turned_away(address, bytes)));
        }
    });
    data_of_another_node(&mut trial);
    another_cluster(&trial);
    number_that_is_taken(&trial);
    trial.heals();
    trial.end();
}

/// Checks that the node closes the connection, with or without a response.
fn turned_away(address: &str, bytes: &[u8]) {
    let mut stream = TcpStream::connect(address).expect("the peer port is open");
    stream
        .set_read_timeout(Some(TURNED_AWAY))
        .expect("a timeout");
    let _ = stream.write_all(bytes);
    let mut answer = Vec::new();
    match stream.read_to_end(&mut answer) {
        Ok(_) => {}
        Err(error) => assert_ne!(
            error.kind(),
            std::io::ErrorKind::WouldBlock,
            "still connected"
        ),
    }
}

/// Checks that node 3 does not start on the data directory of node 2.
fn data_of_another_node(trial: &mut CrashRun) {
    let broker = trial.cluster.node(2);
    assert!(broker.stop().success());
    let mut wrong = Broker::idle(&[
        "--node",
        "3",
        "--listen",
        "127.0.0.1:0",
        "--peer-listen",
        "127.0.0.1:0",
    ]);
    wrong.keep_data_in(broker.data().to_owned());
    let end = wrong
        .try_restart()
        .expect_err("it holds the data of another node");
    assert_eq!(end.code(), Some(1), "{}", wrong.log());
    assert!(wrong.log().contains("data of node 2"), "{}", wrong.log());
    println!("data of another node: {}", wrong.log().trim());
    trial.cluster.node(2).restart();
}

/// Checks that a node of another cluster cannot be added, and keeps its data.
fn another_cluster(trial: &CrashRun) {
    let host = format!("127.{}.{}.9", fastrand::u8(1..=250), fastrand::u8(1..=250));
    let (listen, peers) = (format!("{host}:7440"), format!("{host}:7450"));
    let alone = format!("9={peers}");
    let mut other = Broker::idle(&[
        "--node",
        "9",
        "--listen",
        &listen,
        "--peer-listen",
        &peers,
        "--cluster",
        &alone,
    ]);
    other.restart();
    let queue = serde_json::json!({});
    other.client().put("/v1/queues/theirs", &queue).expect(201);
    let added = trial.cluster.command(1, &["add", &alone, "--wait", "3"]);
    println!("a node of another cluster: {}", added.failed().trim());
    other.client().get("/v1/queues/theirs").expect(200);
    other.kill();
}

/// Checks that a second, empty node 3 cannot join a cluster that already has a node 3.
fn number_that_is_taken(trial: &CrashRun) {
    let taken = "127.0.0.1:0";
    let list = [
        trial.cluster.member(1),
        trial.cluster.member(2),
        format!("3={}", closed_address()),
    ];
    let mut double = Broker::idle(&[
        "--node",
        "3",
        "--listen",
        taken,
        "--peer-listen",
        "127.0.0.1:0",
        "--cluster",
        &list.join(","),
    ]);
    double.spawn();
    if let Err(end) = double.try_listen() {
        println!(
            "a number that is taken: it ended ({end}): {}",
            double.log().trim()
        );
        return;
    }
    let client = Client::new(double.url());
    let said = trial.cluster.wait("a reason on /readyz", |_| {
        let problem = client.get("/readyz").refused(503, "not_ready").to_string();
        (problem.contains("node 3")
            && (problem.contains("other data") || problem.contains("another")))
        .then_some(problem)
    });
    println!("a number that is taken: {said}");
    double.kill();
}
