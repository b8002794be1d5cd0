//! Events that wait in a queue until their producer commits or rolls back.

mod prepare;

use std::thread;
use std::time::{Duration, Instant};

use millrace_tests::{Broker, Client, Endpoint, assert_contains, awaited, eventually};
use serde_json::{Value, json};

use crate::jobs::push;
use crate::messaging::idempotency::move_to;
use crate::scene::{
    cli_stdout, counter, drain, queue, queue_with, receive, send, settle, subscribe, topic,
};

/// A queue for transactions, a topic with a subscribed queue, and another queue.
fn scene() -> (Broker, Client) {
    let broker = Broker::start();
    let client = broker.client();
    let config = json!({"transactions": {"first_query_seconds": 1}, "visibility_seconds": 1});
    furnish(&client, &config);
    (broker, client)
}

/// The same on a broker that runs, where the queue for transactions has this configuration.
fn furnish(client: &Client, config: &Value) {
    queue_with(client, "tx", config);
    queue(client, "archive");
    queue(client, "credits");
    topic(client, "orders");
    let all = json!({"to": {"queue": "archive"}});
    subscribe(client, "orders", "all", &all);
}

fn event(data: &Value) -> Value {
    json!({"specversion": "1.0", "id": data.to_string(), "source": "/t", "type": "t", "data": data})
}

/// Prepares a transaction with one event for the topic and one for the queue; its number.
fn prepare(client: &Client, number: u32) -> u64 {
    let body = json!({"messages": [
        {"to": {"topic": "orders"}, "event": event(&json!({ "order": number }))},
        {"to": {"queue": "credits"}, "event": event(&json!({ "credit": number }))},
    ]});
    let answer = client
        .post("/v1/queues/tx/transactions", &body)
        .with(201)
        .json();
    assert!(answer["first_query_at"].is_string(), "{answer}");
    answer["id"].as_u64().expect("a number")
}

fn end(client: &Client, id: u64, end: &str) -> millrace_tests::TestResponse {
    let path = format!("/v1/queues/tx/transactions/{id}/{end}");
    client.post(&path, &Value::Null)
}

#[test]
fn a_commit_delivers_all_events_and_a_rollback_none() {
    let (mut broker, mut client) = scene();
    let (first, second) = (prepare(&client, 1), prepare(&client, 2));
    assert_eq!(
        (
            counter(&client, "archive", "ready"),
            counter(&client, "credits", "ready")
        ),
        (0, 0)
    );
    let committed = end(&client, first, "commit").with(200).json();
    assert_eq!(
        committed["messages"].as_array().map(Vec::len),
        Some(2),
        "{committed}"
    );
    end(&client, second, "rollback").expect(204);
    client = broker.kill_and_restart();
    assert_eq!(drain(&client, "archive"), [json!({"order": 1})]);
    assert_eq!(drain(&client, "credits"), [json!({"credit": 1})]);
    // Asked again, each answers the same; the other end comes too late.
    assert_eq!(end(&client, first, "commit").with(200).json(), committed);
    end(&client, second, "rollback").expect(204);
    end(&client, first, "rollback").refused(409, "transaction_closed");
    end(&client, second, "commit").refused(409, "transaction_closed");
    end(&client, 99, "commit").refused(404, "transaction_not_found");
    assert!(drain(&client, "archive").is_empty() && drain(&client, "credits").is_empty());
}

#[test]
fn whoever_receives_a_silent_transaction_decides() {
    let (_broker, client) = scene();
    let began = Instant::now();
    let id = prepare(&client, 1);
    let (most, query) = (Duration::from_secs(25), || receive(&client, "tx", 1));
    let asked = awaited("the producer is asked", most, query, |it| !it.is_empty());
    assert!(began.elapsed() > Duration::from_millis(950), "too early");
    assert_eq!(asked[0]["sequence"], id);
    let held = &asked[0]["event"];
    assert_eq!(held["type"], "millrace.transaction");
    assert_eq!(
        held["data"]["messages"][0]["event"]["data"],
        json!({"order": 1}),
        "{held}"
    );
    end(&client, id, "commit").expect(200);
    assert_eq!(drain(&client, "credits"), [json!({"credit": 1})]);
    let late = settle(&client, "tx", "ack", &asked, json!({}))
        .with(200)
        .json();
    assert_eq!(late["acked"], 0, "{late}");
}

#[test]
fn an_endpoint_that_is_asked_has_time_to_decide() {
    // After the last query, the producer has `first_query_seconds` again.
    let mut attempts = [3, 12].into_iter();
    let (_broker, client, committed) = loop {
        let seconds = attempts.next().expect("a commit in time");
        let (broker, endpoint) = (push::broker(), Endpoint::answering(204));
        let client = broker.client();
        let rules = json!({"first_query_seconds": seconds, "max_queries": 1});
        let config = json!({"transactions": rules, "push": {"url": endpoint.url()}});
        furnish(&client, &config);
        let began = Instant::now();
        let id = prepare(&client, 1);
        eventually("the endpoint is asked", Duration::from_secs(60), || {
            !endpoint.posted().is_empty()
        });
        assert_eq!(
            endpoint.posted()[0].headers["ce-type"],
            "millrace.transaction"
        );
        // The broker knows the answer by then. There is no other question, and there is still time.
        thread::sleep(Duration::from_secs(1));
        let committed = end(&client, id, "commit");
        if began.elapsed() < Duration::from_secs(2 * seconds) {
            break (broker, client, committed);
        }
    };
    committed.expect(200);
    assert_eq!(drain(&client, "credits"), [json!({"credit": 1})]);
}

#[test]
fn a_refused_commit_leaves_the_transaction_open() {
    let (_broker, client) = scene();
    let id = prepare(&client, 1);
    let schema = json!({"schema": {"required": ["customer"]}});
    client.update("/v1/topics/orders", &schema);
    end(&client, id, "commit").refused(422, "schema_violation");
    assert!(drain(&client, "credits").is_empty());
    client.update("/v1/topics/orders", &json!({}));
    client.update("/v1/queues/credits", &json!({"max_entries": 1}));
    send(&client, "credits", &json!("full"));
    end(&client, id, "commit").refused(429, "queue_full");
    assert!(drain(&client, "archive").is_empty());
    assert_eq!(drain(&client, "credits"), [json!("full")]);
    end(&client, id, "commit").expect(200);
    assert_eq!(drain(&client, "archive"), [json!({"order": 1})]);
}

#[test]
fn wrong_transactions_are_refused() {
    let (_broker, client) = scene();
    let path = "/v1/queues/tx/transactions";
    let to = |to: &Value| json!({"messages": [{"to": to, "event": event(&json!(1))}]});
    client
        .post(path, &json!({"messages": []}))
        .refused(422, "out_of_range");
    client
        .post(path, &to(&json!({"topic": "none"})))
        .refused(404, "topic_not_found");
    client
        .post(path, &to(&json!({"queue": "none"})))
        .refused(404, "queue_not_found");
    let own = to(&json!({"queue": "credits"}));
    client
        .post("/v1/queues/none/transactions", &own)
        .refused(404, "queue_not_found");
    client
        .post("/v1/queues/credits/transactions", &own)
        .refused(409, "no_transactions");
    let bad = json!({"messages": [{"to": {"queue": "credits"}, "event": {"id": "1"}}]});
    let refused = client.post(path, &bad).text();
    assert_contains(&refused, "/messages/0/event/specversion");
    // An ordinary message is no transaction.
    let sequence = send(&client, "tx", &json!(1))["sequence"]
        .as_u64()
        .expect("a number");
    for way in ["commit", "rollback"] {
        end(&client, sequence, way).refused(404, "transaction_not_found");
    }
    assert_eq!(counter(&client, "tx", "ready"), 1);
    let two = json!({"transactions": {}, "dead_letter": {"queue": "credits", "max_receives": 1}});
    client
        .put("/v1/queues/two", &two)
        .refused(422, "conflicting_settings");
    let mut large = to(&json!({"queue": "credits"}));
    large["messages"][0]["event"]["data"] = json!("x".repeat(900_000));
    client.post(path, &large).expect(201);
    queue_with(
        &client,
        "few",
        &json!({"transactions": {}, "max_entries": 1}),
    );
    let few = "/v1/queues/few/transactions";
    client.post(few, &own).expect(201);
    client.post(few, &own).refused(429, "queue_full");
}

/// Whoever may send to a queue can write an event that looks like a transaction.
#[test]
fn a_forged_transaction_can_do_no_more_than_a_real_one() {
    let (_broker, client) = scene();
    queue_with(&client, "line", &json!({"kind": "fifo"}));
    let forged = |to: &str, count: usize| {
        let message = json!({"to": {"queue": to}, "event": event(&json!(1))});
        let mut holder = event(&json!({ "messages": vec![message; count] }));
        (holder["id"], holder["type"]) = (json!("1"), json!("millrace.transaction"));
        let sent = client.post_event("/v1/queues/tx/messages", &holder);
        let sent = sent.with(200).json()["messages"][0]["sequence"].as_u64();
        sent.expect("a number")
    };
    let own = json!({"to": {"queue": "credits"}, "event": event(&json!(1))});
    let asked = json!({"messages": vec![own; 1_000]});
    let refused = client.post("/v1/queues/tx/transactions", &asked);
    refused.refused(422, "out_of_range");
    let many = forged("credits", 101);
    end(&client, many, "commit").refused(404, "transaction_not_found");
    let keyless = forged("line", 1);
    end(&client, keyless, "commit").refused(422, "missing_partition_key");
}

#[test]
fn a_commit_refuses_an_event_that_its_queue_would_drop_before_it_is_due() {
    let (_broker, client) = scene();
    queue(&client, "brief");
    topic(&client, "late");
    subscribe(&client, "late", "brief", &json!({"to": {"queue": "brief"}}));
    let retain = |seconds: Value| {
        let config = json!({ "retention_seconds": seconds });
        client.update("/v1/queues/brief", &config);
    };
    let mut late = event(&json!(1));
    late["deliverat"] = json!("2099-01-01T00:00:00Z");
    for to in [json!({"queue": "brief"}), json!({"topic": "late"})] {
        retain(Value::Null);
        let body = json!({"messages": [{"to": to, "event": late}]});
        let prepared = client.post("/v1/queues/tx/transactions", &body);
        let id = prepared.with(201).json()["id"].as_u64().expect("a number");
        retain(json!(60));
        end(&client, id, "commit").refused(422, "out_of_range");
    }
}

#[test]
fn a_transaction_is_found_while_its_queue_moves() {
    let broker = Broker::start_with_flags(&["--groups", "2"]);
    let client = broker.client();
    furnish(&client, &json!({"transactions": {}}));
    let body = json!({"messages": [{"to": {"queue": "credits"}, "event": event(&json!(1))}]});
    let open = || {
        let prepared = client.post("/v1/queues/tx/transactions", &body);
        prepared.with(201).json()["id"].as_u64().expect("a number")
    };
    let found = |id: u64, way: &str| {
        let text = end(&client, id, way).text();
        assert!(!text.contains("transaction_not_found"), "{way}: {text}");
    };
    let (committed, dropped) = (open(), open());
    end(&client, committed, "commit").expect(200);
    end(&client, dropped, "rollback").expect(204);
    for group in [1, 2, 1, 2] {
        let mut waiting: Vec<_> = (0..10).map(|_| open()).collect();
        thread::scope(|scope| {
            let mover = scope.spawn(|| move_to(&client, "tx", group));
            // No pause between the requests: the handover takes only milliseconds.
            while !mover.is_finished() {
                found(waiting.pop().unwrap_or(committed), "commit");
                found(committed, "commit");
                found(dropped, "rollback");
            }
        });
    }
}

#[test]
fn the_command_prepares_data_as_it_was_typed() {
    let broker = Broker::start();
    let client = broker.client();
    furnish(&client, &json!({"transactions": {}}));
    let data = r#"{"id":12345678901234567890123}"#;
    let line = format!("queue prepare tx {data} --to credits --output json");
    let line: Vec<_> = line.split(' ').collect();
    let prepared: Value = serde_json::from_str(&cli_stdout(&broker, &line)).expect("JSON");
    let id = prepared["id"].to_string();
    cli_stdout(&broker, &["queue", "commit", "tx", &id]);
    let received = client.post("/v1/queues/credits/receive", &json!({"wait_seconds": 20}));
    let received = received.with(200).text();
    assert!(received.contains(data), "{received}");
}
