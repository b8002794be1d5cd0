//! The node on a real socket: a client can hold only bounded resources, and a bad request costs one
//! response.

use std::net::{Ipv4Addr, SocketAddr};
use std::sync::Arc;
use std::time::{Duration, Instant};

use millrace_gateway::serve;
use millrace_gateway::{GatewayConfig, listen};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;
use tokio::sync::oneshot;
use tokio::task::JoinHandle;
use tokio::time::timeout;

use super::rig::{Node, Setting};

/// Longest wait for the server. A long poll of 30 seconds does not end within it by itself.
pub(super) const TIMEOUT: Duration = Duration::from_secs(25);

pub(super) struct Server {
    pub(super) node: Node,
    pub(super) address: SocketAddr,
    stop: Option<oneshot::Sender<()>>,
    task: JoinHandle<std::io::Result<()>>,
}

pub(super) async fn server(setting: impl Into<Setting>) -> Server {
    behind(Node::with(setting).with_orders().await)
}

/// Listens for a node.
pub(super) fn behind(node: Node) -> Server {
    let any = SocketAddr::from((Ipv4Addr::LOCALHOST, 0));
    let listener = listen(any).expect("a port");
    let address = listener.local_addr().expect("an address");
    let (stop, stopped) = oneshot::channel();
    let stopped = Box::pin(async {
        let _ = stopped.await;
    });
    let task = tokio::spawn(serve(listener, node.gateway.clone(), stopped));
    let stop = Some(stop);
    Server {
        node,
        address,
        stop,
        task,
    }
}

impl Server {
    /// Waits until exactly `count` receives are under way.
    pub(super) async fn await_receives(&self, count: usize) {
        let reached = async {
            while Arc::strong_count(&self.node.ledger.receiving) != count + 1 {
                tokio::time::sleep(Duration::from_millis(5)).await;
            }
        };
        timeout(TIMEOUT, reached).await.expect("the receives");
    }

    pub(super) async fn connect(&self) -> TcpStream {
        TcpStream::connect(self.address).await.expect("connected")
    }

    /// Opens a connection and writes `bytes` to it.
    pub(super) async fn send(&self, bytes: impl AsRef<[u8]>) -> TcpStream {
        let mut stream = self.connect().await;
        stream.write_all(bytes.as_ref()).await.expect("sent");
        stream
    }
}

/// Reads one response: its head as text, and its body by its length.
pub(super) async fn answer(stream: &mut TcpStream) -> String {
    let mut head = Vec::new();
    while !head.ends_with(b"\r\n\r\n") {
        head.push(stream.read_u8().await.expect("an answer"));
    }
    let mut text = String::from_utf8(head).expect("ASCII");
    let length = text
        .lines()
        .find_map(|line| line.strip_prefix("content-length: "));
    let mut body = vec![0; length.map_or(0, |length| length.parse().expect("a number"))];
    stream.read_exact(&mut body).await.expect("the body");
    text.push_str(&String::from_utf8(body).expect("UTF-8"));
    text
}

pub(super) async fn answer_in_time(stream: &mut TcpStream) -> String {
    timeout(TIMEOUT, answer(stream)).await.expect("answered")
}

#[track_caller]
pub(super) fn assert_response(text: &str, status: u16, part: &str) {
    assert!(text.starts_with(&format!("HTTP/1.1 {status} ")), "{text}");
    assert!(text.contains(part), "{part}: {text}");
}

pub(super) const LIVE: &[u8] = b"GET /livez HTTP/1.1\r\nhost: x\r\n\r\n";

#[tokio::test]
async fn requests_may_be_pipelined() {
    let server = server(GatewayConfig::default()).await;
    let mut stream = server.send([LIVE, LIVE, LIVE].concat()).await;
    for _ in 0..3 {
        assert!(answer(&mut stream).await.starts_with("HTTP/1.1 200 "));
    }
}

/// Sends a malformed head, and checks that the response is an ordinary problem document and closes
/// the connection.
async fn is_refused(server: &Server, request: &[u8], status: u16, code: &str) {
    let mut stream = server.connect().await;
    stream.write_all(request).await.expect("the node reads on");
    let text = answer(&mut stream).await;
    let (head, body) = text.split_once("\r\n\r\n").expect("a head");
    assert!(head.starts_with(&format!("HTTP/1.1 {status} ")), "{text}");
    for line in [
        "content-type: application/problem+json",
        "x-request-id: ",
        "connection: close",
    ] {
        assert!(head.contains(&format!("\r\n{line}")), "{line}: {text}");
    }
    let problem: serde_json::Value = serde_json::from_str(body).expect("JSON");
    assert_eq!(problem["code"], code, "{text}");
    assert_eq!(problem["status"], status, "{text}");
    let mut rest = Vec::new();
    stream
        .read_to_end(&mut rest)
        .await
        .expect("closed, not reset");
    assert!(rest.is_empty(), "{rest:?}");
}

#[tokio::test]
async fn heads_that_cannot_be_read_get_a_problem_and_the_next_client_is_served() {
    let server = server(GatewayConfig::default()).await;
    let many: String = (0..10_000).map(|at| format!("x-{at}: y\r\n")).collect();
    let many = format!("GET /livez HTTP/1.1\r\nhost: x\r\n{many}\r\n");
    is_refused(&server, many.as_bytes(), 431, "headers_too_large").await;
    let big = format!("GET /livez HTTP/1.1\r\nx: {}\r\n\r\n", "y".repeat(2 << 20));
    is_refused(&server, big.as_bytes(), 431, "headers_too_large").await;
    let long = format!("GET /{} HTTP/1.1\r\nhost: x\r\n\r\n", "y".repeat(70_000));
    is_refused(&server, long.as_bytes(), 414, "uri_too_long").await;
    for malformed in [
        "GET\r\n\r\n",
        "G\u{0}T / HTTP/1.1\r\n\r\n",
        "GET / HTTP/3.0\r\n\r\n",
        "GET / HTTP/1.1\r\nno colon\r\n\r\n",
        "POST / HTTP/1.1\r\ncontent-length: -1\r\n\r\n",
    ] {
        is_refused(&server, malformed.as_bytes(), 400, "malformed_request").await;
    }
    // A malformed request that follows valid ones on the same connection.
    let mut stream = server.send([LIVE, LIVE, b"GET\r\n\r\n"].concat()).await;
    for status in ["200", "200", "400"] {
        let text = answer(&mut stream).await;
        assert!(text.starts_with(&format!("HTTP/1.1 {status} ")), "{text}");
        assert!(text.contains("x-request-id: "), "{text}");
    }
    let mut next = server.send(LIVE).await;
    assert!(answer(&mut next).await.starts_with("HTTP/1.1 200 "));
}

#[tokio::test]
async fn a_hundred_headers_are_a_request() {
    let server = server(GatewayConfig::default()).await;
    let mut stream = server.connect().await;
    let headers: String = (0..99).map(|at| format!("x-{at}: y\r\n")).collect();
    let request = format!("GET /livez HTTP/1.1\r\nhost: x\r\n{headers}\r\n");
    stream.write_all(request.as_bytes()).await.expect("sent");
    assert!(answer(&mut stream).await.starts_with("HTTP/1.1 200 "));
    let over = format!("GET /livez HTTP/1.1\r\nhost: x\r\nx: y\r\n{headers}\r\n");
    is_refused(&server, over.as_bytes(), 431, "headers_too_large").await;
}

#[tokio::test]
async fn a_client_that_sends_a_bad_head_for_ever_is_cut() {
    let server = server(GatewayConfig::default()).await;
    let mut stream = server.send(b"GET / HTTP/1.1\r\n").await;
    let lines = b"x: y\r\n".repeat(1_000);
    let endless = async { while stream.write_all(&lines).await.is_ok() {} };
    let cut = timeout(TIMEOUT, endless).await;
    cut.expect("the connection ends");
}

#[tokio::test]
async fn an_oversize_chunked_body_is_413_on_a_sane_connection() {
    let server = server(GatewayConfig::default()).await;
    let head =
        "POST /v1/topics/orders/messages HTTP/1.1\r\nhost: x\r\ntransfer-encoding: chunked\r\n\r\n";
    let mut stream = server.send(head).await;
    let chunk = [b"10000\r\n".as_slice(), &[b'x'; 65_536], b"\r\n"].concat();
    for _ in 0..100 {
        stream.write_all(&chunk).await.expect("the node reads on");
    }
    stream.write_all(b"0\r\n\r\n").await.expect("sent");
    let text = answer(&mut stream).await;
    assert_response(&text, 413, "message_too_large");
    stream.write_all(LIVE).await.expect("sent");
    assert!(answer(&mut stream).await.starts_with("HTTP/1.1 200 "));
}

#[tokio::test]
async fn a_client_that_asks_first_is_refused_before_it_sends() {
    let server = server(GatewayConfig::default()).await;
    let head = "PUT /v1/plugins/p/versions/1 HTTP/1.1\r\nhost: x\r\nexpect: 100-continue\r\ncontent-length: 100000000\r\n\r\n";
    let mut stream = server.send(head).await;
    let text = answer(&mut stream).await;
    assert_response(&text, 413, "component_too_large");
}

#[tokio::test]
async fn slow_heads_and_slow_bodies_are_cut() {
    let config = GatewayConfig {
        head_read_max: Duration::from_millis(200),
        body_read_max: Duration::from_millis(200),
        ..GatewayConfig::default()
    };
    let server = server(config).await;
    let mut head = server.send(b"GET /livez HTTP/1.1\r\nhos").await;
    let mut rest = Vec::new();
    timeout(TIMEOUT, head.read_to_end(&mut rest))
        .await
        .expect("cut")
        .expect("closed");
    let head =
        "POST /v1/topics/orders/messages HTTP/1.1\r\nhost: x\r\ncontent-length: 10\r\n\r\nabc";
    let mut body = server.send(head).await;
    let text = answer_in_time(&mut body).await;
    assert_response(&text, 408, "request_timeout");
}

/// A receive that waits for so many seconds.
pub(super) fn long_poll(seconds: u32) -> String {
    let body = format!(r#"{{"wait_seconds":{seconds}}}"#);
    format!(
        "POST /v1/queues/work/receive HTTP/1.1\r\nhost: x\r\ncontent-type: application/json\r\ncontent-length: {}\r\n\r\n{body}",
        body.len()
    )
}

#[tokio::test]
async fn the_header_timeout_starts_at_the_previous_response() {
    let config = GatewayConfig {
        head_read_max: Duration::from_millis(400),
        idle_max: Duration::from_millis(900),
        ..GatewayConfig::default()
    };
    let server = server(config).await;
    let mut stream = 'connect: loop {
        let mut stream = server.connect().await;
        // Served for longer than a head or a pause may take, twice, with a short pause in between.
        for _ in 0..2 {
            let sent = Instant::now();
            stream
                .write_all(long_poll(1).as_bytes())
                .await
                .expect("sent");
            let text = answer_in_time(&mut stream).await;
            assert!(text.ends_with(r#"{"messages":[]}"#));
            tokio::time::sleep(Duration::from_millis(400)).await;
            if sent.elapsed() > Duration::from_millis(1_800) {
                // After a stall of the machine, the connection may rightly be closed.
                continue 'connect;
            }
        }
        break stream;
    };
    // A byte now and then is no head.
    let mut dripped = Vec::new();
    let (mut read, mut write) = stream.split();
    let drip = async {
        for byte in b"GET /livez HTTP/1.1\r\nhost: example.com\r\n".repeat(3) {
            if write.write_all(&[byte]).await.is_err() {
                break;
            }
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    };
    tokio::select! {
        _ = read.read_to_end(&mut dripped) => {}
        () = drip => panic!("it may drip for ever"),
    }

    // A client that sends nothing at all loses its connection as well.
    let mut idle = server.send(LIVE).await;
    answer(&mut idle).await;
    let closed = timeout(TIMEOUT, idle.read_to_end(&mut dripped)).await;
    closed.expect("cut").expect("closed");
}

#[tokio::test]
async fn shutdown_completes_long_polls_and_ends() {
    let config = GatewayConfig {
        stop_max: 2 * TIMEOUT,
        ..GatewayConfig::default()
    };
    let mut server = server(config).await;
    let mut stream = server.send(long_poll(30)).await;
    let _silent = server.connect().await;
    server.await_receives(1).await;
    server
        .stop
        .take()
        .expect("once")
        .send(())
        .expect("the server runs");
    let text = answer_in_time(&mut stream).await;
    assert!(text.ends_with(r#"{"messages":[]}"#), "{text}");
    timeout(TIMEOUT, server.task)
        .await
        .expect("ended")
        .expect("no panic")
        .expect("it has listened");
    assert!(
        TcpStream::connect(server.address).await.is_err(),
        "nobody listens"
    );
}

#[tokio::test]
async fn connections_over_the_limit_wait_for_a_slot() {
    let config = GatewayConfig {
        connections_max: 1,
        ..GatewayConfig::default()
    };
    let server = server(config).await;
    let mut first = server.send(LIVE).await;
    answer(&mut first).await;
    let mut second = server.send(LIVE).await;
    let early = timeout(Duration::from_millis(200), answer(&mut second)).await;
    assert!(early.is_err(), "the first still holds the place");
    drop(first);
    let text = answer_in_time(&mut second).await;
    assert!(text.starts_with("HTTP/1.1 200 "));
}

#[tokio::test]
async fn a_client_that_does_not_read_loses_its_connection() {
    let config = GatewayConfig {
        connections_max: 1,
        unread_max: Duration::from_millis(500),
        ..GatewayConfig::default()
    };
    let server = server(config).await;
    // Far more responses than the buffers of both ends hold.
    let openapi = b"GET /openapi.json HTTP/1.1\r\nhost: x\r\n\r\n".repeat(500);
    let deaf = server.send(openapi).await;
    let mut next = server.send(LIVE).await;
    let text = answer_in_time(&mut next).await;
    assert!(text.starts_with("HTTP/1.1 200 "));
    drop(deaf);
}
