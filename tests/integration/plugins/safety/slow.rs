//! A slow or throttled plugin delays only its own subscription, whose cursor reports the cause.

use millrace_tests::{Broker, Client, eventually};
use serde_json::{Value, json};

use super::{
    SUBSCRIPTION, TIMEOUT, at, deploy, get, publish_batch, publish_events, wait_for_cursor,
};
use crate::scene::{
    SHOP, cli_stdout, counter, moody_text, queue, shipped, subscribe, topic, upload_version,
};

/// The letters on which the fixture `moody` loops and fails, and the one of the type `order`.
const LOOPS: &str = "(local.get $letter) (i32.const 108)";
const FAILS: &str = "(local.get $letter) (i32.const 102)";
const ORDER: &str = "(local.get $letter) (i32.const 111)";

/// Uploads the fixture `moody` with one text replaced, and returns its binding.
fn upload_moody(client: &Client, version: &str, (old, new): (&str, &str)) -> Value {
    let text = moody_text();
    assert!(text.contains(old), "{old}");
    let component = wat::parse_str(text.replace(old, new)).expect("a component");
    upload_version(client, "moody", version, &component).expect(201);
    json!({"name": "moody", "version": version})
}

fn routed(plugin: &Value, queue: &str, run: &str) -> Value {
    json!({"run": run, "plugin": plugin, "to": {"destinations": {"good": {"queue": queue}}}})
}

#[test]
fn a_throttled_cursor_advances_reports_why_and_counts_each_event_once() {
    const EVENTS: u64 = 400;
    let broker = Broker::start();
    let client = broker.client();
    topic(&client, "t");
    queue(&client, "q");
    upload_version(&client, "counter", "1", &shipped("event-counter")).expect(201);
    // Parsing one event takes about a second's fuel, so that even a starved broker is throttled.
    let data = json!({"kind": "order", "padding": vec![0; 2_000]});
    for first in (0..EVENTS).step_by(100) {
        let events = (first..first + 100).map(|id| {
            json!({"specversion": "1.0", "id": id.to_string(), "source": "/s", "type": "order",
                "datacontenttype": "application/json", "data": data})
        });
        publish_events(&client, &events.collect());
    }
    let plugin = json!({"name": "counter", "version": "1", "config": {"by": "/kind"}});
    let mut config = json!({
        "run": "from_events", "start": {"sequence": 0}, "fuel_per_second": 1_000_000,
        "plugin": plugin, "to": {"queue": "q"},
    });
    subscribe(&client, "t", "s", &config);
    let mut throttled_at = None;
    eventually("progress after the first pause", TIMEOUT, || {
        let cursor = get(&client, "cursor");
        let next = cursor["next"].as_u64().expect("a sequence");
        cursor["obstacle"]["code"] == "plugin_overloaded"
            && next > *throttled_at.get_or_insert(next)
    });
    eventually("the reason in the CLI", TIMEOUT, || {
        cli_stdout(&broker, &["subscription", "cursor", "t", "s"]).contains("fuel_per_second")
    });
    eventually("the finding", TIMEOUT, || {
        let diagnosis = client.read("/v1/queues/q/diagnosis");
        let mut findings = diagnosis["findings"].as_array().expect("a list").iter();
        findings.any(|it| it["code"] == "feed_stalled" && it["evidence"]["names"] == json!(["t/s"]))
    });

    config["fuel_per_second"] = Value::Null;
    client.update(SUBSCRIPTION, &config);
    wait_for_cursor(&client);
    assert_eq!(get(&client, "cursor")["obstacle"], Value::Null);
    assert_eq!(counter(&client, "q", "ready"), EVENTS);
    let state = get(&client, "state");
    assert_eq!(state["items"][0]["value"], EVENTS.to_string(), "{state}");
}

#[test]
#[ignore = "takes seconds of CPU time; run by tests/run integration"]
fn looping_cursors_stop_no_other_cursor() {
    let broker = Broker::start();
    let client = broker.client();
    for name in ["t", "calm"] {
        topic(&client, name);
        queue(&client, name);
    }
    let plugin = upload_moody(&client, "1", (LOOPS, LOOPS));
    // More than a node has turns.
    let loopers: Vec<_> = (0..13).map(|number| format!("s{number}")).collect();
    for name in &loopers {
        subscribe(&client, "t", name, &routed(&plugin, "t", "from_events"));
    }
    subscribe(
        &client,
        "calm",
        "s",
        &routed(&plugin, "calm", "from_events"),
    );
    let account = format!("/v1/accounts/{SHOP}");
    client.create(&account, &json!({}));
    let in_shop = |method, path: &str, body: Value| {
        let headers = [
            ("millrace-account", SHOP),
            ("content-type", "application/json"),
        ];
        let response = client.send(method, path, &headers, body.to_string().as_bytes());
        assert!(response.status < 300, "{}", response.text());
    };
    in_shop("PUT", "/v1/topics/t", json!({}));
    in_shop("PUT", "/v1/queues/q", json!({}));
    let plain = json!({"run": "from_events", "to": {"queue": "q"}});
    in_shop("PUT", SUBSCRIPTION, plain);

    publish_batch(&client, "loop", 1..=1_000);
    let cursors = || {
        let paths = loopers.iter();
        let paths = paths.map(|name| format!("/v1/topics/t/subscriptions/{name}/cursor"));
        paths.map(|path| client.read(&path))
    };
    eventually("a slow plugin is reported", TIMEOUT, || {
        cursors().any(|cursor| cursor["obstacle"]["code"] == "plugin_slow")
    });
    in_shop("POST", "/v1/topics/t/messages", json!(1));
    publish_order(&client);
    eventually("the other cursors advance", TIMEOUT, || {
        counter(&client, &format!("{SHOP}:q"), "ready") == 1
            && counter(&client, "calm", "ready") == 1
    });
    assert!(cursors().all(|cursor| cursor["lag"] != 0));
}

/// Publishes an event that `moody` delivers to the topic `calm`.
fn publish_order(client: &Client) {
    let headers = [
        ("ce-specversion", "1.0"),
        ("ce-id", "1"),
        ("ce-source", "/s"),
        ("ce-type", "order"),
    ];
    let response = client.send("POST", "/v1/topics/calm/messages", &headers, b"");
    response.expect(200);
}

#[test]
#[ignore = "takes seconds of CPU time; run by tests/run integration"]
fn a_looping_shadow_blinds_no_guard_and_breaks_its_own() {
    let broker = Broker::start();
    let client = broker.client();
    topic(&client, "t");
    queue(&client, "q");
    let good = upload_moody(&client, "good", (LOOPS, LOOPS));
    let looping = upload_moody(&client, "looping", (LOOPS, ORDER));
    let failing = upload_moody(&client, "failing", (FAILS, ORDER));
    for name in ["s", "shadowed"] {
        subscribe(&client, "t", name, &routed(&good, "q", "at_publish"));
    }
    let shadowed = "/v1/topics/t/subscriptions/shadowed/deployments";
    let shadow = json!({"plugin": looping, "mode": "shadow", "guard": {"min_events": 10_000}});
    client.post(shadowed, &shadow).expect(201);
    // The shadow takes minutes for these.
    for id in 0..300 {
        publish_batch(&client, "order", [id]);
    }
    let is_rolled_back =
        |number: u64| get(&client, &format!("deployments/{number}"))["state"] == "rolled_back";
    deploy(&client, json!({"plugin": failing, "guard": {}}));
    publish_batch(&client, "order", 1..=20);
    eventually("the other guard", TIMEOUT, || is_rolled_back(2));
    let shadow = client.read(&format!("{shadowed}/latest"));
    assert!(shadow["score"]["events"].as_u64() < Some(300), "{shadow}");

    let shadow = json!({"plugin": looping, "mode": "shadow", "guard": {"min_events": 2}});
    let started = client.post(&at("deployments"), &shadow).with(201).json();
    publish_batch(&client, "order", 1..=2);
    let number = started["id"].as_u64().expect("a number");
    eventually("the shadow's own guard", TIMEOUT, || is_rolled_back(number));
}

#[test]
fn plugins_that_need_more_than_the_memory_budget_take_turns() {
    const BUDGET: u64 = 128 << 20;
    let broker = Broker::start_with_flags(&["--plugin-memory-bytes-max", "128MiB"]);
    let client = broker.client();
    topic(&client, "t");
    queue(&client, "q");
    // An instance grows by 30 MiB in its first call.
    let counts = "(global.set $batches (i32.add";
    let grows = format!(
        "(if (i32.eqz (global.get $batches)) (then (drop (memory.grow (i32.const 480))))) {counts}"
    );
    let plugin = upload_moody(&client, "1", (counts, &grows));
    for number in 0..10 {
        let name = format!("s{number}");
        subscribe(&client, "t", &name, &routed(&plugin, "q", "at_publish"));
    }
    // These events take long enough for the calls to overlap.
    let event = json!([{"specversion": "1.0", "id": "1", "source": "/s", "type": "z"}]);
    eventually("a publish", TIMEOUT, || {
        let response = client.post_batch("/v1/topics/t/messages", &event);
        assert!([200, 429].contains(&response.status), "{}", response.text());
        response.status == 200
    });
    assert_eq!(counter(&client, "q", "ready"), 10);
    let held = ["running", "idle"].map(|state| format!("{{state=\"{state}\"}}"));
    let held = held.map(|state| format!("millrace_plugin_memory_bytes{state}"));
    assert!(held.iter().all(|name| client.metric(name) <= BUDGET));
    let idle = client.metric("millrace_plugin_instances{state=\"idle\"}");
    assert!(idle <= 4, "{idle} instances of 30 MiB");
    assert_eq!(client.metric("millrace_plugin_memory_limit_bytes"), BUDGET);
}
