//! `millrace import`, from one real broker into another.

mod access;
mod cloud;
mod releases;
mod routes;

use std::time::Duration;

use millrace_tests::{
    Broker, Cli, Client, Endpoint, assert_contains, assert_contains_all, cli, eventually,
};
use serde_json::value::RawValue;
use serde_json::{Value, json};

use crate::scene::{
    assert_in_key_order, await_counter, await_move, consume, counter, drain, numbered, numbers,
    post_all, publish, queue, queue_with, receive, receive_with, send, settle, subscribe, topic,
};

const TIMEOUT: Duration = Duration::from_secs(60);

fn command(from: &str, to: &Broker) -> Cli {
    cli("import --from").arg(from).server(to.url())
}

/// Imports, and returns the report.
#[track_caller]
fn import(from: &Broker, to: &Broker, code: i32) -> String {
    command(from.url(), to).run().exits(code).stdout
}

/// All items of a list of messages or parked events, each with the text of its event.
fn listed(client: &Client, path: &str) -> Vec<(Value, String)> {
    type Object<'a> = std::collections::BTreeMap<String, &'a RawValue>;
    let (mut all, mut after) = (Vec::new(), "0".to_owned());
    loop {
        let text = client.get(&format!("{path}?limit=1000&after={after}"));
        let text = text.with(200).text();
        let page: Object<'_> = serde_json::from_str(&text).unwrap();
        for mut item in serde_json::from_str::<Vec<Object<'_>>>(page["items"].get()).unwrap() {
            let event = item.remove("event").unwrap().get().to_owned();
            all.push((json!(item), event));
        }
        match page.get("next") {
            Some(next) => after = serde_json::from_str(next.get()).unwrap(),
            None => return all,
        }
    }
}

fn messages(client: &Client, queue: &str) -> Vec<(Value, String)> {
    listed(client, &format!("/v1/queues/{queue}/messages"))
}

fn events(client: &Client, queue: &str) -> Vec<String> {
    let all = messages(client, queue).into_iter();
    all.map(|(_, event)| event).collect()
}

/// Sends events with these numbers as ids and data, and with more attributes.
fn send_numbers(client: &Client, queue: &str, numbers: std::ops::Range<u64>, more: &Value) {
    let event = |number: u64| {
        let id = number.to_string();
        let mut event = more.clone();
        let fields =
            json!({"specversion": "1.0", "id": id, "source": "/s", "type": "t", "data": number});
        (event.as_object_mut().unwrap()).extend(fields.as_object().unwrap().clone());
        event
    };
    let path = format!("/v1/queues/{queue}/messages");
    for batch in numbers.map(event).collect::<Vec<_>>().chunks(1_000) {
        let sent = client.post_batch(&path, &json!(batch));
        sent.expect(200);
    }
}

fn move_queue(client: &Client, queue: &str) {
    let group = client.get(&format!("/v1/queues/{queue}")).json()["group"].as_u64();
    let body = json!({"queue": queue, "group": 3 - group.unwrap()});
    await_move(client, &body, TIMEOUT);
}

#[test]
fn everything_is_copied_from_a_current_broker() {
    releases::check_import_from(&Broker::start(), &crate::plugins::hostile::moody());
}

#[test]
fn an_interrupted_import_continues_after_a_restart_a_move_and_a_purge() {
    let source = Broker::start();
    let mut target = Broker::start_with_flags(&["--groups", "2"]);
    let from = source.client();
    queue_with(&from, "q", &json!({"deduplication_seconds": 0}));
    send_numbers(&from, "q", 0..4_000, &json!({}));
    let mut first = command(source.url(), &target).spawn();
    eventually("the first messages arrive", TIMEOUT, || {
        let ready = target.client().get("/v1/queues/q").json()["counters"]["ready"].as_u64();
        ready.is_some_and(|ready| ready > 0)
    });
    first.kill().unwrap();
    first.wait().unwrap();
    target.kill();
    target.restart();
    let to = target.client();
    import(&source, &target, 0);
    assert!(events(&to, "q") == events(&from, "q"));

    to.post("/v1/queues/q/purge", &json!({})).expect(200);
    for number in 4_000..4_003 {
        move_queue(&to, "q");
        send_numbers(&from, "q", number..number + 1, &json!({}));
        let by_name = source.url().replace("127.0.0.1", "localhost");
        command(&by_name, &target).ok();
        assert_eq!(drain(&to, "q"), [json!(number)]);
    }
    assert!(target.stop().success());
    cli("check").arg(target.data()).ok();
}

#[test]
fn a_partitioned_queue_is_copied_once_and_in_the_order_of_its_keys() {
    let (old, new) = (Broker::start(), Broker::start());
    let mut config = json!({"kind": "fifo", "partitions": 4, "deduplication_by_key": true});
    old.client().create("/v1/queues/q", &config);
    post_all(&old.client(), "queues/q", None, (0..100).map(numbered));
    config["max_entries"] = 20.into();
    new.client().create("/v1/queues/q", &config);
    import(&old, &new, 1);
    config["max_entries"] = Value::Null;
    new.client().update("/v1/queues/q", &config);
    import(&old, &new, 0);
    post_all(&old.client(), "queues/q", None, (100..200).map(numbered));
    for _ in 0..2 {
        import(&old, &new, 0);
    }
    assert_eq!(listed(&new.client(), "/v1/queues/q/messages").len(), 200);
    assert_in_key_order(numbers(&consume(&new.client(), "q", 200)));
}

#[test]
#[ignore = "takes seconds of CPU time; run by tests/run integration"]
fn the_backlog_of_a_link_fails_the_import_and_its_parked_events_are_copied() {
    let (old, new) = (Broker::start(), Broker::start());
    let client = old.client();
    client.create("/v1/topics/t", &json!({}));
    let link = json!({"direction": "outbound", "local": {"topic": "t"}, "on_failure": "park",
        "plugins": [{"name": "jq", "version": "1.0.0", "config": {"expression": ". + 1"}}],
        "remote": {"urls": [new.url()], "topic": "absent"}});
    client.create("/v1/links/l", &link);
    for data in [json!("text"), json!(1)] {
        client.post("/v1/topics/t/messages", &data).expect(200);
    }
    let parked = "/v1/topics/t/subscriptions/link.l/parked";
    eventually("a parked event", std::time::Duration::from_secs(60), || {
        listed(&client, parked).len() == 1
    });
    assert!(import(&old, &new, 1).contains("not yet sent"));
    assert_eq!(listed(&new.client(), parked).len(), 1);
}

#[test]
fn dead_letters_of_a_link_do_not_pass_to_another_link_of_its_name() {
    let (old, new) = (Broker::start(), Broker::start());
    let letter = json!({"queue": "link.l", "sequence": 1, "reason": "rejected", "receives": 1,
        "dead_at": "2026-01-01T00:00:00Z"});
    let item = json!({"sequence": 1, "event": numbered(1), "dead_letter": letter});
    for (client, topic) in [(old.client(), "a"), (new.client(), "b")] {
        client.create(&format!("/v1/topics/{topic}"), &json!({}));
        client.create("/v1/queues/dead", &json!({}));
        let link = json!({"direction": "outbound", "local": {"topic": topic}, "paused": true,
            "dead_letter": "dead", "remote": {"urls": [new.url()], "topic": "absent"}});
        client.create("/v1/links/l", &link);
    }
    let batch = json!({"origin": "o", "items": [item]});
    old.client()
        .post("/v1/queues/dead/import", &batch)
        .expect(200);
    command(old.url(), &new).arg("--keep-existing").ok();
    for (broker, left) in [(old, 0), (new, 1)] {
        broker
            .client()
            .post("/v1/queues/dead/redrive", &json!({}))
            .expect(200);
        assert_eq!(counter(&broker.client(), "dead", "ready"), left);
    }
}

#[test]
fn a_full_queue_stops_its_copy_and_drops_nothing() {
    let (source, target) = (Broker::start(), Broker::start());
    let (from, to) = (source.client(), target.client());
    for name in ["a", "b"] {
        queue(&from, name);
        send_numbers(&from, name, 0..5, &json!({}));
    }
    queue_with(
        &to,
        "a",
        &json!({"overflow": "drop_oldest", "max_entries": 3}),
    );
    let report = import(&source, &target, 1);
    assert_contains(&report, "queue a: it is full in the target");
    assert_eq!(drain(&to, "a"), [0, 1, 2]);
    assert_eq!(counter(&to, "b", "ready"), 5);
    import(&source, &target, 0);
    assert_eq!(drain(&to, "a"), [3, 4]);
    assert_eq!(counter(&to, "b", "ready"), 5);
}

#[test]
fn a_conflict_stops_the_first_import_before_any_change() {
    let (source, target) = (Broker::start(), Broker::start());
    let (from, to) = (source.client(), target.client());
    queue(&from, "new");
    queue(&from, "q");
    send(&from, "q", &json!(1));
    queue_with(&to, "q", &json!({"visibility_seconds": 5, "kind": "fair"}));
    let errors = command(source.url(), &target).run().exits(1).stderr;
    assert_contains(&errors, "queue q: kind, visibility_seconds");
    to.get("/v1/queues/new").expect(404);
    assert_eq!(counter(&to, "q", "ready"), 0);

    command(source.url(), &target).arg("--keep-existing").ok();
    send(&from, "q", &json!(2));
    let report = import(&source, &target, 0);
    assert!(report.contains("the target keeps its own kind"), "{report}");
    assert_eq!(to.get("/v1/queues/q").json()["visibility_seconds"], 5);
    assert_eq!(drain(&to, "q"), [1, 2]);
}

#[test]
fn a_source_that_is_the_target_is_refused_under_any_address() {
    let broker = Broker::start();
    let errors = command(broker.url(), &broker).run().exits(2).stderr;
    assert!(errors.contains("the source is the target"), "{errors}");
    queue(&broker.client(), "q");
    send(&broker.client(), "q", &json!(1));
    let by_name = broker.url().replace("127.0.0.1", "localhost");
    command(&by_name, &broker).run().exits(2);
    assert_eq!(counter(&broker.client(), "q", "ready"), 1);
}

#[test]
fn the_order_of_a_fifo_queue_holds_and_equal_events_all_arrive() {
    let (source, target) = (Broker::start(), Broker::start());
    let (from, to) = (source.client(), target.client());
    let config = json!({"kind": "fifo", "content_deduplication": true});
    queue_with(&from, "q", &config);
    send_numbers(&from, "q", 0..3, &json!({"partitionkey": "k"}));
    let first = receive(&from, "q", 1);
    settle(&from, "q", "nack", &first, json!({"delay_seconds": 3_600})).expect(200);
    // Events of a topic need no key, and the queue does not deduplicate them.
    topic(&from, "t");
    subscribe(&from, "t", "s", &json!({"to": {"queue": "q"}}));
    (0..2).for_each(|_| drop(publish(&from, "t", &json!(7))));
    import(&source, &target, 0);
    let (same, keyed): (Vec<_>, Vec<_>) = drain(&to, "q").into_iter().partition(|it| *it == 7);
    assert_eq!((json!(keyed), same.len()), (json!([0, 1, 2]), 2));
}

#[test]
fn a_message_whose_last_lease_ends_in_the_source_is_not_copied_again() {
    let (source, target) = (Broker::start(), Broker::start());
    let (from, to) = (source.client(), target.client());
    queue(&from, "dead");
    let letter = json!({"dead_letter": {"queue": "dead", "max_receives": 1}});
    queue_with(&from, "q", &letter);
    send_numbers(&from, "q", 0..1, &json!({}));
    receive_with(&from, "q", &json!({"visibility_seconds": 3}));
    for _ in 0..2 {
        import(&source, &target, 0);
        assert_eq!(
            counter(&to, "q", "ready") + counter(&to, "dead", "ready"),
            1
        );
        await_counter(&from, "dead", "ready", 1, TIMEOUT);
    }
}

#[test]
fn pushes_and_schedules_do_not_run_in_both_brokers() {
    let (source, target) = (
        Broker::start_with_flags(&["--push-allow", "127.0.0.0/8"]),
        Broker::start_with_flags(&["--push-allow", "127.0.0.0/8"]),
    );
    let (from, to) = (source.client(), target.client());
    let endpoint = Endpoint::answering(200);
    // The delay keeps the messages in the source while it pushes.
    let config = json!({"delay_seconds": 3_600, "push": {"url": endpoint.url()}});
    queue_with(&from, "q", &config);
    send(&from, "q", &json!(1));
    let schedule = json!({"cron": "0 0 29 2 *", "to": {"queue": "q"}, "event": {"type": "t"}});
    from.put("/v1/schedules/s", &schedule).expect(201);
    let report = import(&source, &target, 0);
    assert!(report.contains("queue q: push is paused"), "{report}");
    assert!(report.contains("schedule s: it is disabled"), "{report}");
    assert_eq!(to.get("/v1/queues/q").json()["push"]["paused"], true);
    assert_eq!(to.get("/v1/schedules/s").json()["enabled"], false);

    to.put("/v1/queues/q", &config).expect(200);
    send(&from, "q", &json!(2));
    let report = import(&source, &target, 1);
    assert!(report.contains("both brokers would push"), "{report}");
    assert_eq!(counter(&to, "q", "delayed"), 1);
}

#[test]
fn import_names_the_data_that_stays_in_the_source() {
    let (source, target) = (Broker::start(), Broker::start());
    let from = source.client();
    queue(&from, "q");
    queue_with(&from, "tx", &json!({"transactions": {}}));
    let event = json!({"specversion": "1.0", "id": "1", "source": "/s", "type": "t"});
    let open = json!({"messages": [{"to": {"queue": "q"}, "event": event}]});
    from.post("/v1/queues/tx/transactions", &open).expect(201);
    topic(&from, "t");
    let waiting = json!({"to": {"queue": "q"}, "run": "from_events", "paused": true});
    subscribe(&from, "t", "s", &waiting);
    (0..2).for_each(|number| drop(publish(&from, "t", &json!(number))));
    let timer = json!({"items": [{"key": "a", "due_at": "2090-01-01T00:00:00Z"}]});
    from.post("/v1/topics/t/subscriptions/s/state", &timer)
        .expect(200);
    from.put("/v1/users/ann", &json!({})).expect(201);
    from.post("/v1/users/ann/keys", &json!({})).expect(201);
    let report = import(&source, &target, 1);
    assert_contains_all(
        &report,
        &[
            "subscription t/s: 1 pending timer",
            "queue tx: 1 open transaction",
            "topic t: 2 retained events",
            "subscription t/s: 2 events not yet processed",
            "user ann: 1 key",
        ],
    );
    assert!(messages(&target.client(), "tx").is_empty());
    target.client().get("/v1/users/ann").expect(200);
}

#[test]
fn a_parked_timer_without_its_state_is_a_failure() {
    let (source, target) = (Broker::start(), Broker::start());
    let (from, path) = (source.client(), "/v1/topics/t/subscriptions/s");
    queue(&from, "q");
    topic(&from, "t");
    let config = json!({"to": {"queue": "q"}, "run": "from_events"});
    subscribe(&from, "t", "s", &config);
    let event = json!({"specversion": "1.0", "id": "1", "type": "millrace.timer",
        "source": "/topics/t/subscriptions/s"});
    let parked = json!({"origin": "o", "items": [{"sequence": 1, "event": event, "code": "c",
        "reason": "r", "parked_at": "2026-01-01T00:00:00Z"}]});
    from.post(&format!("{path}/parked/import"), &parked)
        .expect(200);
    import(&source, &target, 0);
    let state = json!({"items": [{"key": "a", "value": "x"}]});
    from.post(&format!("{path}/state"), &state).expect(200);
    let report = import(&source, &target, 1);
    assert!(report.contains("the state of parked timers"), "{report}");
}

#[test]
fn a_target_at_the_first_format_asks_for_its_upgrade() {
    let source = Broker::start();
    let target = Broker::start_with_flags(&["--format-version-max", "1"]);
    queue(&source.client(), "q");
    let errors = command(source.url(), &target).run().exits(1).stderr;
    assert!(errors.contains("upgrade_first"), "{errors}");
}

#[test]
fn the_defaults_of_format_2_that_the_target_lacks_are_named() {
    for (format, is_named) in [("2", true), ("3", false)] {
        let flags = ["--format-version-max", format];
        let (source, target) = (Broker::start_with_flags(&flags), Broker::start());
        let client = source.client();
        let latest = json!({"max_entries": 3, "overflow": "drop_oldest"});
        client.create("/v1/queues/q", &latest);
        client.create("/v1/topics/t", &json!({}));
        let filter = json!({"scope": "message", "match": {"test": [{"exists": false}]}});
        let config = json!({"to": {"queue": "q"}, "filter": filter});
        client.create("/v1/topics/t/subscriptions/s", &config);
        let link = json!({
            "direction": "inbound", "local": {"queue": "q"}, "paused": true,
            "remote": {"urls": [target.url()], "queue": "feed"},
        });
        client.create("/v1/links/l", &link);
        let report = import(&source, &target, 0);
        for option in ["--absence lenient", "--drop-oldest"] {
            assert_eq!(report.contains(option), is_named, "{report}");
        }
    }
}
