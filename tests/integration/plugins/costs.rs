//! An author sees what a plugin costs, and finds it by the version that they gave it.

use std::time::Duration;

use millrace_tests::{Broker, Client, assert_contains, assert_contains_all, awaited};
use serde_json::{Value, json};

use crate::scene::{lazy_text, queue, subscribe, topic, upload_version};

/// Stores the plugin, which declares the version 7.1.0, under this version.
fn store(client: &Client, version: &str) {
    let component = wat::parse_str(lazy_text()).expect("valid text");
    upload_version(client, "lazy", version, &component).expect(201);
}

fn cases(kinds: &[&str]) -> Value {
    let cases = kinds.iter().map(|kind| json!({"event": {"type": kind}}));
    json!({"cases": Value::from_iter(cases)})
}

fn fuel(cost: &Value) -> u64 {
    cost["fuel"].as_u64().expect("a number")
}

#[test]
fn each_case_shows_its_own_cost_and_the_setup_stands_apart() {
    let broker = Broker::start();
    let client = broker.client();
    store(&client, "1");
    let trial = cases(&["plain", "zealous", "setup"]);

    let response = client.post("/v1/plugins/lazy/versions/1/try", &trial);
    let response = response.with(200).json();

    let [plain, zealous, setup] = [0, 1, 2].map(|at| &response["results"][at]["cost"]);
    assert!(fuel(plain) < 1_000 && fuel(setup) < 1_000, "{response}");
    assert!((40_000_000..41_000_000).contains(&fuel(zealous)));
    assert_eq!(response["results"][1]["fuel"], zealous["fuel"]);
    assert!(zealous["micros"].as_u64() > Some(0), "{response}");
    let limits = ["fuel_max", "micros_max", "memory_bytes_max"].map(|name| &plain[name]);
    assert_eq!(json!(limits), json!([1_000_000_000, 100_000, 64 << 20]));

    let setup = &response["setup"];
    assert!(fuel(&setup["first_call"]) > 240_000_000, "{response}");
    assert_eq!(setup["first_call"]["micros_max"], 1_100_000);
    assert_eq!(setup["configure"]["fuel_max"], 10_000_000_000_u64);

    let folder = tempfile::tempdir().unwrap();
    let file = folder.path().join("cases.json");
    std::fs::write(&file, trial.to_string()).unwrap();
    let shown = broker.cli("plugin try lazy@1").arg(&file).ok();
    let cells = [" / 1G", " / 100 ms", "0.1 / 64 MiB", "first call", " / 11G"];
    assert_contains_all(&shown, &cells);
}

#[test]
fn an_asynchronous_subscription_skips_no_event_that_lacked_the_allowance_for_setup() {
    let broker = Broker::start();
    let client = broker.client();
    store(&client, "1");
    topic(&client, "t");
    queue(&client, "q");
    let subscription = json!({
        "run": "from_events", "on_failure": "skip",
        "plugin": {"name": "lazy", "version": "1"},
        "to": {"destinations": {"good": {"queue": "q"}}},
    });
    subscribe(&client, "t", "s", &subscription);

    let loops = (0..8).map(
        |id| json!({"specversion": "1.0", "id": id.to_string(), "source": "/s", "type": "loop"}),
    );
    let published = client.post_batch("/v1/topics/t/messages", &Value::from_iter(loops));
    published.expect(200);

    let first_reason = || {
        let parked = client.read("/v1/topics/t/subscriptions/s/parked");
        parked["items"][0]["reason"].as_str().map(str::to_owned)
    };
    let timeout = Duration::from_secs(120);
    let reason = awaited("a parked event", timeout, first_reason, Option::is_some);
    assert_contains(&reason.unwrap(), "it lacked the allowance for setup");
}

#[test]
#[ignore = "takes seconds of CPU time; run by tests/run integration"]
fn lists_show_the_declared_version_and_the_log_takes_a_plain_name() {
    let broker = Broker::start();
    let client = broker.client();
    topic(&client, "t");
    queue(&client, "q");
    for version in ["3f9c", "7.1.0"] {
        store(&client, version);
        let plugin = json!({"name": "lazy", "version": version});
        let to = json!({"destinations": {"good": {"queue": "q"}}});
        let name = format!("s{}", version.len());
        subscribe(&client, "t", &name, &json!({"plugin": plugin, "to": to}));
    }

    assert_contains(&broker.cli("plugin list").ok(), "3f9c (7.1.0), 7.1.0 ");
    let shown = client.read("/v1/plugins/lazy");
    let declared = [0, 1].map(|at| &shown["versions"][at]["declared_version"]);
    assert_eq!(json!(declared), json!(["7.1.0", null]));

    for _ in 0..10 {
        broker.cli("publish t 1 --type more").ok();
    }
    let log = broker.cli("plugin logs lazy").ok();
    let line = "an instance grew by 36 MiB within 10 calls, and is replaced";
    let lines = [
        format!(" warn @3f9c t/s4: {line}"),
        format!(" warn @7.1.0 t/s5: {line}"),
    ];
    assert_contains_all(&log, &lines.each_ref().map(String::as_str));

    broker.cli("publish t 1 --type loop").ok();
    let errors = broker.cli("plugin logs lazy@3f9c --level error").ok();
    assert_contains_all(&errors, &["the plugin exceeded its", "in spin"]);

    let missing = client.get("/v1/plugins/laz/logs");
    missing.refused(404, "plugin_not_found");
}
