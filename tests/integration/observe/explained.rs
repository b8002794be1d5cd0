//! Explanations of what happened to a retained event.

use millrace_tests::{Broker, Client};
use serde_json::{Value, json};

use crate::scene::{cli_stdout, drain, publish, queue, shipped, subscribe, topic, upload};

/// Known fault: `explain` does not follow an event into another group.
fn unmoved() -> Broker {
    Broker::start_with(Broker::stop_shuffling)
}

/// What each subscription decided about an event of the topic `t`.
#[track_caller]
fn explained(client: &Client, sequence: u64) -> Vec<Value> {
    let path = format!("/v1/topics/t/events/{sequence}?explain=true");
    let event = client.read(&path);
    event["subscriptions"].as_array().expect("a list").clone()
}

fn redacting(rules: &Value) -> Value {
    let plugin = json!({"name": "redactor", "version": "1.0.0", "config": rules});
    json!({"plugin": plugin, "to": {"queue": "q"}})
}

#[test]
fn explain_shows_each_decision_and_where_the_event_went() {
    let broker = unmoved();
    let client = broker.client();
    ["t", "audit"].iter().for_each(|name| topic(&client, name));
    ["q", "vip", "log"]
        .iter()
        .for_each(|name| queue(&client, name));
    upload(&client, "redactor", &shipped("field-redactor")).expect(201);
    let vip = json!({"filter": {"tags": ["vip"]}, "to": {"queue": "vip"}});
    subscribe(&client, "t", "a", &vip);
    let rules = json!({"rules": [{"action": "mask", "paths": ["/card"]}]});
    subscribe(&client, "t", "b", &redacting(&rules));
    subscribe(&client, "t", "c", &json!({"to": {"topic": "audit"}}));
    subscribe(&client, "audit", "all", &json!({"to": {"queue": "log"}}));
    publish(&client, "t", &json!({"card": 1}));

    let told = explained(&client, 1);
    let reason = r#"/filter/tags wants ["vip"], and the event has nothing there"#;
    let filtered = json!({"name": "a", "outcome": "filtered", "reason": reason, "to": []});
    assert_eq!(told[0], filtered);
    let (masked, fuel) = (&told[1], told[1]["fuel"].as_u64());
    assert_eq!(masked["plugin"], "redactor@1.0.0");
    assert!(
        fuel > Some(1_000) && masked["edited_bytes"].is_u64(),
        "{masked}"
    );
    let ready = json!([{"queue": "q", "sequence": 1, "state": "ready"}]);
    assert_eq!(
        (&masked["outcome"], &masked["to"]),
        (&json!("delivered"), &ready)
    );
    assert_eq!(told[2]["to"], json!([{"topic": "audit"}]));
    let logged = json!([{"queue": "log", "sequence": 1, "state": "ready"}]);
    assert_eq!(
        (&told[3]["topic"], &told[3]["to"]),
        (&json!("audit"), &logged)
    );

    // Who was deleted or changed since is told of as it was.
    assert_eq!(drain(&client, "q").len(), 1);
    client.delete("/v1/topics/t/subscriptions/a").expect(204);
    let to = json!({"to": {"queue": "q"}});
    client.update("/v1/topics/t/subscriptions/b", &to);
    let later = explained(&client, 1);
    assert_eq!(later[0], filtered);
    assert_eq!(later[1]["plugin"], "redactor@1.0.0");
    assert_eq!(later[1]["to"][0]["state"], "gone");
    publish(&client, "t", &json!({"card": 2}));
    let names: Vec<Value> = explained(&client, 2)
        .iter()
        .map(|it| it["name"].clone())
        .collect();
    assert_eq!(names, ["b", "c", "all"]);
}

#[test]
fn explain_gives_the_reason_for_an_unmatched_event() {
    let broker = Broker::start();
    let client = broker.client();
    topic(&client, "t");
    queue(&client, "q");
    let large = json!({"total": [{"numeric": [">", 100]}]});
    let filter = json!({"match": large, "scope": "data"});
    let config = json!({"filter": filter, "to": {"queue": "q"}});
    subscribe(&client, "t", "large", &config);
    publish(&client, "t", &json!({"total": 7}));
    let told = explained(&client, 1);
    let reason = r#"/filter/match/total wants [{"numeric":[">",100]}], and the event has 7"#;
    assert_eq!((told.len(), &told[0]["reason"]), (1, &json!(reason)));
}

#[test]
fn explain_shows_the_final_decision_for_a_redriven_event() {
    let broker = unmoved();
    let client = broker.client();
    topic(&client, "t");
    queue(&client, "q");
    upload(&client, "redactor", &shipped("field-redactor")).expect(201);
    let mut rules = json!({"rules": [{"action": "mask", "paths": ["/card"]}]});
    subscribe(&client, "t", "s", &redacting(&rules));
    let answer = client.post_as("/v1/topics/t/messages", "text/plain", b"no JSON");
    answer.expect(200);
    let told = explained(&client, 1);
    assert_eq!((told.len(), &told[0]["outcome"]), (1, &json!("parked")));
    assert_eq!(told[0]["to"], json!([{"sequence": 1, "state": "parked"}]));
    assert!(told[0]["reason"].is_string(), "{told:?}");

    rules["not_json"] = json!("pass");
    let mended = redacting(&rules);
    client.update("/v1/topics/t/subscriptions/s", &mended);
    let redrive = "/v1/topics/t/subscriptions/s/parked/redrive";
    client.post(redrive, &json!({})).expect(200);
    let told = explained(&client, 1);
    assert_eq!((told.len(), &told[0]["outcome"]), (1, &json!("delivered")));
    let ready = json!([{"queue": "q", "sequence": 1, "state": "ready"}]);
    assert_eq!(told[0]["to"], ready);
}

#[test]
fn a_redrive_behind_a_chain_of_topics_names_its_subscription() {
    let broker = unmoved();
    let client = broker.client();
    ["t", "next"].iter().for_each(|name| topic(&client, name));
    queue(&client, "q");
    subscribe(&client, "t", "on", &json!({"to": {"topic": "next"}}));
    let mut config = json!({"to": {"queue": "q"}, "paused": true});
    subscribe(&client, "next", "s", &config);
    publish(&client, "t", &json!(1));
    config["paused"] = json!(false);
    let path = "/v1/topics/next/subscriptions/s";
    client.update(path, &config);
    let redrive = format!("{path}/parked/redrive");
    client.post(&redrive, &json!({})).expect(200);
    let told = explained(&client, 1);
    let ready = json!([{"queue": "q", "sequence": 1, "state": "ready"}]);
    let last = json!({
        "topic": "next", "name": "s", "version": 1, "outcome": "delivered", "to": ready
    });
    assert_eq!((told.len(), &told[1]), (2, &last));
}

#[test]
fn the_command_finds_an_event_by_its_number_and_by_its_id() {
    let broker = unmoved();
    let client = broker.client();
    topic(&client, "t");
    queue(&client, "q");
    subscribe(&client, "t", "s", &json!({"to": {"queue": "q"}}));
    let id = publish(&client, "t", &json!(1))["id"].clone();
    let id = id.as_str().expect("an id");
    for event in ["1", id] {
        let told = cli_stdout(&broker, &["explain", "t", event]);
        assert!(told.contains("q 1 (ready)"), "{told}");
    }
}

#[test]
fn a_filter_behind_a_second_topic_has_its_reason() {
    let broker = Broker::start();
    let client = broker.client();
    for path in ["/v1/topics/first", "/v1/topics/second", "/v1/queues/q"] {
        client.create(path, &json!({}));
    }
    let onward = json!({"to": {"topic": "second"}});
    client.create("/v1/topics/first/subscriptions/onward", &onward);
    let paid = json!({"to": {"queue": "q"}, "filter": {"match": {"type": ["paid"]}}});
    client.create("/v1/topics/second/subscriptions/paid", &paid);

    broker.cli("publish first 1 --type created").run().ok();
    let explained = client.read("/v1/topics/first/events/1?explain=true");
    let reason = explained["subscriptions"][1]["reason"].to_string();
    assert!(reason.contains("type"), "{explained}");
}
