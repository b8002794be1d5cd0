//! Budgets of filters: when they are compiled, and when they run.

use std::time::Duration;

use serde_json::{Map, Value, json};

use super::monitor::Monitored;
use crate::scene::{BATCH, await_counter, counter, drain, publish, queue, subscribe, topic};

fn on_data(policy: impl Into<Value>) -> Value {
    json!({"to": {"queue": "q"}, "filter": {"scope": "data", "match": policy.into()}})
}

fn node() -> Monitored {
    let node = Monitored::start();
    topic(&node.client, "t");
    queue(&node.client, "q");
    node
}

/// 256 conditions on `a`, of which the last takes `x255y`. Each searches all of a value.
fn wildcards() -> Value {
    let conditions = (0..256).map(|at| json!({ "wildcard": format!("*x{at}*y*") }));
    on_data(json!({"a": conditions.collect::<Vec<_>>()}))
}

#[test]
fn a_long_name_is_not_copied_for_each_condition() {
    let node = node();
    let put = |config: &Value| node.client.put("/v1/topics/t/subscriptions/s", config);
    for (members, condition, cause) in [
        (20_000, json!(1), "at most 256 conditions"),
        (20_000, json!([]), "must be a string"),
        (256, json!(1), "at most 1024 bytes"),
    ] {
        let inner = (0..members).map(|at| (format!("{at:x}"), json!([condition])));
        let config = on_data(json!({"k".repeat(200_000): inner.collect::<Map<_, _>>()}));
        let response = node.in_little_memory(|| put(&config)).with(422);
        assert!(response.text().contains(cause), "{}", response.text());
        assert!(response.body.len() < 64 * 1024);
    }
    put(&on_data(json!({"k".repeat(1_000): {"k".repeat(24): [1]}}))).refused(422, "out_of_range");
    put(&on_data(json!({"k".repeat(1_000): {"k".repeat(23): [1]}}))).expect(201);
}

#[test]
fn an_event_over_the_filter_budget_is_refused_alone_while_others_are_served() {
    let node = node();
    let client = &node.client;
    subscribe(client, "t", "s", &wildcards());
    topic(client, "other");
    let event = |id: &str, values: Vec<&str>| json!({"specversion": "1.0", "id": id, "source": "/s", "type": "t", "data": {"a": values}});
    let mut expensive = vec!["y"; 1_000];
    expensive.push("x255y");
    let batch = json!([
        event("over", vec!["yyyyyyyy"; 60_000]),
        event("expensive", expensive),
        event("cheap", vec!["x0y"]),
    ]);
    let body = batch.to_string();
    let heavy = || client.post_as("/v1/topics/t/messages", BATCH, body.as_bytes());
    let response = node.serves_meanwhile(heavy, || client.get("/v1/topics/other").expect(200));
    let results = &response.json()["messages"];
    assert_eq!(
        results[0]["error"]["code"], "filters_too_expensive",
        "{results}"
    );
    assert_eq!(counter(client, "q", "ready"), 2, "{results}");
}

#[test]
fn a_stored_event_over_the_filter_budget_is_parked() {
    let node = Monitored::start();
    let client = &node.client;
    client.create("/v1/topics/t", &json!({"retention_bytes": 10_000_000}));
    queue(client, "q");
    // Long operands make each comparison count for many steps.
    let conditions = vec![json!({"equals-ignore-case": "x".repeat(1_000)}); 255];
    let mut config = on_data(json!({"a": ([conditions, vec![json!("z")]].concat())}));
    config["run"] = json!("from_events");
    subscribe(client, "t", "s", &config);
    publish(client, "t", &json!({"a": vec!["y"; 1_000]}));
    publish(client, "t", &json!({"a": "z"}));
    await_counter(client, "q", "ready", 1, Duration::from_secs(60));
    assert_eq!(drain(client, "q"), [json!({"a": "z"})]);
    let parked = client.read("/v1/topics/t/subscriptions/s/parked");
    assert_eq!(parked["items"][0]["code"], "filters_too_expensive");
}

#[test]
fn long_key_patterns_are_indexed_in_little_memory_and_matched_whole() {
    let node = node();
    let key = |subscription: usize, at: usize, last: &str| {
        format!("{subscription}.{at}{}.{last}", ".a".repeat(120))
    };
    for subscription in 0..20 {
        let keys: Vec<_> = (0..256).map(|at| key(subscription, at, "z")).collect();
        let config = json!({"to": {"queue": "q"}, "filter": {"keys": keys}});
        subscribe(&node.client, "t", &format!("s{subscription}"), &config);
    }
    for last in ["y", "z"] {
        let event = json!({"specversion": "1.0", "id": last, "source": "/s", "type": "t", "routingkey": key(7, 9, last), "data": last});
        let (headers, body) = (
            [("content-type", "application/cloudevents+json")],
            event.to_string(),
        );
        let request = || {
            node.client
                .send("POST", "/v1/topics/t/messages", &headers, body.as_bytes())
        };
        let (response, cost) = node.measure(request);
        response.expect(200);
        assert!(cost.mib < 128, "{cost:?}");
    }
    assert_eq!(drain(&node.client, "q"), ["z"]);
}
