//! Backtests compare a plugin version with a subscription's current one on retained events.

use std::time::Duration;

use millrace_tests::{Broker, Client, assert_contains_all, eventually};
use serde_json::{Value, json};

use crate::plugins::hostile::moody;
use crate::rollout::guards::ProgressWatcher;
use crate::scene::{
    BATCH, cli_stdout, counter, french, orders, publish, queue, rules, run, shipped, subscribe,
    topic, upload, wait_for_job, words,
};

const BACKTESTS: &str = "/v1/topics/orders/subscriptions/route/backtests";

/// Where a backtest is found.
fn place(task: &Value) -> String {
    format!("{BACKTESTS}/{}", task["id"])
}

/// The report of a backtest, when it has ended.
fn compared(client: &Client, asked: &Value) -> Value {
    let task = client.post(BACKTESTS, asked).with(202).json();
    let mut task = wait_for_job(client, &place(&task), Duration::from_secs(30));
    assert_eq!(
        (&task["state"], &task["processed"]),
        (&json!("done"), &task["total"]),
        "{task}"
    );
    task["report"].take()
}

fn candidate(config: &Value) -> Value {
    json!({"plugin": {"name": "router", "version": "1.1.0", "config": config}})
}

#[test]
fn a_backtest_reports_changed_routes_with_their_events_and_delivers_nothing() {
    let broker = Broker::start();
    let client = broker.client();
    orders(&client);
    let compared = |asked: &Value| compared(&client, asked);

    let same = compared(&json!({"plugin": {"name": "router", "version": "1.1.0"}}));
    assert_eq!(
        (&same["same"], &same["changed"]),
        (&json!(4), &json!(0)),
        "{same}"
    );
    assert_eq!(
        same["fuel"]["from"], same["fuel"]["to"],
        "the same code and configuration"
    );

    let report = compared(&candidate(&rules(&["fr"])));
    assert_eq!(
        (&report["from"], &report["to"]),
        (&json!("router@1.0.0"), &json!("router@1.1.0"))
    );
    let counts = ["events", "filtered", "same", "changed", "gone"].map(|name| &report[name]);
    assert_eq!(
        counts,
        [&json!(5), &json!(1), &json!(2), &json!(2), &json!(0)],
        "{report}"
    );
    let route = json!({"from": ["eu"], "to": ["rest"], "count": 2, "examples": [4, 5]});
    assert_eq!(report["rerouted"], json!({"count": 2, "routes": [route]}));
    assert_eq!(
        (
            counter(&client, "eu", "ready"),
            counter(&client, "rest", "ready")
        ),
        (3, 1)
    );

    let mut last = candidate(&rules(&[]));
    last["last"] = json!(1);
    let report = compared(&last);
    assert_eq!(
        (&report["from_sequence"], &report["events"]),
        (&json!(5), &json!(1))
    );
    let mut some = candidate(&rules(&[]));
    (some["from_sequence"], some["to_sequence"]) = (json!(0), json!(1));
    let report = compared(&some);
    assert_eq!(
        (&report["to_sequence"], &report["events"]),
        (&json!(1), &json!(1)),
        "{report}"
    );
}

#[test]
fn a_backtest_reports_events_that_only_one_version_fails_on() {
    let broker = Broker::start();
    let client = broker.client();
    topic(&client, "orders");
    queue(&client, "good");
    upload(&client, "moody", &moody()).expect(201);
    let to = json!({"destinations": {"good": {"queue": "good"}}});
    subscribe(
        &client,
        "orders",
        "route",
        &json!({"to": to, "on_failure": "reject"}),
    );
    for kind in ["a", "fail", "drop", "trap", "a"] {
        let headers = [
            ("ce-specversion", "1.0"),
            ("ce-id", kind),
            ("ce-source", "/t"),
            ("ce-type", kind),
        ];
        client
            .send("POST", "/v1/topics/orders/messages", &headers, b"")
            .expect(200);
    }
    let moody = json!({"plugin": {"name": "moody", "version": "1.0.0"}});
    let report = compared(&client, &moody);
    assert_eq!(report.get("from"), None, "the subscription has no plugin");
    assert_eq!(
        (&report["same"], &report["changed"]),
        (&json!(2), &json!(3)),
        "{report}"
    );
    let dropped = json!({"from": ["good"], "to": [], "count": 1, "examples": [3]});
    assert_eq!(report["rerouted"]["routes"], json!([dropped]));
    let reasons = report["newly_failing"]["reasons"]
        .as_array()
        .expect("a list");
    let codes: Vec<&Value> = reasons.iter().map(|reason| &reason["code"]).collect();
    assert_eq!(
        codes,
        [&json!("no_luck"), &json!("plugin_trap")],
        "{report}"
    );
    assert_eq!(counter(&client, "good", "ready"), 5);
    let metrics = client.metrics();
    assert!(
        !metrics.contains("moody@1.0.0"),
        "no alarm for events that nobody lost"
    );
}

#[test]
fn an_invalid_backtest_is_refused() {
    let broker = Broker::start();
    let client = broker.client();
    let router = |version: &str| json!({"plugin": {"name": "router", "version": version}});
    client
        .post(BACKTESTS, &router("1.0.0"))
        .refused(404, "topic_not_found");
    topic(&client, "orders");
    client
        .post(BACKTESTS, &router("1.0.0"))
        .refused(404, "subscription_not_found");
    queue(&client, "eu");
    subscribe(&client, "orders", "route", &json!({"to": {"queue": "eu"}}));
    client
        .post(BACKTESTS, &router("1.0.0"))
        .refused(404, "plugin_not_found");
    upload(&client, "router", &shipped("content-router")).expect(201);
    let problem = client
        .post(BACKTESTS, &router("1.0.0"))
        .refused(422, "schema_violation");
    assert!(
        problem["pointer"]
            .as_str()
            .is_some_and(|at| at.starts_with("/plugin/config")),
        "{problem}"
    );
    let good = json!({"plugin": {"name": "router", "version": "1.0.0", "config": {"rules": []}}});
    client.post(BACKTESTS, &good).refused(404, "event_not_kept");
    publish(&client, "orders", &json!({}));
    client.post(BACKTESTS, &good).expect(202);
    let little = json!({"retention_bytes": 1_000});
    client.update("/v1/topics/orders", &little);
    for _ in 0..20 {
        publish(&client, "orders", &json!({}));
    }
    let mut past = good.clone();
    (past["from_sequence"], past["to_sequence"]) = (json!(1), json!(2));
    let gone = client.post(BACKTESTS, &past);
    gone.refused(404, "event_not_kept");
    client.update("/v1/topics/orders", &json!({}));
    for (name, value, status, code) in [
        ("from_sequence", json!(22), 404, "event_not_kept"),
        ("to_sequence", json!(0), 404, "event_not_kept"),
        ("last", json!(0), 422, "out_of_range"),
        ("last", json!(-1), 400, "invalid_value"),
        ("sample", json!("all"), 400, "invalid_value"),
        ("samples", json!(1), 400, "unknown_field"),
    ] {
        let mut asked = good.clone();
        asked[name] = value;
        client.post(BACKTESTS, &asked).refused(status, code);
    }
}

#[test]
fn the_command_judges_what_would_change() {
    let broker = Broker::start();
    let client = broker.client();
    orders(&client);
    let rules = rules(&["fr"]).to_string();
    let line = format!("plugin backtest router@1.1.0 --on orders/route --config {rules}");
    let line = words(&line);
    let told = cli_stdout(&broker, &line);
    assert_contains_all(
        &told,
        &[
            "2 same, 2 changed, 1 filtered out",
            "from eu to rest",
            "4, 5",
        ],
    );
    let listed = cli_stdout(&broker, &["plugin", "backtests", "orders/route"]);
    assert_contains_all(&listed, &["router@1.1.0", "done", " 5 "]);
    let held = [
        &line[..],
        &["--fail-if", "newly_failing>0", "--fail-if", "changed>50%"],
    ]
    .concat();
    cli_stdout(&broker, &held);
    let broken = [&line[..], &["--fail-if", "changed>49%"]].concat();
    let complaint = run(&broker, &broken).exits(3).stderr;
    assert_eq!(complaint.trim(), "millrace: condition changed>49% is met");
}

/// The topic with 40,000 events more, which take a backtest some seconds.
fn many_orders(client: &Client) {
    orders(client);
    let batch = french(1_000);
    for _ in 0..40 {
        let path = "/v1/topics/orders/messages";
        client.post_as(path, BATCH, batch.as_bytes()).expect(200);
    }
}

#[test]
#[ignore = "needs curl; run by tests/run integration"]
fn backtests_go_on_by_themselves_until_they_are_cancelled() {
    let broker = Broker::start();
    let client = broker.client();
    many_orders(&client);
    let all = json!({"plugin": {"name": "router", "version": "1.1.0"}, "last": 40_000});
    let begin = || client.post(BACKTESTS, &all);
    let tasks: Vec<Value> = (0..4).map(|_| begin().with(202).json()).collect();
    begin().refused(429, "overloaded");
    let listed = client.read(BACKTESTS);
    let listed = listed["items"].as_array().expect("a list").iter();
    assert!(
        listed
            .map(|task| &task["id"])
            .eq(tasks.iter().map(|task| &task["id"]))
    );

    let url = format!("{}{}", broker.url(), place(&tasks[0]));
    let watcher = ProgressWatcher::start(&url);
    for task in &tasks {
        let cancelled = client.delete(&place(task)).with(200).json();
        assert_eq!(cancelled["state"], "cancelled", "{cancelled}");
        assert!(
            cancelled["processed"].as_u64() < Some(40_000),
            "{cancelled}"
        );
        assert_eq!(client.read(&place(task)), cancelled);
    }
    let events = watcher.finish();
    assert!(events.starts_with("event: progress\ndata: {"), "{events}");
    let last = events.rsplit("event: ").next().expect("an event");
    assert!(
        last.starts_with("ended\n") && last.contains(r#""state":"cancelled""#),
        "{last}"
    );
    client
        .get(&place(&json!({"id": 1})))
        .refused(404, "backtest_not_found");

    let tenth = json!({"plugin": all["plugin"], "last": 40_000, "sample": 10});
    let report = compared(&client, &tenth);
    let events = report["events"].as_u64().expect("a number");
    assert!((3_000..5_000).contains(&events), "{report}");
    assert!(
        report["costs"]["time_ns_p99"]["to"].as_u64() > Some(0),
        "{report}"
    );
    assert_eq!(
        compared(&client, &tenth)["events"],
        events,
        "always the same events"
    );
}

#[test]
#[ignore = "takes seconds of CPU time; run by tests/run integration"]
fn a_backtest_ends_with_its_topic() {
    let broker = Broker::start();
    let client = broker.client();
    many_orders(&client);
    let all = json!({"plugin": {"name": "router", "version": "1.1.0"}, "last": 40_000});
    let task = client.post(BACKTESTS, &all).with(202).json();
    for _ in 0..3 {
        client.post(BACKTESTS, &all).expect(202);
    }
    client.delete("/v1/topics/orders?cascade=true").expect(204);
    client.get(&place(&task)).refused(404, "topic_not_found");
    // Its namesake has none of them, and there is room again.
    topic(&client, "orders");
    subscribe(&client, "orders", "route", &json!({"to": {"queue": "eu"}}));
    client.get(&place(&task)).refused(404, "backtest_not_found");
    publish(&client, "orders", &json!({}));
    let plugin = json!({"name": "router", "version": "1.0.0", "config": {"rules": []}});
    let one = json!({"plugin": plugin});
    eventually("room for a backtest", Duration::from_secs(25), || {
        client.post(BACKTESTS, &one).status == 202
    });
}
