//! The record decides which events a resend sends, and the routing in force builds the messages.

use millrace_tests::{Broker, Client};
use serde_json::{Value, json};

use super::{acked_orders, assert_arrivals, counts, place_mail, resend, set_up};
use crate::observe::history_of_exits::{SOON, handle, lease, mark_time, route, row};
use crate::scene::{
    audit, await_counter, consume, counter, publish, queue, queue_with, subscribe, three_groups,
    topic,
};

/// Sends the outputs of a jq rule to `mail`.
fn route_through(broker: &Broker, rule: &str) {
    route(
        broker,
        &format!("orders/s: {{jq: '{rule}', to: {{queue: mail}}}}"),
    );
}

/// Acks exactly `count` messages of `mail`, and returns their data.
#[track_caller]
fn arrivals(client: &Client, count: usize) -> Value {
    let messages = consume(client, "mail", count).into_iter();
    Value::from_iter(messages.map(|message| message["event"]["data"].clone()))
}

#[test]
fn a_resend_applies_a_newer_redaction_and_counts_what_is_no_longer_routed() {
    let broker = Broker::start();
    let client = broker.client();
    route_through(&broker, "select(.n != 0)");
    let selection = format!("--from-time {}", mark_time());
    for data in [
        json!({"n": 0}),
        json!({"n": 1}),
        json!({"n": 2, "card": "4111"}),
        json!({"n": 3}),
        json!({"n": 4}),
    ] {
        publish(&client, "orders", &data);
    }
    consume(&client, "mail", 4);

    // The queue never got order 0, and `other` got none.
    let rule = r#"select(.n != 3) | if .n == 4 then error("no") else del(.card) end"#;
    let to_mail = format!("orders/s: {{jq: '{rule}', to: {{queue: mail}}}}");
    route(
        &broker,
        &format!("{to_mail}, orders/new: {{to: {{queue: other}}}}"),
    );
    let report = resend(broker.url(), &selection);

    let expected = "selected 4, sent 2, differing 1, not_routed 1, failed 1";
    assert_eq!(counts(&report), expected);
    assert_eq!(arrivals(&client, 2), json!([{"n": 1}, {"n": 2}]));
    assert_eq!(counter(&client, "other", "ready"), 0);
    let parked = client.read("/v1/topics/orders/subscriptions/s/parked");
    assert_eq!(parked["items"], json!([]));
}

#[test]
fn a_resend_sends_only_the_selected_pieces_of_a_split() {
    let broker = Broker::start_with_one_group();
    let client = broker.client();
    route_through(&broker, ".[]");
    let published_from = mark_time();
    publish(&client, "orders", &json!([1, 2, 3, 4]));
    handle(&client, "mail", "ack", 1);
    let acked_from = mark_time();
    let unsent = handle(&client, "mail", "ack", 2);
    lease(&client, "mail", 1);

    let report = resend(broker.url(), &format!("--acked-from {acked_from}"));
    assert_eq!(counts(&report), "selected 2, sent 2");
    let events =
        |messages: &[Value]| Vec::from_iter(messages.iter().map(|message| row(message, "event")));
    assert_eq!(events(&consume(&client, "mail", 2)), events(&unsent));

    let report = resend(broker.url(), &format!("--from-time {published_from}"));
    assert_eq!(report["waiting"], 1, "{report}");
    assert_arrivals(&client, 1..4);
}

#[test]
#[ignore = "takes seconds of CPU time; run by tests/run integration"]
fn a_resend_sends_the_acked_content_after_renames_and_reorderings() {
    let rule = |name: &str, jq: &str| format!("orders/{name}: {{jq: '{jq}', to: {{queue: mail}}}}");
    let pair = |first: &str, second: &str| [rule(first, ".[0]"), rule(second, ".[1]")].join(", ");

    for (before, after, expected) in [
        (pair("a", "b"), pair("y", "x"), json!([2])),
        (pair("a", "b"), rule("x", ".[1]"), json!([2])),
        (pair("a", "b"), rule("x", ".[0]"), json!([])),
        (rule("a", ".[]"), rule("a", "reverse[]"), json!([2])),
        (pair("a", "b"), pair("b", "c"), json!([2])),
        (pair("a", "b"), rule("a", ".[]"), json!([2])),
        (
            pair("a", "b"),
            rule("a", ".[0]") + ", " + &rule("b", "20"),
            json!([20]),
        ),
        (
            pair("a", "b"),
            rule("a", ".[0]") + ", " + &rule("c", "7"),
            json!([]),
        ),
        (rule("a", ".[]"), rule("a", "reverse[] * 10"), json!([])),
        (rule("a", ".[]"), rule("a", "0, .[]"), json!([2])),
    ] {
        let broker = Broker::start_with_one_group();
        let client = broker.client();
        route(&broker, &before);
        publish(&client, "orders", &json!([1, 2]));
        handle(&client, "mail", "ack", 1);
        let acked_from = mark_time();
        assert_eq!(arrivals(&client, 1), json!([2]));

        route(&broker, &after);
        let report = resend(broker.url(), &format!("--acked-from {acked_from}"));
        let count = expected.as_array().unwrap().len();
        assert_eq!(report["sent"], count, "{after}: {report}");
        assert_eq!(arrivals(&client, count), expected, "{after}");
    }
}

#[test]
fn a_resent_piece_keeps_its_id_and_a_changed_split_is_resent_only_whole() {
    let broker = Broker::start_with_one_group();
    let client = broker.client();
    route_through(&broker, ".[]");
    let selection = format!("--acked-from {}", mark_time());
    publish(&client, "orders", &json!([1, 2, 3]));
    let first = handle(&client, "mail", "ack", 1);

    route_through(&broker, "reverse[]");
    resend(broker.url(), &selection);
    let rest = consume(&client, "mail", 3);
    assert_eq!(rest[2]["event"], first[0]["event"]);

    route_through(&broker, ".[] * 10");
    let report = resend(broker.url(), "--from-time 2020-01-01");
    assert_eq!(report["differing"], 3, "{report}");
    assert_eq!(arrivals(&client, 3), json!([10, 20, 30]));
}

#[test]
fn a_second_resend_of_an_open_period_sends_the_pieces_that_were_acked_since() {
    let broker = Broker::start_with_one_group();
    let client = broker.client();
    route_through(&broker, ".[]");
    let selection = format!("--acked-from {}", mark_time());
    publish(&client, "orders", &json!([1, 2]));
    handle(&client, "mail", "ack", 1);
    resend(broker.url(), &selection);
    assert_eq!(arrivals(&client, 2), json!([2, 1]));

    let report = resend(broker.url(), &selection);
    let expected = "selected 2, sent 1, already_sent 1";
    assert_eq!(counts(&report), expected);
    assert_eq!(arrivals(&client, 1), json!([2]));
}

#[test]
fn a_resent_piece_precedes_the_waiting_pieces_of_its_event() {
    let broker = Broker::start_with_one_group();
    let client = broker.client();
    queue_with(&client, "mail", &json!({"kind": "fifo"}));
    broker
        .cli("subscription create orders s --to mail --create-missing --jq .[]")
        .ok();
    let start = mark_time();
    for pieces in [json!([1, 2]), json!([3, 4, 5]), json!([6])] {
        publish(&client, "orders", &pieces);
    }
    handle(&client, "mail", "ack", 4);

    let report = resend(broker.url(), &format!("--acked-from {start}"));
    assert_eq!(counts(&report), "selected 4, sent 4");
    assert_eq!(arrivals(&client, 6), json!([1, 2, 3, 4, 5, 6]));
}

#[test]
fn a_redo_leaves_the_other_decisions_with_their_names_and_versions() {
    let broker = Broker::start();
    let client = broker.client();
    let route_with = |name: &str, mail: &str, other: &str| {
        let mail = format!("orders/{name}: {{jq: '{mail}', to: {{queue: mail}}}}");
        let other = format!("orders/other: {{jq: '{other}', to: {{queue: other}}}}");
        route(&broker, &format!("{mail}, {other}"));
    };
    route_with("old", "{card}", "{}");
    publish(&client, "orders", &json!({"n": 1, "card": "4111"}));

    for (name, other, expected) in [
        ("old", "{n}", ["old 1 mail", "other 2 other"]),
        ("new", "{card}", ["old mail", "other 3 other"]),
    ] {
        route_with(name, "{n}", other);
        broker.cli("redo --on orders/other --from 1").ok();

        let event = client.read("/v1/topics/orders/events/1?explain=true");
        let decisions = event["subscriptions"].as_array().unwrap().iter();
        let decisions = decisions.map(|decision| {
            let queue = row(&decision["to"][0], "queue");
            format!("{} {queue}", row(decision, "name version"))
        });
        assert_eq!(Vec::from_iter(decisions), expected, "{event}");
    }
}

#[test]
fn a_resend_of_pieces_in_another_group_doubles_none() {
    let broker = three_groups();
    let client = broker.client();
    route_through(&broker, ".[]");
    place_mail(&client, 2);
    let start = mark_time();
    publish(&client, "orders", &json!([1, 2]));
    publish(&client, "orders", &json!([3, 4, 5]));
    handle(&client, "mail", "ack", 3);
    await_counter(&client, "mail", "ready", 2, SOON);

    // The topic does not know the sequences there, but one ack and one missing piece must match.
    let report = resend(broker.url(), &format!("--acked-from {start}"));
    assert_eq!(counts(&report), "selected 3, sent 3");
    await_counter(&client, "mail", "ready", 5, SOON);

    let report = resend(broker.url(), &format!("--from-time {start}"));
    assert_eq!(counts(&report), "selected 5, waiting 5");
    assert_arrivals(&client, 1..6);

    // One ack in the period, and two missing pieces: it is not known which was meant.
    publish(&client, "orders", &json!([6, 7]));
    handle(&client, "mail", "ack", 1);
    let acked_from = mark_time();
    handle(&client, "mail", "ack", 1);
    let report = resend(broker.url(), &format!("--acked-from {acked_from}"));
    assert_eq!(counts(&report), "unreplaced 1");
}

#[test]
fn a_resend_covers_an_asynchronous_subscription_and_a_topic_behind_a_topic() {
    let broker = Broker::start();
    let client = broker.client();
    for name in ["orders", "paid"] {
        topic(&client, name);
    }
    queue(&client, "mail");
    queue(&client, "other");
    let onward = json!({"to": {"topic": "paid"}});
    subscribe(&client, "orders", "on", &onward);
    subscribe(&client, "paid", "other", &json!({"to": {"queue": "other"}}));
    let asynchronous = json!({"run": "from_events", "to": {"queue": "mail"}});
    subscribe(&client, "orders", "mail", &asynchronous);
    let selection = acked_orders(&client, 0..5);
    consume(&client, "other", 5);

    assert_eq!(
        counts(&resend(broker.url(), &selection)),
        "selected 5, sent 5"
    );
    assert_arrivals(&client, 0..5);
    assert_eq!(counter(&client, "other", "ready"), 0);

    broker.cli("resend other").line(&selection).ok();
    consume(&client, "other", 5);
    assert_eq!(counter(&client, "mail", "ready"), 0);
}

#[test]
fn a_resend_is_no_duplicate_for_a_queue_that_deduplicates() {
    let broker = Broker::start();
    let client = broker.client();
    set_up(
        &client,
        &json!({"kind": "fifo", "content_deduplication": true}),
    );
    let selection = acked_orders(&client, 0..5);

    assert_eq!(
        counts(&resend(broker.url(), &selection)),
        "selected 5, sent 5"
    );
    assert_arrivals(&client, 0..5);
}

#[test]
fn a_redo_corrects_what_was_resent_under_a_mistaken_routing() {
    for group in [1, 2] {
        let mut broker = three_groups();
        let client = broker.client();
        route_through(&broker, "del(.card)");
        place_mail(&client, group);
        let selection = format!("--from-time {}", mark_time());
        publish(&client, "orders", &json!({"n": 1, "card": "4111"}));
        consume(&client, "mail", 1);

        route_through(&broker, ".");
        let report = resend(broker.url(), &selection);
        assert_eq!(counts(&report), "selected 1, sent 1, differing 1");
        await_counter(&client, "mail", "ready", 1, SOON);

        broker.cli("rollback").ok();
        let redone = broker.cli("redo 2 --output json").run().json();
        assert_eq!(redone["changed"], 1, "{group}: {redone}");

        // A later order arrives behind the correction.
        publish(&client, "orders", &json!({"n": 2}));
        await_counter(&client, "mail", "ready", 2, SOON);
        assert_eq!(arrivals(&client, 2), json!([{"n": 1}, {"n": 2}]));
        audit(&mut broker);
    }
}
