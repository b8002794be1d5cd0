//! The shipped `jq` plugin in a broker. Compiling it is slow, so the cases share one broker.

use std::time::Duration;

use millrace_tests::{Broker, Client, eventually};
use serde_json::{Value, json};

use crate::scene::{
    BATCH, cli_stdout, counter, drain, jq, publish, queue, receive, topic, wait_for_job,
};

const BY_TOTAL: &str = r#"{id, total} | to(if .total > 100 then "large" else "small" end)"#;

#[test]
#[ignore = "takes seconds of CPU time; run by tests/run integration"]
fn an_expression_reshapes_routes_and_changes_safely() {
    let broker = Broker::start();
    let client = Client::patient(broker.url(), Duration::from_secs(600));
    reshapes_splits_drops_and_routes(&client);
    mistakes_are_refused(&client);
    bad_events_are_parked_alone(&client);
    a_large_event_is_walked(&client);
    a_change_is_backtested_guarded_and_redone(&client);
    a_backtest_uses_the_time_of_each_event(&client);
}

/// A subscription of the topic `name` to the queues `name-small` and `name-large`.
fn subscription(name: &str, expression: &str) -> Value {
    let [small, large] = ["small", "large"].map(|size| json!({"queue": format!("{name}-{size}")}));
    json!({"plugin": jq(expression), "to": {"destinations": {"small": small, "large": large}}})
}

/// Creates the topic, its queues and its subscription, and returns the path of the last.
fn set_up(client: &Client, name: &str, expression: &str) -> String {
    topic(client, name);
    queue(client, &format!("{name}-small"));
    queue(client, &format!("{name}-large"));
    let path = format!("/v1/topics/{name}/subscriptions/jq");
    client.create(&path, &subscription(name, expression));
    path
}

/// Publishes a batch of events with this JSON data.
fn publish_batch(client: &Client, topic: &str, data: &[&str]) {
    let events = data.iter().enumerate().map(|(id, data)| {
        format!(r#"{{"specversion":"1.0","id":"{id}","source":"/t","type":"order","data":{data}}}"#)
    });
    let batch = format!("[{}]", events.collect::<Vec<_>>().join(","));
    let path = format!("/v1/topics/{topic}/messages");
    client.post_as(&path, BATCH, batch.as_bytes()).expect(200);
}

/// Polls a task or a deployment until it has ended.
fn finished(client: &Client, path: &str) -> Value {
    wait_for_job(client, path, Duration::from_secs(120))
}

fn reshapes_splits_drops_and_routes(client: &Client) {
    let expression = format!(
        r#".orders[] | delay(.wait // 0) | set_attr("type"; attr("type") + ".slim") | {BY_TOTAL}"#
    );
    set_up(client, "carts", &expression);
    let large = r#"{"id":123456789012345678901234567890,"total":100.10}"#;
    let orders = format!(r#"{{"orders":[{large},{{"total":5,"id":2,"card":"4111"}}]}}"#);
    let delayed = r#"{"orders":[{"id":3,"total":5,"wait":3600}]}"#;
    publish_batch(client, "carts", &[&orders, r#"{"orders":[]}"#, delayed]);

    let received = client.post("/v1/queues/carts-large/receive", &json!({"max": 10}));
    let received = received.with(200).text();
    assert!(received.contains(large), "{received}");
    let small = receive(client, "carts-small", 10);
    assert_eq!(small.len(), 1, "{small:?}");
    let event = &small[0]["event"];
    assert_eq!(event["data"], json!({"id": 2, "total": 5}));
    assert_eq!(event["id"], "0#carts/jq/2");
    assert_eq!(event["type"], "order.slim");
    assert_eq!(counter(client, "carts-small", "delayed"), 1);
}

fn mistakes_are_refused(client: &Client) {
    for (expression, expected) in [
        (
            ".id |\n  {total",
            "line 2, column 9: expected closing brace",
        ),
        (
            r#"to("huge")"#,
            "line 1, column 5: the subscription declares no destination",
        ),
    ] {
        let config = subscription("carts", expression);
        let response = client.put("/v1/topics/carts/subscriptions/wrong", &config);
        let problem = response.refused(422, "plugin_refused_config");
        assert_eq!(problem["pointer"], "/plugin/config/expression");
        let detail = problem["detail"].as_str().expect("a detail");
        assert!(detail.contains(expected), "{detail}");
    }
}

fn bad_events_are_parked_alone(client: &Client) {
    let expression = r#"
        if . == "loop" then until(false; .)
        elif . == "recursion" then def deeper: [deeper]; deeper
        elif . == "outputs" then repeat(.)
        elif . == "huge" then reduce range(64) as $n (.; . + .)
        else {id} end | to("small")"#;
    let path = set_up(client, "mixed", expression);
    // Each runs in a batch of its own, so that none uses up the time for isolating another. Those
    // that run for milliseconds can reach the time limit first on a busy machine.
    let cases = [
        ("7", ["jq_error"; 2]),
        (r#""loop""#, ["plugin_timeout"; 2]),
        (r#""recursion""#, ["plugin_trap", "plugin_timeout"]),
        (r#""outputs""#, ["output_too_large", "plugin_timeout"]),
        (r#""huge""#, ["plugin_out_of_memory", "plugin_timeout"]),
    ];
    for (data, _) in cases {
        publish_batch(client, "mixed", &[r#"{"id":1}"#, data, r#"{"id":2}"#]);
        let delivered = drain(client, "mixed-small");
        assert_eq!(delivered, [json!({"id": 1}), json!({"id": 2})], "{data}");
    }
    publish_batch(client, "mixed", &["7"; 16]);
    let parked = client.read(&format!("{path}/parked?limit=100"));
    let parked = parked["items"].as_array().expect("a list");
    assert_eq!(parked.len(), cases.len() + 16);
    for (event, (_, codes)) in parked.iter().zip(cases) {
        assert!(codes.iter().any(|code| event["code"] == *code), "{event}");
    }
    for event in &parked[cases.len()..] {
        let reason = event["reason"].as_str().expect("a reason");
        assert!(
            reason.contains(r#"cannot index number (7) with string ("id")"#),
            "{event}"
        );
    }
}

fn a_large_event_is_walked(client: &Client) {
    let expression = r#"del(.. | .email?) | walk(values) | to("small")"#;
    set_up(client, "large", expression);
    let item =
        json!({"id": 1, "tags": ["a", "b"], "note": null, "buyer": {"email": "a@b.example"}});
    let count = 1_000_000 / (item.to_string().len() + 1);
    let data = json!(vec![item; count]);
    let trial = json!({"config": {"expression": "length"}, "cases": [{"event": {"data": data}}]});
    let tried = client.post("/v1/plugins/jq/versions/1.1.0/try", &trial);
    assert_eq!(
        tried.with(200).json()["results"][0]["answer"]["outputs"][0]["data"],
        count
    );
    publish(client, "large", &data);
    let redacted = json!({"id": 1, "tags": ["a", "b"], "buyer": {}});
    assert!(drain(client, "large-small") == [json!(vec![redacted; count])]);
}

#[test]
fn the_doctor_advises_a_backtest_of_the_corrected_version() {
    let broker = Broker::start();
    let client = Client::patient(broker.url(), Duration::from_secs(600));
    topic(&client, "t");
    queue(&client, "q");
    let expression = r#"(.user.email | strings) = "***""#;
    let old = json!({"name": "jq", "version": "1.0.0", "config": {"expression": expression}});
    let config = json!({"plugins": [old, jq(".")], "to": {"queue": "q"}});
    client.create("/v1/topics/t/subscriptions/s", &config);
    publish(&client, "t", &json!({"user": {}}));
    assert_eq!(drain(&client, "q"), [json!({"user": {"email": null}})]);

    let json_of = |words: &[&str]| -> Value {
        serde_json::from_str(&cli_stdout(
            &broker,
            &[words, &["--output", "json"]].concat(),
        ))
        .unwrap()
    };
    let advice = || {
        let found = json_of(&["doctor"]);
        let mut findings = found["findings"].as_array().unwrap().iter();
        let finding = findings.find(|it| it["code"] == "plugin_outdated")?;
        Some(finding["fix"].as_str()?.split('`').nth(1)?.to_owned())
    };
    let command = advice().expect("a finding");
    let mut words: Vec<_> = command.split(' ').skip(1).collect();
    assert_eq!(json_of(&words)["changed"], 1);
    words[1] = "deploy";
    json_of(&words);
    publish(&client, "t", &json!({"user": {}}));
    assert_eq!(drain(&client, "q"), [json!({"user": {}})]);
    assert_eq!(advice(), None);
}

fn a_change_is_backtested_guarded_and_redone(client: &Client) {
    let path = set_up(client, "orders", BY_TOTAL);
    for total in [10, 70, 500] {
        publish(
            client,
            "orders",
            &json!({"id": 1, "total": total, "card": "4111"}),
        );
    }
    // Reading another attribute is a change of configuration, which needs no consent.
    let lowered = jq(&format!(
        r#"select(attr("type")) | {}"#,
        BY_TOTAL.replace("100", "50")
    ));
    let backtests = format!("{path}/backtests");
    let inherited = json!({"name": "jq", "version": "1.1.0"});
    for (plugin, changed) in [(&inherited, 0), (&lowered, 1)] {
        let task = client
            .post(&backtests, &json!({"plugin": plugin}))
            .with(202)
            .json();
        let task = finished(client, &format!("{backtests}/{}", task["id"]));
        assert_eq!(task["report"]["changed"], changed, "{task}");
    }

    let deployments = format!("{path}/deployments");
    let canary = |plugin: &Value| {
        let request = json!({"plugin": plugin, "mode": "canary", "share_percent": 100});
        let deployment = client.post(&deployments, &request).with(201).json();
        format!("{deployments}/{}", deployment["id"])
    };
    let broken = canary(&jq(".total.amount"));
    publish_batch(client, "orders", &[r#"{"id":2,"total":1}"#; 30]);
    let broken = finished(client, &broken);
    assert_eq!(broken["state"], "rolled_back", "{broken}");
    assert_eq!(client.read(&path)["plugin"], jq(BY_TOTAL));
    client
        .post(&format!("{}/promote", canary(&lowered)), &json!({}))
        .expect(200);
    assert_eq!(client.read(&path)["plugin"], lowered);

    let redo = format!("{path}/redo");
    let request = json!({"from": {"sequence": 1}, "with": inherited});
    client.post(&redo, &request).expect(202);
    let task = finished(client, &redo);
    assert_eq!(task["state"], "done", "{task}");
    let order = |id: u64, total: u64| json!({"id": id, "total": total});
    assert_eq!(drain(client, "orders-large"), [order(1, 500), order(1, 70)]);
    let small = [vec![order(1, 10)], vec![order(2, 1); 30]].concat();
    assert_eq!(drain(client, "orders-small"), small);
}

fn a_backtest_uses_the_time_of_each_event(client: &Client) {
    let stamped = r#"{at: now} | to("small")"#;
    let path = set_up(client, "stamped", stamped);
    let mut times = std::collections::BTreeSet::new();
    eventually(
        "two events have different times",
        Duration::from_secs(60),
        || {
            publish(client, "stamped", &json!({}));
            times.extend(drain(client, "stamped-small").iter().map(Value::to_string));
            times.len() > 1
        },
    );
    let (backtests, redo) = (format!("{path}/backtests"), format!("{path}/redo"));
    let predicted_and_changed = || {
        let task = client.post(&backtests, &json!({"plugin": jq(stamped)}));
        let id = task.with(202).json()["id"].take();
        let mut task = finished(client, &format!("{backtests}/{id}"));
        let all = json!({"from": {"sequence": 1}});
        client.post(&redo, &all).expect(202);
        let changed = finished(client, &redo)["changed"].take();
        (task["report"]["redo"]["changed"].take(), changed)
    };
    // Plugins run just before the stored time of a publish, so this redo may change events.
    let (predicted, changed) = predicted_and_changed();
    assert_eq!(predicted, changed);
    assert_eq!(predicted_and_changed(), (json!(0), json!(0)));
}
