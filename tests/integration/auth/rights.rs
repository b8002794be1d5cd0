//! No indirect request lets a user read or change more than the policies allow.

use std::time::Duration;

use millrace_tests::{Broker, TestResponse, awaited};
use serde_json::{Value, json};

use crate::auth::accounts::{Person, root};
use crate::plugins::hostile::moody;
use crate::scene::{
    BANK, SHOP, counter, orders, queue, queue_with, rules, send, shipped, subscribe, topic, upload,
};

const ROUTE: &str = "/v1/topics/orders/subscriptions/route";

fn operator(broker: &Broker) -> Person<'_> {
    let token = None;
    Person { broker, token }
}

/// Makes a user of the account of `maker` who may do everything but what `deny` says.
fn user<'a>(maker: &Person<'a>, mut deny: Value) -> Person<'a> {
    deny["effect"] = json!("deny");
    let all = json!({"effect": "allow", "actions": ["*"], "resources": ["*"]});
    maker.run(&format!(
        "policy create most --statements {}",
        json!([all, deny])
    ));
    maker.run("user create ann --policy most");
    with_key(maker)
}

/// The user `ann`, with a new key.
fn with_key<'a>(maker: &Person<'a>) -> Person<'a> {
    let key = maker.shown("key create ann");
    Person {
        broker: maker.broker,
        token: key["token"].as_str().map(str::to_owned),
    }
}

fn ask(person: &Person<'_>, method: &str, path: &str, body: &Value) -> TestResponse {
    let headers = [("content-type", "application/json")];
    let body = (!body.is_null()).then(|| body.to_string());
    let client = person.client();
    let answer = client.call(method, path, &headers, body.as_deref().map(str::as_bytes));
    answer.expect("an answer")
}

/// The root of the shop, whose topic `orders` may send to the queue `pay` of the bank.
fn shop_with_bank(broker: &Broker) -> Person<'_> {
    let (shop, bank) = (root(broker, SHOP), root(broker, BANK));
    bank.run("queue create pay");
    shop.run("topic create orders");
    bank.run("queue policy set pay --allow queue:send --to topic/123456789012:orders");
    shop
}

#[test]
fn a_receive_with_acks_needs_both_permissions() {
    let broker = Broker::start();
    for (account, denied) in [(SHOP, "queue:ack"), (BANK, "queue:receive")] {
        let (owner, path) = (root(&broker, account), "/v1/queues/work/receive");
        for line in ["queue create work", "send work one", "send work two"] {
            owner.run(line);
        }
        let ann = user(&owner, json!({"actions": [denied], "resources": ["*"]}));
        let body = json!({"ack": [owner.shown("receive work")["messages"][0]["receipt"]]});
        ask(&ann, "POST", path, &body).expect(403);
        let response = ask(&owner, "POST", path, &body).with(200).json();
        assert_eq!(response["acked"], 1);
        assert_eq!(response["messages"][0]["event"]["data"], "two");
    }
}

#[test]
fn only_consumers_get_the_token_that_ends_a_subscription() {
    let broker = Broker::start();
    let client = broker.client();
    topic(&client, "orders");
    queue(&client, "work");
    let link = "http://a.example/?Action=Unsubscribe";
    let config = |link: &str| {
        let notification = json!({"topic_arn": "arn", "unsubscribe_url": link});
        json!({"to": {"queue": "work"}, "notification": notification})
    };
    subscribe(
        &client,
        "orders",
        "route",
        &config(&format!("{link}&Token=hush")),
    );
    for path in [ROUTE, "/v1/topics/orders/subscriptions"] {
        let shown = client.get(path).with(200).text();
        assert!(shown.contains(link) && !shown.contains("hush"), "{shown}");
    }
    client.update(ROUTE, &config(link));
    let operator = operator(&broker);
    operator.run("publish orders one");
    let received = operator.shown("receive work").to_string();
    assert!(received.contains("Token=hush"), "{received}");
}

#[test]
fn an_alarm_on_subscriptions_of_another_account_needs_its_consent() {
    let broker = Broker::start();
    root(&broker, SHOP);
    let operator = operator(&broker);
    operator.run("user create ann --policy developer");
    let ann = with_key(&operator);
    let put = |names: &str| {
        let rule = json!({"metric": "subscription.parked_events", "match": names, "threshold": 0});
        ask(&ann, "PUT", "/v1/alarms/spy", &rule)
    };
    for names in ["123456789012:*", "123456789012:a*b", "123456789012:*/*"] {
        put(names).refused(403, "forbidden");
    }
    put("*").expect(201);
}

#[test]
fn a_redo_takes_nothing_out_of_a_queue_of_another_account() {
    let broker = Broker::start();
    let shop = shop_with_bank(&broker);
    shop.run("subscription create orders route --to 222222222222:pay");
    shop.run("publish orders one");
    shop.run("queue create rest");
    upload(&shop.client(), "router", &shipped("content-router")).expect(201);
    let plugin = json!({"name": "router", "version": "1.0.0", "config": rules(&[])});
    let to = json!({"destinations": {"rest": {"queue": "rest"}}});
    ask(&shop, "PUT", ROUTE, &json!({"plugin": plugin, "to": to})).expect(200);
    let path = format!("{ROUTE}/redo");
    for dry_run in [true, false] {
        let asked = json!({"from": {"sequence": 1}, "dry_run": dry_run});
        ask(&shop, "POST", &path, &asked).expect(202);
        let look = || ask(&shop, "GET", &path, &Value::Null).with(200).json();
        let task = awaited(&path, Duration::from_secs(30), look, |it| {
            it["state"] != "running"
        });
        assert_eq!(task["obstacle"]["code"], "other_account", "{task}");
    }
    // A backtest predicts no figures for a redo that would fail.
    let path = format!("{ROUTE}/backtests");
    let started = ask(&shop, "POST", &path, &json!({"plugin": plugin}));
    let task = started.with(202).json();
    let path = format!("{path}/{}", task["id"]);
    let look = || ask(&shop, "GET", &path, &Value::Null).with(200).json();
    let task = awaited(&path, Duration::from_secs(30), look, |it| {
        it["state"] != "running"
    });
    assert_eq!(task["report"]["events"], 1, "{task}");
    assert_eq!(task["report"]["redo"], Value::Null, "{task}");
    let pay = operator(&broker).shown("queue show 222222222222:pay");
    assert_eq!(pay["counters"]["ready"], 1);
}

#[test]
fn a_redo_with_a_plugin_needs_the_right_to_send_to_the_destinations() {
    let broker = Broker::start();
    let client = broker.client();
    orders(&client);
    let deny = json!({"actions": ["queue:send"], "resources": ["queue/eu"]});
    let ann = user(&operator(&broker), deny);
    let with = json!({"name": "router", "version": "1.1.0", "config": rules(&["us"])});
    let asked = json!({"from": {"sequence": 1}, "with": with});
    ask(&ann, "POST", &format!("{ROUTE}/redo"), &asked).refused(403, "forbidden");
    assert_eq!(counter(&client, "eu", "ready"), 3);
}

#[test]
fn the_address_counts_for_a_subscription_to_a_queue_of_another_account() {
    let broker = Broker::start();
    let shop = shop_with_bank(&broker);
    let deny = json!({
        "actions": ["queue:send"], "resources": ["queue/222222222222:*"], "from": ["127.0.0.0/8"],
    });
    let ann = user(&shop, deny);
    let config = json!({"to": {"queue": "222222222222:pay"}});
    ask(&ann, "PUT", ROUTE, &config).refused(403, "forbidden");
    ask(&shop, "PUT", ROUTE, &config).expect(201);
}

#[test]
fn the_refusal_of_an_impure_plugin_quotes_events_only_with_peek() {
    let broker = Broker::start();
    let client = broker.client();
    topic(&client, "orders");
    queue(&client, "good");
    let mut config = json!({"to": {"destinations": {"good": {"queue": "good"}}}});
    subscribe(&client, "orders", "route", &config);
    upload(&client, "moody", &moody()).expect(201);
    for id in ["hush-1", "hush-2"] {
        let headers = [
            ("ce-specversion", "1.0"),
            ("ce-id", id),
            ("ce-source", "/t"),
            ("ce-type", "memory"),
        ];
        client
            .send("POST", "/v1/topics/orders/messages", &headers, b"")
            .expect(200);
    }
    let deny = json!({"actions": ["topic:peek"], "resources": ["*"]});
    let ann = user(&operator(&broker), deny);
    config["plugin"] = json!({"name": "moody", "version": "1.0.0"});
    let refused = ask(&ann, "PUT", ROUTE, &config).refused(422, "impure_plugin");
    assert!(!refused.to_string().contains("hush"), "{refused}");
}

#[test]
fn the_diagnosis_of_an_alarm_does_not_name_the_sources_of_dead_letters() {
    let broker = Broker::start();
    let client = broker.client();
    queue(&client, "dead");
    let letters = json!({"dead_letter": {"queue": "dead", "max_receives": 1}});
    queue_with(&client, "hush", &letters);
    send(&client, "dead", &json!(1));
    let rule =
        json!({"metric": "queue.ready", "match": "dead", "threshold": 0, "period_seconds": 10});
    client.create("/v1/alarms/letters", &rule);
    let log = || client.get("/v1/alarm-log?alarm=letters").with(200).text();
    let log = awaited("the alarm", Duration::from_secs(60), log, |it| {
        it.contains("firing")
    });
    assert!(!log.contains("hush"), "{log}");
}
