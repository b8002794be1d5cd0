//! The commands under test against a cluster of a release, as after a package update.

use std::time::Duration;

use millrace_tests::{Client, Cluster, Finished, Groups, Setting, awaited, cli};
use serde_json::json;

use crate::alone;

const TIMEOUT: Duration = Duration::from_secs(120);

#[test]
#[ignore = "needs a build of a released commit; run by tests/run --long upgrade"]
fn the_commands_check_and_change_a_cluster_of_the_release() {
    let _alone = alone();
    let binary = std::env::var_os("RELEASED_BIN").expect("what tests/release/binary prints");
    let setting = Setting {
        binary: Some(binary.into()),
        groups: Groups::Fixed(1),
        ..Setting::default()
    };
    let mut cluster = Cluster::start_on(3, setting);
    let url = cluster.url(1);
    let run = |line: &str| cli(line).server(&url).run();
    let await_doctor = |status, text: &str| {
        let is_expected = |it: &Finished| it.code == Some(status) && it.stdout.contains(text);
        awaited(text, TIMEOUT, || run("doctor"), is_expected);
    };
    await_doctor(0, "");

    run("topic create t").ok();
    run("queue create q --max-entries 1").ok();
    run("subscription create t s --to q").ok();
    let before = run("config export").json();
    for resource in [
        "topic update t",
        "queue update q",
        "subscription update t s",
    ] {
        run(resource).ok();
    }
    assert_eq!(run("config export").json(), before);

    // Release 0.1.0 ships no plugins.
    let client = Client::retrying(&url);
    if client.get("/v1/plugins").with(200).json()["shipped"].is_array() {
        let create = "subscription create t slim --to q --jq .a";
        run(create).ok();
        assert!(run(create).ok().contains("already exists"));
    }

    // Release 0.5.0 has changes, and a redo that deletes what nothing replaces.
    if client.get("/v1/changes").status == 200 {
        check_redo_deletes_nothing(&client, &url);
    }

    millrace_tests::scene::send(&client, "q", &json!(1));
    await_doctor(1, "q: The queue is full");
    cluster.node(3).kill();
    await_doctor(1, "node 3 is unreachable");
}

fn check_redo_deletes_nothing(client: &Client, url: &str) {
    let run = |line: &str| cli(line).server(url).run();
    for line in [
        "topic create narrowed",
        "queue create kept",
        "subscription create narrowed s --to kept",
        "publish narrowed 1",
    ] {
        run(line).ok();
    }
    let config = json!({"filter": {"match": {"type": ["none"]}}, "to": {"queue": "kept"}});
    let member = json!({"topic": "narrowed", "subscription": "s", "config": config});
    let change = client.post("/v1/changes", &json!({"members": [member]}));
    let number = change.with(201).json()["number"].take();

    run(&format!("redo {number}"));
    assert_eq!(millrace_tests::scene::counter(client, "kept", "ready"), 1);
}
