//! Outbound links.

use std::time::Duration;

use millrace_tests::{assert_contains, cli, eventually};
use serde_json::json;

use super::Site;
use crate::scene::{audit, consume, counter, get, numbered, post_all, queue, relocate};

#[test]
#[ignore = "takes seconds of CPU time; run by tests/run integration"]
fn events_arrive_once_and_in_order_through_cuts_moves_and_restarts() {
    for (remote, kind, name) in [("topic:t", "topic", "t"), ("q", "queue", "q")] {
        let (mut a, mut b) = (Site::start(), Site::start());
        a.post("topics/t", 0..500);
        a.link(&b, &format!("--from-topic t --remote {remote} --start 1"));
        for round in 1..12 {
            a.post("topics/t", round * 500..(round + 1) * 500);
            match round {
                1 | 2 | 3 | 7 => relocate(&b.client, &json!({kind: name, "group": 1 + round % 3})),
                4..=6 => {
                    relocate(&a.client, &json!({"topic": "t", "group": 1 + round % 3}));
                    a.until_at("queues/link.l", "/group", 1 + round % 3);
                }
                8 => {
                    a.kill();
                    a.restart();
                }
                9 => {
                    b.kill();
                    b.restart();
                }
                _ => {
                    b.line.cut();
                    b.line.connect(b.broker.address());
                }
            }
            assert_eq!(a.until("/lag", 0)["incidents"], json!([]));
        }
        b.expect("q", 0..6_000);
        audit(&mut a.broker);
        audit(&mut b.broker);
    }
}

#[test]
fn a_ring_does_not_echo_even_if_a_plugin_removes_the_path() {
    let sites = [Site::start(), Site::start(), Site::start()];
    let strip = r#"--jq del_attr("millracepath")"#;
    for (at, flags) in ["", strip, ""].iter().enumerate() {
        sites[at].link(&sites[(at + 1) % 3], &format!("--from-topic t {flags}"));
    }
    for (number, site) in (0..).zip(&sites) {
        site.post("topics/t", [number]);
        sites.iter().for_each(|it| it.expect("q", [number]));
    }
    for site in &sites {
        site.until_at("live?watch=link:l", "/objects/link:l/echoes", 1);
        site.until("/transferred", 2);
    }
    sites.iter().for_each(|it| it.expect("q", []));
}

#[test]
fn a_filter_keeps_a_link_from_relaying_and_a_plugin_changes_what_leaves() {
    let (a, b, c) = (Site::start(), Site::start(), Site::start());
    a.link(&b, "--from-topic t");
    b.link(
        &c,
        r#"--from-topic t --match {"millracepath":[{"exists":false}]} --jq .*10,.*100"#,
    );
    a.post("topics/t", [1]);
    b.expect("q", [1]);
    b.post("topics/t", [2]);
    c.expect("q", [20, 200]);
    b.client
        .post("/v1/topics/t/messages", &json!({}))
        .expect(200);
    b.post("topics/t", [3]);
    assert_eq!(b.until("/state", "failing")["lag"], 2);
    let doctor = || cli("doctor").server(b.broker.url()).run().stdout;
    let await_failing = |value: &str| {
        eventually("the series", super::TIMEOUT, || {
            b.client
                .get("/metrics/objects?kind=link")
                .text()
                .lines()
                .any(|it| it.starts_with("millrace_link_failing{") && it.ends_with(value))
        });
    };
    assert!(doctor().contains("link l fails with "));
    await_failing(" 1.0");
    b.run("link update l --on-failure park");
    b.until("/incidents/0/code", "parked");
    c.expect("q", [30, 300]);
    b.run("link update l --no-plugin");
    b.post("topics/t", [4]);
    c.expect("q", [4]);
    await_failing(" 0.0");
    assert!(!doctor().contains("link l fails"));
}

#[test]
fn a_rejected_event_stops_the_link_until_it_is_accepted_or_dead_lettered() {
    let (a, b) = (Site::start(), Site::start());
    b.put(
        "topics/t",
        &json!({"schema": {"not": {"enum": [30, 40, 41]}}}),
    );
    a.link(&b, "--from-topic t");
    a.post("topics/t", 0..100);
    let counters = a.until("/error/code", "schema_violation");
    assert_contains(&counters.to_string(), "message 31 of queue link.l");
    b.expect("q", 0..30);
    b.put("topics/t", &json!({"schema": {"not": {"enum": [40, 41]}}}));
    b.expect("q", 30..40);
    queue(&a.client, "dead");
    a.run("link update l --dead-letter dead");
    b.expect("q", 42..100);
    a.expect("dead", [40, 41]);
    assert_eq!(
        a.until("/state", "running")["incidents"][0]["code"],
        "dead_lettered"
    );
}

#[test]
fn a_full_absent_or_partitioned_target_is_waited_for() {
    let (a, b) = (Site::start(), Site::start());
    queue(&a.client, "dead");
    a.link(&b, "--from-topic t --remote small --dead-letter dead");
    a.post("topics/t", 0..50);
    a.until("/error/code", "queue_not_found");
    b.put("queues/small", &json!({"max_entries": 10}));
    a.until("/error/code", "queue_full");
    b.line.cut();
    a.until("/error/code", "unreachable");
    b.put("queues/small", &json!({}));
    b.line.connect(b.broker.address());
    b.expect("small", 0..50);
    b.put("queues/small", &json!({"partitions": 2}));
    a.post("topics/t", [50]);
    a.until("/error/code", "conflicting_settings");
    a.expect("dead", []);
}

#[test]
fn large_delayed_and_equal_events_arrive_whole() {
    let (a, b) = (Site::start(), Site::start());
    b.put("topics/t", &json!({"content_deduplication": true}));
    a.link(&b, "--from-topic t");
    a.client
        .post_as(
            "/v1/topics/t/messages",
            "application/octet-stream",
            &vec![255; 1_048_000],
        )
        .expect(200);
    a.post("topics/t", [1, 1]);
    let events = |site: &Site| {
        Vec::from_iter(
            consume(&site.client, "q", 3)
                .iter_mut()
                .map(|it| it["event"].take()),
        )
    };
    let mut sent = events(&a);
    sent.iter_mut()
        .for_each(|it| it["millracepath"] = get(&a.client, "me")["cluster"].take());
    assert!(sent == events(&b));
    for site in [&a, &b] {
        site.put("queues/q", &json!({"retention_seconds": null}));
    }
    let mut late = numbered(2);
    late["deliverat"] = json!("2100-01-01T00:00:00Z");
    post_all(&a.client, "topics/t", None, [late, numbered(3)]);
    b.expect("q", [3]);
    a.until("/lag", 0);
    assert_eq!(counter(&b.client, "q", "delayed"), 1);
}

#[test]
fn a_paused_link_resumes_at_its_rate_and_counts_what_retention_has_dropped() {
    let (a, b) = (Site::start(), Site::start());
    a.put("topics/t", &json!({"retention_bytes": 2_000}));
    a.link(&b, "--from-topic t --max-per-second 20");
    a.run("link pause --all");
    (0..100).for_each(|it| a.post("topics/t", [it]));
    a.until_at("alarm-states?alarm=link-loses", "/items/0/state", "firing");
    let counters = a.until("/state", "paused");
    assert_eq!(counters["incidents"][0]["code"], "retention");
    let (lost, began) = (
        counters["lost"].as_u64().unwrap(),
        std::time::Instant::now(),
    );
    a.run("link resume l");
    b.expect("q", lost..100);
    assert!(began.elapsed() >= Duration::from_millis(50 * (96 - lost)));
}

#[test]
fn a_redo_replaces_buffered_events_and_corrects_transferred_ones() {
    let (a, b) = (Site::start(), Site::start());
    a.link(&b, "--from-topic t --jq .*10");
    a.post("topics/t", [1]);
    b.expect("q", [10]);
    a.until("/lag", 0);
    b.line.cut();
    a.post("topics/t", [2, 3]);
    a.until_at("queues/link.l", "/counters/ready", 2);
    a.run("link update l --jq .*100");
    let redo = "topics/t/subscriptions/link.l/redo";
    a.client
        .post(&format!("/v1/{redo}"), &json!({"from": {"sequence": 1}}))
        .expect(202);
    a.until_at(redo, "/state", "done");
    a.post("topics/t", [4]);
    b.line.connect(b.broker.address());
    b.expect("q", [100, 200, 300, 400]);
    assert_eq!(a.until("/lag", 0)["lost"], 0);
}
