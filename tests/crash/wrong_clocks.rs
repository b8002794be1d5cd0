//! Nodes that start with a wrong clock (libfaketime), and what follows when it is corrected.

use std::time::Duration;

use millrace_model::Timestamp;
use millrace_tests::{Broker, Client, Cluster, Wait, faketime, scene};
use serde_json::{Value, json};

use crate::alone;
use crate::diagnosis::names;

const HOUR: i64 = 3_600;
const DAY: i64 = 24 * HOUR;
const PATIENCE: Duration = Duration::from_secs(60);

/// Steps a broker's wall clock to `seconds` ahead of real time. The first call needs a restart.
pub(crate) fn set_clock(broker: &mut Broker, seconds: i64) {
    let file = broker.data().with_extension("clock");
    let draft = file.with_extension("draft");
    std::fs::write(&draft, format!("{seconds:+}\n")).unwrap();
    std::fs::rename(&draft, &file).unwrap();

    for (name, value) in faketime::environment_from(&file) {
        broker.set(&name, &value);
    }
}

/// Stops the given nodes, and then starts them with these offsets of their clocks.
pub(crate) fn restart_with_clocks(cluster: &mut Cluster, offsets: &[(u64, i64)]) {
    for (node, _) in offsets {
        cluster.node(*node).kill();
    }
    for (node, seconds) in offsets {
        set_clock(cluster.node(*node), *seconds);
        cluster.node(*node).spawn();
    }
    for (node, _) in offsets {
        cluster.node(*node).try_listen().unwrap();
    }
}

fn in_seconds(seconds: u64) -> String {
    let now = std::time::UNIX_EPOCH.elapsed().unwrap();
    Timestamp((now.as_secs() + seconds) * 1_000).to_string()
}

fn send_with(client: &Client, queue: &str, attribute: &str, time: &str) {
    let event =
        json!({"specversion": "1.0", "id": time, "source": "/s", "type": "t", attribute: time});
    let headers = [("content-type", "application/cloudevents+json")];
    let path = format!("/v1/queues/{queue}/messages");
    let sent = client.send("POST", &path, &headers, event.to_string().as_bytes());
    sent.expect(200);
}

fn finding(client: &Client, code: &str) -> Option<Value> {
    let diagnosis = client.get("/v1/diagnosis").json();
    let mut findings = diagnosis["findings"].as_array()?.iter();
    findings.find(|finding| finding["code"] == code).cloned()
}

fn await_offset(client: &Client, offset: &str) {
    Wait::at_most(PATIENCE).value("the offset of the time", || {
        let found = finding(client, "group_time_offset").unwrap_or_default();
        let is_reported = found["text"].to_string().contains(offset);
        is_reported.then_some(()).ok_or(found)
    });
}

/// A ready message, a leased one, a retained event and a key, which all last an hour or less.
struct ShortLived {
    receipt: Value,
}

impl ShortLived {
    fn store(client: &Client) -> Self {
        let config = json!({"retention_seconds": HOUR, "ttl_seconds": HOUR});
        scene::queue_with(client, "kept", &config);
        scene::keyed(client, "/v1/queues/kept/messages", "key", &json!(1)).expect(200);
        scene::send(client, "kept", &json!(2));
        scene::topic(client, "kept");
        scene::publish(client, "kept", &json!(3));

        let request = json!({"max": 1, "visibility_seconds": 1_800});
        let receipt = scene::receive_with(client, "kept", &request)[0]["receipt"].clone();
        Self { receipt }
    }

    fn assert_kept(&self, client: &Client) {
        // A write carries the group's time to the machine, which would then expire them.
        Wait::at_most(PATIENCE).value("a send", || {
            let again = scene::keyed(client, "/v1/queues/kept/messages", "key", &json!(1));
            (again.status == 200).then_some(()).ok_or(again.text())
        });
        std::thread::sleep(Duration::from_secs(1));

        let counts = ["ready", "leased"].map(|name| scene::counter(client, "kept", name));
        assert_eq!(counts, [1, 1]);
        let retained = client.read("/v1/topics/kept/events");
        assert_eq!(retained["items"].as_array().unwrap().len(), 1);

        let extend = json!({"receipts": [self.receipt], "visibility_seconds": 1_800});
        let extended = client.post("/v1/queues/kept/extend", &extend);
        assert_eq!(extended.with(200).json()["failed"], json!([]));
    }
}

/// Checks `expirytime`, `deliverat` and a schedule against the test's own clock.
fn assert_real_time(client: &Client, queue: &str) {
    scene::queue(client, queue);
    send_with(client, queue, "expirytime", &in_seconds(600));
    send_with(client, queue, "deliverat", &in_seconds(600));
    send_with(client, queue, "deliverat", &in_seconds(2));
    send_with(client, queue, "expirytime", &in_seconds(0));

    Wait::at_most(PATIENCE).value("one expiry and one delivery", || {
        let counts = ["ready", "delayed"].map(|name| scene::counter(client, queue, name));
        (counts == [2, 1]).then_some(()).ok_or(json!(counts))
    });

    let schedule = json!({"every_seconds": 2, "to": {"queue": queue}, "event": {"type": "t"}});
    let path = format!("/v1/schedules/{queue}");
    client.put(&path, &schedule).expect(201);
    let ready = Wait::at_most(PATIENCE).value("a scheduled event", || {
        let ready = scene::counter(client, queue, "ready");
        (ready > 2).then_some(ready).ok_or(json!(ready))
    });
    assert!(ready < 100, "the schedule made up for hours: {ready}");
    assert!(client.delete(&path).status < 300);

    // The group's offset is no part of a message's age.
    let counted = scene::counter(client, queue, "oldest_ready_age_seconds");
    assert!(counted < 1_800, "{counted}");
    let summary = &client.read("/v1/diagnosis")["summary"];
    let oldest = summary["oldest_seconds"].as_u64().unwrap();
    assert!(oldest < 1_800, "{summary}");
}

#[test]
fn a_corrected_clock_means_real_time_after_one_command_and_ends_nothing() {
    let _alone = alone();
    for (seconds, offset) in [(8 * HOUR, "8 h ahead of"), (-8 * HOUR, "8 h behind")] {
        let mut broker = Broker::idle(&[]);
        set_clock(&mut broker, seconds);
        broker.restart();
        let client = broker.client();
        let short_lived = ShortLived::store(&client);

        set_clock(&mut broker, 0);
        await_offset(&client, offset);
        broker.cli("cluster sync-time").ok();
        short_lived.assert_kept(&client);
        assert_real_time(&client, "before-restart");

        let client = broker.kill_and_restart();
        short_lived.assert_kept(&client);
        assert_real_time(&client, "after-restart");
        let left = finding(&client, "group_time_offset").unwrap();
        assert_eq!(left["severity"], "info", "{left}");
    }
}

#[test]
fn a_clock_that_was_ahead_for_a_moment_stops_no_schedule_and_is_not_reported() {
    let _alone = alone();
    let mut broker = Broker::idle(&[]);
    set_clock(&mut broker, 0);
    broker.restart();
    let client = broker.client();
    scene::queue(&client, "ticks");
    let schedule = json!({"every_seconds": 2, "to": {"queue": "ticks"}, "event": {"type": "t"}});
    client.put("/v1/schedules/tick", &schedule).expect(201);

    let await_tick = |is_ahead: bool| {
        Wait::at_most(PATIENCE).value("a scheduled event", || {
            let ticks = scene::receive_with(&client, "ticks", &json!({"max": 1_000}));
            let times = ticks.iter().filter_map(|it| it["event"]["time"].as_str());
            let mut are_ahead = times.map(|time| *time > *in_seconds(3_600));
            let is_found = are_ahead.any(|it| it == is_ahead);
            is_found.then_some(()).ok_or(json!(ticks))
        });
    };
    set_clock(&mut broker, 5 * DAY);
    await_tick(true);

    set_clock(&mut broker, 0);
    await_tick(false);
    let doctor = broker.cli("doctor").run();
    assert!(!doctor.stdout.contains("the clock of"), "{}", doctor.stdout);
}

#[test]
fn a_node_with_a_wrong_clock_gets_no_group_and_ends_nothing() {
    let _alone = alone();
    let mut cluster = Cluster::start(3);
    let short_lived = ShortLived::store(&cluster.client(1));

    restart_with_clocks(&mut cluster, &[(3, 5 * DAY)]);
    for node in [1, 3] {
        names(&cluster.url(node), &["clock_offset"], 3);
    }
    let refusal = cluster.command(1, &["transfer", "3"]).failed();
    assert!(refusal.contains("5 days ahead of"), "{refusal}");
    short_lived.assert_kept(&cluster.client(3));
    assert_real_time(&cluster.client(3), "through-the-wrong-node");

    // The two that are left disagree, so only the time that they have kept counts.
    cluster.node(2).kill();
    short_lived.assert_kept(&cluster.client(1));
}

#[test]
fn a_cluster_whose_clocks_all_disagree_serves_and_ends_nothing() {
    let _alone = alone();
    let mut cluster = Cluster::start(3);
    let short_lived = ShortLived::store(&cluster.client(1));

    restart_with_clocks(&mut cluster, &[(1, 2 * DAY), (2, 5 * DAY), (3, 9 * DAY)]);
    short_lived.assert_kept(&cluster.client(1));
    names(&cluster.url(1), &["clock_offset"], 1);
    let refusal = cluster.command(1, &["sync-time"]).failed();
    assert!(refusal.contains("no majority"), "{refusal}");
}

#[test]
fn a_rolling_restart_after_a_correction_ends_nothing() {
    let _alone = alone();
    let clocks = crate::clock::Clocks::set();
    (1..=3).for_each(|node| clocks.show(node, "-28800"));
    let mut cluster = clocks.cluster();
    let short_lived = ShortLived::store(&cluster.client(1));

    (1..=3).for_each(|node| clocks.show(node, "+0"));
    for node in 1..=3 {
        assert!(cluster.node(node).stop().success());
        cluster.node(node).restart();
    }
    await_offset(&cluster.client(1), "8 h behind");
    short_lived.assert_kept(&cluster.client(1));

    cluster.command(1, &["sync-time"]).ok();
    short_lived.assert_kept(&cluster.client(1));
    assert_real_time(&cluster.client(2), "synced");
}
