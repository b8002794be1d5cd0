//! The configurations that a push to a topic refuses: loops, conflicts, and missing rights.

use millrace_tests::{Client, assert_contains, closed_address};
use serde_json::{Value, json};

use super::{broker, fed_topic, responding};
use crate::messaging::erasure::rights::token_with;
use crate::scene::{BANK, audit, consume, publish, queue, queue_with, subscribe, topic};

fn url() -> String {
    format!("http://{}/score", closed_address())
}

fn relay_to(topic: &str) -> Value {
    json!({"push": {"topic": topic}})
}

#[track_caller]
fn assert_loop(client: &Client, path: &str, config: &Value, places: &str) {
    let problem = client.put(path, config).refused(422, "topic_cycle");
    assert_contains(problem["detail"].as_str().unwrap(), places);
}

#[test]
fn no_write_closes_a_loop_through_a_relay_or_reply() {
    let mut broker = broker();
    let client = broker.client();
    for name in ["first", "second", "third"] {
        topic(&client, name);
    }
    queue(&client, "last");
    queue_with(&client, "relay", &relay_to("first"));
    subscribe(&client, "first", "on", &json!({"to": {"topic": "second"}}));
    subscribe(&client, "second", "on", &json!({"to": {"queue": "last"}}));

    let reply = json!({"push": {"url": url(), "reply": {"topic": "first"}}});
    let around = "queue last → topic first → topic second → queue last";
    assert_loop(&client, "/v1/queues/last", &relay_to("first"), around);
    assert_loop(&client, "/v1/queues/last", &reply, around);

    let dead_letter = json!({"dead_letter": {"queue": "relay", "max_receives": 1}});
    assert_loop(
        &client,
        "/v1/queues/last",
        &dead_letter,
        "last → queue relay",
    );

    let back = "/v1/topics/second/subscriptions/back";
    assert_loop(
        &client,
        back,
        &json!({"to": {"queue": "relay"}}),
        "second → queue relay",
    );
    subscribe(&client, "third", "on", &json!({"to": {"queue": "relay"}}));
    assert_loop(
        &client,
        back,
        &json!({"to": {"topic": "third"}}),
        "third → queue relay",
    );

    client.update("/v1/queues/relay", &json!({}));
    client.update("/v1/queues/last", &relay_to("third"));
    audit(&mut broker);
}

#[test]
fn the_topic_of_a_relay_exists_as_long_as_the_relay() {
    let broker = broker();
    let client = broker.client();

    client
        .put("/v1/queues/relay", &relay_to("fed"))
        .fails(404, "topic_not_found");
    topic(&client, "fed");
    queue_with(&client, "relay", &relay_to("fed"));

    let problem = client.delete("/v1/topics/fed").refused(409, "in_use");
    assert_contains(problem["detail"].as_str().unwrap(), "relay");
    client.update("/v1/queues/relay", &client.read("/v1/queues/relay"));
    client.delete("/v1/queues/relay").expect(204);
    client.delete("/v1/topics/fed").expect(204);
}

#[test]
fn a_relay_or_reply_refuses_settings_that_it_would_ignore() {
    let broker = broker();
    let client = broker.client();
    topic(&client, "fed");
    let reply = json!({"topic": "fed"});

    for (push, pointer) in [
        (json!({"topic": "fed", "url": url()}), "/push/url"),
        (json!({"topic": "fed", "reply": reply}), "/push/reply"),
        (
            json!({"topic": "fed", "max_in_flight": 1}),
            "/push/max_in_flight",
        ),
        (
            json!({"topic": "fed", "headers": {"A": "b"}}),
            "/push/headers",
        ),
        (
            json!({"url": url(), "reply": reply, "format": "batch"}),
            "/push/format",
        ),
        (
            json!({"url": url(), "reply": reply, "format": "sns"}),
            "/push/format",
        ),
    ] {
        let response = client.put("/v1/queues/q", &json!({"push": push}));
        assert_eq!(
            response.refused(422, "conflicting_settings")["pointer"],
            pointer
        );
    }

    let transactions = json!({"transactions": {}, "push": {"topic": "fed"}});
    client
        .put("/v1/queues/q", &transactions)
        .fails(422, "conflicting_settings");
    client
        .put("/v1/queues/q", &json!({"push": {"reply": reply}}))
        .fails(400, "missing_field");
}

#[test]
fn a_relay_or_reply_needs_the_right_to_publish() {
    let broker = broker();
    let client = broker.client();
    topic(&client, "fed");
    let statements = json!([{"actions": ["*"], "resources": ["queue/*"]}]);
    let team = client.with_token(&token_with(&client, "team", &statements));
    let reply = |url: &str, paused: bool| {
        let push = json!({"url": url, "paused": paused, "reply": {"topic": "fed"}});
        json!({"push": push})
    };

    team.put("/v1/queues/q", &relay_to("fed"))
        .fails(403, "forbidden");
    team.put("/v1/queues/q", &relay_to("missing"))
        .fails(403, "forbidden");
    team.put("/v1/queues/q", &reply(&url(), false))
        .fails(403, "forbidden");

    // It may pause what another has set up, but not choose whose responses are published.
    let url = url();
    queue_with(&client, "q", &reply(&url, false));
    team.update("/v1/queues/q", &reply(&url, true));
    team.put("/v1/queues/q", &reply(&format!("{url}/other"), true))
        .fails(403, "forbidden");
}

#[test]
fn a_reply_needs_the_stored_credentials_again() {
    let broker = broker();
    let client = broker.client();
    topic(&client, "fed");
    topic(&client, "other");
    let url = url();
    let oauth = json!({"token_url": url, "client_id": "id", "client_secret": "secret"});
    let credentials = [
        ("headers", json!({"Authorization": "Bearer secret"})),
        ("secrets", json!(["whsec_MfKQ9r8GKYqrTwjUPD8ILPZIo2LaLaSw"])),
        ("oauth", oauth),
    ];

    for (field, value) in credentials {
        let path = format!("/v1/queues/{field}");
        client.create(
            &path,
            &json!({"push": {"url": url, "paused": true, field: value}}),
        );

        let mut config = client.read(&path);
        config["push"]["reply"] = json!({"topic": "fed"});
        client.put(&path, &config).fails(400, "invalid_value");
        config["push"][field] = value;
        client.update(&path, &config);

        let stored = client.read(&path);
        for (pointer, other) in [
            ("/reply/topic", "other".to_owned()),
            ("/url", format!("{url}/x")),
        ] {
            let mut config = stored.clone();
            *config["push"].pointer_mut(pointer).unwrap() = json!(other);
            client.put(&path, &config).fails(400, "invalid_value");
        }
        client.update(&path, &stored);
    }
}

#[test]
fn a_reply_stays_in_its_account() {
    let broker = broker();
    let operator = broker.client();
    operator.create(&format!("/v1/accounts/{BANK}"), &json!({}));
    let bank = operator.with_header("millrace-account", BANK);
    let endpoint = responding("[1]");
    fed_topic(&bank, &json!({}), &json!({}));
    let push = json!({"url": endpoint.url(), "headers": {"X-Key": "k"}, "reply": {"topic": "fed"}});
    queue_with(&bank, "calls", &json!({"push": push}));
    topic(&bank, "orders");
    subscribe(&bank, "orders", "calls", &json!({"to": {"queue": "calls"}}));

    publish(&bank, "orders", &json!(7));

    let event = &consume(&bank, "out", 1)[0]["event"];
    assert_eq!(event["millracequeue"], "calls");
    assert!(
        event["millraceorigin"]
            .as_str()
            .unwrap()
            .starts_with("orders/1/")
    );
    assert_eq!(endpoint.posted()[0].headers["x-key"], "k");
    assert_eq!(
        bank.read("/v1/queues/calls")["push"]["reply"]["topic"],
        "fed"
    );
    let foreign = operator.put("/v1/queues/q", &relay_to(&format!("{BANK}:fed")));
    assert_contains(&foreign.text(), "another account");
}
