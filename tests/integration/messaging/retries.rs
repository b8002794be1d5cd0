//! Retries of publishes and sends with an `Idempotency-Key`, when a limit would refuse them.

use millrace_tests::{Broker, Client};
use serde_json::json;

use crate::scene::{keyed, numbered, post_all, queue, ready, subscribe, topic};

fn batch(client: &Client, to: &str) -> serde_json::Value {
    post_all(client, to, Some("first"), (0..100).map(numbered))
}

#[test]
fn a_retry_gets_its_first_result_whatever_limit_has_come_since() {
    let mut broker = Broker::start();
    let client = broker.client();
    let limits = [
        ("queues", json!({"max_sent_per_second": 1})),
        ("queues", json!({"max_entries": 1})),
        ("queues", json!({"max_sent_per_second": 1, "partitions": 2})),
        ("topics", json!({"max_published_per_second": 1})),
    ];
    let mut first = Vec::new();
    for (at, (kind, limit)) in limits.iter().enumerate() {
        let (name, to) = (format!("r{at}"), format!("{kind}/r{at}"));
        queue(&client, &name);
        if *kind == "topics" {
            topic(&client, &name);
            subscribe(&client, &name, "s", &json!({"to": {"queue": name}}));
        } else if limit["partitions"].is_u64() {
            let config = json!({"partitions": 2});
            client.update(&format!("/v1/{to}"), &config);
        }
        first.push(batch(&client, &to));
        client.update(&format!("/v1/{to}"), limit);
    }
    // A node that has not seen the keys looks them up only before it refuses.
    let client = broker.kill_and_restart();
    for (at, (kind, limit)) in limits.iter().enumerate() {
        let to = format!("{kind}/r{at}");
        let path = format!("/v1/{to}/messages");
        let other = |it: u64| keyed(&client, &path, &it.to_string(), &json!(it)).status;
        let accepted = (0..100).position(|it| other(it) == 429).unwrap();
        for _ in 0..2 {
            assert_eq!(batch(&client, &to), first[at], "{limit}");
        }
        assert_eq!(ready(&client, &format!("r{at}")), 100 + accepted, "{limit}");
    }
}
