//! FIFO order holds across groups and moves.

use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::Duration;

use millrace_tests::{Broker, Client, Cluster, Setting, TestResponse, eventually};
use serde_json::{Value, json};

use crate::scene::{
    await_counter, await_move, drain, queue_with, receive, settle, subscribe, topic,
};

const TIMEOUT: Duration = Duration::from_secs(60);

/// A node with three data groups.
fn broker() -> Broker {
    let mut broker = Broker::idle(&["--listen", "127.0.0.1:0", "--groups", "3"]);
    broker.restart();
    broker
}

/// The topic `orders` and the FIFO queue `ledger`, which their unrelated names put in two groups.
fn furnish(client: &Client) {
    topic(client, "orders");
    queue_with(client, "ledger", &json!({"kind": "fifo"}));
    subscribe(client, "orders", "all", &json!({"to": {"queue": "ledger"}}));
    let group = |path| client.read(path)["group"].as_u64();
    assert_ne!(group("/v1/topics/orders"), group("/v1/queues/ledger"));
}

fn event(number: u64, padding: usize) -> Value {
    json!({
        "specversion": "1.0", "id": number.to_string(), "source": "/t", "type": "t",
        "partitionkey": "k", "data": {"n": number, "padding": "x".repeat(padding)},
    })
}

fn post(client: &Client, to: &str, events: &[Value]) -> TestResponse {
    client.post_batch(&format!("/v1/{to}/messages"), &json!(events))
}

/// Asserts that `ledger` holds exactly the events numbered from 0 to before `count`, in order.
fn assert_in_order(client: &Client, count: u64) {
    let mut numbers = Vec::new();
    eventually("all events are consumed", TIMEOUT, || {
        let drained = drain(client, "ledger");
        numbers.extend(drained.iter().map(|data| data["n"].as_u64().unwrap()));
        numbers.len() as u64 >= count
    });
    assert_eq!(numbers, (0..count).collect::<Vec<_>>());
}

fn move_to(client: &Client, group: u64) {
    let request = json!({"queue": "ledger", "group": group});
    await_move(client, &request, TIMEOUT);
}

/// Alternates between large publishes and direct sends, each through the next client.
fn publish_then_send(clients: &[Client]) {
    let mut clients = clients.iter().cycle();
    for first in (0..50).step_by(10) {
        let large: Vec<_> = (first..first + 9).map(|n| event(n, 100_000)).collect();
        post(clients.next().unwrap(), "topics/orders", &large).expect(200);
        let last = [event(first + 9, 0)];
        post(clients.next().unwrap(), "queues/ledger", &last).expect(200);
    }
    assert_in_order(clients.next().unwrap(), 50);
}

#[test]
fn a_send_does_not_overtake_an_acknowledged_publish_from_another_group() {
    let broker = broker();
    furnish(&broker.client());
    publish_then_send(&[broker.client()]);
}

#[test]
fn the_order_across_groups_holds_through_any_node() {
    let groups = || vec![("MILLRACE_GROUPS".to_owned(), "3".to_owned())];
    let setting = Setting {
        environment: (1..=3).map(|node| (node, groups())).collect(),
        ..Setting::default()
    };
    let cluster = Cluster::start_on(3, setting);
    let clients: Vec<_> = (1..=3).map(|node| cluster.client(node)).collect();
    furnish(&clients[0]);
    publish_then_send(&clients);
}

#[test]
fn the_order_holds_while_the_queue_moves_between_groups() {
    let broker = broker();
    let client = broker.client();
    furnish(&client);
    let has_moved = AtomicBool::new(false);
    let count = thread::scope(|scope| {
        scope.spawn(|| {
            let client = broker.client();
            (0..12).for_each(|round| move_to(&client, 1 + round % 3));
            has_moved.store(true, Ordering::Relaxed);
        });
        let mut count = 0;
        while count < 20_000 && !has_moved.load(Ordering::Relaxed) {
            let to = ["topics/orders", "topics/orders", "queues/ledger"][count as usize % 3];
            post(&client, to, &[event(count, 0)]).expect(200);
            count += 1;
        }
        count
    });
    assert_in_order(&client, count);
}

#[test]
fn a_commit_has_reached_a_fifo_queue_of_another_group_when_it_succeeds() {
    let broker = broker();
    let client = broker.client();
    furnish(&client);
    queue_with(&client, "pending", &json!({"transactions": {}}));
    for first in (0..30).step_by(10) {
        let message = |n| json!({"to": {"queue": "ledger"}, "event": event(n, 100_000)});
        let messages: Vec<_> = (first..first + 9).map(message).collect();
        let path = "/v1/queues/pending/transactions";
        let prepared = client.post(path, &json!({ "messages": messages }));
        let id = prepared.with(201).json()["id"].clone();
        client
            .post(&format!("{path}/{id}/commit"), &Value::Null)
            .expect(200);
        post(&client, "queues/ledger", &[event(first + 9, 0)]).expect(200);
    }
    assert_in_order(&client, 30);
}

#[test]
fn a_message_whose_delay_ends_waits_for_the_leased_one_of_its_key() {
    let broker = Broker::start();
    let client = broker.client();
    let config = json!({"kind": "fifo", "visibility_seconds": 600});
    queue_with(&client, "ledger", &config);
    let delaying = client.with_header("millrace-delay-seconds", "5");
    delaying
        .post_event("/v1/queues/ledger/messages", &event(0, 0))
        .expect(200);
    post(&client, "queues/ledger", &[event(1, 0)]).expect(200);
    let leased = receive(&client, "ledger", 1);
    assert_eq!(leased[0]["event"]["id"], "1");
    await_counter(&client, "ledger", "delayed", 0, TIMEOUT);
    assert_eq!(receive(&client, "ledger", 10), Vec::<Value>::new());
    settle(&client, "ledger", "ack", &leased, json!({})).expect(200);
    assert_in_order(&client, 1);
}
