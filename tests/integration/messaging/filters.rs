//! Filters on data that many JSON parsers mishandle.

use millrace_tests::{Broker, Client};
use serde_json::{Value, json};

use crate::scene::{counter, queue, subscribe, topic};

fn set_up(policy: &Value) -> (Broker, Client) {
    let broker = Broker::start();
    let client = broker.client();
    topic(&client, "t");
    queue(&client, "q");
    let filter = json!({"match": policy, "scope": "data"});
    subscribe(
        &client,
        "t",
        "s",
        &json!({"filter": filter, "to": {"queue": "q"}}),
    );
    (broker, client)
}

/// Publishes a body as it is written, and gives the result of its only event.
#[track_caller]
fn publish(client: &Client, content_type: &str, body: &str) -> Value {
    let path = "/v1/topics/t/messages?explain=true";
    let answer = client.post_as(path, content_type, body.as_bytes());
    answer.with(200).json()["messages"][0].clone()
}

#[test]
fn a_filter_sees_what_it_names_whatever_else_the_data_holds() {
    let (_broker, client) = set_up(&json!({"region": ["eu"]}));
    let nested = format!("{}{}", "[".repeat(100), "]".repeat(100));
    let data = [
        r#"{"region":"eu","n":1e400}"#.to_owned(),
        r#"{"n":[{"m":-1E+999}],"region":"eu"}"#.to_owned(),
        format!(r#"{{"deep":{nested},"region":"eu"}}"#),
        format!(r#"{{"region":[{nested},"eu"]}}"#),
        r#"{"t":"\ud800","region":"eu"}"#.to_owned(),
    ];
    for data in &data {
        let result = publish(&client, "application/json", data);
        assert_eq!(result["deliveries"], 1, "{data}: {result}");
        let event =
            format!(r#"{{"specversion":"1.0","id":"1","source":"/s","type":"t","data":{data}}}"#);
        let result = publish(&client, "application/cloudevents+json", &event);
        assert_eq!(result["deliveries"], 1, "{data}: {result}");
    }
    assert_eq!(counter(&client, "q", "ready"), 2 * data.len() as u64);
}

#[test]
fn explain_gives_the_reason_why_a_filter_could_not_read_the_data() {
    let (_broker, client) = set_up(&json!({"region": [{"exists": false}]}));
    for (content_type, body, why) in [
        ("application/json", "[1]", "not an object"),
        ("text/plain", "region: eu", "not JSON"),
    ] {
        let result = publish(&client, content_type, body);
        let explained = &result["subscriptions"][0];
        assert_eq!(explained["outcome"], "filtered", "{result}");
        let reason = explained["reason"].as_str().expect("a reason");
        assert!(reason.contains(why), "{reason}");
    }
    let result = publish(&client, "application/json", r#"{"region":"eu"}"#);
    let explained = &result["subscriptions"][0];
    assert_eq!(explained["outcome"], "filtered", "{result}");
    assert_eq!(explained.get("reason"), None, "it was read, and not taken");
}

#[test]
fn filters_match_nested_data_by_dotted_paths_and_operators() {
    let policy = json!({"a.b.c": ["v"], "file": [{"wildcard": "*.png"}, {"prefix": {"equals-ignore-case": "IMG"}}]});
    let (_broker, client) = set_up(&policy);
    for data in [
        r#"{"a.b.c":"v","file":"x.png"}"#,
        r#"{"a":{"b":{"c":"v"}},"file":"img-7"}"#,
        r#"{"a.b":{"c":["u","v"]},"file":"x.png"}"#,
    ] {
        let result = publish(&client, "application/json", data);
        assert_eq!(result["deliveries"], 1, "{data}: {result}");
    }
    let result = publish(
        &client,
        "application/json",
        r#"{"a":{"b":"v"},"file":"x.png"}"#,
    );
    assert_eq!(result["deliveries"], 0, "{result}");
    let shown = client.read("/v1/topics/t/subscriptions/s");
    assert_eq!(
        shown["filter"]["match"], policy,
        "it comes back as it was given"
    );
}

#[test]
fn unmatched_events_can_go_to_their_own_queue() {
    let (_broker, client) = set_up(&json!({"region": ["eu"]}));
    queue(&client, "rest");
    let rest = json!({"unmatched": true, "to": {"queue": "rest"}});
    subscribe(&client, "t", "rest", &rest);
    for (region, taken, left) in [("eu", "s", "rest"), ("us", "rest", "s")] {
        let data = format!(r#"{{"region":"{region}"}}"#);
        let result = publish(&client, "application/json", &data);
        let explained = result["subscriptions"].as_array().expect("a list");
        let outcome = |name| {
            let own = explained.iter().find(|one| one["name"] == name);
            own.expect("it is named")["outcome"].clone()
        };
        assert_eq!(
            (outcome(taken), outcome(left)),
            (json!("delivered"), json!("filtered"))
        );
    }
    assert_eq!(counter(&client, "rest", "ready"), 1);
}
