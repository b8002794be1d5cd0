//! A subscription's plugin version changes repeatedly while leaders are killed: directly, and with
//! canaries that are promoted or rolled back. Each event must be handled by one version, none may
//! be lost or duplicated, and the deployment history must be complete.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use millrace_tests::{Client, Cluster, Wait, repository};
use serde_json::{Value, json};

use crate::{DATA_GROUP, alone, long, seed};

/// The number of version changes. A leader is killed during each.
const CHANGES: u32 = 50;

/// How long a canary runs before it is promoted.
const TRIED: Duration = Duration::from_millis(300);

/// The timeout of one attempt of a request.
const ANSWER_MAX: Duration = Duration::from_secs(5);

/// The time limit for all retries of an operation.
const WORKS_MAX: Duration = Duration::from_secs(60);

/// The versions of the plugin, and the queue that each sends everything to.
const VERSIONS: [(&str, &str); 2] = [("1.0.0", "one"), ("2.0.0", "two")];

const DEPLOYMENTS: &str = "/v1/topics/switched/subscriptions/route/deployments";

/// How one version replaces the other.
#[derive(Clone, Copy, Debug)]
enum Way {
    Switch,
    /// A canary that is promoted.
    Promote,
    /// A canary that its guard rolls back, because it routes all events differently.
    RollBack,
}

impl Way {
    /// The approximate duration in milliseconds. A leader is killed at a random moment within it.
    fn milliseconds(self) -> u64 {
        match self {
            Self::Switch => 200,
            Self::Promote => 500,
            Self::RollBack => 1_500,
        }
    }
}

/// Stops the publishers on drop, so that a failing test does not wait for them forever.
pub(crate) struct Going<'s>(pub(crate) &'s AtomicBool);

impl Drop for Going<'_> {
    fn drop(&mut self) {
        self.0.store(true, Ordering::Relaxed);
    }
}

#[test]
fn each_event_is_handled_by_one_version_while_versions_change_and_leaders_die() {
    let _alone = alone();
    let mut random = fastrand::Rng::with_seed(seed());
    let mut cluster = Cluster::start(3);
    prepare(&Client::new(&cluster.url(1)));
    let changes = long(CHANGES);
    let urls = cluster.urls();
    let stop = AtomicBool::new(false);
    let published: BTreeSet<String> = std::thread::scope(|scope| {
        let publishers: Vec<_> = (0..urls.len())
            .map(|at| {
                let (urls, stop) = (&urls, &stop);
                scope.spawn(move || publish("switched", urls, at, stop))
            })
            .collect();
        let going = Going(&stop);
        let mut present = 0;
        for number in 0..changes {
            let way = [Way::Switch, Way::RollBack, Way::Promote][number as usize % 3];
            std::thread::sleep(Duration::from_millis(random.u64(0..300)));
            let group = u64::from(number % 2) * DATA_GROUP;
            let (urls, to) = (&urls, VERSIONS[1 - present]);
            let changed = scope.spawn(move || change(urls, number as usize, way, to));
            std::thread::sleep(Duration::from_millis(random.u64(0..way.milliseconds())));
            let leader = cluster.wait("a leader", |cluster| cluster.leader(group));
            cluster.node(leader).kill();
            changed.join().expect("no panic");
            if !matches!(way, Way::RollBack) {
                present = 1 - present;
            }
            cluster.node(leader).spawn();
            cluster.node(leader).get_ready();
        }
        std::thread::sleep(Duration::from_millis(300));
        drop(going);
        let ids = publishers
            .into_iter()
            .map(|one| one.join().expect("no panic"));
        ids.flatten().collect()
    });

    cluster.wait_until_level();
    judge(&Client::new(&cluster.url(1)), &published, changes);
}

/// Creates a topic with a router that sends everything to the first queue.
fn prepare(client: &Client) {
    let wasm = repository().join("plugins/guests/dist/content-router.wasm");
    let wasm = std::fs::read(wasm).expect("plugins/build has run");
    client.put("/v1/topics/switched", &json!({})).expect(201);
    let mut to = BTreeMap::new();
    for (version, queue) in VERSIONS {
        let headers = [("content-type", "application/wasm")];
        let path = format!("/v1/plugins/content-router/versions/{version}");
        client.send("PUT", &path, &headers, &wasm).expect(201);
        client
            .put(&format!("/v1/queues/{queue}"), &json!({}))
            .expect(201);
        to.insert(queue, json!({ "queue": queue }));
    }
    let config = json!({"plugin": router(VERSIONS[0]), "to": {"destinations": to}});
    let subscription = "/v1/topics/switched/subscriptions/route";
    client.put(subscription, &config).expect(201);
}

/// A version of the plugin, which sends everything to its queue.
fn router((version, queue): (&str, &str)) -> Value {
    let config = json!({"rules": [], "default": [queue]});
    json!({"name": "content-router", "version": version, "config": config})
}

/// Deploys another version, and waits until it has taken over or was rolled back.
fn change(urls: &[String], first: usize, way: Way, to: (&str, &str)) {
    let drift = matches!(way, Way::RollBack).then_some(0);
    let asked = match way {
        Way::Switch => json!({"plugin": router(to)}),
        Way::Promote | Way::RollBack => json!({
            "plugin": router(to), "mode": "canary", "share_percent": 50,
            "guard": {"drift_percent": drift},
        }),
    };
    let json = [("content-type", "application/json")];
    let ask = |method: &str, path: &str, body: &Value| {
        let body = body.to_string();
        repeat(urls, first, |client| {
            let body = (method == "POST").then_some(body.as_bytes());
            client.call(method, path, &json, body)
        })
    };

    // An attempt without a response may have succeeded, and then its retry is refused. So address
    // the deployment as `latest`, and not by the id in the response.
    ask("POST", DEPLOYMENTS, &asked);
    let latest = format!("{DEPLOYMENTS}/latest");
    match way {
        Way::Switch => {}
        Way::Promote => {
            std::thread::sleep(TRIED);
            ask("POST", &format!("{latest}/promote"), &json!({}));
        }
        Way::RollBack => {
            let has_ended = || ask("GET", &latest, &json!({}))["state"] != "running";
            let wait = Wait::at_most(WORKS_MAX).every_ms(100);
            wait.until("the end of the canary", has_ended);
        }
    }
}

/// Publishes events until `stop` is set, retrying each until it is accepted. Returns their ids.
pub(crate) fn publish(topic: &str, urls: &[String], at: usize, stop: &AtomicBool) -> Vec<String> {
    let path = format!("/v1/topics/{topic}/messages");
    let mut ids = Vec::new();
    while !stop.load(Ordering::Relaxed) {
        let id = format!("{at}-{}", ids.len());
        let key = [
            ("idempotency-key", &*id),
            ("ce-specversion", "1.0"),
            ("ce-id", &id),
        ];
        let own = [("ce-source", "/crash"), ("ce-type", "test.switch")];
        let headers = [&key[..], &own, &[("content-type", "application/json")]].concat();
        repeat(urls, at, |client| {
            client.call("POST", &path, &headers, Some(b"{}"))
        });
        ids.push(id);
    }
    ids
}

/// Retries a request on the nodes in turn, until it succeeds or is refused with a conflict.
pub(crate) fn repeat<E>(
    urls: &[String],
    first: usize,
    ask: impl Fn(&Client) -> Result<millrace_tests::TestResponse, E>,
) -> Value {
    let (mut urls, mut said) = (urls.iter().cycle().skip(first), String::new());
    Wait::at_most(WORKS_MAX).value("a response", || {
        match ask(&Client::patient(urls.next().unwrap(), ANSWER_MAX)) {
            Ok(answer) if answer.status == 204 => return Ok(Value::Null),
            Ok(answer) if [200, 201, 202, 409].contains(&answer.status) => return Ok(answer.json()),
            Ok(answer) => said = answer.text(),
            Err(_) => {}
        }
        Err(said.clone())
    })
}

/// Checks that each event is in exactly one queue, that of a version that was active at the time.
fn judge(client: &Client, published: &BTreeSet<String>, changes: u32) {
    let mut places = BTreeMap::new();
    for (_, queue) in VERSIONS {
        for id in drain(client, queue) {
            let before = places.insert(id.clone(), queue);
            assert_eq!(before, None, "{id} is in {queue} as well");
        }
    }
    let found: BTreeSet<String> = places.keys().cloned().collect();
    let lost: Vec<_> = published.difference(&found).collect();
    assert!(lost.is_empty(), "{} events are lost: {lost:?}", lost.len());
    let order = in_order(client, "switched");
    assert_eq!(order.len(), places.len(), "the topic keeps each event once");

    let history = client.get(DEPLOYMENTS).with(200).json();
    let mut history = history["items"].as_array().expect("a list").clone();
    history.reverse();
    let numbers = history.iter().map(|one| one["id"].as_u64());
    assert!(
        numbers.eq((1..=history.len() as u64).map(Some)),
        "{history:?}"
    );
    assert!(history.len() > changes as usize, "{history:?}");

    let first = |at: usize| match history.get(at) {
        Some(one) => {
            let sequence = one["from_sequence"].as_u64().expect("a sequence");
            usize::try_from(sequence - 1).expect("few events")
        }
        None => order.len(),
    };
    let mut tried = 0;
    for (at, deployment) in history.iter().enumerate() {
        let events = &order[first(at)..first(at + 1)];
        let queue = |key: &str| deployment[key]["config"]["default"][0].as_str();
        let is_canary = deployment["share_percent"] == 50;
        let here = |id: &String| {
            let place = Some(places[id]);
            place == queue("to") || is_canary && place == queue("from")
        };
        let wrong = events.iter().find(|id| !here(id));
        assert_eq!(wrong, None, "{deployment}");
        tried += if is_canary { events.len() } else { 0 };
    }
    println!(
        "{} events, {tried} of them while a canary ran; {changes} changes, {} deployments",
        order.len(),
        history.len()
    );
}

/// The ids of a topic's retained events, in order.
pub(crate) fn in_order(client: &Client, topic: &str) -> Vec<String> {
    let (mut ids, mut from) = (Vec::new(), 1);
    loop {
        let path = format!("/v1/topics/{topic}/events?limit=1000&from_sequence={from}");
        let page = client.get(&path).with(200).json();
        let items = page["items"].as_array().expect("a list");
        let Some(last) = items.last() else { return ids };
        from = last["sequence"].as_u64().expect("a number") + 1;
        let id = |item: &Value| item["event"]["id"].as_str().expect("an id").to_owned();
        ids.extend(items.iter().map(id));
    }
}

/// Receives and acks all messages, and returns their ids.
pub(crate) fn drain(client: &Client, queue: &str) -> Vec<String> {
    let mut ids = Vec::new();
    loop {
        let path = format!("/v1/queues/{queue}/receive");
        let got = client.post(&path, &json!({"max": 1_000})).with(200).json();
        let messages = got["messages"].as_array().expect("messages");
        if messages.is_empty() {
            return ids;
        }
        let id = |message: &Value| message["event"]["id"].as_str().expect("an id").to_owned();
        ids.extend(messages.iter().map(id));
        let receipts: Vec<&Value> = messages.iter().map(|message| &message["receipt"]).collect();
        let path = format!("/v1/queues/{queue}/ack");
        client
            .post(&path, &json!({ "receipts": receipts }))
            .expect(200);
    }
}
