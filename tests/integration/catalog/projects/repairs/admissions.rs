//! Redos of events that another admission has stored.

use serde_json::json;

use super::{by_size, fields, follow};
use crate::catalog::projects::redos::{assert_unknown, await_ready, force, redo};
use crate::catalog::projects::{Checkout, publish_kind, routed};

fn file(admission: &str, limit: u64) -> String {
    let topic = match admission {
        "" => "orders: {}".to_owned(),
        rule => format!("orders: {{admission: {{jq: '{rule}'}}}}"),
    };
    routed(&[&by_size(limit, ".")]).replace("orders: {}", &topic)
}

/// Misroutes two of six events under `stored_by`, and then fixes the rule under `in_force`.
fn misrouted(stored_by: &str, in_force: &str) -> (millrace_tests::Broker, Checkout) {
    let (broker, project) = Checkout::applied(&file(stored_by, 9));
    publish_kind(&broker.client(), "order", 6);
    force(&project, &file(in_force, 9));
    force(&project, &file(in_force, 3));
    (broker, project)
}

#[test]
fn a_redo_goes_on_if_the_admission_in_force_changes_nothing() {
    let (broker, project) = misrouted("del(.card)", "del(.card, .iban)");

    assert_eq!(redo(&project, "")["unknown"], json!([]));
    await_ready(&broker.client(), [4, 2, 0]);
}

#[test]
fn a_redo_runs_a_first_admission_on_the_stored_event() {
    let (broker, project) = misrouted("", "del(.card)");
    let client = broker.client();

    redo(&project, "");
    await_ready(&client, [4, 2, 0]);
    assert_eq!(fields(&client, "b", "card"), json!([null, null]));
}

#[test]
fn a_redo_prints_both_ways_on_if_the_admission_would_alter_the_event() {
    for (choice, card) in [("skip", "p4111"), ("rerun", "qp4111")] {
        let (broker, project) = misrouted(r#".card = "p" + .card"#, r#".card = "q" + .card"#);
        let client = broker.client();

        let results = redo(&project, "");
        assert_unknown(&results, "other_admission", 2);
        await_ready(&client, [6, 0, 0]);

        follow(&project, &results, choice);
        await_ready(&client, [4, 2, 0]);
        assert_eq!(fields(&client, "b", "card"), json!([card, card]));
    }
}

#[test]
fn the_redo_of_an_admission_corrects_the_events_that_it_alters() {
    let (broker, project) = Checkout::applied(&file("del(.card)", 3));
    let client = broker.client();
    publish_kind(&client, "order", 3);
    force(
        &project,
        &file("del(.card) | .total |= if . == 2 then 20 end", 3),
    );

    let results = redo(&project, "");
    assert_unknown(&results, "after_admission", 2);
    assert_eq!(results["unknown"][1]["reason"], "other_admission");
    assert_eq!(results["unknown"][1]["count"], 1);
    follow(&project, &results, "rerun");
    await_ready(&client, [2, 1, 0]);
    assert_eq!(fields(&client, "b", "total"), json!([20]));
}

#[test]
fn a_redo_does_not_route_what_a_rolled_back_admission_has_reshaped() {
    let (broker, project) = Checkout::applied(&file("", 3));
    let client = broker.client();
    let renamed = file("{amount: .total}", 3).replace(".total >", ".amount >");
    force(&project, &renamed);
    publish_kind(&client, "order", 6);
    project.run("rollback").ok();

    assert_unknown(&redo(&project, ""), "other_admission", 6);
    await_ready(&client, [4, 2, 0]);
}

#[test]
fn a_redo_leaves_events_whose_pseudonym_a_subscription_would_hash_again() {
    let hashing = r#"lookups: [keys], jq: '.card |= hmac("keys"; "card")"#;
    let keys = "lookups: {keys: {version: '1', secrets: {card: {$file: key}}}}";
    let at_admission = |limit| {
        let topic = format!("orders: {{admission: [{{{hashing}'}}]}}");
        file("", limit).replace("orders: {}", &topic) + keys
    };
    let at_subscription = |limit| file("", limit).replace("jq: '", &format!("{hashing} | ")) + keys;

    for lookup in ["keys", "renamed"] {
        let broker = millrace_tests::Broker::start();
        let project = Checkout::new(broker.url(), "");
        project.write("key", "a key of some length");
        force(&project, &at_admission(9));
        publish_kind(&broker.client(), "order", 6);
        force(&project, &at_subscription(9).replace("keys", lookup));
        force(&project, &at_subscription(3).replace("keys", lookup));

        assert_unknown(&redo(&project, ""), "after_admission", 2);
        await_ready(&broker.client(), [6, 0, 0]);
    }
}

#[test]
fn a_redo_counts_what_the_schema_refuses_after_an_edited_admission() {
    let renaming = "admission: {jq: '.amount = .total'}";
    let small_amounts = "schema: {properties: {amount: {maximum: 3}}}";
    let required_small_amounts = "schema: {required: [amount], properties: {amount: {maximum: 3}}}";
    let with_topic = |settings: &str| {
        routed(&[&by_size(9, "{total}")]).replace("orders: {}", &format!("orders: {{{settings}}}"))
    };

    for (before, schema) in [("", required_small_amounts), (small_amounts, small_amounts)] {
        let (broker, project) = Checkout::applied(&with_topic(before));
        let client = broker.client();
        publish_kind(&client, "order", 6);
        force(&project, &with_topic(&format!("{renaming}, {schema}")));

        // Both sides send the same messages, but the totals 4 and 5 would now be refused.
        let results = redo(&project, "");
        assert_eq!(results["failed"], 2, "{results}");
        assert_eq!(results["changed"], 0, "{results}");
        await_ready(&client, [6, 0, 0]);
    }
}

#[test]
fn a_redo_does_not_blame_the_schema_for_what_the_replaced_admission_removed() {
    let (broker, project) = Checkout::applied(&file("del(.card)", 3));
    publish_kind(&broker.client(), "order", 3);
    let with_cards = file("", 3).replace("orders: {}", "orders: {schema: {required: [card]}}");
    force(&project, &with_cards);

    let results = redo(&project, "");
    assert_eq!(results["failed"], 0, "{results}");
    assert_unknown(&results, "after_admission", 3);
}

#[test]
fn a_redo_corrects_events_that_meet_the_schema_through_a_later_admission() {
    let schema = "schema: {required: [amount]}";
    let with_topic = |settings: &str| {
        routed(&[&by_size(3, ".")]).replace("orders: {}", &format!("orders: {{{settings}}}"))
    };
    let (broker, project) = Checkout::applied(&file("", 9));
    let client = broker.client();
    publish_kind(&client, "order", 6);
    force(&project, &with_topic(schema));
    force(
        &project,
        &with_topic(&format!("admission: {{jq: '.amount = .total'}}, {schema}")),
    );

    let results = redo(&project, "2 --fix");
    assert_eq!(results["failed"], 0, "{results}");
    await_ready(&client, [4, 2, 0]);
    assert_eq!(fields(&client, "b", "amount"), json!([4, 5]));
}

#[test]
fn a_redo_reaches_events_that_an_earlier_redo_has_readmitted() {
    for (stored_by, choice) in [("", ""), ("del(.iban)", "--admission rerun")] {
        let (broker, project) = Checkout::applied(&file(stored_by, 3));
        let client = broker.client();
        publish_kind(&client, "order", 6);

        for card in ["masked", "hidden"] {
            force(&project, &file(&format!(r#".card = "{card}""#), 3));

            let results = redo(&project, choice);
            assert_eq!(results["changed"], 6, "{results}");
            assert_eq!(results["unknown"], json!([]));
            await_ready(&client, [4, 2, 0]);
        }
        assert_eq!(fields(&client, "b", "card"), json!(["hidden", "hidden"]));
    }
}

#[test]
fn a_redo_moves_readmitted_events_after_a_fix_of_the_rule() {
    let (broker, project) = Checkout::applied(&file("", 9));
    let client = broker.client();
    publish_kind(&client, "order", 6);
    force(&project, &file("del(.card)", 9));
    redo(&project, "");
    force(&project, &file("del(.card)", 3));

    let results = redo(&project, "");
    assert_eq!(results["changed"], 2, "{results}");
    assert_eq!(results["unknown"], json!([]));
    await_ready(&client, [4, 2, 0]);
    assert_eq!(fields(&client, "b", "card"), json!([null, null]));
}

#[test]
fn the_redo_of_a_rolled_back_admission_repairs_what_a_redo_made_with_it() {
    let (broker, project) = Checkout::applied(&file("", 3));
    let client = broker.client();
    publish_kind(&client, "order", 6);
    force(&project, &file(".total = 0", 3));
    redo(&project, "");
    await_ready(&client, [6, 0, 0]);
    project.run("rollback --accept guard_exceeded").ok();

    redo(&project, "");
    await_ready(&client, [4, 2, 0]);
    assert_eq!(fields(&client, "b", "total"), json!([4, 5]));
}

#[test]
fn the_repeat_of_a_rerun_leaves_nothing() {
    let (broker, project) = Checkout::applied(&file("del(.iban)", 3));
    publish_kind(&broker.client(), "order", 6);
    force(&project, &file("del(.iban, .card)", 3));
    assert_eq!(redo(&project, "--admission rerun")["changed"], 6);

    for choice in ["", "--admission rerun"] {
        let results = redo(&project, choice);
        assert_eq!(results["changed"], 0, "{results}");
        assert_eq!(results["unknown"], json!([]));
    }
}

#[test]
fn skipping_the_admission_does_not_undo_what_a_redo_has_redacted() {
    let (broker, project) = Checkout::applied(&file("", 3));
    let client = broker.client();
    publish_kind(&client, "order", 6);
    force(&project, &file("del(.card)", 3));
    redo(&project, "");
    force(&project, &file("del(.card) | .checked = true", 3));

    for range in ["", "--from 1"] {
        let results = redo(&project, format!("--admission skip {range}").trim());
        assert_eq!(results["changed"], 0, "{results}");
        assert_unknown(&results, "other_admission", 6);
        assert_eq!(fields(&client, "b", "card"), json!([null, null]));
    }

    follow(&project, &redo(&project, "--admission skip"), "redo");
    await_ready(&client, [4, 2, 0]);
    assert_eq!(fields(&client, "b", "checked"), json!([true, true]));
}
