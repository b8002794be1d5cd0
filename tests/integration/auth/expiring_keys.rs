//! The doctor and an alarm announce the expiry of keys that are in use.

use std::time::Duration;

use millrace_tests::{Broker, Client, Cluster, assert_contains, cli, eventually};
use serde_json::{Value, json};

const TIMEOUT: Duration = Duration::from_secs(90);
const DAY: u64 = 86_400;

/// Creates a user with a key, and returns a client that has not used the key yet.
fn application(client: &Client, user: &str, lifetime_seconds: u64) -> Client {
    client.create(&format!("/v1/users/{user}"), &json!({}));
    let body = json!({"lifetime_seconds": lifetime_seconds});
    let key = client.post(&format!("/v1/users/{user}/keys"), &body);
    client.with_token(key.with(201).json()["token"].as_str().unwrap())
}

fn user_findings(client: &Client) -> Vec<Value> {
    let diagnosis = client.read("/v1/diagnosis");
    let findings = diagnosis["findings"].as_array().unwrap().iter();
    findings
        .filter(|finding| finding["kind"] == "user")
        .cloned()
        .collect()
}

fn firing(client: &Client) -> Vec<Value> {
    let states = client.read("/v1/alarm-states?alarm=key-ends&state=firing");
    let states = states["items"].as_array().unwrap().iter();
    states.map(|state| state["object"].clone()).collect()
}

#[test]
#[ignore = "takes seconds of CPU time; run by tests/run integration"]
fn a_key_that_is_used_on_another_node_warns_until_it_is_deleted() {
    let cluster = Cluster::start(3);
    let leader = cluster.wait("a leader", |cluster| cluster.leader(0));
    let url = cluster.url(leader);
    let client = Client::retrying(&url);
    let follower = cluster.client(leader % 3 + 1);
    cli("alarm update key-ends --period-seconds 10")
        .server(&url)
        .ok();
    application(&follower, "unused", 3 * DAY);
    application(&follower, "lasting", 90 * DAY).read("/v1/me");
    application(&follower, "shop", 3 * DAY).read("/v1/me");

    eventually("the alarm", TIMEOUT, || firing(&client) == ["shop"]);
    let findings = user_findings(&client);
    assert_eq!(findings.len(), 1, "{findings:?}");
    assert_eq!(findings[0]["severity"], "info");
    assert_contains(findings[0]["text"].as_str().unwrap(), "expires in 3 days");

    let advice = findings[0]["commands"][0].as_str().unwrap();
    cli(advice.strip_prefix("millrace ").unwrap())
        .server(&url)
        .ok();
    eventually("its end", TIMEOUT, || firing(&client).is_empty());
    assert!(user_findings(&client).is_empty());
}

#[test]
fn a_refused_key_is_a_warning_for_those_who_may_see_its_user() {
    let broker = Broker::start();
    let client = broker.client();
    let shop = application(&client, "shop", 2);
    eventually("a warning", TIMEOUT, || {
        shop.get("/v1/me").status == 401 && user_findings(&client)[0]["severity"] == "warn"
    });
    assert_contains(&broker.cli("doctor").run().text(), "user shop has expired");

    let viewer = application(&client, "viewer", 90 * DAY);
    broker
        .cli("policy create queues --allow queue:list --on queue/*")
        .ok();
    client.update("/v1/users/viewer", &json!({"policies": ["queues"]}));
    assert!(user_findings(&viewer).is_empty());
}

#[test]
fn an_upgrade_to_format_6_adds_the_alarm() {
    let mut broker = Broker::start_with_env(&[("MILLRACE_FORMAT_VERSION_MAX", "5")]);
    let client = broker.client();
    let rule = json!({"metric": "user.key_seconds", "comparison": "<", "threshold": 60});
    client.get("/v1/alarms/key-ends").expect(404);
    client
        .put("/v1/alarms/own", &rule)
        .refused(409, "upgrade_first");

    broker.set("MILLRACE_FORMAT_VERSION_MAX", "6");
    let client = broker.kill_and_restart();
    eventually("the upgrade", TIMEOUT, || {
        client.get("/v1/alarms/key-ends").status == 200
    });
    let alarm = client.read("/v1/alarms/key-ends");
    assert_contains(alarm["note"].as_str().unwrap(), "millrace key list");
    client.create("/v1/alarms/own", &rule);
}
