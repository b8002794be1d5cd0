//! Queues that post their messages to an endpoint.

mod changes;
mod fifo;

use std::collections::{BTreeMap, BTreeSet};
use std::io::{ErrorKind, Write as _};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU32, AtomicU64, Ordering};
use std::time::Duration;

use millrace_tests::{Broker, Cli, Client, Endpoint, Posted, eventually};
use serde_json::{Value, json};

use crate::scene::{
    await_counter, counter, publish, queue, queue_with, receive, send, subscribe, topic,
};

const SOON: Duration = Duration::from_secs(20);
const SECRET: &str = "whsec_MfKQ9r8GKYqrTwjUPD8ILPZIo2LaLaSw";

/// A broker that may push to this machine.
pub(crate) fn broker() -> Broker {
    Broker::start_with_flags(&["--push-allow", "127.0.0.0/8"])
}

/// Creates a queue that posts to `endpoint`.
fn pushed(client: &Client, name: &str, endpoint: &Endpoint, mut push: Value, mut config: Value) {
    push["url"] = json!(endpoint.url());
    config["push"] = push;
    queue_with(client, name, &config);
}

/// Asks once: between two answers, a message that is given back could be counted in neither.
fn is_empty(client: &Client, name: &str) -> bool {
    let queue = client.read(&format!("/v1/queues/{name}"));
    ["ready", "leased", "delayed"]
        .iter()
        .all(|state| millrace_tests::counter(&queue, state) == Some(0))
}

#[test]
fn events_of_a_topic_are_posted_and_acked() {
    let (broker, endpoint) = (broker(), Endpoint::answering(204));
    let client = broker.client();
    pushed(
        &client,
        "hook",
        &endpoint,
        json!({ "secrets": [SECRET] }),
        json!({}),
    );
    topic(&client, "orders");
    subscribe(&client, "orders", "hook", &json!({"to": {"queue": "hook"}}));
    publish(&client, "orders", &json!({"order": 7}));
    eventually("the message is posted", SOON, || {
        endpoint.posted().len() == 1
    });
    eventually("the message is acked", SOON, || is_empty(&client, "hook"));
    let posted = &endpoint.posted()[0];
    assert_eq!(
        (posted.line.as_str(), posted.body.as_str()),
        ("POST /hook", r#"{"order":7}"#)
    );
    let header = |name: &str| posted.headers.get(name).map_or("", String::as_str);
    assert_eq!(header("content-type"), "application/json");
    assert_eq!(header("ce-type"), "millrace.message");
    assert_eq!(
        (header("millrace-queue"), header("millrace-attempt")),
        ("hook", "1")
    );
    assert!(header("webhook-id").starts_with("msg_"), "{posted:?}");
    assert!(header("webhook-signature").starts_with("v1,"), "{posted:?}");
}

#[test]
fn secrets_are_kept_and_never_shown() {
    let (broker, endpoint) = (broker(), Endpoint::answering(200));
    let client = broker.client();
    pushed(
        &client,
        "hook",
        &endpoint,
        json!({ "secrets": [SECRET] }),
        json!({}),
    );
    for path in ["/v1/queues/hook", "/v1/queues"] {
        let shown = client.get(path).with(200).text();
        assert!(
            shown.contains("/hook") && !shown.contains("whsec_"),
            "{shown}"
        );
    }
    let mut shown = client.read("/v1/queues/hook");
    shown["push"]["format"] = json!("structured");
    let put = client.put("/v1/queues/hook", &shown).with(200).text();
    assert!(!put.contains("whsec_"), "{put}");
    send(&client, "hook", &json!(1));
    eventually("the message is posted", SOON, || {
        !endpoint.posted().is_empty()
    });
    let posted = &endpoint.posted()[0];
    assert!(
        posted.headers.contains_key("webhook-signature"),
        "{posted:?}"
    );
    assert!(posted.body.contains("\"specversion\""), "{posted:?}");
    assert!(!broker.log().contains("MfKQ"), "the log tells a secret");
    // On disk neither, as text or as bytes.
    let key = [0x31, 0xf2, 0x90, 0xf6, 0xbf, 0x06, 0x28, 0x98];
    for secret in [&b"MfKQ9r8GKYqrTwjUPD8"[..], &key] {
        let pattern = String::from_iter(secret.iter().map(|it| format!("\\x{it:02x}")));
        let grep = Cli::program("grep").env("LC_ALL", "C");
        let grep = grep.line("--recursive --files-with-matches --binary --perl-regexp");
        assert_eq!(grep.arg(pattern).arg(broker.data()).run().stdout, "");
    }
}

#[test]
fn a_refused_push_is_retried_and_becomes_a_dead_letter() {
    let (broker, endpoint) = (broker(), Endpoint::answering(500));
    let client = broker.client();
    queue(&client, "dead");
    let config = json!({"retry_seconds": [0], "dead_letter": {"queue": "dead", "max_receives": 3}});
    pushed(&client, "hook", &endpoint, json!({}), config);
    send(&client, "hook", &json!(1));
    await_counter(&client, "dead", "ready", 1, SOON);
    let attempts = endpoint.posted().into_iter();
    let attempts: Vec<_> = attempts
        .map(|it| it.headers["millrace-attempt"].clone())
        .collect();
    assert_eq!(attempts, ["1", "2", "3"]);
    let letter = &receive(&client, "dead", 1)[0]["dead_letter"];
    let detail = letter["detail"].as_str().expect("a reason");
    assert!(detail.contains("answered 500"), "{letter}");
}

#[test]
fn an_endpoint_that_is_gone_gets_no_more() {
    let (broker, endpoint) = (broker(), Endpoint::answering(410));
    let client = broker.client();
    pushed(
        &client,
        "hook",
        &endpoint,
        json!({"max_in_flight": 1}),
        json!({}),
    );
    send(&client, "hook", &json!(1));
    let shown = || client.read("/v1/queues/hook");
    eventually("the queue is paused", SOON, || {
        shown()["push"]["paused"] == true
    });
    await_counter(&client, "hook", "ready", 1, SOON);
    let posted = endpoint.posted().len();
    send(&client, "hook", &json!(2));
    std::thread::sleep(Duration::from_millis(500));
    assert_eq!(endpoint.posted().len(), posted);
}

#[test]
fn only_allowed_networks_are_pushed_to() {
    let (broker, endpoint) = (Broker::start(), Endpoint::answering(200));
    let client = broker.client();
    queue(&client, "dead");
    let config = json!({"dead_letter": {"queue": "dead", "max_receives": 1}});
    pushed(&client, "literal", &endpoint, json!({}), config.clone());
    let by_name = endpoint.url().replace("127.0.0.1", "localhost");
    let mut named = config;
    named["push"] = json!({ "url": by_name });
    queue_with(&client, "named", &named);
    for name in ["literal", "named"] {
        send(&client, name, &json!(1));
        await_counter(&client, "dead", "ready", 1, SOON);
        let letter = &receive(&client, "dead", 1)[0]["dead_letter"];
        let detail = letter["detail"].as_str().expect("a reason");
        assert!(detail.contains("not a public address"), "{letter}");
    }
    assert!(endpoint.posted().is_empty());
}

#[test]
fn redirects_are_not_followed() {
    let (broker, elsewhere) = (broker(), Endpoint::answering(200));
    let location = format!("location: {}\r\n", elsewhere.url());
    let endpoint = Endpoint::start(move |_| (307, location.clone()));
    let client = broker.client();
    pushed(&client, "hook", &endpoint, json!({}), json!({}));
    send(&client, "hook", &json!(1));
    eventually("the message is tried twice", SOON, || {
        endpoint.posted().len() == 2
    });
    assert!(elsewhere.posted().is_empty());
}

#[test]
fn a_slow_endpoint_delays_no_other_one() {
    let broker = broker();
    let client = broker.client();
    let slow = Endpoint::start(|_| {
        std::thread::sleep(Duration::from_secs(60));
        (200, String::new())
    });
    let quick = Endpoint::answering(200);
    pushed(
        &client,
        "slow",
        &slow,
        json!({"timeout_seconds": 60}),
        json!({}),
    );
    pushed(&client, "quick", &quick, json!({}), json!({}));
    for number in 0..50 {
        send(&client, "slow", &json!(number));
    }
    eventually("the slow one is busy", SOON, || slow.posted().len() >= 10);
    send(&client, "quick", &json!(1));
    // Before any request to the slow one times out.
    eventually("the message is posted", SOON, || !quick.posted().is_empty());
}

#[test]
fn a_push_response_that_trickles_times_out() {
    let (broker, endpoint) = (
        broker(),
        Endpoint::writing(|_, mut stream| {
            for byte in b"HTTP/1.1 200 OK\r\ncontent-length: 0\r\n\r\n" {
                stream.write_all(&[*byte])?;
                std::thread::sleep(Duration::from_millis(100));
            }
            Ok(())
        }),
    );
    let client = broker.client();
    queue(&client, "dead");
    let config = json!({"dead_letter": {"queue": "dead", "max_receives": 1}});
    let push = json!({"timeout_seconds": 1});
    pushed(&client, "hook", &endpoint, push, config);
    send(&client, "hook", &json!(1));
    await_counter(&client, "dead", "ready", 1, SOON);
    let letter = &receive(&client, "dead", 1)[0]["dead_letter"];
    let detail = letter["detail"].as_str().expect("a reason");
    assert!(detail.contains("no response within 1 s"), "{letter}");
}

#[test]
fn a_push_response_of_ten_gigabytes_is_not_read() {
    let written = Arc::new(AtomicU64::new(0));
    let (count, ended) = (Arc::clone(&written), Arc::new(AtomicBool::new(false)));
    let end = Arc::clone(&ended);
    let endpoint = Endpoint::writing(move |_, mut stream| {
        stream.write_all(b"HTTP/1.1 200 OK\r\ncontent-length: 10000000000\r\n\r\n")?;
        while stream.write_all(&[b'x'; 8_192]).is_ok() {
            count.fetch_add(8_192, Ordering::SeqCst);
        }
        end.store(true, Ordering::SeqCst);
        Err(ErrorKind::BrokenPipe.into())
    });
    let broker = broker();
    let client = broker.client();
    pushed(&client, "hook", &endpoint, json!({}), json!({}));
    send(&client, "hook", &json!(1));
    eventually("the message is acked", SOON, || is_empty(&client, "hook"));
    eventually("the connection is closed", SOON, || {
        ended.load(Ordering::SeqCst)
    });
    // The rest fitted into the buffers of the kernel.
    let written = written.load(Ordering::SeqCst);
    assert!(written < 32 << 20, "{written} bytes");
    assert_eq!(endpoint.posted().len(), 1);
}

/// An endpoint that refuses requests with this word in them. Ids are hex digits, and can spell
/// `bad`.
fn refusing(word: &'static str, status: u16) -> Endpoint {
    let is_bad = move |posted: &Posted| posted.body.contains(word);
    Endpoint::start(move |posted| (if is_bad(posted) { status } else { 200 }, String::new()))
}

#[test]
fn a_bad_event_does_not_spoil_its_batch() {
    let (broker, endpoint) = (broker(), refusing("wrong", 500));
    let client = broker.client();
    queue(&client, "dead");
    let config = json!({"retry_seconds": [0], "dead_letter": {"queue": "dead", "max_receives": 2}});
    let push = json!({"format": "batch", "paused": true});
    pushed(&client, "hook", &endpoint, push, config);
    for number in 0..20 {
        let data = if number == 7 {
            json!("wrong")
        } else {
            json!(number)
        };
        send(&client, "hook", &data);
    }
    let mut shown = client.read("/v1/queues/hook");
    shown["push"]["paused"] = json!(false);
    client.update("/v1/queues/hook", &shown);
    eventually("all are settled", SOON, || is_empty(&client, "hook"));
    assert_eq!(counter(&client, "dead", "ready"), 1);
}

#[test]
fn messages_with_one_key_are_posted_in_order() {
    let (broker, count) = (broker(), AtomicU32::new(0));
    // One in five fails, and is tried again before those behind it.
    let endpoint = Endpoint::start(move |_| {
        let fails = count.fetch_add(1, Ordering::SeqCst) % 5 == 4;
        (if fails { 503 } else { 200 }, String::new())
    });
    let client = broker.client();
    let config = json!({"kind": "fifo", "retry_seconds": [0]});
    pushed(&client, "hook", &endpoint, json!({}), config);
    for number in 0..60 {
        let key = format!("k{}", number % 3);
        let event = json!({"specversion": "1.0", "id": number.to_string(), "source": "/t",
            "type": "t", "partitionkey": key, "data": number});
        let path = "/v1/queues/hook/messages";
        client.post_event(path, &event).expect(200);
    }
    eventually("all are acked", SOON, || is_empty(&client, "hook"));
    let mut seen: BTreeMap<String, Vec<u32>> = BTreeMap::new();
    for posted in endpoint.posted() {
        let number = posted.body.parse().expect("a number");
        let numbers = seen
            .entry(posted.headers["ce-partitionkey"].clone())
            .or_default();
        if numbers.last() != Some(&number) {
            numbers.push(number);
        }
    }
    for numbers in seen.values() {
        assert!(numbers.len() == 20 && numbers.is_sorted(), "{seen:?}");
    }
}

#[test]
fn a_refused_batch_keeps_the_order_of_its_keys() {
    // Event 3 is refused twice in a batch, and once more alone.
    let count = AtomicU32::new(0);
    let endpoint = Endpoint::start(move |posted| {
        let is_bad = posted.body.contains("\"data\":3");
        let fails = is_bad && count.fetch_add(1, Ordering::SeqCst) < 3;
        (if fails { 400 } else { 200 }, String::new())
    });
    let broker = broker();
    let client = broker.client();
    let config = json!({"kind": "fifo", "retry_seconds": [0]});
    let push = json!({"format": "batch", "paused": true});
    pushed(&client, "hook", &endpoint, push, config);
    let event = |number| {
        json!({"specversion": "1.0", "id": "1", "source": "/t", "type": "t",
        "partitionkey": "k", "data": number})
    };
    let events: Vec<_> = (0..8).map(event).collect();
    let path = "/v1/queues/hook/messages";
    client.post_batch(path, &json!(events)).expect(200);
    let mut shown = client.read("/v1/queues/hook");
    shown["push"]["paused"] = json!(false);
    client.update("/v1/queues/hook", &shown);
    eventually("all are settled", SOON, || is_empty(&client, "hook"));
    let third = |posted: &Posted| posted.body.contains("\"data\":3");
    let posted = endpoint.posted();
    let taken = posted.iter().rposition(third).expect("it was posted");
    let later = |posted: &Posted| posted.body.contains("\"data\":4") && !third(posted);
    assert!(!posted[..taken].iter().any(later), "{posted:#?}");
}

#[test]
fn an_endpoint_can_be_asked_first() {
    let mut broker = broker();
    // The endpoint is asked again after each move.
    broker.stop_shuffling();
    let client = broker.client();
    let endpoint = Endpoint::start(|posted| {
        let agrees = posted
            .line
            .starts_with("OPTIONS")
            .then_some("webhook-allowed-origin: *\r\n");
        (200, agrees.unwrap_or_default().to_owned())
    });
    let refuses = Endpoint::answering(200);
    let handshake = json!({"handshake": "cloudevents"});
    pushed(&client, "hook", &endpoint, handshake.clone(), json!({}));
    pushed(&client, "other", &refuses, handshake, json!({}));
    send(&client, "hook", &json!(1));
    send(&client, "other", &json!(1));
    eventually("the message is posted", SOON, || {
        endpoint
            .posted()
            .iter()
            .any(|it| it.line.starts_with("POST"))
    });
    assert_eq!(endpoint.posted().len(), 2);
    assert_eq!(
        endpoint.posted()[0].headers["webhook-request-origin"],
        "millrace"
    );
    eventually("the other one is asked", SOON, || {
        !refuses.posted().is_empty()
    });
    assert!(
        refuses
            .posted()
            .iter()
            .all(|posted| posted.line.starts_with("OPTIONS"))
    );
}

#[test]
#[ignore = "takes seconds of CPU time; run by tests/run integration"]
fn a_crash_loses_no_push() {
    const EVENTS: u32 = 300;
    let mut broker = broker();
    let endpoint = Endpoint::start(|_| {
        std::thread::sleep(Duration::from_millis(5));
        (200, String::new())
    });
    let mut client = broker.client();
    let push = json!({"timeout_seconds": 1, "format": "batch"});
    pushed(&client, "hook", &endpoint, push, json!({}));
    for number in 0..EVENTS {
        send(&client, "hook", &json!({ "number": number }));
        if number % 100 == 50 {
            client = broker.kill_and_restart();
        }
    }
    let numbers = || -> BTreeSet<u64> {
        let posted = endpoint.posted().into_iter();
        let batches =
            posted.map(|it| serde_json::from_str::<Vec<Value>>(&it.body).expect("a list"));
        let events = batches.flatten();
        events
            .filter_map(|event| event["data"]["number"].as_u64())
            .collect()
    };
    // What was under way comes again when its leases end.
    let most = Duration::from_secs(90);
    eventually("all are posted", most, || {
        numbers().len() == EVENTS as usize
    });
}
