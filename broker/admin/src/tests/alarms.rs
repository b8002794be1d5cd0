//! Alarms that another version of the broker has left.

use millrace_model::log::command::{CatalogCommand, Expect};
use millrace_model::{Command, GroupId, Name, Outcome, Proposal, ReplicatedLog as _};
use serde_json::json;

use super::rig::{Node, TestResponse};
use super::users::{as_user, node, token};

#[tokio::test]
async fn an_alarm_on_a_removed_series_stays_quiet_and_can_be_edited() {
    let node = Node::new().with_orders().await;
    for metric in ["queue.speed", "pod.ready"] {
        let mut config =
            json!({"metric": metric, "match": "work", "missing": "fire", "threshold": 0});
        let command = CatalogCommand::PutAlarm {
            name: Name::new("old").expect("a name"),
            config: serde_json::from_value(config.clone()).expect("an alarm"),
            expect: Expect::Any,
        };
        let proposal = Proposal::bare(Command::from(command));
        let put = node.ledger.commit(GroupId::CATALOG, proposal).await;
        assert!(matches!(put, Ok(Outcome::Alarm { .. })), "{put:?}");
        let shown = node.read("/v1/alarms/old").await;
        assert_eq!(shown["metric"], metric);
        let states = node.get("/v1/alarm-states?alarm=old").await;
        assert_eq!(states.with(200).json()["items"], json!([]));
        let same = node.put("/v1/alarms/old", &config).await;
        same.fails(422, "unknown_metric");
        config["metric"] = json!("queue.ready");
        node.update("/v1/alarms/old", &config).await;
    }
}

#[tokio::test]
async fn alarms_do_not_reveal_a_denied_queue() {
    let node = node().await;
    let all_but_work = json!({"statements": [
        {"actions": ["*"], "resources": ["*"]},
        {"effect": "deny", "actions": ["queue:*"], "resources": ["queue/work"]}
    ]});
    let rule = json!({"metric": "queue.ready", "threshold": 9});
    for (path, config) in [
        ("/v1/policies/own", &all_but_work),
        ("/v1/queues/other", &json!({})),
        ("/v1/alarms/a", &rule),
    ] {
        node.create(path, config).await;
    }
    let token = token(&node, &["own"]).await;
    let objects = |answer: TestResponse| {
        let page = answer.with(200).json();
        let items = page["items"].as_array().expect("a list").clone();
        let objects = items.iter().map(|it| it["object"].to_string());
        objects.collect::<Vec<_>>().join(" ")
    };
    let states = "/v1/alarm-states?alarm=a&state=ok";
    let seen = as_user(&node, &token, "GET", states, "").await;
    assert_eq!(objects(seen), r#""other""#);
    assert_eq!(objects(node.get(states).await), r#""other" "work""#);
    // Nor of names that are like the one of the queue.
    let guess = r#"{"metric": "queue.ready", "threshold": 9, "match": "*ork"}"#;
    let tried = as_user(&node, &token, "POST", "/v1/alarms/check", guess).await;
    assert_eq!(tried.code(), "forbidden");
}
