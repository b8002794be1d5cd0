//! For random events, lag, kills and moves, a live run and a backtest have the same outputs.

use std::thread::sleep;
use std::time::Duration;

use millrace_tests::{Client, eventually};
use serde_json::{Value, json};

use super::{TIMEOUT, backtest, event, window};
use crate::scene::{
    audit, drain, get, jq, post_all, queue, relocate, subscribe, three_groups, topic,
};

const STEPS: u64 = 200;

fn modes() -> [(&'static str, Value); 3] {
    let absent = json!({"mode": "absent", "seconds": 0.06, "after": "order", "expect": "paid"});
    [
        ("debounce", json!({"mode": "debounce", "seconds": 0.04})),
        (
            "batch",
            json!({"mode": "batch", "seconds": 0.1, "count": 4}),
        ),
        ("absent", absent),
    ]
    .map(|(name, config)| (name, window(&config)))
}

fn config(name: &str, plugin: &Value, paused: bool) -> Value {
    json!({"run": "from_events", "plugin": plugin, "paused": paused, "to": {"queue": name}})
}

fn pause(client: &Client, (name, plugin): &(&str, Value), paused: bool) {
    let path = format!("/v1/topics/t/subscriptions/{name}");
    client.update(&path, &config(name, plugin, paused));
}

/// Checks that the backtest has each live output once, and no other. All outputs differ.
fn compare(client: &Client, (name, plugin): (&str, Value), seed: u64) {
    eventually("the last timer", TIMEOUT, || {
        let cursor = get(client, &format!("topics/t/subscriptions/{name}/cursor"));
        cursor["lag"] == 0 && cursor["timers"].is_null()
    });
    let mut live = Vec::new();
    let changed = |live: &[Value], negation: &str| {
        let live = Value::from(live);
        let known = format!(". as $output | select({live} | any(. == $output){negation})");
        backtest(client, name, &[plugin.clone(), jq(&known)])["changed"].take()
    };
    // The queue may be in another group, which gets its messages a little later.
    eventually(
        &format!("all outputs of {name}, seed {seed}"),
        TIMEOUT,
        || {
            live.extend(drain(client, name));
            changed(&live, "") == 0
        },
    );
    assert!(live.len() > 10, "{name}, seed {seed}: {live:?}");
    assert_eq!(
        changed(&live, " | not"),
        live.len(),
        "{name}, seed {seed}: {live:?}"
    );
}

#[test]
fn live_outputs_equal_those_of_a_backtest() {
    let seed = fastrand::u64(..);
    let (mut rng, mut broker) = (fastrand::Rng::with_seed(seed), three_groups());
    let mut client = broker.client();
    topic(&client, "t");
    for (name, plugin) in modes() {
        queue(&client, name);
        subscribe(&client, "t", name, &config(name, &plugin, false));
    }
    for step in 0..STEPS {
        let events = (0..rng.u64(1..4)).map(|at| {
            let mut event = event(["a", "b", "c", "d"][rng.usize(..4)], step * 4 + at);
            event["type"] = json!(["order", "order", "paid"][rng.usize(..3)]);
            event
        });
        post_all(&client, "topics/t", None, events);
        match rng.u32(..100) {
            0..2 => {
                client = broker.kill_and_restart();
            }
            2..5 => relocate(&client, &json!({"topic": "t", "group": rng.u32(1..4)})),
            5..20 => pause(&client, &modes()[rng.usize(..3)], rng.u32(..3) == 0),
            _ => sleep(Duration::from_millis(rng.u64(..40))),
        }
    }
    for mode in modes() {
        pause(&client, &mode, false);
        compare(&client, mode, seed);
    }
    audit(&mut broker);
}
