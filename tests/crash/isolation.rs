//! Slow work must delay only itself. These tests bound latencies, so they need an idle machine.

use std::thread::{self, ScopedJoinHandle};
use std::time::{Duration, Instant};

use millrace_tests::scene::{
    moody_text, padded, publish, queue, queue_with, send, shipped, subscribe, topic, upload,
};
use millrace_tests::{Broker, Client, Endpoint, HostLoadMonitor, Stall, eventually};
use serde_json::json;

use crate::alone;
use crate::deadlines::kept_on;

const TIMEOUT: Duration = Duration::from_secs(60);

fn timed(work: impl FnOnce()) -> Stall {
    let from = Instant::now();
    work();
    let took = from.elapsed();
    Stall { from, took }
}

/// Publishes to the topic `calm` until `work` has ended. No publish may take longer than `most`.
fn assert_calm_during<T>(client: &Client, work: &[ScopedJoinHandle<'_, T>], most: Duration) {
    let (machine, mut publishes) = (HostLoadMonitor::watch(), Vec::new());
    while !work.iter().all(ScopedJoinHandle::is_finished) {
        publishes.push(timed(|| {
            assert_eq!(publish(client, "calm", &json!("x"))["deliveries"], 1);
        }));
    }
    assert!(!publishes.is_empty(), "the work ended at once");
    for publish in publishes {
        kept_on(&machine, "a publish to another topic", publish, most);
    }
}

#[test]
fn the_upload_of_the_largest_component_delays_no_publish() {
    let _alone = alone();
    let broker = Broker::start();
    let client = broker.client();
    topic(&client, "calm");
    queue(&client, "calm");
    subscribe(&client, "calm", "s", &json!({"to": {"queue": "calm"}}));
    let component = padded(64 << 20);
    thread::scope(|scope| {
        let upload = scope.spawn(|| upload(&broker.client(), "p", &component).expect(201));
        assert_calm_during(&client, &[upload], Duration::from_secs(2));
    });
}

#[test]
fn a_plugin_that_never_returns_delays_no_other_topic() {
    let _alone = alone();
    let broker = Broker::start();
    let client = broker.client();
    let looping = wat::parse_str(moody_text()).unwrap();
    let rules = json!({"rules": [{"to": ["good"]}]});
    for (name, component, config) in [
        ("stuck", looping, json!({})),
        ("calm", shipped("content-router"), rules),
    ] {
        topic(&client, name);
        queue(&client, name);
        upload(&client, name, &component).expect(201);
        let plugin = json!({"name": name, "version": "1.0.0", "config": config});
        let to = json!({"destinations": {"good": {"queue": name}}});
        subscribe(&client, name, "s", &json!({"plugin": plugin, "to": to}));
    }
    publish(&client, "calm", &json!("warm"));
    let parked: usize = thread::scope(|scope| {
        let loops = || publish_loops(&broker.client(), Duration::from_secs(5));
        let loopers = [(); 4].map(|()| scope.spawn(loops));
        assert_calm_during(&client, &loopers, Duration::from_secs(1));
        loopers.into_iter().map(|it| it.join().unwrap()).sum()
    });
    assert!(parked > 0, "the plugin never looped");
}

/// Publishes events that the plugin loops on. Returns how many were parked, and not refused.
fn publish_loops(client: &Client, time: Duration) -> usize {
    let event = json!({"specversion": "1.0", "id": "1", "source": "/s", "type": "loop"});
    let headers = [("content-type", "application/cloudevents+json")];
    let (began, body, mut parked) = (Instant::now(), event.to_string(), 0);
    while began.elapsed() < time {
        let path = "/v1/topics/stuck/messages";
        let response = client.send("POST", path, &headers, body.as_bytes());
        assert!([200, 429].contains(&response.status), "{}", response.text());
        parked += usize::from(response.status == 200);
    }
    parked
}

#[test]
fn messages_that_an_endpoint_refuses_do_not_hold_up_the_others() {
    let _alone = alone();
    let broker = Broker::start_with(|it| it.set("MILLRACE_PUSH_ALLOW", "127.0.0.0/8"));
    let endpoint = Endpoint::start(|posted| {
        let is_wrong = posted.body.contains("wrong");
        (if is_wrong { 400 } else { 200 }, String::new())
    });
    let client = broker.client();
    queue_with(&client, "hook", &json!({"push": {"url": endpoint.url()}}));
    (0..20).for_each(|_| drop(send(&client, "hook", &json!("wrong"))));
    eventually("the bad ones were tried", TIMEOUT, || {
        endpoint.posted().len() >= 20
    });
    let machine = HostLoadMonitor::watch();
    send(&client, "hook", &json!("good"));
    let push = timed(|| {
        eventually("the good one is posted", TIMEOUT, || {
            endpoint.posted().iter().any(|it| it.body.contains("good"))
        });
    });
    kept_on(&machine, "a good push", push, Duration::from_secs(3));
}
