//! Whoever is turned away at the peer port, and why.

use std::time::Instant;

use millrace_model::ReplicatedLog as _;
use millrace_transport::BODY_BYTES_MAX;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;

use super::rig::{TestCluster, finished, pause};
use crate::Cluster;

async fn reasons(node: &Cluster, part: &str) {
    let start = Instant::now();
    while !node.status().reasons.iter().any(|one| one.contains(part)) {
        pause(start, (part, node.status().reasons)).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn different_member_lists_form_no_cluster_and_report_the_difference() {
    let mut rig = TestCluster::new(2);
    let one = rig.start(1).await;
    let third = super::rig::free_address();
    rig.members.insert(3, third.clone());
    let two = rig.start(2).await;
    reasons(&one, &format!("node 2 has {third}")).await;
    reasons(&two, "for node 3").await;
    one.stop().await.unwrap();
    two.stop().await.unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_that_lost_its_disk_is_not_let_in_again() {
    let mut rig = TestCluster::new(3);
    let mut nodes = Vec::new();
    for node in 1..=3 {
        nodes.push(rig.start(node).await);
    }
    let ready = |node: &Cluster| node.status().reasons.is_empty();
    rig.wait("ready nodes", || nodes.iter().all(|node| ready(node)))
        .await;
    nodes[2].stop().await.unwrap();
    let mut options = rig.options(3);
    let empty = millrace_tests::fast_temp_dir().unwrap();
    options.dir = empty.path().to_path_buf();
    let lost = Cluster::start(options).await.unwrap();
    reasons(&lost, "its disk was replaced").await;
    let groups = lost.status().groups;
    assert!(
        groups.iter().all(|group| group.term == 0),
        "it was asked for no vote: {groups:?}"
    );
    for node in [&nodes[0], &nodes[1], &std::sync::Arc::new(lost)] {
        node.stop().await.unwrap();
    }
}

/// Sends `bytes` and gives what comes back until the end.
async fn answer_to(address: &str, bytes: &[u8]) -> Vec<u8> {
    let mut stream = TcpStream::connect(address).await.unwrap();
    stream.write_all(bytes).await.unwrap();
    let mut answer = Vec::new();
    // A reset is an end as well.
    let _ = finished(stream.read_to_end(&mut answer)).await;
    answer
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn garbage_and_lengths_of_four_gibibytes_end_the_connection_with_a_word() {
    let mut rig = TestCluster::new(2);
    let node = rig.start(1).await;
    let address = rig.members[&1].clone();
    // Headers: a length, the kind (1 is a hello, from 128 on it is a request), an id and a
    // checksum.
    let mut huge = vec![0xff; 4];
    huge.push(1);
    huge.extend([0; 12]);
    let mut large = u32::try_from(BODY_BYTES_MAX)
        .unwrap()
        .to_be_bytes()
        .to_vec();
    large.push(0x80);
    large.extend([0; 12]);
    for bytes in [
        &b"GET / HTTP/1.1\r\nHost: x\r\n\r\n"[..],
        &huge,
        &large,
        &[0; 17],
        &b"\x16\x03\x01\x02\x00\x01\x00\x01\xfc\x03\x03 a TLS hello"[..],
        // Nothing at all: the deadline of the hello.
        &b""[..],
    ] {
        let answer = answer_to(&address, bytes).await;
        let text = String::from_utf8_lossy(&answer);
        assert!(
            answer.is_empty() || text.contains("peer port"),
            "{bytes:?}: {text}"
        );
    }
    assert!(node.status().reasons[0].contains("no contact with node 2"));
    node.stop().await.unwrap();
}
