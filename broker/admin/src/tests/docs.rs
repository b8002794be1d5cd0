//! The documentation, which the program gives to the gateway.

use millrace_gateway::{DocsFile, GatewayConfig};

use super::console::ask;
use super::rig::Node;

const FILES: [(&str, &str); 2] = [("index.html", "<h1>Millrace</h1>"), ("docs.js", "start()")];

fn docs(name: &str) -> Option<DocsFile> {
    let page = format!("{name}.html");
    let found = FILES.iter().find(|(it, _)| [name, &page].contains(it));
    found.map(|&(name, text)| DocsFile {
        name,
        bytes: text.as_bytes(),
        digest: "0123",
    })
}

/// A gateway with documentation.
pub(super) fn served() -> GatewayConfig {
    GatewayConfig {
        docs: Some(docs),
        ..GatewayConfig::default()
    }
}

#[tokio::test]
async fn pages_are_served_with_a_policy_that_lets_them_run_their_own_files_alone() {
    let node = Node::with(served());
    let led = ask(&node, "/docs", &[]).await.with(307);
    assert_eq!(led.header_text("location"), "/docs/");
    for path in ["/docs/", "/docs/index", "/docs/index.html"] {
        let page = ask(&node, path, &[]).await.with(200);
        assert_eq!(page.header_text("content-type"), "text/html; charset=utf-8");
        assert_eq!(page.header_text("x-content-type-options"), "nosniff");
        let policy = page.header_text("content-security-policy");
        assert!(policy.contains("script-src 'self';"), "{policy}");
        assert!(!policy.contains("unsafe"), "{policy}");
        let known = [("if-none-match", page.header_text("etag"))];
        ask(&node, path, &known).await.expect(304);
    }
    let script = ask(&node, "/docs/docs.js", &[]).await.with(200);
    let media_type = script.header_text("content-type");
    assert_eq!(media_type, "text/javascript; charset=utf-8");
    let missing = ask(&node, "/docs/missing", &[]).await;
    missing.fails(404, "not_found");
}

#[tokio::test]
async fn a_broker_without_documentation_reports_that_and_does_not_link_to_it() {
    let served = ask(&Node::with(served()), "/", &[]).await.with(200);
    assert!(String::from_utf8_lossy(&served.body).contains("/docs/"));
    let node = Node::new();
    for path in ["/docs", "/docs/", "/docs/docs.js"] {
        let refused = ask(&node, path, &[]).await.with(404);
        assert!(String::from_utf8_lossy(&refused.body).contains("--no-docs"));
    }
    let front = ask(&node, "/", &[]).await.with(200);
    assert!(!String::from_utf8_lossy(&front.body).contains("/docs/"));
}
