//! Fields, flags, commands, settings and metrics that the first release had keep their meaning.

use millrace_tests::{Broker, assert_contains, cli, repository};
use serde_json::{Value, json};

use crate::scene::{drain, publish, queue, queue_with, receive, send, settle, topic};

#[track_caller]
fn run(broker: &Broker, line: &str) -> String {
    let line = format!("{line} --server {} --output json", broker.url());
    cli(&line).dir(broker.data()).ok()
}

#[test]
fn a_dead_letter_names_its_source() {
    let broker = Broker::start();
    let client = broker.client();
    queue(&client, "dead");
    let letter = json!({"dead_letter": {"queue": "dead", "max_receives": 1}});
    queue_with(&client, "q", &letter);
    send(&client, "q", &json!(1));
    let leased = receive(&client, "q", 1);
    assert_eq!(leased[0].get("dead_letter_source"), None);
    settle(&client, "q", "nack", &leased, json!({})).expect(200);
    let peeked = client.get("/v1/queues/dead/messages").json();
    assert_eq!(peeked["items"][0]["dead_letter_source"], "q");
    assert_eq!(receive(&client, "dead", 1)[0]["dead_letter_source"], "q");
}

#[test]
fn fifo_is_shown_and_accepted_and_not_stored() {
    let broker = Broker::start();
    let client = broker.client();
    let plain = client.put("/v1/queues/q", &json!({"fifo": false}));
    let plain = plain.with(201).json();
    let always = ["fifo", "content_deduplication", "rewind_seconds"].map(|field| &plain[field]);
    assert_eq!(json!(always), json!([false, false, 0]));
    let again = client.put("/v1/queues/q", &json!({})).with(200).json();
    assert_eq!(again["version"], plain["version"]);
    for (fifo, code) in [
        (json!(true), "unsupported_value"),
        (json!("no"), "invalid_value"),
    ] {
        let refused = client
            .put("/v1/queues/other", &json!({ "fifo": fifo }))
            .json();
        assert_eq!([&refused["code"], &refused["pointer"]], [code, "/fifo"]);
    }
    queue_with(&client, "ordered", &json!({"kind": "fifo"}));
    let shown = client.get("/v1/queues").json()["items"][0].clone();
    assert_eq!(shown["fifo"], true);
    client.update("/v1/queues/ordered", &shown);
    let exported: Value = serde_json::from_str(&run(&broker, "config export")).unwrap();
    assert_eq!(exported["queues"]["q"].get("fifo"), None);
    let schemas = &client.get("/openapi.json").json()["components"]["schemas"];
    for (schema, field) in [
        ("Queue", "fifo"),
        ("QueueConfig", "fifo"),
        ("PeekedMessage", "dead_letter_source"),
        ("ReceivedMessage", "dead_letter_source"),
    ] {
        assert_eq!(
            schemas[schema]["properties"][field]["deprecated"], true,
            "{schema}"
        );
    }
}

#[test]
fn a_topic_with_a_retention_of_zero_keeps_no_events() {
    let broker = Broker::start();
    let client = broker.client();
    client.create("/v1/topics/t", &json!({"retention_seconds": 0}));
    publish(&client, "t", &json!(1));
    assert_eq!(client.get("/v1/topics/t/events").json()["items"], json!([]));
    let both = json!({"retention_seconds": 0, "retention_bytes": 1_000});
    assert_eq!(
        client.put("/v1/topics/t", &both).json()["code"],
        "out_of_range"
    );
}

#[test]
fn the_first_flags_and_commands_work_and_are_hidden() {
    let broker = Broker::start();
    let client = broker.client();
    queue(&client, "q");
    topic(&client, "t");
    topic(&client, "next");
    run(&broker, "subscription create next s --queue q");
    run(&broker, "subscription create t s --queue q");
    run(&broker, "subscription update t s --to-topic next");
    let shown = client.get("/v1/topics/t/subscriptions/s").json();
    assert_eq!(shown["to"], json!({"topic": "next"}));
    for line in [
        "publish t --data @file",
        "send q --data -",
        "plugin explain t --data 3",
    ] {
        run(&broker, line);
    }
    assert_eq!(drain(&client, "q"), [json!("@file"), json!("-"), json!(3)]);

    run(&broker, "subscription update t s --queue q --paused");
    (0..3).for_each(|number| drop(publish(&client, "t", &json!(number))));
    let shown = |line| serde_json::from_str::<Value>(&run(&broker, line)).unwrap();
    let parked = shown("plugin parked t s --after 1 --limit 1");
    assert_eq!(parked["items"][0]["event"]["data"], 1);
    run(&broker, "subscription update t s --paused false");
    assert_eq!(shown("plugin redrive t s --max 1")["redriven"], 1);
    assert_eq!(shown("plugin redrive t s")["redriven"], 2);
    assert_eq!(drain(&client, "q"), [0, 1, 2]);

    for (command, hidden) in [
        ("subscription create", "--queue"),
        ("send", "--data"),
        ("plugin", "  redrive"),
        ("plugin new", "--sdk"),
        ("plugin new", "--world"),
    ] {
        let help = run(&broker, &format!("{command} --help"));
        assert!(!help.contains(hidden), "{help}");
    }
}

#[test]
fn a_new_plugin_takes_a_world_and_the_directory_of_an_sdk() {
    let dir = tempfile::tempdir().unwrap();
    let sdk = repository().join("sdk-wit/rust").canonicalize().unwrap();
    let sdk = sdk.to_str().unwrap();
    let new = cli("plugin new p --world filter --sdk");
    new.arg(sdk).dir(&dir).ok();
    let read = |file| std::fs::read_to_string(dir.path().join("p").join(file)).unwrap();
    let manifest = read("Cargo.toml");
    assert_contains(&manifest, &format!("path = \"{sdk}\""));
    assert!(read("src/lib.rs").contains("impl Filter"));
    cli("plugin new q --sdk .").dir(&dir).run().exits(2);
    assert!(!dir.path().join("q").exists());
}

#[test]
fn the_first_example_settings_start_a_broker_with_the_first_metrics() {
    let broker = Broker::start_with_flags(&["--format-version-max", "4"]);
    let client = broker.client();
    let newest = |broker: &Broker| {
        broker.client().get("/v1/cluster").json()["nodes"][0]["format_version_max"].clone()
    };
    assert_eq!(newest(&broker), newest(&Broker::start()));
    let metrics = client.get("/metrics").text();
    let value = |name: &str| {
        let line = metrics.lines().find(|line| line.starts_with(name));
        let line = line.unwrap_or_else(|| panic!("no {name}"));
        line.rsplit(' ')
            .next()
            .unwrap()
            .parse::<f64>()
            .unwrap()
            .to_string()
    };
    for (old, new) in [
        ("log_syncs_total", "log_sync_duration_seconds_count"),
        ("log_sync_seconds_total", "log_sync_duration_seconds_sum"),
        (
            "group_snapshot_build_nanoseconds_total",
            "group_snapshot_build_seconds_total",
        ),
        (
            "group_snapshot_install_nanoseconds_total",
            "group_snapshot_install_seconds_total",
        ),
    ] {
        assert_eq!(
            value(&format!("millrace_{old}")),
            value(&format!("millrace_{new}"))
        );
    }
}
