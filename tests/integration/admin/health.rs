//! Nodes that run but are sick: damaged, rolled back or stopping. The crash tests cover disks and
//! networks, which need root.

use std::path::PathBuf;

use millrace_tests::{Broker, Cli, Cluster, Groups, flip_bit};
use serde_json::{Value, json};

use crate::scene::{queue, send};

const EVENTS: [&str; 3] = ["the first event", "the second event", "the third event"];

/// Three nodes with [`EVENTS`] in a queue. They are too large to be stored beside their keys.
fn cluster_with_events() -> Cluster {
    let cluster = Cluster::start_with(3, Groups::Fixed(1));
    let client = cluster.client(1);
    queue(&client, "q");
    for text in EVENTS {
        send(
            &client,
            "q",
            &json!({"text": text, "padding": "x".repeat(200)}),
        );
    }
    cluster.wait_until_level();
    cluster
}

/// Damages one event in a folder of each node, and restarts them all. Returns the damaged files.
fn damage(cluster: &mut Cluster, folder: &str, texts: [&str; 3]) -> Vec<PathBuf> {
    // A snapshot for a node that is behind would replace its damage before any repair.
    cluster.wait_until_level();

    let mut files = Vec::new();
    for (node, text) in (1..=3).zip(texts) {
        let broker = cluster.node(node);
        assert!(broker.stop().success());
        files.push(flip_bit(&broker.data().join(folder), text).expect("the event"));
    }
    (1..=3).for_each(|node| cluster.node(node).spawn());
    // A node that has missed entries is ready only after a repair.
    (1..=3).for_each(|node| cluster.node(node).try_listen().expect("it runs"));
    cluster.wait("a leader", |cluster| {
        (cluster.client(1).get("/v1/queues/q").status == 200).then_some(())
    });
    files
}

fn assert_serves_events(cluster: &Cluster) {
    let page = cluster.client(1).read("/v1/queues/q/messages");
    let items = page["items"].as_array().expect("items").iter();
    let texts = Vec::from_iter(items.map(|item| item["event"]["data"]["text"].clone()));
    assert_eq!(texts, EVENTS);
}

fn findings(cluster: &Cluster, code: &str, severity: &str) -> Vec<Value> {
    let diagnosis = cluster.client(1).read("/v1/diagnosis");
    let mut findings = diagnosis["findings"].as_array().expect("findings").clone();
    findings.retain(|finding| finding["code"] == code && finding["severity"] == severity);
    findings
}

fn copies(cluster: &Cluster) -> Value {
    cluster.client(1).read("/v1/cluster/plan")["copies"].take()
}

#[test]
#[ignore = "takes seconds of CPU time; run by tests/run integration"]
fn three_damaged_nodes_repair_each_other_in_the_log_and_outside_it() {
    let mut cluster = cluster_with_events();

    // The first repair moves the events to the tables.
    for folder in ["log", "tables/keyspaces"] {
        let files = damage(&mut cluster, folder, EVENTS);
        assert_serves_events(&cluster);

        cluster.wait("the repairs", |cluster| {
            let repaired = findings(cluster, "data_damaged", "info");
            (repaired.len() == 3 && copies(cluster) == 3).then_some(())
        });
        if folder == "log" {
            cluster.wait("the segments to be deleted", |_| {
                files.iter().all(|file| !file.exists()).then_some(())
            });
        }
        assert_serves_events(&cluster);
    }

    for node in 1..=3 {
        let broker = cluster.node(node);
        assert!(broker.stop().success());
        Cli::new(&["check"]).arg(broker.data()).ok();
    }
}

#[test]
#[ignore = "takes seconds of CPU time; run by tests/run integration"]
fn an_event_without_a_good_copy_is_named_and_its_files_stay_until_it_is_given_up() {
    let mut cluster = cluster_with_events();
    let files = damage(&mut cluster, "log", [EVENTS[1]; 3]);

    let finding = cluster.wait("the repair to fail", |cluster| {
        findings(cluster, "data_damaged", "bad").pop()
    });
    let finding = finding.to_string();
    assert!(
        finding.contains("good copy of 1 of") && finding.contains("--salvage"),
        "{finding}"
    );
    assert_eq!(copies(&cluster), 0);
    assert!(findings(&cluster, "data_damaged", "info").is_empty());

    let client = cluster.client(1);
    client
        .get("/v1/queues/q/messages")
        .refused(503, "storage_fault");
    send(&client, "q", &json!("still accepted"));
    assert!(files.iter().all(|file| file.exists()));
    let refusal = cluster.command(1, &["remove", "3"]).exits(1).text();
    assert!(refusal.contains("may have a good copy"), "{refusal}");

    let failed = client.post("/v1/queues/q/receive", &json!({"max": 10}));
    let detail = failed.fails(503, "storage_fault").text();
    assert!(detail.contains("queue purge q --sequence 2"), "{detail}");
    cluster.wait("the lease to be returned", |_| {
        (client.delete("/v1/queues/q/messages/2").status == 204).then_some(())
    });
    cluster.wait("the repairs", |cluster| {
        (copies(cluster) == 3).then_some(())
    });
}

#[test]
fn a_new_node_is_not_ready_while_its_snapshot_cannot_come() {
    let mut cluster = cluster_with_events();
    assert!(cluster.node(3).stop().success());
    cluster.command(1, &["remove", "3"]).ok();
    std::fs::remove_dir_all(cluster.node(3).data()).expect("its data");
    for node in [1, 2] {
        assert!(cluster.node(node).stop().success());
        flip_bit(&cluster.node(node).data().join("log"), EVENTS[0]).expect("the event");
    }
    (1..=3).for_each(|node| cluster.node(node).spawn());
    (1..=2).for_each(|node| cluster.node(node).get_ready());
    cluster.wait("the repairs to fail", |cluster| {
        (findings(cluster, "data_damaged", "bad").len() == 2).then_some(())
    });

    cluster.node(3).try_listen().expect("it runs");
    cluster
        .command(1, &["add", &cluster.member(3), "--wait", "0"])
        .ok();
    let client = cluster.node(3).client();
    cluster.wait("the reason", |_| {
        let refusal = client.get("/readyz").with(503).text();
        refusal
            .contains("copy of group 1, which has 2 of 3 voters")
            .then_some(())
    });
}

#[test]
#[ignore = "takes seconds of CPU time; run by tests/run integration"]
fn a_new_node_that_has_only_the_start_of_a_short_log_does_not_vote() {
    let mut cluster = cluster_with_events();
    for number in 0..8 {
        let event = json!(format!("large event {number} {}", "x".repeat(900_000)));
        send(&cluster.client(1), "q", &event);
    }
    assert!(cluster.node(3).stop().success());
    cluster.command(1, &["remove", "3"]).ok();
    std::fs::remove_dir_all(cluster.node(3).data()).expect("its data");

    // After a restart, the leader reads the entries from its disk, and stops at the damage.
    (1..=2).for_each(|node| assert!(cluster.node(node).stop().success()));
    (1..=3).for_each(|node| cluster.node(node).spawn());
    (1..=2).for_each(|node| cluster.node(node).get_ready());
    for node in [1, 2] {
        flip_bit(&cluster.node(node).data().join("log"), "large event 7").expect("the event");
    }

    cluster.node(3).try_listen().expect("it runs");
    let addition = cluster.command(1, &["add", &cluster.member(3), "--wait", "0"]);
    addition.ok();
    cluster.wait("the repair to fail", |cluster| {
        findings(cluster, "data_damaged", "bad").pop()
    });

    let (role, _) = cluster.wait("its role", |cluster| {
        cluster.view(1)?[1].members.get(&3).cloned()
    });
    assert_eq!(role, "learner");
    cluster.node(3).client().get("/readyz").expect(503);
}

#[test]
fn a_node_with_an_older_copy_of_its_data_is_fenced_off_even_if_it_led() {
    let mut cluster = cluster_with_events();
    let folder = millrace_tests::fast_temp_dir().expect("a folder");
    let copy = folder.path().join("data");
    assert!(cluster.node(3).stop().success());
    Cli::program("cp")
        .arg("-a")
        .args([cluster.node(3).data(), &copy])
        .ok();
    cluster.node(3).restart();
    cluster.wait("node 3 to lead", |cluster| {
        cluster.command(3, &["transfer", "3"]).is_ok().then_some(())
    });
    send(&cluster.client(3), "q", &json!("not in the copy"));
    cluster.command(1, &["can-stop", "3", "--wait"]).ok();

    cluster.node(3).kill();
    cluster.node(3).keep_data_in(copy);
    cluster.node(3).spawn();
    let replace = format!("cluster replace {}", cluster.member(3));
    cluster.wait("the doctor to name the fix", |cluster| {
        let finding = findings(cluster, "node_rolled_back", "bad").pop()?;
        finding["fix"].as_str()?.contains(&replace).then_some(())
    });
    assert_eq!(copies(&cluster), 2);
    let refusal = cluster.command(1, &["can-stop", "2"]).exits(1).text();
    assert!(
        refusal.contains("groups 0, 1") && refusal.contains("node 3 is fenced off"),
        "{refusal}"
    );

    // No peer is left to remind it, or to replace it.
    (1..=3).for_each(|node| cluster.node(node).kill());
    cluster.node(3).spawn();
    cluster.node(3).try_listen().expect("it runs");
    let client = cluster.node(3).client();
    cluster.wait("the reason", |_| {
        client
            .get("/readyz")
            .text()
            .contains("It cannot be replaced now")
            .then_some(())
    });
}

#[test]
fn no_node_can_stop_while_another_is_draining_or_down() {
    let mut cluster = cluster_with_events();
    assert!(cluster.node(3).stop().success());
    let refusal = cluster
        .command(1, &["can-stop", "2", "--wait", "1"])
        .exits(1)
        .text();
    assert!(refusal.contains("node 3"), "{refusal}");
    cluster.command(1, &["can-stop", "3", "--wait"]).ok();

    cluster.node(3).set("MILLRACE_DRAIN_SECONDS", "600");
    cluster.node(3).spawn();
    cluster.command(3, &["can-stop", "2", "--wait"]).ok();

    cluster.node(3).ask_to_stop();
    cluster.wait("the drain to be known", |cluster| {
        let verdict = cluster.client(1).read("/v1/cluster/members/2/can-stop");
        (verdict["obstacles"][1] == json!({"group": 1, "reason": "node 3 is stopping"}))
            .then_some(())
    });
}

#[test]
fn a_single_node_cannot_stop_and_a_stranger_is_not_found() {
    let broker = Broker::start_with_one_group();
    let refusal = broker.cli("cluster can-stop 1").run().exits(1).text();
    assert!(refusal.contains("node 1 has the only replica"), "{refusal}");
    broker
        .client()
        .get("/v1/cluster/members/2/can-stop")
        .refused(404, "node_not_found");
}
