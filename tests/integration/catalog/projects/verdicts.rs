//! The broker's verdict on a change: its outcomes, unknowns, objections and rollout.

use std::io::{BufRead as _, BufReader};
use std::time::Duration;

use millrace_tests::{assert_contains, assert_contains_all, eventually};
use serde_json::{Value, json};

use super::changes::await_rollback;
use super::handovers::by_type;
use super::{Checkout, publish_kind, routed, viewer};
use crate::scene::{counter, receive_with};

const ONWARD: &str = "orders/on: {to: {topic: next}}";
const REST: &str = "orders/rest: {unmatched: true, to: {queue: b}}";

fn of_type(kind: &str) -> String {
    format!("orders/a: {{filter: {{match: {{type: [{kind}]}}}}, to: {{queue: a}}}}")
}

fn with_admission(file: &str, rule: &str) -> String {
    file.replace(
        "orders: {}",
        &format!("orders: {{admission: {{jq: '{rule}'}}}}"),
    )
}

/// The verdict on a file, for which `plan` exits with `code`.
#[track_caller]
fn verdict(project: &Checkout, file: &str, code: i32) -> Value {
    project.edit(file);
    project.json("plan", code)["verdicts"][0].take()
}

/// The values of some fields of each item.
fn columns(items: &Value, fields: &str) -> Value {
    let row = |item: &Value| Value::from_iter(fields.split(' ').map(|field| item[field].clone()));
    items.as_array().unwrap().iter().map(row).collect()
}

fn table(verdict: &Value) -> Value {
    columns(
        &verdict["impact"]["queues"],
        "queue before after gained lost edited",
    )
}

fn unknown(verdict: &Value) -> Value {
    columns(&verdict["impact"]["unknown"], "reason count")
}

#[test]
fn a_renamed_field_is_judged_together_with_its_readers_behind_a_second_topic() {
    let old = routed(&[
        ONWARD,
        "next/tax: {jq: '{tax: (.total * 2)}', to: {queue: a}}",
    ]);
    let (broker, project) = Checkout::applied(&old);
    publish_kind(&broker.client(), "order", 30);
    let rename = ".amount = .total | del(.total)";

    let broken = verdict(&project, &with_admission(&old, rename), 3);
    assert_eq!(table(&broken), json!([["a", 30, 0, 0, 30, 0]]));
    assert_eq!(
        columns(&broken["impact"]["failing"], "name before after"),
        json!([["next/tax", 0, 30]])
    );
    assert_eq!(
        broken["objections"][0]["accept"],
        json!(["guard_exceeded:next/tax"])
    );

    let complete = with_admission(&old.replace("total", "amount"), rename);
    assert_eq!(
        table(&verdict(&project, &complete, 0)),
        json!([["a", 30, 30, 0, 0, 0]])
    );
}

#[test]
fn only_a_total_loss_that_nothing_takes_over_is_an_outage() {
    let both = of_type("paid, open");
    let (broker, project) = Checkout::applied(&routed(&[&both, REST]));
    publish_kind(&broker.client(), "paid", 25);
    publish_kind(&broker.client(), "open", 5);

    let narrowed = verdict(&project, &routed(&[&of_type("open")]), 0);
    assert_eq!(narrowed["impact"]["nowhere"], 25);
    assert_contains(
        &project.run("plan --output markdown").ok(),
        "**warning** (`lost`)",
    );

    let removed = verdict(&project, &routed(&[REST]), 0);
    assert_eq!(
        table(&removed),
        json!([["a", 30, 0, 0, 30, 0], ["b", 0, 30, 30, 0, 0]])
    );
    let typo = of_type("payd");
    verdict(
        &project,
        &routed(&[&typo, REST, "orders/c: {to: {queue: c}}"]),
        0,
    );

    let strict = routed(&[&both, REST]).replace("orders: {}", "orders: {schema: {required: [x]}}");
    assert_eq!(
        verdict(&project, &strict, 3)["objections"][0]["accept"],
        json!(["outage:orders"])
    );

    verdict(&project, &(routed(&[&typo, REST]) + "rollout: switch"), 0);
    verdict(&project, &routed(&[&typo, REST]), 3);
    project.run("apply --accept outage:b").exits(3);
    project.run("apply --accept outage:a").ok();
}

#[test]
fn a_rare_type_is_found_behind_ten_thousand_other_events() {
    let file = |to: &str| {
        routed(&[
            ONWARD,
            &format!("next/all: {{to: {{queue: {to}}}}}"),
            "next/refunds: {filter: {match: {type: [refund]}}, jq: '.total * 2', to: {queue: c}}",
        ])
    };
    let (broker, project) = Checkout::applied(&file("a"));
    publish_kind(&broker.client(), "refund", 3);
    publish_kind(&broker.client(), "click", 10_050);

    let found = verdict(&project, &file("b").replace("total", "totl"), 3);
    assert_eq!(found["impact"]["rare"], 3);
    assert_eq!(unknown(&found), json!([["not_sampled", 50]]));
    assert_eq!(
        found["objections"][0]["detail"],
        "all 3 events of one type would fail"
    );

    project.edit(&file("a").replace("total", "totl"));
    assert_contains(
        &project.run("apply --last 100").exits(3).stderr,
        "3 of 3 events would fail",
    );
}

#[test]
fn events_altered_by_admission_are_unknown_and_get_a_guard() {
    let file = |rule| with_admission(&routed(&["orders/a: {to: {queue: a}}"]), rule);
    let (broker, project) = Checkout::applied(&file("del(.card)"));
    publish_kind(&broker.client(), "order", 7);

    let redacted = verdict(&project, &file(".total += 1"), 0);
    assert_eq!(unknown(&redacted), json!([["after_admission", 7]]));
    project.run("apply --now").ok();

    let altered = verdict(&project, &file(".total += 2"), 0);
    assert_eq!(unknown(&altered), json!([["other_admission", 7]]));
    assert_eq!(table(&altered), json!([]));
    assert_contains(&altered["rollout"]["text"].to_string(), "guarded switch");
}

#[test]
fn events_from_before_the_admission_are_judged_in_the_form_that_it_gives_them() {
    let file = |admission: &str, rule: &str| {
        let subscription = format!("orders/a: {{jq: '{rule}', to: {{queue: a}}}}");
        with_admission(&routed(&[&subscription]), admission)
    };
    let (broker, project) = Checkout::applied(&routed(&["orders/a: {to: {queue: a}}"]));
    publish_kind(&broker.client(), "order", 20);

    // Another admission stores five more, and the one in force refuses the first two of all.
    project.edit(&file("del(.card)", "."));
    project.run("apply --now").ok();
    publish_kind(&broker.client(), "order", 5);
    let rename =
        r#"if .card and .total < 2 then error("no") else {amount: (.amount // .total)} end"#;
    project.edit(&file(rename, "."));
    project.run("apply --now --accept guard_exceeded").ok();

    // The new rule would fail on every stored form.
    let halved = verdict(&project, &file(rename, "{half: (.amount / 2)}"), 0);
    assert_eq!(table(&halved), json!([["a", 23, 23, 0, 0, 23]]));
    assert_eq!(unknown(&halved), json!([["other_admission", 2]]));
    assert_eq!(halved["objections"], json!([]));
}

#[test]
fn a_plan_repeats_no_step_that_a_replaced_admission_has_taken() {
    let file =
        |admission: &str, subscription: &str| with_admission(&routed(&[subscription]), admission);
    let all = "orders/a: {to: {queue: a}}";
    let (broker, project) = Checkout::applied(&file(".total += 100", all));
    publish_kind(&broker.client(), "order", 7);
    let admission = ".total += 100 | del(.card)";
    project.edit(&file(admission, all));
    project.run("apply --now").ok();

    let small = "orders/a: {jq: 'select(.total < 200)', to: {queue: a}}";
    let filtered = verdict(&project, &file(admission, small), 0);
    assert_eq!(filtered["impact"]["reached"], 7, "{filtered}");
    assert_eq!(filtered["impact"]["nowhere"], 0, "{filtered}");
}

#[test]
fn a_replay_needs_consent_to_send_what_the_admission_removes() {
    let file = |start: u64, rule: &str| {
        let late = format!(
            "orders/late: {{run: from_events, start: {{sequence: {start}}}, jq: '{rule}', \
             to: {{queue: b}}}}"
        );
        with_admission(&routed(&[&late]), "del(.card)")
    };
    let (broker, project) = Checkout::applied(&routed(&[]));
    publish_kind(&broker.client(), "order", 4);
    project.edit(&with_admission(&routed(&[]), "del(.card)"));
    project.run("apply --now").ok();
    publish_kind(&broker.client(), "order", 3);

    let later = verdict(&project, &file(5, "."), 0)["warnings"].to_string();
    assert_contains(&later, "it sends 3 messages");
    assert!(!later.contains("as stored"), "{later}");

    let redacted = verdict(&project, &file(1, "{total}"), 0)["warnings"].to_string();
    assert_contains_all(&redacted, &["it sends 7 messages", "are sent as stored"]);

    project.edit(&file(1, "{number: .card}"));
    let refusal = project.run("apply").exits(3).stderr;
    assert_contains_all(&refusal, &["sends 4 stored events", "exposed:orders/late"]);
    project.run("apply --accept exposed:orders/late").ok();

    for by_hand in [
        "subscription replay orders late --from 1",
        "subscription create orders other --to c --run from-events --start 1",
    ] {
        let stderr = broker.cli(by_hand).run().exits(0).stderr;
        assert_contains(&stderr, "replayed as they are stored");
    }
}

#[test]
fn a_missing_right_is_counted_and_hides_the_names() {
    let old = routed(&[
        &of_type("order"),
        "orders/secret: {unmatched: true, to: {queue: c}}",
    ]);
    let (broker, project) = Checkout::applied(&old);
    let client = broker.client();
    publish_kind(&client, "order", 9);

    let body = json!({
        "plan": true,
        "requests": [],
        "review": {"members": [{"topic": "orders", "subscription": "a", "removed": true}]},
    });
    let hidden = ["subscription/orders/secret", "queue/c"];
    let deny = json!({"effect": "deny", "actions": ["*"], "resources": hidden});
    let peek = json!({"effect": "allow", "actions": ["topic:peek"], "resources": ["*"]});
    let [blind, partial] =
        [("blind", json!([deny])), ("partial", json!([deny, peek]))].map(|(name, statements)| {
            let user = client.with_token(&viewer(&client, name, &statements));
            user.post("/v1/dry-run", &body).with(200).json()["verdict"].take()
        });

    assert_eq!(unknown(&blind), json!([["forbidden", 9]]));
    assert_eq!(table(&blind), json!([]));
    assert_eq!(unknown(&partial), json!([["hidden", 1]]));
    assert_eq!(table(&partial), json!([["a", 9, 0, 0, 9, 0]]));
    assert!(!partial.to_string().contains("secret"), "{partial}");
    project.assert_in_sync();
}

#[test]
fn a_removed_window_is_an_objection_and_a_longer_one_no_loss() {
    let file = |stages: &str| {
        routed(&[&format!(
            "orders/s: {{run: from_events, plugins: [{stages}], to: {{queue: a}}}}"
        )])
    };
    let window = "{name: window, version: 1.0.0, config: {mode: batch, seconds: 3000}}";
    let (broker, project) = Checkout::applied(&file(window));
    let client = broker.client();
    publish_kind(&client, "order", 30);
    eventually("the cursor", Duration::from_secs(60), || {
        client.read("/v1/topics/orders/subscriptions/s/cursor")["lag"] == 0
    });

    let longer = verdict(&project, &file(&window.replace("3000", "4000")), 0);
    assert_eq!(
        columns(&longer["impact"]["queues"], "before after lost"),
        json!([[1, 1, 0]])
    );
    assert_eq!(unknown(&longer), json!([["empty_state", 30]]));
    assert!(!project.run("plan").ok().contains("no longer go"));

    assert_eq!(
        verdict(&project, &file(""), 3)["objections"][0]["code"],
        "stranded"
    );
    project.run("apply --accept stranded").ok();
}

#[test]
fn events_that_move_between_fifo_queues_get_no_canary() {
    let file = |to: &str| {
        routed(&[&format!("orders/s: {{to: {{queue: {to}}}}}")])
            .replace("a: {}, b: {}", "a: {kind: fifo}, b: {kind: fifo}")
    };
    let (broker, project) = Checkout::applied(&file("a"));
    publish_kind(&broker.client(), "order", 200);

    let steps = |to| verdict(&project, &file(to), 0)["rollout"]["options"]["steps"].take();
    assert_eq!(steps("b"), Value::Null);
    assert_eq!(steps("c"), json!([10, 50, 100]));
}

#[test]
fn the_guard_finds_an_outage_that_the_plan_had_no_events_for() {
    let (broker, project) = Checkout::applied(&routed(&[&of_type("paid")]));
    project.edit(&(routed(&[&of_type("payd")]) + "rollout: {mode: switch, guard: {seconds: 1}}"));
    project.run("apply --wait 0").exits(4);

    let client = broker.client();
    publish_kind(&client, "paid", 30);
    assert_contains(&await_rollback(&client), "lost all 30 events");
    project.run("redo").ok();
    assert_eq!(counter(&client, "a", "ready"), 30);
}

#[test]
fn the_doctor_names_a_queue_whose_deliveries_stopped_at_a_change() {
    let (broker, project) = Checkout::applied(&by_type(&[("a", "paid"), ("b", "paid")]));
    let client = broker.client();
    publish_kind(&client, "paid", 30);
    project.edit(&by_type(&[("a", "payd"), ("b", "paid, open")]));
    project.run("apply --accept outage").ok();
    publish_kind(&client, "paid", 30);

    project.edit(&by_type(&[("a", "payed"), ("b", "paid, open")]));
    project.run("apply").ok();
    publish_kind(&client, "paid", 30);

    let report = project.run("doctor").stdout;
    assert_eq!(
        report.matches("deliveries stopped at change 2").count(),
        1,
        "{report}"
    );
    project.edit(&by_type(&[("a", "paid"), ("b", "paid")]));
    project.run("apply").ok();
    assert!(!project.run("doctor").stdout.contains("deliveries stopped"));
}

#[test]
#[ignore = "takes seconds of CPU time; run by tests/run integration"]
fn an_apply_waits_while_the_node_is_busy_and_a_plan_ends_with_its_client() {
    let file = |rule: &str| routed(&[&format!("orders/s: {{jq: '{rule}', to: {{queue: a}}}}")]);
    let (broker, project) = Checkout::applied(&file("."));
    let client = broker.client();
    publish_kind(&client, "order", 2_000);

    let slow = Checkout::new(broker.url(), &file("last(range(3000))"));
    let mut plans = Vec::from_iter((0..4).map(|_| slow.command("plan").spawn()));
    let probe = json!({"requests": [], "review": {"members": [{"topic": "next"}]}});
    eventually("the limit", Duration::from_secs(60), || {
        client.post("/v1/dry-run", &probe).status == 429
    });

    project.edit(&file(".totl * 2"));
    let mut apply = project.command("apply --last 20").spawn();
    let mut errors = BufReader::new(apply.stderr.take().unwrap()).lines();
    assert_contains(&errors.next().unwrap().unwrap(), "waiting to backtest");

    for plan in &mut plans {
        plan.kill().unwrap();
        plan.wait().unwrap();
    }
    assert_contains(
        &String::from_iter(errors.map(Result::unwrap)),
        "20 of 20 events would fail",
    );
    assert_eq!(apply.wait().unwrap().code(), Some(3));
}

#[test]
#[ignore = "takes seconds of CPU time; run by tests/run integration"]
fn a_large_plan_fits_a_comment_and_keeps_its_warnings() {
    let (broker, project) = Checkout::applied(&routed(&[]));
    receive_with(&broker.client(), "c", &json!({}));
    project.edit(&routed(&[]).replace(", c: {}", ""));
    eventually("the series", Duration::from_secs(60), || {
        project.run("plan").ok().contains("had consumers")
    });

    let label = "x".repeat(100);
    let queues = Vec::from_iter(
        (0..900).map(|number| format!("queue-{number}: {{labels: {{note: {label}}}}}")),
    );
    project.edit(&routed(&[]).replace("c: {}", &queues.join(", ")));

    let comment = project.run("plan --output markdown").ok();
    assert!(comment.len() < 60_000, "{}", comment.len());
    assert_contains_all(
        &comment,
        &["900 to create", "Not shown", "**warning** (`consumers`)"],
    );
}

#[test]
fn an_outage_behind_a_window_is_an_objection() {
    let window = "orders/w: {run: from_events, to: {topic: next}, \
                  plugins: [{name: window, version: 1.0.0, config: {mode: batch, seconds: 3000}}]}";
    let (broker, project) = Checkout::applied(&routed(&[window, "next/a: {to: {queue: a}}"]));
    publish_kind(&broker.client(), "order", 30);

    let typo = of_type("digets").replace("orders", "next");
    let found = verdict(&project, &routed(&[window, &typo]), 3);
    assert_eq!(found["objections"][0]["accept"], json!(["outage:a"]));
    assert_eq!(found["impact"]["reached"], 30);
}

#[test]
fn events_that_a_topic_does_not_retain_are_unknown_and_get_a_guard() {
    let file =
        |kind| routed(&[&of_type(kind)]).replace("orders: {}", "orders: {retention_bytes: 0}");
    let (broker, project) = Checkout::applied(&file("paid"));
    publish_kind(&broker.client(), "paid", 20);

    let found = verdict(&project, &file("payd"), 0);
    assert_eq!(unknown(&found), json!([["not_retained", 20]]));
    assert_contains(&found["rollout"]["text"].to_string(), "guarded switch");
}
