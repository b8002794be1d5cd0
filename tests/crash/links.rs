//! Two clusters with links in both directions, 100 ms apart, under partitions and leader kills.

use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::{scope, sleep};
use std::time::{Duration, Instant};

use millrace_tests::{Certificates, Client, Cluster, Hosts, Line, Setting, Wait};
use serde_json::{Value, json};

use crate::{DATA_GROUP, alone, long, seed};

const BATCH: u64 = 20;
const OUTAGE: Duration = Duration::from_millis(2_500);

struct Region {
    /// A connection to each node of the other region.
    lines: Vec<Line>,
    cluster: Cluster,
}

fn start() -> Region {
    let hosts = Hosts::make(3);
    let allowed = vec![(
        "MILLRACE_PUSH_ALLOW".to_owned(),
        format!("{}/32", hosts.own_address()),
    )];
    let setting = Setting {
        hosts: Some(hosts),
        certificates: Some(Certificates::make()),
        environment: (1..=3).map(|node| (node, allowed.clone())).collect(),
        ..Setting::default()
    };
    Region {
        lines: Vec::new(),
        cluster: Cluster::start_on(3, setting),
    }
}

impl Region {
    fn link_to(&mut self, urls: &[String]) {
        let host = self.cluster.hosts().own_address();
        self.lines = urls
            .iter()
            .map(|it| {
                Line::start(
                    &host,
                    it.trim_start_matches("http://"),
                    Duration::from_millis(100),
                )
            })
            .collect();
        let urls: Vec<_> = self.lines.iter().map(Line::url).collect();
        let fifo = json!({"kind": "fifo"});
        for (path, config) in [
            ("topics/t", json!({})),
            ("queues/q", json!({})),
            ("queues/jobs", fifo.clone()),
            ("queues/pulled", fifo),
            ("topics/t/subscriptions/s", json!({"to": {"queue": "q"}})),
            (
                "links/out",
                json!({"direction": "outbound", "local": {"topic": "t"},
                    "remote": {"urls": urls, "topic": "t"}}),
            ),
            (
                "links/in",
                json!({"direction": "inbound", "local": {"queue": "pulled"},
                    "remote": {"urls": urls, "queue": "jobs"}}),
            ),
        ] {
            self.cluster.wait(path, |it| {
                (it.client(1).put(&format!("/v1/{path}"), &config).status < 300).then_some(())
            });
        }
    }

    fn disturb(&mut self, fault: u32, others: &[String]) {
        let leader = self.cluster.wait("a leader", |it| it.leader(DATA_GROUP));
        match fault % 3 {
            0 => {
                self.cluster.node(leader).kill();
                sleep(OUTAGE);
                self.cluster.node(leader).restart();
            }
            1 => {
                self.cluster.hosts().isolate(leader);
                sleep(OUTAGE);
                self.cluster.hosts().heal();
            }
            _ => {
                self.lines.iter().for_each(Line::cut);
                sleep(OUTAGE / 5);
                self.lines
                    .iter()
                    .zip(others)
                    .for_each(|(line, url)| line.connect(url.trim_start_matches("http://")));
            }
        }
    }

    fn get(&self, path: &str) -> Value {
        Client::retrying(&self.cluster.url(1))
            .get(&format!("/v1/{path}"))
            .with(200)
            .json()
    }

    /// The numbers in a queue that come from region `from`.
    fn numbers(&self, queue: &str, from: usize) -> Vec<u64> {
        let (mut numbers, mut after) = (Vec::new(), json!(0));
        loop {
            let page = self.get(&format!("queues/{queue}/messages?limit=1000&after={after}"));
            let items = page["items"].as_array().unwrap();
            let Some(last) = items.last() else {
                return numbers;
            };
            after = last["sequence"].clone();
            numbers.extend(
                items
                    .iter()
                    .map(|it| &it["event"]["data"])
                    .filter(|it| it[0] == from)
                    .map(|it| it[1].as_u64().unwrap()),
            );
        }
    }
}

/// Publishes and sends numbered events through any node, and returns how many.
fn produce(region: usize, urls: &[String], is_over: &AtomicBool) -> u64 {
    let clients: Vec<_> = urls
        .iter()
        .map(|it| Client::patient(it, Duration::from_secs(3)))
        .collect();
    let (mut next, mut node) = (0, 0);
    while !is_over.load(Ordering::SeqCst) {
        let event = |number: u64| {
            json!({"specversion": "1.0", "id": number.to_string(), "source": "/", "type": "t",
                "partitionkey": "k", "data": [region, number]})
        };
        let (body, key) = (
            (next..next + BATCH)
                .map(event)
                .collect::<Value>()
                .to_string(),
            next.to_string(),
        );
        let headers = [
            ("content-type", "application/cloudevents-batch+json"),
            ("idempotency-key", &key),
        ];
        for path in ["/v1/topics/t/messages", "/v1/queues/jobs/messages"] {
            let began = Instant::now();
            while !clients[node % 3]
                .call("POST", path, &headers, Some(body.as_bytes()))
                .is_ok_and(|it| it.status == 200)
            {
                assert!(
                    began.elapsed() < Duration::from_secs(120),
                    "region {region} is down"
                );
                node += 1;
            }
        }
        next += BATCH;
        sleep(Duration::from_millis(40));
    }
    next
}

/// Stops the producers, also if the test fails.
struct Finish<'a>(&'a AtomicBool);

impl Drop for Finish<'_> {
    fn drop(&mut self) {
        self.0.store(true, Ordering::SeqCst);
    }
}

#[test]
fn each_event_crosses_once_and_in_order_in_both_directions() {
    let _alone = alone();
    let mut random = fastrand::Rng::with_seed(seed());
    let (mut regions, is_over) = ([start(), start()], &AtomicBool::new(false));
    let urls = &[0, 1].map(|it| regions[it].cluster.urls());
    (0..2).for_each(|it| regions[it].link_to(&urls[1 - it]));

    let counts = scope(|scope| {
        let (producers, finish) = (
            [0, 1].map(|it| scope.spawn(move || produce(it, &urls[it], is_over))),
            Finish(is_over),
        );
        for fault in 0..long(24) {
            sleep(Duration::from_millis(random.u64(1_500..3_000)));
            let side = fault as usize % 2;
            regions[side].disturb(fault, &urls[1 - side]);
        }
        drop(finish);
        producers.map(|it| it.join().unwrap())
    });

    let began = Instant::now();
    let wait = Wait::at_most(Duration::from_secs(300)).every_ms(200);
    wait.value("the links to catch up", || {
        // Check twice, since events that arrive in a region also pass through its own link.
        let behind = regions.iter().chain(&regions).find(|region| {
            region.get("links/out")["counters"]["lag"] != 0
                || region.get("queues/jobs")["counters"]["bytes"] != 0
        });
        behind.map_or(Ok(()), |region| Err(region.get("links?usage=true")))
    });

    for (side, region) in regions.iter().enumerate() {
        for (queue, from) in [("q", 0), ("q", 1), ("pulled", 1 - side)] {
            assert!(
                region.numbers(queue, from).into_iter().eq(0..counts[from]),
                "queue {queue} of region {side}, from {from}"
            );
        }
        assert_eq!(region.get("links/out")["counters"]["incidents"], json!([]));
    }
    println!("{counts:?} events, drained after {:?}", began.elapsed());
}
