//! An event that a plugin fails on is parked, skipped or rejected. Parked events can be redriven.

use millrace_tests::{Broker, Client, assert_contains_all};
use serde_json::{Value, json};

use crate::scene::{
    SHOP, cli_stdout, counter, drain, publish, queue, shipped, subscribe, topic, upload,
};

/// A batch of events that differ in their tags.
fn publish_tagged(client: &Client, tags: &[&str]) -> Value {
    let event = |tag: &&str| json!({"specversion": "1.0", "id": tag, "source": "/s", "type": "t", "tags": tag, "data": tag});
    let batch: Vec<Value> = tags.iter().map(event).collect();
    let path = "/v1/topics/t/messages";
    client.post_batch(path, &json!(batch)).with(200).json()
}

/// Topics that make 27,000 deliveries of an event with the tag `wide`, and one of any other.
fn multiply(client: &Client) {
    queue(client, "q");
    queue(client, "wide");
    ["t", "a", "b", "c"]
        .iter()
        .for_each(|name| topic(client, name));
    for at in 0..30 {
        let name = format!("s{at}");
        let wide = json!({"filter": {"tags": ["wide"]}, "to": {"topic": "b"}});
        subscribe(client, "a", &name, &wide);
        subscribe(client, "b", &name, &json!({"to": {"topic": "c"}}));
        subscribe(client, "c", &name, &json!({"to": {"queue": "wide"}}));
    }
    subscribe(client, "a", "one", &json!({"to": {"queue": "q"}}));
}

/// A subscription whose plugin fails on data that is not JSON.
fn redacting(policy: &str) -> Value {
    let rules = json!([{"action": "mask", "paths": ["/card"]}]);
    let plugin = json!({"name": "redactor", "version": "1.0.0", "config": {"rules": rules}});
    json!({"plugin": plugin, "to": {"queue": "q"}, "on_failure": policy})
}

fn set_up(client: &Client, policy: &str) {
    topic(client, "t");
    queue(client, "q");
    upload(client, "redactor", &shipped("field-redactor")).expect(201);
    subscribe(client, "t", "s", &redacting(policy));
}

fn publish_text(client: &Client, query: &str) -> millrace_tests::TestResponse {
    let path = format!("/v1/topics/t/messages{query}");
    client.post_as(&path, "text/plain", b"no JSON")
}

const PARKED: &str = "/v1/topics/t/subscriptions/s/parked";

#[test]
fn a_parked_event_waits_and_is_redriven_through_the_mended_subscription() {
    let broker = Broker::start();
    let client = broker.client();
    set_up(&client, "park");
    let answer = publish_text(&client, "?explain=true").with(200).json();
    let explained = &answer["messages"][0]["subscriptions"][0];
    assert_eq!(explained["outcome"], "parked", "{answer}");
    assert_eq!(answer["messages"][0]["deliveries"], 0);
    publish(&client, "t", &json!({"card": 1}));
    assert_eq!(
        drain(&client, "q"),
        [json!({"card": "***"})],
        "the others go on"
    );

    let parked = client.read(PARKED);
    let items = parked["items"].as_array().expect("items");
    assert_eq!(items.len(), 1, "{parked}");
    assert_eq!(items[0]["plugin"], "redactor@1.0.0");
    assert_eq!(items[0]["event"]["data"], "no JSON");
    assert!(items[0]["code"].is_string(), "{parked}");

    // Nothing was mended: it is parked again, and still there once.
    let answer = client.invoke(&format!("{PARKED}/redrive"), &json!({}));
    assert_eq!(
        (&answer["redriven"], &answer["parked"]),
        (&json!(0), &json!(1)),
        "{answer}"
    );
    let mut mended = redacting("park");
    mended["plugin"]["config"]["not_json"] = json!("pass");
    client.update("/v1/topics/t/subscriptions/s", &mended);
    let answer = client.invoke(&format!("{PARKED}/redrive"), &json!({}));
    assert_eq!(answer["redriven"], 1, "{answer}");
    assert_eq!(drain(&client, "q"), [json!("no JSON")]);
    assert_eq!(client.read(PARKED)["items"], json!([]));
}

#[test]
fn skip_drops_the_event_and_reports_it() {
    let broker = Broker::start();
    let client = broker.client();
    set_up(&client, "skip");
    let answer = publish_text(&client, "?explain=true").with(200).json();
    let explained = &answer["messages"][0]["subscriptions"][0];
    assert_eq!(explained["outcome"], "dropped", "{answer}");
    assert!(explained["reason"].is_string(), "{answer}");
    assert_eq!(counter(&client, "q", "ready"), 0);
    assert_eq!(client.read(PARKED)["items"], json!([]));
}

#[test]
fn reject_refuses_the_publish_and_nothing_is_delivered_anywhere() {
    let broker = Broker::start();
    let client = broker.client();
    set_up(&client, "reject");
    queue(&client, "other");
    subscribe(
        &client,
        "t",
        "a-neighbour",
        &json!({"to": {"queue": "other"}}),
    );
    publish_text(&client, "").refused(422, "rejected_by_plugin");
    assert_eq!(counter(&client, "other", "ready"), 0);
    publish(&client, "t", &json!({}));
    assert_eq!(counter(&client, "other", "ready"), 1);
}

#[test]
fn a_paused_subscription_parks_and_delivers_later() {
    let broker = Broker::start();
    let client = broker.client();
    topic(&client, "t");
    queue(&client, "q");
    let subscription = |paused: bool| json!({"to": {"queue": "q"}, "paused": paused});
    subscribe(&client, "t", "s", &subscription(true));
    publish(&client, "t", &json!("later"));
    assert_eq!(counter(&client, "q", "ready"), 0);
    client.update("/v1/topics/t/subscriptions/s", &subscription(false));
    let answer = client.invoke(&format!("{PARKED}/redrive"), &json!({}));
    assert_eq!(answer["redriven"], 1, "{answer}");
    assert_eq!(drain(&client, "q"), [json!("later")]);
}

#[test]
fn an_event_with_too_many_deliveries_fails_alone_when_it_is_published_and_when_it_is_redriven() {
    let broker = Broker::start();
    let client = broker.client();
    multiply(&client);
    let subscription = |paused: bool| json!({"to": {"topic": "a"}, "paused": paused});
    subscribe(&client, "t", "s", &subscription(false));
    let answer = publish_tagged(&client, &["narrow", "wide", "small"]);
    let messages = &answer["messages"];
    assert_eq!(messages[0]["deliveries"], 1, "{answer}");
    assert_eq!(
        messages[1]["error"]["code"], "too_many_deliveries",
        "{answer}"
    );
    assert_eq!(messages[2]["deliveries"], 1, "{answer}");
    assert_eq!(drain(&client, "q"), [json!("narrow"), json!("small")]);

    let path = "/v1/topics/t/subscriptions/s";
    client.update(path, &subscription(true));
    publish_tagged(&client, &["wide", "narrow"]);
    client.update(path, &subscription(false));
    let redrive = format!("{PARKED}/redrive");
    let answer = client.invoke(&redrive, &json!({}));
    assert_eq!(answer, json!({"redriven": 1, "parked": 1}));
    assert_eq!(drain(&client, "q"), [json!("narrow")]);
    let parked = client.read(PARKED);
    let item = &parked["items"][0];
    assert_eq!(item["code"], "too_many_deliveries", "{parked}");
    let one = format!("{PARKED}/{}", item["sequence"]);
    client.delete(&one).expect(204);
    client.delete(&one).refused(404, "parked_event_not_found");
    assert_eq!(client.read(PARKED)["items"], json!([]));
}

#[test]
fn parked_events_are_dropped_for_good_and_stay_so_after_a_restart() {
    let mut broker = Broker::start();
    let client = broker.client();
    topic(&client, "t");
    queue(&client, "q");
    let subscription = |paused: bool| json!({"to": {"queue": "q"}, "paused": paused});
    subscribe(&client, "t", "s", &subscription(true));
    publish_tagged(&client, &["a", "b", "c", "d"]);
    let discard = |more: &[&str]| broker.cli("parked discard t/s").args(more).ok();
    assert!(discard(&["2", "3"]).contains("2 parked events discarded"));
    assert!(discard(&["--all"]).contains("2 parked events discarded"));
    publish_tagged(&client, &["e"]);
    let client = broker.kill_and_restart();
    client.update("/v1/topics/t/subscriptions/s", &subscription(false));
    let answer = client.invoke(&format!("{PARKED}/redrive"), &json!({}));
    assert_eq!(answer, json!({"redriven": 1, "parked": 0}));
    assert_eq!(drain(&client, "q"), [json!("e")]);
}

#[test]
fn an_escaped_name_beside_a_trace_does_not_block_the_parked_list() {
    let broker = Broker::start();
    let client = broker.client();
    topic(&client, "t");
    queue(&client, "q");
    let subscription = |paused: bool| json!({"to": {"queue": "q"}, "paused": paused});
    subscribe(&client, "t", "s", &subscription(true));
    let trace = "00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01";
    let headers = [
        ("content-type", "application/cloudevents+json"),
        ("traceparent", trace),
    ];
    let event =
        r#"{"specversion":"1.0","id":"1","source":"/s","type":"t","trace\u0070arent":null}"#;
    let path = "/v1/topics/t/messages";
    client
        .send("POST", path, &headers, event.as_bytes())
        .expect(200);
    client.update("/v1/topics/t/subscriptions/s", &subscription(false));
    let redrive = format!("{PARKED}/redrive");
    let answer = client.invoke(&redrive, &json!({}));
    assert_eq!(answer["redriven"], 1, "{answer}");
}

#[test]
fn an_account_selects_parked_events_by_the_short_name_of_its_plugin() {
    let broker = Broker::start();
    let client = broker.client();
    let account = format!("/v1/accounts/{SHOP}");
    client.create(&account, &json!({}));
    let call = |method: &str, path: &str, media_type: &str, body: &[u8]| {
        let headers = [("millrace-account", SHOP), ("content-type", media_type)];
        client.send(method, &format!("/v1/{path}"), &headers, body)
    };
    let (version, moody) = ("plugins/moody/versions/1", crate::plugins::hostile::moody());
    call("PUT", version, "application/wasm", &moody).expect(201);
    let to = json!({"destinations": {"good": {"queue": "q"}}});
    let route = json!({"plugin": {"name": "moody", "version": "1"}, "to": to});
    for (path, body) in [
        ("topics/t", json!({})),
        ("queues/q", json!({})),
        ("topics/t/subscriptions/s", route),
    ] {
        call("PUT", path, "application/json", body.to_string().as_bytes()).expect(201);
    }
    let event = br#"{"specversion": "1.0", "id": "1", "source": "/s", "type": "fail"}"#;
    let media_type = "application/cloudevents+json";
    call("POST", "topics/t/messages", media_type, event).expect(200);
    let list = format!("/v1/topics/{SHOP}:t/subscriptions/s/parked");
    let parked = client.read(&list);
    assert_eq!(parked["items"][0]["plugin"], "moody@1");
    let (purge, wanted) = (
        "topics/t/subscriptions/s/parked/purge",
        br#"{"plugin": "moody@1"}"#,
    );
    let purged = call("POST", purge, "application/json", wanted).with(200);
    assert_eq!(purged.json()["purged"], 1);
}

#[test]
fn parked_events_are_chosen_by_reason_plugin_and_sequence() {
    let broker = Broker::start();
    let client = broker.client();
    crate::plugins::hostile::set_up(&client);
    let kinds = ["trap", "fail", "trap", "fail", "fail", "wrong"];
    crate::plugins::hostile::publish_kinds(&client, &kinds).expect(200);
    let list = "/v1/topics/stuck/subscriptions/s/parked";
    let sequences = |query: &str| -> Vec<u64> {
        let page = client.read(&format!("{list}?{query}"));
        let items = page["items"].as_array().expect("a list").iter();
        items
            .map(|one| one["sequence"].as_u64().expect("a number"))
            .collect()
    };
    assert_eq!(sequences("code=no_luck"), [2, 4, 5]);
    assert_eq!(sequences("code=no_luck&after=2&limit=1"), [4]);
    assert_eq!(sequences("plugin=moody@1.0.0").len(), 6);
    assert_eq!(sequences("plugin=moody@2.0.0"), [0; 0]);

    // Nothing has changed, so they fail again, and stay where they are.
    let redrive = |body: Value| {
        let path = format!("{list}/redrive");
        let done = client.invoke(&path, &body);
        (done["redriven"].as_u64(), done["parked"].as_u64())
    };
    assert_eq!(redrive(json!({"code": "no_luck"})), (Some(0), Some(3)));
    assert_eq!(
        redrive(json!({"sequences": [6, 1.0, 99]})),
        (Some(0), Some(2))
    );
    let purge = |body: Value| client.post(&format!("{list}/purge"), &body);
    assert_eq!(
        purge(json!({"sequences": [1, 99]})).with(200).json(),
        json!({"purged": 1})
    );
    assert_eq!(
        purge(json!({"code": "no_luck"})).with(200).json(),
        json!({"purged": 3})
    );
    assert_eq!(sequences(""), [3, 6]);
    purge(json!({"sequences": []})).refused(422, "out_of_range");
    purge(json!({"all": true})).refused(400, "unknown_field");
    let shown = broker.cli("parked list stuck/s --code plugin_trap").ok();
    assert!(
        shown.contains("plugin_trap") && !shown.contains("plugin_contract"),
        "{shown}"
    );
    let one = cli_stdout(&broker, &["parked", "show", "stuck/s", "3"]);
    assert_contains_all(&one, &["plugin_trap", "moody@1.0.0", "fuel"]);
    broker.cli("parked discard stuck/s --code plugin_trap").ok();
    assert_eq!(sequences(""), [6]);
}

#[test]
fn a_purge_by_reason_gets_past_any_number_of_other_events() {
    let broker = Broker::start();
    let client = broker.client();
    crate::plugins::hostile::set_up(&client);
    let path = "/v1/topics/stuck/subscriptions/s";
    let mut config = client.read(path);
    let mut pause = |paused: bool| {
        config["paused"] = paused.into();
        client.update(path, &config);
    };
    pause(true);
    // One request looks at 20,000 events.
    for _ in 0..210 {
        crate::plugins::hostile::publish_kinds(&client, &["a"; 100]).expect(200);
    }
    pause(false);
    crate::plugins::hostile::publish_kinds(&client, &["trap"]).expect(200);
    let purge = |after: u64| {
        let body = json!({"code": "plugin_trap", "after": after});
        client.invoke(&format!("{path}/parked/purge"), &body)
    };
    assert_eq!(purge(0), json!({"purged": 0, "next": 20_000}));
    assert_eq!(purge(20_000), json!({"purged": 1}));
}
