//! A resend that is repeated, interrupted or held up doubles nothing.

use std::thread;
use std::time::Instant;

use millrace_tests::{Broker, Client, Cluster, Groups, assert_contains, awaited, cli};
use serde_json::{Value, json};

use super::{acked_orders, assert_arrivals, counts, place_mail, resend, set_up};
use crate::observe::history_of_exits::{SOON, handle, mark_time, publish_orders, row};
use crate::scene::{audit, await_counter, consume, counter, numbers, three_groups};

/// Takes the step after `previous`.
#[track_caller]
fn step_after(client: &Client, request: &Value, previous: &Value) -> Value {
    let mut request = request.clone();
    request["after"] = previous["next"].clone();
    client.invoke("/v1/queues/mail/resend", &request)
}

#[test]
#[ignore = "takes seconds of CPU time; run by tests/run integration"]
fn a_repeated_step_and_a_resumed_resend_double_nothing() {
    for (group, field, option) in [
        (1, "from_time", "--from-time"),
        (1, "acked_from", "--acked-from"),
        (2, "from_time", "--from-time"),
        (2, "acked_from", "--acked-from"),
    ] {
        let mut broker = three_groups();
        let client = broker.client();
        set_up(&client, &json!({}));
        place_mail(&client, group);
        let start = mark_time();
        acked_orders(&client, 0..30);

        let request = json!({field: start, "limit": 10});
        let measured = client.invoke("/v1/queues/mail/resend", &request);
        assert_eq!(row(&measured, "total sent"), "30 0");
        assert_eq!(step_after(&client, &request, &measured)["sent"], 10);
        assert_arrivals(&client, 0..10);

        // The response was lost, and the consumer has acked the copies meanwhile.
        let repeated = step_after(&client, &request, &measured);
        assert_eq!(row(&repeated, "already_sent sent"), "10 10", "{repeated}");
        assert_arrivals(&client, 10..20);

        // Neither later events nor the acks of its own copies belong to the run.
        acked_orders(&client, 30..35);
        let client = broker.kill_and_restart();
        let resumed = format!("{option} {start} --resume {}", row(&measured, "id"));
        let report = resend(broker.url(), &resumed);
        assert_eq!(counts(&report), "selected 30, sent 10, already_sent 20");
        assert_arrivals(&client, 20..30);

        let report = resend(broker.url(), &resumed);
        assert_eq!(counts(&report), "selected 30, already_sent 30");
        audit(&mut broker);
    }
}

#[test]
fn a_resend_survives_its_node_and_leader_beside_a_consumer() {
    let mut cluster = Cluster::start_with(3, Groups::Fixed(2));
    let client = cluster.client(1);
    set_up(&client, &json!({}));
    place_mail(&client, 2);
    let selection = acked_orders(&client, 0..200);

    let leader = cluster.wait("a leader", |cluster| cluster.leader(1));
    let urls = [vec![cluster.url(leader)], cluster.urls_without(leader)].concat();
    let survivor = Client::retrying(&urls[1]);
    let command = cli("resend mail --per-second 50").line(&selection);
    let first_arrivals = thread::scope(|scope| {
        scope.spawn(|| command.server(&urls.join(",")).ok());
        let first_arrivals = numbers(&handle(&survivor, "mail", "ack", 60));
        cluster.node(leader).kill();
        first_arrivals
    });

    await_counter(&survivor, "mail", "ready", 140, SOON);
    assert_arrivals(
        &survivor,
        (0..200).filter(|number| !first_arrivals.contains(number)),
    );
}

#[test]
fn simultaneous_resends_send_each_message_once() {
    for group in [1, 2] {
        let broker = three_groups();
        let client = broker.client();
        set_up(&client, &json!({}));
        place_mail(&client, group);
        let selection = acked_orders(&client, 0..600);

        thread::scope(|scope| {
            for _ in 0..2 {
                let command = broker.cli("resend mail").line(&selection);
                scope.spawn(|| command.ok());
            }
        });

        // This order arrives behind all copies.
        publish_orders(&client, 600..601);
        assert_arrivals(&client, 0..601);
    }
}

#[test]
fn a_second_resend_of_the_same_acks_sends_nothing() {
    for group in [1, 2] {
        let broker = three_groups();
        let client = broker.client();
        set_up(&client, &json!({}));
        place_mail(&client, group);
        let start = mark_time();
        acked_orders(&client, 0..5);
        let selection = format!("--acked-from {start} --acked-to {}", mark_time());

        assert_eq!(
            counts(&resend(broker.url(), &selection)),
            "selected 5, sent 5"
        );
        assert_arrivals(&client, 0..5);

        // A period without an end includes the acks of the copies.
        let open_period = format!("--acked-from {start}");
        for repeat in [&selection, &open_period] {
            let report = resend(broker.url(), repeat);
            assert_eq!(counts(&report), "selected 5, already_sent 5", "{group}");
        }

        // If the consumer has failed again, a period that ends after both acks sends each once.
        let both_acks = format!("{open_period} --acked-to {}", mark_time());
        let report = resend(broker.url(), &both_acks);
        assert_eq!(row(&report, "sent resent_before"), "5 5", "{report}");
        assert_arrivals(&client, 0..5);
    }
}

#[test]
fn a_resend_waits_for_a_full_queue_and_drops_nothing() {
    for (group, overflow) in [(1, "refuse"), (1, "drop_oldest"), (2, "drop_oldest")] {
        let broker = three_groups();
        let client = broker.client();
        set_up(&client, &json!({}));
        place_mail(&client, group);
        let selection = format!("{} --to-time {}", acked_orders(&client, 0..12), mark_time());
        let bounded = json!({"max_entries": 5, "overflow": overflow});
        client.update("/v1/queues/mail", &bounded);
        publish_orders(&client, 12..14);
        await_counter(&client, "mail", "ready", 2, SOON);

        // A resend leaves a fifth of the limit to publishes.
        let command = || broker.cli("resend mail --output json").line(&selection);
        let stopped = command().line("--wait 1").run().exits(4);
        let report: Value = serde_json::from_str(&stopped.stdout).unwrap();
        assert_eq!(row(&report, "finished sent"), "false 2", "{report}");
        let resume = format!("--resume {}", row(&report, "id"));
        assert_contains(&stopped.stderr, &resume);
        await_counter(&client, "mail", "ready", 4, SOON);

        let mut arrived = thread::scope(|scope| {
            scope.spawn(|| command().line(&resume).ok());
            numbers(&consume(&client, "mail", 14))
        });
        arrived.sort_unstable();
        assert_eq!(arrived, Vec::from_iter(0..14), "{group} {overflow}");
        assert_eq!(counter(&client, "mail", "ready"), 0);
    }
}

#[test]
fn a_resend_keeps_its_rate() {
    let broker = Broker::start();
    let client = broker.client();
    set_up(&client, &json!({}));
    let selection = acked_orders(&client, 0..30);

    let began = Instant::now();
    broker
        .cli("resend mail --per-second 10")
        .line(&selection)
        .ok();

    assert!(began.elapsed().as_secs() >= 2);
    assert_arrivals(&client, 0..30);
}

#[test]
fn a_resend_counts_the_messages_whose_events_are_no_longer_retained() {
    let broker = Broker::start();
    let client = broker.client();
    set_up(&client, &json!({}));
    acked_orders(&client, 0..50);
    let start = mark_time();
    for first in (50..250).step_by(10) {
        publish_orders(&client, first..first + 10);
    }
    handle(&client, "mail", "ack", 200);

    client.update("/v1/topics/orders", &json!({"retention_bytes": 10_000}));
    let kept = || client.read("/v1/topics/orders?usage=true")["counters"]["kept"].as_u64();
    let kept = awaited("the drop", SOON, kept, |kept| *kept < Some(200)).unwrap();
    assert!(kept > 0);

    for option in ["--acked-from", "--from-time"] {
        let command = format!("resend mail {option} {start} --dry-run");
        let missing = format!("missing: up to {} messages, since topic orders", 200 - kept);
        assert_contains(&broker.cli(&command).ok(), &missing);
    }

    let report = resend(broker.url(), &format!("--acked-from {start}"));
    assert_eq!(report["sent"], kept);
    assert_eq!(report["gaps"][0]["missing"], 200 - kept);
    assert_arrivals(&client, 250 - kept..250);
}

#[test]
fn a_resume_refuses_a_mistyped_id_and_another_selection() {
    let broker = Broker::start();
    let client = broker.client();
    set_up(&client, &json!({}));
    let selection = acked_orders(&client, 0..3);
    let id = row(&resend(broker.url(), &selection), "id");
    assert_arrivals(&client, 0..3);

    let mistyped = format!("{:016x}", u64::from_str_radix(&id, 16).unwrap() ^ 1);
    let resume = broker.cli("resend mail --resume").arg(&mistyped);
    assert_contains(&resume.line(&selection).run().failed(), "is not that of");

    // The check has 12 bits, so one in 4,096 other selections passes it.
    let mut others = ["2020-01-01", "2020-01-02", "2020-01-03"].into_iter();
    assert!(others.any(|day| {
        let resume = broker.cli("resend mail --dry-run --resume").arg(&id);
        let output = resume.arg("--from-time").arg(day).run();
        output.stderr.contains("is not that of")
    }));
    assert_eq!(counter(&client, "mail", "ready"), 0);
}

#[test]
fn a_period_of_acks_that_ends_in_the_future_is_resent_once() {
    let broker = Broker::start();
    let client = broker.client();
    set_up(&client, &json!({}));
    let selection = format!("--acked-from {} --acked-to 2100-01-01", mark_time());
    acked_orders(&client, 0..3);
    resend(broker.url(), &selection);
    assert_arrivals(&client, 0..3);

    let report = resend(broker.url(), &selection);
    assert_eq!(counts(&report), "selected 3, already_sent 3");
}

#[test]
fn a_resend_keeps_the_order_of_keys_that_change_their_partition() {
    let broker = three_groups();
    let client = broker.client();
    set_up(
        &client,
        &json!({"kind": "fifo", "deduplication_by_key": true}),
    );
    let selection = acked_orders(&client, 0..32);
    publish_orders(&client, 32..64);
    broker.cli("queue update mail --partitions 4").ok();
    publish_orders(&client, 64..96);

    // Whether or not it had to wait for the handover, no key may be out of order.
    let command = broker.cli("resend mail --wait 1 --output json");
    let report = command.line(&selection).run();
    let report: Value = serde_json::from_str(&report.stdout).unwrap();
    let count = 64 + report["sent"].as_u64().unwrap();
    await_counter(&client, "mail", "ready", count, SOON);
    let mut arrived = numbers(&consume(&client, "mail", count.try_into().unwrap()));
    arrived.sort_by_key(|number| number % 16);
    assert!(
        arrived.is_sorted_by_key(|number| (number % 16, *number)),
        "{arrived:?}"
    );
}

#[test]
fn a_resend_says_that_a_topic_retains_nothing() {
    let broker = Broker::start();
    let client = broker.client();
    set_up(&client, &json!({}));
    client.update("/v1/topics/orders", &json!({"retention_bytes": 0}));
    let start = mark_time();
    acked_orders(&client, 0..3);

    for (option, expected) in [
        ("from-time", "no_history 1"),
        ("acked-from", "no_history 3"),
    ] {
        let report = resend(broker.url(), &format!("--{option} {start}"));
        assert_eq!(counts(&report), expected);
    }
}
