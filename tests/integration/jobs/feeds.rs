//! Queues that feed a topic: directly, or with the responses of an endpoint.

mod erasure;
mod failover;
mod replies;
mod settings;

use std::fs;
use std::io::{self, Write as _};
use std::net::TcpStream;
use std::time::Duration;

use millrace_tests::{Broker, Client, Endpoint, assert_contains, awaited, eventually};
use serde_json::{Value, json};
use tempfile::TempDir;

use crate::scene::{
    BANK, assert_in_key_order, audit, await_counter, consume, counter, jq, numbered, numbers,
    post_all, queue_with, receive, send, subscribe, topic,
};

const SOON: Duration = Duration::from_secs(30);
const LOOPBACK: &str = "127.0.0.0/8";

/// A broker that may publish the responses of this machine.
fn broker() -> Broker {
    Broker::start_with_flags(&["--push-allow", LOOPBACK, "--reply-allow", LOOPBACK])
}

/// A broker whose resources stay in their groups. A move repeats the calls that wait, and a full
/// queue refuses a publish only to a topic in its own group.
fn unmoved_broker() -> Broker {
    let mut broker = broker();
    broker.stop_shuffling();
    broker
}

/// Applies a project file, and returns its folder.
#[track_caller]
fn apply(url: &str, file: &str) -> TempDir {
    let folder = TempDir::new().unwrap();
    fs::write(folder.path().join("millrace.yaml"), file).unwrap();
    let command = millrace_tests::cli("apply --now");
    command.server(url).dir(folder.path()).ok();
    folder
}

fn respond(mut stream: &TcpStream, status: u16, headers: &str, body: &[u8]) -> io::Result<()> {
    let length = body.len();
    let head = format!("HTTP/1.1 {status} x\r\ncontent-length: {length}\r\n{headers}\r\n");
    stream.write_all(&[head.as_bytes(), body].concat())
}

fn responding(body: &'static str) -> Endpoint {
    Endpoint::writing(move |_, stream| respond(stream, 200, "", body.as_bytes()))
}

/// Creates the topic `fed`, whose events go to the queue `out`.
fn fed_topic(client: &Client, config: &Value, out: &Value) {
    client.create("/v1/topics/fed", config);
    queue_with(client, "out", out);
    subscribe(client, "fed", "all", &json!({"to": {"queue": "out"}}));
}

fn retained(client: &Client, topic: &str) -> Vec<Value> {
    let page = client.read(&format!("/v1/topics/{topic}/events?limit=1000"));
    let items = page["items"].as_array().unwrap().iter();
    items.map(|item| item["event"].clone()).collect()
}

/// Waits until the doctor says that the pushes of a queue fail, and returns its words.
fn await_outage(client: &Client, queue: &str) -> String {
    let diagnosis = || {
        client
            .read(&format!("/v1/queues/{queue}/diagnosis"))
            .to_string()
    };
    awaited("an outage", SOON, diagnosis, |text| {
        text.contains("push_fails")
    })
}

#[test]
fn a_relay_keeps_order_attributes_and_data() {
    let mut broker = broker();
    let client = broker.client();
    fed_topic(&client, &json!({}), &json!({"kind": "fifo"}));
    queue_with(
        &client,
        "relay",
        &json!({"kind": "fifo", "push": {"topic": "fed"}}),
    );
    topic(&client, "orders");
    subscribe(
        &client,
        "orders",
        "relay",
        &json!({"to": {"queue": "relay"}}),
    );

    let trace = "00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01";
    let mut events = Vec::from_iter((0..300).map(numbered));
    events[0]["traceparent"] = json!(trace);
    post_all(&client, "topics/orders", None, events.clone());

    assert_in_key_order(numbers(&consume(&client, "out", 300)));
    let mut retained = retained(&client, "fed");
    retained.retain(|event| event["id"] == "0");
    let attributes = retained[0].as_object_mut().unwrap();
    let origin = attributes.remove("millraceorigin").unwrap();
    assert!(
        origin.as_str().unwrap().starts_with("orders/1/"),
        "{origin}"
    );
    assert_eq!(attributes.remove("millracequeue").unwrap(), "relay");
    assert_eq!(retained, events[..1]);

    let published = r#"millrace_push_publishes_total{outcome="published"}"#;
    assert_eq!(client.metric(published), 300);
    audit(&mut broker);
}

#[test]
fn a_relay_makes_dead_letters_only_of_the_events_that_its_topic_refuses() {
    let broker = broker();
    let client = broker.client();
    let schema = json!({"not": {"multipleOf": 50, "minimum": 1}});
    fed_topic(
        &client,
        &json!({"schema": schema}),
        &json!({"kind": "fifo"}),
    );
    queue_with(&client, "dead", &json!({"kind": "fifo"}));
    let dead_letter = json!({"queue": "dead", "max_receives": 1});
    let config = json!({"kind": "fifo", "dead_letter": dead_letter, "push": {"topic": "fed"}});
    queue_with(&client, "relay", &config);

    post_all(&client, "queues/relay", None, (0..200).map(numbered));

    let mut delivered = numbers(&consume(&client, "out", 197));
    let mut expected = Vec::from_iter((0..200).filter(|number| ![50, 100, 150].contains(number)));
    delivered.sort_by_key(|number| number % 16);
    expected.sort_by_key(|number| number % 16);
    assert_eq!(delivered, expected);

    let letters = consume(&client, "dead", 3);
    assert_contains(&letters[0]["dead_letter"].to_string(), "schema_violation");
}

#[test]
fn a_relay_without_dead_letters_keeps_what_its_topic_refuses() {
    let broker = broker();
    let client = broker.client();
    fed_topic(&client, &json!({"schema": {"type": "number"}}), &json!({}));
    queue_with(
        &client,
        "relay",
        &json!({"retry_seconds": [3600], "push": {"topic": "fed"}}),
    );

    send(&client, "relay", &json!("a secret text"));
    let diagnosis = await_outage(&client, "relay");
    assert_contains(&diagnosis, "schema_violation");
    assert!(!diagnosis.contains("secret"), "{diagnosis}");

    await_counter(&client, "relay", "delayed", 1, SOON);
    client.update("/v1/topics/fed", &json!({}));
    client.invoke("/v1/queues/relay/retry", &json!({}));
    assert_eq!(
        consume(&client, "out", 1)[0]["event"]["data"],
        "a secret text"
    );
}

#[test]
fn a_relay_waits_for_a_full_topic_without_losing_attempts() {
    let broker = unmoved_broker();
    let client = broker.client();
    fed_topic(&client, &json!({}), &json!({"max_entries": 4}));
    queue_with(&client, "dead", &json!({}));
    let dead_letter = json!({"queue": "dead", "max_receives": 1});
    queue_with(
        &client,
        "relay",
        &json!({"dead_letter": dead_letter, "push": {"topic": "fed"}}),
    );

    post_all(&client, "queues/relay", None, (0..12).map(numbered));
    assert_contains(
        &await_outage(&client, "relay"),
        "queue_full in queue out, behind topic fed",
    );

    assert_eq!(numbers(&consume(&client, "out", 12)), Vec::from_iter(0..12));
    assert_eq!(counter(&client, "dead", "ready"), 0);
}

#[test]
fn a_relay_passes_a_run_of_refused_events_in_order_of_each_key() {
    let broker = broker();
    let client = broker.client();
    fed_topic(
        &client,
        &json!({"schema": {"minimum": 160}}),
        &json!({"kind": "fifo"}),
    );
    queue_with(&client, "dead", &json!({"kind": "fifo"}));
    let dead_letter = json!({"queue": "dead", "max_receives": 1});
    let config = json!({"kind": "fifo", "dead_letter": dead_letter, "push": {"topic": "fed"}});
    queue_with(&client, "relay", &config);

    post_all(&client, "queues/relay", None, (0..320).map(numbered));

    let delivered = numbers(&consume(&client, "out", 160));
    assert_in_key_order(delivered.iter().map(|number| number - 160).collect());
    assert_in_key_order(numbers(&consume(&client, "dead", 160)));
    let refused = r#"millrace_push_publishes_total{outcome="refused"}"#;
    assert_eq!(client.metric(refused), 160);
}

#[test]
fn a_relay_drains_the_backlog_that_fills_its_account() {
    let broker = broker();
    let operator = broker.client();
    let limits = json!({"limits": {"stored_bytes": 100_000}});
    operator.create(&format!("/v1/accounts/{BANK}"), &limits);
    let bank = operator.with_header("millrace-account", BANK);
    bank.create("/v1/topics/fed", &json!({"retention_bytes": 0}));
    queue_with(&bank, "relay", &json!({}));

    let large = json!("x".repeat(60_000));
    eventually("a full account", SOON, || {
        bank.post("/v1/queues/relay/messages", &large)
            .text()
            .contains("account_full")
    });
    bank.update("/v1/queues/relay", &json!({"push": {"topic": "fed"}}));

    eventually("an empty queue", SOON, || {
        counter(&bank, "relay", "ready") + counter(&bank, "relay", "leased") == 0
            && bank
                .post("/v1/topics/fed/messages", &json!(1))
                .text()
                .contains("sequence")
    });
}

#[test]
fn a_relay_adds_its_link_to_any_event_and_no_admission_removes_it() {
    let broker = broker();
    let client = broker.client();
    let admission = jq(r#"del_attr("millraceorigin") | del_attr("millracequeue") | 7"#);
    fed_topic(
        &client,
        &json!({"admission": {"plugin": admission}}),
        &json!({}),
    );
    queue_with(&client, "relay", &json!({"push": {"topic": "fed"}}));
    topic(&client, "orders");
    subscribe(
        &client,
        "orders",
        "relay",
        &json!({"to": {"queue": "relay"}}),
    );

    // Its `partitionkey` is the 64th extension.
    let mut event = numbered(1);
    for number in 1..64 {
        event[format!("extension{number}")] = json!("x");
    }
    post_all(&client, "topics/orders", None, [event]);

    let event = &consume(&client, "out", 1)[0]["event"];
    assert_eq!(event["data"], 7);
    assert_eq!(event["millracequeue"], "relay");
    assert_contains(event["millraceorigin"].as_str().unwrap(), "orders/1/");
}

#[test]
fn two_topics_are_joined_through_relays_across_a_restart() {
    let mut broker = broker();
    let file = "
project: join
topics: {orders: {}, payments: {}, joined: {}}
queues:
  relay-orders: {push: {topic: joined}}
  relay-payments: {push: {topic: joined}}
  pairs: {}
subscriptions:
  orders/join: {to: {queue: relay-orders}}
  payments/join: {to: {queue: relay-payments}}
  joined/pair:
    run: from_events
    plugin: {name: window, version: 1.0.0, config: {mode: batch, seconds: 3600, count: 2}}
    to: {queue: pairs}
";
    apply(broker.url(), file);
    let event = |kind: &str, number: u64| {
        json!({"specversion": "1.0", "id": format!("{kind}-{number}"), "source": "/", "type": kind,
            "partitionkey": number.to_string(), "data": format!("{kind} {number}")})
    };

    let orders = (0..50).map(|number| event("order", number));
    post_all(&broker.client(), "topics/orders", None, orders);
    let has_all = |events: &Vec<Value>| events.len() == 50;
    awaited(
        "the orders",
        SOON,
        || retained(&broker.client(), "joined"),
        has_all,
    );
    let client = broker.kill_and_restart();
    let payments = (0..50).map(|number| event("payment", number));
    post_all(&client, "topics/payments", None, payments);

    await_counter(&client, "pairs", "ready", 50, SOON);
    for pair in receive(&client, "pairs", 50) {
        let number = pair["event"]["partitionkey"].as_str().unwrap();
        let expected = json!([format!("order {number}"), format!("payment {number}")]);
        assert_eq!(pair["event"]["data"], expected);
    }
}
