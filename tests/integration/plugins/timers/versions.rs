//! Timers in backtests, trials and changes of the version.

use millrace_tests::{Broker, eventually};
use serde_json::{Value, json};

use super::{
    LONG_SECONDS, SUBSCRIPTION, TIMEOUT, backtest, data, debounce, publish, read, running, start,
    start_with, wait_for_timers,
};
use crate::scene::{consume, get, jq, queue, receive, subscribe, topic};

#[test]
fn a_backtest_compares_timers_and_reports_the_pending_ones() {
    let (_broker, client) = start(&running(&[debounce(0.05)]));
    publish(&client, &[("a", 1), ("a", 2), ("b", 3)]);
    consume(&client, "q", 2);
    let report = backtest(&client, "s", &[debounce(0.05), jq(". + 1")]);
    assert_eq!([&report["events"], &report["edited"]["count"]], [5, 2]);
    let report = backtest(&client, "s", &[debounce(LONG_SECONDS)]);
    assert_eq!(report["rerouted"]["count"], 2, "{report}");
    let timers = json!({"compared": 2, "stored": 3, "fired": {"from": 2, "to": 0},
        "pending": {"from": 0, "to": 2}});
    assert_eq!(report["state"]["timers"], timers);
}

#[test]
fn a_shadow_has_timers_of_its_own() {
    for (seconds, drifted) in [(0.2, 0), (0.1, 2)] {
        let mut config = running(&[debounce(0.2)]);
        let (_broker, client) = start(&config);
        config["canary"] = json!({"plugins": [debounce(seconds), jq(".")], "share_percent": 0});
        client.update(SUBSCRIPTION, &config);
        publish(&client, &[("a", 1)]);
        assert_eq!(data(&consume(&client, "q", 1)), json!([1]));
        let score = || read(&client, "deployments")["items"][0]["score"].take();
        eventually("the score", TIMEOUT, || {
            score()["events"] == 2 + drifted / 2
        });
        assert_eq!(score()["drifted"], drifted);
    }
}

#[test]
fn a_timer_that_fails_is_scored_once() {
    let picky = jq(r#"if . < 3 then error("no") end"#);
    let mut config = running(&[debounce(0.2), picky.clone()]);
    let (_broker, client) = start(&config);
    config["canary"] = json!({"plugins": [debounce(0.2), picky, jq(".")], "share_percent": 0});
    client.update(SUBSCRIPTION, &config);
    publish(&client, &[("a", 1), ("b", 2), ("c", 3)]);
    assert_eq!(data(&consume(&client, "q", 1)), json!([3]));
    let score = || read(&client, "deployments")["items"][0]["score"].take();
    eventually("the score", TIMEOUT, || {
        score()["events"].as_u64() >= Some(6)
    });
    let score = score();
    assert_eq!([&score["events"], &score["drifted"]], [6, 0], "{score}");
    assert_eq!(score["failed"], json!({"from": 2, "to": 2}));
}

#[test]
fn format_3_refuses_a_change_on_both_sides_of_the_timers() {
    let (redact, window) = (jq("del(.card?)"), debounce(LONG_SECONDS));
    let (late, early) = (
        [window.clone(), redact.clone()],
        [redact.clone(), window.clone()],
    );
    let (_broker, client) = start_with(&["--format-version-max", "3"], &running(&late));
    let mut shared = running(&late);
    shared["canary"] = json!({"plugins": early, "share_percent": 50});
    client
        .put(SUBSCRIPTION, &shared)
        .refused(422, "conflicting_settings");
    let deployments = format!("{SUBSCRIPTION}/deployments");
    let reset = client.post(&deployments, &json!({"plugins": early, "state": "reset"}));
    reset.expect(201);
    let repeated = client.post(&deployments, &json!({"plugins": early, "state": "reset"}));
    let problem = repeated.refused(422, "conflicting_settings");
    assert!(problem.to_string().contains("has already reset"));
    for refused in [
        client.put(SUBSCRIPTION, &running(&late)),
        client.post(&deployments, &json!({"plugins": late})),
        client.post(&format!("{deployments}/latest/rollback"), &json!({})),
    ] {
        refused.refused(422, "conflicting_settings");
    }
    queue(&client, "other");
    let mut rerouted = running(&early);
    rerouted["filter"] = json!({"match": {"type": ["other"]}});
    rerouted["to"] = json!({"queue": "other"});
    client
        .put(SUBSCRIPTION, &rerouted)
        .refused(422, "conflicting_settings");
    // A version without timers holds them for the next one.
    publish(&client, &[("a", 1)]);
    wait_for_timers(&client, 1);
    client.update(SUBSCRIPTION, &running(&[jq(".")]));
    client
        .put(SUBSCRIPTION, &running(&late))
        .refused(422, "conflicting_settings");
    for one_side in [&[redact.clone(), window, redact][..], &late] {
        client.update(SUBSCRIPTION, &running(one_side));
    }
}

#[test]
fn a_parked_timer_keeps_its_version_and_that_version_its_queue() {
    let failing = [debounce(0.05), jq(r#"error("no")"#)];
    let (_broker, client) = start(&running(&failing));
    publish(&client, &[("a", 1)]);
    let parked = || read(&client, "parked")["items"].as_array().unwrap().len();
    eventually("the parked timer", TIMEOUT, || parked() == 1);
    queue(&client, "other");
    let mut both_sides = running(&[jq("."), debounce(0.05)]);
    both_sides["to"] = json!({"queue": "other"});
    client.update(SUBSCRIPTION, &both_sides);
    let redrive = || {
        client
            .post(&format!("{SUBSCRIPTION}/parked/redrive"), &json!({}))
            .json()
    };
    assert_eq!(redrive()["redriven"], 0, "version 1 fails on it again");
    assert!(
        read(&client, "parked")
            .to_string()
            .contains("finishes in version 1")
    );
    assert_eq!(read(&client, "versions")["items"][1]["timers"], 1);
    assert_eq!(client.delete("/v1/queues/q").code(), "in_use");
    let adopt = json!({"adopt_timers": true});
    client
        .post(&format!("{SUBSCRIPTION}/deployments"), &adopt)
        .expect(201);
    assert_eq!(redrive()["redriven"], 1);
    assert_eq!(data(&consume(&client, "other", 1)), json!([1]));
    client.delete("/v1/queues/q").expect(204);
}

#[test]
fn a_version_is_released_when_its_last_timer_is_gone() {
    let (_broker, client) = start(&running(&[debounce(LONG_SECONDS)]));
    publish(&client, &[("a", 1)]);
    wait_for_timers(&client, 1);
    queue(&client, "other");
    let mut both_sides = running(&[jq("."), debounce(LONG_SECONDS)]);
    both_sides["to"] = json!({"queue": "other"});
    client.update(SUBSCRIPTION, &both_sides);
    assert_eq!(read(&client, "versions")["timers"]["behind"], 1);
    assert_eq!(client.delete("/v1/queues/q").code(), "in_use");
    let cancel = json!({"cancel_timers": [read(&client, "state?timers=true")["items"][0]["key"]]});
    client
        .post(&format!("{SUBSCRIPTION}/state"), &cancel)
        .expect(200);
    eventually("the release", TIMEOUT, || {
        client.delete("/v1/queues/q").status == 204
    });
}

#[test]
fn an_imported_timer_keeps_its_version_or_needs_one_that_fits() {
    let (window, redact) = (debounce(LONG_SECONDS), jq("del(.card?)"));
    let (_broker, client) = start(&running(&[window.clone(), redact.clone()]));
    publish(&client, &[("a", 1)]);
    wait_for_timers(&client, 1);
    let mut items = read(&client, "state?timers=true")["items"].take();
    client.update(SUBSCRIPTION, &running(&[redact, window]));
    let import = |items: &Value| {
        client.post(
            &format!("{SUBSCRIPTION}/state"),
            &json!({"items": items, "reset": true}),
        )
    };
    let owners = || {
        let versions = read(&client, "versions");
        json!([
            versions["items"][1]["timers"],
            versions["items"][0]["timers"]
        ])
    };
    import(&items).expect(200);
    assert_eq!(owners(), json!([1, 0]));
    let adopt = json!({"adopt_timers": true});
    client
        .post(&format!("{SUBSCRIPTION}/deployments"), &adopt)
        .expect(201);
    import(&items).refused(422, "conflicting_settings");
    items[0]["set_by"] = json!([]);
    import(&items).expect(200);
    assert_eq!(owners(), json!([0, 1]));
}

#[test]
fn imported_timers_wait_for_the_first_version_with_timers() {
    let (_broker, client) = start(&running(&[jq(".")]));
    let due = json!({"items": [{"key": "a", "due_at": "2100-01-01T00:00:00Z"}]});
    client
        .post(&format!("{SUBSCRIPTION}/state"), &due)
        .expect(200);
    let first = running(&[jq("."), debounce(LONG_SECONDS)]);
    client.update(SUBSCRIPTION, &first);
    wait_for_timers(&client, 1);
}

#[test]
fn a_timer_from_before_the_trial_promotes_nothing() {
    let mut config = running(&[debounce(3)]);
    let (_broker, client) = start(&config);
    let due = json!({"items": [{"key": "old", "due_at": "2020-01-01T00:00:00Z"}]});
    let guard = json!({"min_events": 1, "seconds": 1});
    let plugins = [jq("."), debounce(3)];
    config["canary"] = json!({"plugins": plugins, "share_percent": 100, "guard": guard});
    client.update(SUBSCRIPTION, &config);
    client
        .post(&format!("{SUBSCRIPTION}/state"), &due)
        .expect(200);
    wait_for_timers(&client, 0);
    publish(&client, &[("a", 1)]);
    let reason = || read(&client, "deployments")["items"][0]["reason"].take();
    eventually("the end of the trial", TIMEOUT, || reason().is_string());
    assert_eq!(reason(), "the guard held for 1 seconds and 3 events");
}

#[test]
fn a_guard_rolls_back_a_version_that_fails_on_its_few_timers() {
    let mut config = running(&[debounce(3)]);
    let (_broker, client) = start(&config);
    let guard = json!({"failures_percent": 50, "min_events": 1, "seconds": 1});
    let plugins = [debounce(3), jq(r#"error("no")"#)];
    config["canary"] = json!({"plugins": plugins, "share_percent": 100, "guard": guard});
    client.update(SUBSCRIPTION, &config);
    publish(&client, &[("a", 1), ("a", 2), ("a", 3)]);
    let reason = || read(&client, "deployments")["items"][0]["reason"].take();
    eventually("the end of the trial", TIMEOUT, || reason().is_string());
    assert_eq!(reason(), "only the new version failed on 1 of 1 timers");
}

#[test]
fn a_redo_starts_after_the_version_with_timers() {
    let (_broker, client) = start(&running(&[debounce(0.1)]));
    publish(&client, &[("a", 1)]);
    assert_eq!(data(&consume(&client, "q", 1)), json!([1]));
    client.update(SUBSCRIPTION, &running(&[jq(".")]));
    let redo = |from: u64| {
        client.post(
            &format!("{SUBSCRIPTION}/redo"),
            &json!({"from": {"sequence": from}}),
        )
    };
    redo(1).refused(422, "wrong_world");
    publish(&client, &[("a", 2)]);
    assert_eq!(data(&consume(&client, "q", 1)), json!([2]));
    redo(2).expect(202);
}

#[test]
fn a_version_without_timers_holds_them() {
    let (_broker, client) = start(&running(&[debounce(LONG_SECONDS)]));
    publish(&client, &[("a", 1)]);
    wait_for_timers(&client, 1);
    let mut shared = running(&[debounce(LONG_SECONDS)]);
    shared["canary"] = json!({"plugin": jq("."), "share_percent": 50});
    let response = client.put(SUBSCRIPTION, &shared);
    response.refused(422, "conflicting_settings");
    client.update(SUBSCRIPTION, &running(&[jq(".")]));
    eventually("a finding for the held timers", TIMEOUT, || {
        let diagnosis = get(&client, "diagnosis");
        let mut findings = diagnosis["findings"].as_array().unwrap().iter();
        findings.any(|it| it["evidence"]["cause"] == "the version in force has no timers")
    });
    let past = json!({"items": [{"key": "b", "due_at": "2020-01-01T00:00:00Z"}]});
    client
        .post(&format!("{SUBSCRIPTION}/state"), &past)
        .expect(200);
    publish(&client, &[("a", 2)]);
    assert_eq!(data(&consume(&client, "q", 1)), json!([2]));
    assert_eq!(read(&client, "cursor")["timers"]["overdue"], 1);
    let found = get(&client, "queues/q/diagnosis").to_string();
    assert!(found.contains("t/s is held up (timers_held)"), "{found}");
    let back = running(&[debounce(LONG_SECONDS)]);
    client.update(SUBSCRIPTION, &back);
    wait_for_timers(&client, 1);
    assert!(receive(&client, "q", 1).is_empty());
}

#[test]
fn a_deployment_warns_while_a_timer_from_before_format_5_could_skip_a_redaction() {
    let redact = jq("del(.card?)");
    let late = [debounce(LONG_SECONDS), redact.clone()];
    let both = [redact.clone(), debounce(LONG_SECONDS), redact.clone()];
    let early = [redact, debounce(LONG_SECONDS)];

    for (format, is_at_risk) in [("3", true), ("5", false)] {
        let mut broker = Broker::start_with_env(&[("MILLRACE_FORMAT_VERSION_MAX", format)]);
        let client = broker.client();
        topic(&client, "t");
        queue(&client, "q");
        subscribe(&client, "t", "s", &running(&late));
        publish(&client, &[("a", 1)]);
        wait_for_timers(&client, 1);
        client.update(SUBSCRIPTION, &running(&both));
        broker.set("MILLRACE_FORMAT_VERSION_MAX", "5");
        let client = broker.kill_and_restart();

        let warns = |command: &str| {
            let file = json!({"subscriptions": {"t/s": running(&early)}}).to_string();
            let finished = broker.cli(command).input(file.as_bytes()).run().exits(0);
            finished.text().contains("could skip a redaction")
        };
        assert_eq!(warns("config apply - --dry-run"), is_at_risk);
        assert_eq!(warns("config apply -"), is_at_risk);
        assert!(!warns("plugin rollback t/s"), "version 2 has both stages");
        assert_eq!(warns("plugin deploy --on t/s --use-version 3"), is_at_risk);

        let key = &read(&client, "state?timers=true")["items"][0]["key"];
        client.invoke(
            &format!("{SUBSCRIPTION}/state"),
            &json!({"cancel_timers": [key]}),
        );
        publish(&client, &[("b", 2)]);
        wait_for_timers(&client, 1);
        assert!(read(&client, "versions")["timers"]["may_skip_stages"].is_null());
    }
}

#[test]
fn a_timer_of_format_3_keeps_its_later_stages_at_format_6() {
    let redact = jq("del(.card?)");
    let late = [debounce(LONG_SECONDS), redact.clone()];
    let both = [redact.clone(), debounce(LONG_SECONDS), redact.clone()];
    let extended = [&both[..], &[jq(".")]].concat();
    let early = [redact, debounce(LONG_SECONDS)];

    let mut broker = Broker::start_with_env(&[("MILLRACE_FORMAT_VERSION_MAX", "3")]);
    let client = broker.client();
    topic(&client, "t");
    queue(&client, "q");
    subscribe(&client, "t", "s", &running(&late));
    publish(&client, &[("a", 1)]);
    wait_for_timers(&client, 1);
    client.update(SUBSCRIPTION, &running(&both));
    broker.set("MILLRACE_FORMAT_VERSION_MAX", "6");
    let client = broker.kill_and_restart();

    client.update(SUBSCRIPTION, &running(&early));
    let timers = read(&client, "versions")["timers"].take();
    assert_eq!(timers["behind"], 1, "{timers}");
    assert!(timers["may_skip_stages"].is_null(), "{timers}");

    client.update(SUBSCRIPTION, &running(&extended));
    assert_eq!(read(&client, "versions")["timers"]["behind"], 0);
}
