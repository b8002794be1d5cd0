//! Bad requests that need a running broker: documents that every node must read again, and broken
//! HTTP. `broker/admin` tests the validation of names, fields and values in process.

use millrace_tests::{TestResponse, raw};
use serde_json::json;

use crate::limits::probe::{JSON, Probe, SEND};
use crate::scene::{receive, send};

/// `inner` inside so many arrays.
fn nested(levels: usize, inner: &str) -> String {
    format!("{}{inner}{}", "[".repeat(levels), "]".repeat(levels))
}

fn put_text(probe: &Probe, path: &str, body: &str) -> TestResponse {
    let headers = [("content-type", JSON)];
    probe.client.send("PUT", path, &headers, body.as_bytes())
}

#[test]
fn documents_that_are_nested_too_deeply_are_refused() {
    let mut probe = Probe::open();
    let schema = |levels| format!(r#"{{"schema":{{"default":{}}}}}"#, nested(levels, ""));
    for levels in [125, 100] {
        let answer = put_text(&probe, "/v1/topics/t", &schema(levels));
        assert_eq!(answer.refused(400, "invalid_value")["pointer"], "/schema");
    }
    let plugin = format!(
        r#"{{"name":"p","version":"1","config":{}}}"#,
        nested(101, "")
    );
    let body = format!(r#"{{"to":{{"queue":"q"}},"plugin":{plugin}}}"#);
    let answer = put_text(&probe, "/v1/topics/t/subscriptions/s", &body);
    let problem = answer.refused(400, "invalid_value");
    assert_eq!(problem["pointer"], "/plugin/config");
    // The deepest schema can be read from the disk again.
    put_text(&probe, "/v1/topics/t", &schema(99)).expect(200);
    probe.broker.kill_and_restart();
    let topic = probe.broker.client().read("/v1/topics/t");
    assert_eq!(topic["schema"]["default"].to_string(), nested(99, ""));
}

#[test]
fn the_member_that_the_json_parser_reserves_is_refused() {
    let probe = Probe::open();
    // The first member would be parsed as more levels. The second one would be stored in front of
    // the other members, where no node could read it.
    for schema in [
        r#"{"default":{"$serde_json::private::RawValue":"[[1]]"}}"#,
        r#"{"title":"a","$serde_json::private::RawValue":1}"#,
    ] {
        let body = format!(r#"{{"schema":{schema}}}"#);
        put_text(&probe, "/v1/topics/t", &body).refused(400, "invalid_value");
    }
    probe.client.create("/v1/topics/new", &json!({}));
}

#[test]
fn a_refused_request_keeps_its_connection_or_announces_the_close() {
    use std::io::{Read as _, Write as _};
    let probe = Probe::open();
    let mut stream = std::net::TcpStream::connect(probe.broker.address()).expect("a connection");
    let mut write = stream.try_clone().expect("a connection can be shared");
    // Both responses end with a JSON object.
    let mut read = || {
        let (mut text, mut bytes) = (String::new(), vec![0; 64 * 1024]);
        while !text.trim_end().ends_with('}')
            && let Ok(count @ 1..) = stream.read(&mut bytes)
        {
            text += &String::from_utf8_lossy(&bytes[..count]);
        }
        text
    };
    // As many clients send: the head first, the body a moment later.
    let head = "PUT /v1/topics/.bad HTTP/1.1\r\nHost: x\r\nContent-Type: application/json\r\nContent-Length: 2\r\n\r\n";
    write.write_all(head.as_bytes()).expect("written");
    std::thread::sleep(std::time::Duration::from_millis(50));
    write.write_all(b"{}").expect("written");
    let answer = read();
    assert!(answer.starts_with("HTTP/1.1 400"), "{answer}");
    if !answer.to_lowercase().contains("connection: close") {
        let next = write.write_all(b"GET /livez HTTP/1.1\r\nHost: x\r\n\r\n");
        assert!(next.is_ok(), "the connection was closed without a word");
        assert!(
            read().starts_with("HTTP/1.1 200"),
            "the next request on the connection"
        );
    }
}

#[test]
fn broken_http_is_refused_and_half_a_body_is_no_event() {
    let probe = Probe::open();
    let path = format!("/{}", "y".repeat(70_000));
    let answer = probe.raw(&raw::request("GET", &path, &[], b""));
    assert_eq!(
        (answer.status, answer.code().as_str()),
        (414, "uri_too_long")
    );
    for broken in [
        "GET\r\n\r\n",
        "POST /v1/queues/q/messages HTTP/1.1\r\nHost: x\r\nContent-Length: -1\r\n\r\n",
        "POST /v1/queues/q/messages HTTP/1.1\r\nHost: x\r\nContent-Length: 1\r\nContent-Length: 2\r\n\r\nab",
        "POST /v1/queues/q/messages HTTP/1.1\r\nHost: x\r\nTransfer-Encoding: chunked\r\n\r\nzz\r\n",
        "\u{0}\u{1}\u{2}\u{3}\r\n\r\n",
    ] {
        let answer = raw::exchange(probe.broker.address(), broken.as_bytes());
        if let Ok(answer) = answer {
            assert_eq!(answer.status, 400, "{broken:?}: {}", answer.body);
            assert!(!answer.code().is_empty(), "{broken:?}: {}", answer.body);
        }
    }
    let half = raw::request(
        "POST",
        SEND,
        &[("Content-Type", JSON), ("Content-Length", "100")],
        b"{\"a\"",
    );
    let stream = std::net::TcpStream::connect(probe.broker.address());
    std::io::Write::write_all(&mut stream.expect("a connection"), &half).expect("written");
    assert!(
        receive(&probe.client, "q", 10).is_empty(),
        "half a body is no event"
    );
    send(&probe.client, "q", &json!("next"));
    assert_eq!(receive(&probe.client, "q", 10).len(), 1);
}
