//! Redos on a path where a subscription was renamed.

use serde_json::json;

use super::{by_size, fields, follow};
use crate::catalog::projects::redos::{assert_unknown, await_ready, force, redo};
use crate::catalog::projects::{Checkout, publish_kind, routed};

fn renamed(limit: u64, edit: &str) -> String {
    routed(&[&by_size(limit, edit).replace("orders/size", "orders/renamed")])
}

#[test]
fn after_a_rename_a_redo_advises_the_move_and_not_a_deletion() {
    for is_rolled_back in [false, true] {
        let (broker, project) = Checkout::applied(&routed(&[&by_size(3, ".")]));
        let client = broker.client();
        force(&project, &routed(&[&by_size(9, ".")]));
        publish_kind(&client, "order", 6);
        let redone = if is_rolled_back {
            project.run("rollback").ok();
            "2"
        } else {
            force(&project, &routed(&[&by_size(3, ".")]));
            "3 --fix"
        };
        force(&project, &renamed(3, "."));

        let results = redo(&project, redone);
        assert_unknown(&results, "other_routing", 2);
        assert!(!results["ways_on"].to_string().contains("--destroy"));

        assert_eq!(follow(&project, &results, "--from")["unknown"], json!([]));
        await_ready(&client, [4, 2, 0]);
    }
}

#[test]
fn half_of_a_move_is_not_redone_when_its_other_subscription_is_gone() {
    let small =
        |limit| format!("orders/small: {{jq: 'select(.total <= {limit})', to: {{queue: a}}}}");
    let large = |name: &str, limit| {
        format!("orders/{name}: {{jq: 'select(.total > {limit})', to: {{queue: b}}}}")
    };

    for successor in [Some("huge"), None] {
        let (broker, project) = Checkout::applied(&routed(&[&small(3), &large("large", 3)]));
        let client = broker.client();
        force(&project, &routed(&[&small(9), &large("large", 9)]));
        publish_kind(&client, "order", 6);
        project.run("rollback").ok();
        match successor {
            Some(name) => force(&project, &routed(&[&small(3), &large(name, 3)])),
            None => force(&project, &routed(&[&small(3)])),
        };

        let results = redo(&project, "2");
        await_ready(&client, [6, 0, 0]);
        if successor.is_some() {
            assert!(!results["ways_on"].to_string().contains("--destroy"));
            assert_eq!(follow(&project, &results, "--from")["unknown"], json!([]));
            await_ready(&client, [4, 2, 0]);
        }
    }
}

#[test]
fn a_redo_counts_what_a_renamed_subscription_has_left_to_an_unmatched_one() {
    let file = |name: &str, kind: &str| {
        let taking =
            format!("orders/{name}: {{filter: {{match: {{type: [{kind}]}}}}, to: {{queue: b}}}}");
        routed(&[&taking, "orders/rest: {unmatched: true, to: {queue: a}}"])
    };
    let (broker, project) = Checkout::applied(&file("large", "order"));
    let client = broker.client();
    force(&project, &file("large", "ordr"));
    publish_kind(&client, "order", 3);
    project.run("rollback").ok();
    force(&project, &file("huge", "order"));

    let results = redo(&project, "2");
    assert_unknown(&results, "other_routing", 3);
    follow(&project, &results, "--from");
    await_ready(&client, [0, 3, 0]);
}

#[test]
fn the_redo_of_a_rename_changes_nothing() {
    let (broker, project) = Checkout::applied(&routed(&[&by_size(3, ".")]));
    let client = broker.client();
    publish_kind(&client, "order", 2);
    force(&project, &routed(&[&by_size(3, ".tag = 1")]));
    force(&project, &renamed(3, ".tag = 1"));

    assert_eq!(redo(&project, "")["ways_on"], json!([]));
    assert_eq!(fields(&client, "a", "tag"), json!([null, null]));
}
