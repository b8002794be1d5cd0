//! Queues that get more partitions while they are in use.

use std::collections::BTreeSet;
use std::thread;

use millrace_tests::{Client, eventually};
use serde_json::json;

use super::TIMEOUT;
use super::automatic::balanced;
use crate::scene::{
    assert_in_key_order, audit, consume, counter, get, move_to, numbered, numbers, post_all,
    queue_with, ready, receive, subscribe, three_groups, topic,
};

fn set_partitions(client: &Client, count: u32) {
    let mut config = get(client, "queues/q");
    config["partitions"] = count.into();
    client.update("/v1/queues/q", &config);
}

fn is_raising(client: &Client) -> bool {
    get(client, "queues/q")["partitioning"]["raised_from"].is_u64()
}

/// Sends events, and returns the partitions that took them.
fn sent_to(client: &Client, numbers: std::ops::Range<u64>) -> BTreeSet<u64> {
    let results = post_all(client, "queues/q", None, numbers.map(numbered));
    results
        .as_array()
        .unwrap()
        .iter()
        .map(|it| it["sequence"].as_u64().unwrap() >> 47)
        .collect()
}

#[test]
fn a_key_leaves_its_partition_only_when_it_has_no_message_there() {
    for state in ["ready", "leased", "delayed"] {
        let mut broker = three_groups();
        let client = broker.client();
        queue_with(
            &client,
            "q",
            &json!({"kind": "fifo", "deduplication_by_key": true, "visibility_seconds": 900,
                "delay_seconds": if state == "delayed" { 900 } else { 0 }}),
        );
        sent_to(&client, 0..16);
        if state == "leased" {
            receive(&client, "q", 16);
        }
        set_partitions(&client, 3);
        let client = broker.kill_and_restart();
        assert_eq!(counter(&client, "q", state), 16);
        assert_eq!(sent_to(&client, 16..32), [0].into());
        assert!(is_raising(&client));
        client
            .post("/v1/cluster/move", &json!({"queue": "q", "group": 2}))
            .refused(409, "move_in_progress");
        client.post("/v1/queues/q/purge", &json!({})).expect(200);
        assert_eq!(sent_to(&client, 0..16), [0, 1, 2].into());
        eventually("the end of the raise", TIMEOUT, || !is_raising(&client));
        audit(&mut broker);
    }
}

#[test]
fn order_holds_over_raises_under_load() {
    let mut broker = three_groups();
    let client = broker.client();
    queue_with(
        &client,
        "q",
        &json!({"kind": "fifo", "deduplication_by_key": true}),
    );
    topic(&client, "t");
    subscribe(&client, "t", "s", &json!({"to": {"queue": "q"}}));
    let received = thread::scope(|scope| {
        let consumer = scope.spawn(|| consume(&client, "q", 1_100));
        for round in 0..100 {
            post_all(
                &client,
                ["queues/q", "topics/t"][round as usize % 2],
                None,
                (round * 11..(round + 1) * 11).map(numbered),
            );
            if round % 20 == 10 {
                set_partitions(&client, round as u32 / 10 + 1);
            }
        }
        consumer.join().unwrap()
    });
    assert_in_key_order(numbers(&received));
    eventually("the end of the raise", TIMEOUT, || !is_raising(&client));
    audit(&mut broker);
}

#[test]
fn keys_and_ids_deduplicate_across_raises() {
    for kind in ["standard", "fifo"] {
        let broker = three_groups();
        let client = broker.client();
        queue_with(
            &client,
            "q",
            &json!({"kind": kind, "deduplication_by_key": true}),
        );
        let send = |round: u64| {
            let ids = (round * 16..(round + 1) * 16).map(|number| {
                let mut event = numbered(number);
                event["deduplicationid"] = number.to_string().into();
                event
            });
            post_all(&client, "queues/q", None, ids);
            [1, 15].map(|count| {
                post_all(
                    &client,
                    "queues/q",
                    Some(&format!("{round}-{count}")),
                    (0..count).map(numbered),
                )
            })
        };
        let mut first = Vec::new();
        for (round, count) in (0..).zip([2, 3, 7]) {
            first.push(send(round));
            consume(&client, "q", 32);
            set_partitions(&client, count);
            assert_eq!(Vec::from_iter((0..=round).map(send)), first);
            assert_eq!(ready(&client, "q"), 0);
        }
        assert!(is_raising(&client), "until the keys expire");
    }
}

#[test]
fn queues_that_cannot_move_keep_nothing_else_from_transactions() {
    let mut broker = balanced();
    broker.stop_shuffling();
    let client = broker.client();
    for (name, group) in [("left", 1), ("right", 2)] {
        let mut config = json!({"kind": "fifo", "deduplication_by_key": true});
        queue_with(&client, name, &config);
        move_to(&client, ("queue", name), group);
        post_all(
            &client,
            &format!("queues/{name}"),
            None,
            (0..20).map(numbered),
        );
        config["partitions"] = 2.into();
        client.update(&format!("/v1/queues/{name}"), &config);
    }
    topic(&client, "t");
    move_to(&client, ("topic", "t"), 3);
    queue_with(&client, "open", &json!({"transactions": {}}));
    let body = json!({"messages": [{"to": {"topic": "t"}, "event": numbered(1)}]});
    eventually("a prepare", TIMEOUT, || {
        client.post("/v1/queues/open/transactions", &body).status == 201
    });
}
