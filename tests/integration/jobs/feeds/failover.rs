//! Payments that an unreliable endpoint scores, on three nodes that lose their leader.

use std::collections::BTreeMap;
use std::fs;
use std::sync::atomic::{AtomicU64, Ordering};
use std::thread;
use std::time::Duration;

use millrace_tests::{
    Client, Cluster, Endpoint, Groups, Setting, assert_contains, cli, eventually,
};
use serde_json::{Value, json};

use super::{LOOPBACK, apply, respond};
use crate::scene::{assert_in_key_order, await_counter, consume, counter, numbered, post_all};

const PATIENCE: Duration = Duration::from_secs(300);

fn cluster() -> Cluster {
    let variables = ["MILLRACE_PUSH_ALLOW", "MILLRACE_REPLY_ALLOW"];
    let variables = Vec::from(variables.map(|name| (name.to_owned(), LOOPBACK.to_owned())));
    let setting = Setting {
        groups: Groups::Fixed(1),
        environment: (1..=3).map(|node| (node, variables.clone())).collect(),
        ..Setting::default()
    };
    Cluster::start_on(3, setting)
}

/// Is slow, fails at times, and never gives the same response twice.
fn scorer() -> Endpoint {
    let calls = AtomicU64::new(0);
    Endpoint::writing(move |_, stream| {
        let call = calls.fetch_add(1, Ordering::Relaxed);
        thread::sleep(Duration::from_millis(5 + call % 40));
        let status = if call % 37 == 36 { 500 } else { 200 };
        let body = json!({"call": call, "risk": call * 7 % 100});
        respond(stream, status, "", body.to_string().as_bytes())
    })
}

fn project(url: &str, threshold: u64) -> String {
    format!(
        r#"
project: fraud
topics: {{payments: {{}}, scored: {{}}}}
queues:
  score:
    kind: fifo
    retry_seconds: [0]
    push: {{url: "{url}", max_in_flight: 16, timeout_seconds: 2, reply: {{topic: scored}}}}
  all: {{kind: fifo}}
  review: {{}}
  accepted: {{}}
subscriptions:
  payments/score: {{to: {{queue: score}}}}
  scored/all: {{to: {{queue: all}}}}
  scored/decide:
    jq: 'to(if .response.risk > {threshold} then "review" else "accept" end) | .request'
    destinations: {{review: review, accept: accepted}}
"#
    )
}

fn sorted_payments(client: &Client, queue: &str) -> Vec<u64> {
    let count = counter(client, queue, "ready") as usize;
    let messages = consume(client, queue, count).into_iter();
    let mut payments =
        Vec::from_iter(messages.map(|message| message["event"]["data"].as_u64().unwrap()));
    payments.sort_unstable();
    payments
}

#[test]
#[ignore = "waits for the leases of a killed leader; run by tests/run integration"]
fn each_payment_gets_one_reply_through_a_failover_and_is_redone_without_a_call() {
    const PAYMENTS: u64 = 5_000;
    let mut cluster = cluster();
    let endpoint = scorer();
    let leader = cluster.wait("a leader", |cluster| cluster.leader(1));
    let url = cluster.url(leader % 3 + 1);
    let client = Client::retrying(&url);
    let folder = apply(&url, &project(endpoint.url(), 90));

    for first in (0..PAYMENTS).step_by(500) {
        let key = format!("batch-{first}");
        post_all(
            &client,
            "topics/payments",
            Some(&key),
            (first..first + 500).map(numbered),
        );
    }
    eventually("a third is scored", PATIENCE, || {
        counter(&client, "all", "ready") > PAYMENTS / 3
    });
    cluster.node(leader).kill();
    await_counter(&client, "all", "ready", PAYMENTS, PATIENCE);
    await_counter(&client, "score", "leased", 0, PATIENCE);

    let replies = consume(&client, "all", PAYMENTS as usize);
    let number = |reply: &Value, pointer| reply.pointer(pointer).unwrap().as_u64().unwrap();
    let payments = Vec::from_iter(
        replies
            .iter()
            .map(|reply| number(reply, "/event/data/request")),
    );
    let risks = replies
        .iter()
        .map(|reply| number(reply, "/event/data/response/risk"));
    let risks = BTreeMap::from_iter(payments.iter().copied().zip(risks));
    assert_in_key_order(payments);
    let calls = endpoint.posted().len();
    assert!(calls > PAYMENTS as usize, "{calls}");

    fs::write(
        folder.path().join("millrace.yaml"),
        project(endpoint.url(), 80),
    )
    .unwrap();
    let run = |line: &str| cli(line).server(&url).dir(folder.path()).ok();
    assert_contains(&run("plan"), "review");
    run("apply --now");
    run("redo");

    let (risky, safe) = (0..PAYMENTS).partition::<Vec<_>, _>(|payment| risks[payment] > 80);
    assert_eq!(sorted_payments(&client, "review"), risky);
    assert_eq!(sorted_payments(&client, "accepted"), safe);
    assert_eq!(counter(&client, "all", "ready"), 0);
    assert_eq!(endpoint.posted().len(), calls);
}
