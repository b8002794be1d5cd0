//! Raw HTTP/2 without TLS: clients that violate the protocol, or try to hold resources open.

use std::time::Duration;

use millrace_gateway::GatewayConfig;
use serde_json::json;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;
use tokio::time::timeout;

use super::quotas::limited;
use super::rig::Node;
use super::sockets::{LIVE, Server, TIMEOUT, answer, behind, server};
use super::unauthenticated::closed;

const PREFACE: &[u8] = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n";

/// Types of frames.
const DATA: u8 = 0;
const HEADERS: u8 = 1;
const RST_STREAM: u8 = 3;
const SETTINGS: u8 = 4;
const GOAWAY: u8 = 7;
const CONTINUATION: u8 = 9;

/// Flags of frames.
const END_STREAM: u8 = 1;
const END_HEADERS: u8 = 4;

/// `:method GET` and `:method POST`, `:scheme http`, and `:path` with the text behind it (HPACK).
const GET: &[u8] = &[0x82, 0x86, 0x04];
const POST: &[u8] = &[0x83, 0x86, 0x04];

fn frame(kind: u8, flags: u8, stream: u32, payload: &[u8]) -> Vec<u8> {
    let length = u32::try_from(payload.len()).expect("short").to_be_bytes();
    let mut frame = length[1..].to_vec();
    frame.extend([kind, flags]);
    frame.extend(stream.to_be_bytes());
    frame.extend(payload);
    frame
}

fn request(stream: u32, method: &[u8], path: &str, flags: u8) -> Vec<u8> {
    let length = [u8::try_from(path.len()).expect("short")];
    let head = [method, &length, path.as_bytes()].concat();
    frame(HEADERS, END_HEADERS | flags, stream, &head)
}

/// A receive that waits.
fn long_poll(stream: u32) -> Vec<u8> {
    let head = request(stream, POST, "/v1/queues/work/receive", 0);
    let body = frame(DATA, END_STREAM, stream, br#"{"wait_seconds":20}"#);
    [head, body].concat()
}

/// The next frame of this type that is about a request: stream and payload.
async fn next(connection: &mut TcpStream, wanted: u8) -> (u32, Vec<u8>) {
    let read = async {
        loop {
            let mut head = [0; 9];
            connection.read_exact(&mut head).await.expect("a frame");
            let length = u32::from_be_bytes([0, head[0], head[1], head[2]]);
            let mut payload = vec![0; length as usize];
            connection.read_exact(&mut payload).await.expect("all");
            let stream = u32::from_be_bytes([head[5], head[6], head[7], head[8]]);
            if head[3] == wanted {
                return (stream, payload);
            }
        }
    };
    timeout(TIMEOUT, read).await.expect("told")
}

async fn connect(server: &Server) -> TcpStream {
    let begin = [PREFACE, &frame(SETTINGS, 0, 0, &[])].concat();
    server.send(begin).await
}

#[tokio::test]
async fn the_protocol_is_detected_however_the_first_bytes_arrive() {
    let server = server(GatewayConfig::default()).await;
    let mut connection = server.connect().await;
    connection.set_nodelay(true).expect("a flag");
    for byte in PREFACE {
        connection.write_all(&[*byte]).await.expect("sent");
        tokio::time::sleep(Duration::from_millis(1)).await;
    }
    let ask = [
        frame(SETTINGS, 0, 0, &[]),
        request(1, GET, "/livez", END_STREAM),
    ]
    .concat();
    connection.write_all(&ask).await.expect("sent");
    let (stream, head) = next(&mut connection, HEADERS).await;
    assert_eq!((stream, head[0]), (1, 0x88), "`:status 200`");
    let (_, body) = next(&mut connection, DATA).await;
    assert!(body.starts_with(b"{"), "{body:?}");
    // A request that starts like the HTTP/2 preface may still be HTTP/1.
    let mut other = server.send(b"P").await;
    tokio::time::sleep(Duration::from_millis(20)).await;
    let rest = b"OST /livez HTTP/1.1\r\nhost: x\r\n\r\n";
    other.write_all(rest).await.expect("sent");
    assert!(answer(&mut other).await.starts_with("HTTP/1.1 405 "));
}

#[tokio::test]
async fn the_head_of_a_stranger_is_bounded() {
    let server = behind(Node::with(closed()));
    let mut connection = connect(&server).await;
    // `x: yyy…`, as a literal with a new name, in frames of at most 16 KiB.
    let long = [
        &[0x00, 1, b'x', 0x7f, 0x81, 0x80, 0x02][..],
        &[b'y'; 32_896],
    ]
    .concat();
    let head = [GET, &[10], b"/v1/queues", &long].concat();
    let (first, rest) = head.split_at(16_000);
    let (second, third) = rest.split_at(16_000);
    let frames = [
        frame(HEADERS, END_STREAM, 1, first),
        frame(CONTINUATION, 0, 1, second),
        frame(CONTINUATION, END_HEADERS, 1, third),
    ];
    connection.write_all(&frames.concat()).await.expect("sent");
    let (_, problem) = next(&mut connection, DATA).await;
    let problem = String::from_utf8(problem).expect("text");
    assert!(problem.contains("headers_too_large"), "{problem}");
}

#[tokio::test]
async fn a_connection_has_so_many_requests_at_one_time_and_no_more() {
    let server = server(GatewayConfig::default()).await;
    let mut connection = connect(&server).await;
    let polls: Vec<u8> = (0..129).flat_map(|at| long_poll(2 * at + 1)).collect();
    connection.write_all(&polls).await.expect("sent");
    let (stream, reason) = next(&mut connection, RST_STREAM).await;
    assert_eq!((stream, &reason[..]), (257, &[0, 0, 0, 7][..]), "refused");
}

#[tokio::test]
async fn whoever_takes_back_all_requests_loses_the_connection() {
    let server = server(GatewayConfig::default()).await;
    let mut connection = connect(&server).await;
    let cancelled = |at: u32| {
        let cancel = frame(RST_STREAM, 0, 2 * at + 1, &[0, 0, 0, 8]);
        [request(2 * at + 1, GET, "/metrics", END_STREAM), cancel].concat()
    };
    let flood: Vec<u8> = (0..1_000).flat_map(cancelled).collect();
    connection.write_all(&flood).await.expect("sent");
    let (_, reason) = next(&mut connection, GOAWAY).await;
    assert_eq!(reason[4..8], [0, 0, 0, 11], "enhance your calm");
    let mut next = server.send(LIVE).await;
    assert!(answer(&mut next).await.starts_with("HTTP/1.1 200 "));
}

#[tokio::test]
async fn a_connection_over_the_limit_of_its_user_gets_an_error_and_is_closed() {
    let server = behind(Node::with(closed()));
    let bearer = limited(&server.node, &json!({"connections": 1})).await;
    // `authorization`, as a literal with the name 23 of the static table.
    let header = [0x0f, 0x08, u8::try_from(bearer.len()).expect("short")];
    let head = [GET, &[6], b"/v1/me", &header, bearer.as_bytes()].concat();
    let ask = async |connection: &mut TcpStream, stream| {
        let request = frame(HEADERS, END_HEADERS | END_STREAM, stream, &head);
        connection.write_all(&request).await.expect("sent");
        loop {
            let (answered, body) = next(connection, DATA).await;
            if answered == stream {
                return String::from_utf8(body).expect("text");
            }
        }
    };
    let (mut first, mut second) = (connect(&server).await, connect(&server).await);
    assert!(ask(&mut first, 1).await.contains("\"ann\""));
    assert!(ask(&mut second, 1).await.contains("quota_exceeded"));
    let mut rest = Vec::new();
    let closed = timeout(TIMEOUT, second.read_to_end(&mut rest));
    closed.await.expect("closed").expect("not reset");
    assert!(ask(&mut first, 3).await.contains("\"ann\""));
}
