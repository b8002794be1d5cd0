//! Redos correct the output of a plugin by running another version on retained events.

mod property;
mod record;
mod scripted;

use std::time::Duration;

use millrace_tests::{Broker, Client, assert_contains, eventually};
use serde_json::{Value, json};

use crate::plugins::hostile::moody;
use crate::scene::{
    BATCH, await_counter, await_move, cli_stdout, counter, drain, french, message_of, move_to,
    orders, publish, queue, receive, rules, settle, shipped, subscribe, topic, upload,
    upload_version, wait_for_job, words,
};

const REDO: &str = "/v1/topics/orders/subscriptions/route/redo";

/// Waits for the end of a redo.
fn ended(client: &Client) -> Value {
    wait_for_job(client, REDO, Duration::from_secs(30))
}

/// Lets the next version of the router decide about all events, by rules for these countries.
fn redo(client: &Client, countries: &[&str], dry_run: bool) -> Value {
    let asked = asked(countries, dry_run);
    client.post(REDO, &asked).expect(202);
    let task = ended(client);
    assert_eq!(task["state"], "done", "{task}");
    task
}

fn asked(countries: &[&str], dry_run: bool) -> Value {
    let with = json!({"name": "router", "version": "1.1.0", "config": rules(countries)});
    json!({"from": {"sequence": 1}, "with": with, "dry_run": dry_run})
}

/// What a redo did with a queue: taken back, too late, sent.
fn corrected(task: &Value, queue: &str) -> [u64; 3] {
    let all = task["queues"].as_array().expect("a list");
    let one = all.iter().find(|one| one["queue"] == queue);
    let count = |name: &str| one.and_then(|one| one[name].as_u64()).unwrap_or(0);
    ["recalled", "consumed", "sent"].map(count)
}

#[test]
fn wrong_messages_are_taken_back_and_missing_ones_sent_once() {
    let broker = Broker::start();
    let client = broker.client();
    orders(&client);
    // A consumer has handled the order of France, and has one of Germany.
    let taken = receive(&client, "eu", 2);
    settle(&client, "eu", "ack", &taken[..1], json!({})).expect(200);

    let dry = redo(&client, &["fr", "us"], true);
    assert_eq!((&dry["changed"], &dry["total"]), (&json!(3), &json!(5)));
    assert_eq!(dry["examples"], json!([2, 4, 5]));
    let ready = |queue| counter(&client, queue, "ready");
    assert_eq!((ready("eu"), ready("rest")), (1, 1), "nothing has changed");
    let real = redo(&client, &["fr", "us"], false);
    for task in [&dry, &real] {
        assert_eq!(corrected(task, "eu"), [1, 1, 1], "{task}");
        assert_eq!(corrected(task, "rest"), [1, 0, 2], "{task}");
    }
    assert_eq!((ready("eu"), ready("rest")), (1, 2));

    let event = client.read("/v1/topics/orders/events/2?explain=true");
    let told = &event["subscriptions"][0];
    assert_eq!(told["plugin"], "router@1.1.0", "{event}");
    assert_eq!(told["to"][0]["queue"], "eu", "{event}");
    assert_eq!(message_of(&told["to"][0])["state"], "ready", "{event}");

    // The consumer gives back what it had: that is wrong now, and nothing else is.
    settle(&client, "eu", "nack", &taken[1..], json!({})).expect(200);
    let again = redo(&client, &["fr", "us"], false);
    assert_eq!(again["examples"], json!([4]), "{again}");
    assert_eq!(corrected(&again, "eu"), [1, 0, 0], "{again}");
    let once_more = redo(&client, &["fr", "us"], false);
    assert_eq!(once_more["changed"], 0, "{once_more}");
    assert_eq!(drain(&client, "eu"), [json!({"country": "us"})]);
    let german = json!({"country": "de"});
    assert_eq!(drain(&client, "rest"), [german.clone(), german]);
}

#[test]
fn a_redo_finds_messages_in_partitions_after_its_topic_has_moved() {
    let mut broker = Broker::idle(&["--listen", "127.0.0.1:0", "--groups", "3"]);
    broker.restart();
    let client = broker.client();
    orders(&client);
    client.update("/v1/queues/eu", &json!({"partitions": 3}));
    for group in [2, 3, 1] {
        let request = json!({"topic": "orders", "group": group});
        await_move(&client, &request, Duration::from_secs(60));
        client
            .post_as("/v1/topics/orders/messages", BATCH, french(2).as_bytes())
            .expect(200);
    }
    assert_eq!(corrected(&redo(&client, &[], false), "eu"), [9, 0, 0]);
    assert_eq!(counter(&client, "eu", "ready"), 0);
    assert_eq!(redo(&client, &[], false)["changed"], 0);
}

#[test]
fn a_redo_takes_no_message_for_consumed_while_its_queue_moves() {
    const BACKLOG: u64 = 40_000;
    let broker = Broker::start();
    let client = broker.client();
    orders(&client);
    let post = |path, count| {
        let response = client.post_as(path, BATCH, french(count).as_bytes());
        response.expect(200);
    };
    // The wrong messages are behind a backlog, and so arrive last.
    (0..BACKLOG / 1_000).for_each(|_| post("/v1/queues/eu/messages", 1_000));
    post("/v1/topics/orders/messages", 100);
    // The plugin is compiled before the move.
    redo(&client, &[], true);
    let request = json!({"queue": "eu", "group": 2});
    assert_eq!(client.post("/v1/cluster/move", &request).status / 100, 2);
    let task = redo(&client, &[], false);
    assert_eq!(corrected(&task, "eu"), [103, 0, 0], "{task}");
    move_to(&client, ("queue", "eu"), 2);
    assert_eq!(counter(&client, "eu", "ready"), BACKLOG);
}

#[test]
fn a_redo_goes_on_after_a_crash_and_does_nothing_twice() {
    const EVENTS: u64 = 3_000;
    let mut broker = Broker::start();
    let client = broker.client();
    orders(&client);
    for _ in 0..EVENTS / 1_000 {
        let batch = french(1_000);
        let path = "/v1/topics/orders/messages";
        client.post_as(path, BATCH, batch.as_bytes()).expect(200);
    }
    client.post(REDO, &asked(&[], false)).expect(202);
    eventually("a first step", Duration::from_secs(25), || {
        client.read(REDO)["processed"] != 0
    });
    let client = broker.kill_and_restart();
    let task = ended(&client);
    // All orders that the filter took but for the one that was there already.
    assert_eq!(task["changed"], EVENTS + 3, "{task}");
    assert_eq!(corrected(&task, "eu"), [EVENTS + 3, 0, 0], "{task}");
    assert_eq!(counter(&client, "eu", "ready"), 0);
    assert_eq!(counter(&client, "rest", "ready"), EVENTS + 4);
}

#[test]
fn parked_events_and_changed_forms_are_put_right() {
    let broker = Broker::start();
    let client = broker.client();
    topic(&client, "orders");
    queue(&client, "good");
    upload(&client, "moody", &moody()).expect(201);
    for version in ["1.0.0", "1.1.0"] {
        upload_version(&client, "redactor", version, &shipped("field-redactor")).expect(201);
    }
    let config = json!({
        "plugin": {"name": "moody", "version": "1.0.0"},
        "to": {"destinations": {"good": {"queue": "good"}}},
    });
    subscribe(&client, "orders", "route", &config);
    let data = json!({"email": "ann@example.com", "phone": "112"});
    for kind in ["a", "fail", "drop"] {
        let event = json!({"specversion": "1.0", "id": kind, "source": "/t", "type": kind,
            "data": data});
        let path = "/v1/topics/orders/messages";
        client.post_event(path, &event).expect(200);
    }
    let redact = |version: &str, field: &str| {
        let rule = json!({"action": "mask", "paths": [field], "with": "hidden"});
        let with = json!({"name": "redactor", "version": version, "config": {"rules": [rule]}});
        let permissions = client.post(&REDO.replace("redo", "permissions"), &with);
        let mut asked = json!({"from": {"sequence": 1}, "with": with});
        client.post(REDO, &asked).refused(409, "consent_needed");
        asked["accept"] = permissions.with(200).json()["added"].take();
        client.post(REDO, &asked).expect(202);
        ended(&client)
    };
    let first = redact("1.0.0", "/email");
    assert_eq!(
        (&first["changed"], &first["unparked"]),
        (&json!(3), &json!(1))
    );
    assert_eq!(corrected(&first, "good"), [1, 0, 3], "{first}");
    assert_eq!(redact("1.0.0", "/email")["changed"], 0);
    let second = redact("1.1.0", "/phone");
    assert_eq!(corrected(&second, "good"), [3, 0, 3], "{second}");
    let hidden = json!({"email": "ann@example.com", "phone": "hidden"});
    assert_eq!(drain(&client, "good"), vec![hidden; 3]);
    assert_eq!(
        redact("1.1.0", "/phone")["changed"],
        0,
        "consumed is right, too"
    );
    // What the moody one fails on stays as it is.
    client
        .post(REDO, &json!({"from": {"sequence": 1}}))
        .expect(202);
    let third = ended(&client);
    assert_eq!(
        (&third["failed"], &third["changed"]),
        (&json!(1), &json!(2))
    );
    assert_eq!(third["failure"]["code"], "no_luck", "{third}");
    assert_eq!(corrected(&third, "good"), [0, 2, 1], "{third}");
}

#[test]
fn a_redo_waits_for_capacity_and_can_be_cancelled() {
    let broker = Broker::start();
    let client = broker.client();
    orders(&client);
    let full = json!({"max_entries": 1});
    client.update("/v1/queues/rest", &full);
    client.get(REDO).refused(404, "redo_not_found");
    client.delete(REDO).refused(404, "redo_not_found");
    let waits = || {
        client.post(REDO, &asked(&[], false)).expect(202);
        eventually("a redo without room", Duration::from_secs(25), || {
            client.read(REDO)["obstacle"]["code"] == "queue_full"
        });
    };
    waits();
    client
        .post(REDO, &asked(&["us"], true))
        .refused(409, "redo_running");
    let stopped = client.delete(REDO).with(200).json();
    assert_eq!(stopped["state"], "cancelled", "{stopped}");
    assert_eq!(stopped["changed"], 0, "{stopped}");

    waits();
    client
        .delete("/v1/plugins/router/versions/1.1.0")
        .expect(204);
    let failed = ended(&client);
    assert_eq!(failed["state"], "failed", "{failed}");
    assert_eq!(failed["obstacle"]["code"], "plugin_not_found", "{failed}");
    assert_eq!(counter(&client, "eu", "ready"), 3, "nothing was lost");
}

#[test]
fn messages_in_another_data_group_are_taken_back_as_well() {
    let broker = Broker::start_with_flags(&["--groups", "2"]);
    let client = broker.client();
    orders(&client);
    for (queue, group) in [("eu", 1), ("rest", 2)] {
        let asked = json!({"queue": queue, "group": group});
        await_move(&client, &asked, Duration::from_secs(20));
    }
    (0..3).for_each(|_| drop(publish(&client, "orders", &json!({"country": "de"}))));
    let ready = |queue: &str, count: u64| {
        await_counter(&client, queue, "ready", count, Duration::from_secs(25));
    };
    ready("eu", 6);
    // There and back: the topic is in the group of one of the queues.
    for (countries, [from, to], left) in [
        (&[][..], ["eu", "rest"], 0),
        (&["fr", "de"], ["rest", "eu"], 1),
        (&[], ["eu", "rest"], 0),
    ] {
        let task = redo(&client, countries, false);
        assert_eq!(task["changed"], 6, "{task}");
        assert_eq!(corrected(&task, from), [6, 0, 0], "{task}");
        assert_eq!(corrected(&task, to), [0, 0, 6], "{task}");
        ready(from, left);
        ready(to, 7 - left);
    }
}

#[test]
fn an_invalid_redo_is_refused() {
    let broker = Broker::start();
    let client = broker.client();
    let from = |sequence: u64| json!({"from": {"sequence": sequence}});
    client.post(REDO, &from(1)).refused(404, "topic_not_found");
    topic(&client, "orders");
    client
        .post(REDO, &from(1))
        .refused(404, "subscription_not_found");
    queue(&client, "eu");
    subscribe(&client, "orders", "route", &json!({"to": {"queue": "eu"}}));
    let problem = client.post(REDO, &from(1)).refused(400, "missing_field");
    assert_eq!(problem["pointer"], "/with", "{problem}");
    let with = |name: &str, config: Value| {
        let mut asked = from(1);
        asked["with"] = json!({"name": name, "version": "1.0.0", "config": config});
        asked
    };
    let mut good = with("router", json!({"rules": []}));
    good["dry_run"] = json!(true);
    client.post(REDO, &good).refused(404, "plugin_not_found");
    upload(&client, "router", &shipped("content-router")).expect(201);
    upload(&client, "counter", &shipped("event-counter")).expect(201);
    let wrong = with("router", json!({"rules": 1}));
    let problem = client.post(REDO, &wrong).refused(422, "schema_violation");
    let pointer = problem["pointer"].as_str().unwrap_or_default();
    assert!(pointer.starts_with("/with/config"), "{problem}");
    client
        .post(REDO, &with("counter", json!({"by": "id"})))
        .refused(422, "wrong_world");
    client.post(REDO, &good).refused(404, "event_not_kept");
    publish(&client, "orders", &json!({}));
    for (name, value, status, code) in [
        ("from", json!({"sequence": 2}), 404, "event_not_kept"),
        ("from", json!({}), 400, "invalid_value"),
        ("to", json!(2), 422, "out_of_range"),
        ("to", json!(0), 422, "out_of_range"),
        ("until", json!(1), 400, "unknown_field"),
    ] {
        let mut asked = good.clone();
        asked[name] = value;
        client.post(REDO, &asked).refused(status, code);
    }
    client.post(REDO, &good).expect(202);
}

#[test]
fn the_redo_command_prints_its_changes() {
    let broker = Broker::start();
    let client = broker.client();
    orders(&client);
    let rules = rules(&["fr"]).to_string();
    let line = format!("plugin redo router@1.1.0 --on orders/route --config {rules} --from 1");
    let line = words(&line);
    let told = cli_stdout(&broker, &[&line[..], &["--dry-run"]].concat());
    assert!(told.contains("would change 2 of 5 events"), "{told}");
    let told = cli_stdout(&broker, &line);
    assert_contains(&told, "router@1.1.0 changed 2 of 5 events");
    assert_eq!(counter(&client, "rest", "ready"), 3);
}
