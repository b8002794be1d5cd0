//! Changes in the form of events, a retention that is cut short, and topics that others feed.

use std::time::Duration;

use millrace_tests::{
    Broker, Client, Cluster, Wait, assert_contains, assert_contains_all, awaited,
};
use serde_json::{Value, json};

use crate::scene::{create_token, jq, queue, subscribe, topic};

const TIMEOUT: Duration = Duration::from_secs(180);

fn publish_all(client: &Client, topic: &str, kind: &str, all: impl Iterator<Item = Value>) {
    let event = |data| {
        let id = fastrand::u128(..).to_string();
        json!({"specversion": "1.0", "id": id, "source": "/shop", "type": kind, "data": data})
    };
    let path = format!("/v1/topics/{topic}/messages");
    client
        .post_batch(&path, &all.map(event).collect())
        .expect(200);
}

/// The findings of the doctor that have this code.
fn findings(client: &Client, code: &str) -> Vec<Value> {
    let diagnosis = client.read("/v1/diagnosis");
    let all = diagnosis["findings"].as_array().unwrap().iter();
    all.filter(|found| found["code"] == code).cloned().collect()
}

#[track_caller]
fn await_findings(client: &Client, code: &str, count: usize) -> Vec<Value> {
    let has_all = |found: &Vec<Value>| found.len() == count;
    awaited(code, TIMEOUT, || findings(client, code), has_all)
}

/// An order with an optional field, and one that no rule reads.
fn order(number: u64) -> Value {
    let mut order = json!({"total": number, "region": "hunter2", "card": "4111", "unread": 1});
    if !number.is_multiple_of(3) {
        order["coupon"] = json!("c");
    }
    order
}

/// The order after a field was retyped, one renamed, one moved, and the others removed.
fn changed_order(number: u64) -> Value {
    json!({"total": {"amount": number}, "area": "hunter2", "payment": {"card": "4111"}})
}

#[test]
#[ignore = "takes seconds of CPU time; run by tests/run integration"]
fn changed_fields_are_reported_until_they_are_back() {
    let broker = Broker::start();
    let client = broker.client();
    for name in ["q", "alarms"] {
        queue(&client, name);
    }
    client.create(
        "/v1/notifiers/all",
        &json!({"queue": "alarms", "built_in_alarms": true}),
    );
    topic(&client, "orders");
    topic(&client, "behind");
    let large = json!({"scope": "data", "match": {"total": [{"numeric": [">", 150]}]}});
    subscribe(
        &client,
        "orders",
        "large",
        &json!({"filter": large, "to": {"queue": "q"}}),
    );
    subscribe(&client, "orders", "on", &json!({"to": {"topic": "behind"}}));
    let rule = json!({"filter": {"match": {"type": ["placed"]}}, "to": {"queue": "q"},
        "plugin": jq("{region, coupon, card: .card}")});
    subscribe(&client, "behind", "shape", &rule);

    // The rule does not get this type, so only the filter on the total concerns it.
    let others = (0..200).map(|number| {
        if number < 100 {
            order(number)
        } else {
            json!({"total": 1})
        }
    });
    publish_all(&client, "orders", "other", others);
    publish_all(&client, "orders", "placed", (0..100).map(order));
    let mixed = (0..60).map(|number| {
        if number % 2 == 0 {
            changed_order(number)
        } else {
            order(number)
        }
    });
    publish_all(&client, "orders", "placed", mixed);

    let found = json!(await_findings(&client, "field_changed", 3)).to_string();
    assert_contains_all(
        &found.replace("\\\"", "'"),
        &[
            "field 'total' was a number, and is an object in 50 % of the recent events of type 'placed'",
            "field 'region' was a string, and is missing",
            "field 'card' was a string, and is missing",
            "in event 301, from source '/shop'",
            "orders/large",
            "behind/shape",
        ],
    );
    assert!(
        !found.contains("hunter2") && !found.contains("4111"),
        "{found}"
    );
    Wait::at_most(TIMEOUT).until("the notification", || {
        let waiting = client.get("/v1/queues/alarms/messages").text();
        waiting.contains("fields-changed") && waiting.contains("in event 301")
    });

    publish_all(&client, "orders", "placed", (0..100).map(order));
    await_findings(&client, "field_changed", 0);
}

#[test]
fn a_team_behind_a_hidden_topic_learns_of_changed_fields_in_the_events_that_it_gets() {
    let broker = Broker::start();
    let client = broker.client();
    queue(&client, "billing");
    topic(&client, "loans");
    topic(&client, "billing");
    let onward = json!({"filter": {"match": {"type": ["repaid"]}}, "to": {"topic": "billing"}});
    subscribe(&client, "loans", "onward", &onward);
    let rule = json!({"plugin": jq("{region}"), "to": {"queue": "billing"}});
    subscribe(&client, "billing", "shape", &rule);

    let resources = ["topic/billing", "subscription/billing/*", "queue/billing"];
    let own = json!({"actions": ["*"], "resources": resources});
    client.create("/v1/policies/billing", &json!({"statements": [own]}));
    client.create("/v1/users/bob", &json!({"policies": ["billing"]}));
    let team = client.with_token(&create_token(&client, "bob"));

    // The first type reaches no rule that reads the field.
    for kind in ["applied", "repaid"] {
        publish_all(&client, "loans", kind, (0..100).map(order));
        publish_all(&client, "loans", kind, (0..30).map(changed_order));
    }

    let told = json!(await_findings(&team, "field_changed", 1)).to_string();
    assert_contains_all(&told, &["topic billing", "billing/shape", "repaid"]);
    assert!(!told.contains("loans") && !told.contains("/shop"), "{told}");

    let all = findings(&client, "field_changed");
    assert_eq!(all.len(), 1, "{all:?}");
    assert_contains_all(&all[0].to_string(), &["topic loans", "repaid"]);

    // The other team restores the field on the way.
    let mut repaired = onward;
    repaired["plugin"] = jq(".region = .area");
    client.update("/v1/topics/loans/subscriptions/onward", &repaired);
    await_findings(&team, "field_changed", 0);
    assert_eq!(findings(&client, "field_changed")[0]["severity"], "info");
}

#[test]
fn a_field_that_a_new_admission_removes_has_not_changed_for_the_admission() {
    let broker = Broker::start();
    let client = broker.client();
    topic(&client, "orders");
    publish_all(&client, "orders", "placed", (0..100).map(order));

    let redaction = json!({"admission": {"plugin": jq("del(.card) | .large = (.total > 100)")}});
    client.update("/v1/topics/orders", &redaction);
    publish_all(&client, "orders", "placed", (0..30).map(order));

    // The field that the admission passes on is still watched, and is reported last.
    let retyped = (0..30).map(|_| json!({"total": "many", "card": "4111"}));
    publish_all(&client, "orders", "placed", retyped);
    let reported = awaited(
        "the retyped field",
        TIMEOUT,
        || json!(findings(&client, "field_changed")).to_string(),
        |reported| reported.contains("total"),
    );
    assert!(!reported.contains("card"), "{reported}");
}

#[test]
#[ignore = "waits two minutes for an alarm; run by tests/run integration"]
fn a_changed_field_is_a_warning_across_a_restart_and_a_note_after_an_edit() {
    let mut broker = Broker::start();
    let client = broker.client();
    for name in ["q", "alarms"] {
        queue(&client, name);
    }
    let notifier = json!({"queue": "alarms", "built_in_alarms": true});
    client.create("/v1/notifiers/all", &notifier);
    topic(&client, "orders");
    let rule = |expression| json!({"plugin": jq(expression), "to": {"queue": "q"}});
    subscribe(&client, "orders", "large", &rule("select(.total > 9999)"));

    for form in [order, changed_order, changed_order, changed_order] {
        for kind in 0..8 {
            publish_all(&client, "orders", &format!("t{kind}"), (0..110).map(form));
        }
    }
    let notifications = |client: &Client| client.get("/v1/queues/alarms/messages").text();
    Wait::at_most(TIMEOUT).until("the alarm", || {
        notifications(&client).contains("fields-changed")
    });

    // Neither a write that leaves the rule alone nor a restart ends the warning.
    let mut redirected = rule("select(.total > 9999)");
    queue(&client, "other");
    redirected["to"]["queue"] = json!("other");
    client.update("/v1/topics/orders/subscriptions/large", &redirected);
    broker.kill_and_restart();
    let client = broker.client();
    let found = await_findings(&client, "field_changed", 5);
    assert_eq!(found[0]["severity"], "warn");
    assert!(!notifications(&client).contains("cleared"));

    let edited = rule("select((.total.amount? // .total) > 9999)");
    client
        .put("/v1/topics/orders/subscriptions/large", &edited)
        .expect(200);
    Wait::at_most(TIMEOUT).until("the end of the alarm", || {
        notifications(&client).contains("cleared")
    });
    let found = findings(&client, "field_changed");
    assert!(found.iter().all(|found| found["severity"] == "info"));
    assert!(!found.is_empty());
}

#[test]
#[ignore = "takes seconds of CPU time; run by tests/run integration"]
fn every_node_reports_violations_and_forwarded_events_also_after_a_restart() {
    let mut cluster = Cluster::start(3);
    let client = cluster.client(1);
    let schema = json!({"required": ["total"]});
    client.create(
        "/v1/topics/orders",
        &json!({"schema": schema, "schema_mode": "warn"}),
    );
    topic(&client, "behind");
    subscribe(&client, "orders", "on", &json!({"to": {"topic": "behind"}}));

    // A node's first report of another is only its baseline.
    let forwarded = |node| {
        let topic = cluster.client(node).read("/v1/topics/behind?usage=true");
        topic["counters"]["forwarded"].as_u64().unwrap_or(0)
    };
    Wait::at_most(TIMEOUT).until("all nodes to count", || {
        publish_all(&client, "orders", "placed", (0..1).map(order));
        (1..=3).all(|node| forwarded(node) > 0)
    });
    publish_all(&client, "orders", "placed", (0..20).map(|_| json!({})));
    for node in 1..=3 {
        awaited(
            "the forwarded events",
            TIMEOUT,
            || forwarded(node),
            |count| *count > 20,
        );
    }

    cluster.node(3).kill_and_restart();
    cluster.wait_until_level();
    for node in 1..=3 {
        let found = await_findings(&cluster.client(node), "schema_violated", 1);
        assert_contains(found[0]["text"].as_str().unwrap(), "violate the schema");
    }
}

#[test]
fn a_retention_that_is_cut_short_is_a_note() {
    let broker = Broker::start();
    let client = broker.client();
    let limits = json!({"retention_seconds": 30 * 86_400, "retention_bytes": 100_000});
    for name in ["small", "quiet"] {
        client.create(&format!("/v1/topics/{name}"), &limits);
    }
    let padded = |_| json!("x".repeat(600));
    publish_all(&client, "quiet", "t", (0..10).map(padded));
    publish_all(&client, "small", "t", (0..500).map(padded));

    let found = await_findings(&client, "retention_cut_short", 1);
    assert_eq!(
        [&found[0]["name"], &found[0]["severity"]],
        ["small", "info"]
    );
    let shown = broker.cli("topic show small").run().exits(0).text();
    assert_contains(&shown, "of the requested 30 d");
    assert!(
        !broker
            .cli("topic show quiet")
            .run()
            .text()
            .contains("requested")
    );
}

#[test]
fn json_with_the_content_type_of_a_form_gets_a_warning() {
    let broker = Broker::start();
    let client = broker.client();
    topic(&client, "t");
    let warning = |content_type, body: &str| {
        let headers = [("content-type", content_type)];
        let response = client.send("POST", "/v1/topics/t/messages", &headers, body.as_bytes());
        response.json()["warning"].take()
    };

    let form = "application/x-www-form-urlencoded";
    assert_contains(
        warning(form, r#"{"total": 1}"#).as_str().unwrap(),
        "application/json",
    );
    assert_eq!(warning(form, "total=1"), Value::Null);
    assert_eq!(warning("application/json", r#"{"total": 1}"#), Value::Null);
}
