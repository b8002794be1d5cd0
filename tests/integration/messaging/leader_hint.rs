//! The hints for clients: `Millrace-Leader`, which names the node that served a forwarded request,
//! and `Millrace-Queue-Kind`.

use std::time::Duration;

use millrace_tests::{Broker, Client, Cluster, eventually};
use serde_json::json;

use crate::scene::{get, queue, queue_with, topic};

const TIMEOUT: Duration = Duration::from_secs(60);

fn hint(client: &Client, path: &str) -> Option<u64> {
    let body = match path.rsplit('/').next() {
        Some("ack") => json!({"receipts": []}),
        _ => json!({}),
    };
    let response = client.post(&format!("/v1/{path}"), &body).with(200);
    response
        .header("millrace-leader")
        .map(|it| it.parse().unwrap())
}

#[test]
fn only_followers_name_the_leader_and_never_for_partitions() {
    let cluster = Cluster::start(3);
    let one = cluster.client(1);
    topic(&one, "orders");
    queue(&one, "jobs");
    queue_with(&one, "wide", &json!({"partitions": 2}));
    for node in 1..=3 {
        let client = cluster.client(node);
        assert_eq!(get(&client, "me")["node"], node);
        for path in [
            "topics/orders/messages",
            "queues/jobs/messages",
            "queues/jobs/receive",
            "queues/jobs/ack",
        ] {
            // Leaders move while a new cluster is balanced.
            eventually(path, TIMEOUT, || {
                let group = get(&client, path.rsplit_once('/').unwrap().0)["group"].as_u64();
                let leader = cluster.leader(group.unwrap());
                leader.is_some() && hint(&client, path) == leader.filter(|it| *it != node)
            });
        }
        for verb in ["messages", "receive", "ack"] {
            assert_eq!(hint(&client, &format!("queues/wide/{verb}")), None);
        }
    }
}

#[test]
fn a_single_node_names_no_leader() {
    let broker = Broker::start();
    topic(&broker.client(), "orders");
    assert_eq!(hint(&broker.client(), "topics/orders/messages"), None);
}

#[test]
fn a_receive_names_the_kind_of_its_queue() {
    let broker = Broker::start();
    let client = broker.client();
    for kind in ["standard", "fifo", "fair", "priority"] {
        queue_with(&client, kind, &json!({ "kind": kind }));
        let response = client.post(&format!("/v1/queues/{kind}/receive"), &json!({}));
        assert_eq!(response.header("millrace-queue-kind"), Some(kind));
    }
}
