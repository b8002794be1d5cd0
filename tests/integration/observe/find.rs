//! `millrace find`: one search of all topics.

use millrace_tests::{Broker, Client};
use serde_json::{Value, json};

use crate::scene::{
    cli_stdout, drain, get, queue, queue_with, receive, refused, run, subscribe, topic,
};

fn publish_event(client: &Client, topic: &str, id: &str, attributes: &Value) {
    let mut event = json!({"specversion": "1.0", "id": id, "source": "/", "type": "t"});
    event
        .as_object_mut()
        .unwrap()
        .extend(attributes.as_object().cloned().unwrap());
    client
        .post_event(&format!("/v1/topics/{topic}/messages"), &event)
        .expect(200);
}

/// The topic and id of each event found, sorted.
fn found(broker: &Broker, arguments: &[&str]) -> Vec<String> {
    let report = run(broker, &[&["find", "--output", "json"], arguments].concat()).json();
    let items = report["items"].as_array().unwrap().iter();
    let name = |item: &Value| format!("{}/{}", item["topic"], item["event"]["id"]).replace('"', "");
    let mut names = Vec::from_iter(items.map(name));
    names.sort();
    names
}

#[test]
fn events_are_found_by_id_subject_key_or_filter_in_all_topics() {
    let broker = Broker::start();
    let client = broker.client();
    for name in ["billing", "signups"] {
        topic(&client, name);
    }
    publish_event(&client, "billing", "ann", &json!({}));
    publish_event(&client, "billing", "2", &json!({"subject": "ann"}));
    publish_event(
        &client,
        "billing",
        "3",
        &json!({"subject": "anne", "data": {"total": 7}}),
    );
    publish_event(&client, "signups", "4", &json!({"partitionkey": "ann"}));

    assert_eq!(
        found(&broker, &["ann"]),
        ["billing/2", "billing/ann", "signups/4"]
    );
    assert_eq!(
        found(&broker, &["ann", "--topic", "signups"]),
        ["signups/4"]
    );
    assert_eq!(found(&broker, &["ann", "--limit", "1"]), ["signups/4"]);
    assert_eq!(found(&broker, &["3#billing/parts/2"]), ["billing/3"]);
    let filter = ["--scope", "data", "--match", r#"{"total": [7]}"#];
    assert_eq!(found(&broker, &filter), ["billing/3"]);

    let error = refused(&broker, &["find", "bob"]);
    assert!(
        error.contains("no retained event matches in 2 searched topics"),
        "{error}"
    );
    run(&broker, &["find"]).exits(2);
    run(&broker, &["find", "--match", r#"{"a": [{"no": 1}]}"#]).exits(1);
}

#[test]
fn it_shows_where_each_event_is_and_names_the_topics_that_it_could_not_search() {
    let broker = Broker::start();
    let client = broker.client();
    topic(&client, "t");
    client.create("/v1/topics/brief", &json!({"retention_bytes": 0}));
    queue(&client, "dead");
    queue_with(
        &client,
        "q",
        &json!({"dead_letter": {"queue": "dead", "max_receives": 3}}),
    );
    subscribe(&client, "t", "s", &json!({"to": {"queue": "q"}}));
    publish_event(&client, "t", "1", &json!({"subject": "ann"}));
    let receipt = &receive(&client, "q", 1)[0]["receipt"];
    client.invoke(
        "/v1/queues/q/reject",
        &json!({"receipts": [receipt], "reason": "no VAT"}),
    );

    let output = cli_stdout(&broker, &["find", "ann"]);
    assert!(
        output.contains("a dead letter in dead 1 (ready): no VAT"),
        "{output}"
    );
    assert!(
        output.contains("topic brief was not searched fully: it retains no"),
        "{output}"
    );
    let output = cli_stdout(&broker, &["find", "ann", "--topic", "t,missing"]);
    assert!(
        output.contains("topic missing was not searched fully"),
        "{output}"
    );
}

#[test]
fn only_a_changed_dead_letter_queue_casts_doubt_on_a_delivered_event() {
    let mut broker = Broker::start_with_one_group();
    let client = broker.client();
    topic(&client, "t");
    for name in ["q", "dead", "other"] {
        queue(&client, name);
    }
    // With a history, the ack is on record and no search is needed.
    client.update("/v1/queues/q", &json!({"history": false}));
    subscribe(&client, "t", "s", &json!({"to": {"queue": "q"}}));
    publish_event(&client, "t", "1", &json!({}));
    assert_eq!(drain(&client, "q").len(), 1);
    let is_in_doubt = |client: &Client| {
        let explained = get(client, "topics/t/events/1?explain=true");
        explained["subscriptions"][0]["to"][0]["search_incomplete"] == true
    };
    let config =
        |target| json!({"history": false, "dead_letter": {"queue": target, "max_receives": 3}});

    client.update("/v1/queues/q", &config("dead"));
    cli_stdout(&broker, &["queue", "pause", "q"]);
    let client = broker.kill_and_restart();
    assert!(!is_in_doubt(&client));

    client.update("/v1/queues/q", &config("other"));
    cli_stdout(&broker, &["queue", "pause", "q"]);
    assert!(is_in_doubt(&client));
}
