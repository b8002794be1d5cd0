//! Timers of stateful plugins, through the shipped plugin `window`.

mod agreement;
mod versions;

use std::time::Duration;

use millrace_tests::{Broker, Client, assert_contains, assert_contains_all, eventually, faketime};
use serde_json::{Value, json};

use crate::scene::{
    audit, backtest_report, consume, get, jq, post_all, queue, queue_with, receive, subscribe,
    topic,
};

const SUBSCRIPTION: &str = "/v1/topics/t/subscriptions/s";
const TIMEOUT: Duration = Duration::from_secs(60);

/// Longer than any test, so that such a timer fires only when the test makes it due.
const LONG_SECONDS: u64 = 3_600;

fn window(config: &Value) -> Value {
    json!({"name": "window", "version": "1.0.0", "config": config})
}

fn debounce(seconds: impl Into<Value>) -> Value {
    window(&json!({"mode": "debounce", "seconds": seconds.into()}))
}

fn running(plugins: &[Value]) -> Value {
    json!({"run": "from_events", "plugins": plugins, "to": {"queue": "q"}})
}

fn start(config: &Value) -> (Broker, Client) {
    start_with(&[], config)
}

fn start_with(flags: &[&str], config: &Value) -> (Broker, Client) {
    let broker = Broker::start_with_flags(flags);
    let client = broker.client();
    topic(&client, "t");
    queue(&client, "q");
    subscribe(&client, "t", "s", config);
    (broker, client)
}

fn event(key: &str, data: u64) -> Value {
    json!({"specversion": "1.0", "id": data.to_string(), "source": "/shop", "type": "order",
        "partitionkey": key, "data": data})
}

/// Publishes events at one time.
fn publish(client: &Client, events: &[(&str, u64)]) {
    let events = events.iter().map(|(key, data)| event(key, *data));
    post_all(client, "topics/t", None, events);
}

fn read(client: &Client, path: &str) -> Value {
    get(client, &format!("topics/t/subscriptions/s/{path}"))
}

fn wait_for_timers(client: &Client, pending: u64) {
    eventually("the timers", TIMEOUT, || {
        let cursor = read(client, "cursor");
        cursor["lag"] == 0 && cursor["timers"]["pending"].as_u64().unwrap_or(0) == pending
    });
}

fn data(messages: &[Value]) -> Value {
    messages
        .iter()
        .map(|it| it["event"]["data"].clone())
        .collect()
}

fn backtest(client: &Client, subscription: &str, plugins: &[Value]) -> Value {
    let path = format!("/v1/topics/t/subscriptions/{subscription}/backtests");
    backtest_report(client, &path, &json!({"plugins": plugins}), TIMEOUT)
}

#[test]
fn a_debounced_event_keeps_its_attributes() {
    let (_broker, client) = start(&running(&[debounce(0.2)]));
    let mut last = event("a", 2);
    (last["subject"], last["priority"]) = (json!("o-2"), json!(3));
    post_all(&client, "topics/t", None, [event("a", 1), last.clone()]);
    let delivered = consume(&client, "q", 1).remove(0)["event"].take();
    last["id"] = delivered["id"].clone();
    (last["originalid"], last["windowcount"]) = (json!("2"), json!("2"));
    assert_eq!(delivered, last);
    assert_eq!(read(&client, "state")["keys"], 0);
    let explained = get(&client, "topics/t/events/1?explain=true").to_string();
    assert_contains(&explained, "the plugin set a timer for");
}

#[test]
fn a_timer_skips_the_filter_and_the_stages_before_its_plugin() {
    let batch = window(&json!({"mode": "batch", "seconds": 0.2}));
    let mut config = running(&[jq(". * 10"), batch, jq("{sum: add}")]);
    config["filter"] = json!({"match": {"type": ["order"]}});
    let (_broker, client) = start(&config);
    publish(&client, &[("a", 1), ("b", 2), ("a", 3)]);
    assert_eq!(
        data(&consume(&client, "q", 2)),
        json!([{"sum": 40}, {"sum": 20}])
    );
}

#[test]
fn a_choice_that_a_timer_would_lose_parks_its_event() {
    let chooser = jq(r#"if . == 1 then to("default") elif . == 2 then delay(100) end"#);
    let (_broker, client) = start(&running(&[chooser, jq("."), debounce(0.1)]));
    publish(&client, &[("a", 1), ("b", 2), ("c", 3)]);
    assert_eq!(data(&consume(&client, "q", 1)), json!([3]));
    let parked = read(&client, "parked")["items"].take();
    let codes = parked
        .as_array()
        .into_iter()
        .flatten()
        .map(|it| &it["code"]);
    assert_eq!(Vec::from_iter(codes), ["choice_before_timers"; 2]);
}

#[test]
fn timers_wait_for_a_full_queue_and_show_as_overdue() {
    let mut broker = Broker::start();
    let client = broker.client();
    topic(&client, "t");
    // Use a FIFO queue, because a standard queue can reorder messages during a move.
    queue_with(&client, "q", &json!({"kind": "fifo", "max_entries": 2}));
    subscribe(&client, "t", "s", &running(&[debounce(0.1)]));

    publish(&client, &[("a", 1), ("b", 2), ("c", 3), ("d", 4)]);
    eventually("overdue timers", TIMEOUT, || {
        let cursor = read(&client, "cursor");
        cursor["timers"]["overdue"] == 2 && cursor["obstacle"]["code"] == "queue_full"
    });
    eventually("their series", TIMEOUT, || {
        let metrics = client.get("/metrics/objects?kind=subscription").text();
        ["timers{", "timers_overdue{", "lag_events{"]
            .iter()
            .all(|name| {
                let start = format!("millrace_subscription_{name}");
                metrics
                    .lines()
                    .any(|it| it.starts_with(&start) && it.ends_with(" 2.0"))
            })
    });
    assert_eq!(data(&consume(&client, "q", 4)), json!([1, 2, 3, 4]));
    wait_for_timers(&client, 0);
    assert_eq!(read(&client, "cursor")["obstacle"], Value::Null);
    audit(&mut broker);
}

#[test]
fn a_timer_that_fails_is_parked_once_and_can_be_redriven() {
    let picky = jq(r#"if . == 1 then error("no") end"#);
    let (_broker, client) = start(&running(&[debounce(0.1), picky]));
    publish(&client, &[("a", 1), ("b", 2)]);
    assert_eq!(data(&consume(&client, "q", 1)), json!([2]));
    let parked = read(&client, "parked")["items"].take();
    assert_eq!(parked.as_array().map(Vec::len), Some(1), "{parked}");
    assert_eq!(parked[0]["event"]["type"], "millrace.timer");
    // The key's next window does not overwrite the parked one.
    publish(&client, &[("a", 3)]);
    assert_eq!(data(&consume(&client, "q", 1)), json!([3]));
    client.update(
        SUBSCRIPTION,
        &json!({"run": "from_events", "to": {"queue": "q"}}),
    );
    client
        .post(&format!("{SUBSCRIPTION}/parked/redrive"), &json!({}))
        .expect(200);
    assert_eq!(read(&client, "parked")["items"][0]["code"], "no_timers");
    client.update(SUBSCRIPTION, &running(&[debounce(0.1)]));
    let fixed = running(&[jq("empty"), debounce(0.1)]);
    client.update(SUBSCRIPTION, &fixed);
    let redriven = client.post(&format!("{SUBSCRIPTION}/parked/redrive"), &json!({}));
    assert_eq!(redriven.with(200).json()["redriven"], 1);
    assert_eq!(data(&consume(&client, "q", 1)), json!([1]));
}

#[test]
fn a_batch_that_fails_takes_no_later_event_with_it() {
    let batch = window(&json!({"mode": "batch", "seconds": LONG_SECONDS, "count": 2}));
    let mut config = running(&[batch, jq(r#"if any(. == 1) then error("no") end"#)]);
    config["on_failure"] = json!("stop");
    let (broker, client) = start(&config);
    publish(&client, &[("a", 1), ("a", 2), ("a", 3), ("a", 4)]);
    let obstacle = || read(&client, "cursor")["obstacle"]["detail"].take();
    eventually("the failure", TIMEOUT, || obstacle().is_string());
    let key = read(&client, "state?timers=true")["items"][0]["key"].take();
    let key = key.as_str().expect("a key");
    assert!(obstacle().to_string().contains(key), "{}", obstacle());
    broker.cli("plugin state cancel-timer t/s").arg(key).ok();
    wait_for_timers(&client, 0);
    assert_eq!(data(&consume(&client, "q", 1)), json!([[3, 4]]));
}

#[test]
fn a_replay_is_whole_and_gives_its_last_timer_a_new_id() {
    let (_broker, client) = start(&running(&[debounce(0.05)]));
    publish(&client, &[("a", 1)]);
    let id = || consume(&client, "q", 1).remove(0)["event"]["id"].take();
    let (first, path) = (id(), format!("{SUBSCRIPTION}/replay"));
    let part = client.post(&path, &json!({"from": {"sequence": 1}, "to": 1}));
    part.refused(422, "conflicting_settings");
    for (ids, is_same) in [("same", true), ("new", false)] {
        client
            .post(&path, &json!({"from": {"sequence": 1}, "ids": ids}))
            .expect(200);
        assert_eq!(id() == first, is_same, "{ids}");
    }
    client.update(SUBSCRIPTION, &running(&[debounce(LONG_SECONDS)]));
    publish(&client, &[("a", 2)]);
    wait_for_timers(&client, 1);
    let mixed = client.post(&path, &json!({"from": {"sequence": 1}}));
    mixed.refused(422, "conflicting_settings");
    let batch = window(&json!({"mode": "batch", "seconds": 0.05}));
    client.update(SUBSCRIPTION, &running(&[batch]));
    publish(&client, &[("a", 3)]);
    assert_eq!(data(&consume(&client, "q", 2)), json!([2, [3]]), "in order");
}

#[test]
fn a_published_event_cannot_pose_as_a_timer() {
    let (_broker, client) = start(&running(&[debounce(LONG_SECONDS)]));
    let mut forged = event("a", 2);
    (forged["type"], forged["subject"]) = (json!("millrace.timer"), json!("a"));
    forged["source"] = json!("/topics/t/subscriptions/s");
    post_all(&client, "topics/t", None, [event("a", 1), forged]);
    wait_for_timers(&client, 1);
    assert_eq!(read(&client, "parked")["items"][0]["code"], "reserved_type");
    let redriven = client.post(&format!("{SUBSCRIPTION}/parked/redrive"), &json!({}));
    assert_eq!(redriven.with(200).json()["redriven"], 0);
    assert!(receive(&client, "q", 1).is_empty());
}

#[test]
fn timers_are_exported_reset_and_imported_with_the_state() {
    let (mut broker, client) = start(&running(&[debounce(LONG_SECONDS)]));
    publish(&client, &[("a", 1), ("b", 2)]);
    wait_for_timers(&client, 2);
    let cli = |line: &str| broker.cli("plugin state").line(line).ok();
    assert!(cli("timers t/s").contains("due at"));
    let (before, folder) = (read(&client, "state?timers=true"), tempfile::tempdir());
    assert_eq!(
        before["items"][0]["attributes"],
        json!({"partitionkey": "a"})
    );
    let folder = folder.expect("a folder");
    let file = folder.path().join("state");
    std::fs::write(&file, cli("export t/s")).expect("written");
    cli("reset t/s");
    wait_for_timers(&client, 0);
    let import = || broker.cli("plugin state import t/s").arg(&file);
    import().ok();
    assert!(import().run().failed().contains("--reset"));
    import().arg("--reset").ok();
    assert_eq!(read(&client, "state?timers=true"), before);
    for bad in [
        json!({"key": "a\n", "due_at": "2030-01-01T00:00:00Z"}),
        json!({"key": "a", "due_at": "soon"}),
        json!({"key": "a", "due_at": "2030-01-01T00:00:00Z", "attributes": {"id": "1"}}),
        json!({"key": "a", "due_at": "2030-01-01T00:00:00Z", "attributes": {"deliverat": "x"}}),
        json!({"key": "a", "attributes": {}}),
    ] {
        let response = client.post(&format!("{SUBSCRIPTION}/state"), &json!({"items": [bad]}));
        response.refused(400, "invalid_value");
    }
    audit(&mut broker);
}

#[test]
fn an_import_without_timers_does_not_overwrite_a_window() {
    for format in ["3", "5"] {
        import_beside_a_window(format);
    }
}

fn import_beside_a_window(format: &str) {
    let flags = ["--format-version-max", format];
    let (broker, client) = start_with(&flags, &running(&[debounce(LONG_SECONDS)]));
    let file = tempfile::NamedTempFile::new().expect("a file");
    std::fs::write(&file, r#"{"key": "open/a", "value": "x"}"#).expect("written");
    let import = || broker.cli("plugin state import t/s").arg(file.path());
    if format == "3" {
        assert!(import().run().failed().contains("subscription pause"));
    }
    publish(&client, &[("a", 1)]);
    wait_for_timers(&client, 1);
    // The error must not advise a pause yet: a paused subscription never empties its state.
    assert!(import().run().failed().contains("let it run"));
    broker.cli("subscription update t s --paused").ok();
    // A parked timer leaves the same state.
    let timers = read(&client, "state?timers=true");
    let key = timers["items"][0]["key"].as_str().expect("a key");
    broker.cli("plugin state cancel-timer t/s").arg(key).ok();
    let before = read(&client, "state");
    assert!(import().run().failed().contains("--reset"));
    assert_eq!(read(&client, "state"), before);
}

#[test]
fn an_import_with_a_late_invalid_key_changes_nothing() {
    let (broker, client) = start(&running(&[debounce(LONG_SECONDS)]));
    publish(&client, &[("a", 1)]);
    wait_for_timers(&client, 1);
    let (before, file) = (read(&client, "state"), tempfile::NamedTempFile::new());
    let file = file.expect("a file");
    broker.cli("subscription update t s --paused").ok();
    for (bad, cause) in [
        (
            json!({"key": "z", "due_at": "2999-01-01T00:00:00Z"}),
            "due_at",
        ),
        (json!({"key": "", "value": "x"}), "in key"),
        (json!({"key": "z", "value": "x".repeat(2 << 20)}), "64 KiB"),
        (json!({"key": "z", "valu": "x"}), "valu"),
    ] {
        let good = (0..1_001).map(|key| json!({"key": key.to_string(), "value": "x"}));
        let lines: String = good.chain([bad]).map(|it| format!("{it}\n")).collect();
        std::fs::write(&file, lines).expect("written");
        let import = broker.cli("plugin state import t/s --reset");
        let error = import.arg(file.path()).run().failed();
        assert_contains_all(&error, &["key 1002 ", cause]);
        assert_eq!(read(&client, "state"), before);
    }
}

#[test]
#[ignore = "needs faketime; run by tests/run integration"]
fn timers_ignore_a_jump_of_the_wall_clock() {
    let folder = tempfile::tempdir().expect("a folder");
    let file = folder.path().join("clock");
    let set_clock = |offset: &str| {
        let next = folder.path().join("next");
        std::fs::write(&next, offset).expect("written");
        std::fs::rename(next, &file).expect("renamed");
    };
    set_clock("+0");
    let broker = Broker::start_with(|it| {
        it.set("LD_PRELOAD", &faketime::library().display().to_string());
        it.set("FAKETIME_TIMESTAMP_FILE", &file.display().to_string());
        it.set("FAKETIME_CACHE_DURATION", "1");
        it.set("FAKETIME_DONT_FAKE_MONOTONIC", "1");
    });
    let (client, plugins) = (broker.client(), [debounce(LONG_SECONDS)]);
    topic(&client, "t");
    queue(&client, "q");
    subscribe(&client, "t", "s", &running(&plugins));
    publish(&client, &[("a", 1)]);
    wait_for_timers(&client, 1);
    let jump = |offset: &str| {
        set_clock(offset);
        std::thread::sleep(Duration::from_secs(2));
    };
    jump("+86400");
    assert_eq!(read(&client, "cursor")["timers"]["overdue"], 0);
    let report = backtest(&client, "s", &plugins);
    assert_eq!(report["state"]["timers"]["fired"]["from"], 0, "{report}");
    jump("-86400");
    client.update(SUBSCRIPTION, &running(&[debounce(1)]));
    publish(&client, &[("b", 2)]);
    assert_eq!(data(&consume(&client, "q", 1)), json!([2]));
}

#[test]
#[ignore = "takes seconds of CPU time; run by tests/run integration"]
fn many_timers_that_are_due_at_once_fire_in_order_before_a_later_event() {
    let (_broker, client) = start(&running(&[debounce(0.001)]));
    let mut paused = running(&[debounce(0.001)]);
    paused["paused"] = json!(true);
    client.update(SUBSCRIPTION, &paused);
    for first in [0, 1_000, 2_000] {
        let events = (first..first + 1_000).map(|it| event(&format!("{it:04}"), it));
        post_all(&client, "topics/t", None, events);
        std::thread::sleep(Duration::from_millis(2));
    }
    publish(&client, &[("2999", 3_000)]);
    client.update(SUBSCRIPTION, &running(&[debounce(0.001)]));
    assert_eq!(
        data(&consume(&client, "q", 3_001)),
        Value::from_iter(0..=3_000)
    );
}
