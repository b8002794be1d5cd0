//! Many clients that ask for much and read nothing.

use std::net::{Ipv4Addr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use http::{Method, Request};
use millrace_gateway::http::body::{Body, PendingBody};
use millrace_gateway::http::call::Call;
use millrace_gateway::http::router::RouteMatch;
use millrace_gateway::{GatewayConfig, listen};
use millrace_service::{Limits, Permit, Principal, PrincipalId};
use millrace_tests::eventually;
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use serde_json::json;
use tokio::io::AsyncWriteExt as _;
use tokio::net::{TcpSocket, TcpStream};
use tokio::time::timeout;

use super::rig::{JSON, Node, Setting};
use super::sockets::{LIVE, Server, TIMEOUT, answer, answer_in_time, assert_response, server};

const MIB: usize = 1024 * 1024;

const TEXT: &[(&str, &str)] = &[("content-type", "text/plain")];

/// A connection that takes next to nothing until it is read from.
async fn deaf(server: &Server) -> TcpStream {
    let socket = TcpSocket::new_v4().expect("a socket");
    socket.set_recv_buffer_size(4096).expect("a small buffer");
    let address = server.address;
    socket.connect(address).await.expect("connected")
}

/// Asks for eight messages, the same for all who ask: the leases end at once.
async fn ask(stream: &mut TcpStream) {
    let body = r#"{"max":8,"visibility_seconds":0}"#;
    let request = format!(
        "POST /v1/queues/work/receive HTTP/1.1\r\nhost: x\r\ncontent-length: {}\r\n\r\n{body}",
        body.len()
    );
    stream.write_all(request.as_bytes()).await.expect("sent");
}

#[tokio::test]
async fn a_crowd_that_asks_for_much_and_reads_nothing_takes_a_fixed_amount() {
    let limits = Limits {
        answer_bytes: 20 * MIB,
        ..Limits::default()
    };
    let config = GatewayConfig {
        unread_max: Duration::from_secs(60),
        ..GatewayConfig::default()
    };
    let server = server(Setting { limits, config }).await;
    let path = "/v1/queues/work/messages";
    for _ in 0..8 {
        let event = vec![b'x'; MIB - 1024];
        server.node.submit(path, TEXT, event).await;
    }
    let mut crowd = Vec::new();
    for _ in 0..20 {
        let mut stream = deaf(&server).await;
        ask(&mut stream).await;
        crowd.push(stream);
    }
    // One queue may take half of the memory, which holds one response of 8 MiB.
    // Nothing is read, and so freed, before all have a response.
    for stream in &crowd {
        let begun = timeout(TIMEOUT, stream.peek(&mut [0])).await;
        begun.expect("answered").expect("open");
    }
    let (mut served, mut refused) = (0, 0);
    for stream in &mut crowd {
        match timeout(TIMEOUT, answer(stream)).await.expect("answered") {
            text if text.starts_with("HTTP/1.1 200 ") => served += 1,
            text => {
                assert_response(&text, 429, "retry-after: 1");
                refused += 1;
            }
        }
    }
    assert_eq!((served, refused), (1, 19));
    // All have read by now, and the messages that exceeded the memory budget were returned.
    let messages = server.node.receive().await;
    assert_eq!(messages.len(), 8);
}

#[tokio::test(start_paused = true)]
async fn messages_over_the_memory_budget_return_to_their_queue() {
    let limits = Limits {
        answer_bytes: 2 * MIB,
        ..Limits::default()
    };
    let node = Node::with(limits).with_orders().await;
    node.submit("/v1/queues/work/messages", TEXT, vec![b'x'; MIB / 2])
        .await;
    let taken = node
        .service()
        .context()
        .responses()
        .try_take(
            millrace_service::Holder::account(millrace_model::Account::DEFAULT),
            2 * MIB - 1024,
        )
        .expect("room");
    let answer = node
        .post("/v1/queues/work/receive", &json!({}))
        .await
        .with(429);
    assert_eq!(answer.header_text("retry-after"), "1");
    let list = node.get("/v1/queues/work/messages").await;
    list.fails(429, "overloaded");
    drop(taken);
    let messages = node.receive().await;
    assert_eq!(messages.len(), 1, "leased no more");
    assert_eq!(messages[0]["receive_count"], 1, "nobody saw it");
}

#[tokio::test]
async fn a_list_ends_where_its_items_are_large() {
    let node = Node::new();
    let schema = json!({"schema": {"description": "x".repeat(500_000)}});
    for at in 0..20 {
        let path = format!("/v1/topics/t{at:02}");
        node.call("PUT", &path, JSON, schema.to_string())
            .await
            .expect(201);
    }
    let (mut names, mut after) = (Vec::new(), String::new());
    loop {
        let page = node
            .get(&format!("/v1/topics?limit=1000&after={after}"))
            .await
            .with(200);
        assert!(page.body.len() < 9 * MIB, "{}", page.body.len());
        let page = page.json();
        let items = page["items"].as_array().expect("items").clone();
        names.extend(
            items
                .iter()
                .map(|item| item["name"].as_str().expect("a name").to_owned()),
        );
        match page["next"].as_str() {
            Some(next) => after = next.to_owned(),
            None => break,
        }
    }
    assert_eq!(names.len(), 20);
    assert!(names.is_sorted());
}

/// The size of a storm: 1,500 connections, if the system allows this process enough sockets.
fn storm_size() -> usize {
    let limit = getrlimit(Resource::Nofile);
    let raised = Rlimit {
        current: limit.maximum,
        maximum: limit.maximum,
    };
    setrlimit(Resource::Nofile, raised).expect("up to the maximum");
    // Both ends of each connection, and as many for the other tests.
    let allowed = limit.maximum.map_or(u64::MAX, |files| files / 4);
    allowed.min(1_500) as usize
}

fn connect(address: SocketAddr) -> std::net::TcpStream {
    std::net::TcpStream::connect_timeout(&address, TIMEOUT).expect("the backlog has space")
}

#[tokio::test]
async fn the_listen_backlog_is_as_long_as_the_kernel_allows() {
    let allowed = std::fs::read_to_string("/proc/sys/net/core/somaxconn").expect("a limit");
    let allowed: usize = allowed.trim().parse().expect("a number");
    let listener = listen((Ipv4Addr::LOCALHOST, 0).into()).expect("a port");
    let address = listener.local_addr().expect("an address");
    // Nothing accepts, so a connection stays in the backlog even after its client has closed it.
    for _ in 0..allowed.min(1_500) {
        connect(address);
    }
}

#[tokio::test]
async fn a_burst_of_connections_is_accepted_without_delay() {
    let size = storm_size();
    let server = server(GatewayConfig::default()).await;
    let mut first = server.send(LIVE).await;
    answer(&mut first).await;
    // This blocks the only thread that serves requests. Each accepted connection becomes a task.
    let runtime = tokio::runtime::Handle::current().metrics();
    let (before, mut storm) = (runtime.num_alive_tasks(), Vec::new());
    while storm.len() < size {
        // Fewer than any backlog holds.
        storm.extend((0..50).map(|_| connect(server.address)));
        let is_accepted = || runtime.num_alive_tasks() == before + storm.len();
        eventually("the connections are accepted", TIMEOUT, is_accepted);
    }
    let last = storm.pop().expect("the last one");
    last.set_nonblocking(true).expect("a flag");
    let mut last = TcpStream::from_std(last).expect("a socket");
    last.write_all(LIVE).await.expect("sent");
    let text = answer_in_time(&mut last).await;
    assert!(text.starts_with("HTTP/1.1 200 "));
}

#[tokio::test]
async fn a_long_poll_that_waits_holds_little() {
    let node = Node::new().with_orders().await;
    let path = "/v1/queues/work/receive";
    let RouteMatch::Route(route, params) = node.gateway.router.find(&Method::POST, path) else {
        panic!("a route");
    };
    let request = Request::post(path)
        .body(Body::default())
        .expect("a request");
    let (head, body) = request.into_parts();
    let call = Call {
        gateway: node.gateway.state.clone(),
        service: node.service().clone(),
        principal: Principal::new(PrincipalId::Anybody, None),
        query_params: &route.query,
        params,
        pending_body: PendingBody::new(body, &head.headers),
        head,
        exchange: Arc::default(),
        permit: Permit::default(),
    };
    let bytes = size_of_val(&*route.handle(call));
    // Two KiB, who asks from where by which protocol and in which account, and a place among the
    // consumers of the queue.
    assert!(bytes <= 2 * 1024 + 384, "{bytes} bytes");
}
