//! Replicas that differ: in their logs after a restore of volume snapshots, or in their rows.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use millrace_model::{GroupId, Tables as _};
use millrace_store::log::{Log, LogOptions};
use millrace_store::tables::{TableOptions, TableStore};
use millrace_tests::{Broker, Cli, Client, Cluster, Groups, Wait, cli, fast_temp_dir};
use serde_json::{Value, json};

use crate::scene::{queue, send};

/// Three nodes with the empty queues `orders` and `salaries`.
fn cluster_with_queues() -> Cluster {
    let cluster = Cluster::start_with(3, Groups::Fixed(1));
    queue(&cluster.client(1), "orders");
    queue(&cluster.client(1), "salaries");
    cluster.wait_until_level();
    cluster
}

fn copy(from: &Path, to: &Path) {
    if to.exists() {
        std::fs::remove_dir_all(to).expect("the old copy");
    }
    Cli::program("cp").arg("-a").args([from, to]).ok();
}

fn stop(cluster: &mut Cluster, nodes: &[u64]) {
    for node in nodes {
        assert!(cluster.node(*node).stop().success());
    }
}

fn start(cluster: &mut Cluster, nodes: &[u64]) {
    nodes.iter().for_each(|node| cluster.node(*node).spawn());
    for node in nodes {
        cluster.node(*node).get_ready();
    }
}

fn findings(cluster: &Cluster, via: u64, code: &str) -> Vec<Value> {
    let diagnosis = cluster.client(via).read("/v1/diagnosis");
    let mut findings = diagnosis["findings"].as_array().expect("findings").clone();
    findings.retain(|finding| finding["code"] == code);
    findings
}

/// Starts a node, and waits until its `/readyz` refuses with `words`. Returns the refusal.
fn start_unready(cluster: &mut Cluster, node: u64, words: &str) -> String {
    cluster.node(node).spawn();
    cluster.node(node).try_listen().expect("it runs");
    let client = cluster.node(node).client();
    cluster.wait(words, |_| {
        Some(client.get("/readyz").text()).filter(|refusal| refusal.contains(words))
    })
}

fn listed(client: &Client, queue: &str) -> Vec<Value> {
    let page = client.read(&format!("/v1/queues/{queue}/messages"));
    let items = page["items"].as_array().expect("items").iter();
    items.map(|item| item["event"]["data"].clone()).collect()
}

/// Stops `node`, and runs the two commands in the fix of `finding`. Returns a broker that runs on
/// the backup which the first one has made in `folder`.
fn follow_advice(cluster: &mut Cluster, node: u64, finding: &Value, folder: &Path) -> Broker {
    let data = cluster.node(node).data().display().to_string();
    let saved = folder.join("saved").display().to_string();
    let fix = finding["fix"].as_str().expect("a fix");
    let commands = fix
        .split('`')
        .filter_map(|part| part.strip_prefix("millrace "));
    let commands = Vec::from_iter(commands.map(|line| {
        let words = line.split(' ').map(|word| match word {
            "DIR" => &data,
            "OUT" => &saved,
            word => word,
        });
        Cli::new(&Vec::from_iter(words))
    }));
    let Ok([backup, replace]) = <[Cli; 2]>::try_from(commands) else {
        panic!("not two commands: {fix}");
    };

    stop(cluster, &[node]);
    backup.ok();
    let mut replacement = replace.server(&cluster.url(node % 3 + 1)).spawn();
    cluster.wait("an empty directory", |_| {
        (!Path::new(&data).join("identity").exists()).then_some(())
    });
    cluster.node(node).spawn();
    assert!(replacement.wait().expect("its end").success());
    cluster.node(node).get_ready();

    let restored = folder.join("restored");
    cli("restore").arg(&saved).arg("--data").arg(&restored).ok();
    Broker::start_in(&restored)
}

/// Leaves node 1 stopped, with the only copy of an order. Nodes 2 and 3 run without it.
fn lose_an_order_to_a_snapshot(cluster: &mut Cluster, snapshot: &Path, also: fn(&Client)) {
    stop(cluster, &[3, 2]);
    copy(cluster.node(2).data(), snapshot);
    start(cluster, &[2]);
    send(&cluster.client(1), "orders", &json!("the order"));
    also(&cluster.client(1));
    assert_eq!(listed(&cluster.client(1), "orders"), ["the order"]);
    cluster.wait("node 1 to apply it", |cluster| {
        let applied = |node| {
            Some(Vec::from_iter(
                cluster.view(node)?.iter().map(|group| group.applied),
            ))
        };
        (applied(1)? == applied(2)?).then_some(())
    });

    stop(cluster, &[1, 2]);
    copy(snapshot, cluster.node(2).data());
    start(cluster, &[2, 3]);
}

#[test]
#[ignore = "takes seconds of CPU time; run by tests/run integration"]
fn a_replica_keeps_what_it_has_applied_when_a_majority_has_lost_it() {
    let mut cluster = cluster_with_queues();
    let folder = fast_temp_dir().expect("a folder");
    let snapshot = folder.path().join("snapshot");
    lose_an_order_to_a_snapshot(&mut cluster, &snapshot, |client| queue(client, "lost"));
    queue(&cluster.client(3), "new");
    for number in 0..5 {
        send(&cluster.client(3), "salaries", &json!(number));
    }

    for group in 0..=1 {
        let cause = format!("node 1 has stopped its replica of group {group}");
        start_unready(&mut cluster, 1, &cause);
        cluster.node(1).kill();
    }

    // No peer is left to remind it, or to replace it.
    stop(&mut cluster, &[2, 3]);
    let refusal = start_unready(&mut cluster, 1, "stopped its replica of group 1");
    assert!(!refusal.contains("cluster replace"), "{refusal}");
    start(&mut cluster, &[2, 3]);

    let client = cluster.node(1).client();
    client
        .post("/v1/queues/lost/messages", &json!(1))
        .expect(503);
    let finding = cluster.wait("the advice", |cluster| {
        let finding = findings(cluster, 3, "replica_conflict").pop()?;
        finding["commands"].is_array().then_some(finding)
    });
    let report = cli("doctor").server(&cluster.url(1)).run().exits(1).text();
    assert!(report.contains("has stopped its replica"), "{report}");

    let rescue = follow_advice(&mut cluster, 1, &finding, folder.path());
    assert_eq!(listed(&rescue.client(), "orders"), ["the order"]);
    assert_eq!(listed(&cluster.client(1), "salaries").len(), 5);
    assert!(findings(&cluster, 1, "replica_conflict").is_empty());
}

#[test]
#[ignore = "writes 200 MB; run by tests/run integration"]
fn a_replica_refuses_the_snapshot_of_another_history() {
    let mut cluster = cluster_with_queues();
    let folder = fast_temp_dir().expect("a folder");
    let snapshot = folder.path().join("snapshot");
    lose_an_order_to_a_snapshot(&mut cluster, &snapshot, |client| {
        (0..20).for_each(|number| drop(send(client, "salaries", &json!(number))));
    });

    // The position of the snapshot alone must not give it away, so its term is the newest.
    for node in ["2", "3", "2", "3"] {
        cluster.wait("a transfer", |cluster| {
            cluster
                .command(2, &["transfer", node])
                .is_ok()
                .then_some(())
        });
    }
    let large = json!("x".repeat(900_000));
    (0..240).for_each(|_| drop(send(&cluster.client(3), "salaries", &large)));

    start_unready(&mut cluster, 1, "stopped its replica of group 1");

    let log = cluster.node(1).log();
    let has_installed = |group: u32| {
        log.contains(&format!(
            "installed a snapshot from the leader group={group}"
        ))
    };
    assert!(!has_installed(1), "{log}");

    // The catalog may have lost nothing. It then catches up, by entries or by a snapshot.
    let is_catalog_stopped = log.contains("stopped its replica of group 0");
    assert!(!(is_catalog_stopped && has_installed(0)), "{log}");
}

#[test]
#[ignore = "takes seconds of CPU time; run by tests/run integration"]
fn nodes_that_are_restored_one_by_one_name_a_way_out_that_works() {
    let mut cluster = cluster_with_queues();
    let folder = fast_temp_dir().expect("a folder");
    let snapshots: BTreeMap<u64, PathBuf> = (1..=3)
        .map(|node| (node, folder.path().join(node.to_string())))
        .collect();
    send(&cluster.client(1), "orders", &json!("before"));
    stop(&mut cluster, &[1, 2, 3]);
    for (node, snapshot) in &snapshots {
        copy(cluster.node(*node).data(), snapshot);
    }
    start(&mut cluster, &[1, 2, 3]);
    send(&cluster.client(1), "orders", &json!("after"));
    cluster.wait_until_level();

    let way_out = "stop all nodes, restore every snapshot again, and only then start them";
    for (node, advice) in [(1, "cluster replace"), (2, way_out), (3, way_out)] {
        // A status makes a node poll the others, and so remember their logs.
        (1..=3).for_each(|node| drop(cluster.view(node)));
        stop(&mut cluster, &[node]);
        copy(&snapshots[&node], cluster.node(node).data());
        start_unready(&mut cluster, node, advice);
    }
    for node in 1..=3 {
        let report = cli("doctor")
            .server(&cluster.url(node))
            .run()
            .exits(1)
            .text();
        let report = Vec::from_iter(report.split_whitespace()).join(" ");
        assert!(
            report.contains(way_out) && !report.contains("cluster replace"),
            "{report}"
        );
    }

    stop(&mut cluster, &[1, 2, 3]);
    for (node, snapshot) in &snapshots {
        copy(snapshot, cluster.node(*node).data());
    }
    start(&mut cluster, &[1, 2, 3]);
    assert_eq!(listed(&cluster.client(1), "orders"), ["before"]);
}

/// Restarts each of `nodes` with a row of its own in group 1, which has a valid checksum.
fn plant_rows(cluster: &mut Cluster, nodes: &[u64]) {
    stop(cluster, nodes);
    for node in nodes {
        plant_row(cluster.node(*node).data(), *node);
    }
    start(cluster, nodes);
}

fn plant_row(data: &Path, node: u64) {
    let log = Arc::new(Log::open(data.join("log"), LogOptions::default()).expect("the log"));
    let store = TableStore::open(data.join("tables"), TableOptions::new(log.clone()));
    let store = store.expect("the tables");

    let mut tables = store.group(GroupId::DATA).expect("the group");
    tables.put(b"!planted", node.to_be_bytes().to_vec());
    tables.commit(tables.applied());
    tables.flush().expect("a flush");
    drop((tables, store));
    log.close().expect("a closed log");
}

#[test]
#[ignore = "takes seconds of CPU time; run by tests/run integration"]
fn a_replica_with_other_rows_is_outvoted_and_the_advice_repairs_it() {
    let mut cluster = cluster_with_queues();
    send(&cluster.client(1), "orders", &json!("the order"));
    plant_rows(&mut cluster, &[3]);
    cluster.wait("node 3 to lead", |cluster| {
        let transfer = cluster.command(3, &["transfer", "3"]);
        (transfer.is_ok() || transfer.text().contains("differ")).then_some(())
    });

    let finding = cluster.wait("the finding", |cluster| {
        let [finding] = findings(cluster, 1, "replicas_differ").try_into().ok()?;
        (finding["kind"] == "node").then_some(finding)
    });
    assert_eq!(finding["name"], "3");
    assert_eq!(cluster.client(1).read("/v1/cluster/plan")["copies"], 2);
    cluster.wait("another leader", |cluster| {
        cluster.leader(1).filter(|leader| *leader != 3)
    });
    let refusal = cluster.command(1, &["transfer", "3"]).exits(1).text();
    assert!(
        refusal.contains("differ from those of the majority"),
        "{refusal}"
    );

    let folder = fast_temp_dir().expect("a folder");
    let rescue = follow_advice(&mut cluster, 3, &finding, folder.path());
    assert_eq!(listed(&rescue.client(), "orders"), ["the order"]);
    assert!(findings(&cluster, 1, "replicas_differ").is_empty());

    cluster.wait_until_level();
    (1..=3).for_each(|node| cluster.node(node).kill());
    let digests = [1, 2, 3].map(|node| {
        let check = cli("check --output json").arg(cluster.node(node).data());
        check.run().json()["groups"][1]["digest"].take()
    });
    assert!(digests[0].is_string() && digests.iter().all(|digest| *digest == digests[0]));
}

#[test]
fn three_different_replicas_are_reported_and_none_is_blamed() {
    let mut cluster = cluster_with_queues();
    plant_rows(&mut cluster, &[2, 3]);

    let finding = cluster.wait("the finding", |cluster| {
        let [finding] = findings(cluster, 1, "replicas_differ").try_into().ok()?;
        (finding["kind"] == "group").then_some(finding)
    });
    assert_eq!(finding["name"], "1");
    assert!(
        !finding.to_string().contains("cluster replace"),
        "{finding}"
    );
}

#[test]
#[ignore = "waits for half a minute; run by tests/run integration"]
fn replicas_of_a_group_that_never_rests_are_compared_too() {
    let mut cluster = cluster_with_queues();
    plant_rows(&mut cluster, &[3]);

    let client = cluster.client(1);
    let wait = Wait::at_most(Duration::from_secs(180)).every_ms(10);
    wait.until("the finding", || {
        (0..20).for_each(|number| drop(send(&client, "orders", &json!(number))));
        !findings(&cluster, 1, "replicas_differ").is_empty()
    });
    let names = findings(&cluster, 1, "replicas_differ").into_iter();
    assert_eq!(
        Vec::from_iter(names.map(|mut finding| finding["name"].take())),
        ["3"]
    );
}
