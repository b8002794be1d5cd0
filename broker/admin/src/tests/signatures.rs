//! Requests that are signed with an access key.

use futures::poll;
use millrace_gateway::http::route::Route;
use millrace_model::Timestamp;
use millrace_service::Limits;
use millrace_trust::sigv4;
use serde_json::json;

use super::matrix::{compare, may};
use super::rig::{Node, TestResponse};
use super::users::{EVENT, body, kind, node, path};

/// The id and the secret with which a client signs.
struct AccessKey {
    id: String,
    secret: String,
    /// How far the clock of the client is behind, in minutes.
    late: u64,
}

impl AccessKey {
    /// A key of ann, who has these policies.
    async fn make(node: &Node, policies: &[&str]) -> Self {
        node.share_secret("that of all nodes");
        let ann = json!({ "policies": policies });
        let put = node.put("/v1/users/ann", &ann).await;
        assert!(put.status < 300, "{put:?}");
        let key = json!({"access_key": true});
        let made = node.post("/v1/users/ann/keys", &key).await.with(201);
        let text = |name: &str| made.json()[name].as_str().expect("a text").to_owned();
        Self {
            id: text("access_key_id"),
            secret: text("secret_access_key"),
            late: 0,
        }
    }

    async fn ask(&self, node: &Node, method: &str, path: &str, body: &str) -> TestResponse {
        let now = node.service().context().clock().now().0 - self.late * 60_000;
        let date = Timestamp(now).to_string()[..19].replace(['-', ':'], "") + "Z";
        let (place, query) = path.split_once('?').unwrap_or((path, ""));
        let signed = [("host", "localhost"), ("x-amz-date", &*date)];
        let request = sigv4::Request {
            method,
            path: place,
            query,
            headers: &signed,
            body: body.as_bytes(),
        };
        let authorization =
            sigv4::authorization(&self.id, &self.secret, ("us-east-1", "sqs"), request);
        let length = body.len().to_string();
        let mut headers = signed.to_vec();
        headers.push(("authorization", &authorization));
        headers.push(("content-length", &length));
        headers.extend(kind(body));
        node.call(method, path, &headers, body.to_owned()).await
    }
}

#[tokio::test(start_paused = true)]
async fn a_signed_request_is_authorized_by_policies_on_every_route() {
    let node = node().await;
    let key = AccessKey::make(&node, &["consumer"]).await;
    let ask = async |route: &Route| {
        let (method, path) = (route.method.as_str(), path(route));
        key.ask(&node, method, &path, body(route)).await
    };
    compare(ask, "whoever signs", |route| may(&["consumer"], route)).await;
}

#[tokio::test]
async fn a_signed_request_cannot_be_altered_or_signed_with_another_secret() {
    let node = node().await;
    let mut key = AccessKey::make(&node, &["publisher"]).await;
    let send = "/v1/queues/work/messages";
    for _ in 0..2 {
        key.ask(&node, "POST", send, EVENT).await.expect(200);
    }
    let secret = std::mem::replace(&mut key.secret, "x".repeat(40));
    let wrong = key.ask(&node, "POST", send, EVENT).await;
    wrong.fails(401, "invalid_credentials");
    key.secret = secret;
    key.ask(&node, "POST", send, EVENT).await.expect(200);
    // The old secrets of the nodes are gone, and with them all keys that follow from them.
    node.share_secret("another one");
    key.ask(&node, "POST", send, EVENT).await.expect(401);
    assert_eq!(node.receive().await.len(), 3);
}

#[tokio::test]
async fn a_signature_is_good_for_a_quarter_of_an_hour() {
    let node = node().await;
    let mut key = AccessKey::make(&node, &["viewer"]).await;
    for (minutes, code) in [(0, ""), (10, ""), (16, "request_expired"), (14, "")] {
        key.late = minutes;
        let answer = key.ask(&node, "GET", "/v1/queues", "").await;
        assert_eq!(answer.code(), code, "{minutes} minutes late");
    }
}

#[tokio::test]
async fn a_request_shows_one_thing() {
    let node = node().await;
    let two = [("authorization", "Bearer a"), ("authorization", "Bearer b")];
    let refused = node.call("GET", "/v1/queues", &two, "").await;
    refused.fails(400, "invalid_header");
}

#[tokio::test(start_paused = true)]
async fn a_large_signed_body_keeps_its_memory_reservation_until_the_response() {
    let node = Node::with(Limits {
        request_bytes: 64 << 10,
        ..Limits::default()
    });
    let key = AccessKey::make(&node, &["consumer"]).await;
    node.create("/v1/queues/work", &json!({})).await;
    let large = json!({"wait_seconds": 20}).to_string() + &" ".repeat(40 << 10);
    let receive = || key.ask(&node, "POST", "/v1/queues/work/receive", &large);
    let mut first = Box::pin(receive());
    assert!(poll!(&mut first).is_pending(), "it waits for a message");
    receive().await.fails(429, "overloaded");
    first.await.expect(200);
    receive().await.expect(200);
}

#[tokio::test]
async fn signed_components_do_not_use_the_memory_budget_of_events() {
    let node = Node::with(Limits {
        request_bytes: 64 << 10,
        ..Limits::default()
    });
    let key = AccessKey::make(&node, &["administrator"]).await;
    let (check, large) = ("/v1/plugins/check", "x".repeat(5 << 20));
    let component = ["\0asm\r", &large].concat();
    key.ask(&node, "POST", check, &component).await.expect(200);
    let send = key.ask(&node, "POST", "/v1/queues/work/messages", &large);
    send.await.fails(413, "body_too_large");
}

#[tokio::test]
async fn signed_acks_are_taken_whatever_else_the_node_does() {
    let node = Node::with(Limits {
        requests: 1,
        ..Limits::default()
    });
    let key = AccessKey::make(&node, &["administrator"]).await;
    node.create("/v1/queues/work", &json!({})).await;
    let _busy = node
        .service()
        .context()
        .admit(millrace_model::Account::DEFAULT)
        .expect("room for one");
    let (send, ack) = ("/v1/queues/work/messages", "/v1/queues/work/ack");
    let refused = key.ask(&node, "POST", send, EVENT).await;
    refused.fails(429, "overloaded");
    let receipts = json!({"receipts": ["x"]}).to_string();
    key.ask(&node, "POST", ack, &receipts).await.expect(200);
}
