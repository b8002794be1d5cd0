//! Inbound links.

use std::time::Duration;

use millrace_tests::{Endpoint, eventually};
use serde_json::{Value, json};

use super::{Site, TIMEOUT};
use crate::scene::{
    assert_in_key_order, audit, consume, counter, numbered, numbers, post_all, queue, receive,
    receive_with,
};

fn pull(site: &Site, other: &Site, kind: &str, flags: &str) {
    let rest = if kind == "sqs" {
        "/000000000000/far --region eu-west-1"
    } else {
        " --remote far"
    };
    site.run(&format!(
        "link create l --kind {kind} --url {}{rest} {flags}",
        other.line.url()
    ));
}

#[test]
fn a_fifo_backlog_moves_in_order_through_a_full_queue_into_partitions() {
    for kind in ["millrace", "sqs"] {
        let (mut a, b) = (Site::start(), Site::start());
        b.put("queues/far", &json!({"kind": "fifo"}));
        a.put(
            "queues/near",
            &json!({"kind": "fifo", "max_entries": 25, "delay_seconds": 900}),
        );
        b.post("queues/far", 0..400);
        pull(&a, &b, kind, "--into near");
        a.until("/error/code", "queue_full");
        assert!(counter(&b.client, "far", "ready") + counter(&b.client, "far", "leased") >= 375);
        a.put(
            "queues/near",
            &json!({"kind": "fifo", "partitions": 3, "deduplication_by_key": true}),
        );
        let number = |it: &Value| {
            it["event"]["data"]
                .to_string()
                .trim_matches('"')
                .parse()
                .unwrap()
        };
        assert_in_key_order(consume(&a.client, "near", 400).iter().map(number).collect());
        b.until_at("queues/far", "/counters/bytes", 0);
        a.until("/state", "running");
        audit(&mut a.broker);
    }
}

#[test]
fn messages_of_cmq_reach_a_topic_with_their_tags() {
    let (a, b) = (Site::start(), Site::start());
    queue(&b.client, "far");
    let tagged = |number| {
        let mut event = numbered(number);
        (event["tags"], event["data"]) = (json!("a,b"), json!({"text": "é &+"}));
        event
    };
    post_all(&b.client, "queues/far", None, (0..40).map(tagged));
    pull(&a, &b, "cmq", "--into topic:t");
    for message in consume(&a.client, "q", 40) {
        for field in ["tags", "data"] {
            assert_eq!(message["event"][field], tagged(0)[field]);
        }
    }
    b.until_at("queues/far", "/counters/bytes", 0);
}

#[test]
fn a_source_that_throttles_and_delivers_twice_causes_no_duplicate() {
    let calls = std::sync::atomic::AtomicU32::new(0);
    let message = json!({"MessageId": "m", "ReceiptHandle": "r", "Body": "text",
        "MessageAttributes": {"size": {"DataType": "Number", "StringValue": "7"}}});
    let source = Endpoint::writing(move |request, mut stream| {
        let (status, body) = match request.headers["x-amz-target"]
            .ends_with("ReceiveMessage")
            .then(|| calls.fetch_add(1, std::sync::atomic::Ordering::SeqCst))
        {
            Some(1..=3) => (200, json!({"Messages": [message, message]})),
            Some(_) => (
                400,
                json!({"__type": "com.amazonaws.sqs#RequestThrottled",
                    "message": request.headers["x-amz-security-token"]}),
            ),
            None => (200, json!({})),
        };
        let body = body.to_string();
        std::io::Write::write_all(
            &mut stream,
            format!(
                "HTTP/1.1 {status} -\r\ncontent-length: {}\r\n\r\n{body}",
                body.len()
            )
            .as_bytes(),
        )
    });
    let a = Site::start();
    let remote = json!({"kind": "sqs", "urls": [source.url()], "region": "r",
        "credentials": {"key_id": "k", "secret": "s", "session_token": "open-sesame"}});
    a.put(
        "links/l",
        &json!({"direction": "inbound", "local": {"queue": "q"}, "remote": remote}),
    );
    eventually("three deletes", TIMEOUT, || {
        source
            .posted()
            .iter()
            .filter(|it| it.body.contains("Entries"))
            .count()
            == 3
    });
    assert!(
        !a.until("/error/code", "RequestThrottled")
            .to_string()
            .contains("sesame")
    );
    assert_eq!(consume(&a.client, "q", 1)[0]["event"]["size"], 7);
}

#[test]
fn a_rejected_message_stays_at_its_source_with_its_successors_or_is_dead_lettered() {
    let (a, b) = (Site::start(), Site::start());
    a.put("topics/t", &json!({"schema": {"not": {"enum": [1, 3]}}}));
    queue(&b.client, "far");
    b.post("queues/far", [0, 1, 2, 17]);
    pull(&a, &b, "millrace", "--into topic:t");
    a.until("/error/code", "schema_violation");
    a.expect("q", [0, 2]);
    b.until_at("queues/far", "/counters/leased", 2);
    b.client
        .post("/v1/queues/far/purge", &json!({}))
        .expect(200);
    queue(&a.client, "dead");
    a.run("link update l --dead-letter dead");
    a.until("/state", "running");
    b.post("queues/far", [3, 19]);
    a.expect("q", [19]);
    a.expect("dead", [3]);
}

#[test]
fn consumers_in_either_region_drain_one_queue_and_nothing_moves_without_them() {
    let (a, b) = (Site::start(), Site::start());
    a.post("queues/q", 0..10);
    for (one, other) in [(&a, &b), (&b, &a)] {
        one.link(other, "--into q --on-demand");
        one.until("/state", "running");
    }
    let first = receive_with(
        &b.client,
        "q",
        &json!({"max": 3, "wait_seconds": 30, "visibility_seconds": 900}),
    );
    assert_eq!(numbers(&first), [0, 1, 2]);
    assert!(receive(&b.client, "q", 1).is_empty());
    b.post("queues/q", 10..20);
    std::thread::sleep(Duration::from_secs(1));
    assert_eq!(
        [&a, &b].map(|it| counter(&it.client, "q", "ready")),
        [7, 10]
    );
    a.expect("q", 3..20);
    b.put("queues/q", &json!({"partitions": 2}));
    a.post("queues/q", [20]);
    b.expect("q", [20]);
}

#[test]
fn links_that_pull_from_each_other_stop_a_circling_message() {
    let (a, b) = (Site::start(), Site::start());
    a.link(&b, "--into q");
    b.link(&a, "--into q");
    a.post("queues/q", [0]);
    b.until("/error/code", "link_loop");
    assert_eq!(
        counter(&a.client, "q", "ready") + counter(&a.client, "q", "leased"),
        1
    );
    queue(&b.client, "dead");
    b.run("link update l --dead-letter dead");
    b.until("/state", "running");
    a.post("queues/q", [1]);
    assert!(!receive_with(&b.client, "dead", &json!({"wait_seconds": 30})).is_empty());
}
