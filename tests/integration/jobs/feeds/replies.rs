//! The responses of an endpoint as events: good ones, bad ones, and those that must wait.

use std::io::{self, Write as _};
use std::net::TcpStream;
use std::thread;
use std::time::Duration;

use flate2::Compression;
use flate2::write::GzEncoder;
use millrace_tests::{Broker, Client, Endpoint, assert_contains, eventually};
use serde_json::{Value, json};

use super::{LOOPBACK, SOON, await_outage, broker, fed_topic, respond, responding, unmoved_broker};
use crate::scene::{await_counter, consume, counter, numbered, post_all, queue_with, send};

const GZIP: &str = "content-encoding: gzip\r\n";

/// Creates the queue `calls`, whose first failure makes a dead letter.
fn calling(client: &Client, endpoint: &Endpoint, mut push: Value) {
    push["url"] = json!(endpoint.url());
    push["reply"] = json!({"topic": "fed"});
    let dead_letter = json!({"queue": "dead", "max_receives": 1});
    queue_with(client, "dead", &json!({}));
    queue_with(
        client,
        "calls",
        &json!({"dead_letter": dead_letter, "push": push}),
    );
}

fn gzip(bytes: &[u8]) -> Vec<u8> {
    let mut encoder = GzEncoder::new(Vec::new(), Compression::fast());
    encoder.write_all(bytes).unwrap();
    encoder.finish().unwrap()
}

/// Writes a body that ends only when the broker hangs up.
fn respond_endlessly(mut stream: &TcpStream, chunk: &[u8], pause: Duration) -> io::Result<()> {
    stream.write_all(b"HTTP/1.1 200 x\r\n\r\n")?;
    loop {
        stream.write_all(chunk)?;
        thread::sleep(pause);
    }
}

/// Responds as the data of each message asks.
fn odd_endpoint() -> Endpoint {
    Endpoint::writing(|posted, mut stream| match posted.json().as_str().unwrap() {
        "json" => respond(stream, 200, "", br#"{"risk": 0.5}"#),
        "text" => respond(stream, 201, "content-type: text/plain\r\n", b"low"),
        "bytes" => respond(stream, 200, "", b"\xff"),
        "empty" => respond(stream, 202, "", b""),
        "nothing" => respond(stream, 204, "", b""),
        "gzip" => respond(stream, 200, GZIP, &gzip(b"[1]")),
        "large" => respond(stream, 200, "", &vec![b'x'; 900_000]),
        "too large" => respond(stream, 200, "", &vec![b'x'; 1_100_000]),
        "bomb" => respond(stream, 200, GZIP, &gzip(&vec![0; 1 << 20]).repeat(100)),
        "not gzip" => respond(stream, 200, GZIP, b"plain"),
        "brotli" => respond(stream, 200, "content-encoding: br\r\n", b"x"),
        "flood" => respond_endlessly(stream, &[b'x'; 8_192], Duration::ZERO),
        "drip" => respond_endlessly(stream, b"x", Duration::from_millis(100)),
        _ => {
            stream.write_all(b"HTTP/1.1 200 x\r\ncontent-length: 9\r\n\r\nx")?;
            Err(io::ErrorKind::ConnectionAborted.into())
        }
    })
}

#[test]
fn a_reply_has_the_request_and_the_response() {
    let broker = broker();
    let client = broker.client();
    fed_topic(&client, &json!({}), &json!({}));
    calling(&client, &odd_endpoint(), json!({"max_in_flight": 1}));

    for kind in ["json", "text", "nothing", "bytes", "empty", "gzip", "large"] {
        send(&client, "calls", &json!(kind));
    }

    let replies = consume(&client, "out", 6).into_iter();
    let data = Vec::from_iter(replies.map(|message| message["event"]["data"].clone()));
    let expected = [
        json!({"request": "json", "response": {"risk": 0.5}}),
        json!({"request": "text", "response": "low"}),
        json!({"request": "bytes", "response_base64": "/w=="}),
        json!({"request": "empty", "response": null}),
        json!({"request": "gzip", "response": [1]}),
        json!({"request": "large", "response": "x".repeat(900_000)}),
    ];
    assert_eq!(data, expected);
    await_counter(&client, "calls", "leased", 0, SOON);
    assert_eq!(counter(&client, "dead", "ready"), 0);
}

#[test]
fn a_bad_response_fails_only_its_own_reply() {
    let broker = broker();
    let client = broker.client();
    fed_topic(&client, &json!({}), &json!({}));
    calling(&client, &odd_endpoint(), json!({"timeout_seconds": 5}));
    let causes = [
        ("too large", "more than 1048576 bytes"),
        ("bomb", "more than 1048576 bytes"),
        ("flood", "more than 1048576 bytes"),
        ("not gzip", "not valid gzip"),
        ("brotli", "another encoding"),
        ("drip", "did not end"),
        ("cut", "was cut off"),
    ];

    for (kind, _) in causes {
        send(&client, "calls", &json!(kind));
        send(&client, "calls", &json!("json"));
    }

    consume(&client, "out", causes.len());
    let letters = consume(&client, "dead", causes.len());
    for (kind, cause) in causes {
        let letter = letters
            .iter()
            .find(|letter| letter["event"]["data"] == kind);
        assert_contains(&letter.unwrap()["dead_letter"].to_string(), cause);
    }
}

#[test]
fn a_reply_waits_for_a_full_topic_without_another_call() {
    let broker = unmoved_broker();
    let client = broker.client();
    let endpoint = responding("{}");
    fed_topic(&client, &json!({}), &json!({"max_entries": 2}));
    calling(&client, &endpoint, json!({"max_in_flight": 3}));

    post_all(&client, "queues/calls", None, (0..10).map(numbered));
    assert_contains(&await_outage(&client, "calls"), "queue_full");
    assert_eq!(endpoint.posted().len(), 5);

    consume(&client, "out", 10);
    assert_eq!(endpoint.posted().len(), 10);
    assert_eq!(counter(&client, "dead", "ready"), 0);
}

#[test]
fn a_refused_reply_is_not_quoted_if_the_push_has_credentials() {
    let broker = broker();
    let client = broker.client();
    let schema = json!({"properties": {"response": {"additionalProperties": false}}});
    fed_topic(&client, &json!({"schema": schema}), &json!({}));
    let headers = json!({"headers": {"X-Key": "hunter2"}});
    calling(&client, &responding(r#"{"hunter2": 1}"#), headers);

    send(&client, "calls", &json!(1));

    let letter = consume(&client, "dead", 1)[0].to_string();
    assert_contains(&letter, "schema_violation");
    assert!(!letter.contains("hunter2"), "{letter}");
}

#[test]
fn a_reply_from_a_private_network_needs_both_settings() {
    for flags in [
        ["--push-allow", LOOPBACK, "--reply-allow", "127.0.0.2/32"],
        ["--push-allow", "127.0.0.2/32", "--reply-allow", LOOPBACK],
    ] {
        let broker = Broker::start_with_flags(&flags);
        let client = broker.client();
        let endpoint = responding("{}");
        fed_topic(&client, &json!({}), &json!({}));
        calling(&client, &endpoint, json!({}));

        send(&client, "calls", &json!(1));

        let attempts = || client.get("/v1/queues/calls/attempts").text();
        eventually("a refusal", SOON, || attempts().contains("--reply-allow"));
        assert!(endpoint.posted().is_empty());
    }
}
