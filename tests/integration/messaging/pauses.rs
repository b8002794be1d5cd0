//! A pause ends only on request, and its end says what stays parked.

use millrace_tests::{Broker, Endpoint, assert_contains};
use serde_json::json;

use crate::scene::{counter, get, publish, queue_with};

#[test]
fn an_exported_file_ends_no_later_pause() {
    let endpoint = Endpoint::answering(200);
    let broker = Broker::start_with(|it| it.set("MILLRACE_PUSH_ALLOW", "127.0.0.0/8"));
    let client = broker.client();
    queue_with(&client, "hook", &json!({"push": {"url": endpoint.url()}}));
    broker
        .cli("subscription create t s --to hook --create-missing")
        .ok();
    let mut file = broker.cli("config export").run().json();
    broker.cli("queue pause hook").ok();
    broker.cli("subscription pause t s").ok();
    for is_paused in [true, false] {
        let apply = broker.cli("config apply /dev/stdin");
        apply.input(file.to_string().as_bytes()).ok();
        assert_eq!(get(&client, "queues/hook")["push"]["paused"], is_paused);
        assert_eq!(
            get(&client, "topics/t/subscriptions/s")["paused"],
            is_paused
        );
        file["queues"]["hook"]["push"]["paused"] = json!(false);
        file["subscriptions"]["t/s"]["paused"] = json!(false);
    }
}

#[test]
fn a_resume_prints_how_to_deliver_the_parked_events() {
    let broker = Broker::start();
    let client = broker.client();
    broker
        .cli("subscription create t s --to q --create-missing")
        .ok();
    broker.cli("subscription pause t s").ok();
    for number in 0..2 {
        publish(&client, "t", &json!(number));
    }
    for resume in [
        "subscription resume t s",
        "subscription update t s --paused false",
    ] {
        let text = broker.cli(resume).run().exits(0).text();
        assert_contains(&text, "2 events still parked; `millrace retry");
    }
    broker.cli("parked redrive t/s").ok();
    assert_eq!(counter(&client, "q", "ready"), 2);
    assert!(
        !broker
            .cli("subscription resume t s")
            .run()
            .text()
            .contains("parked")
    );
}

#[test]
fn a_redo_warns_that_it_delivers_during_a_pause() {
    let broker = Broker::start();
    broker
        .cli("subscription create t s --to q --create-missing")
        .ok();
    broker.cli("subscription pause t s").ok();
    publish(&broker.client(), "t", &json!(1));
    let redo = broker.cli("plugin redo --on t/s --from 1 --jq .");
    let text = redo.run().exits(0).text();
    assert!(text.contains("delivers despite the pause"), "{text}");
    assert_eq!(counter(&broker.client(), "q", "ready"), 1);
}

#[test]
fn an_apply_names_each_pause_that_it_keeps_and_how_to_end_it() {
    let endpoint = Endpoint::answering(200);
    let broker = Broker::start_with_env(&[("MILLRACE_PUSH_ALLOW", "127.0.0.0/8")]);
    let client = broker.client();
    queue_with(&client, "hook", &json!({"push": {"url": endpoint.url()}}));
    queue_with(&client, "declared", &json!({"paused": true}));
    broker
        .cli("subscription create t s --to q --create-missing")
        .ok();

    for export in ["config export", "config export --project shop"] {
        let file = broker.cli(export).ok();
        let apply = |flags: &str| {
            let command = broker.cli(format!("config apply - {flags}").trim_end());
            command.input(file.as_bytes()).run().exits(0)
        };
        for pause in [
            "queue pause hook",
            "queue pause q",
            "subscription pause t s",
        ] {
            broker.cli(pause).ok();
        }

        for flags in ["--dry-run", ""] {
            let applied = apply(flags);
            assert_contains(&applied.stdout, "except for 3 pauses");
            assert_contains(&applied.stderr, "subscription t/s stays paused");
        }

        let report = apply("--output json").json();
        for pause in report["kept_pauses"].as_array().unwrap() {
            let command = pause["command"].as_str().unwrap();
            broker.cli(command.trim_start_matches("millrace ")).ok();
        }
        assert_eq!(
            apply("--output json").json(),
            json!({"changes": [], "done": true})
        );
    }
}

#[test]
fn a_start_with_a_file_logs_the_pause_that_it_keeps() {
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&file, r#"{"queues": {"q": {}}}"#).unwrap();
    let mut broker = Broker::start();
    queue_with(&broker.client(), "q", &json!({"paused": true}));

    broker.set("MILLRACE_APPLY", file.path().to_str().unwrap());
    broker.kill_and_restart();
    assert_contains(
        &broker.log(),
        "queue q stays paused; `millrace queue resume q`",
    );
}
