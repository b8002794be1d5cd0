//! Backtests, drift and redos agree on what the same output is, and redos, replays and redrives
//! share one record of what was delivered.

use std::collections::BTreeSet;

use millrace_tests::{awaited, eventually};
use serde_json::{Value, json};

use super::scripted::{FORMAT, Scene, TIMEOUT, broker, plugin};
use crate::scene::{drain, receive, settle};

const THREE: [(usize, usize); 3] = [(1, 0), (2, 0), (3, 0)];

#[test]
fn backtests_drift_and_redos_agree_on_the_same_output() {
    let broker = broker("2");
    let scene = Scene::new(broker.client(), "t", 1);
    let client = &scene.client;
    scene.subscribe("aS,aSb1,aS,aS", json!({}));
    let events = [(1, 0), (2, 1), (3, 2), (4, 3)];
    scene.publish(&events);
    scene.wait_for("a", 4);
    scene.wait_for("b", 1);
    drain(client, &scene.queue("a"));
    // Copied or respelled data and another order are the same. Repeats and a delay are not.
    let candidates = [("aC,b1aR,aR,aS", 0), ("aS,aSb1,aSaSaS,aD", 2)];
    for (script, changed) in candidates {
        assert_eq!(scene.backtest(script)["changed"], changed);
        assert_eq!(scene.redo(script, true)["changed"], changed);
    }
    for (script, changed) in candidates {
        let shadow = json!({"plugin": plugin(script), "mode": "shadow"});
        client
            .post(&scene.path("/deployments"), &shadow)
            .expect(201);
        scene.publish(&events);
        let latest = || client.get(&scene.path("/deployments/latest")).json();
        let latest = awaited("the score", TIMEOUT, latest, |it| {
            it["score"]["events"] == 4
        });
        assert_eq!(latest["score"]["drifted"], changed, "{latest}");
        let rollback = scene.path("/deployments/latest/rollback");
        assert!(client.post(&rollback, &json!({})).status < 300);
    }
}

#[test]
fn a_redo_remembers_what_was_consumed_and_follows_requeued_messages() {
    let broker = broker("2");
    // The second time, the queues move to another group before the redos.
    for (group, name) in [(1, "t"), (2, "u")] {
        let scene = Scene::new(broker.client(), name, 1);
        let (client, a) = (&scene.client, scene.queue("a"));
        scene.subscribe("aS", json!({}));
        scene.publish(&THREE);
        scene.wait_for("a", 3);
        let messages = receive(client, &a, 3);
        settle(client, &a, "ack", &messages[..1], json!({})).expect(200);
        settle(client, &a, "reject", &messages[1..], json!({})).expect(200);
        scene.call("dead", "redrive", &json!({"max": 1}));
        scene.move_queue("a", group);

        let wrong = scene.redo("c1", false);
        assert_eq!(scene.counts(&wrong, "a"), [1, 1, 0], "{wrong}");
        assert_eq!(scene.counts(&wrong, "dead"), [1, 0, 0], "{wrong}");
        scene.wait_for("c", 3);
        let right = scene.redo("aC", false);
        assert_eq!(scene.counts(&right, "a"), [0, 0, 2], "{right}");
        assert_eq!(scene.counts(&right, "c"), [3, 0, 0], "{right}");
        scene.wait_for("a", 2);

        scene.call("a", "rewind", &json!({"sequence": 1}));
        scene.wait_for("a", 3);
        let dropped = scene.redo("", false);
        assert_eq!(scene.counts(&dropped, "a"), [3, 0, 0], "{dropped}");
        scene.wait_for("a", 0);
    }
}

#[test]
fn replays_and_redrives_continue_the_record() {
    let broker = broker("2");
    let scene = Scene::new(broker.client(), "t", 1);
    let client = &scene.client;
    let subscribe = |script| scene.subscribe(script, json!({"run": "from_events"}));
    let wait = || {
        eventually("the cursor", TIMEOUT, || {
            client.get(&scene.path("/cursor")).json()["lag"] == 0
        });
    };
    let replay = |script| {
        subscribe(script);
        let request = json!({"from": {"sequence": 1}});
        assert!(client.post(&scene.path("/replay"), &request).status < 300);
        wait();
        let parked = client.read(&scene.path("/parked"));
        parked["items"].as_array().expect("a page").len()
    };
    subscribe("!");
    scene.publish(&THREE);
    wait();
    assert_eq!(replay("!"), 3, "no event is parked twice");
    assert_eq!(replay("aS"), 0);
    assert_eq!(replay("!"), 3);
    subscribe("b1");
    let redriven = client.post(&scene.path("/parked/redrive"), &json!({}));
    assert_eq!(redriven.with(200).json()["redriven"], 3);
    assert_eq!(replay("b1"), 0);
    scene.wait_for("a", 3);
    scene.wait_for("b", 6);
    // The copies that the last replay made are wanted, but the messages of an earlier one are not.
    let redo = scene.redo("b1", false);
    assert_eq!(scene.counts(&redo, "a"), [3, 0, 0], "{redo}");
    assert_eq!(scene.counts(&redo, "b"), [0, 0, 0], "{redo}");

    // A message that stays keeps its id, so a new first output needs another one.
    scene.redo("c1c2", false);
    scene.wait_for("c", 6);
    scene.redo("c3c1", false);
    scene.wait_for("c", 6);
    let messages = scene.peek("c", "ready");
    let ids = BTreeSet::from_iter(messages.iter().map(|it| it["event"]["id"].to_string()));
    assert_eq!(ids.len(), 6, "{ids:?}");
}

#[test]
fn explanations_show_skipped_events_and_configurations() {
    let broker = broker("2");
    let scene = Scene::new(broker.client(), "t", 1);
    let client = &scene.client;
    for (id, script) in [(1, "aS"), (2, "bS")] {
        scene.subscribe(script, json!({}));
        scene.publish(&[(id, 0)]);
    }
    let history = client.read(&scene.path("/deployments"));
    let deployed = [1, 0].map(|at| history["items"][at]["config_digest"].clone());
    assert!(
        deployed[0].is_string() && deployed[0] != deployed[1],
        "{history}"
    );
    let explained = || [1, 2].map(|event| scene.explain(event)["config_digest"].take());
    assert_eq!(explained(), deployed);
    scene.redo("bS", false);
    assert_eq!(explained(), [deployed[1].clone(), deployed[1].clone()]);
    assert_eq!(scene.explain(1)["plugin"], "scripted@1.0.0");

    let canary = json!({"plugin": plugin("aS"), "mode": "canary", "share_percent": 100});
    client
        .post(&scene.path("/deployments"), &canary)
        .expect(201);
    scene.publish(&[(3, 0)]);
    scene.subscribe("bS", json!({"run": "from_events", "paused": true}));
    assert_eq!(scene.explain(3)["config_digest"], deployed[0]);

    scene.publish(&[(4, 0), (5, 0)]);
    let skip = json!({"from": {"sequence": 5}});
    assert!(client.post(&scene.path("/replay"), &skip).status < 300);
    let outcomes = [4, 5].map(|event| scene.explain(event)["outcome"].take());
    assert_eq!(outcomes, ["skipped", "waiting"]);
}

#[test]
fn a_redo_recognises_the_deliveries_of_format_1() {
    let mut broker = broker("1");
    let scene = Scene::new(broker.client(), "t", 1);
    let script = "aS,a1,aRa2,aD,c1";
    scene.subscribe(script, json!({}));
    scene.publish(&[(1, 0), (2, 1), (3, 2), (4, 3), (5, 4)]);
    scene.wait_for("a", 5);
    scene.wait_for("c", 1);
    assert_eq!(scene.redo(script, false)["changed"], 0);
    assert_eq!(scene.backtest(script)["redo"], Value::Null);
    broker.kill();
    broker.set(FORMAT, "2");
    broker.restart();
    let scene = scene.reconnect(broker.client());
    assert_eq!(scene.redo("aC,a1,aRa2,aD,c1", false)["changed"], 0);
    let predicted = scene.backtest("aS,a1,aRa3,aD,")["redo"].take();
    let redo = scene.redo("aS,a1,aRa3,aD,", false);
    assert_eq!(redo, predicted);
    assert_eq!(scene.counts(&redo, "a"), [1, 0, 1], "{redo}");
    assert_eq!(scene.counts(&redo, "c"), [1, 0, 0], "{redo}");
}
