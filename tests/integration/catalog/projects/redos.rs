//! `millrace redo`: what it corrects, and what it leaves alone and counts.

use std::time::Duration;

use millrace_tests::{Client, assert_contains, eventually};
use serde_json::{Value, json};

use super::handovers::by_type;
use super::{Checkout, change_by_hand, publish_kind, routed, viewer};
use crate::scene::{audit, consume, counter, drain, receive_with, three_groups};

pub(super) const TO_A: &str = "orders/s: {to: {queue: a}}";
pub(super) const TO_B: &str = "orders/s: {to: {queue: b}}";

/// Switches to a file, whatever its verdict.
pub(super) fn force(project: &Checkout, file: &str) -> String {
    project.edit(file);
    project
        .run("apply --now --accept outage --accept guard_exceeded")
        .ok()
}

#[track_caller]
pub(super) fn await_ready(client: &Client, expected: [u64; 3]) {
    let ready = || ["a", "b", "c"].map(|queue| counter(client, queue, "ready"));
    eventually(
        &format!("{expected:?} after {:?}", ready()),
        Duration::from_secs(60),
        || ready() == expected,
    );
}

/// Runs a redo, checks that its dry run has predicted it, and that a second one changes nothing.
#[track_caller]
pub(super) fn redo(project: &Checkout, arguments: &str) -> Value {
    let command = format!("redo {arguments}").trim().to_owned();
    let mut predicted = project.json(&format!("{command} --dry-run"), 0);
    let results = project.json(&command, 0);

    predicted["dry_run"] = json!(false);
    assert_eq!(predicted, results);
    assert_eq!(project.json(&command, 0)["changed"], 0);
    results
}

/// Moves a queue into another group than the topic's, and keeps it there.
pub(super) fn move_away(project: &Checkout, client: &Client, queue: &str) {
    project.run("cluster balance --pause").ok();
    let elsewhere = client.read("/v1/topics/orders")["group"].as_u64().unwrap() % 3 + 1;
    project
        .run(&format!("cluster move {queue} {elsewhere}"))
        .ok();
}

#[track_caller]
pub(super) fn assert_unknown(results: &Value, reason: &str, count: u64) {
    let gap = &results["unknown"][0];
    assert_eq!(
        json!([gap["reason"], gap["count"]]),
        json!([reason, count]),
        "{results}"
    );
}

#[test]
fn events_that_a_canary_filtered_out_are_sent_and_consumed_ones_are_not() {
    let (broker, project) = Checkout::applied(&by_type(&[("a", "paid"), ("b", "paid")]));
    let client = broker.client();
    project.edit(&(by_type(&[("a", "payd"), ("b", "payd")]) + "rollout: {share_percent: 50}"));
    project.run("apply --wait 0").exits(4);
    publish_kind(&client, "paid", 300);
    let missed = 300 - drain(&client, "a").len() as u64;
    assert_contains(&project.run("redo").exits(1).stderr, "is on trial");

    assert_contains(&project.run("rollback").ok(), "millrace redo");
    assert_eq!(redo(&project, "")["changed"], missed);
    await_ready(&client, [missed, 300, 0]);
}

#[test]
fn a_leak_behind_a_second_topic_is_replaced_in_other_groups() {
    let file = |rule: &str| {
        let first = format!("orders/on: {{jq: '{rule}', to: {{topic: next}}}}");
        routed(&[
            &first,
            "next/a: {to: {queue: a}}",
            "next/b: {jq: '., .', to: {queue: b}}",
        ])
    };
    let (mut broker, project) = Checkout::applied_to(three_groups(), &file("del(.card)"));
    let client = broker.client();
    move_away(&project, &client, "a");

    publish_kind(&client, "order", 5);
    force(&project, &file(".leaks = true"));
    publish_kind(&client, "order", 20);
    await_ready(&client, [25, 50, 0]);
    assert_contains(&force(&project, &file("del(.card)")), "millrace redo");

    let queues = json!([
        {"queue": "a", "sent": 20, "retracted": 20, "consumed": 0},
        {"queue": "b", "sent": 40, "retracted": 40, "consumed": 0},
    ]);
    assert_eq!(redo(&project, "3")["queues"], queues);
    await_ready(&client, [25, 50, 0]);
    assert_contains(
        &project.run("explain orders 6").ok(),
        "new side of change 3",
    );
    for queue in ["a", "b"] {
        assert!(!json!(drain(&client, queue)).to_string().contains("card"));
    }
    audit(&mut broker);
}

#[test]
fn a_consumed_event_is_repeated_only_on_request_and_never_in_its_own_queue() {
    let (broker, project) = Checkout::applied(&routed(&[TO_A]));
    let client = broker.client();
    publish_kind(&client, "order", 4);
    consume(&client, "a", 4);
    publish_kind(&client, "order", 6);
    force(&project, &routed(&[TO_B]));

    assert_eq!(redo(&project, "")["consumed"], 4);
    await_ready(&client, [0, 6, 0]);
    assert_eq!(redo(&project, "--include-consumed")["repeated"], 4);
    await_ready(&client, [0, 10, 0]);

    project.run("rollback").ok();
    redo(&project, "");
    await_ready(&client, [6, 0, 0]);
}

#[test]
fn a_fix_also_repairs_the_attempt_that_was_rolled_back_before_it() {
    let (mut broker, project) = Checkout::applied(&routed(&[TO_A]));
    let client = broker.client();
    force(
        &project,
        &routed(&["orders/s: {jq: '.totl * 2', to: {queue: b}}"]),
    );
    publish_kind(&client, "order", 8);
    project.run("rollback").ok();
    force(&project, &routed(&[TO_B]));

    assert_eq!(project.json("redo 2 --dry-run", 0)["unparked"], 8);
    assert_eq!(redo(&project, "3")["unparked"], 8);
    await_ready(&client, [0, 8, 0]);
    audit(&mut broker);
}

/// Events of one type pass `next` on their way to a queue, and all others go to `c`.
fn two_hops(kind: &str, queue: &str) -> String {
    routed(&[
        &format!("orders/on: {{filter: {{match: {{type: [{kind}]}}}}, to: {{topic: next}}}}"),
        "orders/other: {unmatched: true, to: {queue: c}}",
        &format!("next/s: {{to: {{queue: {queue}}}}}"),
    ])
}

#[test]
fn a_redo_covers_what_a_rolled_back_change_did_outside_of_the_fix() {
    // The bad change also has the wanted edit, or only the typo.
    for queue_of_bad_change in ["b", "a"] {
        let (mut broker, project) = Checkout::applied(&two_hops("order", "a"));
        let client = broker.client();
        publish_kind(&client, "order", 2);
        force(&project, &two_hops("ordr", queue_of_bad_change));
        publish_kind(&client, "order", 5);
        project.run("rollback").ok();
        force(&project, &two_hops("order", "b"));
        await_ready(&client, [2, 0, 5]);

        // The bad change alone has not touched the two earlier events.
        assert_eq!(project.json("redo 2 --dry-run", 0)["changed"], 5);
        let results = redo(&project, "3");
        assert_eq!(results["changed"], 7, "{results}");
        await_ready(&client, [0, 7, 0]);
        audit(&mut broker);
    }
}

#[test]
fn a_redo_from_an_earlier_event_covers_the_fix_that_its_change_superseded() {
    let (broker, project) = Checkout::applied(&two_hops("ordr", "a"));
    let client = broker.client();
    publish_kind(&client, "order", 5);
    force(&project, &two_hops("order", "a"));
    force(&project, &two_hops("order", "b"));
    assert_eq!(project.json("redo 2 --dry-run", 0)["changed"], 5);

    // Only the start says that the earlier promotion is meant too.
    assert_eq!(redo(&project, "")["changed"], 0);
    assert_eq!(redo(&project, "--from 1")["changed"], 5);
    await_ready(&client, [0, 5, 0]);
}

#[test]
fn a_rolled_back_change_is_redone_whatever_has_changed_its_paths_since() {
    let file = |left: &str, right: &str| {
        format!(
            "project: p
topics: {{orders: {{}}, next: {{}}}}
queues: {{a: {{}}, b: {{}}, c: {{}}, x: {{}}, y: {{}}, z: {{}}}}
subscriptions:
  orders/on: {{to: {{topic: next}}}}
  orders/left: {{to: {{queue: {left}}}}}
  next/right: {{to: {{queue: {right}}}}}
"
        )
    };
    let (mut broker, project) = Checkout::applied(&file("a", "x"));
    let client = broker.client();
    force(&project, &file("b", "y"));
    publish_kind(&client, "order", 5);
    project.run("rollback").ok();

    for (left, right) in [("a", "y"), ("c", "y"), ("c", "z")] {
        force(&project, &file(left, right));
    }

    assert_eq!(redo(&project, "2")["changed"], 5);
    let ready = ["a", "b", "c", "x", "y", "z"].map(|queue| counter(&client, queue, "ready"));
    assert_eq!(ready, [0, 0, 5, 0, 0, 5]);
    audit(&mut broker);
}

#[test]
fn a_redo_leaves_the_events_from_before_an_edit_beside_the_rolled_back_change() {
    let file = |rule: &str, queue: &str, other_queue: &str| {
        routed(&[
            &format!("orders/on: {{filter: {{match: {{type: [{rule}]}}}}, to: {{topic: next}}}}"),
            &format!("next/s: {{to: {{queue: {queue}}}}}"),
            &format!("next/beside: {{to: {{queue: {other_queue}}}}}"),
        ])
    };
    let (broker, project) = Checkout::applied(&file("order", "a", "b"));
    let client = broker.client();
    publish_kind(&client, "order", 2);
    force(&project, &file("order", "a", "c"));
    force(&project, &file("ordr", "a", "c"));
    publish_kind(&client, "order", 5);
    project.run("rollback").ok();
    force(&project, &file("order", "b", "c"));

    // The two events have reached `b` through another subscription.
    assert_unknown(&redo(&project, ""), "other_routing", 2);
    await_ready(&client, [2, 7, 5]);
}

#[test]
fn a_redo_does_not_repeat_an_edit_by_hand_from_before_the_rolled_back_change() {
    let file = |kind: &str, queue: &str| {
        routed(&[
            &format!("orders/s: {{filter: {{match: {{type: [{kind}]}}}}, to: {{queue: a}}}}"),
            &format!("orders/beside: {{to: {{queue: {queue}}}}}"),
        ])
    };
    let (broker, project) = Checkout::applied(&file("x", "b"));
    let client = broker.client();
    publish_kind(&client, "order", 2);
    let beside = "/v1/topics/orders/subscriptions/beside";
    change_by_hand(&client, beside, &json!({"to": {"queue": "c"}}));
    force(&project, &file("x", "c"));

    force(&project, &file("y", "a"));
    publish_kind(&client, "order", 5);
    project.run("rollback").ok();
    force(&project, &file("z", "c"));

    assert_eq!(redo(&project, "")["changed"], 5);
    await_ready(&client, [0, 2, 5]);
}

#[test]
fn one_half_of_a_move_in_two_changes_is_not_redone() {
    let (broker, project) = Checkout::applied(&by_type(&[("a", "x, order"), ("b", "y")]));
    let client = broker.client();
    publish_kind(&client, "order", 5);
    force(&project, &by_type(&[("a", "x, order"), ("b", "y, order")]));
    force(&project, &by_type(&[("a", "x"), ("b", "y, order")]));

    assert_unknown(&redo(&project, "3"), "unreplaced", 5);
    await_ready(&client, [5, 0, 0]);
}

#[test]
fn the_range_begins_with_the_replaced_routing() {
    let (broker, project) = Checkout::applied(&routed(&[]));
    let client = broker.client();
    publish_kind(&client, "order", 3);
    assert!(!force(&project, &routed(&[TO_A])).contains("redo"));
    assert_contains(&project.run("redo").exits(1).stderr, "--from");
    publish_kind(&client, "order", 2);
    force(&project, &routed(&[TO_B]));

    assert_eq!(redo(&project, "")["earlier"], 3);
    await_ready(&client, [0, 2, 0]);
    redo(&project, "--from 2");
    await_ready(&client, [0, 4, 0]);
}

#[test]
fn events_before_a_lagging_cursor_stay_if_the_change_concerns_it() {
    let redacting = "orders/s: {jq: 'del(.card)', to: {queue: a}}";
    let (broker, project) = Checkout::applied(&routed(&[redacting]));
    let client = broker.client();
    let admitted =
        |all: &[&str]| routed(all).replace("orders: {}", "orders: {admission: {jq: 'del(.card)'}}");
    publish_kind(&client, "order", 3);

    let paused = "orders/late: {run: from_events, paused: true, to: {queue: b}}";
    force(&project, &admitted(&[TO_A, paused]));

    publish_kind(&client, "order", 2);
    force(&project, &admitted(&[TO_B, paused]));

    // Nothing that the paused subscription will do depends on the change.
    assert_eq!(redo(&project, "")["unknown"], json!([]));
    await_ready(&client, [0, 5, 0]);
    assert!(!json!(drain(&client, "b")).to_string().contains("card"));

    publish_kind(&client, "order", 2);
    let moved = paused.replace("queue: b", "queue: c");
    force(&project, &admitted(&[TO_A, &moved]));
    assert_unknown(&redo(&project, "--from 6"), "lagging", 2);
    await_ready(&client, [0, 2, 0]);
}

#[test]
fn a_full_queue_holds_the_redo_without_a_loss_and_a_repeat_finishes_it() {
    let (mut broker, project) = Checkout::applied(&routed(&[TO_A]));
    let client = broker.client();
    publish_kind(&client, "order", 10);
    force(&project, &routed(&[TO_B]));
    change_by_hand(
        &client,
        "/v1/queues/b",
        &json!({"max_entries": 6, "overflow": "drop_oldest"}),
    );

    // One place stays free for publishes.
    let results = project.json("redo --wait 0", 4);
    assert_eq!(
        json!([results["changed"], results["waiting"]]),
        json!([5, 5])
    );
    let client = broker.kill_and_restart();
    await_ready(&client, [5, 5, 0]);

    consume(&client, "b", 5);
    broker.cli("redo 2").run().ok();
    await_ready(&client, [0, 5, 0]);
}

#[test]
fn a_redo_needs_the_rights_of_every_affected_subscription_and_queue() {
    let reader = "next/reader: {to: {queue: b}}";
    let (broker, project) = Checkout::applied(&routed(&[TO_A, reader]));
    let client = broker.client();
    publish_kind(&client, "order", 2);
    force(
        &project,
        &routed(&["orders/s: {to: {topic: next}}", reader]),
    );

    let allow = json!({"effect": "allow", "actions": ["*"], "resources": ["*"]});
    let (usual, from) = (json!({}), json!({"from": {"sequence": 1}}));
    let reader = "subscription/next/reader";
    for (user, action, resource, request, status) in [
        ("one", "topic:peek", "topic/orders", &from, 403),
        ("two", "subscription:redrive", reader, &usual, 403),
        ("three", "queue:purge", "queue/a", &usual, 403),
        ("four", "topic:peek", "topic/orders", &usual, 200),
    ] {
        await_ready(&client, [2, 0, 0]);
        let deny = json!({"effect": "deny", "actions": [action], "resources": [resource]});
        let user = client.with_token(&viewer(&client, user, &json!([allow, deny])));
        user.post("/v1/changes/2/redo", request).expect(status);
    }
    await_ready(&client, [0, 2, 0]);
}

#[test]
fn a_consumed_edit_or_a_changed_window_keeps_no_other_queue_wrong() {
    let file = |kind: &str, seconds: u32| {
        let window = format!(
            "{{name: window, version: 1.0.0, config: {{mode: batch, seconds: {seconds}}}}}"
        );
        routed(&[
            &format!("orders/a: {{filter: {{match: {{type: [{kind}]}}}}, to: {{queue: a}}}}"),
            &format!("orders/b: {{jq: '.{kind} = 1', to: {{queue: b}}}}"),
            &format!("orders/c: {{run: from_events, plugins: [{window}], to: {{queue: c}}}}"),
        ])
    };
    let (mut broker, project) = Checkout::applied(&file("paid", 3_000));
    let client = broker.client();
    force(&project, &file("payd", 4_000));
    publish_kind(&client, "paid", 4);
    consume(&client, "b", 4);
    publish_kind(&client, "paid", 2);
    project.run("rollback").ok();

    let results = redo(&project, "");
    assert_eq!(
        results["queues"][1],
        json!({"queue": "b", "sent": 2, "retracted": 2, "consumed": 4})
    );
    assert_unknown(&results, "stateful", 6);
    await_ready(&client, [6, 2, 0]);
    audit(&mut broker);
}

#[test]
fn a_reader_that_was_renamed_meanwhile_is_counted_and_corrected_only_with_a_start() {
    let file = |rule: &str, readers: &str| {
        routed(&[
            &format!("orders/on: {{jq: '{rule}', to: {{topic: next}}}}"),
            readers,
        ])
    };
    let later = "next/renamed: {to: {queue: a}}, next/added: {to: {queue: b}}";
    let (broker, project) =
        Checkout::applied(&file("select(.total < 3)", "next/first: {to: {queue: a}}"));
    let client = broker.client();
    publish_kind(&client, "order", 5);
    force(&project, &file("select(.total < 3)", later));
    force(&project, &file("del(.card)", later));

    assert_unknown(&redo(&project, ""), "other_routing", 5);
    await_ready(&client, [3, 0, 0]);

    redo(&project, "--from 1");
    await_ready(&client, [5, 5, 0]);
    assert!(!json!(drain(&client, "a")).to_string().contains("card"));
}

#[test]
fn a_consumer_of_a_full_queue_in_another_group_gets_each_event_once() {
    let file = |rule: &str| routed(&[&format!("orders/s: {{jq: '{rule}', to: {{queue: a}}}}")]);
    let (mut broker, project) = Checkout::applied_to(three_groups(), &file("."));
    let client = broker.client();
    move_away(&project, &client, "a");
    publish_kind(&client, "order", 300);
    await_ready(&client, [300, 0, 0]);
    change_by_hand(&client, "/v1/queues/a", &json!({"max_entries": 300}));
    force(&project, &file("del(.card)"));

    // Without acks, the queue stays full.
    let lease = json!({"max": 1, "visibility_seconds": 3_600});
    let results = std::thread::scope(|scope| {
        let redo = scope.spawn(|| project.json("redo --wait 60", 0));
        let mut received = 0;
        while !redo.is_finished() && received < 250 {
            received += receive_with(&client, "a", &lease).len();
        }
        redo.join().unwrap()
    });

    let count = |field: &str| results[field].as_u64().unwrap();
    assert_eq!(
        (count("changed") + count("consumed"), count("repeated")),
        (300, 0),
        "{results}"
    );
    assert_eq!(
        results["queues"][0]["sent"],
        results["queues"][0]["retracted"]
    );
    await_ready(&client, [300 - counter(&client, "a", "leased"), 0, 0]);
    audit(&mut broker);
}

#[test]
fn a_rollback_ends_a_running_redo_with_an_error() {
    let (broker, project) = Checkout::applied(&routed(&[TO_A]));
    let client = broker.client();
    publish_kind(&client, "order", 3);
    force(
        &project,
        &routed(&[TO_B]).replace("b: {}", "b: {max_entries: 1}"),
    );

    let step = client
        .post("/v1/changes/2/redo", &json!({}))
        .with(200)
        .json();
    assert_contains(&step["obstacle"].to_string(), "is full: consume, or raise");
    project.run("rollback").ok();
    client
        .post("/v1/changes/2/redo", &json!({"after": step["next"]}))
        .fails(409, "change_ended");

    redo(&project, "");
    await_ready(&client, [3, 0, 0]);
}

#[test]
fn a_shift_of_destinations_is_one_move() {
    let file = |first: &str, second: &str| {
        routed(&[
            &format!("orders/s: {{to: {{queue: {first}}}}}"),
            &format!("orders/u: {{jq: '.u = 1', to: {{queue: {second}}}}}"),
        ])
    };
    let (broker, project) = Checkout::applied(&file("b", "c"));
    let client = broker.client();
    publish_kind(&client, "order", 2);
    consume(&client, "b", 2);
    publish_kind(&client, "order", 4);
    force(&project, &file("a", "b"));

    assert_eq!(redo(&project, "")["changed"], 4);
    await_ready(&client, [4, 4, 2]);
}

#[test]
fn the_rest_of_a_partial_redo_can_be_sent_later() {
    let file = |stage: &str| {
        let first = format!("orders/on: {{{stage}to: {{topic: next}}}}");
        routed(&[
            &first,
            "next/a: {to: {queue: a}}",
            "next/b: {to: {queue: b}}",
        ])
    };
    let (broker, project) = Checkout::applied(&file(""));
    let client = broker.client();
    publish_kind(&client, "order", 3);
    await_ready(&client, [3, 3, 0]);
    consume(&client, "a", 3);
    force(&project, &file("jq: 'del(.card)', "));

    assert_eq!(redo(&project, "")["consumed"], 3);
    assert_eq!(redo(&project, "--include-consumed")["repeated"], 3);
    await_ready(&client, [3, 3, 0]);
}
