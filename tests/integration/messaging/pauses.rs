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
fn a_resume_says_how_to_deliver_what_was_parked() {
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
        assert_contains(&text, "2 events still parked; `millrace parked redrive");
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
fn a_redo_says_that_it_delivers_during_a_pause() {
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
