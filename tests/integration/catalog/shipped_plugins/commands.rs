//! Commands with shipped plugins, and commands that wait for a compilation.

use std::fs;
use std::io::{BufRead as _, BufReader};
use std::process::{Command, Output, Stdio};

use millrace_tests::{Broker, millrace};
use serde_json::{Value, json};
use tempfile::NamedTempFile;

use crate::plugins::hostile::moody;

pub(super) fn millrace_at(url: &str, arguments: &[&str]) -> Output {
    let mut command = Command::new(millrace());
    command.args(arguments).env("MILLRACE_SERVER", url);
    command.output().unwrap()
}

/// Standard output and standard error of a command that must succeed.
#[track_caller]
fn succeeded(output: Output) -> (String, String) {
    let stderr = String::from_utf8(output.stderr).unwrap();
    assert!(output.status.success(), "{stderr}");
    (String::from_utf8(output.stdout).unwrap(), stderr)
}

fn file(content: impl AsRef<[u8]>) -> NamedTempFile {
    let file = NamedTempFile::new().unwrap();
    fs::write(&file, content).unwrap();
    file
}

/// Expects the subscription `t/s` with `content-router`.
pub(super) fn a_bare_name_and_an_export_need_no_upload(broker: &Broker) {
    let run = |line: &str| succeeded(millrace_at(broker.url(), &Vec::from_iter(line.split(' '))));
    let (_, notes) = run("subscription update t s --plugin content-router");
    assert!(notes.contains("using content-router@1.0.0"), "{notes}");
    let ambiguous = millrace_at(broker.url(), &["plugin", "delete", "content-router"]);
    assert_eq!(ambiguous.status.code(), Some(2));
    let (list, _) = run("plugin list");
    assert!(
        list.contains("Shipped") && list.contains("field-redactor"),
        "{list}"
    );
    let (export, notes) = run("config export");
    assert!(!notes.contains("these plugins"), "{notes}");

    let export = file(export);
    let mut other = Broker::idle(&["--listen", "127.0.0.1:0", "--peer-listen", "127.0.0.1:0"]);
    other.set("MILLRACE_APPLY", export.path().to_str().unwrap());
    other.restart();
    let (shown, _) = succeeded(millrace_at(other.url(), &["config", "export"]));
    assert_eq!(shown, fs::read_to_string(export).unwrap());
}

#[test]
fn create_missing_keeps_what_exists_and_prints_one_json_document() {
    let broker = Broker::start();
    let client = broker.client();
    let kept = client.put("/v1/queues/q", &json!({"max_entries": 5}));
    kept.expect(201);
    let run = |line: &str| {
        let line = format!("subscription create {line} --create-missing");
        millrace_at(broker.url(), &Vec::from_iter(line.split(' ')))
    };
    assert_eq!(run("nowhere s").status.code(), Some(2));
    client.get("/v1/topics/nowhere").expect(404);
    let (text, _) = succeeded(run("t s --to q"));
    assert_eq!(text, "topic t created\nsubscription s created\n");
    assert_eq!(client.get("/v1/queues/q").json()["max_entries"], 5);
    let (text, _) = succeeded(run("t on --to topic:next --output json"));
    assert_eq!(serde_json::from_str::<Value>(&text).unwrap()["name"], "on");
    client.get("/v1/topics/next").expect(200);
}

#[test]
fn plugin_test_runs_a_shipped_version() {
    let case = json!({"event": {"data": {}}, "expect": {"reject": "missing_value"}});
    let config = json!({"attributes": {"subject": "/order"}});
    let cases = file(json!({"config": config, "cases": [case]}).to_string());
    let mut command = Command::new(millrace());
    command.args(["plugin", "test", "attribute-filler@1.0.0", "--cases"]);
    let (text, _) = succeeded(command.arg(cases.path()).output().unwrap());
    assert!(text.contains("1 cases"), "{text}");
}

#[test]
fn a_push_reports_that_it_waits_also_without_a_terminal() {
    let broker = Broker::start();
    let component = file(moody());
    broker.signal("STOP");
    let mut command = Command::new(millrace());
    command.args(["plugin", "push", "p@1", "--server", broker.url()]);
    command.arg(component.path()).stdout(Stdio::piped());
    let mut push = command.stderr(Stdio::piped()).spawn().unwrap();
    let mut line = String::new();
    let read = BufReader::new(push.stderr.as_mut().unwrap()).read_line(&mut line);
    broker.signal("CONT");
    read.unwrap();
    assert!(line.contains("waiting for the broker to compile"), "{line}");
    let (text, _) = succeeded(push.wait_with_output().unwrap());
    assert!(text.starts_with("p@1 is stored"), "{text}");
}
