//! The limits of users, collaborators and accounts: each holds up its holder alone.

use std::time::Duration;

use serde_json::{Value, json};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;
use tokio::time::{sleep, timeout};

use super::rig::{Node, TestResponse};
use super::sockets::{TIMEOUT, answer, behind};
use super::unauthenticated::{TOKEN, closed};

const SEND: &str = "/v1/queues/work/messages";

async fn ask(
    node: &Node,
    bearer: &str,
    (method, path): (&str, &str),
    body: &Value,
) -> TestResponse {
    let headers = [
        ("authorization", bearer),
        ("content-type", "application/json"),
    ];
    node.call(method, path, &headers, body.to_string()).await
}

async fn operate(node: &Node, request: (&str, &str), body: &Value) -> TestResponse {
    let answer = ask(node, &format!("Bearer {TOKEN}"), request, body).await;
    assert!(answer.status < 300, "{request:?}: {answer:?}");
    answer
}

/// Makes an administrator with limits, and gives the `Authorization` of a key.
async fn user(node: &Node, name: &str, limits: &Value) -> String {
    let config = json!({"policies": ["administrator"], "limits": limits});
    let path = format!("/v1/users/{name}");
    operate(node, ("PUT", &path), &config).await;
    let key = operate(node, ("POST", &format!("{path}/keys")), &json!({})).await;
    format!("Bearer {}", key.json()["token"].as_str().expect("a token"))
}

/// The same of the user `ann`, beside the queue `work`.
pub(super) async fn limited(node: &Node, limits: &Value) -> String {
    operate(node, ("PUT", "/v1/queues/work"), &json!({})).await;
    user(node, "ann", limits).await
}

/// How many of ten sends are taken at once.
async fn taken(node: &Node, bearer: &str, path: &str, data: &Value) -> usize {
    let mut count = 0;
    for _ in 0..10 {
        let answer = ask(node, bearer, ("POST", path), data).await;
        match answer.status {
            200 => count += 1,
            _ => assert_eq!(answer.with(429).code(), "rate_limited"),
        }
    }
    count
}

#[tokio::test(start_paused = true)]
async fn a_user_over_the_rate_limit_delays_no_other_user() {
    let node = Node::with(closed());
    let ann = limited(&node, &json!({"requests_per_second": 3})).await;
    let bob = user(&node, "bob", &json!({})).await;
    assert_eq!(taken(&node, &ann, SEND, &json!(1)).await, 3);
    assert_eq!(taken(&node, &bob, SEND, &json!(1)).await, 10);
    sleep(Duration::from_secs(1)).await;
    assert_eq!(taken(&node, &ann, SEND, &json!(1)).await, 3);
}

#[tokio::test(start_paused = true)]
async fn bytes_past_the_limit_hold_up_the_next_events_and_no_receive() {
    let node = Node::with(closed());
    let ann = limited(&node, &json!({"bytes_per_second": 1_000})).await;
    operate(&node, ("PUT", "/v1/topics/news"), &json!({})).await;
    let (large, publish) = (json!("x".repeat(3_000)), "/v1/topics/news/messages");
    assert_eq!(taken(&node, &ann, SEND, &large).await, 1);
    assert_eq!(taken(&node, &ann, publish, &large).await, 0);
    let receive = ("POST", "/v1/queues/work/receive");
    ask(&node, &ann, receive, &json!({})).await.expect(200);
    sleep(Duration::from_secs(3)).await;
    assert_eq!(taken(&node, &ann, publish, &large).await, 1);
}

#[tokio::test(start_paused = true)]
async fn a_long_poll_is_in_flight_until_it_ends_or_is_given_up() {
    let node = Node::with(closed());
    let ann = limited(&node, &json!({"requests_in_flight": 1})).await;
    let (receive, wait) = ("/v1/queues/work/receive", json!({"wait_seconds": 10}));
    let mut poll = Box::pin(ask(&node, &ann, ("POST", receive), &wait));
    assert!(timeout(Duration::from_secs(1), &mut poll).await.is_err());
    let refused = ask(&node, &ann, ("POST", SEND), &json!(1)).await;
    refused.fails(429, "quota_exceeded");
    drop(poll);
    assert_eq!(taken(&node, &ann, SEND, &json!(1)).await, 10);
}

#[tokio::test(start_paused = true)]
async fn users_share_the_limits_of_their_account_and_a_host_limits_its_guests() {
    let node = Node::with(closed());
    let account = json!({"limits": {"requests_per_second": 12}});
    operate(&node, ("PUT", "/v1/accounts/123456789012"), &account).await;
    operate(&node, ("PUT", "/v1/queues/123456789012:work"), &json!({})).await;
    operate(&node, ("PUT", "/v1/queues/work"), &json!({})).await;
    let ann = user(&node, "123456789012:ann", &json!({})).await;
    let root = user(&node, "123456789012:root", &json!({})).await;
    let guest = json!({"policies": ["publisher"], "limits": {"requests_per_second": 2}});
    let entry = "/v1/collaborators/000000000000:bob";
    let bob = user(&node, "bob", &json!({})).await;
    let operator = format!("Bearer {TOKEN}");
    let headers = [
        ("authorization", &*operator),
        ("content-type", "application/json"),
        ("millrace-account", "123456789012"),
    ];
    let put = node.call("PUT", entry, &headers, guest.to_string());
    put.await.expect(201);
    let abroad = "/v1/queues/123456789012:work/messages";
    assert_eq!(taken(&node, &bob, abroad, &json!(1)).await, 2);
    assert_eq!(taken(&node, &bob, SEND, &json!(1)).await, 10);
    assert_eq!(taken(&node, &ann, SEND, &json!(1)).await, 10);
    assert_eq!(taken(&node, &root, SEND, &json!(1)).await, 2);
}

/// Sends a GET over a socket, and returns the response.
async fn get(stream: &mut TcpStream, bearer: &str, path: &str) -> String {
    let request = format!("GET {path} HTTP/1.1\r\nhost: x\r\nauthorization: {bearer}\r\n\r\n");
    stream.write_all(request.as_bytes()).await.expect("sent");
    answer(stream).await
}

#[tokio::test]
async fn a_connection_over_the_limit_is_closed_and_a_closed_one_frees_its_slot() {
    let server = behind(Node::with(closed()));
    let ann = limited(&server.node, &json!({"connections": 1})).await;
    let (mut first, mut second) = (server.connect().await, server.connect().await);
    assert!(get(&mut first, &ann, "/v1/me").await.contains(" 200 OK"));
    let refused = get(&mut second, &ann, "/v1/me").await;
    assert!(refused.contains("quota_exceeded"), "{refused}");
    assert!(second.read_u8().await.is_err(), "closed");
    assert!(get(&mut first, &ann, "/v1/me").await.contains(" 200 OK"));
    drop(first);
    let served = async {
        let ask = async || get(&mut server.connect().await, &ann, "/v1/me").await;
        while !ask().await.contains(" 200 OK") {}
    };
    let served = timeout(TIMEOUT, served).await;
    served.expect("room again");
}

#[tokio::test]
async fn a_stream_counts_as_in_flight_after_its_response_has_begun() {
    let server = behind(Node::with(closed()));
    let ann = limited(&server.node, &json!({"requests_in_flight": 1})).await;
    let (mut first, mut second) = (server.connect().await, server.connect().await);
    let begun = get(&mut first, &ann, "/v1/queues/work/stream").await;
    assert!(begun.contains("text/event-stream"), "{begun}");
    let refused = get(&mut second, &ann, "/v1/me").await;
    assert!(refused.contains("quota_exceeded"), "{refused}");
}

#[tokio::test]
async fn limits_out_of_range_are_refused_by_name() {
    let (node, operator) = (Node::with(closed()), format!("Bearer {TOKEN}"));
    for path in ["/v1/users/ann", "/v1/accounts/123456789012"] {
        let config = json!({"limits": {"connections": 0}});
        let refused = ask(&node, &operator, ("PUT", path), &config).await;
        let refused = refused.with(422).json().to_string();
        assert!(refused.contains("/limits/connections"), "{refused}");
    }
}
