//! Stateful plugins: their state is exact after a crash, and can be read, exported and set.

use std::time::Duration;

use millrace_tests::{Broker, Client, eventually};
use serde_json::{Value, json};

use crate::scene::{
    publish, queue, receive, shipped, subscribe, topic, upload, upload_version, wait_for_job,
};

const STATE: &str = "/v1/topics/t/subscriptions/s/state";
const SUBSCRIPTION: &str = "/v1/topics/t/subscriptions/s";
const DEPLOYMENTS: &str = "/v1/topics/t/subscriptions/s/deployments";
const SOON: Duration = Duration::from_secs(20);

/// A subscription that numbers the orders of each customer.
fn counting() -> Value {
    let by = json!({"by": "/customer"});
    let plugin = json!({"name": "counter", "version": "1.0.0", "config": by});
    json!({"run": "from_events", "start": {"sequence": 0}, "plugin": plugin, "to": {"queue": "q"}})
}

fn prepare(client: &Client) {
    topic(client, "t");
    queue(client, "q");
    upload(client, "counter", &shipped("event-counter")).expect(201);
}

fn order(client: &Client, customer: &str) {
    publish(client, "t", &json!({"customer": customer}));
}

/// Takes so many events out of the queue as they come: the customer of each, and its number.
fn numbered(client: &Client, count: usize) -> Vec<(String, String)> {
    let mut events = Vec::new();
    eventually("events", SOON, || {
        let messages = receive(client, "q", 1_000);
        events.extend(messages.into_iter().map(|mut it| it["event"].take()));
        events.len() >= count
    });
    assert_eq!(events.len(), count, "{events:?}");
    let text = |value: &Value| value.as_str().expect("a text").to_owned();
    let events = events.iter();
    let told = events.map(|event| (text(&event["data"]["customer"]), text(&event["count"])));
    told.collect()
}

fn state(client: &Client, query: &str) -> Value {
    client.read(&format!("{STATE}{query}"))
}

#[test]
fn each_order_counts_once_over_a_crash() {
    let mut broker = Broker::start();
    let client = broker.client();
    prepare(&client);
    (0..60).for_each(|number| order(&client, ["a", "b", "c"][number % 3]));
    subscribe(&client, "t", "s", &counting());
    order(&client, "a");
    let client = broker.kill_and_restart();
    order(&client, "a");
    let numbered = numbered(&client, 62);
    for (customer, orders) in [("a", 22), ("b", 20), ("c", 20)] {
        let own = numbered.iter().filter(|(whose, _)| whose == customer);
        let numbers: Vec<_> = own.map(|(_, number)| number.clone()).collect();
        let expected: Vec<_> = (1..=orders).map(|number| number.to_string()).collect();
        assert_eq!(numbers, expected, "{customer}");
    }
    let found = state(&client, "?prefix=a");
    assert_eq!(found["items"], json!([{"key": "a", "value": "22"}]));
    assert_eq!([&found["keys"], &found["bytes"]], [3, 9]);
}

#[test]
fn an_event_that_fails_changes_nothing_and_counts_when_it_is_redriven() {
    let broker = Broker::start();
    let client = broker.client();
    prepare(&client);
    subscribe(&client, "t", "s", &counting());
    order(&client, "a");
    order(&client, "");
    order(&client, "a");
    let told = |number: &str| ("a".to_owned(), number.to_owned());
    assert_eq!(numbered(&client, 2), [told("1"), told("2")]);
    let parked = "/v1/topics/t/subscriptions/s/parked";
    let listed = client.read(parked);
    assert_eq!(listed["items"][0]["code"], "no_key", "{listed}");
    assert_eq!(state(&client, "")["keys"], 1);
    // By its source there is a key.
    let mut config = counting();
    config["plugin"]["config"]["by"] = json!("source");
    client.update(SUBSCRIPTION, &config);
    let redriven = client.post(&format!("{parked}/redrive"), &json!({}));
    assert_eq!(redriven.with(200).json()["redriven"], 1);
    assert_eq!(numbered(&client, 1), [(String::new(), "1".to_owned())]);
    assert_eq!(state(&client, "")["keys"], 2);
}

#[test]
fn a_state_is_set_saved_and_brought_back() {
    let broker = Broker::start();
    let client = broker.client();
    prepare(&client);
    subscribe(&client, "t", "s", &counting());
    let cli = |line: &str| broker.cli("plugin state").line(line).ok();
    let items = json!([{"key": "a", "value": "41"}, {"key": "b", "value_base64": "/w=="}]);
    let set = client.post(STATE, &json!({"items": items}));
    assert_eq!(set.with(200).json(), json!({"keys": 2, "bytes": 5}));
    order(&client, "a");
    assert_eq!(numbered(&client, 1), [("a".to_owned(), "42".to_owned())]);

    let folder = tempfile::tempdir().expect("a folder");
    let file = folder.path().join("state");
    std::fs::write(&file, cli("export t/s")).expect("written");
    assert!(cli("reset t/s").contains("was reset"));
    assert_eq!(state(&client, "")["keys"], 0);
    order(&client, "c");
    assert_eq!(numbered(&client, 1), [("c".to_owned(), "1".to_owned())]);
    let imported = cli(&format!("import t/s {} --reset", file.display()));
    assert!(imported.contains("keys imported: 2"), "{imported}");
    assert!(cli("get t/s a").contains("42"));
    let found = state(&client, "");
    let brought = json!([{"key": "a", "value": "42"}, {"key": "b", "value_base64": "/w=="}]);
    assert_eq!(found["items"], brought, "{found}");

    for (item, pointer) in [
        (json!({"key": "x".repeat(257)}), "/items/0/key"),
        (
            json!({"key": "x", "value_base64": "?"}),
            "/items/0/value_base64",
        ),
        (
            json!({"key": "x", "value": "1", "expires_at": "soon"}),
            "/items/0/expires_at",
        ),
    ] {
        let refused = client.post(STATE, &json!({"items": [item]}));
        assert!(refused.text().contains(pointer), "{}", refused.text());
        assert!([400, 422].contains(&refused.status), "{}", refused.text());
    }
}

#[test]
fn another_version_goes_on_with_the_state_or_begins_with_nothing() {
    let broker = Broker::start();
    let client = broker.client();
    prepare(&client);
    let component = shipped("event-counter");
    upload_version(&client, "counter", "2.0.0", &component).expect(201);
    subscribe(&client, "t", "s", &counting());
    order(&client, "a");
    assert_eq!(numbered(&client, 1), [("a".to_owned(), "1".to_owned())]);
    for (version, state, number) in [("2.0.0", "keep", "2"), ("1.0.0", "reset", "1")] {
        let deploy = json!({"plugin": {"name": "counter", "version": version}, "state": state});
        client.post(DEPLOYMENTS, &deploy).expect(201);
        order(&client, "a");
        let told = [("a".to_owned(), number.to_owned())];
        assert_eq!(numbered(&client, 1), told, "{state}");
        if state == "reset" {
            // There is nothing to deploy.
            let refused = client.post(DEPLOYMENTS, &deploy);
            refused.refused(422, "conflicting_settings");
        }
    }
}

/// Deploys a version that migrates the state, and waits until that is over.
fn migrate(client: &Client, plugin: &Value) -> Value {
    let deploy = json!({"plugin": plugin, "state": "migrate"});
    let begun = client.post(DEPLOYMENTS, &deploy).with(201).json();
    assert_eq!(begun["old_state"], "migrate", "{begun}");
    wait_for_job(client, &format!("{DEPLOYMENTS}/{}", begun["id"]), SOON)
}

#[test]
fn counts_are_exact_while_versions_migrate_the_state_or_fail_to() {
    let broker = Broker::start();
    let client = broker.client();
    prepare(&client);
    let component = shipped("event-counter");
    upload_version(&client, "counter", "2.0.0", &component).expect(201);
    subscribe(&client, "t", "s", &counting());
    let version = |version: &str, more: Value| {
        let mut plugin =
            json!({"name": "counter", "version": version, "config": {"by": "/customer"}});
        let config = plugin["config"].as_object_mut().expect("an object");
        config.extend(more.as_object().cloned().unwrap_or_default());
        plugin
    };
    let orders = || (0..10).for_each(|number| order(&client, ["Ann", "ann"][number % 2]));
    orders();
    let promoted = migrate(&client, &version("2.0.0", json!({})));
    assert_eq!(promoted["state"], "promoted", "{promoted}");
    orders();
    // A value that is no number: the version before goes on, with all that it remembers.
    let odd = json!({"items": [{"key": "odd", "value": "x"}]});
    client.post(STATE, &odd).expect(200);
    let failed = migrate(&client, &version("1.0.0", json!({})));
    assert_eq!(failed["state"], "rolled_back", "{failed}");
    let why = failed["ended"]["reason"].as_str().expect("a reason");
    assert!(why.starts_with("no_number: "), "{why}");
    orders();
    let forgotten = json!({"items": [{"key": "odd"}]});
    client.post(STATE, &forgotten).expect(200);
    let counted = numbered(&client, 30);
    for customer in ["Ann", "ann"] {
        let own = counted.iter().filter(|(whose, _)| whose == customer);
        let numbers: Vec<_> = own.map(|(_, number)| number.clone()).collect();
        let expected: Vec<_> = (1..=15).map(|number| number.to_string()).collect();
        assert_eq!(numbers, expected, "{customer}");
    }
    // Both are one from now on. The state of a paused subscription is migrated, too, and its events
    // go on to wait.
    let together = version("1.0.0", json!({"ignore_case": true}));
    let mut config = counting();
    config["plugin"] = version("2.0.0", json!({}));
    config["paused"] = json!(true);
    client.update(SUBSCRIPTION, &config);
    order(&client, "ANN");
    assert_eq!(migrate(&client, &together)["state"], "promoted");
    assert_eq!(state(&client, "")["items"][0]["value"], "30");
    config["plugin"] = together;
    config["paused"] = json!(false);
    client.update(SUBSCRIPTION, &config);
    assert_eq!(numbered(&client, 1), [("ANN".to_owned(), "31".to_owned())]);
    assert_eq!(state(&client, "")["keys"], 1);
    let history = client.read(DEPLOYMENTS);
    let states = history["items"].as_array().expect("a list").iter();
    let states: Vec<_> = states.filter_map(|one| one["old_state"].as_str()).collect();
    assert_eq!(states, ["migrate"; 5], "three began, and two took over");
}

#[test]
fn only_a_version_with_the_function_migrates_a_state_and_at_once() {
    let broker = Broker::start();
    let client = broker.client();
    prepare(&client);
    upload_version(&client, "counter", "2.0.0", &shipped("event-counter")).expect(201);
    upload(&client, "router", &shipped("content-router")).expect(201);
    subscribe(&client, "t", "s", &counting());
    let next = json!({"name": "counter", "version": "2.0.0"});
    let router = json!({"name": "router", "version": "1.0.0", "config": {"rules": []}});
    for deploy in [
        json!({"plugin": router, "state": "migrate"}),
        json!({"plugin": next, "state": "migrate", "mode": "canary"}),
        json!({"plugin": next, "state": "migrate", "guard": {}}),
        json!({"plugin": next, "state": "reset", "mode": "canary"}),
    ] {
        let refused = client.post(DEPLOYMENTS, &deploy);
        refused.refused(422, "conflicting_settings");
    }
    let mut config = counting();
    config["canary"] = json!({"plugin": next, "share_percent": 5, "migrates": true});
    let refused = client.put(SUBSCRIPTION, &config);
    refused.refused(422, "conflicting_settings");
}

/// Takes so many orders of one customer out of the queue: the numbers, and the attribute that has each.
fn numbered_by(client: &Client, count: usize) -> Vec<(usize, &'static str)> {
    let mut events = Vec::new();
    eventually("events", SOON, || {
        events.extend(receive(client, "q", 1_000));
        events.len() >= count
    });
    let number = |message: &Value| {
        let event = &message["event"];
        let names = ["count", "number"].into_iter();
        let mut named = names.filter_map(|name| Some((event[name].as_str()?, name)));
        let (number, name) = named.next().expect("a number");
        (number.parse().expect("a number"), name)
    };
    let mut numbers: Vec<_> = events.iter().map(number).collect();
    numbers.sort_unstable();
    numbers
}

/// Tries a version that writes its numbers into this attribute.
fn try_version(client: &Client, mode: &str, attribute: &str, guard: &Value) {
    let config = json!({"by": "/customer", "attribute": attribute});
    let plugin = json!({"name": "counter", "version": "2.0.0", "config": config});
    let mut body = json!({"plugin": plugin, "mode": mode, "guard": guard});
    if mode == "canary" {
        body["share_percent"] = json!(50);
    }
    client.post(DEPLOYMENTS, &body).expect(201);
}

/// The newest deployment.
fn latest(client: &Client) -> Value {
    client.read(&format!("{DEPLOYMENTS}/latest"))
}

/// A broker with 40 orders that version 1 has numbered.
fn counted() -> (Broker, Client) {
    let broker = Broker::start();
    let client = broker.client();
    prepare(&client);
    upload_version(&client, "counter", "2.0.0", &shipped("event-counter")).expect(201);
    subscribe(&client, "t", "s", &counting());
    forty(&client);
    assert_eq!(numbered_by(&client, 40).last(), Some(&(40, "count")));
    (broker, client)
}

fn forty(client: &Client) {
    (0..40).for_each(|_| order(client, "a"));
}

#[test]
fn each_event_counts_once_in_a_shadow_and_a_canary() {
    let (mut broker, client) = counted();
    // The shadow counts on from where the present version is, and nobody sees its numbers.
    try_version(&client, "shadow", "count", &json!({}));
    forty(&client);
    let expected: Vec<_> = (41..=80).map(|number| (number, "count")).collect();
    assert_eq!(numbered_by(&client, 40), expected);
    eventually("a score", SOON, || {
        latest(&client)["score"]["events"].as_u64() >= Some(40)
    });
    assert_eq!(latest(&client)["score"]["drifted"], 0);
    let rollback = format!("{DEPLOYMENTS}/latest/rollback");
    client.post(&rollback, &json!({})).expect(200);

    // A canary numbers its share, over a crash as well, and each event counts once.
    try_version(&client, "canary", "number", &json!({}));
    forty(&client);
    let client = broker.kill_and_restart();
    forty(&client);
    let numbers = numbered_by(&client, 80);
    assert!(numbers.iter().map(|it| it.0).eq(81..=160), "{numbers:?}");
    for attribute in ["count", "number"] {
        let own = numbers.iter().filter(|(_, by)| *by == attribute);
        assert!(own.count() > 10, "{numbers:?}");
    }
    let promote = format!("{DEPLOYMENTS}/latest/promote");
    client.post(&promote, &json!({})).expect(200);
    order(&client, "a");
    assert_eq!(numbered_by(&client, 1), [(161, "number")]);
}

#[test]
fn the_previous_version_counts_on_after_a_rollback() {
    let (_broker, client) = counted();
    let guard = json!({"drift_percent": 5, "min_events": 20});
    try_version(&client, "switch", "number", &guard);
    forty(&client);
    eventually("the way back", SOON, || latest(&client)["by"] == "broker");
    order(&client, "a");
    assert_eq!(numbered_by(&client, 41).last(), Some(&(81, "count")));
    assert_eq!(state(&client, "")["items"][0]["value"], "81");

    let mut mixed = counting();
    upload(&client, "router", &shipped("content-router")).expect(201);
    let router = json!({"name": "router", "version": "1.0.0", "config": {"rules": []}});
    mixed["canary"] = json!({"plugin": router, "share_percent": 5});
    client.update(SUBSCRIPTION, &mixed);
}

#[test]
fn a_plugin_that_remembers_runs_from_events_alone() {
    let broker = Broker::start();
    let client = broker.client();
    prepare(&client);
    let mut config = counting();
    let all = config.as_object_mut().expect("an object");
    all.retain(|field, _| !["run", "start"].contains(&field.as_str()));
    let refused = client.put(SUBSCRIPTION, &config);
    refused.refused(422, "conflicting_settings");
    let admission = json!({"admission": {"plugin": config["plugin"]}});
    client
        .put("/v1/topics/t", &admission)
        .refused(422, "wrong_world");
}
