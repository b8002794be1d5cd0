//! Imports the same resources and messages from each release.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use millrace_tests::{Broker, Cli, Client, assert_contains, cli, repository};
use serde_json::{Value, json};

use super::{command, events, import, listed, messages, send_numbers};
use crate::plugins::hostile::publish_kinds;
use crate::scene::{
    counter, drain, queue, queue_with, receive, receive_with, settle, subscribe, topic, upload,
};

const PARKED: &str = "/v1/topics/stuck/subscriptions/s/parked";

/// Parsing and printing would change each part of this event's data.
const EXACT: &str = r#"{"specversion":"1.0","id":"x","source":"/s","type":"t",
  "data": {"z": 1.10, "a": [1e400, 12345678901234567890123, "\u00e9\ud800"]}}"#;

fn fill(client: &Client, plugin: &[u8]) {
    queue(client, "dead");
    let letter = json!({"queue": "dead", "max_receives": 1});
    let config = json!({"dead_letter": letter, "visibility_seconds": 3_600});
    queue_with(client, "q", &config);
    send_numbers(client, "q", 0..1_100, &json!({}));
    let failed = receive(client, "q", 2);
    settle(client, "q", "nack", &failed, json!({})).expect(200);
    receive_with(client, "q", &json!({"max": 3}));
    let large = vec![0xff; 1_000_000];
    for (header, body) in [
        (
            ("content-type", "application/cloudevents+json"),
            EXACT.as_bytes(),
        ),
        (("millrace-delay-seconds", "7200"), b"later"),
        (("content-type", "application/octet-stream"), &large),
    ] {
        let sent = client.send("POST", "/v1/queues/q/messages", &[header], body);
        sent.expect(200);
    }
    queue(client, "out");
    topic(client, "stuck");
    upload(client, "moody", plugin).expect(201);
    let plugin = json!({"name": "moody", "version": "1.0.0"});
    let to = json!({"destinations": {"good": {"queue": "out"}}});
    subscribe(client, "stuck", "s", &json!({"plugin": plugin, "to": to}));
    subscribe(client, "stuck", "all", &json!({"to": {"queue": "out"}}));
    publish_kinds(client, &["trap", "a"]).expect(200);
}

fn contents(client: &Client) -> Vec<Vec<(Value, String)>> {
    let mut all = Vec::from(["q", "dead", "out"].map(|name| messages(client, name)));
    all.push(listed(client, PARKED));
    all
}

/// Fills the source, imports it twice, and compares.
pub(super) fn check_import_from(source: &Broker, plugin: &[u8]) {
    let target = Broker::start();
    let (from, to) = (source.client(), target.client());
    fill(&from, plugin);
    let before = contents(&from);
    let first = command(source.url(), &target).run().exits(0);
    let (report, progress) = (first.stdout, first.stderr);
    assert!(progress.contains("queue q: 1101 copied"), "{progress}");
    assert!(report.contains("queue q: 3 leases"), "{report}");
    assert!(contents(&from) == before, "the source has changed");

    for name in ["q", "dead", "out"] {
        assert!(events(&to, name) == events(&from, name), "{name}");
    }
    assert!(events(&to, "q").iter().any(|event| event == EXACT));
    assert_eq!(counter(&to, "q", "ready"), 1_100);
    let due = |client| {
        let all = messages(client, "q").into_iter();
        let delayed = all.filter(|(it, _)| it["state"] == "delayed");
        Vec::from_iter(delayed.map(|(it, _)| it["visible_at"].clone()))
    };
    assert_eq!((due(&to).len(), due(&to)), (1, due(&from)));
    let parked = |client| {
        let [(it, event)] = <[_; 1]>::try_from(listed(client, PARKED)).unwrap();
        (
            ["code", "reason", "plugin", "parked_at"].map(|field| it[field].clone()),
            event,
        )
    };
    assert_eq!(parked(&to), parked(&from));
    assert_eq!(to.get("/v1/queues/q").json()["visibility_seconds"], 3_600);

    let copied = contents(&to);
    let report = import(source, &target, 0);
    assert!(!report.contains("keeps its own"), "{report}");
    assert_contains(&report, "created 0 resources, copied 0 events");
    assert!(
        contents(&to) == copied,
        "the second import has changed the target"
    );

    assert_eq!(messages(&to, "dead")[0].0["dead_letter"]["queue"], "q");
    let redriven = to.post("/v1/queues/dead/redrive", &json!({})).with(200);
    assert_eq!(redriven.json()["moved"], 2);
    drain(&to, "out");
    publish_kinds(&to, &["trap", "e"]).expect(200);
    assert_eq!(drain(&to, "out"), ["trap", "e", "e"]);
    assert_eq!(listed(&to, PARKED).len(), 2);
}

/// The plugin of [`crate::plugins::hostile::moody`] as a commit had it.
fn released_plugin(commit: &str) -> Vec<u8> {
    let [shell, core] = ["shell", "moody"].map(|name| {
        let file = format!("{commit}:plugins/host/tests/host/fixtures/{name}.wat");
        Cli::program("git")
            .with_toolchains()
            .dir(repository())
            .args(["show", &file])
            .ok()
    });
    wat::parse_str(shell.replace("{{core module}}", &core)).unwrap()
}

fn released(commit: &str, flags: &[&str]) -> Broker {
    let script = Cli::program(repository().join("tests/release/binary"));
    let path = script.with_toolchains().arg(commit).ok();
    let mut broker = Broker::with_flags(flags);
    broker.use_binary(repository().join(path.trim()));
    broker.restart();
    broker
}

#[test]
#[ignore = "needs a build of a released commit; run by tests/run --long import"]
fn everything_is_copied_from_each_release() {
    for line in include_str!("../../../release/commits").lines() {
        let (version, commit) = line.split_once(' ').unwrap();
        println!("release {version}");
        check_import_from(&released(commit, &[]), &released_plugin(commit));
    }
}

#[test]
#[ignore = "needs a build of a released commit; run by tests/run --long import"]
fn everything_is_copied_from_the_first_release_whose_directory_is_refused() {
    for groups in ["1", "2"] {
        let mut source = released("2b371c87", &["--groups", groups]);
        check_import_from(&source, &released_plugin("2b371c87"));
        assert!(source.stop().success());
        check_refusal(source.data());
    }
}

#[test]
#[ignore = "needs a build of a released commit; run by tests/run --long import"]
fn an_event_that_only_the_first_release_takes_is_named_in_every_run() {
    let (source, target) = (released("2b371c87", &[]), Broker::start());
    let from = source.client();
    queue(&from, "q");
    send_numbers(&from, "q", 0..1, &json!({"priority": "high"}));
    send_numbers(&from, "q", 1..2, &json!({}));
    let report = import(&source, &target, 1);
    assert_contains(&report, "queue q: sequence 1: /priority");
    let report = import(&source, &target, 1);
    assert!(report.contains("rejected 1 event"), "{report}");
    assert_eq!(drain(&target.client(), "q"), [1]);
}

#[test]
fn the_identities_of_the_first_release_are_refused_with_the_steps_of_an_import() {
    for identity in IDENTITIES {
        let data = tempfile::tempdir().unwrap();
        std::fs::create_dir(data.path().join("log")).unwrap();
        std::fs::write(data.path().join("identity"), identity).unwrap();
        check_refusal(data.path());
    }
}

/// Files that 2b371c87 wrote: with one group and with two, new and after the raise of its format.
const IDENTITIES: [&str; 4] = [
    include_str!("identities/format-1"),
    include_str!("identities/format-2-two-groups"),
    include_str!("identities/format-4"),
    include_str!("identities/format-4-two-groups"),
];

/// `serve` and `check` name the steps, and write nothing.
fn check_refusal(data: &Path) {
    let before = files(data);
    let mut broker = Broker::with_flags(&["--tls-self-signed"]);
    broker.keep_data_in(data.to_owned());
    broker.spawn();
    assert!(broker.try_listen().is_err());
    let checked = cli("check").arg(data).run().exits(1).stderr;
    for refusal in [broker.log(), checked] {
        assert!(refusal.contains("millrace import --from"), "{refusal}");
    }
    assert!(files(data) == before, "the directory has changed");
}

/// The size and the time of the last change of everything below a directory.
fn files(dir: &Path) -> BTreeMap<PathBuf, (u64, std::time::SystemTime)> {
    let mut found = BTreeMap::new();
    for entry in std::fs::read_dir(dir).unwrap().map(Result::unwrap) {
        let about = entry.metadata().unwrap();
        found.insert(entry.path(), (about.len(), about.modified().unwrap()));
        if about.is_dir() {
            found.extend(files(&entry.path()));
        }
    }
    found
}
