//! Receives that carry the acknowledgements of the previous one.

use std::io::{ErrorKind, Read as _, Write as _};
use std::net::{Shutdown, TcpStream};
use std::thread;
use std::time::Duration;

use millrace_tests::{Broker, Client, Cluster, eventually};
use serde_json::{Value, json};

use crate::scene::{
    await_counter, await_move, await_waiting_receives, counter, queue, queue_with, receive,
    receive_with, send,
};

const TIMEOUT: Duration = Duration::from_secs(90);

fn send_keyed(client: &Client, queue: &str, count: u64) {
    let event = |it| {
        json!({"specversion": "1.0", "id": "i", "source": "/", "type": "t",
            "partitionkey": "k", "data": it})
    };
    let body = Value::from_iter((0..count).map(event));
    client
        .post_batch(&format!("/v1/queues/{queue}/messages"), &body)
        .expect(200);
}

/// Acks `message`, and returns the next one.
fn exchange(client: &Client, queue: &str, message: &Value) -> Value {
    let mut response = client.invoke(
        &format!("/v1/queues/{queue}/receive"),
        &json!({"ack": [message["receipt"]]}),
    );
    assert_eq!(
        (&response["acked"], &response["failed"]),
        (&json!(1), &json!([]))
    );
    response["messages"]
        .get_mut(0)
        .map(Value::take)
        .unwrap_or_default()
}

fn commits(client: &Client) -> u64 {
    client.metric(r#"millrace_group_batches_total{group="1"}"#)
}

#[test]
fn an_ack_releases_a_fifo_key_for_the_same_commit_through_any_node() {
    let cluster = Cluster::start(3);
    let clients = [1, 2, 3].map(|it| cluster.client(it));
    eventually("format 2", TIMEOUT, || {
        clients
            .iter()
            .all(|it| it.get("/v1/cluster/plan").status == 200)
    });
    queue_with(
        &clients[0],
        "q",
        &json!({"kind": "fifo", "visibility_seconds": 600}),
    );
    send_keyed(&clients[0], "q", 30);
    let mut message = receive(&clients[0], "q", 1).remove(0);
    let before: u64 = clients.iter().map(commits).sum();
    for number in 0..30 {
        assert_eq!(message["event"]["data"], number);
        message = exchange(&clients[number % 3], "q", &message);
    }
    assert_eq!(message, Value::Null);
    // With several request threads, a batch can leave between the two commands.
    assert!(clients.iter().map(commits).sum::<u64>() - before < 40);
}

#[test]
fn acks_hold_with_partitions_rate_limits_moves_restarts_and_format_1() {
    for (format, mut config) in [
        ("1", json!({})),
        ("2", json!({"max_entries": 3})),
        ("2", json!({"partitions": 2, "deduplication_by_key": true})),
        ("2", json!({"max_received_per_second": 1000})),
    ] {
        let mut broker = Broker::idle(&[
            "--listen",
            "127.0.0.1:0",
            "--groups",
            "2",
            "--format-version-max",
            format,
        ]);
        broker.restart();
        let client = broker.client();
        (config["kind"], config["visibility_seconds"]) = (json!("fifo"), json!(600));
        queue_with(&client, "q", &config);
        send_keyed(&client, "q", 3);
        let second = exchange(&client, "q", &receive(&client, "q", 1)[0]);
        await_move(&client, &json!({"queue": "q", "group": 2}), TIMEOUT);
        let third = exchange(&client, "q", &second);
        assert_eq!(third["event"]["data"], 2, "{config}");
        broker.kill_and_restart();
        assert_eq!(exchange(&broker.client(), "q", &third), Value::Null);
        assert_eq!(counter(&broker.client(), "q", "leased"), 0);
    }
}

#[test]
fn acks_commit_before_the_wait_and_each_receipt_is_reported() {
    let broker = Broker::start();
    let (client, path) = (broker.client(), "/v1/queues/q/receive");
    queue(&client, "q");
    send(&client, "q", &json!(1));
    let receipt = receive(&client, "q", 1)[0]["receipt"].take();
    client
        .post(path, &json!({"ack": [receipt], "max": 0}))
        .refused(422, "out_of_range");
    client
        .post(path, &json!({"ack": vec![&receipt; 1001]}))
        .refused(413, "batch_too_large");
    assert_eq!(counter(&client, "q", "leased"), 1);
    assert_eq!(
        client.post(path, &json!({})).json(),
        json!({"messages": []})
    );

    let (other, body) = (
        broker.client(),
        json!({"ack": [receipt, receipt], "wait_seconds": 30}),
    );
    let poll = thread::spawn(move || other.post(path, &body).with(200).json());
    await_counter(&client, "q", "leased", 0, TIMEOUT);
    send(&client, "q", &json!(2));
    let response = poll.join().unwrap();
    assert_eq!(response["messages"][0]["event"]["data"], 2);
    assert_eq!(
        response["failed"],
        json!([{"receipt": receipt, "code": "receipt_expired"}])
    );

    send(&client, "q", &json!(3));
    let body = json!({"ack": ["\"", response["messages"][0]["receipt"]], "attempt": "a"});
    for acked in [1, 0] {
        let response = client.invoke(path, &body);
        assert_eq!(response["acked"], acked);
        assert_eq!(
            response["failed"][0],
            json!({"receipt": "\"", "code": "receipt_invalid"})
        );
        assert_eq!(response["messages"][0]["event"]["data"], 3);
    }
}

#[test]
fn a_long_poll_frees_a_full_queue_and_follows_its_move_in_another_account() {
    let mut broker = Broker::idle(&["--listen", "127.0.0.1:0", "--groups", "2"]);
    broker.restart();
    let (client, name) = (broker.client(), "111111111111:q");
    client.create("/v1/accounts/111111111111", &json!({}));
    queue_with(
        &client,
        name,
        &json!({"max_entries": 1, "visibility_seconds": 600}),
    );
    send(&client, name, &json!(0));
    let mut message = receive(&client, name, 1).remove(0);
    for group in [2, 1] {
        let (other, path) = (broker.client(), format!("/v1/queues/{name}/receive"));
        let body = json!({"ack": [message["receipt"]], "wait_seconds": 30});
        let poll = thread::spawn(move || other.post(&path, &body).with(200).json());
        let body = json!({"queue": name, "group": group});
        await_move(&client, &body, TIMEOUT);
        await_counter(&client, name, "leased", 0, TIMEOUT);
        send(&client, name, &json!(group));
        let mut response = poll.join().unwrap();
        assert_eq!(response["acked"], 1, "{response}");
        message = response["messages"][0].take();
        assert_eq!(message["event"]["data"], group);
    }
}

#[test]
fn a_long_poll_whose_client_leaves_during_the_commit_acks_and_costs_no_attempt() {
    let mut cluster = Cluster::start(3);
    let client = cluster.client(1);
    queue_with(&client, "jobs", &json!({"visibility_seconds": 3_600}));
    send_keyed(&client, "jobs", 2);
    let first = receive(&client, "jobs", 1).remove(0);
    let body = json!({"ack": [first["receipt"]], "wait_seconds": 20});
    for node in [2, 3] {
        cluster.node(node).signal("STOP");
    }
    drop(start_receive(cluster.node(1), &body));
    thread::sleep(Duration::from_millis(400));
    for node in [2, 3] {
        cluster.node(node).signal("CONT");
    }
    await_counter(&client, "jobs", "leased", 0, TIMEOUT);
    let second = receive_with(&client, "jobs", &json!({"wait_seconds": 30}));
    assert_eq!(
        (&second[0]["event"]["data"], &second[0]["receive_count"]),
        (&json!(1), &json!(1))
    );
}

#[test]
fn after_a_repeat_that_does_not_wait_a_long_poll_leases_nothing_and_stays_open() {
    let mut broker = Broker::start();
    broker.stop_shuffling();
    let client = broker.client();
    queue(&client, "jobs");

    let mut poll = start_receive(&broker, &json!({"attempt": "last", "wait_seconds": 30}));
    await_waiting_receives(&client, 1);
    let repeat = json!({"attempt": "last", "wait_seconds": 0});
    assert!(receive_with(&client, "jobs", &repeat).is_empty());

    send(&client, "jobs", &json!(1));
    assert_eq!(receive(&client, "jobs", 1)[0]["receive_count"], 1);

    let mut response = String::new();
    poll.set_nonblocking(true).unwrap();
    let still_open = poll.read_to_string(&mut response).unwrap_err();
    assert_eq!((still_open.kind(), &*response), (ErrorKind::WouldBlock, ""));

    poll.set_nonblocking(false).unwrap();
    poll.shutdown(Shutdown::Write).unwrap();
    poll.read_to_string(&mut response).unwrap();
    assert!(response.ends_with(r#"{"messages":[]}"#), "{response}");
}

/// Sends a receive for the queue `jobs`, and leaves its response unread.
fn start_receive(broker: &Broker, body: &Value) -> TcpStream {
    let body = body.to_string();
    let head = "POST /v1/queues/jobs/receive HTTP/1.1\r\nhost: localhost\r\n\
        content-type: application/json";
    let request = format!("{head}\r\ncontent-length: {}\r\n\r\n{body}", body.len());

    let mut stream = TcpStream::connect(broker.address()).unwrap();
    stream.write_all(request.as_bytes()).unwrap();
    stream
}
