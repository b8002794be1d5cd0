//! The series of subscriptions, plugins, groups and nodes, and alarms on them.

use std::time::Duration;

use millrace_tests::{Broker, Client, Cluster, Endpoint, Setting, assert_contains_all, eventually};
use serde_json::{Value, json};

use crate::scene::{publish, queue, queue_with, receive, send, shipped, subscribe, topic, upload};

/// A few samples, a period, and what a busy machine takes more.
const SAMPLES_MAX: Duration = Duration::from_secs(60);

/// The present figures of an object; null while nobody can tell.
fn look(client: &Client, object: &str) -> Value {
    let path = format!("/v1/live?watch={object}");
    let answer = client.call("GET", &path, &[], None);
    let answer = answer.ok().filter(|answer| answer.status == 200);
    answer.map_or(Value::Null, |answer| {
        answer.json()["objects"][object].clone()
    })
}

/// The objects for which an alarm fires.
fn firing(client: &Client, alarm: &str) -> Vec<String> {
    let path = format!("/v1/alarm-states?alarm={alarm}&state=firing");
    let answer = client.call("GET", &path, &[], None);
    let answer = answer.ok().filter(|answer| answer.status == 200);
    let states = answer.map_or(Value::Null, |answer| answer.json()["items"].clone());
    let states = states.as_array().cloned().unwrap_or_default();
    let object = |state: &Value| state["object"].as_str().map(str::to_owned);
    states.iter().filter_map(object).collect()
}

/// Changes an alarm that every broker has.
fn change(client: &Client, alarm: &str, changes: &Value) {
    let path = format!("/v1/alarms/{alarm}");
    let mut config = client.read(&path);
    let config = config.as_object_mut().expect("an object");
    config.extend(changes.as_object().expect("an object").clone());
    client.update(&path, &json!(config));
}

#[test]
fn a_subscription_and_its_plugin_count_what_became_of_events() {
    let broker = Broker::start();
    let client = broker.client();
    queue(&client, "q");
    topic(&client, "t");
    upload(&client, "redactor", &shipped("field-redactor")).expect(201);
    let rules = json!([{"action": "mask", "paths": ["/card"]}]);
    let plugin = json!({"name": "redactor", "version": "1.0.0", "config": {"rules": rules}});
    subscribe(
        &client,
        "t",
        "cards",
        &json!({"plugin": plugin, "to": {"queue": "q"}}),
    );
    let filter = json!({"tags": ["none"]});
    subscribe(
        &client,
        "t",
        "none",
        &json!({"filter": filter, "to": {"queue": "q"}}),
    );
    change(&client, "events-parked", &json!({"period_seconds": 10}));
    for number in 0..3 {
        publish(&client, "t", &json!({"card": number}));
    }
    client
        .post_as("/v1/topics/t/messages", "text/plain", b"no JSON")
        .expect(200);
    eventually("the subscription", SAMPLES_MAX, || {
        look(&client, "subscription:t/cards")["parked_events"] == 1
    });
    let cards = look(&client, "subscription:t/cards");
    assert_eq!(
        (&cards["delivered"], &cards["parked"]),
        (&json!(3), &json!(1)),
        "{cards}"
    );
    assert_eq!(look(&client, "subscription:t/none")["filtered"], 4);
    let plugin = look(&client, "plugin:redactor@1.0.0");
    assert_eq!(
        (&plugin["events"], &plugin["failures"]),
        (&json!(4), &json!(1)),
        "{plugin}"
    );
    eventually("the alarm", SAMPLES_MAX, || {
        firing(&client, "events-parked") == ["t/cards"]
    });
    for (wrong, status, code) in [
        ("subscription:t/other", 404, "subscription_not_found"),
        ("plugin:redactor@9", 404, "plugin_not_found"),
        ("node:9", 400, "invalid_object"),
        ("group:x", 400, "invalid_object"),
        ("node:", 400, "invalid_object"),
    ] {
        client
            .get(&format!("/v1/live?watch={wrong}"))
            .refused(status, code);
    }
    // A node without a certificate has none that ends.
    let node = look(&client, "node:1");
    assert_eq!(
        (&node["up"], &node["certificate_seconds"]),
        (&json!(1), &Value::Null),
        "{node}"
    );
    assert!(node["memory_bytes"].as_u64() > Some(1_000_000), "{node}");
    assert_eq!(look(&client, "group:1")["has_leader"], 1);
    in_metrics(&client);
}

/// Prometheus gets the same, by kind.
fn in_metrics(client: &Client) {
    for (kind, sample) in [
        (
            "subscription",
            "millrace_subscription_events_total{topic=\"t\",subscription=\"cards\",outcome=\"parked\"} 1",
        ),
        (
            "plugin",
            "millrace_plugin_failure_ratio{plugin=\"redactor@1.0.0\"} ",
        ),
        ("group", "millrace_group_has_leader{group=\"1\"} 1"),
        ("node", "millrace_node_up{node=\"1\"} 1"),
    ] {
        let text = client.get(&format!("/metrics/objects?kind={kind}"));
        let text = text.with(200).text();
        assert!(text.contains(sample), "{sample} in {text}");
    }
}

#[test]
#[ignore = "takes seconds of CPU time; run by tests/run integration"]
fn a_topic_counts_refused_and_unmatched_events() {
    let broker = Broker::start();
    let client = broker.client();
    for name in ["t", "closed"] {
        topic(&client, name);
    }
    queue(&client, "q");
    let some = json!({"filter": {"tags": ["some"]}, "to": {"queue": "q"}});
    subscribe(&client, "t", "some", &some);
    let rule = json!({"metric": "topic.unmatched", "threshold": 1, "period_seconds": 10});
    client.create("/v1/alarms/unwanted", &rule);
    let event = |id: &str| json!({"specversion": "1.0", "id": id, "source": "/s", "type": "t"});
    let send = |topic: &str, events: &Value| {
        let path = format!("/v1/topics/{topic}/messages");
        client.post_batch(&path, events)
    };
    send("t", &json!([event("1"), 17, event("2"), event("3")])).expect(200);
    // This topic has never taken an event.
    send("closed", &json!([17, 18])).expect(400);
    let counted = |topic: &str| {
        let figures = look(&client, &format!("topic:{topic}"));
        ["published", "refused", "unmatched"].map(|series| figures[series].as_u64())
    };
    eventually("the counts", SAMPLES_MAX, || {
        counted("t") == [3, 1, 3].map(Some) && counted("closed") == [0, 2, 0].map(Some)
    });
    let text = client.get("/metrics/objects?kind=topic").with(200).text();
    assert_contains_all(
        &text,
        &[
            "millrace_topic_refused_total{topic=\"closed\"} 2",
            "millrace_topic_unmatched_total{topic=\"t\"} 3",
        ],
    );
    // Both look at the last seconds.
    eventually("the alarm, and the time of a commit", SAMPLES_MAX, || {
        send("t", &json!([event("4")])).expect(200);
        let log = client.read("/v1/alarm-log?alarm=unwanted");
        let commit = look(&client, "group:1")["commit_seconds"].as_f64();
        log["items"][0]["objects"][0]["name"] == "t" && commit > Some(0.0)
    });
}

#[test]
fn a_queue_reports_its_consumers_and_their_absence() {
    let endpoint = Endpoint::answering(503);
    let broker = Broker::start_with_env(&[("MILLRACE_PUSH_ALLOW", "127.0.0.0/8")]);
    let client = broker.client();
    queue_with(&client, "used", &json!({"visibility_seconds": 600}));
    queue(&client, "left");
    queue_with(&client, "pushed", &json!({"push": {"url": endpoint.url()}}));
    let soon = json!({"threshold": 3, "period_seconds": 10});
    change(&client, "no-receivers", &soon);
    queue_with(&client, "paused", &json!({"paused": true}));
    for queue in ["paused", "used", "left", "pushed"] {
        (0..6).for_each(|number| drop(send(&client, queue, &json!(number))));
    }
    // Two requests get something, and two come too late.
    for (max, count) in [(1, 1), (10, 5), (1, 0), (10, 0)] {
        assert_eq!(receive(&client, "used", max).len(), count);
    }
    eventually("the requests", SAMPLES_MAX, || {
        look(&client, "queue:used")["receives"] == 4
    });
    let used = look(&client, "queue:used");
    let expected = json!({
        "batch_receives": 2, "empty_receives": 2, "batch_empty_receives": 1, "waiting": 0,
        "unattended_seconds": 0, "stuck": 0,
    });
    for (series, value) in expected.as_object().expect("an object") {
        assert_eq!(&used[series], value, "{series} of {used}");
    }
    eventually("the alarm", SAMPLES_MAX, || {
        firing(&client, "no-receivers").contains(&"left".to_owned())
    });
    assert!(!firing(&client, "no-receivers").contains(&"used".to_owned()));
    assert!(!firing(&client, "no-receivers").contains(&"paused".to_owned()));
    eventually("the endpoint", SAMPLES_MAX, || {
        look(&client, "queue:pushed")["push_fails"] == 1
    });
}

#[test]
#[ignore = "takes seconds of CPU time; run by tests/run integration"]
fn a_missing_node_and_a_lost_majority_are_reported() {
    let endpoint = Endpoint::answering(204);
    let allow = ("MILLRACE_PUSH_ALLOW".to_owned(), "127.0.0.0/8".to_owned());
    let environment = (1..=3).map(|node| (node, vec![allow.clone()])).collect();
    let setting = Setting {
        environment,
        ..Setting::default()
    };
    let mut cluster = Cluster::start_on(3, setting);
    let leader = cluster.wait("a leader", |cluster| cluster.leader(0));
    let (first, second) = (leader % 3 + 1, (leader + 1) % 3 + 1);
    let client = cluster.client(leader);
    let hook = json!({"webhook": {"url": endpoint.url()}, "emergency": true});
    client.create("/v1/notifiers/ops", &hook);
    let soon = json!({"notify": ["ops"], "consecutive": 1});
    change(&client, "node-down", &soon);
    eventually("all nodes", SAMPLES_MAX, || {
        (1..=3).all(|node| look(&client, &format!("node:{node}"))["up"] == 1)
    });
    let heard = |kind: &str, alarm: &str| -> Vec<Value> {
        let events = endpoint.posted().into_iter();
        let events = events.filter_map(|it| serde_json::from_str::<Value>(&it.body).ok());
        let events = events.filter(|it| it["type"] == format!("millrace.alarm.{kind}"));
        events.filter(|it| it["data"]["alarm"] == alarm).collect()
    };
    let name = first.to_string();
    // On a busy machine a node that runs may miss one answer, and is then told as well.
    let heard_of_first = |kind: &str| {
        let events = heard(kind, "node-down");
        let objects = events
            .iter()
            .filter_map(|it| it["data"]["objects"].as_array());
        objects.flatten().any(|it| it["name"] == name)
    };
    cluster.node(first).kill();
    eventually("the alarm", SAMPLES_MAX * 2, || {
        heard_of_first("firing") && firing(&client, "node-down") == [name.as_str()]
    });
    // Without a majority no alarm can be noted, and the last node tells by itself.
    cluster.node(second).kill();
    eventually("the emergency", SAMPLES_MAX * 2, || {
        !heard("firing", "no-majority").is_empty()
    });
    for node in [first, second] {
        cluster.node(node).spawn();
        cluster.node(node).get_ready();
    }
    eventually("its end", SAMPLES_MAX, || {
        !heard("cleared", "no-majority").is_empty()
    });
    eventually("the node", SAMPLES_MAX * 2, || heard_of_first("cleared"));
}
