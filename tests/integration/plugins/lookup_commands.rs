//! `millrace lookup`, and the lookups of other commands. The cases that compile jq share a broker.

use std::time::Duration;

use millrace_tests::{Broker, Cli, Client};
use serde_json::{Value, json};

use crate::scene::{await_counter, drain, get, publish, queue, topic};

const FIRST: &str = "id,plan\n007,pro\n8,free\n";
const SECOND: &str = "id,plan\n007,team\n9,free\n10,free\n";
const SECRETS: &str = r#"{"email": "hunter2"}"#;

const PLAN: &str = r#"{plan:lookup("customers";.id).plan}"#;

/// Builds a `lookup push` that reads standard input. `line` has the name and the options.
fn push(broker: &Broker, line: &str, file: &str) -> Cli {
    let command = broker.cli(&format!("lookup push {line} -"));
    command.input(file.as_bytes())
}

fn printed_json(command: Cli) -> Value {
    command.line("--output json").run().exits(0).json()
}

#[test]
fn a_table_is_pushed_compared_exported_and_pruned() {
    let broker = Broker::start();
    let first = printed_json(push(&broker, "customers", FIRST));

    let spreadsheet = "\u{feff}Customers;\r\nplan; ID\r\nfree;8\r\npro;007\r\n;\r\n";
    let again = printed_json(push(&broker, "customers --key id", spreadsheet));
    assert_eq!(again["version"], first["version"]);
    assert_eq!(again["existed"], true);

    let exported = broker.cli("lookup export customers").ok();
    let copy = printed_json(push(&broker, "copy", &exported));
    assert_eq!(copy["version"], first["version"]);

    let second = push(&broker, "customers --version 2", SECOND).ok();
    assert!(second.contains("2 added, 1 changed, 1 removed"), "{second}");

    let duplicate = push(&broker, "customers", "id,plan\n1,a\n1,b\n")
        .run()
        .exits(1);
    assert!(duplicate.stderr.contains("line 3: duplicate key: line 2"));
    let listed = printed_json(broker.cli("lookup show customers"));
    assert_eq!(listed["default_version"], "2");

    for version in 3..=11 {
        push(&broker, &format!("customers --version {version}"), SECOND).ok();
    }
    let listed = printed_json(broker.cli("lookup show customers"));
    assert_eq!(listed["versions"].as_array().unwrap().len(), 10);
    assert_eq!(listed["versions"][9]["version"], "2");

    broker.cli("lookup delete customers").run().exits(2);
    broker.cli("lookup delete customers@2").ok();
    broker.cli("lookup export customers@2").run().exits(1);
}

#[test]
fn no_command_shows_a_secret() {
    let broker = Broker::start();
    let directory = tempfile::tempdir().unwrap();
    let bundle = directory.path().join("bundle.json");

    for (command, code) in [
        (push(&broker, "keys --secret", SECRETS), 2),
        (push(&broker, "keys --secret --version 1", "hunter2"), 1),
        (
            broker.cli("lookup push keys hunter2 --secret --version 1"),
            2,
        ),
        (push(&broker, "keys --secret --version 1", SECRETS), 0),
        (
            push(&broker, "keys --secret --version 1", r#"{"a": "hunter2"}"#),
            1,
        ),
        (
            push(&broker, "keys --secret --version 2 --output json", SECRETS),
            0,
        ),
        (broker.cli("lookup list"), 0),
        (broker.cli("lookup show keys"), 0),
        (broker.cli("lookup export keys"), 1),
        (broker.cli("lookup export keys@1"), 1),
        (broker.cli("doctor bundle").arg(&bundle), 0),
    ] {
        let printed = command.run().exits(code).text();
        assert!(!printed.contains("hunter2"), "{printed}");
    }
    assert!(!std::fs::read_to_string(bundle).unwrap().contains("hunter2"));
}

#[test]
fn commands_pin_lookups_and_keep_the_pins() {
    let broker = Broker::start();
    let client = Client::patient(broker.url(), Duration::from_secs(600));
    topic(&client, "t");
    queue(&client, "q");
    push(&broker, "customers --version 1", FIRST).ok();
    push(&broker, "keys --secret --version 1", SECRETS).ok();

    a_pin_stays_until_it_is_moved(&broker, &client);
    inline_lookups_do_not_reach_the_broker(&broker);
    an_import_waits_for_the_secrets(&broker);
}

/// Publishes an event, and returns the plan that the subscription finds for it.
fn plan_in_force(client: &Client) -> Value {
    publish(client, "t", &json!({"id": "007"}));
    delivered_plan(client)
}

fn delivered_plan(client: &Client) -> Value {
    await_counter(client, "q", "ready", 1, Duration::from_secs(600));
    drain(client, "q")[0]["plan"].clone()
}

fn a_pin_stays_until_it_is_moved(broker: &Broker, client: &Client) {
    let create = format!("subscription create t s --to q --jq {PLAN} --lookup customers");
    broker.cli(&create).ok();
    assert_eq!(plan_in_force(client), "pro");

    let pushed = push(broker, "customers --version 2", SECOND).ok();
    assert!(pushed.contains("still pinned by t/s"), "{pushed}");
    assert!(broker.cli(&create).ok().contains("already exists"));

    for line in [
        format!("subscription update t s --jq .|{PLAN} --lookup keys"),
        format!("plugin deploy --jq {PLAN} --on t/s"),
    ] {
        broker.cli(&line).ok();
        let stage = &get(client, "topics/t/subscriptions/s")["plugin"];
        assert_eq!(stage["version"], "1.3.0", "{line}");
        assert_eq!(
            stage["lookups"],
            json!({"customers": "1", "keys": "1"}),
            "{line}"
        );
    }

    broker
        .cli("plugin deploy --lookup customers@2 --on t/s")
        .ok();
    assert_eq!(plan_in_force(client), "team");
    for line in [
        "subscription show t s",
        "plugin history t/s",
        "publish t --data {\"id\":\"007\"} --explain",
    ] {
        let shown = broker.cli(line).ok();
        assert!(shown.contains("customers@2, keys@1"), "{line}: {shown}");
    }
    assert_eq!(delivered_plan(client), "team");

    let rollback = broker.cli("plugin rollback t/s").run().exits(0);
    assert!(
        rollback
            .stderr
            .contains("customers goes back too, to version 1")
    );
    assert_eq!(plan_in_force(client), "pro");
}

fn inline_lookups_do_not_reach_the_broker(broker: &Broker) {
    let directory = tempfile::tempdir().unwrap();
    let file = directory.path().join("cases.json");
    let cases = json!({
        "config": {"expression": PLAN},
        "lookups": {
            "customers": {"rows": {"007": {"plan": "inline"}}},
            "keys": {"secrets": {"email": "dummy"}},
        },
        "cases": [{"event": {"data": {"id": "007"}}}],
    });
    std::fs::write(&file, cases.to_string()).unwrap();

    let before = printed_json(broker.cli("lookup list"));
    let tried = printed_json(broker.cli("plugin try jq").arg(&file));
    assert!(
        tried["results"][0]["answer"].to_string().contains("inline"),
        "{tried}"
    );
    assert_eq!(printed_json(broker.cli("lookup list")), before);
}

fn an_import_waits_for_the_secrets(source: &Broker) {
    let target = Broker::start();
    let import = format!("import --from {}", source.url());

    let report = target.cli(&import).run().exits(1).text();
    assert!(report.contains("lookup keys@1: it is secret"), "{report}");
    assert!(
        report.contains("t/s: its lookup keys@1 must be set"),
        "{report}"
    );

    push(&target, "keys --secret --version 1", SECRETS).ok();
    target.cli(&import).ok();
    let client = Client::patient(target.url(), Duration::from_secs(600));
    assert_eq!(plan_in_force(&client), "pro");
}

#[test]
fn a_push_makes_room_within_the_limit_of_its_account() {
    const ACCOUNT: &str = "222222222222";
    let broker = Broker::start();
    let create = format!("account create {ACCOUNT} --lookup-bytes 3500");
    broker.cli(&create).ok();
    let push_version = |version: u32, bytes: usize| {
        let line = format!("customers --version {version} --account {ACCOUNT}");
        push(
            &broker,
            &line,
            &format!("id,plan\nc,{}\n", "x".repeat(bytes)),
        )
        .run()
    };
    let versions = || {
        let show = format!("lookup show customers --account {ACCOUNT}");
        let shown = printed_json(broker.cli(&show));
        let stored = shown["versions"].as_array().unwrap().iter();
        Value::from_iter(stored.map(|stored| stored["version"].clone()))
    };

    for version in 1..=5 {
        push_version(version, 1_000).ok();
    }
    assert_eq!(versions(), json!(["5", "4", "3"]));

    // The newest version stays, so deleting the others would not be enough.
    assert!(
        push_version(6, 3_000)
            .exits(1)
            .stderr
            .contains("lookup_bytes")
    );
    assert_eq!(versions(), json!(["5", "4", "3"]));
}
