//! Groups that are emptied and removed.

use millrace_tests::{Broker, Cli, Client, assert_contains, eventually};
use serde_json::json;
use tempfile::TempDir;

use super::{BALANCING, TIMEOUT};
use crate::scene::{
    assert_in_key_order, audit, consume, get, numbered, numbers, post_all, queue, queue_with,
    ready, receive_with, relocate, subscribe, three_groups, topic,
};

fn resize(client: &Client, expected: &[u64]) {
    client
        .post(BALANCING, &json!({"groups": expected.len()}))
        .expect(200);
    eventually("the groups", TIMEOUT, || {
        let status = get(client, "cluster");
        status["groups"].as_array().unwrap()[1..]
            .iter()
            .map(|it| &it["id"])
            .eq(expected)
    });
}

fn restart_and_restore(broker: &mut Broker, folder: &TempDir) -> [Broker; 2] {
    broker.kill();
    let run = |args: &[&str]| Cli::new(args).dir(folder).ok();
    let data = broker.data().to_str().unwrap();
    run(&["backup", "--to", "offline", "--data", data]);
    broker.restart();
    run(&["backup", "--to", "online", "--server", broker.url()]);
    let restore = |name: &str| {
        let data = format!("{name}-data");
        run(&["restore", name, "--data", &data]);
        Broker::start_in(&folder.path().join(data))
    };
    ["online", "offline"].map(restore)
}

#[test]
#[ignore = "takes seconds of CPU time; run by tests/run integration"]
fn a_dissolved_group_loses_nothing_and_stays_gone_after_a_restart_and_a_restore() {
    let mut broker = three_groups();
    let client = broker.client();
    resize(&client, &[1, 2, 3]);
    topic(&client, "t");
    queue_with(&client, "q", &json!({"kind": "fifo"}));
    subscribe(&client, "t", "s", &json!({"to": {"queue": "q"}}));
    relocate(&client, &json!({"topic": "t", "group": 3}));
    relocate(&client, &json!({"queue": "q", "group": 2}));
    let first = post_all(&client, "topics/t", Some("key"), (0..50).map(numbered));
    resize(&client, &[1]);
    assert_contains(&client.get("/v1/cluster/plan").text(), "dissolve_group");
    resize(&client, &[1, 4]);
    let problem = client
        .post("/v1/cluster/move", &json!({"queue": "q", "group": 2}))
        .refused(422, "unknown_group");
    assert!(problem.to_string().contains("are 1, 4"), "{problem}");
    relocate(&client, &json!({"queue": "q", "group": 4}));
    let folder = TempDir::new().unwrap();
    let [online, offline] = restart_and_restore(&mut broker, &folder);
    for mut broker in [broker, online, offline] {
        let client = broker.client();
        assert_eq!(
            post_all(&client, "topics/t", Some("key"), (0..50).map(numbered)),
            first
        );
        post_all(&client, "topics/t", None, (50..100).map(numbered));
        assert_in_key_order(numbers(&consume(&client, "q", 100)));
        resize(&client, &[1, 4, 5]);
        eventually("the replicas", TIMEOUT, || {
            client
                .get("/metrics")
                .text()
                .contains("\nmillrace_replicas 3\n")
        });
        audit(&mut broker);
    }
}

#[test]
fn partitions_reach_a_dead_letter_queue_that_has_left_a_dissolved_group() {
    let broker = three_groups();
    let client = broker.client();
    resize(&client, &[1, 2, 3]);
    queue(&client, "dead");
    relocate(&client, &json!({"queue": "dead", "group": 3}));
    queue_with(
        &client,
        "q",
        &json!({"partitions": 3, "dead_letter": {"queue": "dead", "max_receives": 1}}),
    );
    post_all(&client, "queues/q", None, (0..32).map(numbered));
    // Group 1 has a partition, and still points to group 3 for the dead-letter queue.
    relocate(&client, &json!({"queue": "dead", "group": 2}));
    resize(&client, &[1, 2]);
    eventually("the dead letters", TIMEOUT, || {
        receive_with(&client, "q", &json!({"max": 100, "visibility_seconds": 1}));
        ready(&client, "dead") == 32
    });
}

#[test]
fn tied_resources_keep_their_group_until_an_operator_moves_them() {
    let broker = three_groups();
    let client = broker.client();
    resize(&client, &[1, 2, 3]);
    topic(&client, "t");
    queue(&client, "other");
    queue_with(&client, "q", &json!({"max_entries": 1}));
    subscribe(&client, "t", "s", &json!({"to": {"queue": "q"}}));
    relocate(&client, &json!({"topic": "t", "group": 3}));
    client.post(BALANCING, &json!({"groups": 2})).expect(200);
    eventually("the warning", TIMEOUT, || {
        get(&client, "cluster/plan")["warnings"]
            .to_string()
            .contains("group 3 cannot be dissolved")
    });
    client
        .post("/v1/cluster/move", &json!({"queue": "other", "group": 3}))
        .refused(409, "move_in_progress");
    relocate(&client, &json!({"topic": "t", "group": 2}));
    resize(&client, &[1, 2]);
}
