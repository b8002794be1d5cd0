//! The `update` commands change the settings that are given, and no others.

use millrace_tests::Broker;
use serde_json::{Value, json};

use crate::scene::{cli_stdout, refused, words};

/// Things with settings that are not the defaults, by their paths below `/v1`.
fn things() -> Vec<(&'static str, Value)> {
    let standard = json!({
        "visibility_seconds": 7, "retention_seconds": null, "delay_seconds": 1, "wait_seconds": 2,
        "max_message_bytes": 5_000, "max_entries": 9, "max_bytes": 90_000,
        "overflow": "drop_oldest", "max_sent_per_second": 11, "max_received_per_second": 12,
        "idle_seconds": 6_000, "ttl_seconds": 600, "deduplication_seconds": 60,
        "retry_seconds": [1, 2], "dead_letter": {"queue": "dead", "max_receives": 3},
        "labels": {"team": "shop"},
    });
    let topic = json!({"retention_seconds": 600, "schema": {"type": "object"}});
    let subscription = json!({"to": {"queue": "q"}, "filter": {"tags": ["a"]}, "paused": true});
    vec![
        (
            "queues/dead",
            json!({"dead_letter_sources": ["q"], "rewind_seconds": 60}),
        ),
        ("queues/q", standard),
        ("queues/tx", json!({"transactions": {"max_queries": 3}})),
        (
            "queues/fifo",
            json!({"kind": "fifo", "content_deduplication": true}),
        ),
        ("queues/fair", json!({"kind": "fair"})),
        ("queues/priority", json!({"kind": "priority"})),
        ("topics/t", topic),
        ("topics/t/subscriptions/s", subscription),
        ("users/ann", json!({"limits": {"connections": 5}})),
        (
            "alarms/backlog",
            json!({"metric": "queue.ready", "threshold": 9}),
        ),
    ]
}

/// A broker with all [`things`].
fn scene() -> Broker {
    let broker = Broker::start();
    let client = broker.client();
    for (path, config) in things() {
        client.create(&format!("/v1/{path}"), &config);
    }
    broker
}

fn exported(broker: &Broker) -> Value {
    serde_json::from_str(&cli_stdout(broker, &["config", "export"])).expect("JSON")
}

#[test]
fn an_update_keeps_every_setting_that_the_broker_shows() {
    let broker = scene();
    let mut expected = exported(&broker);
    for (noun, kind) in [
        ("queue", "queues"),
        ("topic", "topics"),
        ("subscription", "subscriptions"),
    ] {
        for (name, config) in expected[kind].as_object_mut().expect("things") {
            let name = name.replace('/', " ");
            cli_stdout(
                &broker,
                &words(&format!("{noun} update {name} --label new=yes")),
            );
            config["labels"] = json!({"new": "yes"});
        }
    }
    cli_stdout(&broker, &words("user update ann --disabled"));
    expected["users"]["ann"]["disabled"] = json!(true);
    cli_stdout(&broker, &words("alarm update backlog --note Look"));
    expected["alarms"]["backlog"]["note"] = json!("Look");
    assert_eq!(exported(&broker), expected);
}

/// `--unset` removes only a setting that the command knows, and its refusal lists them. So this
/// test also covers settings that the broker gets later.
#[test]
fn an_update_knows_every_setting_of_the_contract() {
    let broker = scene();
    let contract = broker.client().read("/openapi.json");
    for (command, schema) in [
        ("queue update q", "QueueConfig"),
        ("topic update t", "TopicConfig"),
        ("subscription update t s", "SubscriptionConfig"),
        ("user update ann", "UserConfig"),
        ("alarm update backlog", "AlarmConfig"),
    ] {
        let refusal = refused(&broker, &words(&format!("{command} --unset colour")));
        let (_, known) = refusal.split_once("choose from").expect("a list");
        let known: Vec<_> = known.split([',', ' ', '\n']).collect();
        let settings = &contract["components"]["schemas"][schema]["properties"];
        // Deprecated settings are not stored, so an update has nothing to keep.
        let settings = settings.as_object().expect("settings").iter();
        for (setting, _) in settings.filter(|(_, schema)| schema["deprecated"] != true) {
            assert!(known.contains(&setting.as_str()), "{command}: {setting}");
        }
    }
}

#[test]
fn an_option_does_not_bring_back_the_rest_of_an_unset_setting() {
    let broker = scene();
    cli_stdout(
        &broker,
        &words("user update ann --unset limits --requests-per-second 9"),
    );
    let limits = &exported(&broker)["users"]["ann"]["limits"];
    assert_eq!(limits["requests_per_second"], 9, "{limits}");
    assert!(limits["connections"].is_null(), "{limits}");
}
