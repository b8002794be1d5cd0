//! The version of jq that a rule gets when it names none.

use millrace_tests::{Broker, assert_contains};
use serde_json::{Value, json};

use super::{Checkout, change_by_hand, publish_orders, routed, totals};
use crate::scene::create_token;

const NEWEST: &str = "1.3.0";
const RULE: &str = "/v1/topics/orders/subscriptions/s";

fn file(expression: &str) -> String {
    routed(&[&format!(
        "orders/s: {{jq: '{expression}', to: {{queue: a}}}}"
    )])
}

fn stage(version: &str, expression: &str) -> Value {
    json!({"name": "jq", "version": version, "config": {"expression": expression}})
}

/// Returns a file with a pipeline whose first stage never changes.
fn pipeline(second: &str) -> String {
    let stages = format!("[{{jq: '.a = 1'}}, {{jq: '{second}'}}]");
    routed(&[&format!(
        "orders/s: {{plugins: {stages}, to: {{queue: a}}}}"
    )])
}

fn upgrade_by_hand(broker: &Broker) {
    broker
        .cli("plugin deploy --jq-version 1.3.0 --on orders/s")
        .ok();
}

fn version(broker: &Broker) -> Value {
    broker.client().read(RULE)["plugin"]["version"].take()
}

/// Applies a file with jq 1.1.0, as earlier releases did, and then leaves the version open.
fn applied_with_old_jq(file: &str) -> (Broker, Checkout) {
    let (broker, project) = Checkout::applied(&format!("{file}jq_version: 1.1.0\n"));
    project.edit(file);
    (broker, project)
}

#[test]
fn a_rule_keeps_its_version_until_it_is_edited_and_gets_it_back_with_a_revert() {
    let (broker, project) = applied_with_old_jq(&file(".a = 1"));
    publish_orders(&broker.client(), totals(0..20));
    project.assert_in_sync();

    project.edit(&file(".a = 2"));
    let plan = project.run("plan").ok();
    assert!(!plan.contains("jq_version"), "{plan}");
    project.run("apply --now").ok();
    assert_eq!(version(&broker), NEWEST);
    project.assert_in_sync();

    project.edit(&file(".a = 1"));
    assert_contains(&project.run("plan").ok(), "restores the previous version");
    project.run("apply").ok();
    assert_eq!(version(&broker), "1.1.0");
    project.assert_in_sync();
}

#[test]
fn each_stage_of_a_pipeline_or_admission_has_its_own_version() {
    let file = |second: &str| {
        let stages = format!("[{{jq: '.a = 1'}}, {{jq: '{second}'}}]");
        let rule = format!("orders/s: {{plugins: {stages}, to: {{queue: a}}}}");
        routed(&[&rule]).replace("next: {}", &format!("next: {{admission: {stages}}}"))
    };
    let (broker, project) = applied_with_old_jq(&file(".b = 1"));
    let client = broker.client();

    for (second, expected) in [(".b = 2", NEWEST), (".b = 1", "1.1.0")] {
        project.edit(&file(second));
        project.run("apply --now").ok();

        let stages = json!([stage("1.1.0", ".a = 1"), stage(expected, second)]);
        assert_eq!(client.read(RULE)["plugins"], stages);
        let admission = client.read("/v1/topics/next")["admission"].take();
        assert_eq!(json!([admission["plugin"], admission["then"][0]]), stages);
    }
}

#[test]
fn a_removed_subscription_returns_with_its_version() {
    let (broker, project) = applied_with_old_jq(&file("."));
    project.edit(&routed(&[]));
    project.run("apply --now").ok();

    project.edit(&file("."));
    project.run("apply").ok();
    assert_eq!(version(&broker), "1.1.0");
}

#[test]
fn a_rolled_back_edit_stays_out_whatever_versions_run() {
    let (broker, project) = applied_with_old_jq(&pipeline(".b = 1"));
    project.edit(&(pipeline(".b = 2") + "jq_version: 1.1.0"));
    project.run("apply --now").ok();
    project.run("rollback").ok();

    project.edit(&pipeline(".b = 2"));
    project.run("apply").exits(3);
    upgrade_by_hand(&broker);
    project.run("apply").exits(3);
    project.edit(&(pipeline(".b = 2") + "jq_version: 1.3.0"));
    project.run("apply").exits(3);

    let second = broker.client().read(RULE)["plugins"][1].take();
    assert_eq!(second, stage(NEWEST, ".b = 1"));
}

#[test]
fn an_upgrade_by_hand_is_neither_drift_nor_a_conflict() {
    let (broker, project) = applied_with_old_jq(&file(".a = 1"));
    let upgraded = json!({"plugin": stage(NEWEST, ".a = 1")});
    change_by_hand(&broker.client(), RULE, &upgraded);
    project.assert_in_sync();

    project.edit(&file(".a = 2"));
    project.run("apply --now").ok();
    assert_eq!(
        broker.client().read(RULE)["plugin"],
        stage(NEWEST, ".a = 2")
    );
}

#[test]
fn an_edit_by_hand_stays_drift_after_an_upgrade_by_hand() {
    for edit in [
        json!({"plugins": [stage(NEWEST, ".a = 1"), stage(NEWEST, ".b = 3")]}),
        json!({"to": {"queue": "b"}}),
    ] {
        let (broker, project) = applied_with_old_jq(&pipeline(".b = 1"));
        upgrade_by_hand(&broker);
        change_by_hand(&broker.client(), RULE, &edit);
        let edited = broker.client().read(RULE);

        project.run("apply").ok();
        let kept = broker.client().read(RULE);
        assert_eq!(
            [&kept["plugins"], &kept["to"]],
            [&edited["plugins"], &edited["to"]]
        );
    }
}

#[test]
fn a_command_warns_when_its_jq_replaces_a_whole_pipeline() {
    let rules = "{rules: [{action: remove, paths: [/card]}]}";
    let stages =
        format!("[{{name: field-redactor, version: 1.0.0, config: {rules}}}, {{jq: '.'}}]");
    let rule = format!("orders/s: {{plugins: {stages}, to: {{queue: a}}}}");
    let (broker, _) = Checkout::applied(&routed(&[&rule]));

    let deployed = broker.cli("plugin deploy jq --on orders/s").run().exits(0);
    assert_contains(&deployed.stderr, "whole pipeline (field-redactor | jq)");
}

#[test]
fn a_named_version_is_an_edit_that_the_plan_shows() {
    let (broker, project) = Checkout::applied(&file("."));
    assert_eq!(version(&broker), NEWEST);

    project.edit(&(file(".") + "jq_version: 1.1.0"));
    assert_contains(&project.run("plan").ok(), "jq_version: 1.3.0 -> 1.1.0");
    project.run("apply").ok();
    assert_eq!(version(&broker), "1.1.0");

    project.edit(&(file(".id |= sha256") + "jq_version: 1.1.0"));
    assert_contains(&project.run("plan").failed(), "jq_version: 1.2.0");
}

#[test]
fn a_cluster_at_format_5_gets_the_newest_version_that_it_can_run() {
    let (broker, _) = Checkout::applied_at_format_5(&file("."));
    assert_eq!(version(&broker), "1.1.0");
}

#[test]
#[ignore = "takes seconds of CPU time; run by tests/run integration"]
fn commands_choose_like_a_project_file() {
    let (broker, _) = applied_with_old_jq(&file(".a"));
    for (command, expected) in [
        ("subscription update orders s --jq .a", "1.1.0"),
        ("plugin deploy --on orders/s --jq .b", NEWEST),
        ("plugin deploy --on orders/s --jq .a", "1.1.0"),
        ("subscription update orders s --jq .c", NEWEST),
        ("subscription update orders s --jq .a", "1.1.0"),
        (
            "plugin deploy --on orders/s --jq .d --jq-version 1.2.0",
            "1.2.0",
        ),
        ("plugin deploy --on orders/s --jq .e", "1.2.0"),
        ("plugin deploy --on orders/s --jq .a", "1.1.0"),
    ] {
        broker.cli(command).run().ok();
        assert_eq!(version(&broker), expected, "{command}");
    }
}

#[test]
fn a_user_who_may_not_list_plugins_gets_the_newest_version_too() {
    let (broker, _) = Checkout::applied(&routed(&[]));
    let client = broker.client();
    let actions = ["subscription:*", "topic:*", "queue:*", "plugin:use"];
    let policy = json!({"statements": [{"actions": actions, "resources": ["*"]}]});
    client.create("/v1/policies/rules", &policy);
    client.create("/v1/users/author", &json!({"policies": ["rules"]}));

    let create = broker.cli("subscription create orders s --to a --jq .a");
    let token = create_token(&client, "author");
    create.token(Some(&token)).ok();
    assert_eq!(version(&broker), NEWEST);
}
