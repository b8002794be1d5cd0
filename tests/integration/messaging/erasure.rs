//! Erasing one person's events, and all that was made from them.

mod model;
pub(crate) mod rights;

use std::fs;

use millrace_tests::{
    Broker, Client, Finished, Terminal, assert_contains, assert_contains_all, eventually,
};
use serde_json::{Value, json};
use tempfile::TempDir;

use crate::observe::history_of_exits::{SOON, exits, row};
use crate::scene::{
    audit, await_counter, await_move, counter, drain, post_all, receive, send, settle,
};

const ANN: &str = "ann@example.com";

/// `edited` loses the subject, so that only its origin leads to a message there.
const SHOP: &str = r#"
project: shop
topics: {orders: {}}
queues:
  mail: {rewind_seconds: 3600, dead_letter: {queue: dead, max_receives: 5}}
  dead: {}
  edited: {kind: fifo}
  late: {}
subscriptions:
  orders/mail: {to: {queue: mail}}
  orders/edited: {jq: 'set_attr("subject"; "anyone") | {n}', to: {queue: edited}}
  orders/late: {run: from_events, to: {queue: late}}
  orders/failing: {jq: 'if .email then error("no") end', on_failure: park, to: {queue: late}}
"#;

#[track_caller]
fn apply(url: &str, file: &str) {
    let folder = TempDir::new().unwrap();
    fs::write(folder.path().join("millrace.yaml"), file).unwrap();
    let command = millrace_tests::cli("apply --now --accept outage --accept guard_exceeded");
    command.server(url).dir(folder.path()).ok();
}

/// Order 3 of every 20 is Ann's.
fn order(n: u64) -> Value {
    let person = if n % 20 == 3 {
        "ann".to_owned()
    } else {
        format!("person{n}")
    };
    json!({"specversion": "1.0", "id": format!("order-{n}"), "source": "/", "type": "order",
        "subject": person, "partitionkey": "all",
        "data": {"n": n, "email": format!("{person}@example.com")}})
}

pub(crate) fn publish_orders(client: &Client, count: u64) {
    post_all(client, "topics/orders", None, (1..=count).map(order));
}

/// Starts a broker with 60 orders, of which 3, 23 and 43 are Ann's.
fn shop() -> (Broker, Client) {
    let broker = Broker::start();
    apply(broker.url(), SHOP);
    let client = broker.client();
    publish_orders(&client, 60);
    for queue in ["mail", "edited", "late"] {
        await_counter(&client, queue, "ready", 60, SOON);
    }
    (broker, client)
}

fn others() -> Vec<u64> {
    (1..=60).filter(|n| n % 20 != 3).collect()
}

fn numbers(data: &[Value]) -> Vec<u64> {
    data.iter()
        .map(|data| data["n"].as_u64().unwrap())
        .collect()
}

/// Runs `millrace erase`, which must exit with `code`, and returns its report.
#[track_caller]
pub(crate) fn erase(broker: &Broker, arguments: &str, code: i32) -> Value {
    let line = format!("erase {arguments} --output json");
    report_of(broker.cli(&line).run(), code)
}

#[track_caller]
pub(crate) fn report_of(finished: Finished, code: i32) -> Value {
    serde_json::from_str(&finished.exits(code).stdout).expect("a report")
}

pub(crate) fn erased_rows(report: &Value) -> Vec<String> {
    let rows = report["erased"].as_array().unwrap().iter();
    let mut rows = Vec::from_iter(rows.map(|it| row(it, "kind name matching derived unprocessed")));
    rows.sort();
    rows
}

pub(crate) fn left_rows(report: &Value) -> Vec<String> {
    let rows = report["left"].as_array().unwrap().iter();
    rows.map(|it| row(it, "kind name reason sequences"))
        .collect()
}

#[test]
fn an_erasure_deletes_the_events_and_their_messages_in_every_state() {
    let (mut broker, client) = shop();
    let mails = receive(&client, "mail", 60);
    settle(&client, "mail", "ack", &mails[..10], json!({})).expect(200);
    settle(
        &client,
        "mail",
        "reject",
        &mails[20..30],
        json!({"reason": ANN}),
    )
    .expect(200);
    let retained_before = client.read("/v1/topics/orders/events?limit=100")["items"].take();

    let expected = [
        "parked orders/failing 3 0 3",
        "queue dead 1 0 1",
        "queue edited 0 3 3",
        "queue late 3 0 3",
        "queue mail 2 0 1",
        "topic orders 3 0 0",
    ];
    assert_eq!(erased_rows(&erase(&broker, "ann --dry-run", 0)), expected);
    assert_eq!(counter(&client, "edited", "ready"), 60);

    // The other dead letters have her address only in their reason.
    let report = erase(&broker, "ann --yes", 3);
    assert_eq!(erased_rows(&report), expected);
    assert_eq!(
        left_rows(&report),
        ["queue dead mention [1,2,4,5,6,7,8,9,10]"]
    );

    let mut retained = retained_before.as_array().unwrap().clone();
    retained.retain(|item| item["event"]["subject"] != "ann");
    assert_eq!(
        client.read("/v1/topics/orders/events?limit=100")["items"],
        json!(retained)
    );
    let gone = client
        .get("/v1/topics/orders/events/23")
        .refused(404, "event_not_kept");
    assert_contains(&gone["detail"].to_string(), "was erased");

    assert_eq!(numbers(&drain(&client, "edited")), others());
    let erased = exits(&client, "mail", "outcome=erased");
    assert_eq!(
        Vec::from_iter(erased.iter().map(|exit| row(exit, "sequence"))),
        ["43"]
    );
    audit(&mut broker);
}

#[test]
fn nothing_brings_an_erased_event_back() {
    let (mut broker, client) = shop();
    for queue in ["mail", "edited", "late"] {
        drain(&client, queue);
    }
    erase(&broker, "ann --yes", 0);
    let group = client.read("/v1/topics/orders")["group"].as_u64().unwrap();
    let request = json!({"topic": "orders", "group": group % 2 + 1});
    await_move(&client, &request, SOON);

    broker.cli("queue rewind mail --sequence 1").ok();
    assert_eq!(numbers(&drain(&client, "mail")), others());

    let resent = broker
        .cli("resend edited --from-time 2020-01-01T00:00:00Z")
        .run();
    assert_contains(&resent.text(), "erased");
    assert_eq!(numbers(&drain(&client, "edited")), others());

    broker.cli("subscription replay orders late --from 1").ok();
    await_counter(&client, "late", "ready", 57, SOON);
    assert_eq!(numbers(&drain(&client, "late")), others());

    let folder = TempDir::new().unwrap();
    let fixed = SHOP.replace("| {n}", "| {n, fixed: true}");
    fs::write(folder.path().join("millrace.yaml"), &fixed).unwrap();
    let plan = broker.cli("plan").dir(folder.path()).run().text();
    assert_contains(&plan, "erased");

    apply(broker.url(), &fixed);
    let redone = broker
        .cli("redo --on orders/edited --from 1 --include-consumed")
        .run()
        .text();
    assert_contains(&redone, "erased");
    assert_eq!(numbers(&drain(&client, "edited")), others());
    audit(&mut broker);
}

#[test]
fn a_cursor_passes_erased_events_without_missing_them() {
    let (broker, client) = shop();
    broker.cli("subscription pause orders/late").ok();
    drain(&client, "late");
    let run_of_ann = (0..1_500).map(|n| order(103 + 20 * n));
    for batch in Vec::from_iter(run_of_ann).chunks(500) {
        post_all(&client, "topics/orders", None, batch.to_vec());
    }
    post_all(&client, "topics/orders", None, [order(61)]);

    assert_eq!(
        erase(&broker, "ann --yes --allow-broad", 0)["events"],
        1_503
    );
    broker.cli("subscription resume orders/late").ok();
    await_counter(&client, "late", "ready", 1, SOON);
    assert_eq!(numbers(&drain(&client, "late")), [61]);

    let page = client.read("/v1/topics/orders/events?after=60&limit=1");
    assert_eq!(page["items"][0]["sequence"], 1_561);
}

#[test]
fn an_erasure_lists_mentions_with_the_commands_that_remove_them() {
    let broker = Broker::start();
    let file = r#"
project: shop
topics: {orders: {}}
queues: {digests: {}, notes: {}}
subscriptions:
  orders/daily:
    run: from_events
    plugins: [{name: window, version: 1.0.0, config: {mode: batch, seconds: 3600}}]
    to: {queue: digests}
"#;
    apply(broker.url(), file);
    let table = format!("email,tier\n{ANN},gold\n");
    let push = broker.cli("lookup push tiers - --version 1");
    push.input(table.as_bytes()).ok();
    let client = broker.client();
    publish_orders(&client, 20);
    post_all(
        &client,
        "topics/orders",
        None,
        [json!({"specversion": "1.0", "id": "gift",
        "source": "/", "type": "gift", "partitionkey": "gifts", "data": {"to": ANN}})],
    );
    send(&client, "notes", &json!({"text": format!("call {ANN}")}));
    send(&client, "notes", &json!({"text": format!("call jo{ANN}")}));
    eventually("the window", SOON, || {
        client
            .read("/v1/topics/orders/subscriptions/daily/state")
            .to_string()
            .contains("gift")
    });

    let arguments = format!("order-3 --mention {ANN} --yes");
    let report = erase(&broker, &arguments, 3);
    assert_eq!(
        left_rows(&report),
        [
            "lookup tiers@1 mention []",
            "queue notes mention [1]",
            "state orders/daily mention []",
            "topic orders mention [21]",
        ]
    );

    for leftover in report["left"].as_array().unwrap() {
        for command in leftover["commands"].as_array().unwrap() {
            let line = command
                .as_str()
                .unwrap()
                .replace("millrace ", "")
                .replace('\'', "");
            let yes = if line.starts_with("erase") {
                " --yes"
            } else {
                ""
            };
            broker.cli(&format!("{line}{yes}")).ok();
        }
    }
    assert_eq!(erase(&broker, &arguments, 0)["complete"], true);
    assert_eq!(counter(&client, "notes", "ready"), 1);
}

#[test]
fn an_erasure_names_the_event_that_could_make_an_erased_message_again() {
    let broker = Broker::start();
    let file = r#"
project: shop
topics: {orders: {}}
queues: {mail: {}}
subscriptions:
  orders/mail: {jq: 'set_attr("subject"; "customer-" + (.n | tostring))', to: {queue: mail}}
"#;
    apply(broker.url(), file);
    publish_orders(&broker.client(), 20);

    let report = erase(&broker, "customer-7 --yes", 3);
    assert_eq!(erased_rows(&report), ["queue mail 1 0 1"]);
    assert_eq!(left_rows(&report), ["topic orders source [7]"]);
}

#[test]
fn an_erasure_reaches_behind_topics_windows_schedules_transactions_and_backtests() {
    let broker = Broker::start();
    let file = r#"
project: shop
topics: {orders: {}, jobs: {}}
queues: {couriers: {}, latest: {}, open: {transactions: {}}}
subscriptions:
  orders/jobs: {to: {topic: jobs}}
  jobs/couriers: {to: {queue: couriers}}
  orders/latest:
    run: from_events
    plugins:
      - jq: 'set_attr("subject"; "anyone") | set_attr("partitionkey"; .n | tostring) | {n}'
      - {name: window, version: 1.0.0, config: {mode: debounce, seconds: 1}}
    to: {queue: latest}
"#;
    apply(broker.url(), file);
    let client = broker.client();
    publish_orders(&client, 20);
    await_counter(&client, "latest", "ready", 20, SOON);
    broker
        .cli("plugin backtest --on orders/jobs --jq {to:.email}")
        .ok();
    let backtests = || {
        broker
            .cli("plugin backtests orders/jobs --output json")
            .ok()
    };
    assert_contains(&backtests(), ANN);

    let behind = erase(&broker, "ann --topic jobs --yes", 3);
    assert_eq!(erased_rows(&behind), ["queue couriers 1 0 1"]);
    assert_eq!(left_rows(&behind), ["topic orders source [3]"]);
    let repeat = erase(&broker, "ann --topic jobs --yes", 3);
    assert_eq!(left_rows(&repeat), left_rows(&behind));

    broker.cli("schedule create renew --every-seconds 3600 --to topic:orders --type t --attribute subject=ann").ok();
    let report = erase(&broker, "ann --yes", 3);
    let left = report["left"].as_array().unwrap().iter();
    let places = Vec::from_iter(left.map(|item| row(item, "kind name")));
    assert_eq!(
        places,
        ["queue latest", "schedule renew", "state orders/latest"]
    );
    assert_eq!(report["held_ids"], json!(["order-3"]));
    assert!(!backtests().contains(ANN));

    let prepare = r#"queue prepare open --to topic:orders {"customer":350}"#;
    broker.cli(prepare).ok();
    let report = erase(
        &broker,
        r#"--match {"customer":[350]} --scope data --yes"#,
        3,
    );
    assert_eq!(
        left_rows(&report),
        [
            "data null no_mention []",
            "queue open transaction [1]",
            "state orders/latest untraced []"
        ]
    );
}

#[test]
fn an_erasure_without_a_mention_is_incomplete_where_messages_do_not_name_their_events() {
    let broker = Broker::start();
    let file = r#"
project: shop
topics: {orders: {}, clicks: {retention_bytes: 0}}
queues: {digests: {}}
subscriptions:
  orders/digests:
    run: from_events
    plugins: [{name: window, version: 1.0.0, config: {mode: batch, seconds: 1}}]
    to: {queue: digests}
"#;
    apply(broker.url(), file);
    publish_orders(&broker.client(), 20);
    eventually("the end of the window", SOON, || {
        let messages = broker.client().read("/v1/queues/digests/messages");
        messages.to_string().contains(ANN)
    });

    for _ in 0..2 {
        let left = left_rows(&erase(&broker, "ann --yes", 3));
        assert!(left.contains(&"state orders/digests untraced []".to_owned()));
        assert!(left.contains(&"topic clicks unretained []".to_owned()));
    }

    let report = erase(&broker, &format!("ann --mention {ANN} --yes"), 3);
    let left = report["left"].as_array().unwrap().iter();
    let places = Vec::from_iter(left.map(|item| row(item, "kind name reason")));
    assert_eq!(places, ["queue digests mention"]);
}

#[test]
fn an_erasure_without_a_mention_is_incomplete_where_messages_have_outlasted_their_events() {
    let broker = Broker::start();
    let file = r#"
project: shop
topics: {orders: {}}
queues: {edited: {}}
subscriptions:
  orders/edited: {jq: 'set_attr("subject"; "anyone") | {n}', to: {queue: edited}}
"#;
    apply(broker.url(), file);
    let client = broker.client();
    publish_orders(&client, 20);

    client.update("/v1/topics/orders", &json!({"retention_bytes": 0}));
    eventually("the end of the events", SOON, || {
        !client
            .read("/v1/topics/orders/events")
            .to_string()
            .contains(ANN)
    });
    client.update("/v1/topics/orders", &json!({}));

    let left = left_rows(&erase(&broker, "ann --yes", 3));
    assert_eq!(left, ["topic orders unretained []"]);

    let left = left_rows(&erase(&broker, "ann --mention order-3 --yes", 3));
    assert_eq!(left, ["queue edited mention [3]"]);
}

#[test]
fn any_later_erasure_finishes_an_interrupted_one() {
    let (broker, client) = shop();

    // A request that names one queue by sequence leaves all others alone.
    assert_eq!(
        erase(&broker, "--queue late --sequence 5 --yes", 0)["messages"],
        1
    );

    // This user can reach only the topic, so the messages stay, as after an interruption.
    let statements = json!([{"actions": ["topic:erase", "*:peek", "*:get"], "resources": ["*"]}]);
    let token = rights::token_with(&client, "half", &statements);
    let half = broker
        .cli("erase ann --topic orders --yes --output json")
        .token(Some(&token));
    let report = report_of(half.run(), 3);
    assert_eq!(erased_rows(&report), ["topic orders 3 0 0"]);
    assert!(left_rows(&report).contains(&"queue edited forbidden [3,23,43]".to_owned()));

    assert_eq!(erase(&broker, "nobody --yes", 0)["messages"], 12);
    assert_eq!(numbers(&drain(&client, "edited")), others());
}

#[test]
fn an_empty_or_broad_erasure_is_refused_and_changes_nothing() {
    let (broker, client) = shop();
    for body in [
        json!({}),
        json!({"filter": {}}),
        json!({"filter": {"match": {}}}),
        json!({"from_time": "2020-01-01T00:00:00Z"}),
        json!({"sequences": [1]}),
        json!({"sequences": [], "topics": ["orders"]}),
        json!({"filter": {"tags": ["a"]}, "after": "nonsense"}),
    ] {
        client.post("/v1/erase", &body).fails(400, "invalid_value");
    }
    broker.cli("erase --yes").arg("").run().exits(2);

    let unasked = broker.cli("erase ann").run().exits(2).text();
    assert_contains_all(&unasked, &["3 events and 12 messages", "--yes"]);
    let broad = broker.cli("erase all --yes").run().exits(1).text();
    assert_contains_all(&broad, &["60 of the 60 events", "--allow-broad"]);

    assert_eq!(
        client.read("/v1/topics/orders/events?limit=100")["items"]
            .as_array()
            .unwrap()
            .len(),
        60
    );
    assert_eq!(counter(&client, "edited", "ready"), 60);
}

#[test]
fn only_the_position_of_an_erasure_may_be_larger_than_a_configuration() {
    let broker = Broker::start();
    let client = broker.client();

    let large_filter = json!({"filter": {"match": vec![json!({"": 0}); 80_000]}});
    let response = client.post("/v1/erase", &large_filter);
    assert_contains(&response.text(), "the filter exceeds 524288 bytes");
    response.fails(413, "body_too_large");

    // A large `after` passes the size check, and fails validation instead.
    let large_position = json!({"filter": {"tags": ["a"]}, "after": "a".repeat(1_000_000)});
    let response = client.post("/v1/erase", &large_position);
    assert_contains(&response.text(), "/after");
    response.fails(400, "invalid_value");
}

#[test]
#[ignore = "needs script; run by tests/run integration"]
fn a_broad_erasure_asks_twice() {
    let (broker, client) = shop();
    for (second_reply, ready) in [("n\n", 60), ("y\n", 0)] {
        let mut terminal = Terminal::start(&format!("erase all --server {}", broker.url()));
        terminal.wait_for("Erase 60 events and 240 messages?");
        terminal.press("y\n");
        terminal.wait_for("more than a tenth");
        terminal.press(second_reply);

        assert_eq!(terminal.succeeds(), ready == 0);
        assert_eq!(counter(&client, "edited", "ready"), ready);
    }
}

#[test]
fn an_erasure_reports_edited_messages_from_before_format_7() {
    let mut broker = Broker::start_with_env(&[("MILLRACE_FORMAT_VERSION_MAX", "6")]);
    apply(broker.url(), SHOP);
    publish_orders(&broker.client(), 20);
    await_counter(&broker.client(), "late", "ready", 20, SOON);
    assert_contains(
        &broker.cli("erase ann --yes").run().exits(1).text(),
        "format 7",
    );

    broker.set("MILLRACE_FORMAT_VERSION_MAX", "7");
    let client = broker.kill_and_restart();
    eventually("format 7", SOON, || {
        broker.cli("erase ann --dry-run").run().is_ok()
    });

    // The repeat must not forget them, although the event no longer matches.
    for _ in 0..2 {
        assert_eq!(
            left_rows(&erase(&broker, "ann --yes", 3)),
            ["queue edited untraced []"]
        );
    }
    assert_eq!(counter(&client, "mail", "ready"), 19);
    drain(&client, "edited");
    erase(&broker, "ann --yes", 0);
}

#[test]
fn a_purge_deletes_one_rewindable_message_without_an_erasure() {
    let (broker, client) = shop();
    drain(&client, "mail");

    let refused = broker.cli("queue purge mail --sequence 3").run().exits(1);
    assert_contains(&refused.text(), "--rewindable");
    for sequence in [3, 23, 43] {
        broker
            .cli(&format!(
                "queue purge mail --sequence {sequence} --rewindable"
            ))
            .ok();
    }
    client
        .delete("/v1/queues/mail/rewindable/3")
        .fails(404, "message_not_found");

    broker.cli("queue rewind mail --sequence 1").ok();
    assert_eq!(numbers(&drain(&client, "mail")), others());
}
