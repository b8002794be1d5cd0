//! A canary with open windows, which must outlast an upgrade and the switch of the format.

use std::time::Duration;

use millrace_tests::scene::{consume, get, numbered, post_all, queue, ready, subscribe, topic};
use millrace_tests::{Client, eventually};
use serde_json::{Value, json};

const KEYS: u64 = 16;

/// The topic's leader may still be compiling the plugins, in competition with the load.
const COMPILE_MAX: Duration = Duration::from_secs(300);

/// Windows of three events, whose outputs name their version.
fn stages(name: &str) -> Value {
    let window = json!({"mode": "batch", "seconds": 86_400, "count": 3});
    let last = json!({"expression": format!(r#"{{by: "{name}", items: .}}"#)});
    json!([
        {"name": "window", "version": "1.0.0", "config": window},
        {"name": "jq", "version": "1.1.0", "config": last},
    ])
}

/// Adds one event to the window of each key, for each of `rounds`.
pub(super) fn fill(client: &Client, rounds: std::ops::Range<u64>) {
    let events = (rounds.start * KEYS..rounds.end * KEYS).map(numbered);
    post_all(client, "topics/windows", None, events);
}

/// The version that has delivered the window of each key, which began in this round.
fn delivered(client: &Client, round: u64) -> Vec<Value> {
    eventually("a window", COMPILE_MAX, || ready(client, "windows") != 0);
    let mut outputs = consume(client, "windows", KEYS as usize);
    outputs.sort_by_key(|it| it["event"]["data"]["items"][0].as_u64());
    let versions = (round * KEYS..).zip(outputs).map(|(first, mut message)| {
        let mut data = message["event"]["data"].take();
        assert_eq!(
            data["items"],
            json!([first, first + KEYS, first + 2 * KEYS])
        );
        data["by"].take()
    });
    versions.collect()
}

/// Starts the canary, and returns the version of each key. Each key then has an open window.
pub(super) fn open(client: &Client) -> Vec<Value> {
    topic(client, "windows");
    queue(client, "windows");
    let canary = json!({"plugins": stages("new"), "share_percent": 50});
    let config = json!({"run": "from_events", "plugins": stages("old"), "canary": canary,
        "to": {"queue": "windows"}});
    subscribe(client, "windows", "s", &config);
    fill(client, 0..3);
    let versions = delivered(client, 0);
    assert!(versions.contains(&json!("old")) && versions.contains(&json!("new")));
    fill(client, 3..4);
    versions
}

/// Completes the windows, which have two events by now.
pub(super) fn close(client: &Client, versions: &[Value]) {
    let listed = get(client, "topics/windows/subscriptions/s/versions");
    let new = versions.iter().filter(|it| *it == "new").count();
    assert_eq!(listed["items"][0]["timers"], new, "{listed}");
    fill(client, 5..6);
    assert_eq!(delivered(client, 3), versions);
}
