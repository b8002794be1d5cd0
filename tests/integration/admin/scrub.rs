//! Scrubs remove deleted bytes from the files of running nodes, and nothing else.

pub(crate) mod traces;

use std::collections::BTreeSet;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, SystemTime};

use millrace_tests::{
    Broker, Client, Cluster, Groups, Wait, assert_contains, awaited, cli, fast_temp_dir,
};
use serde_json::{Value, json};

use crate::scene::{
    audit, consume, drain, move_to, publish, queue, queue_with, receive, send, settle, shipped,
    subscribe, topic, upload,
};
use traces::{assert_scrubbed, assert_stored, files_older_than, marker};

const SCRUB: &str = "/v1/cluster/scrub";
const STATE: &str = "/v1/topics/counted/subscriptions/counter/state";
const LOOKUP: &str = "/v1/lookups/customers/versions/1";
const TIMEOUT: Duration = Duration::from_secs(300);

/// The messages that each test keeps in the queue `kept`, and the events in the topic `retained`.
const KEPT: u64 = 40;

/// Data with a marker. It is long enough to be spilled into a file of values.
fn padded(marker: &str) -> Value {
    json!({"marker": marker, "padding": "x".repeat(200)})
}

fn kept_data(number: u64) -> Value {
    padded(&format!("kept-{number}"))
}

/// Creates the resources, with the data that must outlast every scrub.
fn prepare(client: &Client) {
    for name in ["kept", "acked", "purged", "dead"] {
        queue(client, name);
    }
    let dead_letter = json!({"dead_letter": {"queue": "dead", "max_receives": 9}});
    queue_with(client, "rejected", &dead_letter);

    topic(client, "counted");
    upload(client, "counter", &shipped("event-counter")).expect(201);
    let plugin = json!({"name": "counter", "version": "1.0.0", "config": {"by": "/customer"}});
    let counting = json!({"run": "from_events", "plugin": plugin, "to": {"queue": "acked"}});
    subscribe(client, "counted", "counter", &counting);

    topic(client, "retained");
    for number in 0..KEPT {
        send(client, "kept", &kept_data(number));
        publish(client, "retained", &kept_data(number));
    }
}

/// Stores a new marker in each kind of place, and returns them.
fn plant(client: &Client) -> Vec<String> {
    let markers: [String; 8] = std::array::from_fn(|_| marker());
    let [acked, purged, in_queue, in_topic, reason, key, value, row] = &markers;

    send(client, "acked", &padded(acked));
    send(client, "purged", &padded(purged));
    queue(client, "deleted");
    send(client, "deleted", &padded(in_queue));
    topic(client, "deleted");
    publish(client, "deleted", &padded(in_topic));

    send(client, "rejected", &json!("refused"));
    let messages = receive(client, "rejected", 1);
    let why = json!({"reason": reason});
    settle(client, "rejected", "reject", &messages, why).expect(200);

    client.invoke(STATE, &json!({"items": [{"key": key, "value": value}]}));
    let line = json!({"key": "007", "value": row}).to_string();
    let headers = [("content-type", "application/x-ndjson")];
    client
        .send("PUT", LOOKUP, &headers, line.as_bytes())
        .expect(201);
    markers.into()
}

/// Deletes everything that [`plant`] has stored.
fn delete_planted(client: &Client) {
    assert_eq!(drain(client, "acked").len(), 1);
    assert_eq!(drain(client, "dead").len(), 1);
    client.invoke("/v1/queues/purged/purge", &json!({}));
    client.delete("/v1/queues/deleted").expect(204);
    client.delete("/v1/topics/deleted").expect(204);
    client.invoke(STATE, &json!({"reset": true}));
    client.delete(LOOKUP).expect(204);
}

/// Asserts that the data of [`prepare`] is unchanged and in order. Consumes the queue.
fn assert_kept(client: &Client) {
    let expected = Vec::from_iter((0..KEPT).map(kept_data));
    assert_eq!(drain(client, "kept"), expected);

    let page = client.read("/v1/topics/retained/events?limit=100");
    let events = page["items"].as_array().unwrap().iter();
    let retained = Vec::from_iter(events.map(|item| item["event"]["data"].clone()));
    assert_eq!(retained, expected);
}

/// Orders a scrub. Returns a time just before, and the scrub's own.
fn order(client: &Client) -> (SystemTime, Value) {
    let before = SystemTime::now();
    let mut status = client.invoke(SCRUB, &json!({"now": true}));
    assert!(status["ordered_at"].is_string(), "{status}");
    (before, status["ordered_at"].take())
}

/// The status of one node, or `null` while the cluster elects a leader.
fn status_of(client: &Client, node: u64) -> Value {
    let status = client.get(SCRUB).json();
    let mut nodes = status["nodes"].as_array().into_iter().flatten();
    let found = nodes.find(|status| status["node"] == node);
    found.cloned().unwrap_or_default()
}

#[track_caller]
fn await_status(client: &Client, node: u64, field: &str, expected: &Value) -> Value {
    let what = format!("{field} of node {node} to be {expected}");
    let is_expected = |status: &Value| status[field] == *expected;
    awaited(&what, TIMEOUT, || status_of(client, node), is_expected)
}

fn terms(cluster: &Cluster) -> Vec<(u64, Option<u64>)> {
    let groups = cluster.view(1).expect("node 1 runs");
    Vec::from_iter(groups.iter().map(|group| (group.term, group.leader)))
}

#[test]
#[ignore = "takes seconds of CPU time; run by tests/run integration"]
fn a_scrub_removes_what_was_deleted_from_the_log_and_from_spilled_data() {
    let mut broker = Broker::start();
    let client = broker.client();
    prepare(&client);
    let expected = json!({"nodes": [{"node": 1, "state": "idle", "overdue": false}]});
    assert_eq!(client.read(SCRUB), expected, "it is off by default");

    // The first markers are deleted while they are in the log.
    let markers = plant(&client);
    delete_planted(&client);
    assert_stored(broker.data(), &markers);
    let before = SystemTime::now();
    let later_markers = plant(&client);
    assert!(!files_older_than(broker.data(), before).is_empty());
    let output = broker.cli("cluster scrub --now --wait").ok();
    assert_contains(&output, "idle");
    assert_scrubbed(broker.data(), &markers, before);

    // That scrub has moved the later ones into the tables, between live data.
    assert_stored(broker.data(), &later_markers[..4]);
    move_to(&client, ("queue", "purged"), 1);
    move_to(&client, ("queue", "purged"), 2);
    delete_planted(&client);
    let (before, ordered_at) = order(&client);
    await_status(&client, 1, "clean_as_of", &ordered_at);
    assert_scrubbed(broker.data(), &later_markers, before);

    let client = broker.kill_and_restart();
    assert_eq!(status_of(&client, 1)["clean_as_of"], ordered_at);
    assert_scrubbed(broker.data(), &later_markers, before);
    assert_kept(&client);
    audit(&mut broker);
}

#[test]
#[ignore = "scrubs several nodes in turn; run by tests/run integration"]
fn a_node_scrubs_after_it_has_got_replicas_and_after_a_restore() {
    let mut cluster = Cluster::start(3);
    let client = cluster.client(1);
    prepare(&client);
    let markers = plant(&client);
    delete_planted(&client);

    // Node 4 gets its replicas while their sources may still have the markers.
    let (before, ordered_at) = order(&client);
    cluster.join(4, 1);
    cluster.wait_until_placed(4);
    cluster.command(4, &["drain", "3"]).ok();
    cluster.wait_until_placed(4);
    for node in [1, 2, 4] {
        await_status(&client, node, "clean_as_of", &ordered_at);
        assert_scrubbed(cluster.node(node).data(), &markers, before);
    }

    let folder = fast_temp_dir().unwrap();
    let backup = folder.path().join("backup");
    let data = folder.path().join("data");
    cluster.node(4).cli("backup --to").arg(&backup).ok();
    let restore = cli("restore --node 4").arg(&backup).arg("--data");
    restore.arg(&data).ok();
    drop(cluster);

    let started_at = SystemTime::now();
    let mut broker = Broker::with_flags(&["--node", "4"]);
    broker.keep_data_in(data);
    broker.restart();
    await_status(&broker.client(), 4, "clean_as_of", &ordered_at);
    assert_scrubbed(broker.data(), &markers, started_at);
    assert_kept(&broker.client());
}

#[test]
#[ignore = "takes seconds of CPU time; run by tests/run integration"]
fn a_scrub_outlasts_kills() {
    let mut broker = Broker::start();
    let mut client = broker.client();
    prepare(&client);
    let markers = plant(&client);
    delete_planted(&client);
    assert_stored(broker.data(), &markers);

    let (before, ordered_at) = order(&client);
    for _ in 0..4 {
        let delay = Duration::from_millis(fastrand::u64(0..4_000));
        println!("a kill after {delay:?}");
        std::thread::sleep(delay);
        client = broker.kill_and_restart();
    }

    await_status(&client, 1, "clean_as_of", &ordered_at);
    assert_scrubbed(broker.data(), &markers, before);
    assert_kept(&client);
    audit(&mut broker);
}

#[test]
#[ignore = "scrubs several nodes in turn; run by tests/run integration"]
fn three_nodes_scrub_in_turn_and_no_request_fails() {
    let mut cluster = Cluster::start_with(3, Groups::Fixed(1));
    let client = cluster.client(1);
    prepare(&client);
    queue(&client, "busy");
    let markers = plant(&client);
    delete_planted(&client);
    cluster.wait_until_level();
    let terms_before = terms(&cluster);

    let is_over = AtomicBool::new(false);
    let before = SystemTime::now();
    let sent = std::thread::scope(|scope| {
        let sender = scope.spawn(|| send_until(&cluster, &is_over));
        let watcher = scope.spawn(|| watch_turns(&cluster.client(2), &is_over));
        let finished = cluster.command(3, &["scrub", "--now", "--wait"]);
        is_over.store(true, Ordering::Relaxed);

        finished.ok();
        assert!(
            !watcher.join().unwrap().is_empty(),
            "no node was seen copying"
        );
        sender.join().unwrap()
    });

    assert_eq!(terms(&cluster), terms_before);
    for node in 1..=3 {
        assert_scrubbed(cluster.node(node).data(), &markers, before);
    }
    let messages = consume(&client, "busy", sent);
    let numbers = messages.iter().map(|message| &message["event"]["data"]);
    assert!(numbers.eq(&Vec::from_iter((0..sent).map(Value::from))));
    assert_kept(&client);
    for node in 1..=3 {
        audit(cluster.node(node));
    }
}

/// Sends numbers through all nodes in turn, without retries. Returns how many.
fn send_until(cluster: &Cluster, is_over: &AtomicBool) -> usize {
    let clients = Vec::from_iter(cluster.urls().iter().map(|url| Client::new(url)));
    let mut count = 0;
    while !is_over.load(Ordering::Relaxed) {
        send(&clients[count % clients.len()], "busy", &json!(count));
        count += 1;
        std::thread::sleep(Duration::from_millis(20));
    }
    count
}

/// Returns the nodes that were seen copying, and asserts that no two did at once.
fn watch_turns(client: &Client, is_over: &AtomicBool) -> BTreeSet<u64> {
    let mut seen = BTreeSet::new();
    while !is_over.load(Ordering::Relaxed) {
        let status = client.read(SCRUB);
        let nodes = status["nodes"].as_array().unwrap().iter();
        let copying = Vec::from_iter(nodes.filter(|node| node["state"] == "copying"));
        assert!(copying.len() <= 1, "{status}");
        seen.extend(copying.iter().filter_map(|node| node["node"].as_u64()));
        std::thread::sleep(Duration::from_millis(50));
    }
    seen
}

#[test]
#[ignore = "scrubs several nodes in turn; run by tests/run integration"]
fn a_node_that_was_down_killed_or_replaced_is_not_clean_until_it_has_scrubbed() {
    let mut cluster = Cluster::start_with(3, Groups::Fixed(2));
    let client = cluster.client(1);
    prepare(&client);
    let markers = plant(&client);
    cluster.wait_until_level();
    assert!(cluster.node(3).stop().success());
    await_status(&client, 3, "state", &json!("down"));
    delete_planted(&client);

    let before = SystemTime::now();
    let complaint = cluster.command(1, &["scrub", "--now", "--wait"]).failed();
    assert_contains(&complaint, "node 3 is down and not clean yet");
    let ordered_at = client.read(SCRUB)["ordered_at"].take();
    assert_eq!(status_of(&client, 3)["clean_as_of"], Value::Null);
    assert_stored(cluster.node(3).data(), &markers);
    for node in [1, 2] {
        assert_scrubbed(cluster.node(node).data(), &markers, before);
    }

    // It needs a snapshot now, and is killed in the midst of what follows.
    cluster.node(3).restart();
    let has_begun = |status: &Value| status["state"] == "copying" || status["state"] == "idle";
    awaited("its turn", TIMEOUT, || status_of(&client, 3), has_begun);
    cluster.node(3).kill_and_restart();
    await_status(&client, 3, "clean_as_of", &ordered_at);
    for node in 1..=3 {
        assert_scrubbed(cluster.node(node).data(), &markers, before);
    }

    // The record of node 3 must not pass to an empty directory with the same number.
    cluster.command(1, &["remove", "3"]).ok();
    cluster.forget(3);
    cluster.spawn_new(3, &[1, 2, 3]);
    cluster.node(3).try_listen().expect("it runs");
    let started_at = SystemTime::now();
    cluster.command(1, &["add", &cluster.member(3)]).ok();
    await_status(&client, 3, "clean_as_of", &ordered_at);
    assert_scrubbed(cluster.node(3).data(), &markers, started_at);

    cluster.command(1, &["transfer", "3"]).ok();
    assert_kept(&cluster.client(3));
}

#[test]
#[ignore = "takes seconds of CPU time; run by tests/run integration"]
fn with_a_deadline_each_node_becomes_clean_or_the_alarm_fires() {
    let mut cluster = Cluster::start_with(3, Groups::Fixed(1));
    let client = cluster.client(1);
    prepare(&client);
    let output = cluster.command(1, &["scrub", "--within", "30s"]).ok();
    assert_contains(&output, "within 30s");
    let has_scrubbed = |status: &Value| status["clean_as_of"].is_string();
    let earlier = awaited("a scrub", TIMEOUT, || status_of(&client, 3), has_scrubbed);
    assert!(cluster.node(3).stop().success());
    await_status(&client, 3, "state", &json!("down"));

    let markers = plant(&client);
    delete_planted(&client);
    let deleted_at = SystemTime::now();
    let seconds = deleted_at.duration_since(SystemTime::UNIX_EPOCH).unwrap();
    let running = [cluster.client(1), cluster.client(2)];
    for node in [1, 2] {
        let series = format!("millrace_node_clean_as_of_seconds{{node=\"{node}\"}}");
        let is_later = |as_of: &f64| *as_of > seconds.as_secs_f64();
        awaited(&series, TIMEOUT, || gauge(&running, &series), is_later);
        assert_scrubbed(cluster.node(node).data(), &markers, deleted_at);
    }

    let status = await_status(&client, 3, "overdue", &json!(true));
    assert!(status["clean_as_of"].as_str() >= earlier["clean_as_of"].as_str());
    Wait::at_most(TIMEOUT).until("the alarm", || {
        let records = client.get("/v1/alarm-log?alarm=scrub-overdue").text();
        records.contains("node 3 is down")
    });

    cluster.command(1, &["scrub", "--off"]).ok();
    let status = client.read(SCRUB);
    assert_eq!(status["within_seconds"], Value::Null);
    assert_eq!(status["nodes"][2]["overdue"], false);
    assert_kept(&client);
}

/// Only the leader of the catalog exports the series of nodes, so all are scraped.
fn gauge(clients: &[Client], series: &str) -> f64 {
    let scrape = |client: &Client| client.get("/metrics/objects?kind=node").text();
    let metrics = String::from_iter(clients.iter().map(scrape));
    let value = metrics.lines().find_map(|line| line.strip_prefix(series));
    value.map_or(0.0, |value| value.trim().parse().unwrap())
}

#[test]
fn an_order_to_scrub_is_checked_and_audited() {
    let broker = Broker::start();
    let client = broker.client();
    for body in [json!({}), json!({"now": true, "off": true})] {
        client
            .post(SCRUB, &body)
            .refused(422, "conflicting_settings");
    }
    let too_short = json!({"now": true, "within_seconds": 9});
    client.post(SCRUB, &too_short).expect(422);
    assert_eq!(client.read(SCRUB)["ordered_at"], Value::Null);
    broker.cli("cluster scrub --within 7").run().exits(2);
    broker.cli("cluster scrub --wait").run().exits(2);

    broker.cli("cluster scrub --within 7d").ok();
    assert_eq!(client.read(SCRUB)["within_seconds"], 604_800);
    assert_contains(&client.get("/v1/audit").text(), "cluster:repeat_scrubs");

    let older = Broker::start_with_flags(&["--format-version-max", "6"]);
    let complaint = older.cli("cluster scrub --now").run().failed();
    assert_contains(&complaint, "requires format 7");
}
