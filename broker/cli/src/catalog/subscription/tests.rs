//! The options of subscriptions become the fields of the API.

use super::*;
use crate::testing::{parse, try_parse};

#[test]
fn a_topic_name_has_no_slash() {
    assert_eq!(topic("orders"), Ok("orders".to_owned()));
    let error = topic("orders/all").expect_err("two names");
    assert!(error.ends_with("orders all"), "{error}");
}

fn fields(line: &[&str], current: &Value) -> Result<Value, Usage> {
    parse::<SubscriptionConfig>(line)
        .fields(current)
        .map(|fields| Value::Object(fields.0))
}

fn body(line: &[&str]) -> Value {
    fields(line, &Value::Null).expect("right values")
}

#[test]
fn options_become_api_fields() {
    let arn = "arn:aws:sns:us-east-1:000000000000:orders";
    assert_eq!(
        body(&["--notification", arn]),
        json!({"notification": {"topic_arn": arn}})
    );
    assert_eq!(
        body(&["--to", "q", "--tags", "a,b"]),
        json!({"to": {"queue": "q"}, "filter": {"tags": ["a", "b"]}})
    );
    let line = [
        "--destination",
        "eu=q1",
        "--destination",
        "us=topic:t",
        "--plugin",
        "r@1.0.0",
        "--plugin-config",
        "{\"a\":1}",
    ];
    let expected = json!({"to": {"destinations": {"eu": {"queue": "q1"}, "us": {"topic": "t"}}},
        "plugin": {"name": "r", "version": "1.0.0", "config": {"a": 1}}});
    assert_eq!(body(&line), expected);
    let line = [
        "--to",
        "topic:t",
        "--match",
        "{\"type\":[\"a\"]}",
        "--scope",
        "data",
        "--on-failure",
        "skip",
        "--paused",
    ];
    let expected = json!({"to": {"topic": "t"}, "filter": {"match": {"type": ["a"]}, "scope": "data"},
        "on_failure": "skip", "paused": true});
    assert_eq!(body(&line), expected);
}

#[test]
fn two_targets_or_two_filters_are_refused() {
    let try_parse = try_parse::<SubscriptionConfig>;
    assert!(try_parse(&["--to", "q", "--destination", "a=t"]).is_err());
    assert!(try_parse(&["--to", "q", "--to", "r"]).is_err());
    assert!(try_parse(&["--tags", "a", "--keys", "b"]).is_err());
}

#[test]
fn a_subscription_target_is_a_queue_by_default() {
    let queue = || Ok(Destination::Queue("q".to_owned()));
    assert_eq!("q".parse(), queue());
    assert_eq!("queue:q".parse(), queue());
    assert_eq!("topic:t".parse(), Ok(Destination::Topic("t".to_owned())));
    for wrong in ["", "topic:", "push:x", "https://a", "eu=q"] {
        assert!(wrong.parse::<Destination>().is_err(), "{wrong}");
    }
}

#[test]
fn a_destination_given_twice_is_refused() {
    let line = ["--destination", "a=q", "--destination", "a=r"];
    assert!(fields(&line, &Value::Null).is_err());
}

#[test]
fn an_update_keeps_the_part_that_is_not_given() {
    let current = json!({"filter": {"match": {"type": ["a"]}, "scope": "data"},
        "plugin": {"name": "r", "version": "1.0.0", "config": {"a": 1}}});
    for (line, field, changed) in [
        (
            ["--match", "{\"type\":[\"b\"]}"],
            "filter",
            json!({"match": {"type": ["b"]}, "scope": "data"}),
        ),
        (
            ["--scope", "attributes"],
            "filter",
            json!({"match": {"type": ["a"]}, "scope": "attributes"}),
        ),
        (
            ["--plugin", "r@2.0.0"],
            "plugin",
            json!({"name": "r", "version": "2.0.0", "config": {"a": 1}}),
        ),
        (
            ["--plugin", "other@1.0.0"],
            "plugin",
            json!({"name": "other", "version": "1.0.0"}),
        ),
        (
            ["--plugin-config", "{}"],
            "plugin",
            json!({"name": "r", "version": "1.0.0", "config": {}}),
        ),
    ] {
        let changes = fields(&line, &current);
        assert_eq!(changes, Ok(json!({ field: changed })), "{line:?}");
    }
    for line in [["--scope", "data"], ["--plugin-config", "{}"]] {
        assert!(fields(&line, &Value::Null).is_err(), "{line:?}");
    }
}
