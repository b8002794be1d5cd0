//! A redo repairs one mistake, and harms nothing else. `tests/changes` checks random histories.

mod admissions;
mod history;
mod order;
mod renames;
mod rights;
mod room;

use millrace_tests::{Client, assert_contains};
use serde_json::{Value, json};

use super::redos::{TO_A, TO_B, assert_unknown, await_ready, force, redo};
use super::{Checkout, change_by_hand, publish_kind, routed};
use crate::scene::{audit, consume};

/// Sends orders over `limit` to `b` and the others to `a`, after `edit`.
fn by_size(limit: u64, edit: &str) -> String {
    let rule = format!(r#"to(if .total > {limit} then "large" else "small" end) | {edit}"#);
    format!("orders/size: {{jq: '{rule}', destinations: {{large: b, small: a}}}}")
}

/// Returns the messages that a queue has, in its order.
fn messages(client: &Client, queue: &str) -> Vec<Value> {
    let mut all = Vec::new();
    let mut after = String::new();
    loop {
        let page = client.read(&format!("/v1/queues/{queue}/messages?limit=1000{after}"));
        all.extend(page["items"].as_array().unwrap().iter().cloned());
        match page["next"].as_str() {
            Some(next) => after = format!("&after={next}"),
            None => return all,
        }
    }
}

/// Returns one field of the data of each message in a queue.
fn fields(client: &Client, queue: &str, field: &str) -> Value {
    let messages = messages(client, queue).into_iter();
    Value::from_iter(messages.map(|message| message["event"]["data"][field].clone()))
}

/// Runs the one command that a redo has printed with this option.
#[track_caller]
fn follow(project: &Checkout, results: &Value, option: &str) -> Value {
    let ways = results["ways_on"].as_array().unwrap().iter();
    let commands = ways.flat_map(|way| way["commands"].as_array().unwrap());
    let mut lines = commands.map(|command| command.as_str().unwrap());
    let line = lines.find(|line| line.contains(option));
    let line = line.unwrap_or_else(|| panic!("no command with {option} in {results}"));

    // The checkout names its server itself.
    let mut words = Vec::from_iter(line.split(' ').skip(2));
    if let Some(at) = words.iter().position(|word| *word == "--server") {
        words.drain(at..at + 2);
    }
    redo(project, &words.join(" "))
}

#[test]
fn a_redo_names_the_change_that_corrects_the_events_after_a_further_edit() {
    let file = |rule: &str| routed(&[&format!("orders/a: {{jq: '{rule}', to: {{queue: a}}}}")]);

    for (first, next) in [("2 --mistake", "4 --fix"), ("4 --fix", "2 --mistake")] {
        let (broker, project) = Checkout::applied(&file("{total}"));
        let client = broker.client();
        for rule in [
            "{total: (.total + 100)}",
            r#"{total: (.total + 100), currency: "EUR"}"#,
        ] {
            project.edit(&file(rule));
            project.run("apply --now").ok();
            publish_kind(&client, "order", 2);
        }
        project.edit(&file(r#"{total, currency: "EUR"}"#));
        project.run("apply --now").ok();

        let results = redo(&project, first);
        assert_eq!(results["changed"], 2, "{results}");
        follow(&project, &results, next);

        let mut totals: Vec<u64> = serde_json::from_value(fields(&client, "a", "total")).unwrap();
        totals.sort_unstable();
        assert_eq!(totals, [0, 0, 1, 1], "{first}");
    }
}

#[test]
fn a_redo_deletes_what_nothing_replaces_only_with_consent() {
    let export = "orders/export: {to: {queue: c}}";
    let (broker, project) = Checkout::applied(&routed(&[&by_size(9, "."), export]));
    let client = broker.client();
    publish_kind(&client, "order", 6);
    force(&project, &routed(&[&by_size(3, ".")]));

    let printed = project.run("redo --dry-run");
    assert_contains(&printed.stderr, " 2 --destroy queue/c");
    let results = redo(&project, "");
    assert_unknown(&results, "unreplaced", 6);
    assert_eq!(results["queues"][2]["unreplaced"], 6);
    await_ready(&client, [4, 2, 6]);

    let refusal = project.run("redo --destroy topic/orders").exits(1).stderr;
    assert_contains(&refusal, "write queue/NAME");
    follow(&project, &results, "--destroy");
    await_ready(&client, [4, 2, 0]);
}

#[test]
fn a_redo_after_a_rollback_deletes_what_the_change_should_not_have_sent() {
    let (broker, project) = Checkout::applied(&routed(&[TO_A]));
    let client = broker.client();
    force(&project, &routed(&[TO_A, "orders/leak: {to: {queue: c}}"]));
    publish_kind(&client, "order", 4);
    project.run("rollback").ok();

    assert_eq!(redo(&project, "")["unknown"], json!([]));
    await_ready(&client, [4, 0, 0]);
}

#[test]
fn a_subscription_that_a_fix_adds_gets_no_history_without_a_start() {
    let (broker, project) = Checkout::applied(&routed(&[&by_size(9, ".")]));
    let client = broker.client();
    publish_kind(&client, "order", 6);
    let welcome = "orders/welcome: {to: {queue: c}}";
    force(&project, &routed(&[&by_size(3, "."), welcome]));

    let results = redo(&project, "");
    assert_unknown(&results, "later_subscription", 6);
    await_ready(&client, [4, 2, 0]);

    follow(&project, &results, "--from");
    await_ready(&client, [4, 2, 6]);
}

#[test]
fn the_redo_of_an_edited_change_asks_whether_it_was_the_mistake() {
    let (mut broker, project) = Checkout::applied(&routed(&[&by_size(3, ".")]));
    let client = broker.client();
    force(&project, &routed(&[&by_size(9, ".")]));
    assert_contains(
        &project.run("redo 2 --mistake").exits(1).stderr,
        "still in force",
    );

    publish_kind(&client, "order", 6);
    force(&project, &routed(&[&by_size(9, ".tag = 1")]));
    publish_kind(&client, "order", 6);
    force(&project, &routed(&[&by_size(3, ".tag = 1")]));

    let refusal = project.run("redo 2").exits(1).stderr;
    assert_contains(&refusal, " 2 --mistake");
    assert_contains(&refusal, " 2 --fix");

    // The mistake has lasted through the edit. The events that it routed rightly stay untagged.
    assert_eq!(redo(&project, "2 --mistake")["changed"], 4);
    await_ready(&client, [8, 4, 0]);
    assert_eq!(fields(&client, "b", "tag"), json!([1, 1, 1, 1]));
    let tags = json!([null, null, null, null, 1, 1, 1, 1]);
    assert_eq!(fields(&client, "a", "tag"), tags);
    audit(&mut broker);
}

#[test]
fn a_redo_does_not_count_events_that_only_a_later_edit_would_alter() {
    let (broker, project) = Checkout::applied(&routed(&[&by_size(3, ".")]));
    let client = broker.client();
    publish_kind(&client, "order", 6);
    force(&project, &routed(&[&by_size(9, ".")]));
    publish_kind(&client, "order", 6);
    force(&project, &routed(&[&by_size(9, ".tag = 1")]));
    force(&project, &routed(&[&by_size(3, ".tag = 1")]));

    let results = redo(&project, "");
    assert_eq!(
        json!([results["changed"], results["unknown"]]),
        json!([2, []])
    );
}

#[test]
fn a_younger_member_of_a_fix_does_not_shorten_the_redo_of_another() {
    let late = |edit: &str| format!("orders/late: {{jq: '{edit}', to: {{queue: c}}}}");
    let (broker, project) = Checkout::applied(&routed(&[&by_size(3, ".")]));
    let client = broker.client();
    publish_kind(&client, "order", 6);
    force(&project, &routed(&[&by_size(3, "."), &late(".")]));
    force(
        &project,
        &routed(&[&by_size(3, ".tag = 1"), &late(".tag = 1")]),
    );

    let results = redo(&project, "");
    assert_eq!(
        json!([results["changed"], results["earlier"]]),
        json!([6, 6])
    );
    await_ready(&client, [4, 2, 0]);
}

#[test]
fn a_destination_that_was_added_since_gets_no_history() {
    let file = |edit: &str, destinations: &str| {
        routed(&[
            &format!("orders/on: {{jq: '{edit}', to: {{topic: next}}}}"),
            &format!("next/s: {{jq: '.', destinations: {{{destinations}}}}}"),
        ])
    };
    let (broker, project) = Checkout::applied(&file(".", "a: a"));
    let client = broker.client();
    publish_kind(&client, "order", 2);
    force(&project, &file(".", "a: a, b: b"));
    force(&project, &file(".tag = 1", "a: a, b: b"));

    redo(&project, "");
    assert_eq!(fields(&client, "a", "tag"), json!([1, 1]));
    await_ready(&client, [2, 0, 0]);
}

#[test]
fn a_destination_that_came_between_an_event_and_the_fix_gets_no_history() {
    let with_partner = |limit| {
        by_size(limit, ".")
            .replace(r#"then "large""#, r#"then ("large", "partner")"#)
            .replace("small: a", "small: a, partner: c")
    };
    let (broker, project) = Checkout::applied(&routed(&[&by_size(9, ".")]));
    let client = broker.client();
    publish_kind(&client, "order", 6);
    force(&project, &routed(&[&with_partner(9)]));
    force(&project, &routed(&[&with_partner(3)]));

    redo(&project, "");
    await_ready(&client, [4, 2, 0]);
}

#[test]
fn the_redo_of_a_fix_includes_the_trial_of_the_mistake() {
    let rest = "orders/rest: {unmatched: true, to: {queue: c}}";
    for siblings in [&[][..], &[rest]] {
        let file = |limit| routed(&[&[&*by_size(limit, ".")], siblings].concat());
        let (broker, project) = Checkout::applied(&file(3));
        let client = broker.client();
        project.edit(&(file(9) + "rollout: {mode: canary, share_percent: 50}"));
        project.run("apply --wait 0").exits(4);
        for _ in 0..10 {
            publish_kind(&client, "order", 6);
        }
        project.run("promote").ok();
        force(&project, &file(3));

        assert_eq!(redo(&project, "3 --fix")["unknown"], json!([]));
        await_ready(&client, [40, 20, 0]);
    }
}

#[test]
fn after_a_second_attempt_a_bare_redo_takes_the_rolled_back_change() {
    let (broker, project) = Checkout::applied(&routed(&[&by_size(3, ".")]));
    let client = broker.client();
    publish_kind(&client, "order", 6);
    force(&project, &routed(&[&by_size(9, ".tag = 1")]));
    publish_kind(&client, "order", 6);
    project.run("rollback").ok();

    let printed = force(&project, &routed(&[&by_size(3, ".tag = 1")]));
    assert_contains(&printed, "To repair what the rolled-back change did");
    let results = redo(&project, "");
    assert_eq!(
        json!([results["change"], results["changed"]]),
        json!([2, 2])
    );
    assert_eq!(fields(&client, "b", "tag"), json!([null, null, 1, 1]));
    assert_contains(
        &project.run("redo 2 --fix").exits(1).stderr,
        "fixed nothing",
    );
}

#[test]
fn a_redo_of_one_subscription_follows_an_edit_by_hand() {
    let (broker, project) = Checkout::applied(&routed(&[TO_A, "orders/other: {to: {queue: c}}"]));
    let client = broker.client();
    publish_kind(&client, "order", 5);
    for name in ["s", "other"] {
        let path = format!("/v1/topics/orders/subscriptions/{name}");
        change_by_hand(&client, &path, &json!({"to": {"queue": "b"}}));
    }

    assert_eq!(redo(&project, "--on orders/s --from 3")["changed"], 3);
    await_ready(&client, [2, 3, 5]);
    client
        .post("/v1/topics/orders/subscriptions/s/redo/steps", &json!({}))
        .fails(400, "missing_field");
}

#[test]
fn a_redo_corrects_only_the_altered_destination_of_a_subscription() {
    let file = |second: &str, edit: &str| {
        let destinations = format!("destinations: {{one: a, two: {second}}}");
        routed(&[&format!(
            r#"orders/s: {{jq: '{edit} | to("one"), to("two")', {destinations}}}"#
        )])
    };
    let (broker, project) = Checkout::applied(&file("c", "."));
    let client = broker.client();
    force(&project, &file("b", "."));
    publish_kind(&client, "order", 2);
    project.run("rollback").ok();
    force(&project, &file("c", ".tag = 1"));

    redo(&project, "2");
    await_ready(&client, [2, 0, 2]);
    assert_eq!(fields(&client, "a", "tag"), json!([null, null]));
}

#[test]
fn the_rest_of_one_subscription_is_redone_after_a_part_of_it() {
    let file = |edit: &str| {
        let rule = format!(r#"{edit} | to("one", "two")"#);
        routed(&[&format!(
            "orders/s: {{jq: '{rule}', destinations: {{one: a, two: b}}}}"
        )])
    };
    let (broker, project) = Checkout::applied(&file("."));
    let client = broker.client();
    publish_kind(&client, "order", 3);
    await_ready(&client, [3, 3, 0]);
    consume(&client, "a", 3);
    force(&project, &file(".tag = 1"));
    let results = redo(&project, "2 --fix");

    // What the first redo has sent stays, whatever has been edited since.
    force(&project, &file(".tag = 2"));
    follow(&project, &results, "--include-consumed");
    await_ready(&client, [3, 3, 0]);
    assert_eq!(fields(&client, "a", "tag"), json!([2, 2, 2]));
    assert_eq!(fields(&client, "b", "tag"), json!([1, 1, 1]));
}

#[test]
fn a_redo_takes_no_time_in_a_message_for_a_mistake() {
    let (broker, project) = Checkout::applied(&routed(&[&by_size(9, ".at = now")]));
    let client = broker.client();
    for _ in 0..20 {
        publish_kind(&client, "order", 6);
    }
    force(&project, &routed(&[&by_size(4, ".at = now")]));

    let results = redo(&project, "");
    assert_eq!(
        json!([results["changed"], results["unknown"]]),
        json!([20, []])
    );
    await_ready(&client, [100, 20, 0]);
}

#[test]
fn a_redo_sends_an_expired_event_only_on_request() {
    let (broker, project) = Checkout::applied(&routed(&[TO_A]));
    let client = broker.client();
    publish_kind(&client, "order", 2);
    let published = std::time::Instant::now();
    force(
        &project,
        &routed(&[TO_B]).replace("b: {}", "b: {ttl_seconds: 1}"),
    );
    std::thread::sleep(std::time::Duration::from_millis(1_100).saturating_sub(published.elapsed()));

    let results = redo(&project, "");
    assert_unknown(&results, "expired", 2);
    await_ready(&client, [2, 0, 0]);
    assert_eq!(
        follow(&project, &results, "--include-consumed")["changed"],
        2
    );
}

#[test]
fn a_plugin_redo_counts_the_events_whose_record_is_cut() {
    let (broker, project) = Checkout::applied(&routed(&["orders/z: {jq: '.', to: {queue: a}}"]));
    let client = broker.client();
    let members = (0..1_000).map(|number| {
        let config = json!({"to": {"queue": "b"}});
        json!({"topic": "orders", "subscription": format!("s{number}"), "config": config})
    });
    let change = json!({"members": Value::from_iter(members)});
    client.post("/v1/changes", &change).expect(201);
    publish_kind(&client, "order", 2);

    let results = project.json("plugin redo --on orders/z --from 1", 0);
    assert_eq!(results["passed_over"], 2, "{results}");
}
