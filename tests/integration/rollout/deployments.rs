//! Deployments and rollbacks of the plugin version of a subscription.

use millrace_tests::{Broker, Client, assert_contains, assert_contains_all};
use serde_json::{Value, json};

use crate::plugins::hostile::moody;
use crate::scene::{
    BATCH, cli_stdout, counter, french, orders, publish, queue, refused, rules, run, shipped,
    subscribe, topic, upload_version, words,
};

pub(crate) const SUBSCRIPTION: &str = "/v1/topics/orders/subscriptions/route";

/// The way back from the newest deployment.
const ROLLBACK: &str = "deployments/latest/rollback";

/// Lets the newest one handle all events.
pub(crate) const PROMOTE: &str = "deployments/latest/promote";

/// What can be asked about the subscription.
pub(crate) fn at(thing: &str) -> String {
    format!("{SUBSCRIPTION}/{thing}")
}

pub(crate) fn history(client: &Client) -> Vec<Value> {
    let answer = client.read(&at("deployments"));
    answer["items"].as_array().expect("a list").clone()
}

#[test]
fn a_deployment_and_its_rollback_appear_in_the_history() {
    let mut broker = Broker::start();
    let client = broker.client();
    orders(&client);
    let before = client.read(SUBSCRIPTION);
    let next = json!({"name": "router", "version": "1.1.0", "config": rules(&[])});
    let asked = json!({"plugin": next, "reason": "no more eu"});
    let deployed = client.post(&at("deployments"), &asked).with(201).json();
    assert_eq!(
        (&deployed["id"], &deployed["to"], &deployed["from"]),
        (&json!(2), &next, &before["plugin"]),
        "{deployed}"
    );
    assert_eq!(deployed["permissions"]["world"], "router", "{deployed}");
    let shown = client.read(SUBSCRIPTION);
    for same in ["filter", "to", "on_failure"] {
        assert_eq!(shown[same], before[same], "{same} stays");
    }
    publish(&client, "orders", &json!({"country": "fr"}));
    assert_eq!(
        (
            counter(&client, "eu", "ready"),
            counter(&client, "rest", "ready")
        ),
        (3, 2)
    );

    let again = client.post(&at("deployments"), &asked).with(201).json();
    assert_eq!(again, deployed, "the same plugin again is no deployment");
    let client = broker.kill_and_restart();
    let back = client.invoke(&at(ROLLBACK), &json!({}));
    assert_eq!(back["to"], before["plugin"], "{back}");
    publish(&client, "orders", &json!({"country": "fr"}));
    assert_eq!(counter(&client, "eu", "ready"), 4);
    let told: Vec<_> = history(&client)
        .iter()
        .map(|one| one["reason"].clone())
        .collect();
    assert_eq!(told, [json!("rollback"), json!("no more eu"), Value::Null]);
    // Five orders came before the switch, one between the two, and one since.
    let held = |one: &Value| (one["from_sequence"].clone(), one["to_sequence"].clone());
    let held: Vec<_> = history(&client).iter().map(held).collect();
    let expected = [json!([7, null]), json!([6, 6]), json!([1, 5])];
    let expected = expected.map(|one| (one[0].clone(), one[1].clone()));
    assert_eq!(held, expected);
    let states: Vec<_> = history(&client)
        .iter()
        .map(|one| (one["state"].clone(), one["ended"]["reason"].clone()))
        .collect();
    let expected = [
        (json!("promoted"), Value::Null),
        (json!("rolled_back"), json!("rollback")),
        (json!("replaced"), json!("no more eu")),
    ];
    assert_eq!(states, expected);
}

#[test]
fn a_canary_that_came_with_its_subscription_is_taken_back() {
    let broker = Broker::start();
    let client = broker.client();
    orders(&client);
    let mut config = client.read(SUBSCRIPTION);
    let settings = ["to", "plugin"].map(|name| (name.to_owned(), config[name].take()));
    let mut settings = serde_json::Map::from_iter(settings);
    let present = settings["plugin"].clone();
    let next = json!({"name": "router", "version": "1.1.0", "config": rules(&[])});
    let canary = json!({"plugin": next, "share_percent": 10});
    settings.insert("canary".to_owned(), canary);
    client.delete(SUBSCRIPTION).expect(204);
    subscribe(&client, "orders", "route", &settings.into());
    client.post(&at(ROLLBACK), &json!({})).expect(200);
    let shown = client.read(SUBSCRIPTION);
    assert_eq!(
        (&shown["plugin"], &shown["canary"]),
        (&present, &Value::Null)
    );
}

#[test]
fn a_refused_deployment_changes_nothing() {
    let broker = Broker::start();
    let client = broker.client();
    topic(&client, "orders");
    queue(&client, "q");
    let router = json!({"plugin": {"name": "router", "version": "9"}});
    client
        .post(&at("deployments"), &router)
        .refused(404, "subscription_not_found");
    subscribe(&client, "orders", "route", &json!({"to": {"queue": "q"}}));
    client
        .post(&at("deployments"), &router)
        .refused(404, "plugin_not_found");
    client
        .post(&at("deployments"), &json!({}))
        .refused(400, "missing_field");
    client
        .post(&at(ROLLBACK), &json!({}))
        .refused(404, "deployment_not_found");
    assert!(history(&client).is_empty());

    client.delete(SUBSCRIPTION).expect(204);
    client.delete("/v1/topics/orders").expect(204);
    orders_again(&client);
    client
        .post(&at("deployments/7/rollback"), &json!({}))
        .refused(404, "deployment_not_found");
    client
        .post(&at(ROLLBACK), &json!({}))
        .refused(404, "deployment_not_found");
    let mars = json!({"rules": [{"to": ["mars"]}]});
    let elsewhere = json!({"name": "router", "version": "1.1.0", "config": mars});
    let undeclared = client.post(&at("deployments"), &json!({"plugin": elsewhere}));
    undeclared.refused(422, "plugin_refused_config");
    let long =
        json!({"plugin": {"name": "router", "version": "1.1.0"}, "reason": "x".repeat(1_025)});
    client
        .post(&at("deployments"), &long)
        .refused(422, "out_of_range");
    let next = json!({"plugin": {"name": "router", "version": "1.1.0"}}).to_string();
    let headers = [("content-type", "application/json"), ("if-match", "\"1\"")];
    let stale = client.send("POST", &at("deployments"), &headers, next.as_bytes());
    stale.refused(412, "precondition_failed");
    let changes = history(&client);
    assert_eq!(changes.len(), 1, "{changes:?}");

    client
        .post(
            &at("deployments"),
            &json!({"plugin": {"name": "router", "version": "1.1.0"}}),
        )
        .expect(201);
    client
        .delete("/v1/plugins/router/versions/1.0.0")
        .expect(204);
    client
        .post(&at(ROLLBACK), &json!({}))
        .refused(404, "plugin_not_found");
}

/// The topic with its router.
fn orders_again(client: &Client) {
    client.delete("/v1/queues/q").expect(204);
    orders(client);
}

#[test]
fn the_command_deploys_only_what_passes() {
    let broker = Broker::start();
    let client = broker.client();
    orders(&client);
    let rules = rules(&["fr"]).to_string();
    let deploy = format!("plugin deploy router@1.1.0 --on orders/route --config {rules}");
    let deploy = words(&deploy);
    let careful = |most: &'static str| [&deploy[..], &["--fail-if", most]].concat();
    let complaint = run(&broker, &careful("changed>1%")).exits(3).stderr;
    assert_eq!(complaint.trim(), "millrace: condition changed>1% is met");
    assert_eq!(history(&client).len(), 1);
    let told = cli_stdout(&broker, &careful("newly_failing>0"));
    let deployed = "version 2 (router@1.1.0) is deployed (deployment 2)\n";
    assert!(told.ends_with(deployed), "no new permissions: {told}");
    let back = broker
        .cli("plugin rollback orders/route --reason")
        .arg("eu is missed")
        .ok();
    assert_eq!(
        back,
        "version 1 (router@1.0.0) is deployed (deployment 3)\n"
    );
    let told = cli_stdout(&broker, &["plugin", "history", "orders/route"]);
    assert_contains_all(&told, &["eu is missed", "1.1.0", "router"]);
    let wrong = refused(&broker, &["plugin", "rollback", "orders"]);
    assert!(wrong.contains("TOPIC/SUBSCRIPTION"), "{wrong}");
}

/// Gives the router of the topic a canary that sends nothing to `eu`.
fn begin_canary(client: &Client) {
    orders(client);
    let plugin = json!({"name": "router", "version": "1.1.0", "config": rules(&[])});
    let canary = json!({"plugin": plugin, "mode": "canary", "share_percent": 30});
    let deployed = client.post(&at("deployments"), &canary).with(201).json();
    assert_eq!(deployed["guard"]["failures_percent"], 1, "{deployed}");
}

/// Publishes 400 orders of France, and tells what the subscription did with each.
pub(crate) fn publish_many(client: &Client) -> Vec<Value> {
    let path = "/v1/topics/orders/messages?explain=true";
    let answer = client.post_as(path, BATCH, french(400).as_bytes());
    let answer = answer.with(200).json();
    let all = answer["messages"].as_array().expect("a list").iter();
    all.map(|message| message["subscriptions"][0].clone())
        .collect()
}

#[test]
fn a_canary_handles_its_share_and_the_same_events_again() {
    let broker = Broker::start();
    let client = broker.client();
    begin_canary(&client);
    let told = publish_many(&client);
    for one in &told {
        match one["plugin"].as_str() {
            Some("router@1.0.0") => assert_eq!(one["to"], json!(["eu"])),
            Some("router@1.1.0") => assert_eq!(one["to"], json!(["rest"])),
            _ => panic!("{one}"),
        }
    }
    let share = told
        .iter()
        .filter(|one| one["to"] == json!(["rest"]))
        .count();
    assert!(
        (80..=160).contains(&share),
        "{share} of 400 are not about 30 %"
    );
    assert_eq!(
        publish_many(&client),
        told,
        "the same event, the same version"
    );
    // Five orders came before the canary.
    for (sequence, told) in (6..).zip(&told).take(10) {
        let path = format!("/v1/topics/orders/events/{sequence}?explain=true");
        let kept = client.read(&path);
        assert_eq!(kept["subscriptions"][0]["plugin"], told["plugin"], "{kept}");
    }
}

#[test]
fn a_canary_is_promoted_and_rolled_back() {
    let broker = Broker::start();
    let client = broker.client();
    begin_canary(&client);
    client
        .delete("/v1/plugins/router/versions/1.1.0")
        .refused(409, "in_use");
    broker
        .cli("subscription update orders route --on-failure skip")
        .ok();
    let shown = client.read(SUBSCRIPTION);
    assert_eq!(
        shown["canary"]["share_percent"], 30,
        "an update of other fields keeps the canary"
    );
    let promoted = client.invoke(&at(PROMOTE), &json!({}));
    let told = |one: &Value| (one["share_percent"].clone(), one["to"]["version"].clone());
    assert_eq!(told(&promoted), (json!(100), json!("1.1.0")));
    client
        .post(&at(PROMOTE), &json!({}))
        .refused(409, "deployment_ended");
    let back = client.invoke(&at(ROLLBACK), &json!({}));
    assert_eq!(told(&back), (json!(100), json!("1.0.0")));
}

#[test]
fn a_version_that_may_do_more_needs_consent() {
    let broker = Broker::start();
    let client = broker.client();
    orders(&client);
    let eager =
        json!({"rules": [{"attributes": {"tenant": ["a"]}, "to": ["eu"]}], "default": ["rest"]});
    let plugin = json!({"name": "router", "version": "1.1.0", "config": eager});
    let sheet = client.invoke(&at("permissions"), &plugin);
    assert_eq!(sheet["added"], json!(["attribute:tenant"]), "{sheet}");
    let refused = client
        .post(&at("deployments"), &json!({"plugin": plugin}))
        .refused(409, "consent_needed");
    assert_contains(&refused["detail"].to_string(), "attribute:tenant");
    let accepted = json!({"plugin": plugin, "accept": ["attribute:tenant"]});
    client.post(&at("deployments"), &accepted).expect(201);
    client.post(&at(ROLLBACK), &json!({})).expect(200);
    let shown = ["plugin", "show", "router@1.1.0", "--on", "orders/route"];
    let shown = cli_stdout(&broker, &shown);
    assert!(shown.contains("attributes"), "{shown}");

    client.post(&at("deployments"), &accepted).expect(201);
    let stored = upload_version(&client, "router", "1.2.0", &shipped("content-router"));
    let stored = stored.with(201).json();
    let present = json!({"topic": "orders", "subscription": "route", "version": "1.1.0"});
    assert_eq!(stored["present"], present, "{stored}");
    let may = &stored["permissions"];
    assert_eq!(
        (&may["attributes"], &may["data"], &may["added"]),
        (&json!(["tenant"]), &json!(false), &json!([]))
    );
}

#[test]
fn one_canary_at_a_time() {
    let broker = Broker::start();
    let client = broker.client();
    begin_canary(&client);
    let deploy = |rules: Value, share: Option<u8>| {
        let plugin = json!({"name": "router", "version": "1.1.0", "config": rules});
        let mode = if share.is_some() { "canary" } else { "switch" };
        let asked = json!({"plugin": plugin, "mode": mode, "share_percent": share});
        client.post(&at("deployments"), &asked)
    };
    deploy(rules(&["fr"]), None).refused(409, "deployment_open");
    deploy(rules(&["fr"]), Some(10)).refused(409, "deployment_open");
    let larger = deploy(rules(&[]), Some(60)).with(201).json();
    assert_eq!(larger["share_percent"], 60, "{larger}");
    let whole = deploy(rules(&[]), None).with(201).json();
    assert_eq!(whole["share_percent"], 100, "{whole}");
}

#[test]
fn a_plugin_that_remembers_is_not_deployed() {
    let broker = Broker::start();
    let client = broker.client();
    topic(&client, "orders");
    queue(&client, "good");
    let to = json!({"to": {"destinations": {"good": {"queue": "good"}}}});
    subscribe(&client, "orders", "route", &to);
    upload_version(&client, "moody", "2.0.0", &moody()).expect(201);
    let moody = json!({"plugin": {"name": "moody", "version": "2.0.0"}});
    for id in ["1", "2"] {
        let headers = [
            ("ce-specversion", "1.0"),
            ("ce-id", id),
            ("ce-source", "/t"),
            ("ce-type", "memory"),
        ];
        client
            .send("POST", "/v1/topics/orders/messages", &headers, b"")
            .expect(200);
    }
    let mut put = to;
    put["plugin"] = moody["plugin"].clone();
    for answer in [
        client.post(&at("deployments"), &moody),
        client.put(SUBSCRIPTION, &put),
    ] {
        let refused = answer.refused(422, "impure_plugin");
        let detail = refused["detail"].to_string();
        assert!(detail.contains("for event 1"), "{refused}");
    }
    assert!(history(&client).is_empty());
}

#[test]
fn a_number_that_would_be_rounded_is_refused_in_the_configuration_of_a_candidate() {
    let broker = Broker::start();
    let body =
        br#"{"plugin":{"name":"p","version":"1.0.0","config":{"id":123456789012345678901}}}"#;
    for verb in ["deployments", "backtests"] {
        let path = format!("{SUBSCRIPTION}/{verb}");
        let answer = broker.client().post_as(&path, "application/json", body);
        let said = answer.with(400).text();
        assert!(said.contains("/plugin/config/id"), "{verb}: {said}");
    }
}
