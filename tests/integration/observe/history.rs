//! Series, history, live values and diagnoses of queues and topics.

use std::collections::BTreeSet;
use std::io::{BufRead as _, BufReader, Write as _};
use std::net::TcpStream;
use std::time::Duration;

use millrace_tests::{
    Broker, Client, Cluster, assert_contains, assert_contains_all, cli, eventually,
};
use serde_json::{Value, json};

use crate::scene::{
    drain, post_all, publish, queue, queue_with, receive, send, settle, subscribe, topic,
};

/// A sample is taken every ten seconds; a busy machine may be late.
const SAMPLE_MAX: Duration = Duration::from_secs(30);

/// Returns the current stats of an object.
fn live_stats(client: &Client, object: &str) -> Value {
    let answer = client.read(&format!("/v1/live?watch={object}"));
    answer["objects"][object].clone()
}

/// Returns the last value of a series in the history.
fn last_in_history(client: &Client, object: &str, series: &str) -> Option<u64> {
    let path = format!("/v1/history?object={object}&series={series}");
    let history = client.read(&path);
    let points = history["objects"][object][series]
        .as_array()
        .expect("points");
    points.iter().rev().find_map(Value::as_u64)
}

#[test]
fn totals_count_messages_in_and_out() {
    let broker = Broker::start();
    let client = broker.client();
    queue(&client, "letters");
    let rule = json!({"dead_letter": {"queue": "letters", "max_receives": 1}});
    queue_with(&client, "work", &rule);
    topic(&client, "orders");
    subscribe(&client, "orders", "all", &json!({"to": {"queue": "work"}}));

    publish(&client, "orders", &json!(1));
    for number in 2..=5 {
        send(&client, "work", &json!(number));
    }
    let messages = receive(&client, "work", 2);
    settle(&client, "work", "ack", &messages[..1], json!({})).expect(200);
    settle(&client, "work", "nack", &messages[1..], json!({})).expect(200);
    client.post("/v1/queues/work/purge", &json!({})).expect(200);

    let work = live_stats(&client, "queue:work");
    let expected = json!({
        "in": 5, "sent": 4, "delivered": 1, "sends": 4, "received": 2, "redelivered": 0, "acks": 1,
        "acked": 1, "dead_lettered": 1, "purged": 3, "ready": 0, "leased": 0,
    });
    for (series, value) in expected.as_object().expect("an object") {
        assert_eq!(&work[series], value, "{series} of {work}");
    }
    assert_eq!(live_stats(&client, "queue:letters")["dead_letters"], 1);
    assert_eq!(live_stats(&client, "topic:orders")["published"], 1);
    assert_eq!(
        live_stats(&client, "queues")["in"],
        6,
        "all queues together"
    );

    // The live stats have exactly the series that `/v1/series` lists.
    let series = client.read("/v1/series");
    let items = series["items"].as_array().expect("a list").iter();
    let items = items.filter(|item| item["object"] == "queue");
    let names: BTreeSet<_> = items.filter_map(|item| item["name"].as_str()).collect();
    let live = work.as_object().expect("an object").keys();
    assert_eq!(names, live.map(String::as_str).collect());
}

#[test]
fn the_history_survives_a_restart() {
    let mut broker = Broker::start();
    let client = broker.client();
    queue(&client, "q");
    (0..3).for_each(|number| drop(send(&client, "q", &json!(number))));
    eventually("a sample", SAMPLE_MAX, || {
        last_in_history(&client, "queue:q", "in") == Some(3)
    });

    broker.stop();
    assert!(broker.data().join("history").is_file());
    broker.restart();

    let client = broker.client();
    assert_eq!(last_in_history(&client, "queue:q", "in"), Some(3));
    assert_eq!(
        live_stats(&client, "queue:q")["in"],
        3,
        "totals are in the rows"
    );

    // A damaged history does not prevent a start.
    broker.stop();
    std::fs::write(broker.data().join("history"), b"nonsense").expect("written");
    broker.restart();
    assert!(broker.log().contains("discarding unreadable history"));
    assert_eq!(last_in_history(&broker.client(), "queue:q", "in"), None);
}

#[test]
fn a_new_leader_has_the_history() {
    let mut cluster = Cluster::start(3);
    let client = cluster.client(1);
    queue(&client, "q");
    (0..5).for_each(|number| drop(send(&client, "q", &json!(number))));
    assert_eq!(drain(&client, "q").len(), 5);
    for node in 1..=3 {
        let client = cluster.client(node);
        eventually("a sample", SAMPLE_MAX, || {
            last_in_history(&client, "queue:q", "acked") == Some(5)
        });
    }

    let leader = cluster.wait("a leader", |cluster| cluster.leader(1));
    cluster.node(leader).kill();
    let next = cluster.wait("another leader", |cluster| {
        cluster.leader(1).filter(|next| *next != leader)
    });

    let client = cluster.client(next);
    let (in_all, acked) = (
        last_in_history(&client, "queue:q", "in"),
        last_in_history(&client, "queue:q", "acked"),
    );
    assert_eq!((in_all, acked), (Some(5), Some(5)));

    eventually("a send", SAMPLE_MAX, || {
        let answer = client.call("POST", "/v1/queues/q/messages", &[], Some(b"6"));
        answer.is_ok_and(|answer| answer.status == 200)
    });
    assert!(live_stats(&client, "queue:q")["in"].as_u64() >= Some(6));
}

#[test]
fn the_live_stream_sends_only_changes() {
    let broker = Broker::start();
    let client = broker.client();
    queue(&client, "q");
    queue(&client, "calm");

    let mut stream = TcpStream::connect(broker.address()).expect("a connection");
    let request = "GET /v1/live?watch=queue:q,queue:calm HTTP/1.0\r\nhost: localhost\r\n\
                   accept: text/event-stream\r\n\r\n";
    stream.write_all(request.as_bytes()).expect("sent");
    let timeout = Some(Duration::from_secs(20));
    stream.set_read_timeout(timeout).expect("a socket");
    let lines = BufReader::new(stream).lines().map_while(Result::ok);
    let mut samples = lines.filter_map(|line| {
        let data = line.strip_prefix("data: ")?.to_owned();
        Some(serde_json::from_str::<Value>(&data).expect("JSON")["objects"].clone())
    });

    let first = samples.next().expect("a sample");
    assert_eq!(
        (&first["queue:q"]["ready"], &first["queue:calm"]["ready"]),
        (&json!(0), &json!(0))
    );

    send(&client, "q", &json!(1));
    let next = samples.next().expect("a sample");
    assert_eq!(
        (&next["queue:q"]["ready"], next.get("queue:calm")),
        (&json!(1), None)
    );
    assert_eq!(next["queue:q"].get("acked"), None, "only what has changed");

    client.delete("/v1/queues/q").expect(204);
    assert_eq!(samples.next().expect("a sample"), json!({"queue:q": null}));
}

#[test]
fn a_diagnosis_names_the_reason_and_what_helps() {
    let broker = Broker::start();
    let client = broker.client();
    let diagnose = |queue: &str| {
        let answer = client.read(&format!("/v1/queues/{queue}/diagnosis"));
        answer["findings"].as_array().expect("findings").clone()
    };

    queue_with(&client, "small", &json!({"max_entries": 2}));
    assert_eq!(diagnose("small")[0]["code"], "empty");

    (0..2).for_each(|number| drop(send(&client, "small", &json!(number))));
    let full = &diagnose("small")[0];
    assert_eq!(
        (&full["code"], &full["severity"]),
        (&json!("full"), &json!("bad"))
    );
    assert_eq!(full["evidence"]["ratio"], 1.0);

    for _ in 0..5 {
        let messages = receive(&client, "small", 2);
        settle(&client, "small", "nack", &messages, json!({})).expect(200);
    }
    let codes: Vec<_> = diagnose("small")
        .iter()
        .map(|finding| finding["code"].clone())
        .collect();
    assert_eq!(codes, ["full", "poison"]);

    let diagnose = cli("queue diagnose small").server(broker.url());
    let output = diagnose.run().stdout;
    assert!(output.starts_with("The queue is full"), "{output}");

    client
        .get("/v1/queues/none/diagnosis")
        .refused(404, "queue_not_found");
}

#[test]
fn a_slow_message_does_not_hide_a_later_one_that_keeps_failing() {
    let broker = Broker::start();
    let client = broker.client();
    queue_with(&client, "q", &json!({"visibility_seconds": 600}));

    send(&client, "q", &json!("slow"));
    assert_eq!(receive(&client, "q", 1).len(), 1);
    send(&client, "q", &json!("failing"));
    for _ in 0..5 {
        let messages = receive(&client, "q", 1);
        settle(&client, "q", "nack", &messages, json!({"delay_seconds": 0})).expect(200);
    }

    let finding = &client.read("/v1/queues/q/diagnosis")["findings"][0];
    assert_eq!(finding["code"], "poison", "{finding}");
    assert_eq!(finding["evidence"]["messages"], 5);
}

#[test]
fn the_backlog_of_a_slow_key_does_not_hide_a_failing_message() {
    // Two cases: a ready message behind a short backlog, and a delayed one behind a long one.
    for (backlog, delay) in [(110, 0), (700, 600)] {
        let broker = Broker::start();
        let client = broker.client();
        queue_with(
            &client,
            "q",
            &json!({"kind": "fifo", "visibility_seconds": 600}),
        );
        let event = |id: u32, key: &str| {
            json!({"specversion": "1.0", "id": id.to_string(), "source": "/s", "type": "t",
                "partitionkey": key})
        };
        let mut events = Vec::from_iter((0..backlog).map(|id| event(id, "slow")));
        events.push(event(backlog, "failing"));
        post_all(&client, "queues/q", None, events);

        assert_eq!(receive(&client, "q", 1)[0]["sequence"], 1);
        for delay in [0, 0, 0, 0, delay] {
            let messages = receive(&client, "q", 1);
            settle(
                &client,
                "q",
                "nack",
                &messages,
                json!({"delay_seconds": delay}),
            )
            .expect(200);
        }

        let diagnosis = client.read("/v1/queues/q/diagnosis").to_string();
        assert_contains(
            &diagnosis,
            &format!("Message {} was received 5 times", backlog + 1),
        );
    }
}

#[test]
fn an_invalid_history_query_is_refused() {
    let broker = Broker::start();
    let client = broker.client();
    queue(&client, "q");
    let many = |count: usize| vec!["queue:q"; count].join(",");

    for (path, status, code) in [
        (
            "history?object=queue:q&series=speed".to_owned(),
            422,
            "unknown_metric",
        ),
        ("history?object=q".to_owned(), 400, "invalid_object"),
        (
            "history?object=queue:none".to_owned(),
            404,
            "queue_not_found",
        ),
        (
            "history?object=topic:none".to_owned(),
            404,
            "topic_not_found",
        ),
        ("history".to_owned(), 400, "too_many_objects"),
        (
            format!("history?object={}", many(21)),
            400,
            "too_many_objects",
        ),
        (format!("live?watch={}", many(201)), 400, "too_many_objects"),
        (
            "history?object=queues&from=yesterday".to_owned(),
            400,
            "invalid_parameter",
        ),
        (
            "history?object=queues&from=2026-01-02T00:00:00Z&to=2026-01-01T00:00:00Z".to_owned(),
            400,
            "invalid_range",
        ),
        (
            "history?object=queues&from=2026-01-01T00:00:00Z&to=2026-01-02T00:00:00Z&step=1"
                .to_owned(),
            400,
            "invalid_range",
        ),
    ] {
        client.get(&format!("/v1/{path}")).refused(status, code);
    }

    let long =
        client.read("/v1/history?object=queues&from=2026-01-01T00:00:00Z&to=2026-01-14T00:00:00Z");
    assert!(long["step_seconds"].as_u64() >= Some(1_800), "{long}");
}

#[test]
fn prometheus_gets_the_series_of_single_objects() {
    let broker = Broker::start();
    let client = broker.client();
    for name in ["orders-eu", "orders-us", "other"] {
        queue(&client, name);
    }
    send(&client, "orders-eu", &json!(1));
    topic(&client, "t");

    let text = client
        .get("/metrics/objects?match=orders-*&limit=1")
        .with(200)
        .text();
    assert_contains_all(
        &text,
        &[
            "# TYPE millrace_queue_in_total counter",
            "millrace_queue_in_total{queue=\"orders-eu\",how=\"sent\"} 1",
            "millrace_queue_entries{queue=\"orders-eu\",state=\"ready\"} 1",
            "millrace_objects_omitted 1",
        ],
    );
    assert!(!text.contains("orders-us") && !text.contains("other"));

    let topics = client.get("/metrics/objects?kind=topic").with(200).text();
    assert_contains(&topics, "millrace_topic_retained_events{topic=\"t\"} 0");
}
