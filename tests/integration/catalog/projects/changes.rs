//! Whole changes: their commands, guard, rights and refusals. `tests/changes` checks the outcomes
//! of events under traffic.

use std::time::Duration;

use millrace_tests::{Broker, Client, assert_contains, assert_contains_all, eventually};
use serde_json::{Value, json};

use super::handovers::{arrivals, by_type};
use super::{Checkout, change_by_hand, publish_orders, routed, totals, viewer};
use crate::scene::{counter, receive_with};

const HALF: &str = "\nrollout: {mode: canary, share_percent: 50}";
const GIVER: &str = "/v1/topics/orders/subscriptions/a";
const TAKER: &str = "/v1/topics/orders/subscriptions/b";

fn orders_in_a() -> String {
    by_type(&[("a", "x, order"), ("b", "y")])
}

/// Opens change 2, a canary that moves the orders from `a` to `b`.
fn move_on_trial() -> (Broker, Checkout) {
    let (broker, project) = Checkout::applied(&orders_in_a());
    project.edit(&(by_type(&[("a", "x"), ("b", "y, order")]) + HALF));
    project.run("apply --wait 0 --reason handover").exits(4);
    (broker, project)
}

#[track_caller]
fn assert_split(client: &Client) {
    let [old, new] = arrivals(client);
    assert!(old > 0 && new > 0 && old + new == 200, "{old} and {new}");
}

pub(super) fn await_rollback(client: &Client) -> String {
    let change = || client.read("/v1/changes/2");
    eventually("the guard", Duration::from_secs(60), || {
        change()["state"] != "running"
    });
    assert_eq!(change()["state"], "rolled_back");
    change()["ended"]["reason"].to_string()
}

#[test]
fn a_change_shows_the_old_and_the_new_rules() {
    let file = |admission: &str, rule: &str| {
        let subscription = format!("orders/a: {{jq: '{rule}', to: {{queue: a}}}}");
        let topic = format!("orders: {{admission: {{jq: '{admission}'}}}}");
        routed(&[&subscription]).replace("orders: {}", &topic)
    };
    let (_broker, project) = Checkout::applied(&file("del(.card)", "{total}"));
    project.edit(&file("del(.ssn)", "{region}"));
    project.run("apply --now").ok();

    assert_contains_all(
        &project.run("changes 2").ok(),
        &["del(.card) -> del(.ssn)", "{total} -> {region}"],
    );
}

#[test]
fn the_commands_act_on_the_whole_latest_change() {
    let (mut broker, project) = move_on_trial();
    let client = broker.client();
    assert_split(&client);
    assert_contains_all(
        &project.run("changes 2").ok(),
        &["handover", "orders/a", "orders/b"],
    );
    assert_contains(&project.run("explain orders 1").ok(), "side of change 2");

    assert_contains(&project.run("promote").ok(), "change 2");
    assert_eq!(arrivals(&client), [0, 200]);
    assert_contains(
        &project.run("explain orders 201").ok(),
        "new side of change 2",
    );
    project.assert_in_sync();

    assert_contains(&project.run("rollback").ok(), "change 2");
    project.run("apply --wait 0").exits(3);
    client
        .post("/v1/changes/2/promote", &json!({}))
        .fails(409, "change_ended");

    let client = broker.kill_and_restart();
    assert_eq!(arrivals(&client), [200, 0]);
    let actions = ["change:open", "change:promote", "change:rollback"];
    assert_contains_all(&client.read("/v1/audit").to_string(), &actions);
    assert_contains(
        &broker.cli("doctor --output json").run().stdout,
        "change_rolled_back",
    );
    eventually("the metric", Duration::from_secs(60), || {
        client
            .metrics()
            .contains(r#"millrace_changes{state="rolled_back"} 1"#)
    });
}

#[test]
fn a_plugin_command_on_one_member_ends_the_whole_trial() {
    for (command, expected) in [("promote", [0, 200]), ("rollback", [200, 0])] {
        let (broker, project) = move_on_trial();
        project.run(&format!("plugin {command} orders/b")).ok();
        assert_eq!(arrivals(&broker.client()), expected);
    }
}

#[test]
fn a_label_keeps_the_trial_and_a_deleted_member_ends_it() {
    let (broker, _project) = move_on_trial();
    let client = broker.client();
    change_by_hand(&client, GIVER, &json!({"labels": {"team": "shop"}}));
    assert_split(&client);

    client.delete(TAKER).expect(204);
    assert_eq!(arrivals(&client), [200, 0]);
    assert_eq!(client.read("/v1/changes/2")["state"], "rolled_back");
    assert_eq!(client.read(GIVER)["labels"]["team"], "shop");
}

#[test]
fn one_member_suffices_to_abort_but_not_to_promote_or_read() {
    let (broker, _project) = move_on_trial();
    let client = broker.client();
    let without = |name: &str, action: &str| {
        let statements = json!([{"actions": ["*"], "resources": ["*"]},
            {"effect": "deny", "actions": [action], "resources": ["subscription/orders/b"]}]);
        client.with_token(&viewer(&client, name, &statements))
    };
    let reader = without("reader", "subscription:put");
    let outsider = without("outsider", "subscription:get");

    reader
        .post("/v1/changes/2/promote", &json!({}))
        .fails(403, "forbidden");
    outsider.get("/v1/changes/2").fails(404, "change_not_found");
    assert_eq!(outsider.read("/v1/changes")["items"], json!([]));
    assert_split(&client);

    let aborted = outsider.invoke("/v1/changes/2/rollback", &json!({}));
    assert_eq!(aborted["members"], json!([]));
    assert_eq!(arrivals(&client), [200, 0]);
}

#[test]
fn one_bad_member_refuses_the_whole_change() {
    let (broker, _project) = Checkout::applied(&orders_in_a());
    let client = broker.client();
    let member = |name: &str, queue: &str| {
        let config = json!({"to": {"queue": queue}});
        json!({"topic": "orders", "subscription": name, "config": config})
    };
    let mut stale = member("b", "b");
    stale["version"] = json!(0);

    for (bad, code) in [
        (member("b", "missing"), "queue_not_found"),
        (member("a", "b"), "invalid_value"),
        (stale, "precondition_failed"),
        (json!({"topic": "orders", "config": null}), "in_use"),
    ] {
        let response = client.post("/v1/changes", &json!({"members": [member("a", "b"), bad]}));
        assert_contains(&response.text(), code);
    }
    client.get("/v1/changes/2").fails(404, "change_not_found");
    assert_eq!(arrivals(&client), [200, 0]);
}

#[test]
fn a_failure_in_an_unchanged_reader_falls_back_and_ends_the_change() {
    let file = |jq: &str| {
        format!(
            "project: p\ntopics: {{orders: {{}}, next: {{}}}}\nqueues: {{a: {{}}, b: {{}}}}
subscriptions:
  orders/on: {{jq: '{jq}', to: {{topic: next}}}}
  next/a: {{jq: '.total + 1', to: {{queue: a}}}}{HALF}"
        )
    };
    let (broker, project) = Checkout::applied(&file("."));
    let client = broker.client();
    project.edit(&file(".total |= tostring"));
    project.run("apply --wait 0").exits(4);

    assert_eq!(arrivals(&client), [200, 0]);
    assert_contains(&await_rollback(&client), "next/a");
    assert!(client.metric("millrace_change_fallbacks_total") > 0);
}

#[test]
fn the_guard_waits_for_the_first_window_of_a_new_version() {
    let window = "{name: window, version: 1.0.0, config: {mode: batch, seconds: 4}}";
    let file = |kind: &str, last: &str| {
        format!(
            "{}  orders/b: {{run: from_events, plugins: [{window}, {{jq: '{last}'}}],
    to: {{queue: b}}}}
rollout: {{mode: switch, guard: {{seconds: 1, min_events: 1}}}}",
            by_type(&[("a", kind)])
        )
    };
    let (broker, project) = Checkout::applied(&file("x", "length"));
    let client = broker.client();
    project.edit(&file("order", "error"));
    project.run("apply --wait 0").exits(4);

    publish_orders(&client, totals(0..200));
    assert_contains(&await_rollback(&client), "orders/b");

    project.edit(&file("order", "first"));
    project.run("apply --wait 0").exits(4);
    publish_orders(&client, totals(0..1));
    project.run("apply --wait 60").ok();
}

#[test]
fn a_new_reader_gets_only_the_events_of_the_new_admission() {
    let file = |removed: &str, subscriptions: &str| {
        format!(
            "project: p\nqueues: {{a: {{}}}}\nsubscriptions: {{{subscriptions}}}
topics: {{orders: {{admission: {{jq: 'del({removed})'}}}}}}{HALF}"
        )
    };
    let (broker, project) = Checkout::applied(&file(".note", ""));
    let client = broker.client();
    project.edit(&file(".card", "orders/a: {to: {queue: a}}"));
    project.run("apply --wait 0").exits(4);

    publish_orders(
        &client,
        std::iter::repeat_n(json!({"card": 1, "note": 2}), 60),
    );
    let messages = receive_with(&client, "a", &json!({"max": 100}));
    let is_redacted = |message: &Value| message["event"]["data"] == json!({"note": 2});
    assert!((1..60).contains(&messages.len()) && messages.iter().all(is_redacted));
}

#[test]
fn the_parked_events_of_a_dormant_subscription_need_consent() {
    let (broker, project) = Checkout::applied(&orders_in_a());
    let client = broker.client();
    project.edit(&(by_type(&[("b", "y, order")]) + HALF));
    project.run("apply --wait 0").exits(4);
    change_by_hand(&client, GIVER, &json!({"paused": true}));
    publish_orders(&client, totals(0..100));
    project.run("promote").ok();

    let parked = 100 - counter(&client, "b", "ready");
    let refused = project.run("apply --wait 0").exits(3).text();
    assert_contains(&refused, &format!("{parked} parked events"));
    assert_eq!(client.read(GIVER)["dormant"], true);

    project.run("apply --destroy subscription/orders/a").ok();
    project.assert_in_sync();
}

/// Opens change 2, which moves a redaction upstream and renames its reader, for all events.
fn moved_redaction_on_trial() -> (Broker, Checkout) {
    let file = |first: &str, reader: &str, second: &str| {
        format!(
            "project: p\ntopics: {{orders: {{}}, next: {{}}}}\nqueues: {{a: {{}}, b: {{}}}}
rollout: {{mode: canary, share_percent: 100}}
subscriptions:
  orders/on: {{jq: '{first}', to: {{topic: next}}}}
  next/{reader}: {{jq: '{second}', to: {{queue: {reader}}}}}"
        )
    };
    let (broker, project) = Checkout::applied(&file(".", "a", "del(.card)"));
    project.edit(&file("del(.card, .pin)", "b", "."));
    project.run("apply --wait 0").exits(4);
    (broker, project)
}

#[test]
fn no_single_write_puts_half_of_a_change_in_force() {
    let (broker, project) = moved_redaction_on_trial();
    let client = broker.client();
    let plain = json!({"to": {"queue": "b"}});
    client
        .put("/v1/topics/next/subscriptions/b", &plain)
        .fails(409, "change_open");

    project.run("promote").ok();
    assert_contains(
        &project.run("subscription update next/a --jq .").failed(),
        "dormant",
    );
    assert_contains(
        &project.run("plugin rollback orders/on").failed(),
        "part of change 2",
    );
    assert_eq!(arrivals(&client), [0, 200]);

    project
        .run("plugin rollback orders/on --use-version 1")
        .ok();
}

#[test]
fn an_export_and_an_import_have_the_whole_old_side() {
    let (broker, project) = moved_redaction_on_trial();
    let client = broker.client();
    let export = project.run("config export").ok();
    assert!(
        export.contains("del(.card)") && !export.contains(".pin"),
        "{export}"
    );

    project.run("subscription pause next/b").ok();
    publish_orders(&client, totals(0..3));
    let target = Broker::start();
    let report = target
        .cli(&format!("import --from {}", broker.url()))
        .run()
        .text();
    assert_contains_all(&report, &["change on trial", "3 parked events"]);
    assert_eq!(arrivals(&target.client()), [200, 0]);
}

#[test]
fn a_full_queue_of_the_new_side_ends_the_change() {
    let (broker, _project) = move_on_trial();
    let client = broker.client();
    change_by_hand(&client, "/v1/queues/b", &json!({"max_entries": 3}));

    let event = |number: u32| {
        let id = number.to_string();
        json!({"specversion": "1.0", "id": id, "source": "/", "type": "order"})
    };
    client.post_batch("/v1/topics/orders/messages", &(0..200).map(event).collect());
    assert_contains(&await_rollback(&client), "it failed on");
    assert_eq!(arrivals(&client), [200, 0]);
}

#[test]
fn now_promotes_an_open_trial_without_a_return_to_the_old_version() {
    let (broker, project) = Checkout::applied(&orders_in_a());
    project.edit(&(by_type(&[("a", "x"), ("b", "y")]) + HALF));
    project.run("apply --wait 0").exits(4);
    project.run("apply --now --wait 0").ok();

    let latest = &broker.client().read("/v1/changes")["items"][0];
    assert_eq!(
        json!([latest["number"], latest["state"]]),
        json!([2, "promoted"])
    );
}

#[test]
fn now_replaces_a_deployment_on_trial_in_one_write() {
    let (broker, project) = Checkout::applied(&orders_in_a());
    let client = broker.client();
    project.edit(&(by_type(&[("a", "x"), ("b", "y")]) + HALF));
    project.run("apply --wait 0").exits(4);
    let revision = client.read(GIVER)["version"].as_u64().unwrap();

    project.edit(&by_type(&[("a", "z"), ("b", "y")]));
    project.run("apply --now --wait 0").ok();
    assert_eq!(client.read(GIVER)["version"], revision + 1);
    assert_eq!(client.read("/v1/changes/2")["state"], "rolled_back");
    project.assert_in_sync();
}

#[test]
fn the_creation_of_a_project_is_rolled_back_only_by_its_number() {
    let (broker, project) = Checkout::applied(&orders_in_a());
    project.run("rollback").exits(2);
    assert_eq!(arrivals(&broker.client()), [200, 0]);

    project.run("rollback 1").ok();
    assert_eq!(broker.client().read("/v1/topics")["items"], json!([]));
}

#[test]
fn a_newer_file_replaces_a_trial_that_adds_a_topic() {
    let through_third = |queue: &str, direct_queue: &str| {
        let file = routed(&[
            "orders/s: {to: {topic: third}}",
            &format!("third/s: {{to: {{queue: {queue}}}}}"),
            &format!("orders/direct: {{to: {{queue: {direct_queue}}}}}"),
        ]);
        file.replace("next: {}", "next: {}, third: {}") + HALF
    };

    // The newer file edits an added subscription, or only an existing one.
    for (newer, expected) in [(("b", "c"), [0, 200]), (("a", "b"), [200, 200])] {
        let first = [
            "orders/s: {to: {queue: a}}",
            "orders/direct: {to: {queue: c}}",
        ];
        let (broker, project) = Checkout::applied(&routed(&first));
        let client = broker.client();
        project.edit(&through_third("a", "c"));
        project.run("apply --wait 0").exits(4);

        project.edit(&through_third(newer.0, newer.1));
        let plan = project.run("plan").ok();
        assert_contains(&plan, "Change 2 is rolled back first");
        assert_eq!(client.read("/v1/changes/2")["state"], "running");

        project.run("apply --wait 0").exits(4);
        assert_eq!(client.read("/v1/changes/2")["state"], "rolled_back");
        project.run("promote").ok();
        assert_eq!(arrivals(&client), expected);
        project.assert_in_sync();
    }
}

#[test]
fn a_new_branch_of_an_existing_topic_is_rolled_back_without_its_number() {
    let file = routed(&["orders/s: {to: {queue: a}}"]);
    let (broker, project) = Checkout::applied(&file);
    let branch = "orders/on: {to: {topic: third}}, third/s: {to: {queue: b}}, orders/s:";
    let with_topic = file.replace("next: {}", "next: {}, third: {}");
    project.edit(&with_topic.replace("orders/s:", branch));
    project.run("apply").ok();
    assert_eq!(arrivals(&broker.client()), [200, 200]);

    project.run("rollback").ok();
    assert_eq!(arrivals(&broker.client()), [200, 0]);
}

#[test]
fn a_renamed_subscription_delivers_its_open_windows() {
    let window = "{name: window, version: 1.0.0, config: {mode: batch, seconds: 8}}";
    let file = |name: &str| {
        let config = format!("{{run: from_events, plugins: [{window}], to: {{queue: a}}}}");
        format!("{}  orders/{name}: {config}", by_type(&[]))
    };
    let (broker, project) = Checkout::applied(&file("a"));
    let client = broker.client();
    publish_orders(&client, totals(0..3));

    project.edit(&file("b"));
    eventually("the deletion", Duration::from_secs(120), || {
        let applied = project.run("apply --wait 0");
        assert!(matches!(applied.code, Some(0 | 4)), "{}", applied.text());
        applied.is_ok()
    });
    let messages = receive_with(&client, "a", &json!({"wait_seconds": 20}));
    assert_eq!(messages[0]["event"]["data"].as_array().unwrap().len(), 3);
    client.get(GIVER).expect(404);
}
