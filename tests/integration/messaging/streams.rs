//! Messages as Server-Sent Events.

mod waiting;

use std::collections::BTreeSet;
use std::io::{BufRead as _, BufReader, Write as _};
use std::net::TcpStream;
use std::time::{Duration, Instant};

use millrace_tests::{Broker, cli, eventually};
use serde_json::{Value, json};

use crate::scene::{await_counter, counter, drain, queue, queue_with, receive, send, settle};

/// A client that reads a stream.
struct Reader(BufReader<TcpStream>);

impl Reader {
    fn open(broker: &Broker, query: &str) -> Self {
        let mut stream = TcpStream::connect(broker.address()).expect("a connection");
        // To HTTP/1.0 the stream goes as it is, without chunks.
        let request =
            format!("GET /v1/queues/q/stream?{query} HTTP/1.0\r\nhost: localhost\r\n\r\n");
        stream.write_all(request.as_bytes()).expect("sent");
        Self(BufReader::new(stream))
    }

    /// The next event of the stream: its type, and its data.
    #[track_caller]
    fn next(&mut self) -> (String, Value) {
        self.within(Duration::from_secs(60)).expect("an event")
    }

    /// Asserts that no event comes for a while.
    #[track_caller]
    fn assert_silent(&mut self) {
        assert_eq!(self.within(Duration::from_millis(600)), None);
    }

    fn within(&mut self, most: Duration) -> Option<(String, Value)> {
        let (socket, began) = (self.0.get_ref(), Instant::now());
        socket.set_read_timeout(Some(most)).expect("a socket");
        let mut kind = "message".to_owned();
        loop {
            let mut line = String::new();
            if self.0.read_line(&mut line).ok()? == 0 {
                return None;
            }
            // Comments keep a stream alive, and restart the socket's timeout.
            if line.starts_with(':') && began.elapsed() > most {
                return None;
            }
            if let Some(name) = line.strip_prefix("event: ") {
                kind = name.trim().to_owned();
            }
            if let Some(data) = line.strip_prefix("data: ") {
                return Some((kind, serde_json::from_str(data).expect("JSON in a line")));
            }
        }
    }
}

#[test]
fn a_stream_waits_for_acks() {
    let broker = Broker::start();
    let client = broker.client();
    queue(&client, "q");
    (1..=4).for_each(|number| drop(send(&client, "q", &json!(number))));
    let mut stream = Reader::open(&broker, "max_in_flight=2&visibility_seconds=600");
    let (kind, first) = stream.next();
    assert_eq!(
        (kind.as_str(), &first["event"]["data"]),
        ("message", &json!(1))
    );
    assert_eq!(stream.next().1["event"]["data"], 2);
    stream.assert_silent();
    let receipts = json!({"receipts": [first["receipt"]]});
    client.post("/v1/queues/q/ack", &receipts).expect(200);
    assert_eq!(stream.next().1["event"]["data"], 3, "one was acked");
    stream.assert_silent();
    // What a client has not acked when it goes comes again when its lease ends.
    drop(stream);
    assert_eq!(
        (
            counter(&client, "q", "leased"),
            counter(&client, "q", "ready")
        ),
        (2, 1)
    );
}

#[test]
fn messages_come_as_they_are_sent_and_are_acked_if_that_is_asked() {
    let broker = Broker::start();
    let client = broker.client();
    queue(&client, "q");
    let mut stream = Reader::open(&broker, "auto_ack=true");
    stream.assert_silent();
    for number in 1..=3 {
        // JSON may have line breaks, a line of the stream has none.
        let data = format!("{{\"n\":\n{number}}}");
        let sent = client.post_as("/v1/queues/q/messages", "application/json", data.as_bytes());
        sent.expect(200);
        let (_, message) = stream.next();
        assert_eq!(message["event"]["data"], json!({"n": number}));
    }
    await_counter(&client, "q", "leased", 0, Duration::from_secs(25));
    client.delete("/v1/queues/q").expect(204);
    let (kind, problem) = stream.next();
    assert_eq!(
        (kind.as_str(), &problem["code"]),
        ("problem", &json!("queue_not_found"))
    );
    client
        .get("/v1/queues/q/stream")
        .refused(404, "queue_not_found");
    queue_with(&client, "q", &json!({"visibility_seconds": 0}));
    let endless = client.get("/v1/queues/q/stream?auto_ack=true");
    endless.refused(422, "out_of_range");
    send(&client, "q", &json!(1));
    let path = "/v1/queues/q/stream?visibility_seconds=9";
    client.send("HEAD", path, &[], &[]).expect(200);
    assert_eq!(
        counter(&client, "q", "ready"),
        1,
        "who asks for the head gets no message"
    );
    let none = client.get("/v1/queues/q/stream?max_in_flight=0");
    none.refused(400, "invalid_parameter");
}

#[test]
fn a_client_that_never_reads_holds_only_its_share() {
    const ALL: u64 = 300;
    let broker = Broker::start();
    let client = broker.client();
    queue_with(&client, "q", &json!({"visibility_seconds": 600}));
    let large = "x".repeat(100_000);
    (0..ALL).for_each(|_| drop(send(&client, "q", &json!(large))));
    let stream = Reader::open(&broker, "max_in_flight=50");
    await_counter(&client, "q", "leased", 50, Duration::from_secs(25));
    let others = receive(&client, "q", 10);
    assert_eq!(others.len(), 10, "others are served");
    assert_eq!(counter(&client, "q", "leased"), 60);
    drop(stream);
    let metrics = || client.metrics();
    eventually(
        "the stream ends with its client",
        Duration::from_secs(25),
        || metrics().contains("\nmillrace_streams 0"),
    );
}

#[test]
fn a_command_follows_a_queue() {
    let broker = Broker::start();
    let client = broker.client();
    queue(&client, "q");
    let mut command = cli("receive q --follow").server(broker.url()).spawn();
    let mut lines = BufReader::new(command.stdout.take().expect("piped")).lines();
    for number in 1..=3 {
        send(&client, "q", &json!({ "n": number }));
        let line = lines.next().expect("a line").expect("text");
        assert!(
            line.starts_with(&format!("{number}  millrace.message")),
            "{line}"
        );
        assert!(line.ends_with(&format!("{{\"n\":{number}}}")), "{line}");
    }
    await_counter(&client, "q", "leased", 0, Duration::from_secs(25));
    command.kill().expect("it ran");
    command.wait().expect("it ends");
    assert_eq!(drain(&client, "q"), Vec::<Value>::new());
}

#[test]
fn a_stream_counts_its_messages_over_all_partitions() {
    let broker = Broker::start();
    let client = broker.client();
    client.create("/v1/queues/q", &json!({"partitions": 3, "max_entries": 6}));
    for number in 0..6 {
        send(&client, "q", &json!(number));
    }
    let mut stream = Reader::open(&broker, "max_in_flight=1&visibility_seconds=600");
    for left in (0..6).rev() {
        let (_, message) = stream.next();
        assert_eq!(counter(&client, "q", "ready"), left);
        settle(&client, "q", "ack", &[message], json!({})).expect(200);
    }
}

#[test]
fn a_command_keeps_its_leases_while_its_reader_is_blocked() {
    let broker = Broker::start();
    let client = broker.client();
    queue_with(&client, "q", &json!({"visibility_seconds": 600}));
    // More than a pipe holds.
    for _ in 0..20 {
        send(&client, "q", &json!("x".repeat(20_000)));
    }
    let follow = cli("receive q --follow --output json");
    let mut command = follow.server(broker.url()).spawn();
    let lease_end = || {
        let page = client.read("/v1/queues/q/messages?limit=1");
        let message = &page["items"][0];
        (message["state"] == "leased").then(|| message["visible_at"].to_string())
    };
    let mut ends = BTreeSet::new();
    eventually("an extend", Duration::from_secs(60), || {
        ends.extend(lease_end());
        ends.len() > 1
    });
    let lines = BufReader::new(command.stdout.take().expect("piped")).lines();
    let mut messages = lines.map(|it| serde_json::from_str::<Value>(&it.unwrap()).unwrap());
    for (sequence, message) in (1..=20).zip(&mut messages) {
        assert_eq!(
            [&message["sequence"], &message["receive_count"]],
            [sequence, 1]
        );
    }
    await_counter(&client, "q", "leased", 0, Duration::from_secs(25));
    command.kill().expect("it ran");
    command.wait().expect("it ends");
    assert_eq!(messages.count(), 0);
}
