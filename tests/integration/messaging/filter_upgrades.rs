//! A stored `exists: false` on message attributes keeps its meaning through upgrades.

use millrace_tests::{Broker, Client, assert_contains};
use serde_json::{Value, json};

use crate::scene::{get, publish, queue, subscribe, topic};

const PATH: &str = "/v1/topics/t/subscriptions/s";

/// Takes all events but those with the message attribute `name`.
fn all_but(name: &str) -> Value {
    let filter = json!({"scope": "message", "match": {name: [{"exists": false}]}});
    json!({"to": {"queue": "q"}, "filter": filter})
}

fn labelled(mut config: Value) -> Value {
    config["labels"] = json!({"team": "a"});
    config
}

fn restart_at(broker: &mut Broker, format: &str) -> Client {
    if broker.is_running() {
        broker.kill();
    }
    broker.set("MILLRACE_FORMAT_VERSION_MAX", format);
    broker.restart();
    broker.client()
}

/// A broker at `format` whose topic `t` has the subscription `s`.
fn subscribed_at(format: &str) -> (Broker, Client) {
    let mut broker = Broker::idle(&["--listen", "127.0.0.1:0"]);
    let client = restart_at(&mut broker, format);
    topic(&client, "t");
    queue(&client, "q");
    subscribe(&client, "t", "s", &all_but("test"));
    (broker, client)
}

/// Whether an event without message attributes is delivered.
fn delivers(client: &Client) -> bool {
    publish(client, "t", &json!({"n": 1}))["deliveries"] == 1
}

/// The subscriptions whose filters may have changed, according to the diagnosis.
fn doubted(client: &Client) -> Vec<Value> {
    let findings = get(client, "diagnosis")["findings"].take();
    let findings = findings.as_array().unwrap().iter();
    let own = findings.filter(|it| it["code"] == "filter_may_have_changed");
    own.map(|it| it["name"].clone()).collect()
}

#[test]
fn a_filter_from_format_2_keeps_its_meaning_until_it_is_changed() {
    let (mut broker, client) = subscribed_at("2");
    assert!(delivers(&client));
    let version = client.get(PATH).json()["version"].take();

    let client = restart_at(&mut broker, "5");
    assert!(delivers(&client));
    assert_eq!(client.get(PATH).json()["version"], version);
    assert_eq!(client.get(PATH).json()["filter"]["absence"], "lenient");
    assert!(doubted(&client).is_empty());
    client.update(PATH, &labelled(all_but("test")));
    assert!(delivers(&client));
    let client = restart_at(&mut broker, "5");
    assert!(delivers(&client));

    let change = r#"subscription update t s --match {"trial":[{"exists":false}]}"#;
    let changed = broker.cli(change).run().exits(0).text();
    assert!(changed.contains("--absence lenient"), "{changed}");
    assert!(!delivers(&client));
    broker.cli("subscription update t s --absence lenient").ok();
    assert!(delivers(&client));

    let file = tempfile::NamedTempFile::new().unwrap();
    let config = json!({"subscriptions": {"t/s": all_but("test")}});
    std::fs::write(&file, config.to_string()).unwrap();
    let applied = broker.cli("config apply").arg(file.path()).run();
    let applied = applied.exits(0).text();
    assert_contains(&applied, "t/s: the changed filter stops");
    assert!(!delivers(&client));
}

#[test]
fn the_doctor_names_a_filter_that_went_through_format_3() {
    let (mut broker, client) = subscribed_at("2");
    // This one needs an attribute under either rule.
    let mut unaffected = all_but("test");
    unaffected["filter"]["match"]["region"] = json!(["eu"]);
    subscribe(&client, "t", "unaffected", &unaffected);

    let client = restart_at(&mut broker, "3");
    assert!(!delivers(&client));
    assert_eq!(doubted(&client), ["t/s"]);
    let mut lenient = all_but("test");
    lenient["filter"]["absence"] = "lenient".into();
    client.put(PATH, &lenient).refused(409, "upgrade_first");

    let client = restart_at(&mut broker, "5");
    subscribe(&client, "t", "new", &all_but("test"));
    assert!(!delivers(&client));
    assert_eq!(doubted(&client), ["t/s"]);
    let report = broker.cli("doctor").ok();
    assert!(report.contains("t/s"), "{report}");

    client.update(PATH, &labelled(all_but("test")));
    assert_eq!(doubted(&client), ["t/s"]);

    let advice = report
        .split('`')
        .find_map(|it| it.strip_prefix("millrace subscription"));
    broker.cli(&format!("subscription{}", advice.unwrap())).ok();
    assert!(doubted(&client).is_empty());
    // The configuration file is applied again.
    client.update(PATH, &all_but("test"));
    assert!(delivers(&client));
}
