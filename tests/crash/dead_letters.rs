//! Leaders are killed while messages become dead letters and are redriven, and while transactions
//! end. No dead letter may be lost or duplicated, and every transaction must be atomic.

use std::collections::BTreeSet;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use millrace_tests::{Client, Cluster, Wait};
use serde_json::{Value, json};

use crate::switches::{Going, drain, repeat};
use crate::{DATA_GROUP, alone, long, seed};

/// How often a leader is killed.
const KILLS: u32 = 6;

/// The number of messages that become dead letters and are redriven in each round.
const LETTERS: usize = 200;

/// The number of concurrent producers of transactions.
const PRODUCERS: usize = 6;

/// The time limit for all messages to move to the other queue, including a failover.
const BACK_MAX: Duration = Duration::from_secs(60);

#[test]
fn dead_letters_and_transactions_survive_their_leader() {
    let _alone = alone();
    let mut random = fastrand::Rng::with_seed(seed());
    let mut cluster = Cluster::start(3);
    let (urls, stop) = (cluster.urls(), AtomicBool::new(false));
    prepare(&Client::new(&urls[0]));

    let committed = std::thread::scope(|scope| {
        let (urls, stop) = (&urls, &stop);
        let producers: Vec<_> = (0..PRODUCERS)
            .map(|producer| scope.spawn(move || end_transactions(urls, producer, stop)))
            .collect();
        let going = Going(stop);
        for _ in 0..long(KILLS) {
            let back = scope.spawn(move || there_and_back(urls));
            std::thread::sleep(Duration::from_millis(random.u64(0..2_500)));
            let leader = cluster.wait("a leader", |cluster| cluster.leader(DATA_GROUP));
            cluster.node(leader).kill();
            back.join().expect("all are back");
            cluster.node(leader).spawn();
            cluster.node(leader).get_ready();
        }
        drop(going);
        let committed = producers
            .into_iter()
            .map(|producer| producer.join().expect("no panic"));
        committed.flatten().collect::<BTreeSet<_>>()
    });

    assert!(!committed.is_empty(), "there were transactions");
    cluster.wait_until_level();
    let client = Client::new(&cluster.url(1));
    let letters = drain(&client, "inbox");
    let different: BTreeSet<_> = letters.iter().collect();
    assert_eq!((letters.len(), different.len()), (LETTERS, LETTERS));
    for queue in ["left", "right"] {
        let came = drain(&client, queue);
        assert_eq!(came.len(), committed.len(), "{queue} has some twice");
        assert_eq!(BTreeSet::from_iter(came), committed, "{queue}");
    }
    println!("{} transactions committed", committed.len());
}

/// An event with the given id.
fn event(id: &str) -> Value {
    json!({"specversion": "1.0", "id": id, "source": "/crash", "type": "test"})
}

/// Creates the queues, and sends the messages that will become dead letters.
fn prepare(client: &Client) {
    let dead_letter = json!({"queue": "dead", "max_receives": 1});
    for (queue, config) in [
        ("dead", json!({})),
        ("inbox", json!({ "dead_letter": dead_letter })),
        ("left", json!({})),
        ("right", json!({})),
        (
            "open",
            json!({"transactions": {"first_query_seconds": 3_600}}),
        ),
    ] {
        client
            .put(&format!("/v1/queues/{queue}"), &config)
            .expect(201);
    }
    let events: Value = (0..LETTERS).map(|id| event(&id.to_string())).collect();
    let batch = [("content-type", "application/cloudevents-batch+json")];
    let (path, events) = ("/v1/queues/inbox/messages", events.to_string());
    client
        .send("POST", path, &batch, events.as_bytes())
        .expect(200);
}

/// Retries a request until it gets a definite response.
fn post(urls: &[String], path: &str, body: &Value) -> Value {
    let body = body.to_string();
    let headers = [("content-type", "application/json")];
    repeat(urls, 0, |client| {
        client.call("POST", path, &headers, Some(body.as_bytes()))
    })
}

/// Turns all messages into dead letters, and redrives them.
fn there_and_back(urls: &[String]) {
    // Each becomes a dead letter when its lease expires.
    let receive = json!({"max": 1_000, "visibility_seconds": 1});
    until_all_are_in("dead", urls, || {
        post(urls, "/v1/queues/inbox/receive", &receive);
    });
    until_all_are_in("inbox", urls, || {
        post(
            urls,
            "/v1/queues/dead/redrives",
            &json!({"per_second": 200}),
        );
    });
}

/// Repeats `act` until all messages are in this queue.
fn until_all_are_in(queue: &str, urls: &[String], act: impl Fn()) {
    let path = format!("/v1/queues/{queue}");
    Wait::at_most(BACK_MAX).every_ms(100).value(&path, || {
        act();
        let shown = repeat(urls, 0, |client| client.call("GET", &path, &[], None));
        let is_complete = shown["counters"]["ready"] == LETTERS;
        is_complete.then_some(()).ok_or(shown)
    });
}

/// Prepares transactions with a message for each of two queues. Rolls back every third one, and
/// commits the others. Returns the ids of the committed messages.
fn end_transactions(urls: &[String], producer: usize, stop: &AtomicBool) -> Vec<String> {
    let mut committed = Vec::new();
    for number in 0.. {
        if stop.load(Ordering::Relaxed) {
            break;
        }
        let own = format!("{producer}-{number}");
        let to = |queue: &str| json!({"to": {"queue": queue}, "event": event(&own)});
        let messages = json!({"messages": [to("left"), to("right")]});
        let open = "/v1/queues/open/transactions";
        let id = post(urls, open, &messages)["id"].to_string();
        let is_committed = number % 3 != 0;
        let way = if is_committed { "commit" } else { "rollback" };
        post(urls, &format!("{open}/{id}/{way}"), &Value::Null);
        if is_committed {
            committed.push(own);
        }
    }
    committed
}
