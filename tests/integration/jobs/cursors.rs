//! Subscriptions that read a topic's retained events: starting in the past, waiting for a full
//! queue, stopping at a plugin failure, and rewinding.

use std::time::Duration;
use std::{fs, io};

use millrace_tests::{Broker, Client, eventually};
use serde_json::{Value, json};

use crate::scene::{
    drain, message_of, publish, queue, queue_with, receive, shipped, subscribe, topic, upload,
};

const SUBSCRIPTION: &str = "/v1/topics/t/subscriptions/s";
const SOON: Duration = Duration::from_secs(20);

/// A subscription from the first event on, with more fields.
fn from_events(more: &Value) -> Value {
    let mut config = json!({"to": {"queue": "q"}, "run": "from_events", "start": {"sequence": 0}});
    let all = config.as_object_mut().expect("an object");
    all.extend(more.as_object().expect("an object").clone());
    config
}

fn cursor(client: &Client) -> Value {
    client.read(&format!("{SUBSCRIPTION}/cursor"))
}

/// Takes so many messages out of the queue as they come; their events.
fn take(client: &Client, count: usize) -> Vec<Value> {
    let mut events = Vec::new();
    eventually("events", SOON, || {
        let messages = receive(client, "q", 1_000);
        events.extend(messages.into_iter().map(|mut it| it["event"].take()));
        events.len() >= count
    });
    assert_eq!(events.len(), count, "{events:?}");
    events
}

fn data(events: &[Value]) -> Vec<u64> {
    let data = events.iter().map(|event| event["data"].as_u64());
    data.map(|data| data.expect("a number")).collect()
}

#[test]
fn a_new_subscription_goes_through_the_past_and_on_over_a_crash() {
    let mut broker = Broker::start();
    let client = broker.client();
    topic(&client, "t");
    queue(&client, "q");
    (0..50).for_each(|number| drop(publish(&client, "t", &json!(number))));
    subscribe(&client, "t", "s", &from_events(&json!({})));
    (50..80).for_each(|number| drop(publish(&client, "t", &json!(number))));
    let client = broker.kill_and_restart();
    (80..100).for_each(|number| drop(publish(&client, "t", &json!(number))));
    assert_eq!(data(&take(&client, 100)), (0..100).collect::<Vec<_>>());
    let here = cursor(&client);
    let shown = ["next", "last", "lag", "missed"].map(|name| here[name].as_u64());
    assert_eq!(shown, [101, 100, 0, 0].map(Some), "{here}");
    // What became of an event is told as of any other.
    let told = client.get("/v1/topics/t/events/7?explain=true").with(200);
    let told = told.json()["subscriptions"][0].clone();
    assert_eq!(told["outcome"], "delivered", "{told}");
    assert_eq!(message_of(&told["to"][0])["sequence"], 7, "{told}");
}

#[test]
fn a_replay_brings_a_part_of_the_past_again_under_the_ids_that_are_asked_for() {
    let broker = Broker::start();
    let client = broker.client();
    topic(&client, "t");
    queue(&client, "q");
    subscribe(&client, "t", "s", &from_events(&json!({})));
    (0..5).for_each(|number| drop(publish(&client, "t", &json!(number))));
    let first = take(&client, 5);
    let replay = |body: Value| client.post(&format!("{SUBSCRIPTION}/replay"), &body);
    let answer = replay(json!({"from": {"sequence": 2}, "to": 3})).with(200);
    assert_eq!(answer.json()["replay"]["then"], 6, "{}", answer.text());
    assert_eq!(take(&client, 2), first[1..3], "the same events");
    replay(json!({"from": {"time": "2000-01-01T00:00:00Z"}, "ids": "new"})).expect(200);
    let again = take(&client, 5);
    assert_eq!(data(&again), data(&first));
    let ids = |events: &[Value]| -> Vec<_> {
        let ids = events.iter().map(|event| event["id"].to_string());
        ids.collect()
    };
    let (before, now) = (ids(&first), ids(&again));
    assert!(now.iter().all(|id| !before.contains(id)), "{now:?}");
    publish(&client, "t", &json!(5));
    assert_eq!(data(&take(&client, 1)), [5], "it goes on behind its past");

    replay(json!({"from": {"sequence": 8}})).refused(422, "out_of_range");
    replay(json!({"from": {"sequence": 3}, "to": 2})).refused(422, "out_of_range");
    replay(json!({"from": {}})).refused(400, "invalid_value");
    subscribe(&client, "t", "direct", &json!({"to": {"queue": "q"}}));
    let direct = client.get("/v1/topics/t/subscriptions/direct/cursor");
    direct.refused(404, "cursor_not_found");
}

#[test]
fn a_full_queue_holds_a_subscription_up_and_loses_nothing() {
    let broker = Broker::start();
    let client = broker.client();
    topic(&client, "t");
    queue_with(&client, "q", &json!({"max_entries": 3}));
    subscribe(&client, "t", "s", &from_events(&json!({})));
    (0..10).for_each(|number| drop(publish(&client, "t", &json!(number))));
    eventually("the queue is full", SOON, || {
        cursor(&client)["obstacle"]["code"] == "queue_full"
    });
    let waiting = client.get("/v1/topics/t/events/9?explain=true").with(200);
    assert_eq!(waiting.json()["subscriptions"][0]["outcome"], "waiting");
    let mut came = Vec::new();
    eventually("all events", SOON, || {
        came.extend(drain(&client, "q"));
        came.len() >= 10
    });
    assert_eq!(
        came,
        (0..10).map(|number| json!(number)).collect::<Vec<_>>()
    );
    eventually("no obstacle", SOON, || {
        cursor(&client)["obstacle"].is_null()
    });
}

#[test]
fn a_subscription_stops_before_an_event_that_its_plugin_fails_on() {
    let broker = Broker::start();
    let client = broker.client();
    topic(&client, "t");
    queue(&client, "q");
    upload(&client, "redactor", &shipped("field-redactor")).expect(201);
    let rules = json!([{"action": "mask", "paths": ["/card"]}]);
    let plugin = json!({"name": "redactor", "version": "1.0.0", "config": {"rules": rules}});
    let config = from_events(&json!({"plugin": plugin, "on_failure": "stop"}));
    subscribe(&client, "t", "s", &config);
    publish(&client, "t", &json!({"card": 1}));
    let answer = client.post_as("/v1/topics/t/messages", "text/plain", b"no JSON");
    answer.expect(200);
    publish(&client, "t", &json!({"card": 3}));
    eventually("it stops", SOON, || {
        cursor(&client)["obstacle"]["plugin"] == "redactor@1.0.0"
    });
    assert_eq!(cursor(&client)["next"], 2);
    assert_eq!(take(&client, 1)[0]["data"], json!({"card": "***"}));
    // It is passed over.
    let replay = client.post(
        &format!("{SUBSCRIPTION}/replay"),
        &json!({"from": {"sequence": 3}}),
    );
    replay.expect(200);
    // The plugin may be resting after its failure.
    eventually("it goes on", Duration::from_secs(40), || {
        cursor(&client)["lag"] == 0
    });
    assert_eq!(take(&client, 1)[0]["data"], json!({"card": "***"}));
    let parked = client.get(&format!("{SUBSCRIPTION}/parked")).with(200);
    assert_eq!(parked.json()["items"], json!([]));
}

#[test]
fn an_event_that_its_queue_would_drop_before_its_time_is_parked() {
    let broker = Broker::start();
    let client = broker.client();
    topic(&client, "t");
    queue_with(&client, "q", &json!({"retention_seconds": 600}));
    subscribe(&client, "t", "s", &from_events(&json!({})));
    let late = json!({
        "specversion": "1.0", "id": "1", "source": "/s", "type": "t",
        "deliverat": "2099-01-01T00:00:00Z",
    });
    let answer = client.post_event("/v1/topics/t/messages", &late);
    answer.expect(200);
    publish(&client, "t", &json!(2));
    assert_eq!(data(&take(&client, 1)), [2]);
    let parked = client.get(&format!("{SUBSCRIPTION}/parked")).with(200);
    assert!(parked.text().contains("out_of_range"), "{}", parked.text());
}

/// Whether no thread of the broker runs or waits for a core, in many samples in a row. A thread
/// that spins does one of the two, however busy or slow the machine is.
fn is_asleep(broker: &Broker) -> bool {
    let is_runnable = |task: io::Result<fs::DirEntry>| {
        let stat = task.and_then(|it| fs::read_to_string(it.path().join("stat")));
        stat.is_ok_and(|it| it.contains(") R "))
    };
    (0..20).all(|_| {
        std::thread::sleep(Duration::from_millis(1));
        let tasks = fs::read_dir(format!("/proc/{}/task", broker.pid()));
        !tasks.expect("the broker runs").any(is_runnable)
    })
}

#[test]
fn an_event_that_its_topic_drops_at_once_keeps_no_subscription_busy() {
    let broker = Broker::start();
    let client = broker.client();
    let little = json!({"retention_bytes": 1_000});
    client.create("/v1/topics/t", &little);
    queue(&client, "q");
    subscribe(&client, "t", "s", &from_events(&json!({})));
    publish(&client, "t", &json!(1));
    assert_eq!(data(&take(&client, 1)), [1]);
    // The subscription waits for the next event, which is gone when it looks.
    publish(&client, "t", &json!("x".repeat(10_000)));
    eventually("the event is missed", SOON, || {
        cursor(&client)["missed"] == 1
    });
    eventually("the broker rests", 3 * SOON, || is_asleep(&broker));
    let here = cursor(&client);
    assert_eq!([&here["missed"], &here["lag"]], [1, 0], "{here}");
    publish(&client, "t", &json!(3));
    assert_eq!(data(&take(&client, 1)), [3]);
}
