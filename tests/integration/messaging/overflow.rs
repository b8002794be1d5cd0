//! `overflow: dead_letter`: a full queue does not block the other queues of its events.

use std::time::Duration;

use millrace_tests::{Broker, Client, eventually};
use serde_json::{Value, json};

use crate::scene::{
    cli_stdout, counter, drain, get, publish, queue, queue_with, receive, relocate, send,
    subscribe, three_groups, topic,
};

const SOON: Duration = Duration::from_secs(30);

fn overflowing() -> Value {
    let dead_letter = json!({"queue": "dead", "max_receives": 3});
    json!({"max_entries": 2, "overflow": "dead_letter", "dead_letter": dead_letter})
}

fn set_up(client: &Client) {
    topic(client, "t");
    queue(client, "ledger");
    queue(client, "dead");
    queue_with(client, "hook", &overflowing());
    for name in ["ledger", "hook"] {
        subscribe(client, "t", name, &json!({"to": {"queue": name}}));
    }
}

#[test]
fn each_delivery_enters_the_queue_or_its_dead_letter_queue_in_any_group() {
    for group in [1, 2] {
        let broker = three_groups();
        let client = broker.client();
        set_up(&client);
        relocate(&client, &json!({"topic": "t", "group": 1}));
        relocate(&client, &json!({"queue": "dead", "group": group}));

        for number in 1..=5 {
            publish(&client, "t", &json!(number));
        }
        eventually("the deliveries", SOON, || {
            counter(&client, "ledger", "ready") == 5 && counter(&client, "dead", "ready") == 3
        });
        let explained = cli_stdout(&broker, &["explain", "t", "4"]);
        assert!(explained.contains("a dead letter in dead 2"), "{explained}");
        let diagnosis = get(&client, "queues/hook/diagnosis").to_string();
        assert!(diagnosis.contains("\"overflows\""), "{diagnosis}");

        assert_eq!(drain(&client, "hook"), [1, 2]);
        let letters = receive(&client, "dead", 10);
        let numbers =
            Value::from_iter(letters.iter().map(|letter| letter["event"]["data"].clone()));
        assert_eq!(numbers, json!([3, 4, 5]));
        assert_eq!(letters[0]["dead_letter"]["reason"], "overflow");
    }
}

#[test]
fn sends_and_redrives_wait_for_capacity_and_a_delay_is_kept() {
    let broker = Broker::start_with_one_group();
    let client = broker.client();
    set_up(&client);
    send(&client, "hook", &json!(1));
    send(&client, "hook", &json!(2));
    publish(&client, "t", &json!(3));

    let refusal = client.post("/v1/queues/hook/messages", &json!(4));
    refusal.refused(429, "queue_full");
    let redrive = || client.invoke("/v1/queues/dead/redrive", &json!({}))["moved"].clone();
    assert_eq!(redrive(), 0);

    let delayed = client.with_header("millrace-delay-seconds", "600");
    publish(&delayed, "t", &json!(5));
    assert_eq!(counter(&client, "dead", "delayed"), 1);

    assert_eq!(drain(&client, "hook"), [1, 2]);
    assert_eq!(redrive(), 1);
    assert_eq!(drain(&client, "hook"), [3]);
}

#[test]
fn a_redrive_with_a_rate_returns_more_than_the_queue_holds() {
    let broker = Broker::start_with_one_group();
    let client = broker.client();
    set_up(&client);
    for number in 1..=7 {
        publish(&client, "t", &json!(number));
    }

    client.post("/v1/queues/dead/redrives", &json!({"per_second": 100}));
    let mut numbers = Vec::new();
    eventually("all messages", SOON, || {
        numbers.extend(drain(&client, "hook"));
        numbers.len() == 7
    });
    assert_eq!(numbers, [1, 2, 3, 4, 5, 6, 7]);
}

#[test]
fn it_needs_a_limit_a_dead_letter_queue_and_a_plain_queue() {
    let broker = Broker::start();
    let client = broker.client();
    queue(&client, "dead");
    for (field, value, remedy) in [
        ("max_entries", Value::Null, "max_entries"),
        ("dead_letter", Value::Null, "also set `dead_letter`"),
        ("kind", json!("fifo"), "FIFO"),
        ("partitions", json!(2), "partitioned"),
    ] {
        let mut config = overflowing();
        config[field] = value;
        let refusal = client.put("/v1/queues/hook", &config);
        let text = refusal.fails(422, "conflicting_settings").text();
        assert!(text.contains(remedy), "{text}");
    }
}

#[test]
fn the_settings_for_pressure_need_format_6() {
    let broker = Broker::start_with_flags(&["--format-version-max", "5"]);
    let client = broker.client();
    queue(&client, "dead");
    let url = "https://example.com/";
    let oauth = json!({"token_url": url, "client_id": "c", "resource": "urn:r"});
    let dead_letter = &overflowing()["dead_letter"];

    for config in [
        overflowing(),
        json!({"push": {"url": url, "reject_statuses": [400]}, "dead_letter": dead_letter}),
        json!({"push": {"url": url, "oauth": oauth}}),
    ] {
        assert_eq!(
            client.put("/v1/queues/q", &config).code(),
            "upgrade_first",
            "{config}"
        );
    }
    assert_eq!(
        client.post("/v1/queues/dead/retry", &json!({})).code(),
        "upgrade_first"
    );
}
