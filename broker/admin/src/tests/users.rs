//! Access control: users, keys and policies.

use std::time::Duration;

use millrace_gateway::http::route::Route;
use serde_json::{Value, json};

use super::docs;
use super::rig::{Node, TestResponse};
use crate::routes;

/// The routes that every user may call.
const OPEN: [&str; 17] = [
    "list_routing_changes",
    "convert_policy",
    "dry_run",
    "list_series",
    "get_me",
    "begin_session",
    "end_session",
    "get_front_page",
    "find_console",
    "get_console",
    "get_console_file",
    "find_docs",
    "get_docs",
    "get_docs_file",
    "live",
    "ready",
    "get_openapi",
];

pub(super) const EVENT: &str = r#"{"specversion": "1.0", "id": "1", "source": "/t", "type": "t"}"#;

/// A good body for each operation that takes one, so that nothing but the rights is missing.
const BODIES: &[(&str, &str)] = &[
    ("publish", EVENT),
    ("send", EVENT),
    ("put_subscription", r#"{"to": {"queue": "work"}}"#),
    ("show_permissions", r#"{"name": "p", "version": "1"}"#),
    ("deploy", r#"{"plugin": {"name": "p", "version": "1"}}"#),
    (
        "start_backtest",
        r#"{"plugin": {"name": "p", "version": "1"}}"#,
    ),
    (
        "show_admission_permissions",
        r#"{"name": "p", "version": "1"}"#,
    ),
    (
        "deploy_admission",
        r#"{"plugin": {"name": "p", "version": "1"}}"#,
    ),
    (
        "start_admission_backtest",
        r#"{"plugin": {"name": "p", "version": "1"}}"#,
    ),
    ("preview", r#"{"plugin": {"name": "p", "version": "1"}}"#),
    (
        "preview_admission",
        r#"{"plugin": {"name": "p", "version": "1"}}"#,
    ),
    ("redo_subscription", r#"{"from": {"sequence": 1}}"#),
    ("replay", r#"{"from": {"sequence": 1}}"#),
    (
        "redo",
        r#"{"from": {"sequence": 1}, "with": {"name": "p", "version": "1"}}"#,
    ),
    ("ack", r#"{"receipts": ["x"]}"#),
    ("nack", r#"{"receipts": ["x"]}"#),
    ("release", r#"{"receipts": ["x"]}"#),
    ("reject", r#"{"receipts": ["x"]}"#),
    ("extend", r#"{"receipts": ["x"], "visibility_seconds": 9}"#),
    ("link_to_topic", LINK_PROBE),
    ("link_to_queue", LINK_PROBE),
    (
        "put_link",
        r#"{"direction": "outbound", "local": {"topic": "orders"},
            "remote": {"urls": ["https://eu.invalid"], "topic": "orders"}}"#,
    ),
    ("import_messages", r#"{"origin": "o", "items": []}"#),
    ("import_parked", r#"{"origin": "o", "items": []}"#),
    ("dry_run", r#"{"requests": []}"#),
    (
        "open_change",
        r#"{"members": [{"topic": "orders", "subscription": "none", "config": null}]}"#,
    ),
    ("rewind", r#"{"sequence": 5}"#),
    ("erase", r#"{"topics": ["orders"], "sequences": [9]}"#),
    ("resend", r#"{"from_time": "2027-01-04T10:00:00Z"}"#),
    ("prepare", r#"{"messages": []}"#),
    (
        "put_schedule",
        r#"{"every_seconds": 9, "to": {"queue": "work"}, "event": {"type": "t"}}"#,
    ),
    ("put_alarm", r#"{"metric": "queue.ready", "threshold": 9}"#),
    (
        "check_alarm",
        r#"{"metric": "queue.ready", "threshold": 9}"#,
    ),
    ("put_notifier", r#"{"queue": "work"}"#),
    ("put_silence", r#"{"to": "2099-01-01T00:00:00Z"}"#),
    ("try_plugin", r#"{"cases": []}"#),
    (
        "put_policy",
        r#"{"statements": [{"actions": ["*"], "resources": ["*"]}]}"#,
    ),
    (
        "convert_policy",
        r#"{"document": {"Statement": {"Effect": "Allow", "Action": "sqs:*", "Resource": "*"}}}"#,
    ),
    ("put_queue_policy", r#"{"statements": []}"#),
    ("put_topic_policy", r#"{"statements": []}"#),
    ("add_member", r#"{"node": 2, "address": "127.0.0.1:1"}"#),
    ("set_balancing", "{}"),
    ("cancel_replica_move", r#"{"group": 1}"#),
    ("transfer_leadership", r#"{"node": 1}"#),
    ("order_scrub", r#"{"now": true}"#),
    ("move_queue", r#"{"queue": "work", "group": 1}"#),
];

/// A broker with a topic, a queue, a subscription and a user.
pub(super) async fn node() -> Node {
    let node = Node::with(docs::served());
    node.share_secret("that of all nodes");
    let node = node.with_orders().await;
    node.create("/v1/users/ann", &json!({})).await;
    node
}

/// A token of ann, who has these policies.
pub(super) async fn token(node: &Node, policies: &[&str]) -> String {
    let config = json!({ "policies": policies });
    node.update("/v1/users/ann", &config).await;
    token_with(node, &json!({})).await
}

async fn token_with(node: &Node, config: &Value) -> String {
    let made = node.post("/v1/users/ann/keys", config).await.with(201);
    made.json()["token"].as_str().expect("a token").to_owned()
}

pub(super) async fn as_user(
    node: &Node,
    token: &str,
    method: &str,
    path: &str,
    body: &str,
) -> TestResponse {
    let bearer = format!("Bearer {token}");
    let mut headers = Vec::new();
    if !token.is_empty() {
        headers.push(("authorization", &*bearer));
    }
    headers.extend(kind(body));
    node.call(method, path, &headers, body.to_owned()).await
}

/// The content type header for a body, if there is one.
pub(super) fn kind(body: &str) -> Option<(&'static str, &'static str)> {
    let kind = match body {
        "" => return None,
        EVENT => "application/cloudevents+json",
        _ if body.starts_with("\0asm") => "application/wasm",
        _ => "application/json",
    };
    Some(("content-type", kind))
}

/// The path of a route, with resource names filled in.
pub(super) fn path(route: &Route) -> String {
    let names = [
        ("{topic}", "orders"),
        ("{subscription}", "all"),
        ("{queue}", "work"),
        ("{user}", "ann"),
        ("{team}", "shop"),
        ("{account}", "123456789012"),
        ("{collaborator}", "123456789012:ann"),
        ("{policy}", "own"),
        ("{plugin}", "p"),
        ("{lookup}", "k"),
        ("{version}", "1"),
        ("{schedule}", "s"),
        ("{link}", "l"),
        ("{alarm}", "a"),
        ("{notifier}", "n"),
        ("{silence}", "x"),
        ("{change}", "1"),
        ("{sequence}", "1"),
        ("{deployment}", "latest"),
        ("{key}", "1"),
        ("{node}", "3"),
        ("{file}", "index.html"),
    ];
    let fill = |path: String, (part, name): &(&str, &str)| path.replace(part, name);
    let path = names.iter().fold(route.path.to_owned(), fill);
    match route.id {
        "get_access" => path + "?action=queue:get&resource=queue/work",
        "get_history" => path + "?object=queue:work",
        "get_live" => path + "?watch=queue:work",
        _ => path,
    }
}

/// A good body for a route, or none.
pub(super) fn body(route: &Route) -> &'static str {
    let body = BODIES.iter().find(|(id, _)| *id == route.id);
    body.map_or("", |(_, body)| body)
}

/// Sends a good request to a route, with a token or without.
pub(super) async fn ask(node: &Node, token: &str, route: &Route) -> TestResponse {
    let (method, body) = (route.method.as_str(), body(route));
    as_user(node, token, method, &path(route), body).await
}

/// Sends a request to every route, and gives the code of each refusal.
async fn codes(node: &Node, token: &str) -> Vec<(&'static str, String)> {
    let mut codes = Vec::new();
    for route in routes::all() {
        let response = match route.id {
            // The stream of an existing queue would never end.
            "stream" => as_user(node, token, "GET", "/v1/queues/missing/stream", "").await,
            _ => ask(node, token, route).await,
        };
        codes.push((route.id, response.code()));
    }
    codes
}

#[tokio::test]
async fn a_user_without_policies_gets_nothing_from_any_route() {
    let node = node().await;
    let token = token(&node, &[]).await;
    let mut others = codes(&node, &token).await;
    others.retain(|(id, code)| {
        let expected = match *id {
            "receive_webhook" => "invalid_signature",
            "get_change" | "promote_change" | "roll_back_change" | "close_change"
            | "get_change_impact" | "redo_change" => "change_not_found",
            _ if OPEN.contains(id) => "",
            _ => "forbidden",
        };
        code != expected
    });
    assert_eq!(others, []);
}

#[tokio::test]
async fn an_administrator_is_refused_nothing_for_lack_of_rights() {
    let node = node().await;
    let token = token(&node, &["administrator"]).await;
    let refused = ["forbidden", "unauthenticated"];
    let codes = codes(&node, &token).await;
    // The user deletes herself half-way.
    let before = codes.iter().take_while(|(id, _)| *id != "delete_user");
    let before: Vec<_> = before.collect();
    assert!(before.len() > 50, "most routes come before");
    for (id, code) in before {
        assert!(!refused.contains(&code.as_str()), "{id}");
    }
}

#[tokio::test]
async fn whoever_may_consume_may_do_that_and_no_more() {
    let node = node().await;
    let token = token(&node, &["consumer"]).await;
    let receive = as_user(&node, &token, "POST", "/v1/queues/work/receive", "{}");
    receive.await.expect(200);
    let purge = as_user(&node, &token, "POST", "/v1/queues/work/purge", "");
    let refused = purge.await.with(403).json();
    let detail = r#"user "ann" lacks permission: it needs queue:purge on queue/work"#;
    assert_eq!(refused["detail"], detail);
    let may = |action: &str| format!("/v1/users/ann/access?action={action}&resource=queue/work");
    let ask = |action| {
        let path = may(action);
        let node = &node;
        async move { node.read(&path).await["allowed"].clone() }
    };
    assert_eq!(ask("queue:ack").await, true);
    assert_eq!(ask("queue:purge").await, false);
    node.get(&may("queue:fly")).await.expect(400);
}

#[tokio::test]
async fn a_subscription_needs_the_right_to_send_where_it_leads() {
    let node = node().await;
    let policy = json!({"statements": [
        {"actions": ["subscription:put"], "resources": ["subscription/orders/*"]},
        {"actions": ["queue:send"], "resources": ["queue/orders-*"]}
    ]});
    node.create("/v1/policies/own", &policy).await;
    let token = token(&node, &["own"]).await;
    let path = "/v1/topics/orders/subscriptions/mine";
    let to_work = as_user(&node, &token, "PUT", path, r#"{"to": {"queue": "work"}}"#);
    assert_eq!(to_work.await.code(), "forbidden");
    node.create("/v1/queues/orders-1", &json!({})).await;
    let own = as_user(
        &node,
        &token,
        "PUT",
        path,
        r#"{"to": {"queue": "orders-1"}}"#,
    );
    own.await.expect(201);
}

#[tokio::test]
async fn a_team_gives_its_policies_to_its_users() {
    let node = node().await;
    let token = token(&node, &[]).await;
    let team = json!({"policies": ["consumer"]});
    node.create("/v1/teams/shop", &team).await;
    let receive = || as_user(&node, &token, "POST", "/v1/queues/work/receive", "{}");
    receive().await.expect(403);
    let member = json!({"teams": ["shop"]});
    node.update("/v1/users/ann", &member).await;
    receive().await.expect(200);
    node.delete("/v1/teams/shop").await.fails(409, "in_use");
    node.update("/v1/teams/shop", &json!({})).await;
    receive().await.expect(403);
    let missing = json!({"teams": ["none"]});
    let refused = node.put("/v1/users/ann", &missing).await;
    refused.fails(404, "team_not_found");
    let many = json!({"teams": vec!["shop"; 11]});
    node.put("/v1/users/ann", &many).await.expect(422);
}

#[tokio::test]
async fn a_key_can_do_less_than_its_user_and_never_make_one_that_does_more() {
    let node = node().await;
    token(&node, &["administrator"]).await;
    let only = json!({"restriction": {"statements": [
        {"effect": "allow", "actions": ["queue:*", "user:*"], "resources": ["*"]},
        {"effect": "deny", "actions": ["queue:purge"], "resources": ["*"]}
    ]}});
    let token = token_with(&node, &only).await;
    let ask = |method, path| as_user(&node, &token, method, path, "");
    ask("GET", "/v1/queues/work").await.expect(200);
    ask("GET", "/v1/topics/orders").await.expect(403);
    ask("POST", "/v1/queues/work/purge").await.expect(403);
    ask("POST", "/v1/users/ann/keys").await.expect(403);
    let me = ask("GET", "/v1/me").await.with(200).json();
    assert_eq!(me["user"]["name"], "ann");
    assert_eq!(me["key"]["restriction"], only["restriction"]);
}

#[tokio::test]
async fn a_token_is_good_until_its_key_ends_or_is_deleted_or_the_user_is_disabled() {
    let node = node().await;
    let first = token(&node, &["viewer"]).await;
    let short = token_with(&node, &json!({"lifetime_seconds": 60})).await;
    let status = |token: &str| {
        let token = token.to_owned();
        let node = &node;
        async move { as_user(node, &token, "GET", "/v1/queues", "").await.status }
    };
    assert_eq!((status(&first).await, status(&short).await), (200, 200));
    node.pass(60_000);
    assert_eq!((status(&first).await, status(&short).await), (200, 401));
    let forged = format!("{first}0");
    assert_eq!(status(&forged).await, 401);
    let disabled = json!({"policies": ["viewer"], "disabled": true});
    node.update("/v1/users/ann", &disabled).await;
    assert_eq!(status(&first).await, 401);
    let enabled = json!({"policies": ["viewer"]});
    node.update("/v1/users/ann", &enabled).await;
    assert_eq!(status(&first).await, 200);
    let keys = node.read("/v1/users/ann/keys").await;
    let text = keys.to_string();
    assert!(!text.contains(first.rsplit_once('_').expect("a token").1));
    let path = format!("/v1/users/ann/keys/{}", keys["items"][0]["id"]);
    node.remove(&path).await;
    assert_eq!(status(&first).await, 401);
    node.delete(&path).await.expect(404);
}

#[tokio::test(start_paused = true)]
async fn whoever_waits_for_messages_gets_none_after_the_right_is_gone() {
    let node = node().await;
    let token = token(&node, &["consumer"]).await;
    let waits = as_user(
        &node,
        &token,
        "POST",
        "/v1/queues/work/receive",
        r#"{"wait_seconds": 20}"#,
    );
    let withdrawn = async {
        tokio::time::sleep(Duration::from_secs(1)).await;
        node.update("/v1/users/ann", &json!({})).await;
        let sent = node.call("POST", "/v1/queues/work/messages", super::rig::EVENT, EVENT);
        sent.await.expect(200);
    };
    let (answer, ()) = tokio::join!(waits, withdrawn);
    assert_eq!(answer.with(200).json()["messages"], json!([]));
}

#[tokio::test(start_paused = true)]
async fn whoever_waits_for_messages_gets_none_after_the_end_of_the_key() {
    let node = node().await;
    token(&node, &["consumer"]).await;
    let token = token_with(&node, &json!({"lifetime_seconds": 2})).await;
    let (path, wait) = ("/v1/queues/work/receive", r#"{"wait_seconds": 20}"#);
    let waits = as_user(&node, &token, "POST", path, wait);
    let sent = async {
        tokio::time::sleep(Duration::from_secs(3)).await;
        let sent = node.call("POST", "/v1/queues/work/messages", super::rig::EVENT, EVENT);
        sent.await.expect(200);
    };
    let (answer, ()) = tokio::join!(waits, sent);
    assert_eq!(answer.with(200).json()["messages"], json!([]));
}

#[tokio::test]
async fn whoever_may_not_receive_cannot_have_messages_pushed() {
    let node = node().await;
    let policy = json!({"statements": [{"actions": ["queue:put"], "resources": ["queue/*"]}]});
    node.create("/v1/policies/own", &policy).await;
    let token = token(&node, &["own"]).await;
    let put = |body| as_user(&node, &token, "PUT", "/v1/queues/work", body);
    put("{}").await.expect(200);
    let push = r#"{"push": {"url": "https://example.com/"}}"#;
    assert_eq!(put(push).await.code(), "forbidden");
}

#[tokio::test]
async fn whoever_may_not_receive_cannot_have_messages_moved_to_a_queue_of_his_own() {
    let node = node().await;
    let policy = json!({"statements": [
        {"actions": ["queue:put", "queue:redrive"], "resources": ["queue/*"]},
        {"actions": ["queue:*"], "resources": ["queue/mine"]}
    ]});
    node.create("/v1/policies/own", &policy).await;
    let token = token(&node, &["own"]).await;
    let ask = async |method, path, body| {
        let answer = as_user(&node, &token, method, path, body).await;
        answer.code()
    };
    assert_eq!(ask("PUT", "/v1/queues/mine", "{}").await, "");
    let letters = r#"{"dead_letter": {"queue": "mine", "max_receives": 1, "expired": true}}"#;
    assert_eq!(ask("PUT", "/v1/queues/work", letters).await, "forbidden");
    assert_eq!(ask("PUT", "/v1/queues/new", letters).await, "");
    assert_eq!(
        ask("PUT", "/v1/queues/new", letters).await,
        "",
        "nothing changes"
    );
    for path in ["/v1/queues/work/redrive", "/v1/queues/work/redrives"] {
        assert_eq!(ask("POST", path, r#"{"to": "mine"}"#).await, "forbidden");
    }
}

const LINK_PROBE: &str = r#"{"head":
    {"cluster": "0000000000000002", "stream": 1, "after": 0, "sequences": [], "time": 0}}"#;
