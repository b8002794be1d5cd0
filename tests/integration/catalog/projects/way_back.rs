//! A rollback needs only its own members unchanged, whatever other teams have done since.

use std::time::Duration;

use millrace_tests::{Broker, Client, assert_contains, assert_contains_all};
use serde_json::json;

use super::lookups::in_force;
use super::{Checkout, publish_kind};
use crate::scene::{audit, await_counter, counter};

/// The team that forwards orders to the topic `next`, after `rule`.
fn platform(rule: &str) -> String {
    format!(
        "project: platform\ntopics: {{orders: {{}}, next: {{}}}}\n\
         subscriptions: {{orders/forward: {{jq: '{rule}', to: {{topic: next}}}}}}\n"
    )
}

/// The team that reads them there.
fn support(rule: &str, rollout: &str) -> String {
    format!(
        "project: support\nqueues: {{cases: {{}}}}\nrollout: {rollout}\n\
         subscriptions: {{next/read: {{jq: '{rule}', to: {{queue: cases}}}}}}\n"
    )
}

/// Both teams, with change 3 of `platform` in force. It adds the field `bad`.
fn with_bad_change() -> (Broker, Checkout, Checkout) {
    let (broker, own) = Checkout::applied(&platform("."));
    let other = Checkout::new(broker.url(), &support(".", "{}"));
    other.run("apply").ok();

    own.edit(&platform(".bad = 1"));
    own.run("apply --now").ok();
    publish_kind(&broker.client(), "order", 30);
    (broker, own, other)
}

fn forwarding_rule(client: &Client) -> serde_json::Value {
    client.read("/v1/topics/orders/subscriptions/forward")["plugin"]["config"]["expression"].take()
}

#[test]
fn a_rollback_or_an_urgent_revert_ends_a_trial_in_its_way() {
    for way_back in ["rollback", "apply --now"] {
        let (mut broker, own, other) = with_bad_change();
        let client = broker.client();
        other.edit(&support(".seen = 1", "{mode: shadow}"));
        other.run("apply --wait 0").exits(4);

        own.edit(&platform("."));
        assert_contains(&own.run(way_back).ok(), "ended the trial of change 4");
        assert_eq!(forwarding_rule(&client), ".");
        assert_contains(&other.run("changes 4").ok(), "it was in the way of");

        // The trial was not judged, so its owner may simply repeat it.
        other.run("apply --wait 0").exits(4);
        audit(&mut broker);
    }
}

#[test]
fn an_urgent_apply_that_is_no_revert_waits_for_a_trial() {
    let (broker, own, other) = with_bad_change();
    other.edit(&support(".seen = 1", "{mode: shadow}"));
    other.run("apply --wait 0").exits(4);

    let client = broker.client();
    let mut config = client.read("/v1/topics/orders/subscriptions/forward");
    config["plugin"]["config"]["expression"] = json!(".other = 1");
    let member = json!({"topic": "orders", "subscription": "forward", "config": config});
    let change = json!({"members": [member], "rollout": {"urgent": true}});
    client
        .post("/v1/changes", &change)
        .fails(422, "conflicting_settings");

    assert_eq!(client.read("/v1/changes/4")["state"], "running");
    own.assert_in_sync();
}

#[test]
fn ending_a_trial_that_removes_fields_needs_consent() {
    for (way_back, code) in [("rollback", 1), ("apply --now --wait 0", 4)] {
        let (broker, own, other) = with_bad_change();
        let client = broker.client();
        other.edit(&support("del(.card)", "{mode: canary, share_percent: 50}"));
        other.run("apply --wait 0").exits(4);

        own.edit(&platform("."));
        assert_contains(&own.run(way_back).exits(code).text(), "--accept exposed");
        assert_eq!(client.read("/v1/changes/4")["state"], "running");

        own.run(&format!("{way_back} --accept exposed")).ok();
        assert_eq!(client.read("/v1/changes/4")["interrupted"], true);
        assert_eq!(forwarding_rule(&client), ".");
    }
}

#[test]
fn a_later_change_on_the_path_does_not_stop_a_harmless_rollback() {
    let (mut broker, own, other) = with_bad_change();
    other.edit(&support(".seen = 1", "{}"));
    other.run("apply --now").ok();

    own.run("rollback").ok();
    assert_eq!(forwarding_rule(&broker.client()), ".");
    other.assert_in_sync();
    assert_eq!(own.json("redo", 0)["changed"], 30);
    audit(&mut broker);
}

#[test]
fn a_rollback_that_would_break_a_later_reader_needs_consent() {
    for (reader, consent) in [
        ("select(.bad == 1)", "outage:cases"),
        (".bad |= floor", "guard_exceeded:next/read"),
    ] {
        let (broker, own, other) = with_bad_change();
        let client = broker.client();
        other.edit(&support(reader, "{}"));
        other.run("apply --now").ok();

        let refusal = own.run("rollback").exits(1).stderr;
        assert_contains_all(
            &refusal,
            &["is not rolled back", &format!("--accept {consent}")],
        );
        publish_kind(&client, "order", 1);
        assert_eq!(counter(&client, "cases", "ready"), 31);

        own.run(&format!("rollback --accept {consent}")).ok();
        assert_eq!(forwarding_rule(&client), ".");
    }
}

#[test]
fn a_rollback_is_refused_once_one_of_its_members_has_changed() {
    let (_broker, own, _other) = with_bad_change();
    own.edit(&platform(".worse = 1"));
    own.run("apply --now").ok();

    let refusal = own.run("rollback 3").exits(1).stderr;
    assert_contains(
        &refusal,
        r#"change 4 has changed subscription "orders/forward" since"#,
    );
}

#[test]
fn a_rollback_keeps_a_table_that_was_pushed_since() {
    for destination in ["{queue: out}", "{topic: next}"] {
        let file = |field: &str| {
            let rule = format!(r#"jq: '.{field} = lookup("rates"; "a")', lookups: [rates]"#);
            format!(
                "project: p\ntopics: {{orders: {{}}, next: {{}}}}\nqueues: {{out: {{}}}}\n\
                 subscriptions: {{orders/forward: {{{rule}, to: {destination}}}}}\n"
            )
        };
        let mut broker = Broker::start();
        let client = broker.client();
        let project = Checkout::new(broker.url(), &file("rate"));
        let push = |version: &str| {
            project.write("rates.json", json!({ "a": version }).to_string());
            let line = format!("lookup push rates rates.json --version {version} --deploy --now");
            project.run(&line).ok();
        };

        push("monday");
        project.run("apply").ok();
        project.edit(&file("rat"));
        project.run("apply --now").ok();
        push("tuesday");
        push("wednesday");

        assert_contains(
            &project.run("rollback 3").exits(1).stderr,
            "change 4 has changed",
        );
        project.run("rollback 2").ok();
        assert_eq!(forwarding_rule(&client), r#".rate = lookup("rates"; "a")"#);
        assert_eq!(in_force(&client, "rates"), ["wednesday"]);
        audit(&mut broker);
    }
}

#[test]
fn a_rollback_ends_a_trial_of_its_own_member() {
    let file = |rule: &str| {
        super::routed(&[&format!(
            "orders/forward: {{jq: '{rule}', to: {{queue: a}}}}"
        )])
    };
    let (mut broker, project) = Checkout::applied(&file("."));
    let client = broker.client();
    project.edit(&file(".bad = 1"));
    project.run("apply --now").ok();
    project.edit(&(file(".worse = 1") + "rollout: {mode: shadow}"));
    project.run("apply --wait 0").exits(4);

    project.run("rollback 2").ok();
    let states = [2, 3].map(|number| client.read(&format!("/v1/changes/{number}"))["state"].take());
    assert_eq!(states, ["rolled_back", "rolled_back"]);
    assert_eq!(forwarding_rule(&client), ".");
    assert!(client.read("/v1/topics/orders/subscriptions/forward")["canary"].is_null());
    audit(&mut broker);
}

/// A change of `platform` is in force. Then `support` renames a cursor on the same topic in a
/// canary, and its full queue holds nine events back. `run` is how the subscription of `platform`
/// runs.
fn with_backlog_in_the_way(run: &str) -> (Broker, Checkout, Checkout) {
    let own_file = |field: &str| {
        let rule = format!("jq: '.{field} = 1', to: {{queue: own}}{run}");
        format!(
            "project: platform\ntopics: {{orders: {{}}}}\nqueues: {{own: {{}}}}\n\
             subscriptions: {{orders/forward: {{{rule}}}, \
             orders/{field}: {{to: {{queue: own}}}}}}\n"
        )
    };
    let other_file = |name: &str| {
        format!(
            "project: support\nqueues: {{cases: {{max_entries: 1}}}}\n\
             rollout: {{mode: canary, share_percent: 100}}\n\
             subscriptions: {{orders/{name}: {{run: from_events, to: {{queue: cases}}}}}}\n"
        )
    };
    let (broker, own) = Checkout::applied(&own_file("good"));
    let other = Checkout::new(broker.url(), &other_file("first"));
    other.run("apply").ok();
    own.edit(&own_file("bad"));
    own.run("apply --now").ok();

    other.edit(&other_file("second"));
    other.run("apply --wait 0").exits(4);
    publish_kind(&broker.client(), "order", 10);
    (broker, own, other)
}

#[test]
fn the_backlog_of_a_trial_in_the_way_keeps_its_side() {
    let (mut broker, own, _other) = with_backlog_in_the_way("");
    let client = broker.client();
    assert_contains(&own.run("rollback 3").ok(), "ended the trial of change 4");

    client.update("/v1/queues/cases", &json!({}));
    await_counter(&client, "cases", "ready", 10, Duration::from_secs(60));
    audit(&mut broker);
}

#[test]
fn a_rollback_with_cursors_waits_for_the_backlog_of_a_trial_in_its_way() {
    let (mut broker, own, _other) = with_backlog_in_the_way(", run: from_events");
    let client = broker.client();
    assert_contains(&own.run("rollback 3").exits(1).stderr, "--accept mixed");
    assert_eq!(client.read("/v1/changes/4")["state"], "running");

    client.update("/v1/queues/cases", &json!({}));
    await_counter(&client, "cases", "ready", 10, Duration::from_secs(60));
    assert_contains(&own.run("rollback 3").ok(), "ended the trial of change 4");
    assert_eq!(forwarding_rule(&client), ".good = 1");
    audit(&mut broker);
}

#[test]
fn a_redo_sends_the_events_that_a_cut_backlog_has_lost() {
    let (broker, own, other) = with_backlog_in_the_way(", run: from_events");
    assert_contains(
        &own.run("rollback 3 --accept mixed").ok(),
        "its owner should redo it",
    );

    let client = broker.client();
    client.update("/v1/queues/cases", &json!({}));
    other.run("redo 4").ok();
    assert_eq!(counter(&client, "cases", "ready"), 10);
}

#[test]
fn a_redo_counts_the_events_that_a_cut_backlog_has_exposed() {
    let own_file = |field: &str| {
        format!(
            "project: platform\nqueues: {{own: {{}}}}\nsubscriptions: {{\
             orders/{field}: {{run: from_events, to: {{queue: own}}}}, \
             orders/forward: {{jq: '.{field} = 1', to: {{queue: own}}}}}}\n"
        )
    };
    let other_file = |admission: &str, rule: &str| {
        format!(
            "project: support\ntopics: {{orders: {{admission: {{jq: '{admission}'}}}}}}\n\
             queues: {{cases: {{max_entries: 1}}}}\nrollout: {{mode: canary, share_percent: 100}}\n\
             subscriptions: {{orders/read: \
             {{run: from_events, jq: '{rule}', to: {{queue: cases}}}}}}\n"
        )
    };
    let (broker, other) = Checkout::applied(&other_file("del(.card)", "."));
    let client = broker.client();
    let own = Checkout::new(broker.url(), &own_file("good"));
    own.run("apply").ok();
    own.edit(&own_file("bad"));
    own.run("apply --now").ok();
    other.edit(&other_file(".", "del(.card)"));
    other.run("apply --wait 0").exits(4);
    publish_kind(&client, "order", 10);
    await_counter(&client, "cases", "ready", 1, Duration::from_secs(60));

    own.run("rollback 3 --accept mixed --accept exposed").ok();
    client.update("/v1/queues/cases", &json!({}));
    await_counter(&client, "cases", "ready", 10, Duration::from_secs(60));

    let results = other.json("redo 4 --admission rerun", 0);
    assert_contains(&results["ways_on"].to_string(), "--from");
    other.run("redo 4 --admission rerun --from 1").ok();
    let messages = client.read("/v1/queues/cases/messages").to_string();
    assert!(!messages.contains("card"), "{messages}");
}
