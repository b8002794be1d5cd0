//! People are erased one by one, while their messages are received, dead-lettered, redriven and
//! rewound, queues and the topic move, and nodes and the command itself are killed. Each person has
//! a random marker, which a scrub must then remove from all files. `ERASURE_SEED` selects another
//! run. A seed fixes the choices, but not their timing.

use std::collections::BTreeSet;
use std::sync::Mutex;
use std::thread;
use std::time::{Duration, SystemTime};

use millrace_tests::{Client, Cluster, Wait, cli};
use serde_json::{Value, json};
use tempfile::TempDir;

use super::{apply, numbers, report_of};
use crate::admin::scrub::traces::{assert_scrubbed, assert_stored, marker, markers_in};
use crate::observe::history_of_exits::SOON;
use crate::scene::{await_counter, await_move, counter, post_all, receive, settle};

const PEOPLE: usize = 30;
const ERASED: usize = 6;
const EVENTS: u64 = 900;

/// Consumers work on `work`, whose messages are edited, so that only their origin identifies them.
const FILE: &str = r#"
project: shop
topics: {orders: {}}
queues:
  work: {rewind_seconds: 3600, visibility_seconds: 1, dead_letter: {queue: dead, max_receives: 2}}
  dead: {}
  ordered: {kind: fifo}
  spread: {partitions: 2}
  late: {kind: fifo}
subscriptions:
  orders/work: {jq: 'set_attr("subject"; "anyone")', to: {queue: work}}
  orders/ordered: {to: {queue: ordered}}
  orders/spread: {to: {queue: spread}}
  orders/late: {run: from_events, to: {queue: late}}
  orders/parked: {jq: 'error(.marker)', on_failure: park, to: {queue: late}}
"#;

struct Run {
    random: fastrand::Rng,
    markers: Vec<String>,
    events: Vec<Value>,
    /// The markers of the people whose erasure has exited with 0.
    erased: Mutex<BTreeSet<String>>,
}

impl Run {
    fn new() -> Self {
        let seed = std::env::var("ERASURE_SEED").map_or(1, |text| text.parse().expect("a number"));
        println!("ERASURE_SEED={seed}");
        let mut random = fastrand::Rng::with_seed(seed);
        let markers = Vec::from_iter((0..PEOPLE).map(|_| marker()));

        let events = Vec::from_iter((1..=EVENTS).map(|n| {
            let person = random.usize(..PEOPLE);
            json!({"specversion": "1.0", "id": n.to_string(), "source": "/", "type": "order",
                "subject": format!("person-{person}"), "partitionkey": "all",
                "data": {"n": n, "marker": markers[person]}})
        }));
        Self {
            random,
            markers,
            events,
            erased: Mutex::default(),
        }
    }

    fn publish(&mut self, client: &Client) {
        let mut rest = &self.events[..];
        while !rest.is_empty() {
            let (batch, later) = rest.split_at(self.random.usize(1..=40).min(rest.len()));
            post_all(client, "topics/orders", None, batch.to_vec());
            rest = later;
        }
        for queue in ["work", "ordered", "spread", "late"] {
            await_counter(client, queue, "ready", EVENTS, SOON);
        }
    }

    fn survivors(&self) -> Vec<Value> {
        let erased = self.erased.lock().unwrap();
        let is_kept = |event: &&Value| !erased.contains(event["data"]["marker"].as_str().unwrap());
        self.events.iter().filter(is_kept).cloned().collect()
    }
}

/// Posts to any node. A node may be down, and a queue may be moving.
fn try_post(urls: &[String], random: &mut fastrand::Rng, path: &str, body: &Value) -> Value {
    let client = Client::new(&urls[random.usize(..urls.len())]);
    let headers = [("content-type", "application/json")];
    let response = client.call(
        "POST",
        &format!("/v1/{path}"),
        &headers,
        Some(body.to_string().as_bytes()),
    );
    response.map_or(Value::Null, |response| response.json())
}

/// Receives from `work`, and acks, rejects or abandons each message. Sometimes brings some back.
fn consume(urls: &[String], random: &mut fastrand::Rng, erased: &Mutex<BTreeSet<String>>) {
    let forbidden = erased.lock().unwrap().clone();
    let received = try_post(urls, random, "queues/work/receive", &json!({"max": 10}));
    for message in received["messages"].as_array().into_iter().flatten() {
        let marker = message["event"]["data"]["marker"].as_str().unwrap();
        assert!(
            !forbidden.contains(marker),
            "an erased event was received: {message}"
        );

        let receipts = [&message["receipt"]];
        let (path, body) = match random.u32(..3) {
            0 => ("queues/work/ack", json!({"receipts": receipts})),
            1 => (
                "queues/work/reject",
                json!({"receipts": receipts, "reason": marker}),
            ),
            _ => continue,
        };
        try_post(urls, random, path, &body);
    }

    match random.u32(..30) {
        0 => drop(try_post(
            urls,
            random,
            "queues/dead/redrive",
            &json!({"max": 100}),
        )),
        1 => drop(try_post(
            urls,
            random,
            "queues/work/rewind",
            &json!({"sequence": 1}),
        )),
        _ => thread::sleep(Duration::from_millis(20)),
    }
}

/// Begins a move, kills one run of the command, and repeats it until it exits with 0.
fn erase_person(url: &str, random: &mut fastrand::Rng, person: usize, marker: &str) {
    let (kind, name) = random
        .choice([("topic", "orders"), ("queue", "work"), ("queue", "ordered")])
        .unwrap();
    let request = json!({kind: name, "group": random.u32(1..=2)});
    let client = Client::retrying(url);
    client.post("/v1/cluster/move", &request);

    let line = format!("erase person-{person} --mention {marker} --yes --output json");
    let mut interrupted = cli(&line).server(url).spawn();
    thread::sleep(Duration::from_millis(random.u64(..400)));
    interrupted.kill().unwrap();
    interrupted.wait().unwrap();

    Wait::at_most(2 * SOON).until("a complete erasure", || {
        let finished = cli(&line).server(url).run();
        if finished.is_ok() {
            return true;
        }

        // Only the redrives and rewinds may keep it from knowing that it is complete.
        let report = report_of(finished, 3);
        let mut left = report["left"].as_array().unwrap().iter();
        assert!(left.all(|item| item["reason"] == "unsettled"), "{report}");
        false
    });
    await_move(&client, &request, SOON);
}

/// Takes all messages that are ready, and returns their events.
fn take_all(client: &Client, queue: &str) -> Vec<Value> {
    let mut events = Vec::new();
    loop {
        let messages = receive(client, queue, 1_000);
        if messages.is_empty() {
            return events;
        }
        settle(client, queue, "ack", &messages, json!({})).expect(200);
        events.extend(messages.iter().map(|message| message["event"].clone()));
    }
}

fn sorted_numbers(events: &[Value]) -> Vec<u64> {
    let mut all = numbers(&Vec::from_iter(
        events.iter().map(|event| event["data"].clone()),
    ));
    all.sort_unstable();
    all
}

/// Checks that each place has exactly the events of the other people, also after a replay.
fn assert_only_survivors(url: &str, survivors: &[Value]) {
    let client = Client::retrying(url);
    let expected = sorted_numbers(survivors);
    let events_of = |path: &str| {
        let page = client.read(&format!("/v1/{path}?limit=1000"));
        Vec::from_iter(
            page["items"]
                .as_array()
                .unwrap()
                .iter()
                .map(|item| item["event"].clone()),
        )
    };

    assert_eq!(events_of("topics/orders/events"), survivors);
    assert_eq!(
        events_of("topics/orders/subscriptions/parked/parked"),
        survivors
    );
    assert_eq!(take_all(&client, "ordered"), survivors);
    assert_eq!(sorted_numbers(&take_all(&client, "spread")), expected);

    assert_eq!(take_all(&client, "late"), survivors);
    cli("subscription replay orders late --from 1")
        .server(url)
        .ok();
    await_counter(&client, "late", "ready", survivors.len() as u64, SOON);
    assert_eq!(take_all(&client, "late"), survivors);

    Wait::at_most(SOON).until("the end of the leases", || {
        counter(&client, "work", "leased") == 0
    });
    cli("queue rewind work --sequence 1").server(url).ok();
    let worked = [
        events_of("queues/work/messages"),
        events_of("queues/dead/messages"),
    ]
    .concat();
    assert_eq!(sorted_numbers(&worked), expected);
}

/// Erases people while a consumer works. With several nodes, one is down for every other person.
fn erase_with_faults(cluster: &mut Cluster, run: &mut Run) {
    let urls = cluster.urls();
    let nodes = urls.len() as u64;
    let mut consumer_random = run.random.fork();

    thread::scope(|scope| {
        let erasing = scope.spawn(|| {
            for (person, marker) in run.markers.iter().enumerate().take(ERASED) {
                let victim = run.random.u64(1..=nodes);
                let is_killed = person % 2 == 1;
                if is_killed {
                    cluster.node(victim).kill();
                }
                if is_killed && nodes == 1 {
                    cluster.node(victim).restart();
                }

                erase_person(
                    &cluster.url(victim % nodes + 1),
                    &mut run.random,
                    person,
                    marker,
                );
                run.erased.lock().unwrap().insert(marker.clone());
                if is_killed && nodes > 1 {
                    cluster.node(victim).restart();
                }
            }
        });

        while !erasing.is_finished() {
            consume(&urls, &mut consumer_random, &run.erased);
        }
    });
}

/// Takes a backup and scrubs the nodes. Neither may have a marker of an erased person afterwards.
fn assert_no_traces(cluster: &mut Cluster, markers: &[String]) {
    let url = cluster.url(1);
    cluster.wait_until_level();
    let folder = TempDir::new().unwrap();
    cli("backup --to")
        .arg(folder.path().join("backup"))
        .server(&url)
        .ok();
    let backed_up = markers_in(folder.path());
    assert!(!backed_up.is_empty());
    assert!(
        backed_up
            .iter()
            .all(|(marker, _)| !markers.contains(marker)),
        "{backed_up:?}"
    );

    let ordered_at = SystemTime::now();
    cli("cluster scrub --now --wait").server(&url).ok();
    for node in cluster.numbers() {
        assert_scrubbed(cluster.node(node).data(), markers, ordered_at);
    }
}

fn check_erasures(nodes: u64) {
    let mut run = Run::new();
    let mut cluster = Cluster::start(nodes);
    apply(&cluster.url(1), FILE);
    run.publish(&cluster.client(1));

    assert_stored(cluster.node(1).data(), &run.markers);

    erase_with_faults(&mut cluster, &mut run);
    assert_no_traces(&mut cluster, &run.markers[..ERASED]);

    let survivors = run.survivors();
    assert!(survivors.len() < run.events.len());
    assert_only_survivors(&cluster.url(1), &survivors);
}

#[test]
fn erasures_on_one_node_remove_their_people_and_nobody_else() {
    check_erasures(1);
}

#[test]
#[ignore = "keeps three nodes busy for long; run by tests/run integration"]
fn erasures_on_three_nodes_remove_their_people_and_nobody_else() {
    check_erasures(3);
}
