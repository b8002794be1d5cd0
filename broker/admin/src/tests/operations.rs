//! Health, metrics, the cluster, and how outages are reported.

use millrace_gateway::GatewayConfig;
use millrace_model::Unavailable;
use serde_json::json;

use super::rig::Node;
use millrace_service::Limits;

#[tokio::test]
async fn outages_have_their_status_code_and_retry_after() {
    let node = Node::new().with_orders().await;
    let cases = [
        (Unavailable::Overloaded, 429, "overloaded", "1"),
        (Unavailable::NoQuorum, 503, "no_quorum", "1"),
        (
            Unavailable::NotReady("starting".into()),
            503,
            "not_ready",
            "1",
        ),
        (Unavailable::OutcomeUnknown, 504, "outcome_unknown", ""),
        (Unavailable::StorageFull, 507, "storage_full", ""),
    ];
    for (outage, status, code, retry_after) in cases {
        node.ledger.fail_with(Some(outage));
        for (method, path) in [
            ("POST", "/v1/topics/orders/messages"),
            ("POST", "/v1/queues/work/messages"),
            ("POST", "/v1/queues/work/receive"),
            ("PUT", "/v1/queues/other"),
            ("DELETE", "/v1/queues/work"),
        ] {
            let answer = node.call(method, path, &[], "").await.with(status);
            assert_eq!(answer.code(), code);
            assert_eq!(answer.header_text("retry-after"), retry_after);
        }
        let ready = node.get("/readyz").await.with(503);
        assert_eq!(ready.json()["errors"][0]["code"], "not_ready");
    }
    node.ledger.fail_with(None);
    node.get("/readyz").await.expect(200);
    node.get("/livez").await.expect(200);
}

#[tokio::test]
async fn the_cluster_is_shown() {
    let node = Node::new();
    let cluster = node.read("/v1/cluster").await;
    assert_eq!(cluster["node"], 1);
    assert_eq!(cluster["groups"][0]["members"][0]["state"], "leader");
}

#[tokio::test]
async fn members_are_changed_and_each_refusal_has_its_status() {
    let node = Node::new();
    let members = "/v1/cluster/members";
    let add = |node: u64, address: &str| json!({"node": node, "address": address});
    node.post(members, &add(2, "b:2")).await.expect(202);
    for (body, status, code) in [
        (add(3, "c:3"), 422, "node_unreachable"),
        (add(3, "c"), 422, "invalid_address"),
        (add(0, "c:3"), 422, "out_of_range"),
        (json!({"node": 3}), 400, "missing_field"),
        (
            json!({"node": 3, "address": "c:3", "x": 1}),
            400,
            "unknown_field",
        ),
    ] {
        node.post(members, &body).await.fails(status, code);
    }
    for (member, status, code) in [
        ("1", 409, "cluster_conflict"),
        ("7", 404, "node_not_found"),
        ("0", 400, "invalid_node"),
        ("x", 400, "invalid_node"),
    ] {
        let path = format!("{members}/{member}");
        let refused = node.call("DELETE", &path, &[], "").await;
        refused.fails(status, code);
    }
    let transfer = "/v1/cluster/transfer";
    node.post(transfer, &json!({"node": 1, "group": 0}))
        .await
        .expect(204);
    let refused = node.post(transfer, &json!({"node": 2})).await;
    let refused = refused.fails(503, "no_quorum");
    assert_eq!(refused.header_text("retry-after"), "1");
}

#[tokio::test]
async fn metrics_come_in_the_format_that_the_client_asks_for() {
    let node = Node::new().with_orders().await;
    node.submit("/v1/topics/orders/messages", &[], "x").await;
    node.receive().await;
    node.get("/v1/queues/nothing").await.expect(404);
    let classic = scrape(&node, "*/*").await;
    let open = scrape(
        &node,
        "application/openmetrics-text; version=1.0.0; q=0.6, text/plain;q=0.2",
    )
    .await;
    for line in [
        "millrace_events_published_total 1",
        "millrace_events_delivered_total 1",
        "millrace_messages_received_total 1",
        "millrace_http_problems_total{code=\"queue_not_found\"} 1",
        "millrace_http_requests_total{method=\"POST\",route=\"/v1/topics/{topic}/messages\",status=\"2xx\"} 1",
    ] {
        for text in [&classic, &open] {
            assert!(text.lines().any(|one| one == line), "{line} in\n{text}");
        }
    }
    assert!(classic.contains("\n# TYPE millrace_events_published_total counter\n"));
    assert!(open.contains("\n# TYPE millrace_events_published counter\n"));
    assert!(open.ends_with("# EOF\n") && !classic.contains("# EOF"));
    for text in [&classic, &open] {
        assert!(text.contains("millrace_http_request_seconds_bucket{le=\"0.0001\",method="));
        assert!(text.contains("millrace_http_request_seconds_bucket{le=\"+Inf\",method="));
    }
}

async fn scrape(node: &Node, accept: &str) -> String {
    let headers = [("accept", accept)];
    let answer = node.call("GET", "/metrics", &headers, "").await.with(200);
    assert_eq!(answer.header_text("vary"), "accept");
    String::from_utf8(answer.body.clone()).expect("UTF-8")
}

#[tokio::test]
async fn a_fresh_broker_shows_no_routes_but_every_code_that_alerts_look_at() {
    let text = scrape(&Node::new(), "*/*").await;
    assert!(!text.contains("route="), "{text}");
    for code in ["internal", "no_quorum", "overloaded", "storage_full"] {
        let line = format!("millrace_http_problems_total{{code=\"{code}\"}} 0");
        assert!(text.lines().any(|one| one == line), "{line} in\n{text}");
    }
    assert!(!text.contains("queue_not_found"));
}

#[tokio::test]
async fn every_help_line_is_one_sentence_and_needs_no_escape() {
    let text = scrape(&Node::new(), "*/*").await;
    let help: Vec<_> = text
        .lines()
        .filter(|line| line.starts_with("# HELP"))
        .collect();
    assert!(help.len() > 10);
    for line in help {
        assert!(line.ends_with('.') && !line.ends_with(".."), "{line}");
        assert!(!line.contains(['\\', '"']), "{line}");
    }
}

/// A node that shows the front page to browsers, too.
fn without_console() -> Node {
    Node::with(GatewayConfig {
        has_console: false,
        ..GatewayConfig::default()
    })
}

#[tokio::test]
async fn the_front_page_speaks_to_curl_to_browsers_and_to_programs() {
    let node = without_console();
    let page = async |accept: &str| {
        let headers = [("accept", accept), ("host", "broker.example:7440")];
        node.call("GET", "/", &headers, "").await.with(200)
    };
    let browser = "text/html,application/xhtml+xml,application/xml;q=0.9,*/*;q=0.8";
    let forms = [
        ("*/*", "text/plain; charset=utf-8"),
        (browser, "text/html; charset=utf-8"),
    ];
    for (accept, media_type) in forms {
        let answer = page(accept).await;
        assert_eq!(answer.header_text("content-type"), media_type);
        let text = String::from_utf8(answer.body.clone()).expect("UTF-8");
        for part in [
            env!("CARGO_PKG_VERSION"),
            "/openapi.json",
            "/metrics",
            "/livez",
            "/readyz",
            "curl -X PUT http://broker.example:7440/v1/queues/inbox",
        ] {
            assert!(text.contains(part), "{part} in\n{text}");
        }
    }
    let object = page("application/json").await.json();
    assert_eq!(object["links"][0]["path"], "/openapi.json");
}

#[tokio::test]
async fn a_host_that_a_shell_would_read_is_not_written_into_the_front_page() {
    let node = without_console();
    for host in ["$(id)", "", "a'b", "a;b", "a&b"] {
        let headers = [("accept", "text/html"), ("host", host)];
        let answer = node.call("GET", "/", &headers, "").await.with(200);
        let text = String::from_utf8(answer.body.clone()).expect("UTF-8");
        assert!(
            text.contains("http://127.0.0.1:7440/v1/queues"),
            "{host}: {text}"
        );
        assert!(host.is_empty() || !text.contains(host), "{host}: {text}");
    }
}

#[tokio::test]
async fn requests_keep_sane_ids_of_their_own() {
    let node = Node::new();
    let own = node
        .call("GET", "/livez", &[("x-request-id", "mine-1")], "")
        .await;
    assert_eq!(own.header_text("x-request-id"), "mine-1");
    let long = "x".repeat(200);
    let odd = node
        .call("GET", "/livez", &[("x-request-id", &long)], "")
        .await;
    assert_eq!(odd.header_text("x-request-id").len(), 21);
}

#[tokio::test]
async fn a_full_door_turns_data_away_but_not_acks() {
    let node = Node::with(Limits {
        requests: 0,
        ..Limits::default()
    });
    let put = node.put("/v1/queues/work", &json!({})).await;
    let put = put.fails(429, "overloaded");
    assert_eq!(put.header_text("retry-after"), "1");
    node.get("/v1/queues").await.expect(200);
    let ack = node
        .post("/v1/queues/work/ack", &json!({"receipts": []}))
        .await;
    ack.fails(404, "queue_not_found");
}
