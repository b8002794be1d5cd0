//! The stored state has the writes of whichever version decided each event.

use millrace_tests::{Broker, Client, Cluster, eventually};
use serde_json::{Value, json};

use super::counting::{counter, deliver, once, prepare, start_over};
use super::{TIMEOUT, at, deploy, get, score_of};
use crate::scene::wait_for_job;

/// Promotes or rolls back the latest deployment.
fn end(client: &Client, verb: &str) {
    let path = at(&format!("deployments/latest/{verb}"));
    client.post(&path, &json!({})).expect(200);
}

fn state(client: &Client) -> Value {
    get(client, "state")["items"].take()
}

#[test]
fn the_state_belongs_to_the_delivered_outputs() {
    let mut broker = Broker::start();
    prepare(&broker.client());
    a_guarded_version_keeps_its_state(&mut broker);
    let client = broker.client();
    a_canary_stores_only_its_share(&client);
    a_shadow_stores_nothing(&client);
    a_first_plugin_is_guarded_and_replaced_by_none(&client);
    the_deployed_version_migrates_its_state(&client);
}

fn a_guarded_version_keeps_its_state(broker: &mut Broker) {
    let client = broker.client();
    // The current version fails on every event.
    start_over(&client, &once("/absent"));
    deploy(&client, json!({"plugin": once("/number"), "guard": {}}));
    assert_eq!(deliver(&client, (1..=10).chain(1..=10)).len(), 10);
    assert_eq!(
        score_of(&client, 20)["failed"],
        json!({"from": 20, "to": 0})
    );
    let client = broker.kill_and_restart();
    assert_eq!(deliver(&client, 1..=11).len(), 1);
    end(&client, "promote");
    assert_eq!(deliver(&client, 1..=12).len(), 1);
    assert_eq!(get(&client, "state")["keys"], 12);
}

fn a_canary_stores_only_its_share(client: &Client) {
    let by = |by: &str, attribute: &str| counter(&json!({"by": by, "attribute": attribute}));
    let canary = |plugin| json!({"plugin": plugin, "mode": "canary", "share_percent": 10});
    let numbers = |events: &[Value], attribute: &str| -> Vec<u64> {
        let texts = events.iter().filter_map(|event| event[attribute].as_str());
        texts.map(|text| text.parse().expect("a number")).collect()
    };
    start_over(client, &by("source", "old"));
    deploy(client, canary(by("source", "new")));
    let events = deliver(client, 1..=100);
    let share = numbers(&events, "new").len();
    assert!((1..50).contains(&share), "{share}");
    let mut all = [numbers(&events, "old"), numbers(&events, "new")].concat();
    all.sort_unstable();
    assert_eq!(all, Vec::from_iter(1..=100), "a shared key counts once");
    end(client, "rollback");
    assert_eq!(deliver(client, [101])[0]["old"], "101");

    // The same events go to a canary that counts under another key.
    deploy(client, canary(by("type", "new")));
    deliver(client, 1..=100);
    let expected = json!([
        {"key": "/s", "value": (201 - share).to_string()},
        {"key": "order", "value": share.to_string()},
    ]);
    assert_eq!(state(client), expected);
    assert_eq!(score_of(client, share as u64)["events"], share);
}

fn a_shadow_stores_nothing(client: &Client) {
    for present in [Value::Null, counter(&json!({"by": "source"}))] {
        start_over(client, &present);
        let shadow = counter(&json!({"by": "type"}));
        deploy(client, json!({"plugin": shadow, "mode": "shadow"}));
        assert_eq!(deliver(client, 1..=3).len(), 3);
        assert_eq!(deliver(client, 4..=6).len(), 3);
        // The shadow counts as the current version does, so it sees its own earlier writes.
        let (drifted, stored) = match present {
            Value::Null => (6, json!([])),
            _ => (0, json!([{"key": "/s", "value": "6"}])),
        };
        assert_eq!(score_of(client, 6)["drifted"], drifted);
        assert_eq!(state(client), stored);
    }
}

fn a_first_plugin_is_guarded_and_replaced_by_none(client: &Client) {
    start_over(client, &Value::Null);
    deploy(client, json!({"plugin": once("id"), "guard": {}}));
    assert_eq!(deliver(client, [1, 2, 1]).len(), 2);
    end(client, "promote");
    let none = json!({"plugins": [], "guard": {}});
    client.post(&at("deployments"), &none).expect(201);
    assert_eq!(deliver(client, [1, 3, 3]).len(), 3);
    assert_eq!(score_of(client, 3)["drifted"], 3);
    end(client, "rollback");
    let events = deliver(client, [1, 2, 3]);
    assert_eq!(events.len(), 1, "the plugin has not handled event 3");
}

fn the_deployed_version_migrates_its_state(client: &Client) {
    let folding = counter(&json!({"by": "type", "ignore_case": true}));
    start_over(client, &folding);
    let set = |items: Value| {
        client
            .post(&at("state"), &json!({"items": items}))
            .expect(200);
    };
    let migrate = || {
        let request = json!({"plugin": folding, "state": "migrate"});
        let deployment = client.post(&at("deployments"), &request).with(201).json();
        let path = at(&format!("deployments/{}", deployment["id"]));
        wait_for_job(client, &path, TIMEOUT)
    };
    set(json!([{"key": "Ann", "value": "1"}, {"key": "ann", "value": "no number"}]));
    assert_eq!(migrate()["state"], "rolled_back");
    set(json!([{"key": "ann", "value": "2"}]));
    assert_eq!(migrate()["state"], "promoted");
    assert_eq!(state(client), json!([{"key": "ann", "value": "3"}]));
    let latest = get(client, "deployments/latest")["id"].take();
    assert_eq!(migrate()["id"], latest, "a repeated request starts nothing");
}

#[test]
fn a_guarded_version_keeps_its_state_over_a_leader_change() {
    let mut cluster = Cluster::start(3);
    let leader = cluster.wait("a leader", |cluster| cluster.leader(1));
    let client = cluster.client(leader);
    prepare(&client);
    start_over(&client, &once("/absent"));
    deploy(&client, json!({"plugin": once("/number"), "guard": {}}));
    assert_eq!(deliver(&client, 1..=10).len(), 10);
    cluster.node(leader).kill();
    let other = |group| move |cluster: &Cluster| cluster.leader(group).filter(|it| *it != leader);
    cluster.wait("a leader of the catalog", other(0));
    let client = cluster.client(cluster.wait("a leader of the topic", other(1)));
    eventually("the cursor", TIMEOUT, || {
        client.get(&at("cursor")).status == 200
    });
    assert_eq!(deliver(&client, 1..=11).len(), 1);
}
