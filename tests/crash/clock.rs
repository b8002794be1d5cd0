//! Clocks that jump or run fast (libfaketime) must not affect the time of a group.

use std::path::PathBuf;
use std::time::{Duration, Instant};

use millrace_tests::{Broker, Client, Cluster, Endpoint, Load, Setting, Wait, faketime};
use serde_json::{Value, json};
use tempfile::TempDir;

use crate::trial::CrashRun;
use crate::{alone, deadlines, seed};

/// The duration of a lease, which no clock fault may shorten or prolong.
const LEASE: Duration = Duration::from_secs(3);
/// How early a lease may expire: 2 %, plus the granularity of clocks.
const EARLY_MAX: Duration = Duration::from_millis(150);
/// The longest wait for an alarm to be logged, or a notifier to be retried.
const TOLD_MAX: Duration = Duration::from_secs(90);
/// How late a lease may expire, after a failover.
const LATE_MAX: Duration = Duration::from_secs(5);

#[test]
fn a_clock_of_the_leader_that_jumps_or_runs_fast_moves_no_lease() {
    let _alone = alone();
    let clocks = Clocks::set();
    let mut trial = CrashRun::begin("clock jumps, clock runs fast", clocks.cluster(), seed());
    let client = Client::new(&trial.cluster.url(1));
    client.put("/v1/queues/leased", &json!({})).expect(201);
    let headers = [("content-type", "text/plain")];
    client
        .send("POST", "/v1/queues/leased/messages", &headers, b"once")
        .expect(200);

    let all = trial.cluster.urls();
    for time in ["+3600", "-3600", "+0 x10", "+0"] {
        let leader = trial.leader();
        let what = format!("clock of the leader set to {time}");
        lease(&trial.load, &all, &what, || clocks.show(leader, time));
        if time.contains("3600") {
            let other = &all[leader as usize % all.len()];
            let (leader, other) = (hour(&trial.cluster.url(leader)), hour(other));
            assert_ne!(leader, other, "the clock shows what it was set to");
        }
    }

    // The next leader's clock is correct, and it continues from the previous leader's group time.
    let leader = trial.leader();
    clocks.show(leader, "+3600");
    std::thread::sleep(Duration::from_secs(1));
    let others = trial.cluster.urls_without(leader);
    let load = &trial.load;
    let broker = trial.cluster.node(leader);
    lease(
        load,
        &others,
        "the leader with the wrong clock stands still",
        || {
            broker.signal("STOP");
        },
    );
    trial.cluster.node(leader).signal("CONT");
    trial.heals();
    trial.end();
}

#[test]
fn a_notifier_that_fails_for_a_day_is_given_up_with_the_reason_in_the_log() {
    let _alone = alone();
    let clocks = Clocks::set();
    let mut broker = Broker::with_flags(&[]);
    broker.set("MILLRACE_PUSH_ALLOW", "127.0.0.0/8");
    for (name, value) in clocks.variables(1) {
        broker.set(&name, &value);
    }
    broker.restart();
    let (client, away) = (broker.client(), Endpoint::answering(503));
    let hook = json!({"webhook": {"url": away.url()}});
    client.put("/v1/notifiers/ops", &hook).expect(201);
    let rule = json!({"metric": "queue.ready", "match": "gone", "missing": "fire", "threshold": 0,
        "period_seconds": 10, "notify": ["ops"]});
    client.put("/v1/alarms/gap", &rule).expect(201);
    let told = |state: &str| {
        let wait = Wait::at_most(TOLD_MAX).every_ms(200);
        wait.value(state, || {
            let log = client.get("/v1/alarm-log?alarm=gap").with(200).json();
            // The newest record comes first.
            let items = log["items"].as_array().expect("a list");
            let first = items.last().map(|record| record["notified"][0].clone());
            first.filter(|first| first["state"] == state).ok_or(log)
        })
    };
    told("waiting");
    clocks.show(1, "+86500");
    let given_up = told("given_up");
    assert!(given_up["reason"].to_string().contains("503"), "{given_up}");
}

/// Leases a message and injects a fault. The message must be redelivered when the lease expires,
/// and not earlier.
fn lease(load: &Load, doors: &[String], what: &str, happens: impl FnOnce()) {
    let (asked, _) = receive(doors);
    happens();
    let (_, receipt) = receive(doors);
    let took = asked.elapsed();
    println!("{what}: a lease of {LEASE:?} lasted {took:.2?}");
    // Load on the host can never excuse an early expiry.
    assert!(
        took > LEASE - EARLY_MAX,
        "{what}: the lease ended after {took:?}"
    );
    deadlines::kept(load, what, asked, took, LEASE + LATE_MAX);
    let nack = json!({ "receipts": [receipt] });
    Client::new(&doors[0])
        .post("/v1/queues/leased/nack", &nack)
        .expect(200);
}

/// Polls the nodes in turn until one returns the message. Returns the start of that request, and
/// the receipt.
fn receive(urls: &[String]) -> (Instant, Value) {
    let body = json!({"max": 1, "wait_seconds": 1, "visibility_seconds": LEASE.as_secs()});
    let mut urls = urls.iter().cycle();
    Wait::at_most(10 * LATE_MAX).value("the message", || {
        let asked = Instant::now();
        let response = Client::new(urls.next().unwrap()).post("/v1/queues/leased/receive", &body);
        let body = (response.status == 200).then(|| response.json());
        match body.unwrap_or_default()["messages"][0]["receipt"].clone() {
            Value::Null => Err(response.text()),
            receipt => Ok((asked, receipt)),
        }
    })
}

/// The date and hour on a node's clock.
fn hour(url: &str) -> String {
    let answer = Client::new(url).get("/livez");
    let date = answer.header("date").expect("every answer has a date");
    date.split(':').next().unwrap_or_default().to_owned()
}

/// The clocks of three nodes, each controlled by a file.
pub(crate) struct Clocks {
    folder: TempDir,
}

impl Clocks {
    /// Creates the clocks, all with the correct time.
    pub(crate) fn set() -> Self {
        let folder = TempDir::new().expect("a temporary folder");
        let clocks = Self { folder };
        (1..=3).for_each(|node| clocks.show(node, "+0"));
        clocks
    }

    fn file(&self, node: u64) -> PathBuf {
        self.folder.path().join(node.to_string())
    }

    /// Sets a node's clock, in faketime's syntax. The monotonic clock is not affected.
    pub(crate) fn show(&self, node: u64, time: &str) {
        // Write and rename, so that the node never reads a partial file.
        let beside = self.folder.path().join("new");
        std::fs::write(&beside, format!("{time}\n")).expect("written");
        std::fs::rename(&beside, self.file(node)).expect("renamed");
    }

    pub(crate) fn cluster(&self) -> Cluster {
        let environment = (1..=3).map(|node| (node, self.variables(node)));
        let environment = environment.collect();
        Cluster::start_on(
            3,
            Setting {
                environment,
                ..Setting::default()
            },
        )
    }

    fn variables(&self, node: u64) -> Vec<(String, String)> {
        faketime::environment_from(&self.file(node))
    }
}

/// The environment variables that set a command's clock back by `seconds`.
pub(crate) fn earlier(seconds: u64) -> Vec<(String, String)> {
    faketime::environment(&format!("-{seconds}"))
}
