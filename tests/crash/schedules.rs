//! Leaders are killed while a schedule publishes. Each of its events must be accepted exactly once.

use std::time::Duration;

use millrace_tests::{Client, Cluster, counter};
use serde_json::{Value, json};

use crate::{alone, long, seed};

/// How often a leader is killed.
const KILLS: u32 = 6;

/// Fewer events prove nothing.
const EVENTS_MIN: u64 = 6;

/// The catalog's group, whose leader publishes scheduled events.
const CATALOG: u64 = 0;

#[test]
fn schedules_survive_their_leader() {
    let _alone = alone();
    let mut random = fastrand::Rng::with_seed(seed());
    let mut cluster = Cluster::start(3);
    let client = Client::new(&cluster.url(1));
    client.put("/v1/topics/beats", &json!({})).expect(201);
    client.put("/v1/queues/beats", &json!({})).expect(201);
    let to_queue = json!({"to": {"queue": "beats"}});
    let path = "/v1/topics/beats/subscriptions/all";
    client.put(path, &to_queue).expect(201);
    // Publish all missed events, since an election can take over a minute on a slow machine.
    let pulse = json!({"every_seconds": 1, "missed": "all", "to": {"topic": "beats"},
        "event": {"type": "beat"}});
    client.put("/v1/schedules/pulse", &pulse).expect(201);

    for _ in 0..long(KILLS) {
        std::thread::sleep(Duration::from_millis(random.u64(1_000..4_000)));
        let leader = cluster.wait("a leader", |cluster| cluster.leader(CATALOG));
        cluster.node(leader).kill();
        std::thread::sleep(Duration::from_millis(random.u64(0..4_000)));
        cluster.node(leader).spawn();
        cluster.node(leader).get_ready();
    }

    let client = Client::new(&cluster.url(1));
    let ready = || {
        let answer = client.call("GET", "/v1/queues/beats", &[], None).ok()?;
        counter(&answer.json(), "ready")
    };
    let before = cluster.wait("the queue", |_| ready());
    cluster.wait("events of the last leader", |_| {
        ready().filter(|count| *count >= EVENTS_MIN.max(before + 2))
    });
    client.delete("/v1/schedules/pulse").expect(204);

    let all = json!({"max": 1_000});
    let answer = client.post("/v1/queues/beats/receive", &all);
    let answer = answer.with(200).json();
    let seconds: Vec<u64> = answer["messages"]
        .as_array()
        .expect("a list")
        .iter()
        .map(second)
        .collect();
    let mut sorted = seconds.clone();
    sorted.sort_unstable();
    let steps = sorted.windows(2).map(|pair| pair[1] - pair[0]);
    assert!(steps.into_iter().all(|step| step == 1), "{seconds:?}");
}

/// An event's time, in seconds since midnight.
fn second(message: &Value) -> u64 {
    let time = message["event"]["time"].as_str().expect("a time");
    let parts = time[11..19].split(':');
    parts.fold(0, |sum, part| {
        60 * sum + part.parse::<u64>().expect("a number")
    })
}
