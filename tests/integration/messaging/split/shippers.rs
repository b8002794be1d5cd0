//! The contract for log shippers, which read only the status, and repeat or drop a whole request.

use std::iter;
use std::ops::Range;
use std::thread;
use std::time::Duration;

use millrace_tests::{Broker, Client, Cluster, TestResponse, cli, eventually};
use serde_json::{Value, json};

use super::{QUEUE, TOPIC, post};
use crate::scene::{counter, drain, get, jq, queue, queue_with, subscribe, three_groups, topic};

const SOON: Duration = Duration::from_secs(60);

fn lines(numbers: Range<u64>) -> String {
    Vec::from_iter(numbers.map(|number| format!("{{\"n\":{number}}}"))).join("\n")
}

/// Creates the topic `t`, and subscribes the queues to it.
fn fan_out(client: &Client, queues: &[(&str, Value)]) {
    topic(client, "t");
    for (name, config) in queues {
        queue_with(client, name, config);
        subscribe(client, "t", name, &json!({"to": {"queue": name}}));
    }
}

fn drained_numbers(client: &Client, queue: &str) -> Vec<u64> {
    let batches = iter::repeat_with(|| drain(client, queue));
    let records = batches.take_while(|batch| !batch.is_empty()).flatten();
    Vec::from_iter(records.map(|record| record["n"].as_u64().unwrap()))
}

fn counts(response: &TestResponse) -> [u64; 3] {
    let summary = response.json();
    ["accepted", "duplicates", "refused"].map(|name| summary[name].as_u64().unwrap())
}

#[test]
fn a_request_gets_into_a_small_queue_whole_or_not_at_all() {
    for size in [5, 2_500] {
        let broker = Broker::start();
        let client = broker.client();
        fan_out(
            &client,
            &[("small", json!({"max_entries": 2})), ("all", json!({}))],
        );

        post(&client, TOPIC, &[], &lines(0..size)).expect(200);
        let second = lines(size..2 * size);
        post(&client, TOPIC, &[], &second).fails(429, "queue_full");
        assert_eq!(drained_numbers(&client, "small"), Vec::from_iter(0..size));

        post(&client, TOPIC, &[], &second).expect(200);
        eventually("all records", SOON, || {
            counter(&client, "all", "ready") == 2 * size
        });
        assert_eq!(drained_numbers(&client, "all"), Vec::from_iter(0..2 * size));
    }
}

#[test]
fn a_refusal_keeps_the_result_of_each_record() {
    let broker = Broker::start();
    let client = broker.client();
    fan_out(&client, &[("q", json!({"max_entries": 1}))]);
    post(&client, TOPIC, &[], "0").expect(200);

    let refusal = post(&client, TOPIC, &[], "1\n{\n2")
        .fails(429, "queue_full")
        .json();
    let results = refusal["messages"].as_array().unwrap().iter();
    let results = Value::from_iter(results.map(|it| json!([it["line"], it["error"]["code"]])));
    assert_eq!(
        results,
        json!([[1, "queue_full"], [2, "malformed_json"], [3, "queue_full"]])
    );
}

#[test]
fn a_full_queue_refuses_a_large_request_only_if_a_record_goes_there() {
    let broker = Broker::start();
    let client = broker.client();
    fan_out(&client, &[("all", json!({}))]);
    queue_with(&client, "rare", &json!({"max_entries": 1}));
    let filter = json!({"scope": "data", "match": {"n": [2_400]}});
    subscribe(
        &client,
        "t",
        "rare",
        &json!({"filter": filter, "to": {"queue": "rare"}}),
    );
    post(&client, TOPIC, &[], &lines(2_400..2_401)).expect(200);

    post(&client, TOPIC, &[], &lines(0..2_500)).refused(429, "queue_full");
    post(&client, TOPIC, &[], &lines(0..2_000)).expect(200);
    assert_eq!(
        get(&client, "topics/t?usage=true")["counters"]["published"],
        2_001
    );
}

#[test]
fn sends_are_whole_also_to_a_partitioned_queue() {
    for partitions in [1, 3] {
        let broker = three_groups();
        let client = broker.client();
        queue_with(
            &client,
            "q",
            &json!({"max_entries": 3, "partitions": partitions}),
        );

        post(&client, QUEUE, &[], &lines(0..1_500)).expect(200);
        post(&client, QUEUE, &[], &lines(0..1_500)).fails(429, "queue_full");
        assert_eq!(counter(&client, "q", "ready"), 1_500);

        // A small request without keys goes to one partition, which may still have capacity.
        let statuses = [(); 6].map(|()| post(&client, QUEUE, &[], &lines(0..100)).status);
        let taken = statuses.iter().filter(|status| **status == 200).count() as u64;
        assert!(taken < partitions, "{statuses:?}");
        assert_eq!(counter(&client, "q", "ready"), 1_500 + 100 * taken);
    }
}

#[test]
fn a_rate_limit_and_a_key_cover_all_parts() {
    let broker = Broker::start();
    let client = broker.client();
    queue_with(&client, "q", &json!({"max_sent_per_second": 10}));
    let key = [("idempotency-key", "k")];

    for _ in 0..2 {
        let response = post(&client, QUEUE, &key, &lines(0..2_500)).with(200);
        assert_eq!(counts(&response), [2_500, 0, 0]);
    }
    post(&client, QUEUE, &[], &lines(0..2_500)).refused(429, "rate_limited");
    assert_eq!(counter(&client, "q", "ready"), 2_500);
}

#[test]
fn equal_bodies_are_not_taken_for_repeats() {
    let broker = Broker::start();
    let client = broker.client();
    queue(&client, "q");
    for body in [lines(0..1), lines(0..1), lines(0..1_200), lines(0..1_200)] {
        post(&client, QUEUE, &[], &body).expect(200);
    }
    assert_eq!(counter(&client, "q", "ready"), 2_402);
}

#[test]
#[ignore = "takes seconds of CPU time; run by tests/run integration"]
fn a_repeat_skips_the_parts_before_a_failed_admission() {
    let broker = Broker::start();
    let client = broker.client();
    fan_out(&client, &[("q", json!({}))]);
    let failing = jq("if .n == 1500 then last(range(1e12)) else . end");
    client.update("/v1/topics/t", &json!({"admission": {"plugin": failing}}));

    let body = lines(0..2_100);
    for _ in 0..2 {
        let response = post(&client, TOPIC, &[], &body).fails(503, "admission_failed");
        assert_eq!(counts(&response), [1_000, 0, 1_100]);
    }
    client.update("/v1/topics/t", &json!({}));
    post(&client, TOPIC, &[], &body).expect(200);
    eventually("all records", SOON, || {
        counter(&client, "q", "ready") >= 2_100
    });
    assert_eq!(drained_numbers(&client, "q"), Vec::from_iter(0..2_100));
}

#[test]
fn each_record_is_stored_once_although_the_leader_is_killed() {
    let mut cluster = Cluster::start(3);
    fan_out(
        &cluster.client(1),
        &[("q", json!({"max_entries": 1_000_000}))],
    );
    let group = get(&cluster.client(1), "topics/t")["group"]
        .as_u64()
        .unwrap();
    let leader = cluster.wait("a leader", |cluster| cluster.leader(group));
    let survivor = leader % 3 + 1;
    let shipper = Client::patient(&cluster.url(survivor), SOON);
    let client = Client::retrying(&cluster.url(survivor));

    thread::scope(|scope| {
        scope.spawn(|| {
            for start in [0, 4_000] {
                let body = lines(start..start + 4_000);
                eventually("a chunk", SOON, || {
                    post(&shipper, TOPIC, &[], &body).status == 200
                });
            }
        });
        eventually("the first part", SOON, || {
            counter(&client, "q", "ready") > 0
        });
        cluster.node(leader).kill();
    });
    assert_eq!(counter(&client, "q", "ready"), 8_000);
}

#[test]
fn a_summary_fits_in_two_kilobytes_whatever_fails() {
    let broker = Broker::start();
    let client = broker.client();
    let long_name = "\u{1}\"".repeat(400);
    let schema = json!({"properties": {"n": {"maximum": 9}}, "additionalProperties": false});
    client.create("/v1/topics/t", &json!({ "schema": schema }));
    let summary = format!("{TOPIC}&summary=true");
    let strange = vec![json!({ long_name: 1 }).to_string(); 50].join("\n");
    let long_parameter = format!("{summary}&{}=1", "x".repeat(3_000));

    for (path, body, status, expected) in [
        (&*summary, lines(0..10), 200, Some([10, 0, 0])),
        (&summary, lines(0..200), 200, Some([10, 0, 190])),
        (TOPIC, lines(0..1_001), 200, Some([10, 0, 991])),
        (&summary, strange, 422, Some([0, 0, 50])),
        (&long_parameter, lines(0..1), 400, None),
    ] {
        let response = post(&client, path, &[], &body).with(status);
        assert!(response.text().len() < 1_600, "{}", response.text());
        if let Some(expected) = expected {
            assert_eq!(counts(&response), expected);
        }
    }

    let first = |body: &str| post(&client, &summary, &[], body).json()["messages"][0].take();
    assert_eq!(first(&lines(0..20))["line"], 11);
    assert_eq!(first(r#"[{"n": 1}, {"n": 10}]"#)["item"], 2);
    assert_eq!(first(r#"{"n": 1} {"n": 2}{"n": 10}"#)["item"], 3);
    post(&client, &format!("{summary}&explain=true"), &[], "1").refused(400, "invalid_parameter");
}

#[test]
fn an_ordered_split_stops_in_the_part_of_its_first_refusal() {
    let broker = Broker::start();
    let client = broker.client();
    queue(&client, "q");
    let body = [lines(0..1_200), "{".to_owned(), lines(0..1_200)].join("\n");

    let response = post(&client, &format!("{QUEUE}&ordered=true"), &[], &body).with(200);
    assert_eq!(counts(&response), [1_200, 0, 1_201]);
    assert_eq!(counter(&client, "q", "ready"), 1_200);
}

#[test]
fn the_doctor_names_a_topic_that_refused_a_whole_request_on_any_node() {
    let cluster = Cluster::start(3);
    let [first, second] = [1, 2].map(|node| cluster.client(node));
    fan_out(&first, &[("q", json!({}))]);
    post(&first, TOPIC, &[], &lines(0..100)).expect(200);
    post(&second, TOPIC, &[], &"1\n".repeat(400_000)).refused(413, "batch_too_large");

    let report = cli("doctor").server(&cluster.url(1)).run().text();
    assert!(report.contains("topic t refused 1 request"), "{report}");
    let refused = "millrace_events_refused_total{code=\"batch_too_large\"}";
    assert_eq!(second.metric(refused), 1);
}

#[test]
fn the_doctor_names_a_topic_that_refused_every_record_of_a_split() {
    let broker = Broker::start();
    let client = broker.client();
    topic(&client, "t");
    let doctor = || broker.cli("doctor").run().text();

    post(&client, TOPIC, &[], "1\nplain text").expect(200);
    assert!(!doctor().contains("topic t refused 1 request"));
    post(&client, TOPIC, &[], "plain\ntext").expect(400);
    assert!(doctor().contains("topic t refused 1 request"));
}

#[test]
fn before_format_6_a_split_is_an_ordinary_batch() {
    let broker = Broker::start_with_flags(&["--format-version-max", "5"]);
    let client = broker.client();
    queue(&client, "q");

    post(&client, QUEUE, &[], &lines(0..1_001)).refused(413, "batch_too_large");
    let response = post(&client, &format!("{QUEUE}&summary=true"), &[], &lines(0..3)).with(200);
    assert_eq!(counts(&response), [3, 0, 0]);
}
