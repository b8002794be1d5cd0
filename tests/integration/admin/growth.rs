//! Joining, balancing and draining, and features of a cluster in which no node has all the data.

mod added_partitions;
mod automatic;
mod costs;
mod dissolution;
mod joins;
mod moves;
mod partitions;
mod topics;

use std::time::Duration;

use millrace_tests::{Broker, Certificates, Cli, Client, Cluster, Setting};
use serde_json::{Value, json};
use tempfile::TempDir;

use crate::scene::{get, ready};

const TIMEOUT: Duration = Duration::from_secs(120);
const BALANCING: &str = "/v1/cluster/balancing";
const QUEUES: [&str; 3] = ["red", "green", "blue"];

fn assert_join_fails(mut broker: Broker, reason: &str) {
    assert!(broker.try_restart().is_err());
    assert!(broker.log().contains(reason), "{}", broker.log());
    assert!(!broker.data().join("identity").exists());
}

/// Runs a `cluster` command until it succeeds, and returns its output.
fn run(cluster: &Cluster, node: u64, args: &[&str]) -> String {
    cluster.wait(&args.join(" "), |cluster| {
        let output = cluster.command(node, args);
        eprint!("{}", output.stderr);
        output.is_ok().then_some(output.stdout)
    })
}

fn publish(client: &Client) {
    let id = fastrand::u64(..).to_string();
    let event = json!({"specversion": "1.0", "id": id, "source": "/", "type": "t",
        "partitionkey": "k"});
    client
        .post_event("/v1/topics/orders/messages", &event)
        .expect(200);
}

#[test]
fn a_node_joins_only_with_the_certificate_and_token_of_the_cluster() {
    let files = TempDir::new().unwrap();
    let [right, wrong] = ["right", "wrong"].map(|name| {
        let file = files.path().join(name);
        std::fs::write(&file, format!("{name}-0123456789abcdef0123456789abcdef")).unwrap();
        file.display().to_string()
    });
    let variables = ["MILLRACE_OPERATOR_TOKENS", "MILLRACE_SHARED_SECRETS"]
        .map(|it| (it.to_owned(), right.clone()));
    let setting = Setting {
        certificates: Some(Certificates::make()),
        environment: [1, 7].map(|it| (it, variables.to_vec())).into(),
        ..Setting::default()
    };
    let mut cluster = Cluster::start_on(1, setting);

    assert_join_fails(cluster.applicant(2, 1), "one of the cluster's tokens");
    for (variable, value, reason) in [
        (
            "MILLRACE_OPERATOR_TOKENS",
            wrong.as_str(),
            "one of the cluster's tokens",
        ),
        ("MILLRACE_FORMAT_VERSION_MAX", "1", "supports up to 1"),
        ("MILLRACE_NODE", "8", "not for node-8"),
        (
            "MILLRACE_ADVERTISE",
            ":7441",
            "advertise: set the HOST:PORT",
        ),
        ("MILLRACE_ZONE", "a b", "zone: must be"),
    ] {
        let mut broker = cluster.applicant(7, 1);
        broker.set(variable, value);
        assert_join_fails(broker, reason);
    }
    let foreign = Certificates::make();
    for (certificates, node, reason) in [
        (&foreign, 7, "not issued by this node's CA"),
        (cluster.certificates(), 1, "node 1 is already a member"),
    ] {
        let mut broker = cluster.applicant(7, 1);
        certificates.give(&mut broker, node);
        assert_join_fails(broker, reason);
    }

    cluster.join(7, 1);
    cluster.node(7).kill();
    cluster.node(7).restart();
    let status = run(
        &cluster,
        7,
        &["status", "--token-file", &right, "--output", "json"],
    );
    let status: Value = serde_json::from_str(&status).unwrap();
    assert_eq!(
        (&status["node"], status["nodes"].as_array().unwrap().len()),
        (&json!(7), 2)
    );
}

#[test]
fn impossible_changes_are_refused_with_their_reasons() {
    let mut broker = Broker::idle(&[]);
    broker.set("MILLRACE_LISTEN", "127.0.0.1:0");
    broker.set("MILLRACE_GROUPS", "2");
    broker.set("MILLRACE_FORMAT_VERSION_MAX", "1");
    broker.restart();
    broker
        .client()
        .post(BALANCING, &json!({}))
        .refused(409, "upgrade_first");
    let client = broker.client();
    client.create("/v1/topics/t", &json!({}));
    client
        .put("/v1/queues/q", &json!({"partitions": 2}))
        .refused(409, "upgrade_first");
    client
        .post("/v1/cluster/move", &json!({"topic": "t", "group": 2}))
        .refused(409, "upgrade_first");
    broker.kill();
    broker.set("MILLRACE_FORMAT_VERSION_MAX", "2");
    broker.restart();

    let client = broker.client();
    let conflict = |path: &str, body: Value, reason: &str| {
        let problem = client.post(path, &body).refused(409, "cluster_conflict");
        assert!(problem.to_string().contains(reason), "{problem}");
    };
    for body in [
        json!({"replicas": 2}),
        json!({"groups": 33}),
        json!({"dead_after_seconds": 0}),
    ] {
        client.post(BALANCING, &body).refused(422, "out_of_range");
    }
    conflict(
        "/v1/cluster/balancing/cancel",
        json!({"group": 1}),
        "no replica of group 1",
    );
    conflict("/v1/cluster/members/1/drain", json!({}), "balancing is off");
    assert!(client.read("/v1/cluster/plan")["balancing"].is_null());
    client.post(BALANCING, &json!({"groups": 2})).expect(200);
    conflict("/v1/cluster/members/1/drain", json!({}), "add a node first");
    client
        .delete("/v1/cluster/members/1")
        .refused(409, "cluster_conflict");
    client
        .delete("/v1/cluster/members/2/drain")
        .refused(404, "node_not_found");
    assert_eq!(
        client.get("/v1/cluster/plan").json()["nodes"][0]["draining"],
        false
    );
}

/// Three nodes with one group each, and three events in a FIFO queue of each group.
fn scattered() -> Cluster {
    let mut cluster = Cluster::start(1);
    cluster.join(2, 1);
    cluster.join(3, 2);
    run(
        &cluster,
        3,
        &["balance", "--replicas", "1", "--groups", "3"],
    );
    cluster.wait_until_placed(1);
    for node in 1..=3 {
        cluster.wait("one replica", |it| {
            let is_open = it.view(node)?.len() == 4;
            (is_open
                && it
                    .client(node)
                    .get("/metrics")
                    .text()
                    .contains("\nmillrace_replicas 1\n"))
            .then_some(())
        });
    }
    let client = cluster.client(1);
    client.create("/v1/topics/orders", &json!({}));
    for (queue, group) in QUEUES.into_iter().zip(["1", "2", "3"]) {
        client.create(&format!("/v1/queues/{queue}"), &json!({"kind": "fifo"}));
        run(&cluster, 2, &["move", queue, group]);
        client.create(
            &format!("/v1/topics/orders/subscriptions/{queue}"),
            &json!({"to": {"queue": queue}}),
        );
    }
    for node in 1..=3 {
        let client = cluster.client(node);
        publish(&client);
        assert_eq!(QUEUES.map(|it| ready(&client, it)), [node; 3]);
    }
    cluster
}

#[test]
#[ignore = "takes seconds of CPU time; run by tests/run integration"]
fn every_node_serves_statistics_backtests_and_backups_without_the_data() {
    let mut cluster = scattered();
    for node in 1..=3 {
        let client = cluster.client(node);
        cluster.wait("the statistics of all queues", |_| {
            let has = |queue| {
                let object = format!("queue:{queue}");
                let history = client.read(&format!("/v1/history?object={object}&series=ready"));
                history["objects"][object]["ready"]
                    .as_array()
                    .unwrap()
                    .contains(&json!(3))
            };
            QUEUES.into_iter().all(has).then_some(())
        });
        let path = "/v1/topics/orders/subscriptions/red/backtests";
        let id = client.post(path, &json!({"plugins": []})).json()["id"].take();
        let done = |_: &Cluster| {
            Some(client.read(&format!("{path}/{id}"))).filter(|it| it["state"] == "done")
        };
        assert_eq!(cluster.wait("the backtest", done)["processed"], 3);
    }

    let folder = TempDir::new().unwrap();
    let cli = |args: &[&str]| Cli::new(args).dir(&folder).ok();
    cli(&["backup", "--to", "backup", "--server", &cluster.url(2)]);
    cli(&["restore", "backup", "--data", "restored"]);
    let restored = Broker::start_in(&folder.path().join("restored"));
    let client = restored.client();
    assert_eq!(get(&client, "cluster/plan")["balancing"]["replicas"], 1);

    publish(&client);
    assert_eq!(QUEUES.map(|it| ready(&client, it)), [4; 3]);

    // The request goes through the node that leaves.
    assert_eq!(run(&cluster, 3, &["drain", "3"]), "node 3 is removed\n");
    cluster.node(3).kill();
    assert_eq!(QUEUES.map(|it| ready(&cluster.client(1), it)), [3; 3]);
    assert!(run(&cluster, 1, &["plan", "--history"]).contains("node 3 is draining"));
    cluster.node(2).kill();
    cli(&["check", cluster.node(2).data().to_str().unwrap()]);
}
