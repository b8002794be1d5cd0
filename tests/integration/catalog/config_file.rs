//! All settings of a broker as one file.

use std::fs;

use millrace_tests::{Broker, assert_contains_all, cli};
use serde_json::{Value, json};

use crate::scene::{queue, queue_with, refused, subscribe, topic};

fn config(broker: &Broker, arguments: &[&str]) -> Value {
    let command = cli("config").args(arguments).server(broker.url());
    command.line("--output json").run().json()
}

fn changes(answer: &Value) -> Vec<String> {
    let changes = answer["changes"].as_array().expect("a list").iter();
    let text = |it: &Value| format!("{} {}", it["change"], it["name"]).replace('"', "");
    changes.map(text).collect()
}

#[test]
fn a_config_export_applies_to_another_broker() {
    let (first, second) = (Broker::start(), Broker::start());
    // In the file, queues stand before their dead-letter queues, and topics before each other.
    let whole = json!({
        "queues": {
            "a": {"dead_letter": {"queue": "b", "max_receives": 3}, "labels": {"team": "x"}},
            "b": {},
        },
        "topics": {"orders": {}, "all": {}},
        "subscriptions": {
            "orders/all": {"to": {"topic": "all"}},
            "all/b": {"to": {"queue": "b"}, "filter": {"tags": ["t"]}},
        },
        "users": {"ann": {"policies": ["reader"], "teams": ["shop"]}},
        "teams": {"shop": {}},
        "queue_policies": {"a": {"statements": [
            {"effect": "allow", "principals": ["team/shop"], "actions": ["queue:send"]}
        ]}},
        "policies": {"reader": {"statements": [
            {"effect": "allow", "actions": ["queue:*"], "resources": ["queue/a"]}
        ]}},
    });
    let folder = tempfile::TempDir::new().expect("a folder");
    let file = folder.path().join("broker.json");
    let path = file.to_str().expect("text");
    fs::write(&file, whole.to_string()).expect("written");
    let planned = changes(&config(&first, &["apply", path, "--dry-run"]));
    assert_eq!(planned.len(), 10, "{planned:?}");
    assert_eq!(config(&first, &["export"])["queues"], json!({}));
    config(&first, &["apply", path]);
    let exported = config(&first, &["export"]);
    assert_eq!(exported["queues"]["a"]["labels"], json!({"team": "x"}));
    assert_eq!(exported["queues"]["a"].get("version"), None);

    fs::write(&file, exported.to_string()).expect("written");
    assert_eq!(changes(&config(&first, &["apply", path])), [""; 0]);
    config(&second, &["apply", path]);
    assert_eq!(config(&second, &["export"]), exported);

    let mut fewer = exported;
    fewer["subscriptions"] = json!({});
    fewer["queues"]["a"]["visibility_seconds"] = json!(7);
    fewer["queues"].as_object_mut().expect("queues").remove("b");
    fewer["queues"]["a"]["dead_letter"] = Value::Null;
    fs::write(&file, fewer.to_string()).expect("written");
    let done = changes(&config(&second, &["apply", path, "--prune"]));
    assert_eq!(
        done,
        ["change a", "delete orders/all", "delete all/b", "delete b"]
    );
}

/// An export has no URL of Slack: a new broker needs it, and gets all the rest.
#[test]
fn config_apply_continues_after_a_refused_resource() {
    let broker = Broker::start();
    let whole = json!({
        "notifiers": {"people": {"slack": {}}},
        "alarms": {"backlog": {"metric": "queue.ready", "threshold": 9, "notify": ["people"]}},
        "queues": {"q": {}},
        "topics": {"t": {}},
        "subscriptions": {"t/q": {"to": {"queue": "q"}}},
    });
    let folder = tempfile::TempDir::new().expect("a folder");
    let file = folder.path().join("broker.json");
    fs::write(&file, whole.to_string()).expect("written");
    let apply = cli("config apply").arg(file).server(broker.url());
    let said = apply.run().exits(1).stderr;
    assert_contains_all(
        &said,
        &["create people: ", "create backlog: ", "all other changes"],
    );
    let client = broker.client();
    client.get("/v1/topics/t/subscriptions/q").expect(200);
}

/// A broker with the subscription `t/s`, whose filter has two keys.
fn with_filter() -> Broker {
    let broker = Broker::start();
    let client = broker.client();
    topic(&client, "t");
    queue(&client, "q");
    let filter = json!({"match": {"region": ["eu"], "type": ["a"]}});
    subscribe(
        &client,
        "t",
        "s",
        &json!({"to": {"queue": "q"}, "filter": filter}),
    );
    broker
}

#[test]
fn a_change_inside_a_setting_is_applied() {
    let broker = with_filter();
    let transactions = json!({"transactions": {"max_queries": 3}});
    queue_with(&broker.client(), "tx", &transactions);
    let mut whole = config(&broker, &["export"]);
    let policy = json!({"type": ["a"]});
    whole["subscriptions"]["t/s"]["filter"]["match"] = policy.clone();
    whole["queues"]["q"]["transactions"] = json!({});
    whole["queues"]["tx"]["transactions"] = json!({"first_query_seconds": 30});
    let folder = tempfile::TempDir::new().expect("a folder");
    let file = folder.path().join("broker.json");
    fs::write(&file, whole.to_string()).expect("written");
    let done = changes(&config(&broker, &["apply", file.to_str().expect("text")]));
    assert_eq!(done, ["change q", "change tx", "change t/s"]);
    let after = config(&broker, &["export"]);
    assert_eq!(after["subscriptions"]["t/s"]["filter"]["match"], policy);
    for name in ["q", "tx"] {
        assert_eq!(after["queues"][name]["transactions"]["max_queries"], 10);
    }
}

#[test]
fn a_subscription_with_a_stricter_filter_is_not_the_one_to_be_created() {
    let line = r#"subscription create t s --to q --match {"type":["a"]}"#;
    let line: Vec<_> = line.split(' ').collect();
    let refusal = refused(&with_filter(), &line);
    assert!(refusal.contains("another configuration"), "{refusal}");
}
