//! A resend gives one queue its messages again, after a consumer's mistake.

mod refusals;
mod retry;
mod routing;
mod steps;

use std::ops::Range;

use millrace_tests::{Broker, Client, Cluster, Groups, assert_contains, cli};
use serde_json::{Value, json};

use crate::observe::history_of_exits::{
    SOON, exits, handle, lease, mark_time, publish_orders, row, subscribed_queue, with_dead_letters,
};
use crate::scene::{
    assert_in_key_order, audit, await_counter, consume, counter, move_to, numbered, numbers,
    post_all, queue, settle, subscribe, three_groups, topic,
};

/// Creates the topic `orders`, whose events go to the queue `mail`.
fn set_up(client: &Client, mail: &Value) {
    topic(client, "orders");
    subscribed_queue(client, "mail", mail);
}

/// Puts `orders` into group 1, and `mail` into this one.
fn place_mail(client: &Client, group: u32) {
    move_to(client, ("topic", "orders"), 1);
    move_to(client, ("queue", "mail"), group);
}

/// Publishes and acks orders, and returns the option that selects them by their publish.
fn acked_orders(client: &Client, orders: Range<u64>) -> String {
    let start = mark_time();
    publish_orders(client, orders.clone());
    consume(client, "mail", orders.count());
    format!("--from-time {start}")
}

/// Resends to `mail`, and checks that a dry run has changed nothing and predicted the report.
#[track_caller]
fn resend(url: &str, selection: &str) -> Value {
    let client = Client::retrying(url);
    let command = || cli("resend mail --output json").line(selection).server(url);

    let ready_before = counter(&client, "mail", "ready");
    let mut predicted = command().arg("--dry-run").run().json();
    assert_eq!(counter(&client, "mail", "ready"), ready_before);

    let report = command().run().json();
    // After an election, some of the sent messages can count as `already_sent`.
    if report["lost_responses"] != 0 {
        assert_eq!(sent_in_run(&report), sent_in_run(&predicted), "{report}");
        return predicted;
    }

    predicted["lost_responses"] = json!(0);
    predicted["dry_run"] = json!(false);
    predicted["id"] = report["id"].clone();
    assert_eq!(predicted, report);
    report
}

fn sent_in_run(report: &Value) -> u64 {
    report["sent"].as_u64().unwrap() + report["already_sent"].as_u64().unwrap()
}

/// Returns the counts of a report that are not zero, and the reasons of what is unknown.
fn counts(report: &Value) -> String {
    let fields = "selected sent differing resent_before out_of_order waiting dead_letters \
                  already_sent not_routed failed without_event";
    let nonzero = fields.split(' ').filter(|field| report[field] != 0);
    let nonzero = nonzero.map(|field| format!("{field} {}", report[field]));
    let unknown = report["unknown"].as_array().unwrap().iter();
    let unknown = unknown.map(|unknown| row(unknown, "reason count"));
    Vec::from_iter(nonzero.chain(unknown)).join(", ")
}

/// Acks the messages of `mail`, which must be exactly these orders.
#[track_caller]
fn assert_arrivals(client: &Client, expected: impl IntoIterator<Item = u64>) {
    let mut expected = Vec::from_iter(expected);
    let mut arrived = numbers(&consume(client, "mail", expected.len()));
    expected.sort_unstable();
    arrived.sort_unstable();
    assert_eq!(arrived, expected);
}

/// Publishes orders to `orders` and `refunds` in turns, so that each key has events of both.
fn publish_to_both(client: &Client, orders: Range<u64>) {
    let orders = Vec::from_iter(orders);
    for (batch, topic) in orders.chunks(150).zip(["orders", "refunds"].iter().cycle()) {
        let events = batch.iter().copied().map(numbered);
        post_all(client, &format!("topics/{topic}"), None, events);
        mark_time();
    }
}

/// Of 1,540 mails, a consumer acks 628 without sending them. Later mails wait during the repair.
fn repair_the_incident(url: &str, mail: &Value, group: u32) {
    let client = Client::retrying(url);
    set_up(&client, mail);
    subscribed_queue(&client, "ledger", &json!({}));
    topic(&client, "refunds");
    subscribe(
        &client,
        "refunds",
        "mail",
        &json!({"to": {"queue": "mail"}}),
    );
    move_to(&client, ("topic", "refunds"), 1);
    place_mail(&client, group);

    publish_to_both(&client, 0..500);
    let published_from = mark_time();
    publish_to_both(&client, 500..1_128);
    let published_to = mark_time();
    publish_to_both(&client, 1_128..1_540);

    // The consumer lags, so the two periods select different mails.
    handle(&client, "mail", "ack", 300);
    let acked_from = mark_time();
    let unsent = numbers(&handle(&client, "mail", "ack", 628));
    let acked_to = mark_time();
    handle(&client, "mail", "ack", 612);

    let by_ack = format!("--acked-from {acked_from} --acked-to {acked_to}");
    let by_publish = format!("--from-time {published_from} --to-time {published_to}");
    for (selection, mut expected, later) in [
        (by_ack, unsent, 2_000..2_032),
        (by_publish, Vec::from_iter(500..1_128), 3_000..3_032),
    ] {
        publish_orders(&client, later.clone());
        await_counter(&client, "mail", "ready", 32, SOON);

        let report = resend(url, &selection);
        let fields = "selected sent waiting differing out_of_order unknown gaps";
        assert_eq!(row(&report, fields), "628 628 0 0 0 [] []", "{report}");

        await_counter(&client, "mail", "ready", 660, SOON);
        let mut arrived = numbers(&consume(&client, "mail", 660));
        if mail["kind"] != "fifo" {
            arrived.sort_unstable();
        }
        arrived.sort_by_key(|number| number % 16);
        expected.extend(later);
        expected.sort_by_key(|number| (number % 16, *number));
        assert_eq!(arrived, expected, "{selection}");
    }

    let published = client.read("/v1/topics/orders?usage=true")["counters"]["published"].as_u64();
    await_counter(&client, "ledger", "ready", published.unwrap(), SOON);
    assert_eq!(exits(&client, "mail", "limit=1000").len(), 1_540 + 2 * 660);
}

#[test]
fn one_resend_repairs_a_period_of_acks_or_of_publishes() {
    let mut broker = three_groups();
    repair_the_incident(broker.url(), &json!({}), 1);
    audit(&mut broker);
}

#[test]
#[ignore = "takes seconds of CPU time; run by tests/run integration"]
fn a_resend_keeps_the_order_of_fifo_keys_across_topics() {
    let mut broker = three_groups();
    repair_the_incident(broker.url(), &json!({"kind": "fifo"}), 1);
    audit(&mut broker);
}

#[test]
#[ignore = "keeps three nodes busy for long; run by tests/run integration"]
fn a_resend_reaches_a_queue_in_another_group_of_three_nodes() {
    for kind in ["standard", "fifo"] {
        let cluster = Cluster::start_with(3, Groups::Fixed(2));
        repair_the_incident(&cluster.url(2), &json!({"kind": kind}), 2);
    }
}

#[test]
fn a_resend_skips_waiting_leased_and_dead_messages_in_any_group() {
    for group in [1, 2] {
        let broker = three_groups();
        let client = broker.client();
        queue(&client, "dead");
        set_up(&client, &with_dead_letters());
        place_mail(&client, group);
        let selection = acked_orders(&client, 0..4);

        // One is redriven and waits under a new sequence, and one waits for a retry.
        publish_orders(&client, 4..11);
        handle(&client, "mail", "reject", 3);
        let delayed = lease(&client, "mail", 1);
        settle(
            &client,
            "mail",
            "nack",
            &delayed,
            json!({"delay_seconds": 3600}),
        )
        .expect(200);
        lease(&client, "mail", 2);
        client.invoke("/v1/queues/dead/redrive", &json!({"max": 1}));

        let report = resend(broker.url(), &selection);
        let expected = "selected 11, sent 4, waiting 5, dead_letters 2";
        assert_eq!(counts(&report), expected, "{group}");

        // The new copies wait too, so a second run adds nothing.
        let repeated = broker.cli("resend mail").line(&selection).run().exits(0);
        assert_contains(&repeated.stdout, "sent 0 of the 11 messages that mail got");
        assert_contains(&repeated.stdout, "still waiting: 9");
        assert_contains(&repeated.stderr, "retry --dead");
        assert_arrivals(&client, [0, 1, 2, 3, 4, 10]);
        assert_eq!(counter(&client, "dead", "ready"), 2);
    }
}

#[test]
fn a_resend_recognizes_messages_that_were_rewound_moved_or_put_behind_others() {
    for group in [1, 2] {
        let mut broker = three_groups();
        let client = broker.client();
        set_up(&client, &json!({"kind": "fifo", "rewind_seconds": 600}));
        place_mail(&client, group);
        let selection = acked_orders(&client, 0..16);
        publish_orders(&client, 16..32);
        await_counter(&client, "mail", "ready", 16, SOON);

        // Orders 16 and 17 get new sequences behind 0 and 1, and so do the rewound 14 and 15.
        assert_eq!(resend(broker.url(), "0 1")["sent"], 2);
        client.invoke("/v1/queues/mail/rewind", &json!({"sequence": 15}));
        move_to(&client, ("queue", "mail"), 3);
        move_to(&client, ("topic", "orders"), 2);

        let report = resend(broker.url(), &selection);
        assert_eq!(
            counts(&report),
            "selected 32, sent 12, waiting 20",
            "{group}"
        );
        await_counter(&client, "mail", "ready", 32, SOON);
        let acked_from = mark_time();
        assert_arrivals(&client, 0..32);

        let report = resend(broker.url(), &format!("--acked-from {acked_from}"));
        assert_eq!(row(&report, "selected sent"), "32 32", "{group}: {report}");
        assert_in_key_order(numbers(&consume(&client, "mail", 32)));
        audit(&mut broker);
    }
}

#[test]
fn a_resend_keeps_the_order_of_fifo_keys_in_partitions() {
    let broker = three_groups();
    let client = broker.client();
    set_up(
        &client,
        &json!({"kind": "fifo", "partitions": 3, "deduplication_by_key": true}),
    );
    let start = mark_time();
    acked_orders(&client, 0..64);
    publish_orders(&client, 64..96);
    await_counter(&client, "mail", "ready", 32, SOON);

    let report = resend(broker.url(), &format!("--acked-from {start}"));

    assert_eq!(counts(&report), "selected 64, sent 64");
    await_counter(&client, "mail", "ready", 96, SOON);
    assert_in_key_order(numbers(&consume(&client, "mail", 96)));
}

#[test]
fn a_resend_selects_by_id_filter_and_topic_and_can_give_new_ids() {
    let broker = Broker::start();
    let client = broker.client();
    set_up(&client, &json!({}));
    topic(&client, "refunds");
    subscribe(
        &client,
        "refunds",
        "mail",
        &json!({"to": {"queue": "mail"}}),
    );
    let period = acked_orders(&client, 100..120);
    post_all(&client, "topics/refunds", None, [numbered(200)]);
    consume(&client, "mail", 1);

    for (selection, expected) in [
        ("103 105", &[103, 105][..]),
        (r#"--match {"partitionkey":["4"]}"#, &[100, 116]),
        (&format!("{period} --topic refunds"), &[200]),
    ] {
        resend(broker.url(), selection);
        assert_arrivals(&client, expected.iter().copied());
    }

    let ids = ["107", "107 --new-ids", "107 --new-ids"].map(|selection| {
        resend(broker.url(), selection);
        let messages = consume(&client, "mail", 1);
        assert_eq!(numbers(&messages), [107]);
        row(&messages[0]["event"], "id")
    });
    assert_eq!(ids[0], "107");
    assert!(
        ids[1] != ids[0] && ids[2] != ids[0] && ids[1] != ids[2],
        "{ids:?}"
    );

    // Support can look up the id that the consumer has logged.
    assert_contains(&broker.cli("find").arg(&ids[1]).ok(), "resent");
}

#[test]
fn a_rewind_or_resend_of_kept_copies_has_an_end_and_a_dry_run() {
    let broker = Broker::start();
    let client = broker.client();
    client.create("/v1/queues/mail", &json!({"rewind_seconds": 600}));
    let [start, end, _] = [0..3, 3..7, 7..9].map(|orders| {
        post_all(&client, "queues/mail", None, orders.map(numbered));
        mark_time()
    });
    consume(&client, "mail", 9);

    // Direct sends have no retained event.
    let declined = broker
        .cli("resend mail --acked-from")
        .arg(&start)
        .run()
        .exits(1);
    assert_contains(&declined.stdout, "sent directly: 9");
    assert_contains(&declined.stderr, "--kept");

    let kept = format!("resend mail --kept --from-time {start} --to-time {end}");
    let rewind = format!("queue rewind mail --to {start} --until {end}");
    for command in [&kept, &rewind] {
        let predicted = broker.cli(command).arg("--dry-run").ok();
        assert_contains(&predicted, "4 events would be restored");
        assert_eq!(counter(&client, "mail", "ready"), 0);
    }
    assert_contains(&broker.cli(&kept).ok(), "4 events restored");
    assert_arrivals(&client, 3..7);

    let first_three = json!({"sequence": 1, "until": start});
    assert_eq!(
        client.invoke("/v1/queues/mail/rewind", &first_three)["rewound"],
        3
    );
    assert_arrivals(&client, 0..3);

    let backwards = client.post(
        "/v1/queues/mail/rewind",
        &json!({"to": end, "until": start}),
    );
    assert_eq!(backwards.refused(400, "invalid_value")["pointer"], "/until");
}

#[test]
fn an_ack_that_came_after_the_last_lease_is_selected_too() {
    let broker = Broker::start();
    let client = broker.client();
    queue(&client, "dead");
    let last_try = json!({"dead_letter": {"queue": "dead", "max_receives": 1}});
    set_up(&client, &last_try);
    publish_orders(&client, 0..2);
    let messages = lease(&client, "mail", 2);
    let end_now = json!({"visibility_seconds": 0});
    settle(&client, "mail", "extend", &messages, end_now).expect(200);
    let start = mark_time();

    // The other dead letter is acked by a consumer of the dead-letter queue.
    let late = json!({"late": true});
    settle(&client, "mail", "ack", &messages[..1], late).expect(200);
    consume(&client, "dead", 1);
    let report = resend(broker.url(), &format!("--acked-from {start}"));

    assert_eq!(counts(&report), "selected 1, sent 1");
    assert_arrivals(&client, numbers(&messages[..1]));
}
