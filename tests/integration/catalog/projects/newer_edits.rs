//! A `rollback` or `redo` without a number, after an edit outside the project file.

use millrace_tests::{Broker, Client, assert_contains, assert_contains_all};
use serde_json::json;

use super::handovers::arrivals;
use super::lookups::{customers, with_table};
use super::{Checkout, change_by_hand, routed};

const MAIL: &str = "/v1/topics/next/subscriptions/mail";

fn file(queue: &str) -> String {
    routed(&[
        &format!("orders/route: {{to: {{queue: {queue}}}}}"),
        "next/mail: {jq: '.', to: {queue: c}}",
    ])
}

/// Change 2 has moved the orders from `a` to `b`, where they belong.
fn after_a_fix() -> (Broker, Checkout) {
    let (broker, project) = Checkout::applied(&file("a"));
    project.edit(&file("b"));
    project.run("apply").ok();
    (broker, project)
}

fn edit_in_console(client: &Client, subscription: &str) {
    let config = json!({"filter": {"match": {"type": ["mial"]}}, "to": {"queue": "c"}});
    let member = json!({"topic": "next", "subscription": subscription, "config": config});
    client
        .post("/v1/changes", &json!({"members": [member]}))
        .expect(201);
}

#[test]
#[ignore = "takes seconds of CPU time; run by tests/run integration"]
fn a_newer_edit_of_the_projects_routing_stops_a_bare_rollback_or_redo() {
    let by_hand = ["--overwrite subscription/next/mail", "--on next/mail"];
    let edits = [
        ("console", ["rollback", " 3`"]),
        ("subscription update next/mail --jq empty", by_hand),
        ("subscription update next/mail --on-failure reject", by_hand),
        ("plugin deploy --on next/mail --jq empty", by_hand),
        (
            "plugin deploy --on next/mail --jq empty --mode shadow",
            by_hand,
        ),
    ];

    for (edit, [for_rollback, for_redo]) in edits {
        let (broker, project) = after_a_fix();
        let client = broker.client();
        match edit {
            "console" => edit_in_console(&client, "mail"),
            command => drop(project.run(command).ok()),
        }

        for (command, advice) in [
            ("rollback", for_rollback),
            ("rollback --project p", for_rollback),
            ("redo", for_redo),
        ] {
            let refusal = project.run(command).exits(2).stderr;
            assert_contains_all(&refusal, &["next/mail", advice, "If you mean change 2"]);
        }
        assert_eq!(arrivals(&client), [0, 200]);

        project.run("rollback 2").ok();
        assert_eq!(arrivals(&client), [200, 0]);
    }
}

#[test]
fn a_pause_or_an_older_edit_does_not_stop_a_bare_rollback() {
    let (broker, project) = Checkout::applied(&file("a"));
    let client = broker.client();
    project.run("subscription update next/mail --jq empty").ok();
    project.edit(&file("b"));
    project.run("apply").ok();
    project.run("topic update next --label team=shop").ok();
    project.run("subscription pause orders/route").ok();

    let notes = project.run("rollback").exits(0).stderr;
    assert!(!notes.contains("newer edit"), "{notes}");
    assert_eq!(client.read("/v1/changes/2")["state"], "rolled_back");
}

#[test]
fn a_bare_rollback_names_the_newer_edits_of_others() {
    let (broker, project) = after_a_fix();
    let client = broker.client();
    edit_in_console(&client, "theirs");
    let plain = json!({"to": {"queue": "c"}});
    client.create("/v1/topics/next/subscriptions/manual", &plain);

    let notes = project.run("rollback").exits(0).stderr;
    let phrases = ["taking change 2", "change 3 (next/theirs)", "next/manual"];
    assert_contains_all(&notes, &phrases);
    assert_eq!(arrivals(&client), [200, 0]);
}

#[test]
fn a_bare_rollback_ends_a_trial_despite_a_newer_edit() {
    let (broker, project) = Checkout::applied(&file("a"));
    let client = broker.client();
    project.edit(&(file("b") + "rollout: {mode: canary}"));
    project.run("apply --wait 0").exits(4);
    change_by_hand(&client, MAIL, &json!({"to": {"queue": "a"}}));

    assert_contains(&project.run("rollback").exits(0).stderr, "next/mail");
    assert_eq!(arrivals(&client), [200, 0]);
    project.run("redo").ok();
}

#[test]
fn a_bare_rollback_says_that_it_takes_a_push() {
    let (_broker, project) = with_table();
    project.write("export.csv", customers(21));
    project
        .run("lookup push customers export.csv --deploy")
        .ok();

    let notes = project.run("rollback").exits(0).stderr;
    let phrases = ["taking change 2, the push of lookup customers", "--project"];
    assert_contains_all(&notes, &phrases);
}
