//! A table is replaced and rolled back on three nodes, under traffic and through a restart.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;

use millrace_tests::{Client, Cluster, eventually};
use serde_json::{Value, json};

use super::{TIMEOUT, put_customers, stage};
use crate::scene::{drain, queue, topic};

/// Each adds the plan that its table has. `second` is behind `first`, and `beside` next to it.
const SUBSCRIPTIONS: [(&str, &str); 3] = [
    ("orders", "first"),
    ("enriched", "second"),
    ("orders", "beside"),
];

fn config(name: &str, version: &str) -> Value {
    let to = match name {
        "first" => json!({"topic": "enriched"}),
        _ => json!({"queue": name}),
    };
    let expression = r#".plans += [lookup("customers"; "007").plan]"#;
    json!({"to": to, "plugin": stage(expression, &json!({"customers": version}))})
}

fn create_system(client: &Client) {
    topic(client, "orders");
    topic(client, "enriched");
    queue(client, "second");
    queue(client, "beside");
    put_customers(client, "1", "old");

    for (topic, name) in SUBSCRIPTIONS {
        let path = format!("/v1/topics/{topic}/subscriptions/{name}");
        client.create(&path, &config(name, "1"));
    }
}

/// Publishes numbered events to the nodes in turn.
#[derive(Default)]
struct Traffic {
    acknowledged: Mutex<BTreeSet<u64>>,
    is_stopped: AtomicBool,
}

impl Traffic {
    fn run(&self, clients: &[Client]) {
        let headers = [("content-type", "application/json")];
        for (number, client) in (0..).zip(clients.iter().cycle()) {
            if self.is_stopped.load(Ordering::Relaxed) {
                return;
            }
            let body = json!({"number": number}).to_string();
            let path = "/v1/topics/orders/messages";
            let response = client.call("POST", path, &headers, Some(body.as_bytes()));
            if response.is_ok_and(|response| response.status == 200) {
                self.acknowledged.lock().unwrap().insert(number);
            }
        }
    }

    fn await_more(&self) {
        let count = || self.acknowledged.lock().unwrap().len();
        let wanted = count() + 40;
        eventually("further events are accepted", TIMEOUT, || count() >= wanted);
    }
}

/// Stops the traffic, also if the test fails.
struct StopOnDrop<'t>(&'t Traffic);

impl Drop for StopOnDrop<'_> {
    fn drop(&mut self) {
        self.0.is_stopped.store(true, Ordering::Relaxed);
    }
}

/// Tries version 2 on half of the events, promotes it and rolls it back.
fn replace_and_roll_back(cluster: &mut Cluster, traffic: &Traffic) {
    let client = Client::retrying(&cluster.url(1));
    traffic.await_more();

    // Node 3 misses the upload, and must not route without the table when it returns.
    cluster.node(3).kill();
    cluster.wait("a live leader", |cluster| {
        cluster.leader(0).filter(|node| *node != 3)
    });
    put_customers(&client, "2", "new");
    let members = SUBSCRIPTIONS.map(
        |(topic, name)| json!({"topic": topic, "subscription": name, "config": config(name, "2")}),
    );
    let rollout = json!({"mode": "canary", "share_percent": 50});
    let change = client.post(
        "/v1/changes",
        &json!({"members": members, "rollout": rollout}),
    );
    let path = format!("/v1/changes/{}", change.with(201).json()["number"]);
    cluster.node(3).restart();
    traffic.await_more();

    for action in ["promote", "rollback"] {
        client.invoke(&format!("{path}/{action}"), &json!({}));
        traffic.await_more();
    }
}

#[test]
fn no_event_meets_two_tables_or_a_missing_one() {
    let mut cluster = Cluster::start(3);
    let client = Client::retrying(&cluster.url(1));
    create_system(&client);

    let traffic = Traffic::default();
    let clients = [1, 2, 3].map(|node| cluster.client(node));
    thread::scope(|scope| {
        let _stop = StopOnDrop(&traffic);
        scope.spawn(|| traffic.run(&clients));
        replace_and_roll_back(&mut cluster, &traffic);
    });

    // The plans that the three subscriptions saw, by event.
    let acknowledged = traffic.acknowledged.into_inner().unwrap();
    let mut plans = BTreeMap::<u64, Vec<Value>>::new();
    eventually("every accepted event is in both queues", TIMEOUT, || {
        for output in ["second", "beside"]
            .into_iter()
            .flat_map(|name| drain(&client, name))
        {
            let seen = plans.entry(output["number"].as_u64().unwrap()).or_default();
            seen.extend_from_slice(output["plans"].as_array().unwrap());
        }
        let is_complete = |number| plans.get(number).is_some_and(|seen| seen.len() >= 3);
        acknowledged.iter().all(is_complete)
    });

    let outcomes = BTreeSet::from_iter(
        acknowledged
            .iter()
            .map(|number| json!(plans[number]).to_string()),
    );
    let expected = [r#"["new","new","new"]"#, r#"["old","old","old"]"#];
    assert_eq!(Vec::from_iter(outcomes), expected);
    assert_eq!(plans[acknowledged.last().unwrap()][0], "old");
}
