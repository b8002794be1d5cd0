//! The diagnosis of all resources, and lists that cover all of them.

use millrace_tests::{
    Broker, Client, Cluster, Endpoint, Setting, assert_contains, awaited, closed_address,
    eventually,
};
use serde_json::{Value, json};

use super::{TIMEOUT, cli};
use crate::scene::{
    get, numbered, post_all, publish, queue, queue_with, receive, send, settle, subscribe,
    three_groups, topic,
};

/// Waits until the first finding is this one, and returns it.
fn first(client: &Client, name: &str, code: &str) -> Value {
    let first = || get(client, "diagnosis")["findings"][0].clone();
    awaited(&format!("{code} for {name}"), TIMEOUT, first, |it| {
        it["name"] == name && it["code"] == code
    })
}

/// Runs the command in the advice of a finding.
fn run_advice(server: &str, finding: &Value) {
    let command = finding["commands"][0].as_str().unwrap();
    assert_contains(finding["fix"].as_str().unwrap(), &format!("`{command}`"));
    cli(server, &Vec::from_iter(command.split(' ').skip(1))).unwrap();
}

#[test]
fn a_message_that_waits_for_its_retry_is_named_behind_scheduled_ones() {
    let broker = Broker::start();
    let client = broker.client();
    queue_with(&client, "q", &json!({"retry_seconds": [0, 0, 0, 0, 600]}));
    let headers = [
        ("content-type", "text/plain"),
        ("millrace-delay-seconds", "600"),
    ];
    for _ in 0..150 {
        client
            .send("POST", "/v1/queues/q/messages", &headers, b"later")
            .expect(200);
    }
    send(&client, "q", &json!("fine"));
    settle(&client, "q", "ack", &receive(&client, "q", 1), json!({})).expect(200);
    send(&client, "q", &json!("failing"));
    for _ in 0..5 {
        settle(&client, "q", "nack", &receive(&client, "q", 1), json!({})).expect(200);
    }
    let finding = first(&client, "q", "poison");
    let text = "Message 152 was received 5 times and never acked.";
    assert_eq!(finding["text"], text);
    let command = finding["commands"][0].as_str().unwrap();
    let shown = cli(broker.url(), &Vec::from_iter(command.split(' ').skip(1)));
    assert_contains(&shown.unwrap(), "failing");
}

#[test]
fn a_paused_webhook_and_a_link_with_rejections_are_not_healthy() {
    let (broker, remote) = (three_groups(), Broker::start());
    let (client, endpoint) = (broker.client(), Endpoint::answering(500));
    let config =
        |paused| json!({"push": {"url": endpoint.url(), "paused": paused}, "retry_seconds": [600]});
    queue_with(&client, "hook", &config(false));
    send(&client, "hook", &json!(1));
    first(&client, "hook", "push_fails");
    client.update("/v1/queues/hook", &config(true));
    run_advice(broker.url(), &first(&client, "hook", "push_paused"));
    client.delete("/v1/queues/hook").expect(204);

    remote
        .client()
        .create("/v1/topics/t", &json!({"schema": {"type": "string"}}));
    topic(&client, "t");
    queue(&client, "dead");
    let link = broker.cli("link create l --from-topic t --dead-letter dead --url");
    link.arg(remote.url()).ok();
    publish(&client, "t", &json!(1));
    assert_contains(
        &first(&client, "l", "link_rejected")["text"].to_string(),
        "schema_violation",
    );
    assert_eq!(get(&client, "diagnosis")["summary"]["dead_letters"], 1);
    cli(broker.url(), &["link", "pause", "l"]).unwrap();
    publish(&client, "t", &json!("waits"));
    let paused = || {
        let findings = get(&client, "diagnosis")["findings"].take();
        let mut findings = findings.as_array().unwrap().iter();
        findings
            .find(|it| it["code"] == "link_paused")
            .cloned()
            .unwrap_or_default()
    };
    let paused = awaited("the pause", TIMEOUT, paused, |it| {
        it["evidence"]["messages"] == 1
    });
    assert_eq!(paused["severity"], "info");
    run_advice(broker.url(), &paused);
}

#[test]
fn each_failure_of_a_webhook_comes_first_with_its_cause() {
    let broker = three_groups();
    let client = broker.client();
    queue(&client, "dead");
    let endpoints = [401, 422, 503].map(|status| (Endpoint::answering(status), status));
    let answering = endpoints
        .iter()
        .map(|(it, status)| (it.url().to_owned(), format!("status {status}")));
    let refusing = (
        format!("http://{}/", closed_address()),
        "refused".to_owned(),
    );
    for (url, cause) in answering.chain([refusing]) {
        let letters = json!({"queue": "dead", "max_receives": 1});
        queue_with(
            &client,
            "hook",
            &json!({"push": {"url": url}, "dead_letter": letters}),
        );
        send(&client, "hook", &json!(1));
        eventually("the dead letter", TIMEOUT, || {
            get(&client, "diagnosis")["findings"][1]["code"] != Value::Null
                && get(&client, "queues/hook")["counters"]["leased"] == 0
        });
        let found = first(&client, "hook", "push_fails");
        assert_contains(&found["text"].to_string(), &cause);
        assert_contains(
            &cli(broker.url(), &["queue", "diagnose", "hook"]).unwrap(),
            &cause,
        );
        let doctor = cli(broker.url(), &["doctor"]).unwrap_err();
        assert!(
            doctor.starts_with("bad   hook: Pushes have failed"),
            "{doctor}"
        );
        client.delete("/v1/queues/hook").expect(204);
    }
}

#[test]
#[ignore = "takes seconds of CPU time; run by tests/run integration"]
fn each_failure_of_a_plugin_or_link_comes_first_with_its_cause() {
    let broker = three_groups();
    let client = Client::patient(broker.url(), TIMEOUT);
    assert_eq!(get(&client, "diagnosis")["findings"], json!([]));
    queue(&client, "q");
    let plugin = json!({"name": "field-redactor", "version": "1.0.0", "config": {"rules": [{"action": "remove", "paths": ["/card"]}]}});
    for (on_failure, name, code) in [
        ("skip", "field-redactor@1.0.0", "plugin_fails"),
        ("park", "park/s", "parked"),
        ("stop", "stop/s", "subscription_blocked"),
    ] {
        topic(&client, on_failure);
        let config = json!({"plugin": plugin, "to": {"queue": "q"}, "run": "from_events", "on_failure": on_failure});
        subscribe(&client, on_failure, "s", &config);
        eventually(code, TIMEOUT, || {
            let path = format!("/v1/topics/{on_failure}/messages");
            let event = json!({"specversion": "1.0", "id": "1", "source": "s", "type": "t", "data_base64": "ew==", "datacontenttype": "text/plain"});
            client.post_event(&path, &event).expect(200);
            get(&client, "diagnosis")["findings"][0]["code"] == code
        });
        run_advice(broker.url(), &first(&client, name, code));
    }
    cli(
        broker.url(),
        &["subscription", "update", "stop", "s", "--paused"],
    )
    .unwrap();
    let findings = get(&client, "diagnosis")["findings"].take();
    let mut findings = findings.as_array().unwrap().iter();
    let paused = findings.find(|it| it["code"] == "subscription_paused");
    run_advice(broker.url(), paused.unwrap());
    first(&client, "stop/s", "subscription_blocked");
    client.delete("/v1/topics/stop?cascade=true").expect(204);
    let remote = format!("http://{}", closed_address());
    let link = broker.cli("link create l --from-topic skip --url");
    link.arg(&remote).ok();
    publish(&client, "skip", &json!({}));
    assert_contains(
        &first(&client, "l", "link_fails")["text"].to_string(),
        "refused",
    );
    queue(&client, "fed");
    broker
        .cli(&format!("link create in --into fed --url {remote}"))
        .ok();
    eventually("the failure of the queue's link", TIMEOUT, || {
        get(&client, "queues/fed/diagnosis")["findings"][0]["code"] == "link_fails"
    });
}

#[test]
fn a_lost_node_and_a_lost_majority_come_first() {
    let mut cluster = Cluster::start(3);
    let client = cluster.client(1);
    queue_with(&client, "full", &json!({"max_entries": 1}));
    send(&client, "full", &json!(1));
    first(&client, "full", "full");
    cluster.node(3).kill();
    first(&client, "3", "node_away");
    cluster.node(2).kill();
    let found = first(&client, "0", "no_leader");
    assert_contains(&found["fix"].to_string(), "Disaster recovery");
}

#[test]
fn lists_and_the_diagnosis_reach_beyond_one_page() {
    let broker = three_groups();
    let client = broker.client();
    for (name, count) in [("a", 0), ("b", 1), ("tenant-1150", 3), ("z", 2)] {
        queue(&client, name);
        topic(&client, name);
        for number in 0..count {
            send(&client, name, &json!(number));
            publish(&client, name, &json!(number));
        }
    }
    let names = |query: &str| {
        let page = get(&client, query);
        let names = page["items"]
            .as_array()
            .unwrap()
            .iter()
            .map(|it| it["name"].as_str().unwrap());
        (Vec::from_iter(names).join(" "), page["next"].is_string())
    };
    for (query, expected, has_next) in [
        ("queues?sort=ready&limit=2", "tenant-1150 z", false),
        ("queues?sort=-ready&limit=2", "a b", false),
        ("queues?sort=-name&limit=1", "z", false),
        ("queues?contains=NT-11&limit=1", "tenant-1150", false),
        ("queues?contains=a&limit=1", "a", true),
        ("queues?contains=a&after=a", "tenant-1150", false),
        ("topics?sort=published&limit=3", "tenant-1150 z b", false),
    ] {
        eventually(query, TIMEOUT, || {
            names(query) == (expected.to_owned(), has_next)
        });
    }
    client.get("/v1/queues?sort=ready&after=a").expect(400);
    queue_with(&client, "nearly", &json!({"max_entries": 50}));
    post_all(&client, "queues/nearly", None, (0..49).map(numbered));
    first(&client, "nearly", "nearly_full");
    client.delete("/v1/queues/nearly").expect(204);
    for number in 0..30 {
        let name = format!("full-{number}");
        queue_with(&client, &name, &json!({"max_entries": 1}));
        send(&client, &name, &json!(1));
    }
    let diagnosis = get(&client, "diagnosis");
    let examined = diagnosis["findings"]
        .as_array()
        .unwrap()
        .iter()
        .filter(|it| it["code"] == "full");
    assert_eq!(examined.count(), 25);
    assert!(diagnosis["unexamined"].as_u64() >= Some(5), "{diagnosis}");
}

#[test]
fn a_topic_that_refuses_its_publishes_is_not_healthy() {
    let broker = Broker::start();
    let client = broker.client();
    client.create("/v1/topics/t", &json!({"schema": {"type": "string"}}));
    eventually("a sample of the history", TIMEOUT, || {
        let past = get(&client, "history?object=topics&series=published&step=10");
        let points = past["objects"]["topics"]["published"].as_array().unwrap();
        points.iter().any(Value::is_number)
    });
    for _ in 0..5 {
        client.post("/v1/topics/t/messages", &json!(1)).expect(422);
    }
    eventually("the finding", TIMEOUT, || {
        get(&client, "diagnosis")["findings"][0]["code"] == "publishes_refused"
    });
    assert_contains(
        &cli(broker.url(), &["doctor"]).unwrap_err(),
        "`schema` of t",
    );
}

#[test]
#[ignore = "takes seconds of CPU time; run by tests/run integration"]
fn time_alone_reveals_a_missing_consumer_and_a_dead_webhook() {
    let broker = Broker::start();
    let client = broker.client();
    let is_first = std::sync::atomic::AtomicBool::new(true);
    let endpoint = Endpoint::start(move |_| {
        let works = is_first.swap(false, std::sync::atomic::Ordering::SeqCst);
        (if works { 200 } else { 503 }, String::new())
    });
    let config = json!({"push": {"url": endpoint.url()}, "retry_seconds": [600]});
    queue_with(&client, "hook", &config);
    queue(&client, "idle");
    for name in ["hook", "hook", "idle"] {
        send(&client, name, &json!(1));
    }
    eventually("both findings", TIMEOUT, || {
        let findings = get(&client, "diagnosis")["findings"].take();
        [0, 1].map(|at| findings[at]["code"].clone()) == ["push_fails", "no_receivers"]
    });
}

#[test]
fn a_queue_that_is_stuck_on_a_batch_keeps_its_age_and_blames_the_first_message() {
    let broker = Broker::start();
    let client = broker.client();
    queue_with(&client, "q", &json!({"kind": "fifo"}));
    let with_one_key = (0..20).map(|number| numbered(number * 16));
    post_all(&client, "queues/q", None, with_one_key);
    let age = || get(&client, "queues/q")["counters"]["oldest_ready_age_seconds"].as_u64();
    eventually("the messages age", TIMEOUT, || age() >= Some(4));

    for _ in 0..5 {
        let batch = receive(&client, "q", 10);
        settle(&client, "q", "nack", &batch, json!({"delay_seconds": 0})).expect(200);
        assert!(age() >= Some(3));
    }

    eventually("the diagnosis", TIMEOUT, || {
        let diagnosis = broker.cli("queue diagnose q").run().text();
        diagnosis.contains("Message 1 was received 5 times")
    });
}

#[test]
fn the_diagnosis_names_all_nodes_that_hold_the_format_back() {
    let held = vec![("MILLRACE_FORMAT_VERSION_MAX".to_owned(), "5".to_owned())];
    let setting = Setting {
        environment: (1..=3).map(|node| (node, held.clone())).collect(),
        ..Setting::default()
    };
    let cluster = Cluster::start_on(3, setting);
    cluster.wait("the finding", |cluster| {
        let diagnosis = cluster.client(1).get("/v1/diagnosis").text();
        diagnosis
            .contains("node 2 stops at format 5; node 3 stops at format 5")
            .then_some(())
    });
}
