//! A bad change that the release rolls back, and that the upgraded cluster redoes.

use std::ops::Range;

use millrace_tests::scene::{consume, counter, move_to, numbers, queue, subscribe, topic};
use millrace_tests::{Client, cli};
use serde_json::{Value, json};

/// The numbers of the events before the change, during it, and after its rollback.
const BEFORE: Range<u64> = 0..30;
const DURING: Range<u64> = 30..330;
const AFTER: Range<u64> = 330..360;

/// An event's subject, and so its right queue, is its number modulo 3 as an index into these.
const SUBJECTS: [&str; 3] = ["home", "light", "heavy"];
const QUEUES: [&str; 3] = ["cargo-van", "cargo-air", "cargo-rail"];

fn subscription(subjects: &[&str], to: &Value) -> Value {
    json!({"filter": {"match": {"subject": subjects}}, "to": to})
}

fn publish(client: &Client, range: Range<u64>) {
    let events = range.map(|number| {
        json!({"specversion": "1.0", "id": number.to_string(), "source": "/shop", "type": "cargo",
            "subject": SUBJECTS[number as usize % 3], "data": number})
    });
    let batch = events.collect();
    client
        .post_batch("/v1/topics/cargo/messages", &batch)
        .expect(200);
}

/// Returns the number of the change. It has sent the events for `cargo-van` to `cargo-rail`, and
/// dropped those for `cargo-air` behind a second topic.
pub(super) fn make_and_roll_back(client: &Client) -> u64 {
    // One queue is in the group of the topics, and the others are not.
    for (group, name) in (1..).zip(QUEUES) {
        queue(client, name);
        move_to(client, ("queue", name), group);
    }
    for name in ["cargo", "cargo-abroad"] {
        topic(client, name);
        move_to(client, ("topic", name), 1);
    }

    let [van, air, rail] = QUEUES.map(|name| json!({"queue": name}));
    let abroad = json!({"topic": "cargo-abroad"});
    for (topic, name, config) in [
        ("cargo-abroad", "light", subscription(&["light"], &air)),
        ("cargo-abroad", "heavy", subscription(&["heavy"], &rail)),
        ("cargo", "home", subscription(&["home"], &van)),
        ("cargo", "abroad", subscription(&SUBJECTS[1..], &abroad)),
    ] {
        subscribe(client, topic, name, &config);
    }
    publish(client, BEFORE);

    let members = json!([
        {"topic": "cargo-abroad", "subscription": "light", "config": subscription(&["lite"], &air)},
        {"topic": "cargo", "subscription": "home", "config": subscription(&["home"], &rail)},
    ]);
    let change = client.post("/v1/changes", &json!({"members": members}));
    let number = change.with(201).json()["number"].as_u64().unwrap();
    publish(client, DURING);

    client.invoke(&format!("/v1/changes/{number}/rollback"), &json!({}));
    publish(client, AFTER);
    number
}

/// Redoes the change twice. Each event must then be in its right queue, once.
pub(super) fn run_and_check(url: &str, number: u64) {
    let client = Client::retrying(url);
    let waiting = || QUEUES.map(|name| counter(&client, name, "ready"));
    let redo = || {
        let command = cli(&format!("redo {number} --output json"));
        command.server(url).run().exits(0).json()
    };

    // `each` events belong in each queue, and `wrong` of them were published during the change.
    let each = AFTER.end / 3;
    let wrong = (DURING.end - DURING.start) / 3;
    assert_eq!(waiting(), [each - wrong, each - wrong, each + wrong]);

    let report = redo();
    assert_eq!(report["changed"], 2 * wrong, "{report}");
    let counts = QUEUES.map(|name| sent_and_retracted(&report, name));
    assert_eq!(counts, [(wrong, 0), (wrong, 0), (0, wrong)], "{report}");

    let repeat = redo();
    assert_eq!(repeat["changed"], 0, "{repeat}");
    assert_eq!(waiting(), [each; 3]);

    for (first, name) in (0..).zip(QUEUES) {
        let mut delivered = numbers(&consume(&client, name, each as usize));
        delivered.sort_unstable();

        let expected: Vec<_> = (first..AFTER.end).step_by(3).collect();
        assert_eq!(delivered, expected, "{name}");
    }
}

fn sent_and_retracted(report: &Value, queue: &str) -> (u64, u64) {
    let rows = report["queues"].as_array().unwrap();
    let row = rows.iter().find(|row| row["queue"] == queue);
    let row = row.unwrap_or_else(|| panic!("no {queue} in {report}"));

    let count = |field: &str| row[field].as_u64().unwrap();
    (count("sent"), count("retracted"))
}
