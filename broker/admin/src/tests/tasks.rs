//! Background tasks that a request starts: the permission to cancel them, and panics.

use std::time::Duration;

use millrace_model::limit;
use millrace_service::{Principal, Supervisor};
use prometheus_client::registry::Registry;
use serde_json::{Value, json};

use super::plugins::uploaded;
use super::rig::Node;
use super::users::{as_user, token};

const SUBSCRIPTION: &str = "/v1/topics/orders/subscriptions/all";

/// A node with a plugin, and an event in the topic.
async fn node() -> Node {
    let node = uploaded().await;
    let event = json!({"n": 1});
    let published = node.post("/v1/topics/orders/messages", &event);
    published.await.expect(200);
    node
}

fn plugin(order: &str) -> Value {
    json!({"name": "router", "version": "1.2.0", "config": {"do": order}})
}

/// Begins a backtest, and gives its path.
async fn compared(node: &Node, order: &str) -> String {
    let path = format!("{SUBSCRIPTION}/backtests");
    let begun = node.post(&path, &json!({"plugin": plugin(order)})).await;
    format!("{path}/{}", begun.with(202).json()["id"])
}

/// A task that has ended.
async fn ended(node: &Node, path: &str) -> Value {
    loop {
        let task = node.read(path).await;
        if task["state"] != "running" {
            return task;
        }
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
}

#[tokio::test(start_paused = true)]
async fn whoever_may_only_look_at_a_backtest_cannot_cancel_it() {
    let node = node().await;
    node.create("/v1/users/ann", &json!({})).await;
    let looks = json!({"actions": ["*:get", "*:peek"], "resources": ["*"]});
    let uses = json!({"actions": ["plugin:use"], "resources": ["plugin/router"]});
    let path = compared(&node, "defer").await;
    for (statements, status, state) in [
        (json!([looks]), 403, "running"),
        (json!([looks, uses]), 200, "cancelled"),
    ] {
        let policy = json!({ "statements": statements });
        let put = node.put("/v1/policies/own", &policy).await;
        assert!(put.status < 300, "{put:?}");
        let token = token(&node, &["own"]).await;
        let ask = |method| as_user(&node, &token, method, &path, "");
        ask("GET").await.expect(200);
        ask("DELETE").await.expect(status);
        assert_eq!(ask("GET").await.with(200).json()["state"], state);
    }
}

#[tokio::test(start_paused = true)]
async fn a_backtest_that_was_cancelled_holds_up_no_other() {
    let node = node().await;
    let endless = compared(&node, "defer").await;
    node.call("DELETE", &endless, &[], "").await.expect(200);
    let next = compared(&node, "park").await;
    assert_eq!(ended(&node, &next).await["state"], "done");
}

#[tokio::test(start_paused = true)]
async fn only_so_many_can_follow_tasks_at_one_time() {
    let node = node().await;
    let path = compared(&node, "defer").await;
    let service = node.service();
    node.create("/v1/users/ann", &json!({})).await;
    let token = token(&node, &["viewer"]).await;
    let ann = service
        .auth()
        .authenticate(token.as_bytes())
        .await
        .expect("ann");
    let ann = || {
        service
            .observe()
            .open_live_stream(Principal::new(ann, None))
    };
    // One user cannot take all the capacity.
    let mut looking: Vec<_> = std::iter::from_fn(|| ann().ok()).collect();
    assert_eq!(looking.len(), limit::LIVE_STREAMS_MAX / 2);
    let others = std::iter::from_fn(|| service.observe().open_live_stream(Principal::BROKER).ok());
    looking.extend(others);
    assert_eq!(looking.len(), limit::LIVE_STREAMS_MAX);
    let follow = [("accept", "text/event-stream")];
    let refused = node.call("GET", &path, &follow, "").await;
    assert_eq!(refused.code(), "too_many_streams");
    drop(looking);
}

#[tokio::test(start_paused = true)]
async fn a_backtest_that_panics_fails_and_frees_its_slot() {
    let node = node().await;
    for _ in 0..6 {
        let path = compared(&node, "panic").await;
        let task = ended(&node, &path).await;
        assert_eq!(task["state"], "failed", "{task}");
        assert_eq!(task["obstacle"]["code"], "internal", "{task}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_redo_that_meets_a_bug_fails_and_others_go_on() {
    let node = node().await;
    let service = node.service().clone();
    let supervisor = Supervisor::new(service.context(), &mut Registry::default());
    service.rollout().run_redos(&supervisor);
    let path = format!("{SUBSCRIPTION}/redo");
    for (order, state) in [("panic", "failed"), ("park", "done")] {
        let asked = json!({"from": {"sequence": 1}, "with": plugin(order)});
        node.post(&path, &asked).await.expect(202);
        let task = ended(&node, &path).await;
        assert_eq!(task["state"], state, "{task}");
    }
    supervisor.stop().await;
}

#[tokio::test]
async fn the_configuration_of_a_task_is_no_larger_than_that_of_a_subscription() {
    let node = node().await;
    let config = json!({"do": "x".repeat(limit::PLUGIN_CONFIG_BYTES_MAX)});
    let plugin = json!({"name": "router", "version": "1.2.0", "config": config});
    let redo = json!({"from": {"sequence": 1}, "with": plugin});
    for (name, asked, pointer) in [
        ("backtests", json!({ "plugin": plugin }), "/plugin/config"),
        ("redo", redo, "/with/config"),
    ] {
        let refused = node.post(&format!("{SUBSCRIPTION}/{name}"), &asked).await;
        let refused = refused.with(422).json();
        let told = (&refused["code"], &refused["pointer"]);
        assert_eq!(told, (&json!("out_of_range"), &json!(pointer)), "{name}");
    }
}

#[tokio::test]
async fn a_plugin_that_the_subscription_cannot_have_is_not_compared() {
    let node = node().await;
    let rest = json!({"to": {"queue": "work"}, "unmatched": true});
    let path = "/v1/topics/orders/subscriptions/rest";
    node.create(path, &rest).await;
    let asked = json!({ "plugin": plugin("park") });
    let refused = node.post(&format!("{path}/backtests"), &asked).await;
    let refused = refused.with(422).json();
    assert_eq!(refused["code"], "conflicting_settings", "{refused}");
    assert_eq!(refused["pointer"], "/plugin", "{refused}");
}
