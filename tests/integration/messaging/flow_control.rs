//! Flow control for worker pools: pauses, limits on leases, `max_per_key` and ordered batches.

use std::time::Duration;

use millrace_tests::{
    Broker, Client, Cluster, Endpoint, TestResponse, assert_contains, eventually,
};
use serde_json::{Value, json};

use crate::scene::{
    counter, get, queue, queue_with, receive, receive_with, settle, subscribe, topic,
};

const TIMEOUT: Duration = Duration::from_secs(60);

/// An event whose key is the first letter of its id.
fn event(id: &str) -> Value {
    json!({"specversion": "1.0", "id": id, "source": "/", "type": "t", "partitionkey": &id[..1]})
}

fn post_batch(client: &Client, path: &str, key: Option<&str>, events: &[Value]) -> TestResponse {
    let mut headers = vec![("content-type", "application/cloudevents-batch+json")];
    headers.extend(key.map(|key| ("idempotency-key", key)));
    client.send("POST", path, &headers, json!(events).to_string().as_bytes())
}

fn send(client: &Client, queue: &str, ids: &str) {
    let events = Vec::from_iter(ids.split(' ').map(event));
    post_batch(
        client,
        &format!("/v1/queues/{queue}/messages"),
        None,
        &events,
    )
    .expect(200);
}

fn ids(messages: &[Value]) -> String {
    let ids = messages
        .iter()
        .map(|it| it["event"]["id"].as_str().unwrap());
    Vec::from_iter(ids).join(" ")
}

/// Receives and acks all that is ready.
fn consume(client: &Client, queue: &str) -> Vec<Value> {
    let messages = receive(client, queue, 100);
    settle(client, queue, "ack", &messages, json!({})).expect(200);
    messages
}

/// The id of each event of a batch, with its error code if it was refused.
fn results(response: &TestResponse) -> String {
    let result = |it: &Value| {
        let code = it["error"]["code"].as_str().unwrap_or("ok");
        format!("{}:{code}", it["id"].as_str().unwrap())
    };
    Vec::from_iter(
        response.json()["messages"]
            .as_array()
            .unwrap()
            .iter()
            .map(result),
    )
    .join(" ")
}

fn first_finding(client: &Client, queue: &str) -> Value {
    get(client, &format!("queues/{queue}/diagnosis"))["findings"][0]["code"].clone()
}

/// Starts a long poll, runs `release`, and returns what the poll gets.
fn woken_by(client: &Client, queue: &str, release: impl FnOnce()) -> Vec<Value> {
    std::thread::scope(|scope| {
        let request = json!({"max": 10, "wait_seconds": 25});
        let poll = scope.spawn(move || receive_with(client, queue, &request));
        std::thread::sleep(Duration::from_millis(300));
        assert!(!poll.is_finished());
        release();
        poll.join().unwrap()
    })
}

#[test]
fn a_paused_queue_accepts_messages_and_a_resume_wakes_its_consumers() {
    let broker = Broker::start();
    let client = broker.client();
    for (name, config) in [("one", json!({})), ("split", json!({"partitions": 2}))] {
        queue_with(&client, name, &config);
        let paused = broker.cli(&format!("queue pause {name}")).ok();
        assert_eq!(paused.trim(), format!("queue {name} paused"));
        // Another update keeps the pause.
        broker
            .cli(&format!("queue update {name} --visibility-seconds 600"))
            .ok();
        send(&client, name, "a1");
        assert_eq!(ids(&receive(&client, name, 10)), "");
        assert_eq!(first_finding(&client, name), "queue_paused");
        let shown = broker.cli(&format!("queue show {name}")).ok();
        assert!(
            shown.lines().next().unwrap().ends_with("; paused"),
            "{shown}"
        );
        let empty = broker.cli(&format!("receive {name}")).run().text();
        assert!(empty.contains("is paused"), "{empty}");
        eventually("the account's diagnosis to list the pause", TIMEOUT, || {
            let findings = get(&client, "diagnosis")["findings"].clone();
            let is_it = |it: &Value| it["code"] == "queue_paused" && it["name"] == name;
            findings.as_array().unwrap().iter().any(is_it)
        });
        let resume = || drop(broker.cli(&format!("queue resume {name}")).ok());
        assert_eq!(ids(&woken_by(&client, name, resume)), "a1");
    }
}

#[test]
fn limits_hold_over_all_nodes_and_an_ack_wakes_a_consumer() {
    let cluster = Cluster::start(3);
    let [one, two, three] = [1, 2, 3].map(|node| cluster.client(node));
    let mut config = json!({"kind": "fair", "visibility_seconds": 600, "max_leased_per_key": 2});
    queue_with(&one, "jobs", &config);
    send(&one, "jobs", "a1 a2 a3 a4 b1");
    let held = receive(&two, "jobs", 10);
    assert_eq!((held.len(), receive(&three, "jobs", 10).len()), (3, 0));
    assert_eq!(first_finding(&three, "jobs"), "keys_limited");
    let ack = |id: &str| {
        let message = held.iter().find(|it| it["event"]["id"] == id).unwrap();
        one.post(
            "/v1/queues/jobs/ack",
            &json!({"receipts": [message["receipt"]]}),
        )
        .expect(200);
    };
    assert_eq!(ids(&woken_by(&three, "jobs", || ack("a1"))), "a3");

    config["max_leased"] = json!(3);
    one.put("/v1/queues/jobs", &config).expect(200);
    send(&two, "jobs", "c1 c2");
    assert_eq!(first_finding(&two, "jobs"), "queue_limited");
    assert_eq!(ids(&woken_by(&two, "jobs", || ack("b1"))), "c1");
}

#[test]
fn max_per_key_works_through_every_node_and_spares_the_messages_behind_a_bad_one() {
    let cluster = Cluster::start(3);
    let client = cluster.client(1);
    queue_with(&client, "dead", &json!({"kind": "fifo"}));
    let dead_letter = json!({"queue": "dead", "max_receives": 1});
    let config = json!({"kind": "fifo", "visibility_seconds": 600, "dead_letter": dead_letter});
    queue_with(&client, "jobs", &config);
    for node in 1..=3 {
        let client = cluster.client(node);
        send(&client, "jobs", "a1 a2 a3 b1");
        let request = |ack: &[Value]| {
            let ack = Vec::from_iter(ack.iter().map(|it| &it["receipt"]));
            json!({"max": 10, "max_per_key": 1, "ack": ack})
        };
        let first = receive_with(&client, "jobs", &request(&[]));
        assert_eq!(ids(&first), "a1 b1");
        let second = receive_with(&client, "jobs", &request(&first));
        assert_eq!(ids(&second), "a2");
        let nack = json!({"receipts": [second[0]["receipt"]], "reason": "no such customer"});
        client.post("/v1/queues/jobs/nack", &nack).expect(200);
        assert_eq!(ids(&consume(&client, "jobs")), "a3");
        let dead = consume(&client, "dead");
        assert_eq!(ids(&dead), "a2");
        assert_eq!(dead[0]["dead_letter"]["detail"], "no such customer");
    }
}

#[test]
fn max_per_key_is_refused_for_other_kinds_before_anything_is_acked() {
    let broker = Broker::start();
    let client = broker.client();
    queue_with(
        &client,
        "jobs",
        &json!({"kind": "fair", "visibility_seconds": 600}),
    );
    send(&client, "jobs", "a1");
    let receipt = &receive(&client, "jobs", 1)[0]["receipt"];
    let request = json!({"max_per_key": 1, "ack": [receipt]});
    client
        .post("/v1/queues/jobs/receive", &request)
        .fails(422, "conflicting_settings");
    client
        .get("/v1/queues/jobs/stream?max_per_key=1")
        .fails(422, "conflicting_settings");
    assert_eq!(counter(&client, "jobs", "leased"), 1);
    let api = client.read("/openapi.json");
    let stream = &api["paths"]["/v1/queues/{queue}/stream"]["get"];
    assert!(stream["responses"]["422"].is_object());
}

#[test]
fn an_untried_receive_passes_over_failed_messages_in_every_partition() {
    let broker = Broker::start();
    let client = broker.client();
    for kind in ["standard", "fifo", "fair"] {
        let mut config = json!({"kind": kind, "partitions": 2, "visibility_seconds": 600});
        if kind != "standard" {
            config["deduplication_by_key"] = json!(true);
        }
        queue_with(&client, kind, &config);
        let path = format!("/v1/queues/{kind}/receive");
        let untried = |fields: Value| {
            let mut request = fields;
            request["untried"] = json!(true);
            request["max"] = json!(10);
            receive_with(&client, kind, &request)
        };

        send(&client, kind, "a1 b1 c1 d1");
        let mut failed = Vec::new();
        while failed.len() < 4 {
            let messages = untried(json!({"visibility_seconds": 0}));
            assert!(!messages.is_empty(), "{kind}: only {}", ids(&failed));
            failed.extend(messages);
        }
        assert_eq!(ids(&untried(json!({}))), "");

        // A repeated attempt gets its messages again, and an ack goes first.
        send(&client, kind, "e1");
        let named = json!({"attempt": "the-same-name"});
        assert_eq!(ids(&untried(named.clone())), "e1");
        let repeated = untried(named);
        assert_eq!(ids(&repeated), "e1");
        assert_eq!(ids(&untried(json!({"ack": [repeated[0]["receipt"]]}))), "");
        assert_eq!(counter(&client, kind, "leased"), 0);
        assert_eq!(counter(&client, kind, "ready"), 4);

        client
            .post(&path, &json!({"untried": true, "wait_seconds": 1}))
            .fails(422, "conflicting_settings");
    }
}

#[test]
fn an_ordered_batch_stops_at_its_first_refused_event() {
    let broker = Broker::start_with_one_group();
    let client = broker.client();
    queue_with(
        &client,
        "jobs",
        &json!({"max_entries": 2, "max_message_bytes": 500}),
    );
    topic(&client, "t");
    client.update("/v1/topics/t", &json!({"max_message_bytes": 500}));
    subscribe(&client, "t", "s", &json!({"to": {"queue": "jobs"}}));
    let mut large = event("a2");
    large["data"] = json!("x".repeat(600));
    for place in ["topics/t", "queues/jobs"] {
        let path = format!("/v1/{place}/messages?ordered=true");
        let events = [event("a1"), large.clone(), event("a3")];
        for key in [None, Some("first")] {
            let expected = "a1:ok a2:message_too_large a3:not_attempted";
            assert_eq!(results(&post_batch(&client, &path, key, &events)), expected);
            assert_eq!(ids(&consume(&client, "jobs")), "a1");
        }
        let plain = post_batch(
            &client,
            &format!("/v1/{place}/messages"),
            Some("first"),
            &events,
        );
        assert!(results(&plain).ends_with("a3:not_attempted"));
        // The retry gets the first results, although the queue has space by then.
        let events = ["a1", "a2", "a3", "a4"].map(event);
        for stored in ["a1 a2", ""] {
            let response = post_batch(&client, &path, Some("second"), &events);
            assert_eq!(
                results(&response),
                "a1:ok a2:ok a3:queue_full a4:not_attempted"
            );
            assert_eq!(ids(&consume(&client, "jobs")), stored);
        }
    }
}

#[test]
fn no_event_of_an_ordered_batch_overtakes_one_whose_other_queue_is_full() {
    let broker = Broker::start_with_one_group();
    let client = broker.client();
    queue(&client, "ledger");
    queue_with(&client, "audit", &json!({"max_entries": 1}));
    send(&client, "audit", "x1");
    topic(&client, "t");
    subscribe(&client, "t", "ledger", &json!({"to": {"queue": "ledger"}}));
    let audit = json!({"to": {"queue": "audit"}, "filter": {"tags": ["audit"]}});
    subscribe(&client, "t", "audit", &audit);
    let mut events = [event("a1"), event("a2")];
    events[0]["tags"] = json!("audit");
    let response = post_batch(&client, "/v1/topics/t/messages?ordered=true", None, &events);
    assert_eq!(
        results(&response.with(429)),
        "a1:queue_full a2:not_attempted"
    );
    assert_eq!(counter(&client, "ledger", "ready"), 0);
}

#[test]
fn events_that_were_not_attempted_do_not_count_against_a_rate() {
    let broker = Broker::start();
    let client = broker.client();
    queue_with(
        &client,
        "jobs",
        &json!({"max_entries": 1, "max_sent_per_second": 5}),
    );
    let path = "/v1/queues/jobs/messages?ordered=true";
    post_batch(&client, path, None, &vec![event("a1"); 1_000]).expect(200);
    consume(&client, "jobs");
    send(&client, "jobs", "a2");
}

#[test]
fn a_retry_to_a_partitioned_queue_is_not_judged_by_a_lowered_limit() {
    let broker = Broker::start();
    let client = broker.client();
    queue_with(&client, "jobs", &json!({"partitions": 2}));
    let mut events = ["a1", "a2", "b1"].map(event);
    events[1]["data"] = json!("x".repeat(600));
    let post = |key| {
        let path = "/v1/queues/jobs/messages?ordered=true";
        results(&post_batch(&client, path, Some(key), &events))
    };
    assert_eq!(post("first"), "a1:ok a2:ok b1:ok");
    broker.cli("queue update jobs --max-message-bytes 500").ok();
    assert_eq!(post("first"), "a1:ok a2:ok b1:ok");
    assert_eq!(counter(&client, "jobs", "ready"), 3);
    assert_eq!(
        post("second"),
        "a1:ok a2:message_too_large b1:not_attempted"
    );
}

#[test]
fn an_ordered_batch_file_stops_and_prints_how_to_resume() {
    let broker = Broker::start();
    let client = broker.client();
    queue_with(
        &client,
        "jobs",
        &json!({"kind": "fifo", "max_message_bytes": 500}),
    );
    let mut events = ["a1", "a2", "a3"].map(event);
    events[1]["data"] = json!("x".repeat(600));
    let send = |more: &str| {
        let command = broker.cli(&format!("send jobs --batch-file - --ordered{more}"));
        command.input(json!(events).to_string().as_bytes()).run()
    };
    let stopped = send("").failed();
    assert_contains(&stopped, "leave that event out with `--skip 2`");
    assert!(stopped.contains("rejected: 1 event"), "{stopped}");
    assert_eq!(ids(&consume(&client, "jobs")), "a1");
    send(" --skip 2").ok();
    assert_eq!(ids(&consume(&client, "jobs")), "a3");
}

#[test]
fn only_a_file_that_names_the_pause_ends_it() {
    let endpoint = Endpoint::answering(200);
    let broker = Broker::start_with(|it| it.set("MILLRACE_PUSH_ALLOW", "127.0.0.0/8"));
    let client = broker.client();
    queue_with(&client, "jobs", &json!({"paused": true}));
    let mut file = broker.cli("config export").run().json();
    for (config, paused) in [
        (json!({"wait_seconds": 1}), json!(true)),
        (json!({"paused": false}), Value::Null),
    ] {
        file["queues"]["jobs"] = config;
        broker
            .cli("config apply /dev/stdin")
            .input(file.to_string().as_bytes())
            .ok();
        assert_eq!(get(&client, "queues/jobs")["paused"], paused);
    }
    broker.cli("queue pause jobs").ok();
    file["queues"]["jobs"] = json!({"push": {"url": endpoint.url()}});
    broker
        .cli("config apply /dev/stdin")
        .input(file.to_string().as_bytes())
        .ok();
    assert_eq!(get(&client, "queues/jobs")["push"]["paused"], true);
    assert_eq!(
        broker.cli("queue resume jobs").ok().trim(),
        "push of queue jobs resumed"
    );
}

#[test]
fn a_long_reason_is_refused_with_its_unit() {
    let broker = Broker::start();
    let client = broker.client();
    queue(&client, "jobs");
    let body = json!({"receipts": [], "reason": "x".repeat(257)});
    for verb in ["nack", "reject"] {
        let response = client.post(&format!("/v1/queues/jobs/{verb}"), &body);
        let problem = response.refused(422, "out_of_range");
        assert_eq!(
            problem["errors"][0]["detail"],
            "must have at most 256 bytes, got 257"
        );
    }
}

#[test]
fn flow_control_waits_for_the_upgrade() {
    let broker = Broker::start_with_flags(&["--format-version-max", "2"]);
    let client = broker.client();
    for config in [
        json!({"paused": true}),
        json!({"max_leased": 1}),
        json!({"kind": "fair", "max_leased_per_key": 1}),
    ] {
        client
            .put("/v1/queues/jobs", &config)
            .fails(409, "upgrade_first");
    }
    queue_with(&client, "jobs", &json!({"kind": "fifo"}));
    for (verb, body) in [
        ("receive", json!({"max_per_key": 1})),
        ("receive", json!({"untried": true})),
        ("nack", json!({"receipts": [], "reason": "no"})),
    ] {
        client
            .post(&format!("/v1/queues/jobs/{verb}"), &body)
            .fails(409, "upgrade_first");
    }
}
