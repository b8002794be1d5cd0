//! Pushes adapt to an endpoint that is busy, rejects messages, or has been repaired.

use std::sync::Arc;
use std::sync::atomic::{AtomicU16, AtomicU32, Ordering};
use std::thread;
use std::time::Duration;

use millrace_tests::{Cluster, Endpoint, Setting, cli, eventually};
use serde_json::{Value, json};

use super::{TIMEOUT, event, event_ids, events, put_hook, send_all};
use crate::jobs::push::broker;
use crate::scene::{await_counter, cli_stdout, counter, get, queue, receive, refused};

fn with_dead_letters(max_receives: u32, push: &Value) -> Value {
    json!({"dead_letter": {"queue": "dead", "max_receives": max_receives}, "push": push,
        "retry_seconds": [0]})
}

/// The state of an endpoint that refuses requests beyond its capacity.
#[derive(Default)]
struct Load {
    capacity: AtomicU32,
    in_flight: AtomicU32,
    peak: AtomicU32,
    taken: AtomicU32,
}

fn limited_endpoint(load: &Arc<Load>, status: u16) -> Endpoint {
    let load = Arc::clone(load);
    Endpoint::start(move |_| {
        let capacity = load.capacity.load(Ordering::SeqCst);
        let enter = |count: u32| (count < capacity).then_some(count + 1);
        let Ok(others) = load
            .in_flight
            .try_update(Ordering::SeqCst, Ordering::SeqCst, enter)
        else {
            return (status, String::new());
        };

        load.peak.fetch_max(others + 1, Ordering::SeqCst);
        thread::sleep(Duration::from_millis(40));
        load.in_flight.fetch_sub(1, Ordering::SeqCst);
        load.taken.fetch_add(1, Ordering::SeqCst);
        (200, String::new())
    })
}

#[test]
fn a_busy_endpoint_gets_fewer_requests_and_more_again_later() {
    for status in [429, 503] {
        let load = Arc::new(Load::default());
        load.capacity.store(2, Ordering::SeqCst);
        let (broker, endpoint) = (broker(), limited_endpoint(&load, status));
        let client = broker.client();
        queue(&client, "dead");
        put_hook(&client, "hook", &endpoint, with_dead_letters(5, &json!({})));

        send_all(&client, "hook", &events("a", 100));
        eventually("all messages", TIMEOUT, || {
            load.taken.load(Ordering::SeqCst) == 100
        });
        assert_eq!(counter(&client, "dead", "ready"), 0);

        load.capacity.store(100, Ordering::SeqCst);
        eventually("more requests at once", TIMEOUT, || {
            send_all(&client, "hook", &events("b", 50));
            load.peak.load(Ordering::SeqCst) >= 6
        });
    }
}

#[test]
fn an_endpoint_that_always_responds_with_429_makes_dead_letters() {
    let (broker, endpoint) = (broker(), Endpoint::answering(429));
    let client = broker.client();
    queue(&client, "dead");
    put_hook(&client, "hook", &endpoint, with_dead_letters(1, &json!({})));

    send_all(&client, "hook", &events("a", 4));
    await_counter(&client, "dead", "ready", 4, TIMEOUT);
    let advice = cli_stdout(&broker, &["queue", "diagnose", "hook"]);
    assert!(advice.contains("push.max_per_second"), "{advice}");
}

#[test]
fn a_reject_status_makes_only_its_message_a_dead_letter_with_the_reason() {
    for format in ["binary", "batch"] {
        let endpoint = Endpoint::start(|posted| {
            let is_bad = event_ids(posted).iter().any(|id| id == "bad");
            (if is_bad { 404 } else { 200 }, String::new())
        });
        let (broker, support) = (broker(), Endpoint::answering(200));
        let client = broker.client();
        put_hook(
            &client,
            "dead",
            &support,
            json!({"push": {"format": format}}),
        );
        let push = json!({"format": format, "reject_statuses": [404]});
        put_hook(&client, "hook", &endpoint, with_dead_letters(100, &push));

        send_all(&client, "hook", &[event("good", "a"), event("bad", "b")]);
        eventually("the dead letter", TIMEOUT, || !support.posted().is_empty());
        let letter = &support.posted()[0];
        let header = |name| letter.headers[&format!("millrace-dead-letter-{name}")].as_str();
        assert_eq!(event_ids(letter), ["bad"]);
        assert_eq!(
            ["queue", "reason", "detail"].map(header),
            [
                "hook",
                "rejected",
                "the%20endpoint%20answered%20404%20Not%20Found"
            ]
        );
        let diagnosis = cli_stdout(&broker, &["queue", "diagnose", "hook"]);
        assert!(!diagnosis.contains("Pushes have failed"), "{diagnosis}");

        let posted = endpoint.posted();
        assert!(
            posted
                .iter()
                .all(|request| request.headers["millrace-attempt"] == "1")
        );
    }
}

#[test]
fn rejecting_statuses_need_a_dead_letter_queue() {
    let broker = broker();
    let client = broker.client();
    let config =
        |statuses| json!({"push": {"url": "https://example.com/", "reject_statuses": statuses}});

    client
        .put("/v1/queues/hook", &config([400]))
        .refused(422, "conflicting_settings");
    assert!(
        client
            .put("/v1/queues/hook", &config([200]))
            .with(422)
            .text()
            .contains("300 to 599")
    );
}

#[test]
fn a_retry_through_another_node_ends_the_delay_and_the_pause() {
    let status = Arc::new(AtomicU16::new(503));
    let endpoint = Endpoint::start({
        let status = Arc::clone(&status);
        move |_| {
            (
                status.load(Ordering::SeqCst),
                "retry-after: 3600\r\n".to_owned(),
            )
        }
    });
    let allowed = vec![("MILLRACE_PUSH_ALLOW".to_owned(), "127.0.0.1/32".to_owned())];
    let setting = Setting {
        environment: [1, 2, 3].map(|node| (node, allowed.clone())).into(),
        ..Setting::default()
    };
    let cluster = Cluster::start_on(3, setting);
    let client = cluster.client(1);
    put_hook(&client, "hook", &endpoint, json!({}));
    send_all(&client, "hook", &[event("order-7", "a")]);
    await_counter(&client, "hook", "delayed", 1, TIMEOUT);

    let group = get(&client, "queues/hook")["group"].as_u64().unwrap();
    let follower = cluster.wait("a leader", |cluster| cluster.leader(group)) % 3 + 1;
    let attempts = get(&cluster.client(follower), "queues/hook/attempts");
    assert_eq!(attempts["items"][0]["event_id"], "order-7");

    status.store(200, Ordering::SeqCst);
    let output = cli("queue retry hook").server(&cluster.url(follower)).ok();
    assert!(output.contains("1 event of hook due now"), "{output}");
    eventually("the second attempt", TIMEOUT, || {
        endpoint.posted().len() == 2
    });
}

#[test]
fn a_retry_reaches_all_waiting_messages_or_a_single_one() {
    let broker = broker();
    let client = broker.client();
    client.create("/v1/queues/q", &json!({"retry_seconds": [3_600]}));
    for prefix in ["a", "b"] {
        send_all(&client, "q", &events(prefix, 600));
        let leased = client.invoke("/v1/queues/q/receive", &json!({"max": 600}));
        let leased = leased["messages"].as_array().unwrap().iter();
        let receipts = Vec::from_iter(leased.map(|message| &message["receipt"]));
        client.invoke("/v1/queues/q/nack", &json!({ "receipts": receipts }));
    }

    cli_stdout(&broker, &["queue", "retry", "q", "--sequence", "7"]);
    await_counter(&client, "q", "ready", 1, TIMEOUT);
    assert_eq!(receive(&client, "q", 1)[0]["sequence"], 7);
    let error = refused(&broker, &["queue", "retry", "q", "--sequence", "7"]);
    assert!(error.contains("is not waiting for a retry"), "{error}");

    assert_eq!(
        client.invoke("/v1/queues/q/retry", &json!({}))["retried"],
        1_199
    );
    await_counter(&client, "q", "ready", 1_199, TIMEOUT);
}
