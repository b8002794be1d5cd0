//! Clients that write their whole request before they read the response, and clients that stop
//! sending.

use millrace_gateway::GatewayConfig;
use serde_json::json;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;

use super::sockets::{LIVE, Server, answer, answer_in_time, assert_response, long_poll, server};
use millrace_service::Limits;

/// More than the buffers of both ends of a connection hold.
const BODY_BYTES: usize = 16 * 1024 * 1024;

/// A request with so many bytes of body, which begins with these lines.
fn head(lines: &str, bytes: usize) -> String {
    format!("{lines}\r\nhost: x\r\ncontent-length: {bytes}\r\n\r\n")
}

/// Writes all of the request, as Python's http.client does, before it reads.
async fn write_all_then_read(server: &Server, head: &str, bytes: usize) -> (TcpStream, String) {
    let mut stream = server.send(head).await;
    let body = vec![b'x'; bytes];
    stream.write_all(&body).await.expect("the node reads on");
    let text = answer_in_time(&mut stream).await;
    (stream, text)
}

#[tokio::test]
async fn a_refusal_is_read_by_a_client_that_writes_all_of_its_body_first() {
    let server = server(GatewayConfig::default()).await;
    for (lines, status, code) in [
        (
            "POST /v1/topics/none/messages HTTP/1.1",
            404,
            "topic_not_found",
        ),
        (
            "POST /v1/queues/none/messages HTTP/1.1",
            404,
            "queue_not_found",
        ),
        (
            "POST /v1/queues/none/receive HTTP/1.1",
            413,
            "body_too_large",
        ),
        ("POST /nowhere HTTP/1.1", 404, "not_found"),
        ("POST /v1/topics/%ff/messages HTTP/1.1", 400, "invalid_name"),
        (
            "PATCH /v1/topics/orders HTTP/1.1",
            405,
            "method_not_allowed",
        ),
        (
            "POST /v1/topics/orders/messages?x=1 HTTP/1.1",
            400,
            "unknown_parameter",
        ),
        (
            "POST /v1/topics/orders/messages HTTP/1.1\r\ncontent-encoding: rot13",
            415,
            "unsupported_encoding",
        ),
        (
            "PUT /v1/topics/orders HTTP/1.1\r\ncontent-type: text/plain",
            415,
            "unsupported_media_type",
        ),
        ("POST /livez HTTP/1.1\r\nhost: y", 400, "invalid_host"),
        (
            "POST /v1/topics/orders/messages HTTP/1.1",
            413,
            "message_too_large",
        ),
    ] {
        let (mut stream, text) =
            write_all_then_read(&server, &head(lines, BODY_BYTES), BODY_BYTES).await;
        assert!(
            text.starts_with(&format!("HTTP/1.1 {status} ")),
            "{lines}: {text}"
        );
        assert!(text.contains(code), "{lines}: {text}");
        stream
            .write_all(LIVE)
            .await
            .expect("the connection goes on");
        assert!(
            answer(&mut stream).await.starts_with("HTTP/1.1 200 "),
            "{lines}"
        );
    }
}

#[tokio::test]
async fn a_response_before_the_body_is_read_leaves_the_connection_usable() {
    let server = server(GatewayConfig::default()).await;
    let request = head("GET /livez HTTP/1.1", BODY_BYTES);
    let (mut stream, text) = write_all_then_read(&server, &request, BODY_BYTES).await;
    assert!(text.starts_with("HTTP/1.1 200 "), "{text}");
    stream
        .write_all(LIVE)
        .await
        .expect("the connection goes on");
    assert!(answer(&mut stream).await.starts_with("HTTP/1.1 200 "));
}

#[tokio::test]
async fn an_overloaded_node_responds_to_a_client_that_writes_before_it_reads() {
    let limits = Limits {
        request_bytes: 1024,
        ..Limits::default()
    };
    let server = server(limits).await;
    let bytes = 4 * 1024 * 1024;
    let request = head("POST /v1/topics/orders/messages HTTP/1.1", bytes);
    let (_, text) = write_all_then_read(&server, &request, bytes).await;
    assert_response(&text, 429, "\r\nretry-after: 1\r\n");
}

#[tokio::test]
async fn a_refusal_of_more_than_is_read_away_is_read_too() {
    let server = server(GatewayConfig::default()).await;
    let endless = head("POST /v1/topics/none/messages HTTP/1.1", 1 << 40);
    let (mut stream, text) = write_all_then_read(&server, &endless, BODY_BYTES).await;
    assert_response(&text, 404, "\r\nconnection: close\r\n");
    let mut rest = Vec::new();
    stream
        .read_to_end(&mut rest)
        .await
        .expect("closed, not reset");
}

#[tokio::test]
async fn a_publish_on_a_half_closed_connection_gets_its_response() {
    let server = server(GatewayConfig::default()).await;
    for _ in 0..20 {
        let request = head("POST /v1/topics/orders/messages HTTP/1.1", 5) + "hello";
        let mut stream = server.send(request).await;
        stream.shutdown().await.expect("half closed");
        let text = answer_in_time(&mut stream).await;
        assert!(text.starts_with("HTTP/1.1 200 "));
        assert_eq!(stream.read(&mut [0]).await.expect("closed, not reset"), 0);
    }
    let mut stream = server.send(long_poll(30)).await;
    stream.shutdown().await.expect("half closed");
    let text = answer_in_time(&mut stream).await;
    assert!(text.contains("\"receive_count\":1"), "{text}");
}

#[tokio::test]
async fn half_a_body_is_no_body_though_the_client_still_reads() {
    let server = server(GatewayConfig::default()).await;
    let request = head("POST /v1/topics/orders/messages HTTP/1.1", 5) + "hel";
    let mut stream = server.send(request).await;
    stream.shutdown().await.expect("half closed");
    let text = answer_in_time(&mut stream).await;
    assert_response(&text, 400, "incomplete_body");
}

#[tokio::test]
async fn a_long_poll_ends_when_its_client_leaves_and_takes_nothing_along() {
    let server = server(GatewayConfig::default()).await;
    for leaves_whole in [true, false] {
        let mut gone = server.send(long_poll(30)).await;
        server.await_receives(1).await;
        if leaves_whole {
            drop(gone);
        } else {
            gone.shutdown().await.expect("half closed");
            let text = answer_in_time(&mut gone).await;
            assert!(text.ends_with(r#"{"messages":[]}"#));
        }
        server.await_receives(0).await;
        let path = "/v1/queues/work/messages";
        server.node.invoke(path, &json!("event")).await;
        let messages = server.node.receive().await;
        assert_eq!(messages.len(), 1);
        assert_eq!(messages[0]["receive_count"], 1, "nobody had it before");
    }
}

#[tokio::test]
async fn a_host_is_named_once_and_well() {
    let server = server(GatewayConfig::default()).await;
    for (lines, status) in [
        ("GET /livez HTTP/1.1", 400),
        ("GET /livez HTTP/1.1\r\nhost: a\r\nhost: a", 400),
        ("GET /livez HTTP/1.1\r\nhost: a b", 400),
        ("GET /livez HTTP/1.1\r\nhost: user@a", 400),
        ("GET /livez HTTP/1.0\r\nhost: a\r\nhost: b", 400),
        ("GET /livez HTTP/1.0", 200),
        ("GET /livez HTTP/1.1\r\nhost:", 200),
        ("GET /livez HTTP/1.1\r\nhost: [::1]:7440", 200),
    ] {
        let request = format!("{lines}\r\n\r\n");
        let mut stream = server.send(request).await;
        let text = answer(&mut stream).await;
        let (_, rest) = text.split_once(' ').expect("a status line");
        assert!(rest.starts_with(&status.to_string()), "{lines}: {text}");
        assert_eq!(
            text.contains("invalid_host"),
            status == 400,
            "{lines}: {text}"
        );
    }
}
