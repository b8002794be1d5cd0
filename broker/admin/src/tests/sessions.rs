//! Browsers that keep a token in a cookie.

use serde_json::json;

use super::matrix::operate;
use super::rig::{Node, TestResponse};
use super::unauthenticated::{TOKEN, closed};

/// A node of a cluster that wants tokens.
fn secured() -> Node {
    let node = Node::with(closed());
    node.share_secret("that of all nodes");
    node
}

/// The session state that a browser stores.
struct Browser {
    cookie: String,
    session: String,
}

impl Browser {
    async fn sign_in(node: &Node, token: &str) -> Self {
        let begun = begin(node, token).await.with(201);
        let set = begun.header_text("set-cookie");
        assert!(set.contains("; HttpOnly; SameSite=Strict"), "{set}");
        let (cookie, _) = set.split_once(';').expect("a cookie with attributes");
        let session = begun.json()["session"].as_str().expect("one").to_owned();
        assert!(!begun.json().to_string().contains(token) && !set.contains(token));
        Self {
            cookie: cookie.to_owned(),
            session,
        }
    }

    async fn ask(&self, node: &Node, method: &str, path: &str) -> TestResponse {
        let cookie = format!("theme=dark; {}", self.cookie);
        let headers = [("cookie", &*cookie), ("millrace-session", &self.session)];
        node.call(method, path, &headers, "").await
    }

    async fn status(&self, node: &Node) -> u16 {
        self.ask(node, "GET", "/v1/queues").await.status
    }
}

async fn begin(node: &Node, token: &str) -> TestResponse {
    let bearer = format!("Bearer {token}");
    let headers = [("authorization", &*bearer), ("millrace-session", "new")];
    node.call("POST", "/v1/session", &headers, "").await
}

#[tokio::test]
async fn a_session_counts_at_all_nodes_for_half_a_day() {
    let (one, two) = (secured(), secured());
    let browser = Browser::sign_in(&one, TOKEN).await;
    for node in [&one, &two] {
        browser
            .ask(node, "PUT", "/v1/queues/work")
            .await
            .expect(201);
    }
    let ended = browser.ask(&one, "DELETE", "/v1/session").await.with(204);
    let forgotten = ended.header_text("set-cookie");
    assert!(forgotten.contains("=; ") && forgotten.contains("Max-Age=0"));
    // No session prolongs itself.
    let again = browser.ask(&one, "POST", "/v1/session").await;
    assert_eq!(again.code(), "unauthenticated");
    one.pass(12 * 3_600_000 - 1);
    assert_eq!(browser.status(&one).await, 200);
    one.pass(1);
    assert_eq!(browser.status(&one).await, 401);
    assert_eq!(browser.status(&two).await, 200, "by its own clock");
    let stranger = Node::with(closed());
    stranger.share_secret("another one");
    assert_eq!(browser.status(&stranger).await, 401);
}

#[tokio::test]
async fn the_cookie_is_worth_nothing_without_the_page_that_signed_in() {
    let node = secured();
    let browser = Browser::sign_in(&node, TOKEN).await;
    let other = Browser::sign_in(&node, TOKEN).await;
    let session = ("millrace-session", &*browser.session);
    let cookie = ("cookie", &*browser.cookie);
    // Browsers send the cookie to other ports of the host as well.
    let elsewhere = ("host", "localhost:8080");
    for headers in [
        &[cookie][..],
        &[session],
        &[cookie, ("millrace-session", "")],
        &[cookie, ("millrace-session", &other.session)],
        &[cookie, session, elsewhere],
    ] {
        let answer = node.call("GET", "/v1/queues", headers, "").await;
        assert_eq!(answer.code(), "unauthenticated", "{headers:?}");
    }
    let foreign = [cookie, session, ("origin", "http://elsewhere.example")];
    let answer = node.call("DELETE", "/v1/queues/work", &foreign, "").await;
    assert_eq!(answer.code(), "foreign_page");
}

#[tokio::test]
async fn a_session_ends_with_its_key() {
    let node = secured();
    let viewer = json!({"policies": ["viewer"]}).to_string();
    operate(&node, "PUT", "/v1/users/ann", &viewer).await;
    let key = operate(&node, "POST", "/v1/users/ann/keys", "{}").await;
    let key = key.with(201).json();
    let browser = Browser::sign_in(&node, key["token"].as_str().expect("one")).await;
    let me = browser.ask(&node, "GET", "/v1/me").await.with(200).json();
    assert_eq!(me["user"]["name"], "ann");
    let purged = browser.ask(&node, "POST", "/v1/queues/work/purge").await;
    assert_eq!(purged.code(), "forbidden");
    let path = format!("/v1/users/ann/keys/{}", key["id"]);
    operate(&node, "DELETE", &path, "").await.expect(204);
    let refused = browser.ask(&node, "GET", "/v1/me").await;
    assert_eq!(refused.code(), "invalid_credentials");
    // Else the browser would ask for a password, too.
    assert_eq!(refused.header_text("www-authenticate"), "Bearer");
}

#[tokio::test]
async fn invalid_credentials_cannot_open_a_session() {
    let node = secured();
    let wrong = begin(&node, "wrong").await;
    let schemes = wrong.header_text("www-authenticate");
    assert_eq!((&*wrong.code(), schemes), ("invalid_credentials", "Bearer"));
    // On a broker that wants no token, anything counts as one.
    let open = Node::new();
    assert_eq!(begin(&open, TOKEN).await.code(), "secrets_missing");
    open.share_secret("that of all nodes");
    assert_eq!(begin(&open, &"x".repeat(2_900)).await.status, 201);
    let long = begin(&open, &"x".repeat(2_901)).await;
    assert_eq!(long.code(), "invalid_header");
}
