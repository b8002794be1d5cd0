//! Long polls and streams on a queue that changes or has a rate limit.

use std::io::Write as _;
use std::net::TcpStream;
use std::thread;
use std::time::{Duration, Instant};

use millrace_tests::{Broker, Client, Cluster, eventually};
use serde_json::{Value, json};

use crate::scene::{await_counter, queue, queue_with, receive, send};

const HANG: Duration = Duration::from_secs(25);

/// Waits until a gauge of the node is at least `least`.
#[track_caller]
fn await_gauge(client: &Client, name: &str, least: u64) {
    eventually(name, HANG, || {
        let metrics = client.metrics();
        let mut values = metrics.lines().filter_map(|line| line.strip_prefix(name));
        values.any(|value| value.trim().parse().is_ok_and(|value: u64| value >= least))
    });
}

/// Sends a request whose response is never read.
fn request(broker: &Broker, line: &str, body: &str) -> TcpStream {
    let mut socket = TcpStream::connect(broker.address()).expect("a connection");
    let length = body.len();
    let head = format!("{line} HTTP/1.1\r\nhost: localhost\r\ncontent-length: {length}\r\n\r\n");
    socket.write_all((head + body).as_bytes()).expect("sent");
    socket
}

fn send_hundred(client: &Client, queue: &str) {
    let event =
        |id: u32| json!({"specversion": "1.0", "id": id.to_string(), "source": "/", "type": "t"});
    let events = Value::from_iter((0..100).map(event));
    let path = format!("/v1/queues/{queue}/messages");
    let sent = client.post_batch(&path, &events);
    sent.expect(200);
}

#[test]
fn waiting_consumers_share_the_receive_limit() {
    let unlimited = json!({"visibility_seconds": 600});
    let limited = json!({"visibility_seconds": 600, "max_received_per_second": 10});
    let poll = (
        "POST /v1/queues/q/receive",
        r#"{"max":10,"wait_seconds":30}"#,
    );
    let stream = ("GET /v1/queues/q/stream?max_in_flight=10", "");
    // In the last case the limit is set while the consumers wait.
    let cases = [
        (poll, &limited, 1),
        (stream, &limited, 1),
        (poll, &unlimited, 8),
    ];
    let broker = Broker::start();
    let client = broker.client();
    for ((line, body), config, waiting) in cases {
        queue_with(&client, "q", config);
        let _consumers: Vec<_> = (0..8).map(|_| request(&broker, line, body)).collect();
        await_gauge(&client, "millrace_waiting_receives", waiting);
        client.update("/v1/queues/q", &limited);
        let received = || u32::try_from(client.metric("millrace_messages_received_total")).unwrap();
        let (before, began) = (received(), Instant::now());
        send_hundred(&client, "q");
        eventually("more than the burst is received", HANG, || {
            let count = received() - before;
            let allowed = 10.0 * (began.elapsed().as_secs_f64() + 1.5);
            assert!(f64::from(count) <= allowed, "{line}: {count} > {allowed}");
            count >= 17
        });
        client.delete("/v1/queues/q").expect(204);
    }
}

/// Waits on `q` through `node` with each protocol, and replaces the queue through `leader`.
fn replace_under_waiting_consumers(node: &Client, leader: &Client) {
    let native = || {
        let response = node.post("/v1/queues/q/receive", &json!({"wait_seconds": 30}));
        response.refused(404, "queue_not_found");
    };
    let sqs = || {
        let input = json!({"QueueUrl": "q", "WaitTimeSeconds": 20});
        let text = node.sqs("ReceiveMessage", &input).text();
        assert!(text.contains("QueueDoesNotExist"), "{text}");
    };
    let cmq = || {
        let body = b"Action=ReceiveMessage&queueName=q&pollingWaitSeconds=30";
        let response = node
            .post_as("/v2/index.php", "application/x-www-form-urlencoded", body)
            .json();
        assert_eq!(response["code"], 4440, "{response}");
    };
    let stream = || {
        let text = node.get("/v1/queues/q/stream").text();
        assert!(text.contains("queue_not_found"), "{text}");
        assert!(!text.contains("receipt"), "{text}");
    };
    queue(leader, "q");
    for _ in 0..3 {
        thread::scope(|scope| {
            scope.spawn(stream);
            scope.spawn(native);
            scope.spawn(sqs);
            scope.spawn(cmq);
            await_gauge(leader, "millrace_waiting_receives", 4);
            leader.delete("/v1/queues/q").expect(204);
            queue(leader, "q");
            send(leader, "q", &json!("new"));
        });
        // A poll that begins now means the new queue, however far behind its node is.
        let received = node.post("/v1/queues/q/receive", &json!({"wait_seconds": 20}));
        let received = received.with(200).json();
        assert_eq!(received["messages"][0]["event"]["data"], "new");
        leader.delete("/v1/queues/q").expect(204);
        queue(leader, "q");
    }
}

#[test]
fn waiting_consumers_end_with_their_queue_although_its_name_is_reused() {
    let broker = Broker::start();
    replace_under_waiting_consumers(&broker.client(), &broker.client());
}

#[test]
fn waiting_consumers_end_with_their_queue_through_a_follower() {
    let cluster = Cluster::start(3);
    let leader = cluster.wait("a leader of the data group", |it| it.leader(1));
    let follower = cluster.client(leader % 3 + 1);
    replace_under_waiting_consumers(&follower, &cluster.client(leader));
}

#[test]
fn a_full_stream_ends_with_its_queue_although_its_name_is_reused() {
    let broker = Broker::start();
    let client = broker.client();
    queue_with(&client, "q", &json!({"visibility_seconds": 600}));
    send(&client, "q", &json!("old"));
    let text = thread::scope(|scope| {
        let stream = scope.spawn(|| client.get("/v1/queues/q/stream?max_in_flight=1").text());
        await_counter(&client, "q", "leased", 1, HANG);
        client.delete("/v1/queues/q").expect(204);
        queue(&client, "q");
        send(&client, "q", &json!("new"));
        stream.join().expect("the stream ends")
    });
    assert!(text.contains("queue_not_found"), "{text}");
    assert_eq!(receive(&client, "q", 1)[0]["receive_count"], 1);
}

#[test]
fn a_stream_keeps_its_lease_length_when_that_of_the_queue_becomes_zero() {
    let broker = Broker::start();
    let client = broker.client();
    queue_with(&client, "q", &json!({"visibility_seconds": 600}));
    let _stream = request(&broker, "GET /v1/queues/q/stream", "");
    await_gauge(&client, "millrace_streams", 1);
    let zero = json!({"visibility_seconds": 0});
    client.update("/v1/queues/q", &zero);
    for count in 1..=2 {
        send(&client, "q", &json!(count));
        await_counter(&client, "q", "leased", count, HANG);
    }
    let leased = client.get("/v1/queues/q/messages?state=leased").json();
    for at in 0..2 {
        assert_eq!(leased["items"][at]["receive_count"], 1, "{leased}");
    }
}
