//! Nodes that the kernel kills for lack of memory, and that restart within the same limit.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::{Duration, Instant};

use millrace_tests::{Broker, Client, Cluster, Load, MemoryLimit, Wait, eventually, scene};
use parking_lot::Mutex;
use serde_json::json;

use crate::table::Run;
use crate::trial::CrashRun;
use crate::verdict::judge;
use crate::{alone, long, seed};

/// Enough for a start and the checked load, but not for a flood.
const LIMIT_MEBIBYTES: u64 = 160;
const KILLS: u32 = 4;
const TIMEOUT: Duration = Duration::from_secs(120);

const SENDERS: usize = 96;
static BODY: [u8; 900 * 1024] = [b'x'; 900 * 1024];

/// Stored before the first flood, so that each start reads whole segments.
const BACKLOG_EVENTS: usize = 200;

#[test]
fn a_node_that_runs_out_of_memory_loses_nothing_and_restarts_within_its_limit() {
    let _alone = alone();
    let limit = MemoryLimit::make(LIMIT_MEBIBYTES);
    let mut broker = Broker::start_with(|broker| broker.run_in(limit.enter()));
    let bulk = Bulk::begin(&broker.client());
    let mut load = Load::start(&[broker.url().to_owned()], seed());

    let mut restarts = Vec::new();
    for round in 1..=u64::from(long(KILLS)) {
        bulk.flood_until(broker.url(), || limit.kills() == round);
        assert!(!broker.wait_for_end(TIMEOUT).success());

        let began = Instant::now();
        broker.restart();
        restarts.push(began.elapsed());
        load.point_to(&[broker.url().to_owned()]);

        let deliveries = load.deliveries();
        eventually("the load goes on", TIMEOUT, || {
            load.deliveries() > deliveries + 200
        });
        assert_eq!(limit.kills(), round, "the restart did not fit");
    }

    load.drain();
    bulk.assert_nothing_lost(&broker.client());
    let figures = judge(&mut broker, &load);
    Run::new("a node alone runs out of memory")
        .after(&restarts)
        .record(figures);
}

#[test]
fn three_nodes_that_run_out_of_memory_lose_nothing_and_restart_within_their_limits() {
    let _alone = alone();
    let limits = BTreeMap::from([1, 2, 3].map(|node| (node, MemoryLimit::make(LIMIT_MEBIBYTES))));
    let kills = || limits.values().map(MemoryLimit::kills).sum::<u64>();
    let mut cluster = Cluster::start(3);
    for (node, limit) in &limits {
        let broker = cluster.node(*node);
        broker.kill();
        broker.run_in(limit.enter());
        broker.restart();
    }
    let bulk = Bulk::begin(&cluster.client(1));
    let mut trial = CrashRun::begin("nodes run out of memory", cluster, seed());

    let mut restarts = 0;
    for _ in 0..long(KILLS) {
        let leader = trial.leader();
        bulk.flood_until(&trial.cluster.url(leader), || kills() > restarts);
        restarts += restart_killed_nodes(&mut trial.cluster);

        trial.heals();
        trial.goes_on(200);
        assert_eq!(kills(), restarts, "a restart did not fit");
    }

    println!("the kernel killed {restarts} nodes");
    bulk.assert_nothing_lost(&trial.cluster.client(1));
    trial.end();
}

/// Returns their number, which is at least one.
fn restart_killed_nodes(cluster: &mut Cluster) -> u64 {
    // The others may still hold the last events of the flood.
    std::thread::sleep(Duration::from_secs(2));
    let killed = Wait::at_most(TIMEOUT).value("a node ends", || {
        let mut nodes = cluster.numbers();
        nodes.retain(|node| cluster.node(*node).has_ended());
        if nodes.is_empty() {
            Err("all run")
        } else {
            Ok(nodes)
        }
    });

    for node in &killed {
        cluster.node(*node).kill_or_find_dead();
        cluster.node(*node).spawn();
    }
    for node in &killed {
        cluster.node(*node).get_ready();
    }
    killed.len() as u64
}

/// Sends large events to a queue of their own, and remembers those that were acknowledged.
#[derive(Default)]
struct Bulk {
    next_id: AtomicU64,
    acknowledged: Mutex<BTreeSet<String>>,
}

impl Bulk {
    fn begin(client: &Client) -> Self {
        scene::queue(client, "bulk");
        let bulk = Self::default();
        for _ in 0..BACKLOG_EVENTS {
            eventually("a send", TIMEOUT, || bulk.send(client));
        }
        bulk
    }

    fn send(&self, client: &Client) -> bool {
        let id = self.next_id.fetch_add(1, Ordering::Relaxed).to_string();
        let headers = [
            ("content-type", "text/plain"),
            ("ce-specversion", "1.0"),
            ("ce-source", "/bulk"),
            ("ce-type", "bulk"),
            ("ce-id", &id),
        ];
        let response = client.call("POST", "/v1/queues/bulk/messages", &headers, Some(&BODY));

        let is_acknowledged = response.is_ok_and(|response| response.status == 200);
        if is_acknowledged {
            self.acknowledged.lock().insert(id);
        }
        is_acknowledged
    }

    fn flood_until(&self, url: &str, is_killed: impl Fn() -> bool) {
        let is_over = AtomicBool::new(false);
        let outcome = std::thread::scope(|scope| {
            for _ in 0..SENDERS {
                scope.spawn(|| {
                    let client = Client::new(url);
                    while !is_over.load(Ordering::Relaxed) {
                        if !self.send(&client) {
                            std::thread::sleep(Duration::from_millis(50));
                        }
                    }
                });
            }

            let outcome = Wait::at_most(TIMEOUT).retry(|| is_killed().then_some(()).ok_or(()));
            is_over.store(true, Ordering::Relaxed);
            outcome
        });
        assert!(outcome.is_ok(), "the flood fits into the limit");
    }

    fn assert_nothing_lost(&self, client: &Client) {
        let mut missing = self.acknowledged.lock();
        println!("{} large events were acknowledged", missing.len());
        while !missing.is_empty() {
            let messages =
                scene::receive_with(client, "bulk", &json!({"max": 4, "wait_seconds": 20}));
            assert!(!messages.is_empty(), "lost: {missing:?}");

            for message in &messages {
                let event = &message["event"];
                assert!(event["data"].as_str().map(str::as_bytes) == Some(&BODY[..]));
                missing.remove(event["id"].as_str().unwrap());
            }
            scene::settle(client, "bulk", "ack", &messages, json!({})).expect(200);
        }
    }
}
