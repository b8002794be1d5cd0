//! What the commands say about versions, windows and consumed events.

use millrace_tests::{Broker, Finished, assert_contains, assert_contains_all, eventually};
use serde_json::json;

use super::{TIMEOUT, publish, read, start, states};
use crate::scene::{consume, jq, numbers, queue, ready, receive, run};

/// Runs `millrace plugin` with the words of `line`, and then `more`.
fn plugin(broker: &Broker, line: &str, more: &[&str]) -> Finished {
    let words = ["plugin"].into_iter().chain(line.split(' '));
    run(broker, &Vec::from_iter(words.chain(more.iter().copied())))
}

#[test]
fn versions_are_named_by_number_and_listed_with_their_expressions() {
    let (broker, client) = start(json!({"plugin": jq("{a: ., b: 1}")}));
    publish(&client, 0..20);
    let edit = "{a: .} + if . < 19 then {b: 1} else {} end | .c = 2";
    let report = plugin(&broker, "backtest --on t/s --jq", &[edit]).ok();
    let heading = "a new version (jq@1.3.0) compared with version 1 (jq@1.1.0)";
    assert_contains_all(&report, &[heading, "add /data/c", "remove /data/b"]);
    let deployed = plugin(&broker, "deploy --on t/s --jq .", &[]).ok();
    assert_eq!(
        deployed,
        "version 2 (jq@1.3.0) is deployed (deployment 2)\n"
    );
    plugin(&broker, "deploy --on t/s --tags x", &[]).ok();
    let mut newest = jq(".");
    newest["version"] = json!("1.3.0");
    assert_eq!(read(&client, "")["plugin"], newest);
    let listed = plugin(&broker, "versions t/s", &[]).ok();
    assert_contains_all(
        &listed,
        &["'{a: ., b: 1}'", r#"{"tags":["x"]}"#, "in force"],
    );
    plugin(&broker, "deploy --on t/s --use-version 1", &[]).ok();
    assert_eq!(states(&client)[0], "in_force");
}

#[test]
fn a_backtest_fires_open_windows_and_a_new_key_gets_a_warning() {
    let batch = json!({"mode": "batch", "seconds": 3_600});
    let window = json!({"name": "window", "version": "1.0.0", "config": batch});
    let (broker, client) = start(json!({"run": "from_events", "plugins": [window, jq("add")]}));
    publish(&client, 0..160);
    eventually("the windows", TIMEOUT, || {
        read(&client, "/cursor")["lag"] == 0
    });
    let window = format!("--plugin window@1.0.0 --config {batch}");
    let line = format!("backtest --on t/s --fail-if changed>99% {window} --jq .page");
    assert_contains_all(
        &plugin(&broker, &line, &[]).exits(3).stdout,
        &["newly failing", "timer 0/"],
    );

    let line = "backtest --on t/s --fail-if changed>99% --tags typo";
    assert_contains(
        &plugin(&broker, line, &[]).exits(3).stdout,
        "rejects 160 events",
    );

    let line = format!(r#"deploy --on t/s --jq set_attr("partitionkey";"k") {window} --jq length"#);
    let said = plugin(&broker, &line, &[]).exits(0).stderr;
    assert_contains_all(
        &said,
        &["warning: ", "16 pending timers", "an earlier version keeps"],
    );
    assert_eq!(read(&client, "/versions")["items"][1]["timers"], 16);
    assert_eq!(
        plugin(&broker, "deploy --on t/s --adopt-timers", &[])
            .exits(0)
            .stderr,
        ""
    );
    assert_eq!(read(&client, "/versions")["items"][0]["timers"], 16);
}

#[test]
fn a_redo_names_the_events_that_it_would_repeat_and_can_leave_them_out() {
    let (broker, client) = start(json!({}));
    let first = plugin(&broker, "deploy --on t/s --jq .", &[]).ok();
    assert_contains_all(&first, &["│ reads ", "memory 64 MiB"]);
    queue(&client, "right");
    publish(&client, 0..5);
    assert_eq!(numbers(&receive(&client, "q", 3)), [0, 1, 2]);
    plugin(&broker, "deploy --on t/s --to right", &[]).ok();
    let dry = plugin(&broker, "redo --on t/s --from 2h --dry-run", &[]).ok();
    assert_contains(&dry, "3 would be sent again and processed a second time");
    let none = plugin(&broker, "redo --on t/s --from 2h --to 1h", &[]).failed();
    assert_contains(&none, "accepted after this time");
    let done = plugin(&broker, "redo --on t/s --from 2h --waiting-only", &[]).ok();
    assert_contains_all(
        &done,
        &["changed 2 of 5 events", "3 events, which the redo left out"],
    );
    assert_eq!(ready(&client, "q"), 0);
    assert_eq!(numbers(&consume(&client, "right", 2)), [3, 4]);
    plugin(&broker, "rollback t/s", &[]).ok();
    let listed = plugin(&broker, "redo --on t/s --consumed --output json", &[]).json();
    let expected =
        (0..3).map(|it| json!({"sequence": it + 1, "id": it.to_string(), "queues": ["q"]}));
    assert_eq!(listed["items"], json!(Vec::from_iter(expected)));
}
