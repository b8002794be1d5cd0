//! Commands with shipped plugins, and commands that wait for a compilation.

use std::fs;
use std::io::{BufRead as _, BufReader};

use millrace_tests::{Broker, assert_contains_all, cli};
use serde_json::{Value, json};
use tempfile::NamedTempFile;

use crate::plugins::hostile::moody;

fn file(content: impl AsRef<[u8]>) -> NamedTempFile {
    let file = NamedTempFile::new().unwrap();
    fs::write(&file, content).unwrap();
    file
}

/// Expects the subscription `t/s` with `content-router`.
pub(super) fn a_bare_name_and_an_export_need_no_upload(broker: &Broker) {
    let run = |line: &str| broker.cli(line).run().exits(0);
    let notes = run("subscription update t s --plugin content-router").stderr;
    assert!(notes.contains("using content-router@1.0.0"), "{notes}");
    broker.cli("plugin delete content-router").run().exits(2);
    let list = run("plugin list").stdout;
    assert_contains_all(&list, &["Shipped", "field-redactor"]);
    let export = run("config export");
    assert!(!export.stderr.contains("these plugins"), "{export:?}");

    let export = file(export.stdout);
    let other = Broker::start_with_env(&[("MILLRACE_APPLY", export.path().to_str().unwrap())]);
    let shown = other.cli("config export").ok();
    assert_eq!(shown, fs::read_to_string(export).unwrap());
}

#[test]
fn create_missing_keeps_what_exists_and_prints_one_json_document() {
    let broker = Broker::start();
    let client = broker.client();
    client.create("/v1/queues/q", &json!({"max_entries": 5}));
    let run = |line: &str| {
        let line = format!("subscription create {line} --create-missing");
        broker.cli(&line).run()
    };
    run("nowhere s").exits(2);
    client.get("/v1/topics/nowhere").expect(404);
    let text = run("t s --to q").ok();
    assert_eq!(text, "topic t created\nsubscription s created\n");
    assert_eq!(client.get("/v1/queues/q").json()["max_entries"], 5);
    let text = run("t on --to topic:next --output json").ok();
    assert_eq!(serde_json::from_str::<Value>(&text).unwrap()["name"], "on");
    client.get("/v1/topics/next").expect(200);
}

#[test]
fn plugin_test_runs_a_shipped_version() {
    let case = json!({"event": {"data": {}}, "expect": {"reject": "missing_value"}});
    let config = json!({"attributes": {"subject": "/order"}});
    let cases = file(json!({"config": config, "cases": [case]}).to_string());
    let test = cli("plugin test attribute-filler@1.0.0 --cases");
    let text = test.arg(cases.path()).ok();
    assert!(text.contains("1 cases"), "{text}");
}

#[test]
fn a_push_reports_that_it_waits_also_without_a_terminal() {
    let broker = Broker::start();
    let component = file(moody());
    broker.signal("STOP");
    let push = cli("plugin push p@1").server(broker.url());
    let mut push = push.arg(component.path()).spawn();
    let mut line = String::new();
    let read = BufReader::new(push.stderr.as_mut().unwrap()).read_line(&mut line);
    broker.signal("CONT");
    read.unwrap();
    assert!(line.contains("compiling and checking the plugin"), "{line}");
    let output = push.wait_with_output().unwrap();
    assert!(output.status.success(), "{output:?}");
    assert!(output.stdout.starts_with(b"p@1 is stored"), "{output:?}");
}
