//! The limits of an account, a queue and a topic apply however an event arrives.

use millrace_tests::{Broker, eventually};
use serde_json::{Value, json};

use super::SOON;
use super::caller::Caller;
use crate::scene::{SHOP, drain, queue_with, rules, send, shipped};

const FOLLOW: &str = "/v1/topics/t/subscriptions/follow";

fn set_limit(broker: &Broker, bytes: u64) {
    let config = json!({"limits": {"stored_bytes": bytes}});
    let set = Caller::operator(broker).put(&format!("/v1/accounts/{SHOP}"), &config);
    set.expect(200);
}

/// An account with the queue `q`, and the topic `t` with one event.
fn account(broker: &Broker) -> Caller {
    let shop = Caller::operator(broker).new_account(SHOP, &json!({}));
    shop.create("/v1/queues/q", &json!({"rewind_seconds": 600}));
    shop.create("/v1/topics/t", &json!({}));
    shop.post("/v1/topics/t/messages", &json!(1)).expect(200);
    shop
}

/// Lowers the limit below what the account holds.
fn fill(broker: &Broker, shop: &Caller) {
    set_limit(broker, 1);
    shop.put("/v1/queues/probe", &json!({}));
    let send = || shop.post("/v1/queues/probe/messages", &json!(1));
    eventually("account_full", SOON, || send().status == 429);
}

fn prepare(owner: &Caller, to: &Value) -> String {
    let event = json!({"specversion": "1.0", "id": "1", "source": "/", "type": "t"});
    let messages = json!({"messages": [{"to": to, "event": event}]});
    let prepared = owner.post("/v1/queues/tx/transactions", &messages);
    let id = prepared.with(201).json()["id"].take();
    format!("/v1/queues/tx/transactions/{id}/commit")
}

#[test]
fn schedules_and_notifiers_wait_while_their_account_is_full() {
    let broker = Broker::start();
    let shop = account(&broker);
    fill(&broker, &shop);
    for (name, to) in [("a", json!({"queue": "q"})), ("b", json!({"topic": "t"}))] {
        let schedule = json!({"every_seconds": 1, "to": to, "event": {"type": "t"}});
        shop.create(&format!("/v1/schedules/{name}"), &schedule);
    }
    eventually("both schedules are refused", SOON, || {
        let log = broker.log();
        let refusals = log.lines().filter(|line| line.contains("account_full"));
        refusals.filter(|line| line.contains("schedule")).count() >= 2
    });
    shop.create("/v1/notifiers/n", &json!({"queue": "q"}));
    let tested = shop.post("/v1/notifiers/n/test", &Value::Null).text();
    assert!(tested.contains("the limit is 1"), "{tested}");
    assert_eq!(shop.ready("q"), 0);
    shop.get("/v1/topics/t/events/2").expect(404);

    set_limit(&broker, 1_000_000);
    eventually("the schedule goes on", SOON, || shop.ready("q") > 0);
}

#[test]
fn a_full_account_refuses_requests_that_would_store_more() {
    let broker = Broker::start();
    let shop = account(&broker);
    let config = json!({"to": {"queue": "q"}, "run": "from_events"});
    shop.create(FOLLOW, &config);
    shop.create("/v1/queues/tx", &json!({"transactions": {}}));
    let commit = prepare(&shop, &json!({"topic": "t"}));
    fill(&broker, &shop);
    let from = json!({"from": {"sequence": 1}});
    let requests = [
        (format!("{FOLLOW}/replay"), from.clone()),
        (format!("{FOLLOW}/parked/redrive"), json!({})),
        ("/v1/queues/q/rewind".to_owned(), json!({"sequence": 1})),
        (commit, Value::Null),
    ];
    for (path, body) in &requests {
        shop.post(path, body).refused(429, "account_full");
    }
    let redo = shop.post(&format!("{FOLLOW}/redo"), &from);
    redo.refused(429, "account_full");
    assert_eq!(shop.ready("q"), 0);

    set_limit(&broker, 1_000_000);
    for (path, body) in &requests {
        shop.post(path, body).expect(200);
    }
}

#[test]
fn a_subscription_waits_with_past_events_while_its_account_is_full() {
    let broker = Broker::start();
    let shop = account(&broker);
    let mut live = json!({"to": {"queue": "live"}, "run": "from_events", "paused": true});
    shop.create("/v1/queues/live", &json!({}));
    shop.create("/v1/topics/t/subscriptions/live", &live);
    shop.post("/v1/topics/t/messages", &json!(2)).expect(200);
    fill(&broker, &shop);
    let past = json!({"to": {"queue": "q"}, "run": "from_events", "start": {"sequence": 0}});
    shop.create(FOLLOW, &past);
    let obstacle = || shop.read(&format!("{FOLLOW}/cursor"))["obstacle"]["code"].take();
    eventually("an obstacle", SOON, || obstacle() == "account_full");

    // The events that a topic keeps do not block their own first delivery.
    live["paused"] = json!(false);
    let resumed = shop.put("/v1/topics/t/subscriptions/live", &live);
    resumed.expect(200);
    eventually("the new event", SOON, || shop.ready("live") == 1);
    assert_eq!(shop.ready("q"), 0);

    set_limit(&broker, 1_000_000);
    eventually("both past events", SOON, || shop.ready("q") == 2);
}

#[test]
fn a_running_redo_waits_while_its_account_is_full() {
    let broker = Broker::start();
    let shop = account(&broker);
    let (wasm, router) = (
        [("content-type", "application/wasm")],
        shipped("content-router"),
    );
    let path = "/v1/plugins/router/versions/1.0.0";
    shop.send("PUT", path, &wasm, Some(&router)).expect(201);
    shop.create("/v1/queues/eu", &json!({"max_entries": 1}));
    let plugin = |countries: &[&str]| json!({"name": "router", "version": "1.0.0", "config": rules(countries)});
    let to = json!({"destinations": {"eu": {"queue": "eu"}, "rest": {"queue": "q"}}});
    shop.create(FOLLOW, &json!({"plugin": plugin(&[]), "to": to}));
    let published = shop.post("/v1/topics/t/messages", &json!({"country": "fr"}));
    published.expect(200);
    // The full queue holds the redo up until the account is full.
    shop.post("/v1/queues/eu/messages", &json!(1)).expect(200);
    let redo = format!("{FOLLOW}/redo");
    let order = json!({"from": {"sequence": 2}, "with": plugin(&["fr"])});
    shop.post(&redo, &order).expect(202);
    fill(&broker, &shop);
    let is_blocked = || shop.read(&redo)["obstacle"]["code"] == "account_full";
    eventually("an obstacle", SOON, is_blocked);
    shop.put("/v1/queues/eu", &json!({})).expect(200);
    set_limit(&broker, 1_000_000);
    eventually("the redo goes on", SOON, || shop.ready("eu") == 2);
}

#[test]
fn commits_count_against_the_rates_of_their_destinations() {
    let broker = Broker::start();
    let operator = Caller::operator(&broker);
    operator.create("/v1/queues/tx", &json!({"transactions": {}}));
    operator.create("/v1/queues/q", &json!({"max_sent_per_second": 1}));
    operator.create("/v1/topics/t", &json!({"max_published_per_second": 1}));
    let event = json!({"specversion": "1.0", "id": "1", "source": "/", "type": "t"});
    for to in [json!({"queue": "q"}), json!({"topic": "t"})] {
        // A request may go past the limit. This one uses up the next 100 seconds.
        let many = json!({"messages": vec![json!({"to": to, "event": event}); 100]});
        let prepared = operator.post("/v1/queues/tx/transactions", &many);
        let id = prepared.with(201).json()["id"].take();
        let first = format!("/v1/queues/tx/transactions/{id}/commit");
        operator.post(&first, &Value::Null).expect(200);
        let second = operator.post(&prepare(&operator, &to), &Value::Null);
        second.refused(429, "rate_limited");
    }
}

#[test]
fn a_rewind_stops_when_its_queue_is_full() {
    let broker = Broker::start();
    let client = broker.client();
    queue_with(
        &client,
        "q",
        &json!({"rewind_seconds": 600, "max_entries": 2}),
    );
    for number in 1..=3 {
        send(&client, "q", &json!(number));
        assert_eq!(drain(&client, "q"), [number]);
    }
    let rewind = || client.post("/v1/queues/q/rewind", &json!({"sequence": 1}));
    rewind().refused(429, "queue_full");
    assert_eq!(drain(&client, "q"), [1, 2]);
    rewind().refused(429, "queue_full");
    assert_eq!(drain(&client, "q"), [3, 1]);
}

#[test]
fn a_redo_leaves_a_fifth_of_an_account_for_publishes() {
    let broker = Broker::start();
    let shop = account(&broker);
    let switch = |kind: &str| {
        let config = json!({"filter": {"match": {"type": [kind]}}, "to": {"queue": "q"}});
        let member = json!({"topic": "t", "subscription": "s", "config": config});
        shop.post("/v1/changes", &json!({"members": [member]}))
            .expect(201);
    };
    let publish = || shop.post("/v1/topics/t/messages", &json!("x".repeat(10_000)));
    switch("none");
    for _ in 0..10 {
        publish().expect(200);
    }

    // The usage is known once the account has been full.
    fill(&broker, &shop);
    set_limit(&broker, 200_000);
    switch("millrace.message");

    let mut request = json!({"from": {"sequence": 2}});
    let step = shop.post("/v1/changes/2/redo", &request).with(200).json();
    millrace_tests::assert_contains(step["obstacle"].as_str().unwrap(), "`stored_bytes`");
    assert!(step["changed"].as_u64().unwrap() > 0, "{step}");

    request["after"] = step["next"].clone();
    let repeat = shop.post("/v1/changes/2/redo", &request).with(200).json();
    assert_eq!(repeat["changed"], 0);
    publish().expect(200);
}
