//! `publish --follow` and `send --follow`.

use std::io::Write as _;
use std::process::Stdio;
use std::time::Duration;

use millrace_tests::{Broker, Client, Cluster, cli, eventually};
use serde_json::{Value, json};

use crate::scene::{await_counter, consume, get, queue, queue_with, receive, topic};

/// Only a hang takes this long.
const TIMEOUT: Duration = Duration::from_secs(90);

fn data(messages: &[Value]) -> Value {
    Value::from_iter(messages.iter().map(|it| it["event"]["data"].clone()))
}

fn numbers(range: std::ops::Range<u64>) -> String {
    range.map(|it| it.to_string() + "\n").collect()
}

fn start_following(urls: &str, line: &str) -> std::process::Child {
    let command = cli(line).server(urls);
    command.stdin(Stdio::piped()).spawn()
}

fn await_ready(client: &Client, count: u64) {
    await_counter(client, "q", "ready", count, TIMEOUT);
}

#[test]
fn a_line_is_sent_while_the_pipe_is_open() {
    let broker = Broker::start();
    let client = broker.client();
    topic(&client, "t");
    let mut child = start_following(broker.url(), "publish t --follow --batch-file -");
    let event = json!({"specversion": "1.0", "id": "a", "source": "/", "type": "row"});
    writeln!(child.stdin.as_mut().unwrap(), "{event}").unwrap();
    eventually("the event is stored", TIMEOUT, || {
        get(&client, "topics/t/events")["items"][0]["event"]["id"] == "a"
    });
    assert!(child.wait().unwrap().success());
}

#[test]
#[ignore = "takes seconds of CPU time; run by tests/run integration"]
fn lines_arrive_once_and_in_order_through_failovers() {
    let mut cluster = Cluster::start(3);
    queue(&cluster.client(1), "q");
    let mut child = start_following(&cluster.urls().join(","), "send q --follow");
    let mut pipe = child.stdin.take().unwrap();
    // Each node leads, or takes the requests, when it is killed with lines under way.
    for node in 1..=3 {
        let start = (node - 1) * 2_000;
        pipe.write_all(numbers(start..start + 500).as_bytes())
            .unwrap();
        await_ready(&cluster.client(node), start + 500);
        pipe.write_all(numbers(start + 500..start + 2_000).as_bytes())
            .unwrap();
        cluster.node(node).kill();
        await_ready(&cluster.client(node % 3 + 1), start + 2_000);
        cluster.node(node).restart();
    }
    drop(pipe);
    assert!(child.wait().unwrap().success());
    let client = cluster.client(1);
    await_ready(&client, 6_000);
    assert_eq!(
        data(&consume(&client, "q", 6_000)),
        Value::from_iter(0..6_000)
    );
}

#[test]
fn a_full_queue_holds_the_pipe_back() {
    let broker = Broker::start();
    let client = broker.client();
    queue_with(&client, "q", &json!({"max_entries": 10}));
    let mut child = start_following(broker.url(), "send q --follow");
    let lines = numbers(0..35);
    child
        .stdin
        .take()
        .unwrap()
        .write_all(lines.as_bytes())
        .unwrap();
    assert_eq!(data(&consume(&client, "q", 35)), Value::from_iter(0..35));
    assert!(child.wait().unwrap().success());
}

#[test]
fn a_broken_line_is_named_and_stops_only_an_ordered_pipe() {
    let broker = Broker::start();
    let client = broker.client();
    queue(&client, "q");
    let lines = b"{\"a\": 1}\r\n\n{\"a\":\nplain text\n2";
    for (flag, expected) in [
        ("", json!([{"a": 1}, "plain text", 2])),
        (" --ordered", json!([{"a": 1}])),
    ] {
        let command = broker.cli(&format!("send q --follow{flag}"));
        let errors = command.input(lines).run().failed();
        assert!(errors.contains("line 3"), "{errors}");
        assert_eq!(data(&receive(&client, "q", 10)), expected);
    }
}

#[test]
fn a_line_that_is_too_long_is_skipped() {
    let broker = Broker::start();
    let client = broker.client();
    queue(&client, "q");

    // The end of the first long line is the byte that exceeds the limit.
    let lines = format!(
        "1\n{}\n2\n{}\n3\n",
        "x".repeat(3 << 20),
        "x".repeat(4 << 20)
    );
    let errors = broker
        .cli("send q --follow")
        .input(lines.as_bytes())
        .run()
        .failed();

    assert!(
        errors.contains("line 4 was rejected: it is longer"),
        "{errors}"
    );
    assert_eq!(data(&receive(&client, "q", 10)), json!([1, 2, 3]));
}

#[test]
fn a_line_that_never_ends_is_an_error() {
    let broker = Broker::start();
    queue(&broker.client(), "q");
    let endless = std::fs::File::open("/dev/zero").unwrap();
    let errors = broker.cli("send q --follow").stdin(endless).run().failed();
    assert!(errors.contains("line 1"), "{errors}");
}

#[test]
fn an_archive_is_published_again_with_all_digits_and_its_duplicates_are_counted() {
    let broker = Broker::start();
    let client = broker.client();
    queue(&client, "q");
    let event = r#"{"specversion":"1.0","id":"a","source":"/","type":"t","deduplicationid":"a",
        "data":820982911946154508}"#;
    let line = format!("{{\"sequence\":1,\"event\":{}}}\n", event.replace('\n', ""));
    let command = broker.cli("send q --follow --batch-file -");
    let output = command
        .input(line.repeat(2).as_bytes())
        .run()
        .exits(0)
        .text();
    assert!(output.contains("duplicate events ignored: 1"), "{output}");
    assert_eq!(
        data(&receive(&client, "q", 10)),
        json!([820_982_911_946_154_508_u64])
    );
}
