//! `millrace backup --data`

use std::fs;
use std::path::Path;

use millrace_tests::{Broker, assert_contains};
use serde_json::json;
use tempfile::TempDir;

use super::cli;
use crate::scene::{
    assert_in_key_order, audit, consume, get, move_to, numbered, numbers, post_all, queue_with,
    subscribe, three_groups, topic,
};

fn back_up(dirs: &[&Path], to: &Path) -> Result<String, String> {
    let mut args = vec!["backup", "--to", to.to_str().unwrap(), "--data"];
    args.extend(dirs.iter().map(|it| it.to_str().unwrap()));
    cli("unused", &args)
}

#[test]
fn a_topic_that_moved_without_events_is_not_reported_as_lost() {
    let (mut broker, folder) = (Broker::start(), TempDir::new().unwrap());
    let client = broker.client();
    topic(&client, "t");
    move_to(&client, ("topic", "t"), 2);
    // This returns when all groups know it, and so the end of the move.
    topic(&client, "later");
    assert!(broker.stop().success());
    let report = back_up(&[broker.data()], &folder.path().join("backup")).unwrap();
    assert!(!report.contains("no surviving copy"), "{report}");
}

#[test]
fn a_node_that_died_during_moves_loses_nothing() {
    let (mut broker, folder) = (three_groups(), TempDir::new().unwrap());
    let client = broker.client();
    topic(&client, "t");
    for (name, partitions, run) in [("t-q", 1, "at_publish"), ("parts", 3, "from_events")] {
        queue_with(
            &client,
            name,
            &json!({"kind": "fifo", "partitions": partitions, "deduplication_by_key": true}),
        );
        subscribe(
            &client,
            "t",
            name,
            &json!({"to": {"queue": name}, "run": run}),
        );
    }
    let first = post_all(&client, "topics/t", Some("key"), (0..1000).map(numbered));
    post_all(&client, "topics/t", None, (1000..2000).map(numbered));
    for request in [
        json!({"topic": "t", "group": 2}),
        json!({"queue": "t-q", "group": 3}),
    ] {
        assert_eq!(client.post("/v1/cluster/move", &request).status / 100, 2);
    }
    broker.kill();
    let [backup, data] = ["backup", "data"].map(|it| folder.path().join(it));
    let report = back_up(&[broker.data()], &backup).unwrap();
    assert!(
        report.matches(": complete").count() == 4 && !report.contains("missing"),
        "{report}"
    );
    assert!(!backup.join("work").exists());
    cli(
        "unused",
        &[
            "restore",
            backup.to_str().unwrap(),
            "--data",
            data.to_str().unwrap(),
        ],
    )
    .unwrap();

    let mut restored = Broker::start_in(&data);
    let client = restored.client();
    assert_eq!(
        post_all(&client, "topics/t", Some("key"), (0..1000).map(numbered)),
        first
    );
    post_all(&client, "topics/t", None, (2000..2100).map(numbered));
    assert_eq!(get(&client, "topics/t/events/8")["event"]["data"], 7);
    for queue in ["t-q", "parts"] {
        assert_in_key_order(numbers(&consume(&client, queue, 2100)));
    }
    audit(&mut restored);
}

#[test]
fn unusable_directories_are_refused_or_skipped_with_the_reason() {
    let (mut one, mut other, folder) = (Broker::start(), Broker::start(), TempDir::new().unwrap());
    let [to, damaged] = ["backup", "damaged"].map(|it| folder.path().join(it));
    assert_contains(&back_up(&[one.data()], &to).unwrap_err(), "is in use");
    one.kill();
    other.kill();
    assert_contains(
        &back_up(&[one.data(), other.data()], &to).unwrap_err(),
        "different clusters",
    );
    assert_contains(
        &back_up(&[&damaged], &to).unwrap_err(),
        "is not the data directory",
    );
    assert_contains(
        &back_up(&[one.data()], &one.data().join("log/backup")).unwrap_err(),
        "would contain the backup",
    );
    fs::create_dir(&damaged).unwrap();
    fs::copy(one.data().join("identity"), damaged.join("identity")).unwrap();
    std::os::unix::fs::symlink(one.data().join("tables"), damaged.join("tables")).unwrap();
    assert_contains(
        &back_up(&[&damaged], &to).unwrap_err(),
        "no directory has a usable catalog",
    );
    assert_contains(
        &back_up(&[&damaged, one.data()], &to).unwrap(),
        "the log folder is empty",
    );
    assert_contains(&back_up(&[one.data()], &to).unwrap_err(), "is not empty");
}
