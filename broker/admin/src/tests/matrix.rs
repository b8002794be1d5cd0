//! Calls every route as every kind of client: without a token, with a wrong token, as a user with
//! each built-in policy, and with restricted keys. [`NEEDED`] and the policies give the expected
//! results.
//!
//! `tests/integration/auth/effects/matrix.rs` continues this from routes to their effects.

use std::collections::BTreeSet;
use std::time::Duration;

use millrace_gateway::http::route::Route;
use millrace_model::auth::access::{AccessRequest, allows, shipped};
use serde_json::json;
use tokio::time::timeout;

use super::rig::{Node, TestResponse};
use super::unauthenticated::{TOKEN, closed};
use super::users::{ask, path};
use crate::routes;

/// The rights that each route requires, with the names of [`path`] and the bodies of [`ask`].
#[rustfmt::skip]
const NEEDED: &[(&str, &[&str])] = &[
    ("list_topics", &["topic:list topic/*"]),
    ("get_topic", &["topic:get topic/orders"]),
    ("put_topic", &["topic:put topic/orders"]),
    ("delete_topic", &["topic:delete topic/orders"]),
    ("publish", &["topic:publish topic/orders"]),
    ("receive_webhook", &[]),
    ("list_events", &["topic:peek topic/orders"]),
    ("get_event", &["topic:peek topic/orders"]),
    ("list_all_subscriptions", &["subscription:list subscription/*"]),
    ("find_console", &[]),
    ("get_console", &[]),
    ("get_console_file", &[]),
    ("find_docs", &[]),
    ("get_docs", &[]),
    ("get_docs_file", &[]),
    ("list_subscriptions", &["subscription:list subscription/orders/*"]),
    ("get_subscription", &["subscription:get subscription/orders/all"]),
    ("put_subscription", &["subscription:put subscription/orders/all", "queue:send queue/work"]),
    ("delete_subscription", &["subscription:delete subscription/orders/all"]),
    ("list_parked", &["subscription:peek subscription/orders/all"]),
    ("get_parked", &["subscription:peek subscription/orders/all"]),
    ("redrive_parked", &["subscription:redrive subscription/orders/all"]),
    ("purge_parked", &["subscription:discard subscription/orders/all"]),
    ("delete_parked", &["subscription:discard subscription/orders/all"]),
    ("get_cursor", &["subscription:get subscription/orders/all"]),
    ("replay", &["subscription:redrive subscription/orders/all"]),
    ("get_state", &["subscription:peek subscription/orders/all"]),
    ("set_state", &["subscription:put subscription/orders/all"]),
    ("list_deployments", &["subscription:get subscription/orders/all"]),
    ("list_versions", &["subscription:get subscription/orders/all"]),
    ("show_permissions", &["subscription:get subscription/orders/all", "plugin:use plugin/p"]),
    ("deploy", &["subscription:put subscription/orders/all", "subscription:get subscription/orders/all", "plugin:use plugin/p"]),
    ("get_deployment", &["subscription:get subscription/orders/all"]),
    ("promote", &["subscription:put subscription/orders/all", "subscription:get subscription/orders/all"]),
    ("roll_back", &["subscription:put subscription/orders/all", "subscription:get subscription/orders/all"]),
    ("list_backtests", &["subscription:get subscription/orders/all", "topic:peek topic/orders"]),
    ("get_backtest", &["subscription:get subscription/orders/all", "topic:peek topic/orders"]),
    ("start_backtest", &["subscription:get subscription/orders/all", "topic:peek topic/orders", "plugin:use plugin/p"]),
    ("preview", &["subscription:get subscription/orders/all", "topic:peek topic/orders", "plugin:use plugin/p"]),
    ("stop_backtest", &["subscription:get subscription/orders/all", "topic:peek topic/orders"]),
    ("redo", &["subscription:redrive subscription/orders/all", "topic:peek topic/orders", "subscription:put subscription/orders/all", "plugin:use plugin/p"]),
    ("get_redo", &["subscription:get subscription/orders/all"]),
    ("list_redo_consumed", &["subscription:get subscription/orders/all", "topic:peek topic/orders"]),
    ("redo_subscription", &["subscription:redrive subscription/orders/all", "topic:peek topic/orders"]),
    ("stop_redo", &["subscription:redrive subscription/orders/all"]),
    ("list_admission_deployments", &["topic:get topic/orders"]),
    ("list_admission_versions", &["topic:get topic/orders"]),
    ("show_admission_permissions", &["topic:get topic/orders", "plugin:use plugin/p"]),
    ("deploy_admission", &["topic:put topic/orders", "topic:get topic/orders", "plugin:use plugin/p"]),
    ("get_admission_deployment", &["topic:get topic/orders"]),
    ("promote_admission", &["topic:put topic/orders", "topic:get topic/orders"]),
    ("roll_back_admission", &["topic:put topic/orders", "topic:get topic/orders"]),
    ("list_admission_backtests", &["topic:get topic/orders", "topic:peek topic/orders"]),
    ("get_admission_backtest", &["topic:get topic/orders", "topic:peek topic/orders"]),
    ("start_admission_backtest", &["topic:get topic/orders", "topic:peek topic/orders", "plugin:use plugin/p"]),
    ("preview_admission", &["topic:get topic/orders", "topic:peek topic/orders", "plugin:use plugin/p"]),
    ("stop_admission_backtest", &["topic:get topic/orders", "topic:peek topic/orders"]),
    ("list_queues", &["queue:list queue/*"]),
    ("get_queue", &["queue:get queue/work"]),
    ("put_queue", &["queue:put queue/work"]),
    ("delete_queue", &["queue:delete queue/work"]),
    ("peek", &["queue:peek queue/work"]),
    ("send", &["queue:send queue/work"]),
    ("import_messages", &["queue:send queue/work", "queue:put queue/work"]),
    ("import_parked", &["topic:publish topic/orders", "topic:put topic/orders", "subscription:put subscription/orders/all"]),
    ("delete_message", &["queue:purge queue/work"]),
    ("delete_rewindable", &["queue:purge queue/work"]),
    ("erase", &["topic:erase topic/orders", "topic:peek topic/orders"]),
    ("receive", &["queue:receive queue/work"]),
    ("ack", &["queue:ack queue/work"]),
    ("nack", &["queue:nack queue/work"]),
    ("release", &["queue:nack queue/work"]),
    ("reject", &["queue:reject queue/work"]),
    ("extend", &["queue:extend queue/work"]),
    ("retry_now", &["queue:redrive queue/work"]),
    ("rewind", &["queue:redrive queue/work"]),
    ("prepare", &["queue:send queue/work"]),
    ("commit", &["queue:send queue/work"]),
    ("roll_back_transaction", &["queue:send queue/work"]),
    ("purge", &["queue:purge queue/work"]),
    ("stream", &["queue:receive queue/work"]),
    ("list_redrives", &["queue:get queue/work"]),
    ("get_redrive", &["queue:get queue/work"]),
    ("start_redrive", &["queue:redrive queue/work"]),
    ("stop_redrive", &["queue:redrive queue/work"]),
    ("redrive", &["queue:redrive queue/work"]),
    ("search_topic", &["topic:peek topic/orders"]),
    ("search_queue", &["queue:peek queue/work"]),
    ("list_exits", &["queue:peek queue/work"]),
    ("resend", &["queue:redrive queue/work"]),
    ("count_dead_letters", &["queue:peek queue/work"]),
    ("redrive_dead_letters", &["queue:redrive queue/work", "queue:peek queue/work"]),
    ("purge_dead_letters", &["queue:purge queue/work", "queue:peek queue/work"]),
    ("list_webhook_refusals", &["topic:get topic/orders"]),
    ("list_push_attempts", &["queue:peek queue/work"]),
    ("diagnose", &["queue:get queue/work"]),
    ("diagnose_all", &["queue:list queue/*"]),
    ("list_series", &[]),
    ("get_history", &["queue:get queue/work"]),
    ("get_live", &["queue:get queue/work"]),
    ("list_alarms", &["alarm:list alarm/*"]),
    ("check_alarm", &["queue:get queue/*"]),
    ("get_alarm", &["alarm:get alarm/a"]),
    ("put_alarm", &["alarm:put alarm/a", "queue:get queue/*"]),
    ("delete_alarm", &["alarm:delete alarm/a"]),
    ("list_alarm_states", &["alarm:get alarm/*"]),
    ("list_alarm_log", &["alarm:get alarm/*"]),
    ("list_notifiers", &["notifier:list notifier/*"]),
    ("get_notifier", &["notifier:get notifier/n"]),
    ("put_notifier", &["notifier:put notifier/n", "queue:send queue/work"]),
    ("delete_notifier", &["notifier:delete notifier/n"]),
    ("test_notifier", &["notifier:check notifier/n"]),
    ("list_silences", &["silence:list silence/*"]),
    ("get_silence", &["silence:get silence/x"]),
    ("put_silence", &["silence:put silence/x"]),
    ("delete_silence", &["silence:delete silence/x"]),
    ("list_schedules", &["schedule:list schedule/*"]),
    ("get_schedule", &["schedule:get schedule/s"]),
    ("put_schedule", &["schedule:put schedule/s", "queue:send queue/work"]),
    ("delete_schedule", &["schedule:delete schedule/s"]),
    ("list_links", &["link:list link/*"]),
    ("get_link", &["link:get link/l"]),
    ("put_link", &["link:put link/l", "topic:peek topic/orders"]),
    ("delete_link", &["link:delete link/l"]),
    ("link_to_topic", &["topic:publish topic/orders"]),
    ("link_to_queue", &["queue:send queue/work"]),
    ("list_plugins", &["plugin:list plugin/*"]),
    ("get_plugin", &["plugin:get plugin/p"]),
    ("get_plugin_version", &["plugin:get plugin/p"]),
    ("get_all_plugin_logs", &["plugin:get plugin/p", "subscription:get subscription/*"]),
    ("get_plugin_logs", &["plugin:get plugin/p", "subscription:get subscription/*"]),
    ("try_plugin", &["plugin:use plugin/p"]),
    ("put_plugin_version", &["plugin:put plugin/p"]),
    ("delete_plugin_version", &["plugin:delete plugin/p"]),
    ("list_lookups", &["lookup:list lookup/*"]),
    ("get_lookup", &["lookup:get lookup/k"]),
    ("get_lookup_version", &["lookup:get lookup/k"]),
    ("get_lookup_shape", &["lookup:use lookup/k"]),
    ("put_lookup_version", &["lookup:put lookup/k"]),
    ("delete_lookup_version", &["lookup:delete lookup/k"]),
    ("check_plugin", &["plugin:check plugin/"]),
    ("get_cluster", &["cluster:get cluster"]),
    ("add_member", &["cluster:add_member cluster"]),
    ("remove_member", &["cluster:remove_member cluster"]),
    ("transfer_leadership", &["cluster:transfer cluster"]),
    ("can_stop_member", &["cluster:get cluster"]),
    ("get_cluster_plan", &["cluster:get cluster"]),
    ("cancel_replica_move", &["cluster:add_member cluster", "cluster:remove_member cluster", "cluster:get cluster"]),
    ("set_balancing", &["cluster:add_member cluster", "cluster:remove_member cluster", "cluster:get cluster"]),
    ("drain_member", &["cluster:remove_member cluster", "cluster:get cluster"]),
    ("cancel_drain", &["cluster:add_member cluster", "cluster:get cluster"]),
    ("end_hold", &["cluster:backup cluster"]),
    ("sync_time", &["cluster:backup cluster"]),
    ("get_scrubs", &["cluster:get cluster"]),
    ("order_scrub", &["cluster:backup cluster"]),
    ("move_queue", &["cluster:move_queue cluster"]),
    ("take_backup", &["cluster:backup cluster"]),
    ("dry_run", &[]),
    ("open_change", &["subscription:delete subscription/orders/none"]),
    // These need rights on the members of a change, and hide it from those who lack them.
    ("list_routing_changes", &[]),
    ("get_change", &[]),
    ("promote_change", &[]),
    ("roll_back_change", &[]),
    ("close_change", &[]),
    ("get_change_impact", &[]),
    ("redo_change", &[]),
    ("get_front_page", &[]),
    ("live", &[]),
    ("ready", &[]),
    ("get_metrics", &["cluster:get cluster"]),
    ("get_object_metrics", &["queue:get queue/*"]),
    ("get_openapi", &[]),
    ("list_changes", &["audit:get audit"]),
    ("get_me", &[]),
    ("begin_session", &[]),
    ("end_session", &[]),
    ("list_users", &["user:list user/*"]),
    ("get_user", &["user:get user/ann"]),
    ("put_user", &["user:put user/ann"]),
    ("delete_user", &["user:delete user/ann"]),
    ("get_access", &["user:get user/ann"]),
    ("list_keys", &["user:get user/ann"]),
    ("create_key", &["user:create_key user/ann"]),
    ("delete_key", &["user:delete_key user/ann"]),
    ("list_teams", &["team:list team/*"]),
    ("get_team", &["team:get team/shop"]),
    ("put_team", &["team:put team/shop"]),
    ("delete_team", &["team:delete team/shop"]),
    ("list_accounts", &["account:list account/*"]),
    ("get_account", &["account:get account/123456789012"]),
    ("put_account", &["account:put account/123456789012"]),
    ("delete_account", &["account:delete account/123456789012"]),
    ("list_collaborators", &["collaborator:list collaborator/*"]),
    ("get_collaborator", &["collaborator:get collaborator/123456789012:ann"]),
    ("put_collaborator", &["collaborator:put collaborator/123456789012:ann"]),
    ("delete_collaborator", &["collaborator:delete collaborator/123456789012:ann"]),
    ("list_policies", &["policy:list policy/*"]),
    ("get_policy", &["policy:get policy/own"]),
    ("put_policy", &["policy:put policy/own"]),
    ("delete_policy", &["policy:delete policy/own"]),
    ("convert_policy", &[]),
    ("get_queue_policy", &["queue:get queue/work"]),
    ("put_queue_policy", &["queue:put_policy queue/work"]),
    ("delete_queue_policy", &["queue:put_policy queue/work"]),
    ("get_topic_policy", &["topic:get topic/orders"]),
    ("put_topic_policy", &["topic:put_policy topic/orders"]),
    ("delete_topic_policy", &["topic:put_policy topic/orders"]),
];

/// The routes that require no token.
const OPEN: [&str; 10] = [
    "get_front_page",
    "live",
    "ready",
    "get_openapi",
    "find_console",
    "get_console",
    "get_console_file",
    "find_docs",
    "get_docs",
    "get_docs_file",
];

/// The routes that a restricted key can never use, since they would let it create an unrestricted
/// key.
const RIGHTS: [&str; 16] = [
    "put_user",
    "delete_user",
    "create_key",
    "delete_key",
    "put_team",
    "delete_team",
    "put_policy",
    "delete_policy",
    "put_account",
    "delete_account",
    "put_collaborator",
    "delete_collaborator",
    "put_queue_policy",
    "delete_queue_policy",
    "put_topic_policy",
    "delete_topic_policy",
];

pub(super) fn needed(route: &str) -> &'static [&'static str] {
    let found = NEEDED.iter().find(|(id, _)| *id == route);
    found.map_or_else(|| panic!("NEEDED lacks {route}"), |(_, requests)| *requests)
}

/// Whether a client that is limited by all of these policies may use a route.
pub(super) fn may(policies: &[&str], route: &str) -> bool {
    let may_do = |access: &&str| {
        let (action, resource) = access.split_once(' ').expect("an action and a thing");
        let access = AccessRequest::parse(action, resource).expect("as policies have it");
        policies
            .iter()
            .all(|name| allows([&shipped()[name]], &access))
    };
    needed(route).iter().all(may_do)
}

/// A node that wants tokens, and has nothing but `probe`, who asks.
async fn bare() -> Node {
    let node = Node::with(closed());
    let probe = operate(&node, "PUT", "/v1/users/probe", "{}").await;
    probe.expect(201);
    node
}

/// The same with a topic, a queue and a subscription.
async fn node() -> Node {
    let node = bare().await;
    let to = json!({"to": {"queue": "work"}}).to_string();
    for (path, body) in [
        ("/v1/topics/orders", "{}"),
        ("/v1/queues/work", "{}"),
        ("/v1/topics/orders/subscriptions/all", &to),
    ] {
        operate(&node, "PUT", path, body).await.expect(201);
    }
    node
}

pub(super) async fn operate(node: &Node, method: &str, path: &str, body: &str) -> TestResponse {
    let bearer = format!("Bearer {TOKEN}");
    let json = ("content-type", "application/json");
    let headers = [("authorization", &*bearer), json];
    node.call(method, path, &headers, body.to_owned()).await
}

/// A token of `probe`, who has this policy.
async fn token(node: &Node, policy: &str, key: &str) -> String {
    let config = json!({ "policies": [policy] }).to_string();
    operate(node, "PUT", "/v1/users/probe", &config)
        .await
        .expect(200);
    let made = operate(node, "POST", "/v1/users/probe/keys", key).await;
    made.with(201).json()["token"]
        .as_str()
        .expect("a token")
        .to_owned()
}

#[test]
fn every_route_and_every_action_is_in_the_table() {
    let routes: BTreeSet<_> = routes::all().iter().map(|route| route.id).collect();
    let table: BTreeSet<_> = NEEDED.iter().map(|(id, _)| *id).collect();
    assert_eq!((routes.len(), &routes), (NEEDED.len(), &table));
    for route in routes {
        may(&["viewer"], route);
    }
}

#[tokio::test]
async fn whoever_has_no_good_token_gets_nothing_but_what_is_open() {
    let node = node().await;
    let ended = token(&node, "administrator", r#"{"lifetime_seconds": 1}"#).await;
    node.pass(2_000);
    let forged = format!("{ended}0");
    for (token, code) in [
        ("", "unauthenticated"),
        ("wrong", "invalid_credentials"),
        (&*forged, "invalid_credentials"),
        (&*ended, "invalid_credentials"),
    ] {
        for route in routes::all() {
            let is_open = OPEN.contains(&route.id);
            let expected = match route.id {
                "receive_webhook" => "invalid_signature",
                _ if is_open => "",
                _ => code,
            };
            let answer = ask(&node, token, route).await;
            assert_eq!(answer.code(), expected, "{} with {token:?}", route.id);
        }
    }
}

/// Calls every route with a token, and compares the refusals with `may`.
async fn compare_token(node: &Node, token: &str, whose: &str, may: impl Fn(&str) -> bool) {
    let ask = async |route: &Route| ask(node, token, route).await;
    compare(ask, whose, may).await;
}

/// All routes. Deletions come last, so that the others still find their resources.
pub(super) fn deletions_last() -> Vec<&'static Route> {
    let mut all = Vec::from_iter(routes::all());
    all.sort_by_key(|route| route.method == "DELETE");
    all
}

/// As [`compare_token`], for any way of asking.
pub(super) async fn compare(
    ask: impl AsyncFn(&Route) -> TestResponse,
    whose: &str,
    may: impl Fn(&str) -> bool,
) {
    for route in deletions_last() {
        // A stream has no end, and a refusal comes at once.
        let answer = timeout(Duration::from_secs(1), ask(route)).await;
        let is_refused = answer.as_ref().is_ok_and(|it| it.code() == "forbidden");
        assert_eq!(is_refused, !may(route.id), "{} for {whose}", path(route));
        let Ok(answer) = answer else { continue };
        assert_ne!(
            answer.code(),
            "invalid_credentials",
            "{} for {whose}",
            route.id
        );
        if is_refused {
            let detail = answer.json()["detail"].to_string();
            let mut missing = needed(route.id)
                .iter()
                .map(|it| it.replacen(' ', " on ", 1));
            let is_named = missing.any(|it| detail.contains(&it)) || RIGHTS.contains(&route.id);
            assert!(is_named, "{}: {detail}", route.id);
        }
    }
}

#[tokio::test(start_paused = true)]
async fn each_policy_allows_exactly_its_actions() {
    for policy in shipped().keys() {
        let node = node().await;
        let token = token(&node, policy, "{}").await;
        compare_token(&node, &token, policy, |route| may(&[policy], route)).await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_missing_resource_is_denied_like_an_existing_one() {
    for policy in ["consumer", "viewer"] {
        let node = bare().await;
        let token = token(&node, policy, "{}").await;
        compare_token(&node, &token, policy, |route| may(&[policy], route)).await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_restricted_key_may_do_what_both_allow() {
    for restriction in ["administrator", "viewer", "consumer"] {
        let node = node().await;
        let key = json!({ "restriction": shipped()[restriction] }).to_string();
        let token = token(&node, "operator", &key).await;
        let may = |route: &str| may(&["operator", restriction], route) && !RIGHTS.contains(&route);
        let whose = format!("operator within {restriction}");
        compare_token(&node, &token, &whose, may).await;
    }
}

/// The actions that a queue's policy grants to `probe`: most of the actions on a queue.
const SHARED: [&str; 10] = [
    "get", "put", "receive", "ack", "nack", "reject", "extend", "peek", "purge", "redrive",
];

#[tokio::test(start_paused = true)]
async fn the_policy_of_a_queue_gives_and_takes_rights_on_this_queue_alone() {
    let node = node().await;
    let token = token(&node, "publisher", "{}").await;
    let actions = SHARED.map(|action| format!("queue:{action}"));
    let own = json!({ "statements": [
        { "principals": ["user/probe"], "actions": actions },
        { "effect": "deny", "principals": ["*"], "actions": ["queue:send"] }
    ] });
    operate(&node, "PUT", "/v1/queues/work/policy", &own.to_string())
        .await
        .expect(201);
    let may_do = |access: &str| match access.split_once(" queue/work") {
        Some((action, _)) => actions.iter().any(|own| own == action),
        None => {
            let (action, resource) = access.split_once(' ').expect("an action and a thing");
            let access = AccessRequest::parse(action, resource).expect("as policies have it");
            allows([&shipped()["publisher"]], &access)
        }
    };
    let may = |route: &str| needed(route).iter().all(|access| may_do(access));
    compare_token(&node, &token, "whom the queue names", may).await;
}
