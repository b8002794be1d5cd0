//! A long request ends when its credentials or its right end.

use std::io::{Read as _, Write as _};
use std::net::TcpStream;
use std::time::Instant;

use millrace_tests::{Broker, eventually};
use serde_json::json;

use super::SOON;
use super::caller::{Caller, allow};
use crate::scene::{TOKEN, broker_with_tokens, file_of_tokens};

const KEPT: &str = "fedcba9876543210fedcba9876543210";

/// A response that is still being sent.
struct Stream(TcpStream);

impl Stream {
    /// Returns once the head of the response has arrived.
    fn open(broker: &Broker, request: &str, token: &str) -> Self {
        let mut socket = TcpStream::connect(broker.address()).unwrap();
        socket.set_read_timeout(Some(SOON)).unwrap();
        let head = format!(
            "{request} HTTP/1.0\r\nhost: localhost\r\naccept: text/event-stream\r\n\
             content-length: 0\r\nauthorization: Bearer {token}\r\n\r\n"
        );
        socket.write_all(head.as_bytes()).unwrap();
        let mut stream = Self(socket);
        let head = stream.read_until("\r\n\r\n");
        assert!(head.contains(" 200 "), "{request}: {head}");
        stream
    }

    /// Reads until the text has arrived, or the stream ends.
    fn read_until(&mut self, text: &str) -> String {
        let (mut all, mut byte, began) = (Vec::new(), [0], Instant::now());
        while !all.ends_with(text.as_bytes()) && self.0.read(&mut byte).unwrap() == 1 {
            assert!(began.elapsed() < SOON, "no {text:?} in the stream");
            all.push(byte[0]);
        }
        String::from_utf8_lossy(&all).into_owned()
    }

    /// Asserts that the stream ends with this problem.
    fn expect_end(mut self, code: &str) {
        let rest = self.read_until("afterwards");
        assert!(
            rest.contains(code) && !rest.contains("afterwards"),
            "{rest}"
        );
    }
}

fn with_token(broker: &Broker, token: &str) -> Caller {
    let mut caller = Caller::operator(broker);
    caller.token = Some(token.to_owned());
    caller
}

#[test]
fn the_streams_of_a_removed_operator_token_end_and_others_go_on() {
    let (_folder, file) = file_of_tokens(&format!("{TOKEN}\n{KEPT}\n"));
    let broker = broker_with_tokens(&file);
    let operator = with_token(&broker, KEPT);
    for queue in ["empty", "full", "kept"] {
        operator.create(&format!("/v1/queues/{queue}"), &json!({}));
    }
    let send = |queue: &str, text: &str| {
        let sent = operator.post(&format!("/v1/queues/{queue}/messages"), &json!(text));
        sent.expect(200);
    };
    send("full", "before");
    let removed = [
        "GET /v1/queues/empty/stream",
        "GET /v1/queues/full/stream?max_in_flight=1&visibility_seconds=600",
        "GET /v1/live?watch=queues",
    ];
    let removed = removed.map(|request| Stream::open(&broker, request, TOKEN));
    let mut kept = Stream::open(&broker, "GET /v1/queues/kept/stream", KEPT);

    std::fs::write(&file, format!("{KEPT}\n")).unwrap();
    let old = with_token(&broker, TOKEN);
    eventually("a refusal", SOON, || old.get("/v1/me").status == 401);
    for stream in removed {
        stream.expect_end("invalid_credentials");
    }
    send("kept", "afterwards");
    assert!(kept.read_until("afterwards").ends_with("afterwards"));
}

#[test]
fn a_full_stream_ends_with_the_right_of_its_user() {
    let broker = Broker::start();
    let operator = Caller::operator(&broker);
    operator.create("/v1/queues/q", &json!({"visibility_seconds": 600}));
    let sent = operator.post("/v1/queues/q/messages", &json!("before"));
    sent.expect(200);
    let token = operator.user("ann", &[allow("*", "*")]).token.unwrap();
    let mut stream = Stream::open(&broker, "GET /v1/queues/q/stream?max_in_flight=1", &token);
    stream.read_until("before");
    operator.put("/v1/users/ann", &json!({})).expect(200);
    stream.expect_end("forbidden");
}

#[test]
fn a_backup_ends_with_the_right_of_its_user() {
    // Far more than the buffers of a connection hold.
    const MESSAGES: usize = 48;
    const BYTES: usize = 1_000_000;
    let broker = Broker::start();
    let operator = Caller::operator(&broker);
    operator.create("/v1/queues/q", &json!({}));
    let (text, body) = ([("content-type", "text/plain")], vec![b'x'; BYTES]);
    for _ in 0..MESSAGES {
        let sent = operator.send("POST", "/v1/queues/q/messages", &text, Some(&body));
        sent.expect(200);
    }
    let token = operator.user("ann", &[allow("*", "*")]).token.unwrap();
    let size = |mut backup: Stream| backup.0.read_to_end(&mut Vec::new()).unwrap();
    let backup = || Stream::open(&broker, "POST /v1/cluster/backup", &token);
    assert!(size(backup()) > MESSAGES * BYTES);
    let revoked = backup();
    operator.put("/v1/users/ann", &json!({})).expect(200);
    assert!(size(revoked) < MESSAGES * BYTES);
}
