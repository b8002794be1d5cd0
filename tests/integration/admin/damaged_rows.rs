//! Damage in the tables of running nodes: in their journal, and in their rows.

use std::collections::BTreeSet;
use std::time::Duration;

use millrace_tests::{
    Broker, Client, Cluster, Groups, cli, eventually, flip_bits_in_rows, flip_journal_bit,
};
use serde_json::{Value, json};

use crate::scene::{drain, move_to, queue, queue_with, send};

const MESSAGES: u64 = 500;
const PATIENCE: Duration = Duration::from_secs(120);

/// Creates the queue `q`. Each of its messages has a key, and so a row of its own.
fn fill_queue(client: &Client) {
    let config = json!({"kind": "fifo", "visibility_seconds": 5});
    queue_with(client, "q", &config);

    let event = |number: u64| {
        json!({
            "specversion": "1.0", "id": number.to_string(), "source": "test", "type": "test",
            "partitionkey": format!("{number}-{}", "k".repeat(100)), "data": number,
        })
    };
    let body = Value::from_iter((0..MESSAGES).map(event)).to_string();
    let headers = [("content-type", "application/cloudevents-batch+json")];
    let sent = client.send("POST", "/v1/queues/q/messages", &headers, body.as_bytes());
    sent.expect(200);
}

/// Restarts a node, which then verifies its tables soon, and damages its journal.
fn restart_and_damage_journal(broker: &mut Broker) {
    assert!(broker.stop().success());
    broker.restart();
    let _ = flip_journal_bit(broker.data());
}

fn await_new_journal(broker: &Broker) {
    eventually("a new journal", PATIENCE, || {
        broker.log().contains("repaired the damaged data")
    });
    assert!(!broker.data().join("tables/0.jnl").exists());
}

fn damage_findings(client: &Client, severity: &str) -> Vec<Value> {
    let diagnosis = client.read("/v1/diagnosis");
    let mut findings = diagnosis["findings"].as_array().expect("findings").clone();
    findings.retain(|finding| finding["code"] == "data_damaged" && finding["severity"] == severity);
    findings
}

/// Receives and acks messages of `q`, and returns their numbers. Returns `None` after a failure.
fn consume(client: &Client) -> Option<Vec<u64>> {
    let received = client.post("/v1/queues/q/receive", &json!({"max": 100}));
    if received.status != 200 {
        return None;
    }

    let messages = received.json()["messages"].as_array()?.clone();
    let receipts = Vec::from_iter(messages.iter().map(|message| &message["receipt"]));
    let _ = client.post("/v1/queues/q/ack", &json!({"receipts": receipts}));
    let numbers = messages.iter().map(|message| &message["event"]["data"]);
    numbers.map(Value::as_u64).collect()
}

#[test]
#[ignore = "takes seconds of CPU time; run by tests/run integration"]
fn a_leader_and_a_follower_with_damaged_rows_restore_them_from_the_third_node() {
    let mut cluster = Cluster::start_with(3, Groups::Fixed(1));
    let client = cluster.client(1);
    fill_queue(&client);
    cluster.wait_until_level();

    for node in [2, 3] {
        restart_and_damage_journal(cluster.node(node));
    }
    for node in [2, 3] {
        await_new_journal(cluster.node(node));
    }
    cluster.wait("the journals to be repaired", |_| {
        (damage_findings(&client, "info").len() == 2).then_some(())
    });
    cluster.wait("node 2 to lead", |cluster| {
        cluster.command(2, &["transfer", "2"]).is_ok().then_some(())
    });

    let files = [2, 3].map(|node| flip_bits_in_rows(cluster.node(node).data()));
    let mut consumed = BTreeSet::new();
    eventually("all messages", PATIENCE, || {
        consumed.extend(consume(&client).into_iter().flatten());
        consumed.iter().copied().eq(0..MESSAGES)
    });
    cluster.wait("three copies", |_| {
        (client.read("/v1/cluster/plan")["copies"] == 3).then_some(())
    });

    for node in [2, 3] {
        let broker = cluster.node(node);
        eventually("the restoration", PATIENCE, || {
            broker.log().contains("restored the rows from another")
        });
    }
    for node in 1..=3 {
        let broker = cluster.node(node);
        assert!(broker.stop().success(), "{}", broker.log());
        cli("check").arg(broker.data()).ok();
    }
    assert!(files.iter().all(|file| !file.exists()));
}

#[test]
fn a_single_node_with_damaged_rows_keeps_them_and_serves_its_other_group() {
    let mut broker = Broker::start_with(Broker::stop_shuffling);
    let client = broker.client();
    fill_queue(&client);
    move_to(&client, ("queue", "q"), 1);
    queue(&client, "other");
    move_to(&client, ("queue", "other"), 2);
    restart_and_damage_journal(&mut broker);
    await_new_journal(&broker);
    let file = flip_bits_in_rows(broker.data());

    for round in ["while it runs", "after a restart"] {
        let client = broker.client();
        eventually("the damage to stop the group", PATIENCE, || {
            let refusal = client.post("/v1/queues/q/receive", &json!({"max": 100}));
            refusal.status == 503 && refusal.text().contains("rows on this node are damaged")
        });
        eventually("the finding", PATIENCE, || {
            let first = client.read("/v1/diagnosis")["findings"][0].to_string();
            first.contains("no reachable node has an intact copy")
        });

        send(&client, "other", &json!(round));
        assert_eq!(drain(&client, "other").len(), 1, "{round}");
        assert!(broker.stop().success(), "{}", broker.log());
        assert!(file.exists());
        broker.restart();
    }
}
