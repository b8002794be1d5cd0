//! Random consumers and an operator work on three nodes, while queues move and leaders die. The
//! histories must agree with what they did. `HISTORY_SEED` selects another run. A seed fixes the
//! choices, but not their timing.

mod actors;
mod checker;

use std::sync::atomic::{AtomicU64, Ordering};
use std::thread;

use millrace_tests::{Client, Cluster, Groups, Wait, eventually};
use serde_json::json;

use self::actors::{Actor, Fact, MAX_RECEIVES, QUEUES};
use self::checker::{Exit, Record};
use super::{SOON, complete_since, exits, mark_time, milliseconds, now_ms, subscribed_queue};
use crate::scene::{queue, topic};

/// The operator's steps with all nodes up, and then without a leader's node, in turns.
const STEPS_PER_PHASE: u64 = 80;
const KILLS: u64 = 2;
const STEPS: u64 = (2 * KILLS + 1) * STEPS_PER_PHASE;

/// Each run must have these exits, as outcome and reason.
const COVERED: [&str; 10] = [
    "acknowledged",
    "rejected",
    "dead_lettered rejected",
    "dead_lettered receives",
    "dead_lettered overflow",
    "redriven",
    "expired",
    "dropped",
    "purged",
    "deleted",
];

fn set_up(client: &Client) {
    topic(client, "orders");
    queue(client, "dead");

    let dropping = json!({"max_entries": 30, "overflow": "drop_oldest"});
    subscribed_queue(client, "plain", &dropping);

    let dead_letter = json!({"queue": "dead", "max_receives": MAX_RECEIVES});
    let spilling =
        json!({"max_entries": 30, "overflow": "dead_letter", "dead_letter": dead_letter});
    subscribed_queue(client, "work", &spilling);
}

/// Runs an operator and two consumers, kills leaders meanwhile, and returns what the three did.
fn run_with_faults(cluster: &mut Cluster, seed: u64) -> Vec<Fact> {
    let steps = AtomicU64::new(0);
    let mut random = fastrand::Rng::with_seed(seed);
    let mut operator = Actor::new(&cluster.urls(), random.fork());
    let mut consumers = [(); 2].map(|()| Actor::new(&cluster.urls(), random.fork()));

    thread::scope(|scope| {
        let operating = scope.spawn(|| {
            for step in 1..=STEPS {
                operator.operate();
                steps.store(step, Ordering::Relaxed);
            }
        });
        let await_phase = |phase: u64| {
            let has_begun = || steps.load(Ordering::Relaxed) >= phase * STEPS_PER_PHASE;
            eventually("the operator's steps", 3 * SOON, has_begun);
        };

        // The consumers also stop if the operator or the test fails.
        thread::scope(|scope| {
            for consumer in &mut consumers {
                scope.spawn(|| {
                    while !operating.is_finished() {
                        consumer.consume();
                    }
                });
            }

            for kill in 0..KILLS {
                await_phase(2 * kill + 1);
                let path = format!("/v1/queues/{}", QUEUES[random.usize(..QUEUES.len())]);
                let group = cluster.client(1).read(&path)["group"].as_u64().unwrap();
                let leader = cluster.wait("a leader", |cluster| cluster.leader(group));
                cluster.node(leader).kill();

                await_phase(2 * kill + 2);
                cluster.node(leader).restart();
            }
        });
    });

    operator.finish_move();
    let actors = consumers.into_iter().chain([operator]);
    Vec::from_iter(actors.flat_map(|actor| actor.facts))
}

fn read_histories(client: &Client) -> Vec<Exit> {
    let listed = QUEUES
        .iter()
        .flat_map(|queue| exits(client, queue, "limit=200"));
    Vec::from_iter(listed.map(|exit| Exit::from_json(&exit)))
}

#[test]
fn each_exit_in_the_history_is_what_consumers_did_and_none_is_missing() {
    let seed = std::env::var("HISTORY_SEED").map_or(1, |text| text.parse().expect("a number"));
    println!("HISTORY_SEED={seed}");
    let mut cluster = Cluster::start_with(3, Groups::Fixed(2));
    let client = cluster.client(1);
    set_up(&client);
    mark_time();
    let began = now_ms();

    let facts = run_with_faults(&mut cluster, seed);

    // Once the last deliveries have arrived and are acked, every message has left.
    let mut last_consumer = Actor::new(&cluster.urls(), fastrand::Rng::with_seed(seed));
    last_consumer.facts = facts;
    let recorded = Wait::at_most(SOON)
        .every_ms(200)
        .value("histories that agree", || {
            last_consumer.drain();
            let recorded = read_histories(&client);
            let violations = Record::new(&last_consumer.facts, &recorded).violations();
            if violations.is_empty() {
                return Ok(recorded);
            }
            let first = violations[..violations.len().min(20)].join("\n");
            Err(format!("{} violations:\n{first}", violations.len()))
        });

    // No purge has met a move, so the reported period is the whole run.
    for queue in QUEUES {
        assert!(
            milliseconds(&complete_since(&client, queue)) <= began,
            "{queue}"
        );
    }
    for node in [2, 3] {
        assert!(
            read_histories(&cluster.client(node)) == recorded,
            "node {node}"
        );
    }
    for kind in COVERED {
        let count = recorded.iter().filter(|exit| exit.kind == kind).count();
        println!("{kind}: {count}");
        assert!(count > 0, "the run has no exit of the kind {kind}");
    }
    checker::assert_finds_planted_faults(&last_consumer.facts, &recorded);
}
