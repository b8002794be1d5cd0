//! The attempts and the diagnosis of a failing webhook.

use std::io::Write;

use millrace_tests::{Cluster, Endpoint, Setting, assert_contains, closed_address, eventually};
use serde_json::json;

use super::{TIMEOUT, cli};
use crate::scene::{get, queue_with, send, three_groups};

#[test]
fn every_node_names_a_refused_connection_first_until_the_endpoint_works() {
    let allow = |node| {
        (
            node,
            vec![("MILLRACE_PUSH_ALLOW".into(), "127.0.0.0/8".into())],
        )
    };
    let cluster = Cluster::start_on(
        3,
        Setting {
            environment: (1..=3).map(allow).collect(),
            ..Setting::default()
        },
    );
    let config = |url: &str| json!({"max_entries": 1, "retry_seconds": [0], "push": {"url": url}});
    queue_with(
        &cluster.client(1),
        "q",
        &config(&format!("http://{}/", closed_address())),
    );
    send(&cluster.client(1), "q", &json!(1));
    for node in 1..=3 {
        let client = cluster.client(node);
        eventually("five attempts", TIMEOUT, || {
            get(&client, "queues/q/attempts")["items"][4]["ok"] == false
        });
        eventually("the diagnosis", TIMEOUT, || {
            let findings = get(&client, "queues/q/diagnosis")["findings"].take();
            findings[0]["text"].to_string().contains("refused")
                && findings
                    .as_array()
                    .unwrap()
                    .iter()
                    .map(|it| &it["code"])
                    .eq(&["push_fails", "full"])
        });
    }
    let endpoint = Endpoint::answering(204);
    cluster
        .client(1)
        .update("/v1/queues/q", &config(endpoint.url()));
    eventually("the recovery", TIMEOUT, || {
        let attempts = get(&cluster.client(2), "queues/q/attempts");
        attempts["items"][0]["status"] == 204 && attempts["failing_since"].is_null()
    });
}

#[test]
fn the_start_of_a_response_is_shown_unless_it_could_echo_a_header() {
    let endpoint = Endpoint::writing(|_, mut stream| {
        let body = format!("<html>\n\u{1b}ledger is down{}", "é".repeat(200));
        write!(
            stream,
            "HTTP/1.1 503 x\r\ncontent-length: {}\r\n\r\n{body}",
            body.len()
        )
    });
    let broker = three_groups();
    let client = broker.client();
    queue_with(
        &client,
        "plain",
        &json!({"partitions": 3, "push": {"url": endpoint.url()}}),
    );
    queue_with(
        &client,
        "secret",
        &json!({"push": {"url": endpoint.url(), "headers": {"authorization": "x"}}}),
    );
    for (queue, length) in [("plain", Some(256)), ("secret", None)] {
        send(&client, queue, &json!(1));
        let last = || get(&client, &format!("queues/{queue}/attempts"))["items"][0].clone();
        eventually("an attempt", TIMEOUT, || last()["status"] == 503);
        assert_eq!(last()["response"].as_str().map(str::len), length);
    }
    let table = cli(broker.url(), &["queue", "attempts", "plain"]).unwrap();
    assert!(
        table.contains("ledger is down") && !table.contains('\u{1b}'),
        "{table}"
    );
    let diagnosis = get(&client, "queues/plain/diagnosis").to_string();
    assert_contains(&diagnosis, "status 503");
    assert!(!diagnosis.contains("ledger"));
}
