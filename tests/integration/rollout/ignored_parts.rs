//! A part of a plugin request that cannot take effect is refused by name.

use std::time::Duration;

use millrace_tests::{Broker, TestResponse, eventually, repository};
use serde_json::{Value, json};

use crate::scene::{publish, queue, refused, subscribe, topic, upload, words};

const SUBSCRIPTION: &str = "/v1/topics/t/subscriptions/s";

#[track_caller]
fn names(response: TestResponse, (status, code): (u16, &str), pointer: &str) {
    let problem = response.refused(status, code);
    assert_eq!(problem["pointer"], pointer, "{problem}");
}

#[test]
fn parts_that_cannot_take_effect_are_refused() {
    let broker = Broker::start();
    let client = broker.client();
    topic(&client, "t");
    queue(&client, "q");
    let fixture = repository().join("plugins/host/tests/host/fixtures/splits.wat");
    let component = wat::parse_file(fixture).expect("a component");
    upload(&client, "splits", &component).expect(201);
    let mut config = json!({"to": {"queue": "q"},
        "run": "from_events", "start": {"sequence": 1}, "paused": true});
    subscribe(&client, "t", "s", &config);
    (0..3).for_each(|number| drop(publish(&client, "t", &json!(number))));
    let at = |path: &str| format!("{SUBSCRIPTION}/{path}");
    eventually("the cursor", Duration::from_secs(120), || {
        client.get(&at("cursor")).status == 200
    });
    let post = |path: &str, body: Value| client.post(&at(path), &body);
    let (conflict, invalid) = ((422, "conflicting_settings"), (400, "invalid_value"));
    let plugin = json!({"name": "splits", "version": "1.0.0"});

    let fuel = json!({"plugin": plugin, "guard": {"fuel_p99_ratio": 2}});
    names(post("deployments", fuel), conflict, "/guard/fuel_p99_ratio");
    let accept = json!({"plugin": plugin, "accept": ["data", "everything"]});
    names(post("deployments", accept), invalid, "/accept/1");
    let sample = json!({"plugin": plugin, "sample": 150});
    names(post("backtests", sample), (422, "out_of_range"), "/sample");

    let from = json!({"sequence": 2});
    names(
        post("replay", json!({"from": from, "to": 3})),
        conflict,
        "/to",
    );
    let ids = json!({"from": from, "ids": "new"});
    names(post("replay", ids), conflict, "/ids");
    assert_eq!(client.get(&at("cursor")).json()["next"], 1);

    let item = json!({"key": "k", "expires_at": "2100-01-01T00:00:00Z"});
    let state = post("state", json!({"items": [item]}));
    names(state, invalid, "/items/0/expires_at");
    names(client.get(&at("state?key=k&prefix=p")), invalid, "prefix");

    client.update(SUBSCRIPTION, &config);
    let mut moved = config.clone();
    moved["start"] = from;
    // Programs may repeat a put with a new `start`, which applies only at creation.
    client.update(SUBSCRIPTION, &moved);
    config["plugin"] = plugin.clone();
    config["canary"] =
        json!({"plugin": plugin, "share_percent": 0, "migrates": true, "guard": {"seconds": 5}});
    names(client.put(SUBSCRIPTION, &config), conflict, "/canary/guard");

    for (line, part) in [
        ("plugin try splits@1.0.0 --topic t --update", "--update"),
        ("plugin try splits@1.0.0 cases.json --limit 5", "--limit"),
        (
            "plugin deploy splits@1.0.0 --on t/s --guard fuel=150%",
            "omit the %",
        ),
        (
            "plugin deploy splits@1.0.0 --on t/s --fail-if fuel>150%",
            "fuel>150%",
        ),
    ] {
        let complaint = refused(&broker, &words(line));
        assert!(complaint.contains(part), "{line}: {complaint}");
    }

    // A permission that is accepted but not needed does no harm.
    let needless = json!({"plugin": plugin, "accept": ["data", "attribute:tenant"]});
    post("deployments", needless).expect(201);
}
