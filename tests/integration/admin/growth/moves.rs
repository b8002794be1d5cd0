//! What starts a move, and what keeps working during one.

use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::{Duration, Instant};

use millrace_tests::{Broker, Client, Groups, eventually};
use serde_json::{Value, json};

use super::automatic::{balanced, group};
use super::{BALANCING, TIMEOUT};
use crate::scene::{
    await_waiting_receives, french, get, numbered, orders, post_all, queue, queue_with, ready,
    receive_with, relocate, rules, subscribe, topic,
};

/// Runs `steps` while a resource moves back and forth.
fn while_moving(mut broker: Broker, (kind, name): (&str, &str), steps: impl FnOnce(&Client)) {
    broker.stop_shuffling();
    let is_over = AtomicBool::new(false);
    thread::scope(|scope| {
        let mover = scope.spawn(|| {
            let (client, began) = (broker.client(), Instant::now());
            for to in [2, 1].into_iter().cycle() {
                if is_over.load(Ordering::Relaxed) || began.elapsed() > TIMEOUT {
                    return;
                }
                crate::scene::move_to(&client, (kind, name), to);
                eventually("the tied resources", TIMEOUT, || {
                    get(&client, "cluster/plan")["moves"] == json!([])
                });
                thread::sleep(Duration::from_millis(600));
            }
        });
        steps(&broker.client());
        is_over.store(true, Ordering::Relaxed);
        mover.join().unwrap();
    });
}

fn dead_letter(queue: &str) -> Value {
    json!({"queue": queue, "max_receives": 1})
}

#[test]
fn a_single_node_has_one_group_unless_it_is_asked_for_more() {
    let broker = Broker::start_with(|it| it.use_groups(Groups::Automatic));
    let client = broker.client();
    let groups = || get(&client, "cluster")["groups"].as_array().unwrap().len() - 1;
    assert!(get(&client, "cluster/plan")["balancing"].is_null());
    assert_eq!(groups(), 1);
    for (asked, expected) in [(3, 3), (0, 1)] {
        let request = json!({"groups": asked});
        client.post(BALANCING, &request).expect(200);
        eventually("the groups", TIMEOUT, || groups() == expected);
    }
}

#[test]
fn a_dead_letter_setting_moves_the_smaller_side_and_a_refused_one_nothing() {
    let broker = balanced();
    let client = broker.client();
    let fifo = json!({"kind": "fifo"});
    for name in ["full", "empty", "dead"] {
        queue_with(&client, name, &fifo);
    }
    queue(&client, "standard");
    for (name, to) in [("full", 2), ("dead", 3)] {
        relocate(&client, &json!({"queue": name, "group": to}));
        post_all(
            &client,
            &format!("queues/{name}"),
            None,
            (0..900).map(numbered),
        );
    }
    let groups = || ["full", "empty", "standard"].map(|it| group(&client, &format!("queues/{it}")));
    let config = |dead| json!({"kind": "fifo", "dead_letter": dead_letter(dead)});
    let response = client.put("/v1/queues/full", &config("standard"));
    assert!(response.text().contains("kinds_differ"), "{response:?}");
    let stale = client.with_header("if-match", "\"999\"");
    let response = stale.put("/v1/queues/full", &config("empty"));
    assert_eq!((response.status, groups()), (412, [2, 1, 1]));

    client.update("/v1/queues/full", &config("empty"));
    assert_eq!(groups(), [2, 2, 1]);
    queue_with(&client, "idle", &fifo);
    client.update("/v1/queues/idle", &config("dead"));
    assert_eq!(group(&client, "queues/idle"), 3);
}

#[test]
fn more_than_64_tied_resources_get_a_dead_letter_queue_and_another_group() {
    let broker = balanced();
    let client = broker.client();
    topic(&client, "t");
    for name in (0..70).map(|it| format!("q{it}")) {
        queue_with(&client, &name, &json!({"max_entries": 5}));
        subscribe(&client, "t", &name, &json!({"to": {"queue": name}}));
    }
    crate::scene::move_to(&client, ("topic", "t"), 2);
    eventually("the queues", TIMEOUT, || {
        get(&client, "cluster/plan")["moves"] == json!([])
    });
    queue(&client, "dead");
    let config = json!({"max_entries": 5, "dead_letter": dead_letter("dead")});
    client.update("/v1/queues/q0", &config);
    let groups = ["queues/q69", "queues/dead"].map(|it| group(&client, it));
    assert_eq!(groups, [2, 2]);
}

#[test]
fn an_empty_queue_joins_its_only_topic() {
    let broker = balanced();
    let client = broker.client();
    topic(&client, "t");
    relocate(&client, &json!({"topic": "t", "group": 2}));
    queue(&client, "q");
    subscribe(&client, "t", "s", &json!({"to": {"queue": "q"}}));
    assert_eq!(group(&client, "queues/q"), 2);
}

#[test]
fn transactions_stay_exact_while_their_account_moves() {
    let broker = balanced();
    let client = broker.client();
    queue_with(&client, "open", &json!({"transactions": {}}));
    queue(&client, "q");
    topic(&client, "t");
    while_moving(broker, ("queue", "open"), |client| {
        for number in 0..120 {
            let mut event = numbered(number);
            event["deduplicationid"] = (number / 2).to_string().into();
            let messages = [json!({"queue": "q"}), json!({"topic": "t"})];
            let messages = messages.map(|to| json!({"to": to, "event": event}));
            let path = "/v1/queues/open/transactions";
            let prepared = client.post(path, &json!({"messages": messages}));
            let id = prepared.with(201).json()["id"].take();
            let commit = format!("{path}/{id}/commit");
            client.post(&commit, &json!({})).expect(200);
        }
        assert_eq!(ready(client, "q"), 60);
    });
}

#[test]
fn backtests_and_deployments_work_while_their_topic_moves() {
    let broker = balanced();
    let client = broker.client();
    orders(&client);
    for _ in 0..3 {
        let events: Vec<Value> = serde_json::from_str(&french(1_000)).unwrap();
        post_all(&client, "topics/orders", None, events);
    }
    let subscription = "topics/orders/subscriptions/route";
    let plugin = json!({"plugin": {"name": "router", "version": "1.1.0", "config": rules(&[])}});
    let path = format!("/v1/{subscription}/backtests");
    let id = client.post(&path, &plugin).with(202).json()["id"].take();
    relocate(&client, &json!({"topic": "orders", "group": 3}));
    eventually("the backtest", TIMEOUT, || {
        let task = get(&client, &format!("{subscription}/backtests/{id}"));
        assert_ne!(task["state"], "failed", "{task}");
        task["state"] == "done"
    });
    while_moving(broker, ("topic", "orders"), |client| {
        for _ in 0..5 {
            let path = format!("/v1/{subscription}/deployments");
            let id = client.post(&path, &plugin).with(201).json()["id"].take();
            let rollback = format!("{path}/{id}/rollback");
            client.post(&rollback, &json!({})).expect(200);
        }
    });
}

#[test]
#[ignore = "takes seconds of CPU time; run by tests/run integration"]
fn a_redo_counts_exactly_while_its_topic_moves() {
    let broker = balanced();
    let client = broker.client();
    orders(&client);
    relocate(&client, &json!({"queue": "eu", "group": 3}));
    let events: Vec<Value> = serde_json::from_str(&french(600)).unwrap();
    post_all(&client, "topics/orders", None, events);
    eventually("the deliveries", TIMEOUT, || ready(&client, "eu") == 603);
    let with = json!({"name": "router", "version": "1.1.0", "config": rules(&[])});
    let path = "topics/orders/subscriptions/route/redo";
    let request = json!({"from": {"sequence": 1}, "with": with});
    client.post(&format!("/v1/{path}"), &request).expect(202);
    for to in [2, 1, 2, 1] {
        thread::sleep(Duration::from_millis(400));
        relocate(&client, &json!({"topic": "orders", "group": to}));
    }
    eventually("the redo", TIMEOUT, || {
        get(&client, path)["state"] == "done"
    });
    let task = get(&client, path);
    let mut queues = task["queues"].as_array().unwrap().iter();
    let eu = queues.find(|it| it["queue"] == "eu").unwrap();
    assert_eq!((&eu["recalled"], &eu["consumed"]), (&json!(603), &json!(0)));
}

#[test]
fn a_long_poll_sees_the_partitions_of_a_raise() {
    let broker = balanced();
    let client = broker.client();
    let config = |it: u32| json!({"kind": "fifo", "deduplication_by_key": true, "partitions": it});
    queue_with(&client, "q", &config(1));
    let request = json!({"wait_seconds": 30});
    thread::scope(|scope| {
        let poll = scope.spawn(|| receive_with(&broker.client(), "q", &request));
        await_waiting_receives(&client, 1);
        client.update("/v1/queues/q", &config(32));
        // Otherwise it would find the message only by its last attempt, after its wait.
        await_waiting_receives(&client, 32);
        post_all(&client, "queues/q", None, [numbered(1)]);
        assert_eq!(poll.join().unwrap().len(), 1);
    });
}
