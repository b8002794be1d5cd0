//! Clients that have not shown who they are, at a node that wants tokens.

use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use http::Request;
use http_body_util::Full;
use millrace_gateway::GatewayConfig;
use millrace_gateway::http::exchange::{Client, Exchange};
use millrace_gateway::server::request;
use millrace_trust::Tokens;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;
use tokio::time::Instant;

use super::docs;
use super::rig::Node;
use super::sockets::{LIVE, Server, TIMEOUT, answer, behind};

pub(super) const TOKEN: &str = "0123456789abcdef";

/// A node that wants tokens, and knows one of an operator.
pub(super) fn closed() -> GatewayConfig {
    static COUNT: AtomicU32 = AtomicU32::new(0);
    let name = format!(
        "millrace-strangers-{}-{}",
        std::process::id(),
        COUNT.fetch_add(1, Ordering::Relaxed)
    );
    let file = std::env::temp_dir().join(name);
    std::fs::write(&file, TOKEN).expect("written");
    let tokens = Tokens::load(&file).expect("a token");
    std::fs::remove_file(&file).expect("removed");
    GatewayConfig {
        tokens: Some(Arc::new(tokens)),
        ..docs::served()
    }
}

/// Asks for the queues with a token, from an address; the status.
async fn ask(node: &Node, from: &str, token: &str) -> u16 {
    let request = Request::get("/v1/queues").header("host", "x");
    let request = request.header("authorization", format!("Bearer {token}"));
    let client = Client {
        address: from.parse().ok(),
        ..Client::default()
    };
    let exchange = Arc::new(Exchange::new(client));
    let request = request.body(Full::default()).expect("a request");
    let answer = request::respond(&node.gateway, exchange, request).await;
    answer.status().as_u16()
}

#[tokio::test(start_paused = true)]
async fn a_client_that_guesses_tokens_is_throttled_and_locks_out_no_other() {
    let node = Node::with(closed());
    let key = "mrt_7_0000000000000000000000000000000000000000000";
    for wrong in ["wrong", key].repeat(10) {
        assert_eq!(ask(&node, "10.0.0.1", wrong).await, 401);
    }
    let began = Instant::now();
    assert_eq!(ask(&node, "10.0.0.1", "wrong").await, 429);
    assert_eq!(began.elapsed().as_secs(), 1, "and waits");
    assert_eq!(ask(&node, "10.0.0.1", TOKEN).await, 200);
    assert_eq!(ask(&node, "10.0.0.2", "wrong").await, 401);
    tokio::time::advance(Duration::from_secs(60)).await;
    assert_eq!(ask(&node, "10.0.0.1", "wrong").await, 401);
}

#[tokio::test]
async fn nothing_of_a_stranger_is_decoded() {
    let node = Node::with(closed());
    for (coding, token) in [("gzip", "wrong"), ("zstd", "wrong"), ("gzip", TOKEN)] {
        let bearer = format!("Bearer {token}");
        let headers = [("authorization", &*bearer), ("content-encoding", coding)];
        let answer = node.call("PUT", "/v1/topics/t", &headers, "no such thing");
        let answer = answer.await;
        let expected = match token {
            TOKEN => "malformed_encoding",
            _ => "invalid_credentials",
        };
        assert_eq!(answer.code(), expected);
    }
}

fn head(lines: &str, bytes: usize) -> String {
    format!(
        "GET /v1/queues HTTP/1.1\r\nhost: x\r\n{lines}x: {}\r\n\r\n",
        "y".repeat(bytes)
    )
}

async fn exchange(stream: &mut TcpStream, request: &str) -> String {
    stream.write_all(request.as_bytes()).await.expect("sent");
    answer(stream).await
}

#[tokio::test]
async fn the_first_head_of_a_connection_may_be_less_large_than_others() {
    let server = behind(Node::with(closed()));
    let bearer = format!("authorization: Bearer {TOKEN}\r\n");
    let mut stream = server.connect().await;
    let text = exchange(&mut stream, &head(&bearer, 40_000)).await;
    assert!(text.starts_with("HTTP/1.1 431 "), "{text}");
    for part in ["connection: close\r\n", "\"headers_too_large\"", "32768"] {
        assert!(text.contains(part), "{part}: {text}");
    }
    let mut rest = Vec::new();
    let closed = stream.read_to_end(&mut rest).await;
    assert_eq!(closed.expect("closed, not reset"), 0);
    let mut stream = server.connect().await;
    for (lines, bytes, status) in [("", 30_000, 401), (&*bearer, 10, 200), ("", 200_000, 401)] {
        let text = exchange(&mut stream, &head(lines, bytes)).await;
        assert!(text.starts_with(&format!("HTTP/1.1 {status} ")), "{text}");
    }
}

/// How long half a head may wait for its other half, in seconds.
async fn patience(server: &Server, first: &str) -> u64 {
    let mut stream = server.connect().await;
    if !first.is_empty() {
        exchange(&mut stream, first).await;
    }
    let began = Instant::now();
    stream.write_all(b"GET /livez HT").await.expect("sent");
    let mut rest = Vec::new();
    stream.read_to_end(&mut rest).await.expect("closed");
    began.elapsed().as_secs()
}

#[tokio::test(start_paused = true)]
async fn the_first_head_of_a_connection_may_take_less_time_than_others() {
    let server = behind(Node::with(closed()));
    assert_eq!(patience(&server, "").await, 10);
    let good = format!("authorization: Bearer {TOKEN}\r\n");
    assert_eq!(patience(&server, &head(&good, 1)).await, 60);
}

#[tokio::test]
async fn only_unauthenticated_clients_have_their_requests_paced() {
    let server = behind(Node::with(closed()));
    let ask = async |stream: &mut TcpStream, count: usize| {
        let began = Instant::now();
        stream.write_all(&LIVE.repeat(count)).await.expect("sent");
        for _ in 0..count {
            answer(stream).await;
        }
        began.elapsed()
    };
    let mut stream = server.connect().await;
    let took = ask(&mut stream, 1_002).await;
    assert!(took >= Duration::from_millis(1_500), "{took:?}");
    let good = format!("authorization: Bearer {TOKEN}\r\n");
    exchange(&mut stream, &head(&good, 1)).await;
    // A paused clock stands still while a blocking task runs, so no response can wait for a timer.
    tokio::time::pause();
    let (_running, ended) = std::sync::mpsc::channel::<()>();
    tokio::task::spawn_blocking(move || ended.recv_timeout(2 * TIMEOUT));
    assert_eq!(ask(&mut stream, 100).await, Duration::ZERO);
}

#[tokio::test]
async fn unauthenticated_connections_are_closed_in_favour_of_later_ones() {
    let config = GatewayConfig {
        connections_max: 6,
        ..closed()
    };
    let server = behind(Node::with(config));
    let good = format!("authorization: Bearer {TOKEN}\r\n");
    let mut known = server.connect().await;
    exchange(&mut known, &head(&good, 1)).await;
    let mut strangers = Vec::new();
    for _ in 0..20 {
        strangers.push(server.connect().await);
    }
    let mut later = server.connect().await;
    let text = exchange(&mut later, &head(&good, 1)).await;
    assert!(text.starts_with("HTTP/1.1 200 "), "{text}");
    let text = exchange(&mut known, &head(&good, 1)).await;
    assert!(text.starts_with("HTTP/1.1 200 "), "{text}");
    let mut rest = Vec::new();
    let closed = strangers[0].read_to_end(&mut rest).await;
    assert_eq!(closed.expect("closed"), 0);
}
