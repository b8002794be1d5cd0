//! How often a request calls other nodes.

use millrace_tests::{Client, Cluster, Groups};
use serde_json::json;

use crate::scene::{numbered, post_all, queue_with, subscribe, topic};

const REQUESTS: u32 = 100;

fn peer_requests(client: &Client) -> f64 {
    let metrics = client.get("/metrics").text();
    let counts = metrics
        .lines()
        .filter(|it| it.starts_with("millrace_peer_calls_total{") && it.contains("\"requests\""));
    let value = |line: &str| line.rsplit(' ').next().unwrap().parse::<f64>().unwrap();
    counts.map(value).sum()
}

/// The calls of all `nodes` for each publish to `t` through the first.
fn calls_per_publish(nodes: &[Client], key: Option<&str>) -> f64 {
    let total = || nodes.iter().map(peer_requests).sum::<f64>();
    let before = total();
    for number in 0..REQUESTS {
        let key = key.map(|it| format!("{it}{number}"));
        post_all(
            &nodes[0],
            "topics/t",
            key.as_deref(),
            [numbered(number.into())],
        );
    }
    (total() - before) / f64::from(REQUESTS)
}

#[test]
fn a_first_publish_with_a_key_asks_the_leader_once() {
    let cluster = Cluster::start_with(3, Groups::Fixed(1));
    topic(&cluster.client(1), "t");
    let leader = cluster.wait("a leader", |it| it.leader(1));
    let calls = calls_per_publish(&[cluster.client(leader % 3 + 1)], Some("key"));
    // The periodic reports of the nodes count too.
    assert!(calls < 1.9, "{calls}");
}

#[test]
#[ignore = "takes seconds of CPU time; run by tests/run integration"]
fn a_raise_adds_calls_in_proportion_to_the_partitions() {
    const PARTITIONS: u32 = 8;
    let cluster = Cluster::start_with(3, Groups::Fixed(PARTITIONS));
    let nodes = [1, 2, 3].map(|it| cluster.client(it));
    let mut config = json!({"kind": "fifo", "deduplication_by_key": true});
    topic(&nodes[0], "t");
    queue_with(&nodes[0], "t", &config);
    subscribe(&nodes[0], "t", "s", &json!({"to": {"queue": "t"}}));
    post_all(&nodes[0], "topics/t", None, (1_000..1_016).map(numbered));
    config["partitions"] = PARTITIONS.into();
    nodes[0].put("/v1/queues/t", &config).expect(200);
    let calls = calls_per_publish(&nodes, None);
    assert!(calls < f64::from(PARTITIONS * PARTITIONS / 2), "{calls}");
}
