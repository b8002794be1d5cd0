//! `OPTIONS`, and the responses to web pages and webhooks.

use millrace_gateway::GatewayConfig;

use super::rig::{Node, TestResponse};
use super::unauthenticated::closed;

const MESSAGES: &str = "/v1/topics/orders/messages";

async fn options(node: &Node, path: &str, headers: &[(&str, &str)]) -> TestResponse {
    node.call("OPTIONS", path, headers, "").await
}

#[tokio::test]
async fn options_lists_the_methods_of_every_path() {
    let node = Node::new().with_orders().await;
    for (path, allow) in [
        (MESSAGES, "POST, OPTIONS"),
        ("/v1/queues/work/messages", "GET, POST, HEAD, OPTIONS"),
        ("/v1/topics/none", "GET, PUT, DELETE, HEAD, OPTIONS"),
        ("*", "GET, HEAD, PUT, POST, DELETE, OPTIONS"),
    ] {
        let answer = options(&node, path, &[]).await.with(204);
        assert_eq!(answer.header_text("allow"), allow, "{path}");
        assert!(answer.body.is_empty());
        assert_eq!(answer.header_text("access-control-allow-origin"), "");
        assert_eq!(answer.header_text("webhook-allowed-origin"), "");
    }
    options(&node, "/nowhere", &[]).await.expect(404);
    let refused = node.call("PATCH", MESSAGES, &[], "").await.with(405);
    assert_eq!(refused.header_text("allow"), "POST, OPTIONS");
}

#[tokio::test]
async fn a_webhook_may_deliver_where_events_are_taken() {
    let node = Node::new().with_orders().await;
    let asks = [
        ("webhook-request-origin", "eventemitter.example.com"),
        ("webhook-request-rate", "120"),
    ];
    for path in [MESSAGES, "/v1/queues/work/messages"] {
        let answer = options(&node, path, &asks).await.with(200);
        assert_eq!(
            answer.header_text("webhook-allowed-origin"),
            "eventemitter.example.com"
        );
        assert_eq!(answer.header_text("webhook-allowed-rate"), "*");
        assert!(answer.header_text("allow").contains("POST"));
    }
    let answer = options(&node, "/v1/queues/work", &asks).await.with(204);
    assert_eq!(answer.header_text("webhook-allowed-origin"), "");
}

fn door_for(origins: &[&str]) -> Node {
    Node::with(GatewayConfig {
        cors_origins: origins.iter().map(|&it| it.to_owned()).collect(),
        ..GatewayConfig::default()
    })
}

#[tokio::test]
async fn web_pages_of_the_origins_allowed_may_ask_and_no_others() {
    let node = door_for(&["https://a.example", "http://localhost:3000"])
        .with_orders()
        .await;
    let asks = |origin| {
        [
            ("origin", origin),
            ("access-control-request-method", "POST"),
            ("access-control-request-headers", "content-type, ce-id"),
        ]
    };
    let allowed = options(&node, MESSAGES, &asks("https://a.example"))
        .await
        .with(204);
    assert_eq!(
        allowed.header_text("access-control-allow-origin"),
        "https://a.example"
    );
    assert_eq!(
        allowed.header_text("access-control-allow-methods"),
        "POST, OPTIONS"
    );
    assert_eq!(
        allowed.header_text("access-control-allow-headers"),
        "content-type, ce-id"
    );
    assert_eq!(allowed.header_text("access-control-max-age"), "600");
    assert_eq!(allowed.header_text("vary"), "origin");
    let other = options(&node, MESSAGES, &asks("https://b.example"))
        .await
        .with(204);
    assert_eq!(other.header_text("access-control-allow-origin"), "");
    assert_eq!(other.header_text("access-control-allow-methods"), "");
    assert_eq!(other.header_text("vary"), "origin");
    // This applies to successful responses and to errors.
    let page = [("origin", "http://localhost:3000")];
    for (path, status) in [
        ("/v1/queues", 200),
        ("/v1/queues/none", 404),
        ("/nowhere", 404),
    ] {
        let answer = node.call("GET", path, &page, "").await.with(status);
        assert_eq!(
            answer.header_text("access-control-allow-origin"),
            "http://localhost:3000"
        );
        assert!(
            answer
                .header_text("access-control-expose-headers")
                .contains("ETag")
        );
    }
}

#[tokio::test]
async fn any_origin_is_a_star() {
    let node = door_for(&["*"]);
    let answer = node
        .call("GET", "/livez", &[("origin", "https://x.example")], "")
        .await;
    assert_eq!(answer.header_text("access-control-allow-origin"), "*");
    assert_eq!(answer.header_text("vary"), "");
    let answer = node.get("/livez").await;
    assert_eq!(answer.header_text("access-control-allow-origin"), "");
}

#[tokio::test]
async fn a_page_of_another_site_cannot_purge_a_queue() {
    let config = GatewayConfig {
        is_local: true,
        ..GatewayConfig::default()
    };
    let node = Node::with(config).with_orders().await;
    let purge = |headers: &'static [(&'static str, &'static str)]| {
        node.call("POST", "/v1/queues/work/purge", headers, "")
    };
    let foreign: [&[(&str, &str)]; 5] = [
        &[("origin", "https://evil.example")],
        &[("origin", "null")],
        &[("sec-fetch-site", "cross-site")],
        // A name of theirs that leads here.
        &[("host", "evil.example"), ("origin", "http://evil.example")],
        &[
            ("host", "evil.example:7440"),
            ("sec-fetch-site", "same-origin"),
        ],
    ];
    for headers in foreign {
        purge(headers).await.fails(403, "foreign_page");
    }
    let own: [&[(&str, &str)]; 4] = [
        &[("host", "broker.internal")],
        &[
            ("host", "127.0.0.1:7440"),
            ("origin", "http://127.0.0.1:7440"),
        ],
        &[("host", "[::1]:7440"), ("sec-fetch-site", "same-origin")],
        &[("host", "localhost"), ("sec-fetch-site", "none")],
    ];
    for headers in own {
        purge(headers).await.expect(200);
    }
}

#[tokio::test]
async fn a_page_whose_name_leads_to_this_machine_reads_nothing() {
    // Browsers send no `Origin` when such a page reads, since the request is same-origin.
    let config = |tokens| GatewayConfig {
        is_local: true,
        cors_origins: vec!["http://broker.internal:7440".to_owned()],
        tokens,
        ..GatewayConfig::default()
    };
    let node = Node::with(config(None)).with_orders().await;
    let read = async |node: &Node, host, path| {
        let answer = node.call("GET", path, &[("host", host)], "").await;
        (answer.status, answer.code())
    };
    for path in ["/v1/queues/work/messages", "/metrics"] {
        let refused = read(&node, "evil.example:7440", path).await;
        assert_eq!(refused, (403, "foreign_page".to_owned()), "{path}");
    }
    for host in [
        "localhost:7440",
        "LocalHost",
        "127.0.0.1",
        "[::1]:7440",
        "broker.internal:7440",
    ] {
        let status = read(&node, host, "/v1/queues/work/messages").await.0;
        assert_eq!(status, 200, "{host}");
    }
    assert_eq!(read(&node, "evil.example", "/livez").await.0, 200);
    // No page has a token.
    let node = Node::with(config(closed().tokens));
    let refused = read(&node, "evil.example", "/v1/queues").await;
    assert_eq!(refused, (401, "unauthenticated".to_owned()));
}

#[tokio::test]
async fn the_public_url_is_the_own_origin() {
    let config = GatewayConfig {
        is_local: true,
        public_url: Some("https://queues.example:443".to_owned()),
        ..GatewayConfig::default()
    };
    let node = Node::with(config).with_orders().await;
    for host in ["127.0.0.1:7440", "queues.example"] {
        for (origin, status) in [
            ("https://queues.example", 200),
            ("http://queues.example", 403),
            ("https://queues.example:8443", 403),
            ("https://queues.example.other.example", 403),
        ] {
            let headers = [("host", host), ("origin", origin)];
            let response = node
                .call("POST", "/v1/queues/work/purge", &headers, "")
                .await;
            assert_eq!(response.status, status, "{host} {origin}");
        }
    }
    for (host, site, status) in [
        ("queues.example", None, 200),
        ("queues.example", Some("same-origin"), 200),
        ("queues.example", Some("cross-site"), 403),
        ("other.example", None, 403),
        ("other.example", Some("same-origin"), 403),
    ] {
        let mut headers = vec![("host", host)];
        headers.extend(site.map(|site| ("sec-fetch-site", site)));
        let response = node.call("GET", "/v1/queues", &headers, "").await;
        assert_eq!(response.status, status, "{host} {site:?}");
    }
}
