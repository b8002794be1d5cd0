//! The web console, and the counters that it asks lists for.

use millrace_gateway::GatewayConfig;
use serde_json::{Value, json};

use super::rig::{Node, TestResponse};

pub(super) async fn ask(node: &Node, path: &str, headers: &[(&str, &str)]) -> TestResponse {
    node.call("GET", path, headers, "").await
}

#[tokio::test]
async fn a_browser_is_led_to_the_console_whose_page_runs_its_own_files_alone() {
    let node = Node::new();
    let browser = ("accept", "text/html,*/*;q=0.8");
    for (path, headers) in [("/", &[browser][..]), ("/console", &[])] {
        let led = ask(&node, path, headers).await.with(307);
        assert_eq!(led.header_text("location"), "/console/");
    }
    let page = ask(&node, "/console/", &[]).await.with(200);
    assert_eq!(page.header_text("content-type"), "text/html; charset=utf-8");
    let policy = page.header_text("content-security-policy");
    assert!(policy.contains("script-src 'self';"), "{policy}");
    assert!(!policy.contains("unsafe"), "{policy}");
    let text = String::from_utf8(page.body.clone()).expect("UTF-8");
    assert!(text.contains("src=\"./index.js\""), "{text}");
    let script = ask(&node, "/console/index.js", &[]).await.with(200);
    let media_type = script.header_text("content-type");
    assert_eq!(media_type, "text/javascript; charset=utf-8");
}

#[tokio::test]
async fn a_file_that_the_browser_has_is_not_sent_again() {
    let node = Node::new();
    let first = ask(&node, "/console/index.css", &[]).await.with(200);
    let tag = first.header_text("etag").to_owned();
    let strong = tag.trim_start_matches("W/").to_owned();
    for known in [tag.clone(), strong, format!("\"x\", {tag}")] {
        let headers = [("if-none-match", known.as_str())];
        let again = ask(&node, "/console/index.css", &headers).await;
        assert!(again.with(304).body.is_empty());
    }
    let headers = [("if-none-match", "\"other\"")];
    let other = ask(&node, "/console/index.css", &headers).await;
    other.expect(200);
    let missing = ask(&node, "/console/missing.js", &[]).await;
    missing.fails(404, "not_found");
}

#[tokio::test]
async fn a_broker_without_the_console_shows_browsers_the_first_commands() {
    let config = GatewayConfig {
        has_console: false,
        ..GatewayConfig::default()
    };
    let node = Node::on(config, 1);
    for path in ["/console", "/console/", "/console/index.js"] {
        ask(&node, path, &[]).await.fails(404, "not_found");
    }
    let page = ask(&node, "/", &[("accept", "text/html")]).await;
    let page = String::from_utf8(page.with(200).body).expect("UTF-8");
    assert!(page.contains("/v1/queues/inbox") && !page.contains("/console/"));
}

#[tokio::test]
async fn lists_have_counters_when_they_are_asked_for() {
    let node = Node::new();
    for path in ["/v1/queues/a", "/v1/queues/b", "/v1/topics/orders"] {
        node.create(path, &json!({})).await;
    }
    let subscription = "/v1/topics/orders/subscriptions/all";
    let config = json!({"to": {"queue": "b"}, "paused": true});
    node.create(subscription, &config).await;
    for path in ["/v1/topics/orders/messages", "/v1/queues/a/messages"] {
        let sent = node.post(path, &json!({"total": 1})).await;
        sent.expect(200);
    }
    let items = async |path: &str| node.read(path).await["items"].clone();
    let counters = |items: &Value| -> Vec<Value> {
        let items = items.as_array().expect("a list").iter();
        items.map(|item| item["counters"].clone()).collect()
    };
    let queues = counters(&items("/v1/queues?usage=true").await);
    assert_eq!(queues[0]["ready"], 1);
    assert_eq!(queues[1]["ready"], 0);
    let topics = counters(&items("/v1/topics?usage=true").await);
    assert_eq!(topics, [json!({"published": 1, "kept": 1})]);
    let one = node.get("/v1/topics/orders?usage=true").await.with(200);
    assert_eq!(one.json()["counters"], topics[0]);
    for path in ["/v1/subscriptions", "/v1/topics/orders/subscriptions"] {
        let found = items(&format!("{path}?usage=true")).await;
        assert_eq!(counters(&found), [json!({"parked": 1})], "{path}");
        assert_eq!(counters(&items(path).await), [Value::Null], "{path}");
    }
    // A listed item is valid as the body of an update.
    let shown = items("/v1/subscriptions?usage=true").await[0].clone();
    assert_eq!(shown["topic"], "orders");
    node.update(subscription, &shown).await;
}

#[tokio::test]
async fn the_oldest_message_gets_older_while_nothing_happens() {
    let node = Node::new();
    node.create("/v1/queues/q", &json!({})).await;
    let sent = node.post("/v1/queues/q/messages", &json!({})).await;
    sent.expect(200);
    node.pass(90_000);
    let one = node.read("/v1/queues/q").await;
    let list = node.read("/v1/queues?usage=true").await;
    for queue in [&one, &list["items"][0]] {
        assert_eq!(queue["counters"]["oldest_ready_age_seconds"], 90);
    }
}

#[tokio::test]
async fn the_subscriptions_of_all_topics_come_in_pages() {
    let node = Node::new();
    node.create("/v1/queues/q", &json!({})).await;
    // A dash comes before the slash of a name, and after the end of one.
    let all = ["a/x", "a/y", "a-b/x", "b/x"];
    for one in all {
        let (topic, name) = one.split_once('/').expect("two names");
        node.put(&format!("/v1/topics/{topic}"), &json!({})).await;
        let path = format!("/v1/topics/{topic}/subscriptions/{name}");
        let config = json!({"to": {"queue": "q"}});
        node.create(&path, &config).await;
    }
    let mut found = Vec::new();
    let mut after = String::new();
    loop {
        let path = format!("/v1/subscriptions?limit=1&after={after}");
        let page = node.read(&path).await;
        for item in page["items"].as_array().expect("a list") {
            let part = |name| item[name].as_str().expect("text");
            found.push(format!("{}/{}", part("topic"), part("name")));
        }
        match page["next"].as_str() {
            Some(next) => after = next.to_owned(),
            None => break,
        }
    }
    assert_eq!(found, all);
    let some = node.get("/v1/subscriptions?prefix=a-").await.with(200);
    assert_eq!(some.json()["items"].as_array().map(Vec::len), Some(1));
}
