//! Topics with a subscription for each tenant.

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use millrace_tests::{Broker, Client, Cluster, Groups};
use serde_json::{Value, json};

use crate::scene::{counter, jq, moody_text, publish, queue, subscribe, topic, upload_version};

fn finding(client: &Client, code: &str) -> Option<Value> {
    let diagnosis = client.read("/v1/diagnosis");
    let mut findings = diagnosis["findings"].as_array().expect("findings").iter();
    findings.find(|finding| finding["code"] == code).cloned()
}

/// Subscribes the queue `q` to the topic `t` several times, with a variant of the fixture `moody`.
fn subscribe_moody(client: &Client, text: &str, count: u32) {
    topic(client, "t");
    queue(client, "q");
    upload_version(
        client,
        "moody",
        "1",
        &wat::parse_str(text).expect("a component"),
    )
    .expect(201);
    let config = json!({"plugin": {"name": "moody", "version": "1"},
        "to": {"destinations": {"good": {"queue": "q"}}}});
    for number in 0..count {
        subscribe(client, "t", &format!("s{number}"), &config);
    }
}

fn publish_type(client: &Client, kind: &str) {
    let event = json!([{"specversion": "1.0", "id": "1", "source": "/s", "type": kind}]);
    client
        .post_batch("/v1/topics/t/messages", &event)
        .expect(200);
}

#[test]
fn the_doctor_suggests_a_filter_that_delivers_the_same_events() {
    let broker = Broker::start();
    let client = Client::patient(broker.url(), Duration::from_secs(600));
    topic(&client, "t");
    queue(&client, "q");
    let rule = |tenant| {
        let plugin = jq(&format!("select(.tenant.id == {tenant}) | .n"));
        json!({"plugin": plugin, "to": {"queue": "q"}})
    };
    for tenant in 0..10 {
        subscribe(&client, "t", &format!("s{tenant}"), &rule(tenant));
    }

    let found = finding(&client, "filters_missing").expect("a finding");
    let suggested = found["fix"]
        .as_str()
        .and_then(|fix| fix.split('`').nth(1)?.strip_prefix("filter:"));
    let mut config = rule(0);
    config["filter"] = suggested.expect("a filter").parse().expect("JSON");
    client.update("/v1/topics/t/subscriptions/s0", &config);

    publish(&client, "t", &json!({"tenant": {"id": 0}, "n": 1}));
    assert_eq!(counter(&client, "q", "ready"), 1);
    assert_eq!(finding(&client, "filters_missing"), None);
}

#[test]
fn the_doctor_names_constant_restarts_and_the_setting_that_ends_them() {
    // An instance grows by 10 MiB in its first call.
    let counts = "(global.set $batches (i32.add";
    let grows = format!(
        "(if (i32.eqz (global.get $batches)) (then (drop (memory.grow (i32.const 160))))) {counts}"
    );
    let restarts_with = |budget| {
        let broker = Broker::start_with_flags(&["--plugin-memory-bytes-max", budget]);
        let client = broker.client();
        subscribe_moody(&client, &moody_text().replace(counts, &grows), 24);
        (0..12).for_each(|_| publish_type(&client, "ok"));
        assert_eq!(counter(&client, "q", "ready"), 24 * 12);
        finding(&client, "plugins_restart")
    };

    let found = restarts_with("128MiB").expect("a finding").to_string();
    assert!(found.contains("--plugin-memory-bytes-max"), "{found}");
    assert_eq!(restarts_with("512MiB"), None);
}

#[test]
fn a_slow_publish_overtakes_a_series_of_changes_through_any_node() {
    let cluster = Cluster::start_with(3, Groups::Fixed(1));
    let client = cluster.client(1);
    subscribe_moody(&client, &moody_text(), 4);
    let is_done = AtomicBool::new(false);

    std::thread::scope(|scope| {
        scope.spawn(|| {
            let config = json!({"to": {"queue": "q"}, "filter": {"tags": ["none"]}});
            for number in (0..3_000).take_while(|_| !is_done.load(Ordering::Relaxed)) {
                subscribe(&client, "t", &format!("added{number}"), &config);
            }
        });
        // The plugin takes longer for this type than a change does.
        (1..=3).for_each(|node| publish_type(&Client::new(&cluster.url(node)), "z"));
        is_done.store(true, Ordering::Relaxed);
    });
    assert_eq!(counter(&client, "q", "ready"), 3 * 4);
}

#[test]
fn a_large_topic_notices_a_new_policy_of_an_unchanged_destination() {
    let broker = Broker::start();
    let client = broker.client();
    topic(&client, "t");
    queue(&client, "q");
    for number in 0..20 {
        subscribe(
            &client,
            "t",
            &format!("s{number}"),
            &json!({"to": {"queue": "q"}}),
        );
    }
    publish(&client, "t", &json!(1));

    let denial = json!({"principals": ["topic/t"], "actions": ["*"], "effect": "deny"});
    client.create("/v1/queues/q/policy", &json!({"statements": [denial]}));
    client.delete("/v1/topics/t/subscriptions/s0").expect(204);
    publish(&client, "t", &json!(2));
    assert_eq!(counter(&client, "q", "ready"), 20);
}
