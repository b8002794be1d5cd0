//! What a plugin prints in a run that only looks goes to the caller, and to no log.

use std::time::Duration;

use millrace_tests::{Broker, assert_contains, assert_contains_all};
use serde_json::{Value, json};

use super::redos::force;
use super::{Checkout, publish_orders, routed, viewer};
use crate::scene::{backtest_report, wait_for_job};

const CARD: &str = "4111-0000";
const ROW: &str = "row-of-ann";
const SUBSCRIPTION: &str = "/v1/topics/orders/subscriptions/s";
const TIMEOUT: Duration = Duration::from_secs(60);

fn with_jq(expression: &str) -> String {
    routed(&[&format!(
        "orders/s: {{jq: '{expression}', to: {{queue: a}}}}"
    )])
}

fn jq(expression: &str) -> Value {
    json!({"name": "jq", "version": "1.1.0", "config": {"expression": expression}})
}

/// Applies a file, and publishes orders with card numbers.
fn with_orders(file: &str, count: u64) -> (Broker, Checkout) {
    let (broker, project) = Checkout::applied(file);
    let orders = (0..count).map(|number| json!({"card": format!("{CARD}-{number}")}));
    publish_orders(&broker.client(), orders);
    (broker, project)
}

#[track_caller]
fn assert_not_logged(broker: &Broker, text: &str) {
    let mut logs = broker.log();
    for version in ["1.1.0", "1.2.0", "1.3.0"] {
        let path = format!("/v1/plugins/jq/versions/{version}/logs");
        logs += &broker.client().get(&path).text();
    }
    assert!(!logs.contains(text), "{logs}");
}

#[test]
fn a_plan_shows_printed_lines_only_in_its_text_and_to_a_caller_who_may_peek() {
    let (broker, project) = with_orders(&with_jq("del(.card)"), 150);
    let client = broker.client();
    let allows = |actions: &[&str]| json!([{"actions": actions, "resources": ["*"]}]);
    let reviewer = viewer(&client, "reviewer", &allows(&["topic:peek", "plugin:use"]));
    let stranger = viewer(&client, "stranger", &allows(&["plugin:use"]));
    project.edit(&with_jq("debug | del(.card)"));
    let plan = |line: &str, token: &str| project.command(line).token(Some(token)).run().ok();

    let expected = [
        "printed, and not logged:",
        "orders/s",
        CARD,
        "130 more lines",
    ];
    assert_contains_all(&plan("plan", &reviewer), &expected);

    for output in [
        plan("plan --output markdown", &reviewer),
        plan("plan --output json", &reviewer),
        plan("plan", &stranger),
    ] {
        assert!(!output.contains(CARD), "{output}");
    }
    assert_not_logged(&broker, CARD);
}

#[test]
fn printed_rows_of_a_lookup_reach_only_those_who_may_use_it() {
    let (broker, project) = with_orders(&with_jq("."), 3);
    let client = broker.client();
    let row = json!({"key": "ann", "value": ROW}).to_string();
    let headers = [("content-type", "application/x-ndjson")];
    let upload = client.send(
        "PUT",
        "/v1/lookups/people/versions/1",
        &headers,
        row.as_bytes(),
    );
    upload.expect(201);
    let mut prints_row = jq(r#"debug(lookup("people"; "ann"))"#);
    prints_row["version"] = json!("1.2.0");
    prints_row["lookups"] = json!({"people": "1"});
    let allowed = json!([{"actions": ["topic:peek", "plugin:use"], "resources": ["*"]}]);
    let token = viewer(&client, "reviewer", &allowed);

    // The reviewer may read the backtests of others.
    let backtests = format!("{SUBSCRIPTION}/backtests");
    let report = backtest_report(&client, &backtests, &json!({"plugin": prints_row}), TIMEOUT);
    assert_contains(&report["printed"].to_string(), ROW);
    let listed = client.with_token(&token).read(&backtests);
    assert_eq!(listed["items"][0]["report"]["same"], 3, "{listed}");
    assert!(!listed.to_string().contains(ROW), "{listed}");

    // A plan also runs a neighbour that delivers to the same queue.
    let neighbour = json!({"to": {"queue": "a"}, "plugin": prints_row});
    client.create("/v1/topics/orders/subscriptions/neighbour", &neighbour);
    project.edit(&with_jq("debug"));
    let plan = project.command("plan").token(Some(&token)).run().ok();
    assert!(plan.contains(CARD) && !plan.contains(ROW), "{plan}");
    assert_not_logged(&broker, ROW);
}

#[test]
fn backtests_previews_and_trials_return_printed_lines_and_log_none() {
    let (broker, project) = with_orders(&with_jq("."), 3);
    let client = broker.client();

    for target in [SUBSCRIPTION, "/v1/topics/orders/admission"] {
        let request = json!({"plugin": jq("debug | error(.card)")});
        let report = backtest_report(&client, &format!("{target}/backtests"), &request, TIMEOUT);
        let preview = client.invoke(&format!("{target}/preview"), &request);
        for printed in [&report["printed"], &preview["printed"]] {
            assert_eq!(printed["lines"][0]["plugin"], "jq@1.1.0", "{printed}");
            assert_contains(&printed["lines"][0]["text"].to_string(), CARD);
        }
    }

    assert_contains(
        &project.run("plugin backtest --on orders/s --jq debug").ok(),
        CARD,
    );
    let tried = project.run("plugin try --topic orders --jq debug|empty");
    assert_contains(&tried.exits(0).stderr, CARD);
    assert_not_logged(&broker, CARD);
}

#[test]
fn purity_checks_and_the_rehearsals_of_redos_log_no_printed_line() {
    let (broker, project) = with_orders(&with_jq("."), 3);
    let client = broker.client();

    let redo = format!("{SUBSCRIPTION}/redo");
    let with = jq("debug | del(.card)");
    let request = json!({"from": {"sequence": 1}, "with": with, "dry_run": true});
    client.post(&redo, &request).expect(202);
    assert_eq!(wait_for_job(&client, &redo, TIMEOUT)["changed"], 3);
    client.get(&format!("{redo}/consumed")).expect(200);
    assert_not_logged(&broker, CARD);

    // The rule is in force from now on, but no event is published to it.
    force(&project, &with_jq("debug | del(.card)"));
    let number = client.read("/v1/changes")["items"][0]["number"].clone();
    let impact = client.read(&format!("/v1/changes/{number}/impact"));
    assert_contains(&impact["printed"].to_string(), CARD);
    assert_eq!(project.json("redo --dry-run", 0)["changed"], 3);
    assert_eq!(project.json("redo", 0)["changed"], 3);
    assert_not_logged(&broker, CARD);

    publish_orders(&client, [json!({"card": CARD})].into_iter());
    assert_contains(&project.run("plugin logs jq").ok(), CARD);
}
