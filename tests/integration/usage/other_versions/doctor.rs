//! A health check that passed with release 0.2.0 passes, unless something is wrong.

use millrace_tests::{Broker, Cli, Client, Cluster, awaited, closed_address, eventually};
use serde_json::{Value, json};

use super::{Proxy, TIMEOUT, hide};
use crate::scene::{get, publish, queue, queue_with, send, subscribe, topic};

/// A node as an older version, which has no diagnosis of all resources.
fn older(url: &str) -> Proxy {
    Proxy::start(
        url,
        |_| {},
        |path, status, body| {
            if path == "/v1/diagnosis" {
                hide("not_found", status, body);
            }
        },
    )
}

/// Waits until the doctor has this exit status and prints these texts.
#[track_caller]
fn await_verdict(doctor: impl Fn() -> Cli, status: i32, texts: &[&str]) {
    awaited(
        &format!("{texts:?}"),
        TIMEOUT / 5,
        || doctor().run(),
        |it| it.code == Some(status) && texts.iter().all(|text| it.stdout.contains(text)),
    );
}

#[test]
fn the_doctor_passes_a_healthy_older_cluster_and_names_its_dead_node() {
    let mut cluster = Cluster::start(3);
    let proxy = older(&cluster.url(1));
    let doctor = || proxy.cli("doctor");
    await_verdict(doctor, 0, &["info  this node is older than the command"]);
    cluster.node(3).kill();
    await_verdict(doctor, 1, &["bad   node 3 is unreachable"]);
    cluster.node(2).kill();
    await_verdict(doctor, 1, &["no leader"]);
}

#[test]
fn the_doctor_checks_the_queues_links_and_alarms_of_an_older_node() {
    let broker = Broker::start();
    let (client, proxy) = (broker.client(), older(broker.url()));
    queue_with(&client, "tiny", &json!({"max_entries": 1}));
    send(&client, "tiny", &json!(1));
    topic(&client, "t");
    let link = format!(
        "link create l --from-topic t --url http://{}",
        closed_address()
    );
    broker.cli(&link).ok();
    queue(&client, "watched");
    let alarm = "alarm create backlog --metric queue.ready --match watched --above 0";
    broker.cli(alarm).line("--period-seconds 10").ok();
    send(&client, "watched", &json!(1));
    publish(&client, "t", &json!(1));
    let texts = [
        "tiny: The queue is full",
        "link l fails with",
        "alarm backlog is firing for watched",
    ];
    await_verdict(|| proxy.cli("doctor"), 1, &texts);
}

#[test]
fn a_pause_is_a_note_but_does_not_hide_earlier_failures() {
    let broker = Broker::start();
    let client = Client::patient(broker.url(), TIMEOUT);
    broker
        .cli("alarm update events-parked --period-seconds 10")
        .ok();
    queue(&client, "q");
    topic(&client, "t");
    let to = json!({"queue": "q"});
    subscribe(&client, "t", "inline", &json!({"to": to, "paused": true}));
    let cursor = json!({"to": to, "paused": true, "run": "from_events"});
    subscribe(&client, "t", "cursor", &cursor);
    let link = format!(
        "link create l --from-topic t --url http://{}",
        closed_address()
    );
    broker.cli(&link).arg("--paused").ok();
    publish(&client, "t", &json!(1));
    eventually("the alarm", TIMEOUT, || {
        let firing = get(&client, "alarm-states?alarm=events-parked&state=firing");
        firing["items"][0] != Value::Null
    });
    let texts = [
        "info  t/inline: The subscription is paused. 1 event is waiting.",
        "info  t/cursor: The subscription is paused. 1 event is waiting.",
        "info  link l is paused, and events wait: 1",
    ];
    await_verdict(|| broker.cli("doctor"), 0, &texts);

    topic(&client, "u");
    let rules = json!({"rules": [{"action": "remove", "paths": ["/card"]}]});
    let plugin = json!({"name": "field-redactor", "version": "1.0.0", "config": rules});
    subscribe(&client, "u", "s", &json!({"to": to, "plugin": plugin}));
    client
        .post_as("/v1/topics/u/messages", "text/plain", b"{")
        .expect(200);
    broker.cli("subscription update u s --paused").ok();
    await_verdict(
        || broker.cli("doctor"),
        1,
        &["warn  u/s: Parked events: 1."],
    );
}
