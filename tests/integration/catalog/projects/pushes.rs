//! `lookup push --deploy`, on the subscriptions of a project.

use std::time::Duration;

use millrace_tests::{
    Broker, Finished, assert_contains, assert_contains_all, cli, closed_address, eventually,
};
use serde_json::json;

use super::lookups::{ROUTING, customers, in_force, publish, with_table};
use super::{Checkout, publish_kind, publish_orders, viewer};
use crate::scene::{await_counter, create_token, drain};

/// A subscription that can be paused, to append to a project file.
const LATER: &str = r#"  orders/later:
    run: from_events
    lookups: [customers]
    jq: 'lookup("customers"; .customer).plan'
    to: {queue: refunds}
"#;

/// A project that leaves the table to the broker, which has it as the version `full`.
fn with_external_table(file: &str) -> (Broker, Checkout) {
    let broker = Broker::start();
    let project = Checkout::new(broker.url(), file);
    assert_contains(
        &project.run("plan").exits(1).stderr,
        "neither the file nor the broker has",
    );

    push(&project, "full", 20, "").exits(0);
    project.run("apply").ok();
    (broker, project)
}

fn push(project: &Checkout, version: &str, count: u32, flags: &str) -> Finished {
    project.write("export.csv", customers(count));
    let line = format!("lookup push customers export.csv --version {version} --deploy {flags}");
    project.run(line.trim_end())
}

#[test]
fn a_half_empty_export_is_stopped_and_an_unchecked_guard_has_not_passed() {
    let (broker, project) = with_external_table(ROUTING);
    let client = broker.client();
    let guard = "--fail-if changed>5%";

    let unchecked = push(&project, "more", 21, guard).exits(3).stderr;
    assert_contains_all(
        &unchecked,
        &["could not be checked", "--accept unchecked:orders/route"],
    );

    publish(&client);
    let guard = format!("{guard} --accept unchecked:refunds/enrich");
    let stopped = push(&project, "half", 10, &format!("{guard} --accept shrunk"))
        .exits(3)
        .text();
    assert_contains_all(
        &stopped,
        &[
            "10 removed",
            "10 move from pro to free",
            "changed>5% is met",
        ],
    );
    assert_contains(
        &push(&project, "half", 10, "").exits(3).stderr,
        "--accept shrunk",
    );

    push(&project, "more", 21, &format!("{guard} --dry-run")).exits(0);
    assert_eq!(in_force(&client, "customers"), ["full"]);
    push(&project, "more", 21, &guard).exits(0);
    assert_eq!(in_force(&client, "customers"), ["more"]);
}

#[test]
fn a_guard_cannot_vouch_for_what_an_admission_has_refused() {
    let expression = r#"if lookup("customers"; .customer) then error("blocked") else . end"#;
    let admission = json!({"jq": expression, "lookups": ["customers"]});
    let file = json!({"project": "p", "topics": {"orders": {"admission": admission}}});
    let (broker, project) = with_external_table(&file.to_string());
    let client = broker.client();
    publish_orders(&client, [json!({"customer": "welcome"})].into_iter());

    let stopped = push(&project, "fewer", 15, "--fail-if changed>0").exits(3);
    assert_contains(&stopped.stderr, "--accept unchecked:orders");
    assert_eq!(in_force(&client, "customers"), ["full"]);
}

#[test]
fn all_pins_move_in_one_change_that_can_be_redone_and_rolled_back() {
    let (broker, project) = with_table();
    let client = broker.client();
    let before = in_force(&client, "customers");
    publish(&client);

    let pushed = push(&project, "fewer", 18, "").ok();
    assert_contains_all(&pushed, &["millrace redo", "millrace rollback"]);
    assert_eq!(client.read("/v1/changes/2")["member_count"], 2);
    assert_eq!(in_force(&client, "customers"), ["fewer"]);

    let redo = project.run("redo --dry-run").ok();
    assert_contains_all(
        &redo,
        &[
            "change 2: would correct 2",
            "-> fewer",
            "a customer who has moved",
        ],
    );

    let elsewhere = tempfile::TempDir::new().unwrap();
    let rollback = cli("rollback")
        .server(broker.url())
        .dir(elsewhere.path())
        .ok();
    assert_contains(
        &rollback,
        "lookup customers goes back too: from version fewer",
    );
    assert_eq!(in_force(&client, "customers"), before);
    project.assert_in_sync();
}

#[test]
fn a_push_and_an_apply_wait_for_each_others_trial() {
    let (broker, project) = with_external_table(ROUTING);
    let client = broker.client();
    let edited = ROUTING.replace("\"free\")", "\"pro\")");

    project.edit(&format!("{edited}rollout: {{mode: shadow}}"));
    project.run("apply --wait 0").exits(4);
    assert_contains(
        &push(&project, "next", 21, "--wait 0").exits(4).stderr,
        "must first be promoted",
    );
    project.edit(ROUTING);
    project.run("apply").ok();

    // With this much traffic, the push gets a canary.
    publish_kind(&client, "order", 200);
    push(&project, "next", 21, "--wait 0").exits(4);
    let trial = client.read("/v1/changes?limit=1")["items"][0]["number"].take();
    project.run("apply").ok();
    project.edit(&edited);
    project.run("apply --wait 0").exits(4);
    assert_eq!(
        client.read(&format!("/v1/changes/{trial}"))["state"],
        "running"
    );

    push(&project, "next", 21, "--now").exits(0);
    assert_eq!(
        client.read(&format!("/v1/changes/{trial}"))["state"],
        "promoted"
    );
    project.run("apply --now").ok();
    assert_eq!(in_force(&client, "customers"), ["next"]);
}

#[test]
fn a_link_moves_after_the_change_and_a_hidden_user_stops_it() {
    let link = json!({"out": {
        "direction": "outbound", "local": {"topic": "refunds"}, "paused": true,
        "remote": {"urls": [format!("http://{}", closed_address())], "topic": "far"},
        "plugins": [{"jq": ".", "lookups": ["customers"]}],
    }});
    let (broker, project) = with_external_table(&format!("{ROUTING}links: {link}"));
    let client = broker.client();

    let hidden_resources = ["topic/refunds", "subscription/refunds/*"];
    let statements = json!([
        {"actions": ["*"], "resources": ["*"]},
        {"effect": "deny", "actions": ["*"], "resources": hidden_resources},
    ]);
    let token = viewer(&client, "nightly", &statements);
    project.write("export.csv", customers(21));
    let hidden = project
        .command("lookup push customers export.csv --deploy")
        .token(Some(&token));
    assert_contains(&hidden.run().exits(1).stderr, "no pin was moved");
    assert_eq!(in_force(&client, "customers"), ["full"]);

    assert_contains(
        &push(&project, "next", 21, "").ok(),
        "a change cannot hold a link",
    );
    assert_eq!(in_force(&client, "customers"), ["next"]);
    project.assert_in_sync();

    let rollback = project.run("rollback").exits(0).stderr;
    assert_contains_all(
        &rollback,
        &["several versions in force", "next in link out"],
    );
    push(&project, "full", 20, "").exits(0);
    assert_eq!(in_force(&client, "customers"), ["full"]);
}

#[test]
fn a_guard_judges_a_single_user_that_edits_events() {
    let expression = r#".plan = lookup("customers"; .customer).plan"#;
    let enrich = json!({"jq": expression, "lookups": ["customers"], "to": {"queue": "out"}});
    let file = json!({
        "project": "p", "topics": {"orders": {}}, "queues": {"out": {}},
        "subscriptions": {"orders/enrich": enrich},
    });
    let (broker, project) = with_external_table(&file.to_string());
    publish(&broker.client());

    let stopped = push(&project, "fewer", 15, "--fail-if changed>5%").exits(3);
    assert_contains(&stopped.stderr, "changed>5% is met");
    push(&project, "fewer", 15, "--fail-if changed>50%").exits(0);
}

#[test]
fn a_job_needs_rights_on_only_the_users_of_its_lookup() {
    let (broker, project) = with_external_table(ROUTING);
    let client = broker.client();
    publish(&client);
    client.create("/v1/topics/unrelated", &json!({}));

    let statements = json!([
        {"actions": ["lookup:get", "lookup:put", "lookup:use"], "resources": ["lookup/customers"]},
        {"actions": ["topic:get", "topic:peek"], "resources": ["topic/orders", "topic/refunds"]},
        {
            "actions": ["subscription:get", "subscription:put"],
            "resources": ["subscription/orders/*", "subscription/refunds/*"],
        },
        {"actions": ["plugin:get", "plugin:use", "queue:get", "queue:send"], "resources": ["*"]},
    ]);
    client.create("/v1/policies/job", &json!({"statements": statements}));
    client.create("/v1/users/job", &json!({"policies": ["job"]}));
    let token = create_token(&client, "job");

    project.write("export.csv", customers(21));
    let command = project.command("lookup push customers export.csv --version next --deploy");
    command.token(Some(&token)).ok();
    assert_eq!(in_force(&client, "customers"), ["next"]);
}

#[test]
fn a_dry_run_deletes_nothing_and_no_push_deletes_what_a_rollback_needs() {
    let (broker, project) = with_external_table(ROUTING);
    let client = broker.client();
    let stored = || {
        client.read("/v1/lookups/customers")["versions"]
            .as_array()
            .unwrap()
            .len()
    };
    push(&project, "next", 21, "").exits(0);

    for number in 0..11 {
        push(&project, &format!("tried-{number}"), 22, "--dry-run").exits(0);
    }
    assert_eq!(stored(), 13);

    // The newest ten stay, with `next` and `full`.
    project
        .run("lookup push customers export.csv --version last")
        .ok();
    assert_eq!(stored(), 12);
    project.run("rollback").ok();
    assert_eq!(in_force(&client, "customers"), ["full"]);
}

#[test]
fn a_new_stage_waits_for_the_trial_of_a_push() {
    let (broker, project) = with_external_table(ROUTING);
    let client = broker.client();
    publish_kind(&client, "order", 200);
    push(&project, "next", 21, "--wait 0").exits(4);

    let added = "  orders/added: {jq: '.', lookups: [customers], to: {queue: refunds}}\n";
    project.edit(&format!("{ROUTING}{added}"));
    let waiting = project.run("apply --wait 0").exits(4);
    assert_contains(&waiting.stderr, "of a lookup, must first be promoted");

    let by_hand = "subscription create orders manual --queue refunds --jq . --lookup customers";
    let created = project.run(by_hand).exits(0);
    assert_contains(&created.stderr, "customers@next is on trial");
    project.run("subscription delete orders manual").ok();

    push(&project, "next", 21, "--now").exits(0);
    project.run("apply").ok();
    assert_eq!(in_force(&client, "customers"), ["next"]);
}

#[test]
fn the_backlog_of_a_paused_user_keeps_the_table_that_the_others_had() {
    let (broker, project) = with_external_table(&format!("{ROUTING}{LATER}"));
    let client = broker.client();
    project.run("subscription pause orders later").ok();
    publish(&client);

    let pushed = push(&project, "fewer", 15, "").exits(0);
    assert_contains(&pushed.text(), "keeps the old routing");
    project.run("subscription resume orders later").ok();
    await_counter(&client, "refunds", "ready", 20, Duration::from_secs(60));
    assert_eq!(drain(&client, "refunds"), vec![json!("pro"); 20]);
}

#[test]
fn explain_names_the_new_table_for_a_backlog_that_was_handed_over() {
    let (broker, project) = with_external_table(&format!("{ROUTING}{LATER}"));
    let client = broker.client();
    project.run("subscription pause orders later").ok();
    for _ in 0..10 {
        publish(&client);
    }

    push(&project, "next", 21, "--accept mixed --wait 0").exits(4);
    project.run("promote").ok();
    project.run("subscription resume orders later").ok();
    await_counter(&client, "refunds", "ready", 200, Duration::from_secs(60));

    eventually("the change closes", Duration::from_secs(60), || {
        client.read("/v1/changes/2")["open"] == false
    });

    let event = client.read("/v1/topics/orders/events/1?explain=true");
    let pins_of = |name: &str| {
        let mut decisions = event["subscriptions"].as_array().unwrap().iter();
        decisions.find(|it| it["name"] == name).unwrap()["lookups"].clone()
    };
    assert_eq!(pins_of("route"), json!(["customers@full"]), "{event}");
    assert_eq!(pins_of("later"), json!(["customers@next"]), "{event}");
}

#[test]
fn an_idle_user_is_unchecked_for_its_own_reason() {
    let (broker, project) = with_external_table(ROUTING);
    publish(&broker.client());

    let guard = "--last 5 --fail-if changed>50%";
    let stopped = push(&project, "next", 21, guard).exits(3);
    assert_contains(
        &stopped.stderr,
        "could not be checked: topic refunds has no retained events",
    );
    push(&project, "next", 21, &format!("{guard} --accept unchecked")).exits(0);
}
