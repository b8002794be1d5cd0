//! An inbound link uses up no attempts at its source, and keeps the state of what it pulls.

use std::io::Write as _;
use std::sync::atomic::{AtomicBool, AtomicU32, Ordering::SeqCst};
use std::time::Duration;

use millrace_tests::{Endpoint, eventually};
use serde_json::{Value, json};

use super::{Site, TIMEOUT};
use crate::scene::{
    consume, counter, get, numbered, numbers, post_all, queue, queue_with, ready, receive,
    receive_with, settle,
};

fn receive_counts(site: &Site, queue: &str) -> Vec<u64> {
    let items = get(&site.client, &format!("queues/{queue}/messages?limit=1000"))["items"].take();
    let items = items.as_array().unwrap().iter();
    items
        .map(|it| it["receive_count"].as_u64().unwrap())
        .collect()
}

fn keyed(number: u64) -> Value {
    let mut event = numbered(number);
    event["partitionkey"] = "k".into();
    event
}

#[test]
fn a_release_does_not_count_as_a_receive() {
    let a = Site::start();
    a.post("queues/q", [1]);
    let first = receive(&a.client, "q", 1);
    let release = || settle(&a.client, "q", "release", &first, json!({})).json();
    assert_eq!(release()["released"], 1);
    assert_eq!(release()["failed"][0]["code"], "receipt_expired");
    let again = receive(&a.client, "q", 1);
    assert_eq!(again[0]["receive_count"], 1);
    a.run(&format!(
        "release q {}",
        again[0]["receipt"].as_str().unwrap()
    ));
    assert_eq!(receive_counts(&a, "q"), [0]);
}

#[test]
#[ignore = "takes seconds of CPU time; run by tests/run integration"]
fn a_full_destination_leaves_the_rest_untouched_at_the_source() {
    let limits = [
        json!({"max_entries": 10}),
        json!({"max_entries": 10, "overflow": "drop_oldest"}),
    ];
    for (into, limit) in [
        ("q", &limits[0]),
        ("q", &limits[1]),
        ("topic:t", &limits[0]),
    ] {
        let (a, b) = (Site::start(), Site::start());
        a.put("queues/q", limit);
        a.gather("q", "topics/t");
        b.post("queues/q", 0..100);
        a.link(&b, &format!("--into {into} --remote q"));
        a.until("/error/code", "queue_full");
        eventually("the rest is free", TIMEOUT, || {
            receive_counts(&b, "q") == [0; 90]
        });
        let mut all = Vec::new();
        eventually("all have come", TIMEOUT, || {
            let messages = receive(&a.client, "q", 100);
            if !messages.is_empty() {
                settle(&a.client, "q", "ack", &messages, json!({})).expect(200);
            }
            all.extend(numbers(&messages));
            all.len() == 100
        });
        assert_eq!(a.until("/state", "running")["transferred"], 100);
    }
}

#[test]
fn a_link_leases_no_more_than_the_rate_of_its_destination_allows() {
    let (a, b) = (Site::start(), Site::start());
    a.put("queues/q", &json!({"max_sent_per_second": 5}));
    b.post("queues/q", 0..300);
    a.link(&b, "--into q");
    eventually("some have come", TIMEOUT, || {
        assert!(counter(&b.client, "q", "leased") <= 10);
        counter(&a.client, "q", "ready") >= 20
    });
}

#[test]
fn a_rejected_message_stays_leased_until_the_destination_takes_it() {
    let (a, b) = (Site::start(), Site::start());
    queue_with(&b.client, "far", &json!({"kind": "fifo"}));
    queue_with(
        &a.client,
        "far",
        &json!({"kind": "fifo", "max_message_bytes": 1024}),
    );
    let mut large = keyed(0);
    large["subject"] = "x".repeat(5_000).into();
    post_all(
        &b.client,
        "queues/far",
        None,
        [large].into_iter().chain((1..20).map(keyed)),
    );
    a.link(&b, "--into far");
    a.until("/error/code", "message_too_large");
    let lease_end = || get(&b.client, "queues/far/messages")["items"][0]["visible_at"].take();
    let first = lease_end();
    eventually("an extension", TIMEOUT, || lease_end() != first);
    assert_eq!(receive_counts(&b, "far").iter().sum::<u64>(), 1);
    a.put("queues/far", &json!({"kind": "fifo"}));
    a.expect("far", 0..20);
    a.until("/state", "running");
}

#[test]
fn pulled_dead_letters_keep_their_reason_and_do_not_expire() {
    let (a, b) = (Site::start(), Site::start());
    for site in [&a, &b] {
        queue(&site.client, "dead");
        site.gather("dead", "queues/q");
        let rule = json!({"queue": "dead", "max_receives": 1, "expired": true});
        site.put("queues/q", &json!({ "dead_letter": rule }));
    }
    let mut event = numbered(1);
    event["expirytime"] = "2020-01-01T00:00:00Z".into();
    post_all(&b.client, "queues/q", None, [event]);
    a.link(&b, "--into dead");
    a.until_at(
        "queues/dead/messages",
        "/items/0/dead_letter/reason",
        "expired",
    );
    a.run("queue redrive dead");
    a.expect("q", [1]);
}

#[test]
fn a_shared_queue_counts_the_receives_of_both_sides() {
    let sites = [Site::start(), Site::start()];
    for (site, other) in [(&sites[0], &sites[1]), (&sites[1], &sites[0])] {
        queue(&site.client, "dead");
        site.gather("dead", "queues/q");
        site.put(
            "queues/q",
            &json!({"dead_letter": {"queue": "dead", "max_receives": 3}}),
        );
        site.link(other, "--into q --on-demand");
    }
    sites[0].post("queues/q", [1]);
    let mut ages = Vec::new();
    for (count, site) in (1..=3).zip(sites.iter().cycle()) {
        let messages = receive_with(&site.client, "q", &json!({"wait_seconds": 30}));
        assert_eq!(messages[0]["receive_count"], count);
        ages.push(messages[0]["enqueued_at"].clone());
        settle(&site.client, "q", "nack", &messages, json!({})).expect(200);
    }
    assert!(ages.iter().all(|it| *it == ages[0]), "{ages:?}");
    assert_eq!(consume(&sites[0].client, "dead", 1)[0]["receive_count"], 1);
}

#[test]
fn a_message_that_is_older_than_the_ttl_gets_no_new_one() {
    let (a, b) = (Site::start(), Site::start());
    a.put("queues/q", &json!({"ttl_seconds": 4}));
    // After a stall a message expires before the consumer gets it. The link then pulls the next.
    b.post("queues/q", 0..10);
    std::thread::sleep(Duration::from_secs(4));
    a.link(&b, "--into q --on-demand");
    let messages = receive_with(&a.client, "q", &json!({"wait_seconds": 30}));
    assert_eq!(messages.len(), 1, "a pulled message has 2 s left");
    let now = json!({"delay_seconds": 0});
    settle(&a.client, "q", "nack", &messages, now).expect(200);
    std::thread::sleep(Duration::from_millis(2_100));
    let later = receive_with(&a.client, "q", &json!({"max": 10, "wait_seconds": 0}));
    let is_same = |it: &Value| it["event"] == messages[0]["event"];
    assert!(!later.iter().any(is_same), "{later:?}");
    let leased = counter(&a.client, "q", "leased");
    assert_eq!(leased, later.len() as u64, "it is not just hidden");
}

#[test]
fn a_blocked_key_pulls_nothing_more() {
    let (a, b) = (Site::start(), Site::start());
    for site in [&a, &b] {
        queue_with(&site.client, "far", &json!({"kind": "fifo"}));
    }
    post_all(&b.client, "queues/far", None, (0..50).map(keyed));
    a.link(&b, "--into far --on-demand");
    let wait = |seconds: u32| receive_with(&a.client, "far", &json!({"wait_seconds": seconds}));
    assert_eq!((wait(30).len(), wait(2).len()), (1, 0));
    assert!(counter(&b.client, "far", "ready") >= 47);
}

#[test]
fn a_queue_pulls_no_more_than_it_may_lease() {
    let (a, b) = (Site::start(), Site::start());
    queue_with(
        &a.client,
        "far",
        &json!({"max_leased": 1, "visibility_seconds": 600}),
    );
    queue_with(&b.client, "far", &json!({}));
    b.post("queues/far", 0..50);
    a.link(&b, "--into far --on-demand");
    let request = json!({"max": 100, "wait_seconds": 30});
    assert_eq!(receive_with(&a.client, "far", &request).len(), 1);
    assert!(counter(&b.client, "far", "ready") >= 47);
}

#[test]
fn a_rewind_at_a_cmq_source_arrives_again_and_counts_survive_a_crash() {
    let (mut a, b) = (Site::start(), Site::start());
    b.put("queues/q", &json!({"rewind_seconds": 600}));
    b.post("queues/q", 0..5);
    a.link(&b, "--into q --kind cmq");
    b.until_at("queues/q", "/counters/rewindable", 5);
    b.client
        .post("/v1/queues/q/rewind", &json!({"sequence": 1}))
        .expect(200);
    a.until_at("queues/q", "/counters/ready", 10);
    a.kill();
    a.restart();
    assert_eq!(get(&a.client, "links/l")["counters"]["transferred"], 10);
}

#[test]
fn sqs_consumers_see_the_original_message() {
    let binary = "YWFh".repeat(80_000);
    let message = json!({"MessageId": "original", "ReceiptHandle": "r", "Body": "text",
        "Attributes": {"SentTimestamp": "1700000000123"},
        "MessageAttributes": {"Image": {"DataType": "Binary", "BinaryValue": binary}}});
    let is_sent = AtomicBool::new(false);
    let source = Endpoint::writing(move |request, mut stream| {
        let (status, body) = match request.headers["x-amz-target"].rsplit('.').next() {
            Some("ReceiveMessage") if !is_sent.swap(true, SeqCst) => {
                (200, json!({"Messages": [message]}))
            }
            Some("GetQueueAttributes") => (403, json!({"__type": "AccessDenied"})),
            _ => (200, json!({})),
        };
        let body = body.to_string();
        write!(
            stream,
            "HTTP/1.1 {status} -\r\ncontent-length: {}\r\n\r\n{body}",
            body.len()
        )
    });
    let a = Site::start();
    a.put("queues/q", &json!({"max_message_bytes": 262_144}));
    let remote = json!({"kind": "sqs", "urls": ["https://sqs.invalid/1/q"], "region": "r",
        "endpoint": source.url(), "credentials_expire_at": "2020-01-01T00:00:00Z"});
    a.put(
        "links/l",
        &json!({"direction": "inbound", "local": {"queue": "q"}, "remote": remote}),
    );
    eventually("the message", TIMEOUT, || ready(&a.client, "q") == 1);
    let request = json!({"QueueUrl": "q", "MessageSystemAttributeNames": ["All"]});
    let received = a.client.sqs("ReceiveMessage", &request).json()["Messages"][0].take();
    assert_eq!(received["MessageId"], "original");
    assert_eq!(received["Attributes"]["SentTimestamp"], "1700000000123");
    let counters = a.until("/incidents/0/code", "lag_unknown");
    assert_eq!(counters["incidents"][1]["code"], "credentials_expiring");
    let command = "millrace link update l --credentials-from-env";
    let detail = counters["incidents"][1]["detail"].as_str().unwrap();
    assert!(detail.contains(command), "{detail}");
}

#[test]
fn a_source_that_keeps_refusing_receipts_fails_the_link() {
    let source = Endpoint::writing(|_, mut stream| {
        let body = json!({"Messages": [{"MessageId": "m", "ReceiptHandle": "r", "Body": "text"}],
            "Failed": [{"Id": "0", "Code": "ReceiptHandleIsInvalid"}]})
        .to_string();
        write!(
            stream,
            "HTTP/1.1 200 -\r\ncontent-length: {}\r\n\r\n{body}",
            body.len()
        )
    });
    let a = Site::start();
    let remote = json!({"kind": "sqs", "urls": [source.url()], "region": "r"});
    a.put(
        "links/l",
        &json!({"direction": "inbound", "local": {"queue": "q"}, "remote": remote}),
    );
    a.until("/error/code", "invalid_receipt");
    assert_eq!(ready(&a.client, "q"), 1);
}

#[test]
fn receipts_that_expire_once_are_no_error() {
    let receives = AtomicU32::new(0);
    let source = Endpoint::writing(move |posted, mut stream| {
        let is_receive = posted.body.contains("MaxNumberOfMessages");
        let id = receives.fetch_add(is_receive.into(), SeqCst);
        let message = json!({"MessageId": id.to_string(), "ReceiptHandle": "r", "Body": "text"});
        let body = json!({"Messages": [message],
            "Failed": [{"Id": "0", "Code": "ReceiptHandleIsInvalid"}]})
        .to_string();
        let length = body.len();
        write!(
            stream,
            "HTTP/1.1 200 -\r\ncontent-length: {length}\r\n\r\n{body}"
        )
    });
    let a = Site::start();
    let remote = json!({"kind": "sqs", "urls": [source.url()], "region": "r"});
    a.put(
        "links/l",
        &json!({"direction": "inbound", "local": {"queue": "q"}, "remote": remote}),
    );
    eventually("many deletions", TIMEOUT, || {
        ready(&a.client, "q").as_u64() > Some(100)
    });
    let link = a.client.get("/v1/links/l").json();
    assert_eq!(link["counters"]["state"], "running", "{link}");
}

#[test]
fn the_expiry_of_credentials_stays_with_them() {
    let (a, at) = (Site::start(), "2020-01-01T00:00:00Z");
    a.put("queues/q", &json!({}));
    let keys = json!({"token": "t"});
    for (more, has_expiry) in [
        (
            json!({"credentials": keys, "credentials_expire_at": at}),
            true,
        ),
        (json!({}), true),
        (json!({"credentials": {"token": null}}), true),
        (json!({"credentials": keys}), false),
    ] {
        let mut link = json!({"direction": "inbound", "local": {"queue": "q"}, "paused": true, "remote": more});
        link["remote"]["urls"] = json!(["https://far.invalid"]);
        link["remote"]["queue"] = "q".into();
        a.put("links/l", &link);
        let shown = a.client.get("/v1/links/l").json();
        assert_eq!(
            shown["remote"]["credentials_expire_at"].is_string(),
            has_expiry,
            "{shown}"
        );
    }
}

#[test]
fn links_keep_the_size_limit_and_the_byte_rate() {
    let a = Site::start();
    let event = json!({"specversion": "1.0", "id": "1", "source": "/", "type": "t",
        "data": "x".repeat(2_000_000)});
    let head = json!({"cluster": "00000000000000aa", "stream": 1, "after": 0, "time": 1, "sequences": [1]});
    let response = a.client.post(
        "/v1/queues/q/link",
        &json!({"head": head, "events": [event]}),
    );
    assert_eq!(response.json()["refusal"]["code"], "message_too_large");
    let import = json!({"origin": "o", "items": [{"sequence": 1, "event": event}]});
    assert_eq!(
        a.client.post("/v1/queues/q/import", &import).json()["imported"],
        0
    );

    let b = Site::start();
    let padded = |number| {
        let mut event = numbered(number);
        event["pad"] = "x".repeat(1_900).into();
        event
    };
    post_all(&b.client, "queues/q", None, (0..50).map(padded));
    a.put(
        "accounts/111111111111",
        &json!({"limits": {"bytes_per_second": 10}}),
    );
    a.put("queues/111111111111:q", &json!({}));
    a.link(&b, "--into q --account 111111111111");
    a.until_at(
        "links/111111111111:l",
        "/counters/error/code",
        "rate_limited",
    );
    std::thread::sleep(Duration::from_millis(500));
    assert!(counter(&a.client, "111111111111:q", "ready") <= 5);
}
