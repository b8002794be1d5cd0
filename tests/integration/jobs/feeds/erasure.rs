//! Erasures of events that relays and replies have published.

use std::sync::{Arc, Barrier};

use millrace_tests::{Broker, Client, Endpoint, eventually};
use serde_json::{Value, json};

use super::{SOON, broker, fed_topic, respond, responding, retained, unmoved_broker};
use crate::messaging::erasure::rights::token_with;
use crate::messaging::erasure::{erase, erased_rows, left_rows, publish_orders, report_of};
use crate::scene::{audit, await_counter, consume, jq, queue_with, send, subscribe, topic};

/// Starts a broker whose 60 orders pass from `orders` through `scored` to `fed`, and lose all that
/// names a person on the way. The topics are created against that order.
fn chain() -> (Broker, Client) {
    let broker = broker();
    let client = broker.client();
    fed_topic(&client, &json!({}), &json!({}));
    topic(&client, "scored");
    topic(&client, "orders");

    let reply = json!({"url": responding("{}").url(), "reply": {"topic": "scored"}});
    queue_with(&client, "calls", &json!({"kind": "fifo", "push": reply}));
    queue_with(
        &client,
        "relay",
        &json!({"kind": "fifo", "push": {"topic": "fed"}}),
    );
    let anonymous = jq(r#"set_attr("subject"; "anyone") | {n}"#);
    let to_calls = json!({"plugin": anonymous, "to": {"queue": "calls"}});
    subscribe(&client, "orders", "calls", &to_calls);
    subscribe(
        &client,
        "scored",
        "relay",
        &json!({"to": {"queue": "relay"}}),
    );

    publish_orders(&client, 60);
    await_counter(&client, "out", "ready", 60, SOON);
    for queue in ["calls", "relay"] {
        await_counter(&client, queue, "leased", 0, SOON);
    }
    (broker, client)
}

fn request_numbers(events: &[Value]) -> Vec<u64> {
    let number = |event: &Value| event["data"]["request"]["n"].as_u64().unwrap();
    let mut numbers = Vec::from_iter(events.iter().map(number));
    numbers.sort_unstable();
    numbers
}

#[test]
fn an_erasure_follows_replies_and_relays_even_after_their_removal() {
    let (mut broker, client) = chain();
    let expected = [
        "queue out 0 3 3",
        "topic fed 0 3 0",
        "topic orders 3 0 0",
        "topic scored 0 3 0",
    ];
    client.update("/v1/queues/relay", &json!({"kind": "fifo"}));

    let preview = erase(&broker, "ann --topic orders --dry-run", 0);
    assert_eq!(erased_rows(&preview), expected);
    let report = erase(&broker, "ann --topic orders --yes", 0);
    assert_eq!(erased_rows(&report), expected);

    let others = Vec::from_iter((1..=60).filter(|number| number % 20 != 3));
    for topic in ["scored", "fed"] {
        assert_eq!(request_numbers(&retained(&client, topic)), others);
    }
    consume(&client, "out", others.len());
    audit(&mut broker);
}

#[test]
fn an_erasure_lists_only_the_mentions_in_replies_that_it_leaves() {
    let (broker, _client) = chain();

    // Every reply has the id of its order.
    let report = erase(&broker, "ann --mention order-3 --mention order-4 --yes", 3);

    let mut left = left_rows(&report);
    left.retain(|row| row.starts_with("topic"));
    left.sort();
    let expected = ["fed", "orders", "scored"].map(|name| format!("topic {name} mention [4]"));
    assert_eq!(left, expected);
}

#[test]
fn an_erasure_reports_the_reply_topics_that_it_may_not_erase() {
    let (broker, client) = chain();
    let statements = json!([
        {"actions": ["*:erase", "*:peek", "*:get"], "resources": ["topic/orders", "queue/*"]},
        {"actions": ["topic:peek", "topic:get"], "resources": ["topic/scored"]},
    ]);
    let token = token_with(&client, "team", &statements);

    let command = broker.cli("erase ann --topic orders --yes --output json");
    let report = report_of(command.token(Some(&token)).run(), 3);
    let left = left_rows(&report);
    assert!(
        left.iter()
            .any(|row| row.starts_with("topic scored forbidden")),
        "{left:?}"
    );
    assert!(
        left.iter().any(|row| row.contains("not_searched")),
        "{left:?}"
    );

    // The erased positions lead the owner to the rest.
    let report = erase(&broker, "ann --yes", 0);
    let expected = ["queue out 0 3 3", "topic fed 0 3 0", "topic scored 0 3 0"];
    assert_eq!(erased_rows(&report), expected);
}

#[test]
fn an_erasure_applies_its_filter_to_the_request_of_a_reply() {
    let broker = broker();
    let client = broker.client();
    fed_topic(&client, &json!({}), &json!({}));
    let reply = json!({"url": responding("{}").url(), "reply": {"topic": "fed"}});
    queue_with(&client, "calls", &json!({"push": reply}));
    for number in 0..20 {
        send(&client, "calls", &json!({"n": number}));
    }
    consume(&client, "out", 20);
    await_counter(&client, "calls", "leased", 0, SOON);

    let report = erase(
        &broker,
        r#"--scope data --match {"n":[7]} --mention nobody --yes"#,
        0,
    );

    assert_eq!(erased_rows(&report), ["topic fed 1 0 0"]);
    assert!(!request_numbers(&retained(&client, "fed")).contains(&7));
}

#[test]
fn a_message_that_is_erased_during_its_call_gives_no_reply() {
    let broker = unmoved_broker();
    let client = broker.client();
    let erased = Arc::new(Barrier::new(2));
    let barrier = Arc::clone(&erased);
    let endpoint = Endpoint::writing(move |posted, stream| {
        if posted.json()["n"] == 3 {
            barrier.wait();
        }
        respond(stream, 200, "", b"{}")
    });
    fed_topic(&client, &json!({}), &json!({}));
    let push = json!({"url": endpoint.url(), "max_in_flight": 1, "timeout_seconds": 300,
        "reply": {"topic": "fed"}});
    queue_with(&client, "calls", &json!({"push": push}));
    topic(&client, "orders");
    subscribe(
        &client,
        "orders",
        "calls",
        &json!({"to": {"queue": "calls"}}),
    );
    publish_orders(&client, 20);
    eventually("the third call", SOON, || endpoint.posted().len() == 3);

    let left = left_rows(&erase(&broker, "ann --yes", 3));
    assert!(left[0].starts_with("queue calls pushing"), "{left:?}");
    erased.wait();

    consume(&client, "out", 19);
    assert!(!request_numbers(&retained(&client, "fed")).contains(&3));
    assert!(erased_rows(&erase(&broker, "ann --yes", 0)).is_empty());
}
