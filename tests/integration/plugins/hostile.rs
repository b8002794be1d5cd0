//! A misbehaving plugin parks only the affected events, each with its reason, and delays nothing
//! else.

use std::sync::atomic::{AtomicUsize, Ordering};
use std::thread::ScopedJoinHandle;
use std::time::Duration;

use millrace_tests::{Broker, Client, TestResponse, assert_contains, eventually};
use serde_json::json;

use crate::scene::{
    BATCH, drain, french, moody_text, orders, publish, queue, shipped, subscribe, topic, upload,
};

const TIMEOUT: Duration = Duration::from_secs(60);

/// A router plugin that does what the first letter of an event's type says: see its text.
pub(crate) fn moody() -> Vec<u8> {
    wat::parse_str(moody_text()).expect("right text")
}

/// A topic `stuck` whose subscription `s` has the plugin.
pub(crate) fn set_up(client: &Client) {
    topic(client, "stuck");
    queue(client, "q");
    upload(client, "moody", &moody()).expect(201);
    let plugin = json!({"name": "moody", "version": "1.0.0"});
    let to = json!({"destinations": {"good": {"queue": "q"}}});
    subscribe(client, "stuck", "s", &json!({"plugin": plugin, "to": to}));
}

/// Publishes an event of each type to `stuck`; their ids are 0, 1 and so on.
pub(crate) fn publish_kinds(client: &Client, kinds: &[&str]) -> TestResponse {
    let events = kinds.iter().enumerate().map(|(at, kind)| {
        json!({"specversion": "1.0", "id": at.to_string(), "source": "/s", "type": kind, "data": kind})
    });
    let body = serde_json::Value::from_iter(events);
    client.post_batch("/v1/topics/stuck/messages", &body)
}

#[test]
fn each_misbehaviour_parks_its_event_alone_with_the_reason() {
    let broker = Broker::start();
    let client = broker.client();
    set_up(&client);
    let kinds = [
        ("a", None),
        ("trap", Some("plugin_trap")),
        ("loop", Some("plugin_timeout")),
        ("e", None),
        ("grow", Some("plugin_out_of_memory")),
        ("huge", Some("plugin_output_too_large")),
        ("wrong", Some("plugin_contract")),
        ("unknown", Some("unknown_destination")),
        ("c", None),
    ];
    let names = kinds.map(|(kind, _)| kind);
    let answer = publish_kinds(&client, &names).with(200).json();
    for (result, (kind, code)) in answer["messages"]
        .as_array()
        .expect("results")
        .iter()
        .zip(kinds)
    {
        assert_eq!(
            result["deliveries"],
            u64::from(code.is_none()),
            "{kind}: {answer}"
        );
    }
    assert_eq!(drain(&client, "q"), [json!("a"), json!("e"), json!("c")]);
    let parked = client.read("/v1/topics/stuck/subscriptions/s/parked");
    let parked = parked["items"].as_array().expect("items");
    let found: Vec<(&str, Option<&str>)> = parked
        .iter()
        .map(|item| {
            (
                item["event"]["type"].as_str().expect("a type"),
                item["code"].as_str(),
            )
        })
        .collect();
    let wanted = kinds.into_iter().filter(|(_, code)| code.is_some());
    assert_eq!(found, wanted.collect::<Vec<_>>());
}

#[test]
#[ignore = "takes seconds of CPU time; run by tests/run integration"]
fn a_plugin_that_never_returns_delays_no_other_topic() {
    let broker = Broker::start();
    let client = broker.client();
    set_up(&client);
    topic(&client, "calm");
    queue(&client, "calm");
    upload(&client, "content-router", &shipped("content-router")).expect(201);
    let config = json!({"rules": [{"to": ["calm"]}]});
    let plugin = json!({"name": "content-router", "version": "1.0.0", "config": config});
    let to = json!({"destinations": {"calm": {"queue": "calm"}}});
    subscribe(&client, "calm", "s", &json!({"plugin": plugin, "to": to}));
    publish(&client, "calm", &json!("warm"));

    // The loops go on until the other topic has been served.
    let served = AtomicUsize::new(0);
    let looped: usize = std::thread::scope(|scope| {
        let loopers: Vec<_> = (0..4)
            .map(|_| scope.spawn(|| publish_loops(&broker.client(), &served)))
            .collect();
        while !loopers.iter().all(ScopedJoinHandle::is_finished) {
            assert_eq!(publish(&client, "calm", &json!("x"))["deliveries"], 1);
            served.fetch_add(1, Ordering::Relaxed);
        }
        loopers
            .into_iter()
            .map(|looper| looper.join().expect("right answers"))
            .sum()
    });
    assert!(looped > 0, "the plugin did loop");
}

/// Publishes events that the plugin loops on, until 20 others are `served`. Returns how many were
/// parked; the others are refused as overloaded.
fn publish_loops(client: &Client, served: &AtomicUsize) -> usize {
    let mut parked = 0;
    eventually("the other topic is served", TIMEOUT, || {
        let answer = publish_kinds(client, &["loop"]);
        assert!([200, 429].contains(&answer.status), "{}", answer.text());
        parked += usize::from(answer.status == 200);
        served.load(Ordering::Relaxed) >= 20
    });
    parked
}

#[test]
fn a_plugin_that_uses_more_than_it_may_slows_its_own_publishers() {
    let broker = Broker::start();
    let client = broker.client();
    orders(&client);
    topic(&client, "calm");
    let path = "/v1/topics/orders/subscriptions/route";
    let mut config = client.read(path);
    config["fuel_per_second"] = json!(1_000);
    client.put(path, &config).refused(422, "out_of_range");
    config["fuel_per_second"] = json!(1_000_000);
    client.update(path, &config);
    let batch = french(1_000);
    let send = || client.post_as("/v1/topics/orders/messages", BATCH, batch.as_bytes());
    // A second's worth is saved, and a publish waits for two more.
    let refused = (0..20).map(|_| send()).find(|answer| answer.status != 200);
    let refused = refused.expect("20,000 events take more than it may use in so short a time");
    let problem = refused.refused(429, "plugin_overloaded");
    assert_contains(&problem["detail"].to_string(), "router@1.0.0");
    publish(&client, "calm", &json!("x"));
    std::thread::sleep(Duration::from_secs(4));
    send().expect(200);
}
