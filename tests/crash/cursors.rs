//! Asynchronous subscriptions while leaders are killed. Each event must reach each queue once, even
//! in another group, and a subscription that is created late must process the earlier events. A
//! stateful plugin must count each event once, although its version changes with every kill, and
//! every second change migrates its state.

use std::collections::BTreeSet;
use std::sync::atomic::AtomicBool;
use std::time::Duration;

use millrace_tests::{Client, Cluster, Setting, repository};
use serde_json::{Value, json};

use crate::switches::{Going, drain, in_order, publish, repeat};
use crate::{DATA_GROUP, alone, long, seed};

/// How often a leader is killed.
const KILLS: u32 = 100;
/// The late subscription is created after the second kill.
const KILLS_MIN: u32 = 2;

/// The queues. `past-near` is in its topic's group because of its name, and `far` in the other one.
const QUEUES: [&str; 4] = ["past-near", "far", "past-late", "counted"];

/// The path of the counting subscription's deployments.
const DEPLOYMENTS: &str = "/v1/topics/past/subscriptions/counted/deployments";

/// Versions of the plugin that counts the events.
const VERSIONS: [&str; 2] = ["1.0.0", "2.0.0"];

#[test]
fn each_event_comes_to_each_queue_once_while_leaders_die() {
    let _alone = alone();
    let mut random = fastrand::Rng::with_seed(seed());
    let groups = |node| (node, vec![("MILLRACE_GROUPS".to_owned(), "2".to_owned())]);
    let setting = Setting {
        environment: (1..=3).map(groups).collect(),
        ..Setting::default()
    };
    let mut cluster = Cluster::start_on(3, setting);
    let urls = cluster.urls();
    let client = Client::new(&urls[0]);

    client.put("/v1/topics/past", &json!({})).expect(201);
    for queue in QUEUES {
        client
            .put(&format!("/v1/queues/{queue}"), &json!({}))
            .expect(201);
    }
    upload(&client);
    subscribe(&urls, QUEUES[0], None);
    subscribe(&urls, QUEUES[1], None);

    let (kills, stop) = (long(KILLS).max(KILLS_MIN), AtomicBool::new(false));
    let published: BTreeSet<String> = std::thread::scope(|scope| {
        let publishers: Vec<_> = (0..urls.len())
            .map(|at| {
                let (urls, stop) = (&urls, &stop);
                scope.spawn(move || publish("past", urls, at, stop))
            })
            .collect();
        let going = Going(&stop);
        for number in 0..kills {
            std::thread::sleep(Duration::from_millis(random.u64(0..1_000)));
            // Mostly kill the data group's leader, which runs the subscriptions.
            let group = if number % 3 == 2 { 0 } else { DATA_GROUP };
            let leader = cluster.wait("a leader", |cluster| cluster.leader(group));
            cluster.node(leader).kill();
            if number == 1 {
                subscribe(&urls, QUEUES[2], None);
            }
            match number % 2 {
                0 => subscribe(&urls, QUEUES[3], Some(VERSIONS[0])),
                _ => migrate(&urls),
            }
            std::thread::sleep(Duration::from_millis(random.u64(0..1_000)));
            cluster.node(leader).spawn();
            cluster.node(leader).get_ready();
        }
        drop(going);
        let ids = publishers
            .into_iter()
            .map(|one| one.join().expect("no panic"));
        ids.flatten().collect()
    });

    cluster.wait_until_level();
    let order = in_order(&client, "past");
    assert_eq!(order.iter().cloned().collect::<BTreeSet<_>>(), published);
    check_queues(&cluster, &client, &order);

    subscribe(&urls, QUEUES[3], Some(VERSIONS[0]));
    migrate(&urls);
    let migrated = migrated(&cluster, &client);
    let state = client.get("/v1/topics/past/subscriptions/counted/state");
    let counted = state.with(200).json()["items"][0].clone();
    assert_eq!(counted["key"], "/crash", "{counted}");
    assert_eq!(counted["value"], order.len().to_string(), "{counted}");
    let events = order.len();
    println!("{events} events over {kills} kills, and {migrated} migrations of the state");
}

/// Checks that each queue got each event once, in order.
fn check_queues(cluster: &Cluster, client: &Client, order: &[String]) {
    for queue in QUEUES {
        let mut came = Vec::new();
        cluster.wait("all events", |_| {
            came.extend(drain(client, queue));
            (came.len() >= order.len()).then_some(())
        });
        let place = order
            .iter()
            .zip(&came)
            .position(|(one, other)| one != other);
        assert_eq!(place, None, "{queue} has another event there");
        assert_eq!(came.len(), order.len(), "{queue} has some twice");
    }
}

/// Waits until no migration is running, and returns the number of completed ones.
fn migrated(cluster: &Cluster, client: &Client) -> usize {
    let migrated = cluster.wait("a migrated state", |_| {
        let deployments = client.get(DEPLOYMENTS).with(200).json();
        let all = deployments["items"].as_array().expect("a list").clone();
        let is_open = all[0]["state"] == "running";
        let is_done = |it: &&Value| it["old_state"] == "migrate" && it["share_percent"] == 100;
        (!is_open).then(|| all.iter().filter(is_done).count())
    });
    assert!(migrated > 0, "no version has migrated the state");
    migrated
}

/// Deploys the second version with a state migration, unless one is already running.
fn migrate(urls: &[String]) {
    let plugin = counter(VERSIONS[1]);
    let body = json!({"plugin": plugin, "state": "migrate"}).to_string();
    let headers = [("content-type", "application/json")];
    repeat(urls, 0, |client| {
        client.call("POST", DEPLOYMENTS, &headers, Some(body.as_bytes()))
    });
}

/// A version of the plugin that counts the events of each source.
fn counter(version: &str) -> Value {
    json!({"name": "counter", "version": version, "config": {"by": "source"}})
}

/// Uploads the plugin that counts.
fn upload(client: &Client) {
    let wasm = repository().join("plugins/guests/dist/event-counter.wasm");
    let wasm = std::fs::read(wasm).expect("plugins/build has run");
    for version in VERSIONS {
        let headers = [("content-type", "application/wasm")];
        let path = format!("/v1/plugins/counter/versions/{version}");
        client.send("PUT", &path, &headers, &wasm).expect(201);
    }
}

/// Creates or updates an asynchronous subscription that delivers the whole topic to `queue`.
/// With a `version`, the plugin also counts them.
fn subscribe(urls: &[String], queue: &str, version: Option<&str>) {
    let mut config = json!({
        "to": {"queue": queue}, "run": "from_events", "start": {"sequence": 0},
    });
    if let Some(version) = version {
        config["plugin"] = counter(version);
    }
    let body = config.to_string();
    let path = format!("/v1/topics/past/subscriptions/{queue}");
    let headers = [("content-type", "application/json")];
    repeat(urls, 0, |client| {
        client.call("PUT", &path, &headers, Some(body.as_bytes()))
    });
}
