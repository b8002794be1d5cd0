//! Searches of topics and queues.

use millrace_tests::{Broker, assert_contains, eventually};
use serde_json::json;

use super::{TIMEOUT, cli, items, scan, sum};
use crate::scene::{
    get, numbered, numbers, post_all, queue, queue_with, ready, receive, relocate, subscribe,
    three_groups, topic,
};

#[test]
fn a_search_resumes_after_a_move_and_a_restart_and_ignores_later_events() {
    let mut broker = three_groups();
    let client = broker.client();
    topic(&client, "t");
    queue(&client, "t-q");
    subscribe(&client, "t", "s", &json!({"to": {"queue": "t-q"}}));
    for batch in 0..3 {
        post_all(
            &client,
            "topics/t",
            None,
            (batch * 500..(batch + 1) * 500).map(numbered),
        );
    }
    receive(&client, "t-q", 100);
    let mut body = json!({"filter": {"match": {"partitionkey": ["3"]}}, "limit": 40});
    let firsts = ["topics/t/search", "queues/t-q/search"]
        .map(|path| (path, client.invoke(&format!("/v1/{path}"), &body)));
    post_all(&client, "topics/t", None, (1500..1600).map(numbered));
    relocate(&client, &json!({"topic": "t", "group": 2}));
    relocate(&client, &json!({"queue": "t-q", "group": 3}));
    broker.kill_and_restart();
    for (path, first) in firsts {
        body["after"] = first["next"].clone();
        let pages = [vec![first], scan(&broker.client(), path, body.clone())].concat();
        assert_eq!(
            numbers(&items(&pages)),
            Vec::from_iter((3..1500).step_by(16)),
            "{path}"
        );
        assert_eq!(sum(&pages, "scanned"), 1500);
        assert_eq!(sum(&pages[..1], "remaining"), sum(&pages[1..], "scanned"));
    }
    let found = cli(
        broker.url(),
        &[
            "topic",
            "search",
            "t",
            "--match",
            r#"{"id": ["1234", "1235"]}"#,
            "--limit",
            "1",
        ],
    )
    .unwrap();
    assert_contains(&found, "more: --after 1236-365");
}

#[test]
fn a_time_range_selects_in_topics_and_in_all_partitions() {
    let broker = three_groups();
    let client = broker.client();
    topic(&client, "t");
    queue_with(
        &client,
        "q",
        &json!({"partitions": 3, "deduplication_by_key": true, "kind": "fifo"}),
    );
    subscribe(&client, "t", "s", &json!({"to": {"queue": "q"}}));
    let times = [0, 1, 2].map(|batch| {
        std::thread::sleep(std::time::Duration::from_millis(300));
        post_all(
            &client,
            "topics/t",
            None,
            (batch * 32..(batch + 1) * 32).map(numbered),
        );
        let event = get(&client, &format!("topics/t/events/{}", batch * 32 + 1));
        let at = millrace_model::Timestamp::read(event["accepted_at"].as_str().unwrap()).unwrap();
        millrace_model::Timestamp(at.0 - 150).to_string()
    });
    eventually("the deliveries", TIMEOUT, || ready(&client, "q") == 96);
    for (path, scanned) in [("topics/t/search", 32), ("queues/q/search", 96)] {
        let pages = scan(
            &client,
            path,
            json!({"from_time": times[1], "to_time": times[2], "limit": 5}),
        );
        let mut found = numbers(&items(&pages));
        found.sort_unstable();
        assert_eq!(
            (found, sum(&pages, "scanned")),
            (Vec::from_iter(32..64), scanned)
        );
    }
}

#[test]
fn a_bad_search_names_its_cause() {
    let broker = Broker::start();
    let client = broker.client();
    topic(&client, "t");
    queue(&client, "t");
    for kind in ["topics/t", "queues/t"] {
        post_all(&client, kind, None, [numbered(1)]);
        let path = format!("{kind}/search");
        for (body, cause) in [
            (json!({"filter": {}}), "/filter"),
            (json!({"limit": 0}), "/limit"),
            (json!({"after": "7"}), "/after"),
            (json!({"from_time": "noon"}), "/from_time"),
            (
                json!({"from_time": "2030-01-01T00:00:00Z", "to_time": "2020-01-01T00:00:00Z"}),
                "/to_time",
            ),
            (json!({"filtr": 1}), "filtr"),
        ] {
            let response = client.post(&format!("/v1/{path}"), &body);
            assert_eq!(response.status / 100, 4);
            assert_contains(&response.text(), cause);
        }
        for (sequence, count) in [(0, 1), (u64::MAX, 0)] {
            assert_eq!(
                items(&scan(
                    &client,
                    &path,
                    json!({"after": format!("{sequence}-{}", u64::MAX)})
                ))
                .len(),
                count
            );
        }
    }
    assert_contains(
        &client
            .post(
                "/v1/queues/t/dead-letters/purge",
                &json!({"dead_letter": {"sequences": []}}),
            )
            .text(),
        "out_of_range",
    );
    assert_eq!(
        sum(
            &scan(&client, "queues/t/dead-letters/purge", json!({})),
            "processed"
        ),
        0
    );
}
