//! The checks and records of a join, and the diagnosis of a cluster with too few nodes.

use millrace_tests::{Cluster, cli};
use serde_json::json;

use super::{QUEUES, assert_join_fails, run, scattered};
use crate::scene::get;

fn doctor(cluster: &Cluster, node: u64) -> String {
    cli("doctor").server(&cluster.url(node)).run().stdout
}

#[test]
fn a_join_compares_settings_and_addresses_and_is_audited() {
    let mut cluster = Cluster::start(1);
    let mut other = cluster.applicant(2, 1);
    other.set("MILLRACE_PUSH_ALLOW", "127.9.0.0/16");
    assert_join_fails(other, "--push-allow");
    cluster.join(2, 1);
    cluster.join(3, 1);
    let audit = get(&cluster.client(1), "audit").to_string();
    assert_eq!(audit.matches("cluster:add_member").count(), 2, "{audit}");

    cluster.wait_until_placed(1);
    cluster.node(3).kill();
    assert_join_fails(cluster.applicant(3, 1), "cluster remove 3");
}

#[test]
fn missing_copies_are_a_warning_of_the_plan_and_a_finding_of_the_doctor() {
    let mut cluster = Cluster::start(3);
    cluster.wait_until_placed(1);
    assert!(run(&cluster, 1, &["plan"]).contains("at least 3 copies"));
    cluster.forget(3);
    run(&cluster, 1, &["remove", "3"]);
    cluster.wait("the finding", |it| {
        doctor(it, 1).contains("too few replicas").then_some(())
    });
    assert!(run(&cluster, 1, &["plan"]).contains("at least 2 copies"));
}

#[test]
#[ignore = "takes seconds of CPU time; run by tests/run integration"]
fn a_group_without_a_leader_leaves_the_nodes_ready() {
    let mut cluster = scattered();
    let plan = cluster.wait_until_placed(1);
    let groups = &plan["groups"].as_array().unwrap()[1..];
    let lost = groups.iter().position(|it| it["nodes"] == json!([3]));
    let (lost, other) = (lost.unwrap() + 1, QUEUES[(lost.unwrap() + 1) % 3]);
    cluster.node(3).kill();
    cluster.wait("the finding", |it| {
        let finding = format!("group {lost} has no leader");
        doctor(it, 1).contains(&finding).then_some(())
    });
    for node in [1, 2] {
        let client = cluster.client(node);
        cluster.wait("readiness", |_| {
            (client.get("/readyz").status == 200).then_some(())
        });
        let config = json!({"kind": "fifo", "visibility_seconds": node});
        let path = format!("/v1/queues/{other}");
        client.update(&path, &config);
    }
    cluster.node(2).kill();
    let client = millrace_tests::Client::new(&cluster.url(1));
    cluster.wait("the loss of the catalog", |_| {
        (client.get("/readyz").status == 503).then_some(())
    });
}
