//! A queue's delay or push URL that changes together with the rule that feeds it.

use std::time::Duration;

use millrace_tests::{
    Broker, Cli, assert_contains, assert_contains_all, closed_address, eventually,
};
use serde_json::{Value, json};

use super::{Checkout, publish_orders, routed, totals, viewer};
use crate::scene::counter;

const DELAYED: &str = "{delay_seconds: 7200}";

/// Returns a file whose rule feeds the queue `a`, directly or through another topic.
fn file(is_direct: bool, rule: &str, settings: &str) -> String {
    let to = if is_direct { "queue: a" } else { "topic: next" };
    let subscriptions = [
        &format!("orders/a: {{jq: '{rule}', to: {{{to}}}}}"),
        "next/a: {to: {queue: a}}",
    ];
    routed(&subscriptions).replace("{a: {}", &format!("{{a: {settings}"))
}

fn busy(file: &str) -> (Broker, Checkout) {
    let (broker, project) = Checkout::applied(file);
    publish_orders(&broker.client(), totals(0..300));
    (broker, project)
}

/// Runs the command that a rollback has printed to restore a queue.
fn restore(notes: &str) {
    let line = notes.lines().find(|line| line.contains("queue update"));
    let words = line.expect(notes).split_whitespace().skip(1);
    Cli::new(&Vec::from_iter(words)).ok();
}

fn codes(remarks: &Value) -> Vec<&Value> {
    let remarks = remarks.as_array().unwrap().iter();
    remarks.map(|remark| &remark["code"]).collect()
}

#[test]
fn a_delay_that_moves_into_its_rule_is_a_guarded_switch() {
    for is_direct in [true, false] {
        let (broker, project) = busy(&file(is_direct, ".", DELAYED));
        let client = broker.client();
        project.edit(&file(is_direct, "delay(7200)", "{}"));

        let applied = project.run("apply --wait 0").exits(4).stdout;
        let warning = "warning: queue a gets its new `delay_seconds`";
        assert_contains_all(&applied, &["rollout: guarded switch", warning]);
        assert_eq!(client.read("/v1/queues/a")["delay_seconds"], 0);
        publish_orders(&client, totals(0..100));
        assert_eq!(counter(&client, "a", "ready"), 0);

        let notes = project.run("rollback").exits(0).stderr;
        assert_eq!(client.read("/v1/queues/a")["delay_seconds"], 0);
        restore(&notes);
        publish_orders(&client, totals(0..100));
        assert_eq!(counter(&client, "a", "ready"), 0);
        assert_eq!(client.read("/v1/changes/2")["former_queues"], json!(null));
    }
}

#[test]
fn an_apply_that_is_rolled_back_prints_how_to_restore_its_queue() {
    for is_direct in [true, false] {
        let (broker, project) = busy(&file(is_direct, ".", DELAYED));
        let client = broker.client();
        project.edit(&file(
            is_direct,
            "if .total < 300 then . else error end",
            "{}",
        ));

        let apply = project.command("apply").spawn();
        let delay = || client.read("/v1/queues/a")["delay_seconds"].clone();
        eventually("the switch", Duration::from_secs(60), || delay() == 0);
        publish_orders(&client, totals(300..400));

        let output = apply.wait_with_output().unwrap();
        assert_eq!(output.status.code(), Some(3));
        restore(&String::from_utf8(output.stderr).unwrap());
        assert_eq!(delay(), 7200);
    }
}

#[test]
fn a_rollback_names_the_former_push_url_to_those_who_may_read_the_queue() {
    let address = closed_address();
    let url = |path: &str| format!("http://{address}/{path}");
    let pushing = |path: &str| format!("{{push: {{url: '{}', paused: true}}}}", url(path));
    let (mut broker, project) = Checkout::applied(&file(true, ".", &pushing("v1")));
    project.edit(&file(true, "{total}", &pushing("v2")));
    assert_contains(&project.run("apply").ok(), "its new `push.url`");

    let client = broker.client();
    let denial = json!([{"effect": "deny", "actions": ["queue:get"], "resources": ["*"]}]);
    let outsider = client.with_token(&viewer(&client, "outsider", &denial));
    assert_eq!(outsider.read("/v1/changes/2")["former_queues"], json!(null));

    let client = broker.kill_and_restart();
    let project = Checkout::new(broker.url(), "project: p");
    restore(&project.run("rollback").exits(0).stderr);
    assert_eq!(client.read("/v1/queues/a")["push"]["url"], url("v1"));
}

#[test]
fn queue_settings_are_a_mixture_only_in_a_canary_or_shadow() {
    let (_broker, project) = busy(&file(true, ".", DELAYED));
    for (rollout, flags, objections) in [
        ("{mode: canary}", "", &["mixed"][..]),
        ("{steps: [50, 100]}", "", &["mixed"]),
        ("{mode: shadow}", "", &["mixed"]),
        ("{mode: shadow}", " --accept mixed", &[]),
        ("{mode: shadow}", " --now", &[]),
        ("{guard: {seconds: 5}}", "", &[]),
        ("switch", "", &[]),
    ] {
        project.edit(&format!(
            "{}rollout: {rollout}",
            file(true, "delay(7200)", "{}")
        ));
        let code = if objections.is_empty() { 0 } else { 3 };
        let plan = project.json(&format!("plan{flags}"), code);
        assert_eq!(codes(&plan["verdicts"][0]["objections"]), objections);
        assert_contains(&plan["verdicts"].to_string(), "queue a gets its new");
    }

    project.edit(&file(true, "error", "{}"));
    let plan = project.json("plan", 3);
    assert_eq!(
        codes(&plan["verdicts"][0]["objections"])[0],
        "guard_exceeded"
    );
}

#[test]
fn the_settings_of_other_queues_leave_a_canary_as_it_is() {
    let (broker, project) = busy(&file(true, ".", "{}"));
    let edited = file(true, "{total, n: 1}", "{visibility_seconds: 5}");
    project.edit(&edited.replace("b: {}", &format!("b: {DELAYED}")));

    let applied = project.run("apply --wait 0").exits(4).stdout;
    assert_contains(&applied, "rollout: canary 10 %");
    assert!(!applied.contains("gets its new"), "{applied}");
    let change = broker.client().read("/v1/changes/2");
    assert_eq!(change["former_queues"], json!(null));
}
