//! Counting, selecting and explaining dead letters.

use millrace_tests::{Broker, Client, Endpoint, assert_contains, eventually};
use serde_json::{Value, json};

use super::{TIMEOUT, cli, items, scan, sum};
use crate::scene::{
    assert_in_key_order, audit, consume, drain, get, numbered, numbers, post_all, queue_with,
    ready, receive, receive_with, relocate, settle, subscribe, three_groups, topic, words,
};

fn source(kind: &str) -> Value {
    json!({"kind": kind, "visibility_seconds": 600,
        "dead_letter": {"queue": "dead", "max_receives": 9}})
}

pub(super) fn queues(client: &Client, kind: &str) {
    queue_with(
        client,
        "dead",
        &json!({"kind": kind, "visibility_seconds": 600}),
    );
    queue_with(client, "work", &source(kind));
}

fn reject(client: &Client, mut count: usize, why: &str) {
    while count > 0 {
        let messages = receive_with(client, "work", &json!({"max": count, "wait_seconds": 20}));
        settle(client, "work", "reject", &messages, json!({"reason": why})).expect(200);
        count -= messages.len();
    }
}

pub(super) fn fail(client: &Client, events: std::ops::Range<u64>, why: &str) {
    post_all(client, "queues/work", None, events.clone().map(numbered));
    reject(client, events.count(), why);
}

fn repair(client: &Client, verb: &str, body: Value) -> (u64, u64) {
    let pages = scan(client, &format!("queues/dead/dead-letters/{verb}"), body);
    (sum(&pages, "processed"), sum(&pages, "skipped"))
}

#[test]
fn only_the_counted_letters_of_one_reason_are_redriven_or_deleted() {
    let mut broker = three_groups();
    let client = broker.client();
    queues(&client, "standard");
    fail(&client, 0..800, "ledger");
    fail(&client, 800..900, "vat\u{1b}[31m");
    fail(&client, 900..1300, "ledger");
    let counts = scan(
        &client,
        "queues/dead/dead-letters/count",
        json!({"dead_letter": {"detail": "ledger"}}),
    );
    assert_eq!(sum(&items(&counts), "count"), 1200);
    fail(&client, 1300..1310, "ledger");
    receive(&client, "dead", 2);
    relocate(&client, &json!({"queue": "dead", "group": 3}));
    let last = &counts.last().unwrap()["last_sequence"];
    assert_eq!(
        repair(
            &client,
            "redrive",
            json!({"dead_letter": {"detail": "ledger", "to_sequence": last}})
        ),
        (1198, 2)
    );
    assert_eq!(
        numbers(&consume(&client, "work", 1198)),
        Vec::from_iter((2..800).chain(900..1300))
    );
    assert_eq!(
        repair(
            &client,
            "purge",
            json!({"dead_letter": {"sequences": [1, 5, 801]}})
        ),
        (1, 1)
    );
    assert_eq!(
        repair(
            &client,
            "purge",
            json!({"dead_letter": {"reason": "expired"}})
        ),
        (0, 0)
    );
    assert_eq!(
        repair(
            &client,
            "purge",
            json!({"filter": {"match": {"id": [{"prefix": "130"}]}}})
        ),
        (10, 0)
    );
    broker.kill_and_restart();
    for verb in ["peek", "dead-letters"] {
        let table = cli(broker.url(), &["queue", verb, "dead"]).unwrap();
        assert!(
            table.contains("work   ┆ rejected ┆ vat") && !table.contains('\u{1b}'),
            "{table}"
        );
    }
    assert_eq!(
        numbers(&receive(&broker.client(), "dead", 1000)),
        Vec::from_iter(801..900)
    );
    audit(&mut broker);
}

#[test]
fn fifo_letters_keep_their_order_at_a_full_queue_and_across_groups() {
    let mut broker = three_groups();
    let client = broker.client();
    queues(&client, "fifo");
    queue_with(
        &client,
        "other",
        &json!({"kind": "fifo", "partitions": 3, "deduplication_by_key": true}),
    );
    fail(&client, 0..64, "first");
    fail(&client, 64..128, "second");
    cli(
        broker.url(),
        &["queue", "update", "work", "--max-entries", "40"],
    )
    .unwrap();
    let redrive = words("queue dead-letters dead --detail second --redrive");
    assert_contains(
        &cli(broker.url(), &redrive).unwrap_err(),
        "40 of 64 dead letters moved",
    );
    let mut messages = consume(&client, "work", 40);
    assert_contains(&cli(broker.url(), &redrive).unwrap(), "24 of 24");
    messages.extend(consume(&client, "work", 24));
    assert_eq!(repair(&client, "redrive", json!({"to": "other"})), (64, 0));
    assert_in_key_order(numbers(&[consume(&client, "other", 64), messages].concat()));
    audit(&mut broker);
}

#[test]
fn an_account_selects_by_its_own_names_and_format_1_deletes_only() {
    let mut broker = Broker::idle(&["--listen", "127.0.0.1:0", "--format-version-max", "1"]);
    broker.restart();
    let client = broker.client();
    queues(&client, "standard");
    fail(&client, 0..3, "default account");
    client.create("/v1/accounts/123456789012", &json!({}));
    let run = |line: &str| {
        cli(
            broker.url(),
            &Vec::from_iter(line.split(' ').chain(["--account", "123456789012"])),
        )
    };
    for line in [
        "queue create dead",
        "queue create work --dead-letter-queue dead --max-receives 1 --visibility-seconds 0",
        "topic create t",
        "subscription create t s --to work",
        "publish t 1",
        "receive work",
    ] {
        run(line).unwrap();
    }
    assert_contains(
        &run("explain t 1").unwrap(),
        "a dead letter in dead 1 (ready): too many receives",
    );
    assert_contains(
        &run("queue dead-letters dead --redrive").unwrap_err(),
        "requires format 2",
    );
    assert_contains(
        &run("queue dead-letters dead --source work --delete").unwrap(),
        "1 of 1 dead letter deleted",
    );
    assert_eq!(ready(&client, "dead"), 3);
}

#[test]
fn explain_follows_an_event_through_failures_and_redrives_in_any_group() {
    for group in [1, 2] {
        let broker = three_groups();
        let client = broker.client();
        queues(&client, "standard");
        topic(&client, "dead-t");
        relocate(&client, &json!({"queue": "dead", "group": group}));
        subscribe(&client, "dead-t", "s", &json!({"to": {"queue": "work"}}));
        fail(&client, 0..3, "unrelated");
        post_all(&client, "topics/dead-t", None, [numbered(7)]);
        let found = |check: &dyn Fn(&Value) -> bool| {
            eventually("the explanation", TIMEOUT, || {
                let place = &get(&client, "topics/dead-t/events/1?explain=true")["subscriptions"]
                    [0]["to"][0];
                place["search_incomplete"].is_null() && check(&place["found"])
            });
        };
        for why in ["VAT number is missing", "again"] {
            reject(&client, 1, why);
            found(&|it| it["queue"] == "dead" && it["dead_letter"]["detail"] == why);
            assert_eq!(
                repair(&client, "redrive", json!({"dead_letter": {"detail": why}})),
                (1, 0)
            );
            found(&|it| it["queue"] == "work" && it["state"] == "ready");
        }
        drain(&client, "work");
        found(&Value::is_null);
    }
}

#[test]
fn explain_shows_a_dead_letter_beside_the_copy_of_a_replay() {
    let broker = Broker::start_with_one_group();
    let client = broker.client();
    queues(&client, "standard");
    topic(&client, "t");
    let config = json!({"to": {"queue": "work"}, "run": "from_events"});
    subscribe(&client, "t", "s", &config);
    post_all(&client, "topics/t", None, [numbered(7)]);
    reject(&client, 1, "first try");
    let replay = json!({"from": {"sequence": 1}});
    client
        .post("/v1/topics/t/subscriptions/s/replay", &replay)
        .expect(200);
    eventually("the copy", TIMEOUT, || ready(&client, "work") == 1);
    let text = cli(broker.url(), &["explain", "t", "7"]).unwrap();
    assert_contains(&text, "a dead letter in dead 1");
    assert_contains(&text, "work 2");
    drain(&client, "dead");
    let to = get(&client, "topics/t/events/1?explain=true")["subscriptions"][0]["to"].take();
    assert_eq!(to.as_array().unwrap().len(), 1, "{to}");
}

#[test]
fn explain_takes_no_namesake_and_doubts_after_the_dead_letter_queue_has_changed() {
    let broker = three_groups();
    let client = broker.client();
    queues(&client, "standard");
    topic(&client, "t");
    relocate(&client, &json!({"topic": "t", "group": 1}));
    relocate(&client, &json!({"queue": "dead", "group": 2}));
    subscribe(&client, "t", "s", &json!({"to": {"queue": "work"}}));
    let mut namesake = numbered(7);
    namesake["data"] = json!("other");
    post_all(&client, "topics/t", None, [numbered(7)]);
    eventually("the message", TIMEOUT, || drain(&client, "work").len() == 1);
    post_all(&client, "topics/t", None, [namesake]);
    reject(&client, 1, "invalid");
    let place = |sequence: u64| {
        let path = format!("topics/t/events/{sequence}?explain=true");
        get(&client, &path)["subscriptions"][0]["to"][0].take()
    };
    assert_eq!(place(1)["found"], Value::Null);
    assert_eq!(place(2)["found"]["queue"], "dead");
    client.update("/v1/queues/work", &json!({}));
    assert_eq!(place(2)["search_incomplete"], true);
}

#[test]
fn a_queue_in_another_group_is_explained_and_diagnosed_as_it_behaves() {
    let broker = three_groups();
    let client = broker.client();
    queues(&client, "standard");
    topic(&client, "t");
    relocate(&client, &json!({"topic": "t", "group": 1}));
    relocate(&client, &json!({"queue": "dead", "group": 2}));
    let mut config = source("standard");
    config["max_entries"] = json!(1);
    client.update("/v1/queues/work", &config);
    for name in ["a", "b"] {
        subscribe(&client, "t", name, &json!({"to": {"queue": "work"}}));
    }
    post_all(&client, "topics/t", None, [numbered(7)]);
    eventually("both copies", TIMEOUT, || ready(&client, "work") == 2);
    let text = cli(broker.url(), &["queue", "diagnose", "work"]).unwrap();
    assert_contains(&text, "over its limit");
    reject(&client, 1, "invalid");
    let all = get(&client, "topics/t/events/1?explain=true")["subscriptions"].take();
    let queues = [0, 1].map(|at| all[at]["to"][0]["found"]["queue"].clone());
    assert_eq!(queues, ["dead", "work"]);
    post_all(&client, "queues/dead", None, [numbered(8)]);
    eventually("a count that allows for other messages", TIMEOUT, || {
        let text = cli(broker.url(), &["queue", "diagnose", "dead"]).unwrap();
        text.contains("up to 2 dead letters")
    });
}

#[test]
fn a_count_prints_the_bound_that_its_repair_accepts() {
    let broker = Broker::start();
    let client = broker.client();
    queues(&client, "standard");
    fail(&client, 0..3, "invalid");
    let count = ["queue", "dead-letters", "dead"];
    assert_contains(&cli(broker.url(), &count).unwrap(), "`--to-sequence 3`");
    fail(&client, 3..8, "invalid");
    let delete = [&count[..], &["--to-sequence", "3", "--delete"]].concat();
    assert_contains(&cli(broker.url(), &delete).unwrap(), "3 of 3");
    assert_eq!(ready(&client, "dead"), 5);
}

#[test]
fn explain_follows_the_parts_of_a_split_event_and_no_namesake() {
    let broker = three_groups();
    let client = Client::patient(broker.url(), 5 * TIMEOUT);
    queues(&client, "standard");
    topic(&client, "t");
    let plugin = json!({"name": "jq", "version": "1.1.0", "config": {"expression": ".[]"}});
    subscribe(
        &client,
        "t",
        "s",
        &json!({"plugin": plugin, "to": {"queue": "work"}}),
    );
    let mut sequence = 0;
    for group in [1, 2] {
        relocate(&client, &json!({"queue": "dead", "group": group}));
        let mut cart = |items: Value| {
            let event = json!({"specversion": "1.0", "id": "cart", "source": "s", "type": "t", "data": items});
            post_all(&client, "topics/t", None, [event]);
            sequence += 1;
            format!("topics/t/events/{sequence}?explain=true")
        };
        let acked = cart(json!([group, 0]));
        for _ in 0..2 {
            let messages = receive_with(&client, "work", &json!({"wait_seconds": 20, "max": 1}));
            settle(&client, "work", "ack", &messages, json!({})).expect(200);
        }
        let failed = cart(json!([group + 10, group + 10]));
        reject(&client, 2, "first");
        assert_eq!(repair(&client, "redrive", json!({})), (2, 0));
        reject(&client, 2, "second");
        let found = |path: &str| {
            let to = get(&client, path)["subscriptions"][0]["to"].take();
            [0, 1].map(|at| to[at]["found"].clone())
        };
        let [one, other] = found(&failed);
        assert_eq!(
            [&one, &other].map(|it| &it["dead_letter"]["detail"]),
            ["second"; 2]
        );
        assert_ne!(one["sequence"], other["sequence"]);
        assert_eq!(found(&acked), [Value::Null, Value::Null]);
        repair(&client, "purge", json!({}));
    }
}

#[test]
fn explain_finds_a_rewound_message_and_tells_twins_apart_by_their_origin() {
    let broker = three_groups();
    let client = broker.client();
    queue_with(&client, "work", &json!({"rewind_seconds": 600}));
    topic(&client, "t");
    relocate(&client, &json!({"topic": "t", "group": 1}));
    relocate(&client, &json!({"queue": "work", "group": 1}));
    subscribe(&client, "t", "s", &json!({"to": {"queue": "work"}}));
    let place = |sequence: u64| {
        let path = format!("topics/t/events/{sequence}?explain=true");
        get(&client, &path)["subscriptions"][0]["to"][0].take()
    };
    post_all(&client, "topics/t", None, [numbered(1)]);
    drain(&client, "work");
    client
        .post("/v1/queues/work/rewind", &json!({"sequence": 1}))
        .expect(200);
    assert_eq!(place(1)["found"]["state"], "ready");
    relocate(&client, &json!({"queue": "work", "group": 2}));
    post_all(&client, "topics/t", None, [numbered(2), numbered(2)]);
    eventually("the twins", TIMEOUT, || ready(&client, "work") == 3);

    let (first, second) = (place(2), place(3));
    assert_eq!(first["search_incomplete"], Value::Null);
    assert!(first["found"]["sequence"].as_u64() < second["found"]["sequence"].as_u64());
}

#[test]
fn a_selection_of_rejected_letters_counts_the_exhausted_pushes_that_it_leaves() {
    let endpoint = Endpoint::answering(500);
    let broker = Broker::start_with_env(&[("MILLRACE_PUSH_ALLOW", "127.0.0.0/8")]);
    let client = broker.client();
    queues(&client, "standard");
    fail(&client, 0..1, "invalid");

    let mut config = json!({"dead_letter": {"queue": "dead", "max_receives": 1}});
    queue_with(&client, "pulled", &config);
    post_all(&client, "queues/pulled", None, [numbered(1)]);
    let messages = receive(&client, "pulled", 1);
    settle(
        &client,
        "pulled",
        "nack",
        &messages,
        json!({"reason": "busy"}),
    )
    .expect(200);
    config["push"] = json!({"url": endpoint.url()});
    queue_with(&client, "hook", &config);
    post_all(&client, "queues/hook", None, (2..4).map(numbered));
    eventually("the dead letters", TIMEOUT, || ready(&client, "dead") == 4);

    let exhausted_pushes = |route: &str, body: &Value| -> u64 {
        let pages = scan(&client, &format!("queues/dead/{route}"), body.clone());
        let counts = pages
            .iter()
            .filter_map(|page| page["exhausted_pushes"].as_u64());
        counts.sum()
    };
    let mut body = json!({"dead_letter": {"reason": "rejected"}});
    for route in [
        "search",
        "dead-letters/count",
        "dead-letters/purge",
        "dead-letters/redrive",
    ] {
        assert_eq!(exhausted_pushes(route, &body), 2, "{route}");
    }
    body["filter"] = json!({"match": {"id": ["2"]}});
    assert_eq!(exhausted_pushes("search", &body), 1);
    body["dead_letter"]["queue"] = json!("work");
    assert_eq!(exhausted_pushes("search", &body), 0);

    let delete = broker.cli("queue dead-letters dead --reason rejected --delete");
    let notes = delete.run().exits(0).stderr;
    assert_contains(&notes, "leaves 2 dead letters of pushes");
    assert_contains(&notes, "--reason receives");
    assert_eq!(ready(&client, "dead"), 3, "only the rejected one is gone");
}

#[test]
fn the_diagnosis_names_only_the_queues_that_the_letters_came_from() {
    let broker = Broker::start();
    let client = broker.client();
    queues(&client, "standard");
    queue_with(&client, "innocent", &source("standard"));
    let diagnosis = || broker.cli("queue diagnose dead").run().text();

    fail(&client, 0..1, "broken");
    assert_contains(&diagnosis(), "1 dead letter from work.");

    // More letters than a diagnosis reads.
    for first in (1..700).step_by(100) {
        fail(&client, first..first + 100, "broken");
    }
    assert_contains(&diagnosis(), "701 dead letters from work.");
}
