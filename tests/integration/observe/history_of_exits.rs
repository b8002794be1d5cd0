//! The history of a queue: how and when its messages left it.

mod model;
mod timelines;

use std::collections::BTreeSet;
use std::ops::Range;
use std::time::{Duration, SystemTime, UNIX_EPOCH};
use std::{fs, thread};

use millrace_model::Timestamp;
use millrace_tests::{Broker, Client, assert_contains, assert_contains_all, awaited};
use serde_json::{Value, json};
use tempfile::TempDir;

use crate::compat::by_hand::cmq;
use crate::scene::{
    audit, await_counter, consume, create_token, drain, move_to, numbered, post_all, queue,
    queue_with, receive, receive_with, send, settle, subscribe, three_groups, topic,
};

/// Ends a wait that hangs.
pub(crate) const SOON: Duration = Duration::from_secs(60);

fn now_ms() -> u64 {
    let since_epoch = SystemTime::now().duration_since(UNIX_EPOCH).unwrap();
    since_epoch.as_millis() as u64
}

fn milliseconds(time: &Value) -> u64 {
    Timestamp::read(time.as_str().expect("a time")).unwrap().0
}

/// Returns a time that is after all that has happened, and before all that follows.
pub(crate) fn mark_time() -> String {
    let margin = Duration::from_millis(15);
    thread::sleep(margin);
    let time = Timestamp(now_ms()).to_string();
    thread::sleep(margin);
    time
}

/// Returns the exits of all pages of a query.
#[track_caller]
pub(crate) fn exits(client: &Client, queue: &str, query: &str) -> Vec<Value> {
    let mut listed = Vec::new();
    let mut after = String::new();
    loop {
        let page = client.read(&format!("/v1/queues/{queue}/history?{query}{after}"));
        listed.extend(page["items"].as_array().unwrap().iter().cloned());
        match page["next"].as_str() {
            Some(next) => after = format!("&after={next}"),
            None => return listed,
        }
    }
}

fn complete_since(client: &Client, queue: &str) -> Value {
    client.read(&format!("/v1/queues/{queue}/history?limit=1"))["complete_since"].take()
}

/// Returns the values of these fields that an object has, separated by spaces.
pub(crate) fn row(object: &Value, fields: &str) -> String {
    let values = fields.split(' ').filter_map(|field| object.get(field));
    Vec::from_iter(values.map(|value| value.to_string().replace('"', ""))).join(" ")
}

fn rows(objects: &[Value], fields: &str) -> Vec<String> {
    Vec::from_iter(objects.iter().map(|object| row(object, fields)))
}

/// Creates a user who may do these actions on all resources, and returns a client with their token.
pub(crate) fn user(client: &Client, name: &str, actions: &[&str]) -> Client {
    let policy = json!({"statements": [{"actions": actions, "resources": ["*"]}]});
    client.create(&format!("/v1/policies/{name}"), &policy);
    client.create(&format!("/v1/users/{name}"), &json!({"policies": [name]}));
    client.with_token(&create_token(client, name))
}

/// Switches at once to a project with the topic `orders`, the queues `mail` and `other`, and these
/// subscriptions.
#[track_caller]
pub(crate) fn route(broker: &Broker, subscriptions: &str) {
    let folder = TempDir::new().unwrap();
    let head = "project: shop\ntopics: {orders: {}}\nqueues: {mail: {}, other: {}}";
    let file = format!("{head}\nsubscriptions: {{{subscriptions}}}\n");
    fs::write(folder.path().join("millrace.yaml"), file).unwrap();

    let apply = broker.cli("apply --now --accept outage --accept guard_exceeded");
    apply.dir(folder.path()).ok();
}

/// Creates a queue, and a subscription of the same name that fills it from `orders`.
pub(crate) fn subscribed_queue(client: &Client, name: &str, config: &Value) {
    queue_with(client, name, config);
    subscribe(client, "orders", name, &json!({"to": {"queue": name}}));
}

/// The configuration of a queue whose dead letters go to `dead`.
pub(crate) fn with_dead_letters() -> Value {
    json!({"dead_letter": {"queue": "dead", "max_receives": 2}})
}

/// Publishes events to `orders` that have these numbers as their ids and data.
pub(crate) fn publish_orders(client: &Client, numbers: Range<u64>) {
    post_all(client, "topics/orders", None, numbers.map(numbered));
}

/// Receives exactly `count` messages, with long leases.
#[track_caller]
pub(crate) fn lease(client: &Client, queue: &str, count: usize) -> Vec<Value> {
    let mut leased = Vec::new();
    while leased.len() < count {
        let max = count - leased.len();
        let request = json!({"max": max, "wait_seconds": 30, "visibility_seconds": 3600});
        let messages = receive_with(client, queue, &request);
        assert!(!messages.is_empty(), "{} of {count}", leased.len());
        leased.extend(messages);
    }
    leased
}

/// Receives `count` messages, settles them with `verb`, and returns them.
#[track_caller]
pub(crate) fn handle(client: &Client, queue: &str, verb: &str, count: usize) -> Vec<Value> {
    let messages = lease(client, queue, count);
    let response = settle(client, queue, verb, &messages, json!({}));
    assert_eq!(response.with(200).json()["failed"], json!([]));
    messages
}

#[test]
fn pages_of_a_history_cover_all_partitions_and_former_groups() {
    let mut broker = three_groups();
    let client = broker.client();
    queue(&client, "q");
    let mut acked = Vec::new();
    for group in [1, 2, 3, 1] {
        move_to(&client, ("queue", "q"), group);
        post_all(&client, "queues/q", None, (0..10).map(numbered));
        acked.extend(consume(&client, "q", 10));
    }

    client.update("/v1/queues/q", &json!({"partitions": 3}));
    for number in 0..30 {
        send(&client, "q", &json!(number));
    }
    acked.extend(consume(&client, "q", 30));

    let listed = exits(&client, "q", "limit=1000");
    let sequences = |objects| BTreeSet::from_iter(rows(objects, "sequence"));
    assert_eq!(listed.len(), 70);
    assert_eq!(sequences(&listed), sequences(&acked));
    assert!(listed.is_sorted_by_key(|exit| milliseconds(&exit["at"])));
    for limit in [1, 7, 10] {
        assert_eq!(exits(&client, "q", &format!("limit={limit}")), listed);
    }

    let command = "queue history q --limit 45 --output json";
    let first_page = broker.cli(command).run().json();
    let next = first_page["next"].as_str().unwrap();
    let second_page = broker.cli(command).args(["--after", next]).run().json();
    assert_eq!(first_page["items"], json!(listed[..45]));
    assert_eq!(second_page["items"], json!(listed[45..]));

    let since = complete_since(&client, "q");
    assert!(milliseconds(&since) <= milliseconds(&listed[0]["enqueued_at"]));
    let client = broker.kill_and_restart();
    assert_eq!(exits(&client, "q", "limit=1000"), listed);
    assert_eq!(complete_since(&client, "q"), since);
    audit(&mut broker);
}

#[test]
fn a_history_is_filtered_by_outcome_time_and_sequence() {
    let broker = Broker::start();
    let client = broker.client();
    topic(&client, "orders");
    subscribed_queue(&client, "q", &json!({}));
    publish_orders(&client, 0..4);
    handle(&client, "q", "ack", 1);
    let start = mark_time();
    handle(&client, "q", "reject", 1);
    client.delete("/v1/queues/q/messages/3").expect(204);
    let end = mark_time();
    client.invoke("/v1/queues/q/purge", &json!({}));

    let listed = || exits(&client, "q", "limit=9");
    let listed = awaited("the purge", SOON, listed, |listed| listed.len() == 4);
    let expected = [
        "acknowledged 1 1 orders 1",
        "rejected 2 1 orders 2",
        "deleted 3 0 orders 3",
        "purged 4 0 orders 4",
    ];
    let fields = "outcome sequence receive_count topic event_sequence";
    assert_eq!(rows(&listed, fields), expected);

    for (options, selected) in [
        ("--outcome rejected,deleted".to_owned(), 1..3),
        ("--outcome expired".to_owned(), 0..0),
        ("--sequence 4".to_owned(), 3..4),
        (format!("--from-time {start}"), 1..4),
        (format!("--to-time {end}"), 0..3),
        (format!("--from-time {start} --to-time {end}"), 1..3),
        (format!("--from-time {start} --outcome acknowledged"), 0..0),
    ] {
        let command = broker.cli("queue history q --output json").line(&options);
        let page = command.run().json();
        assert_eq!(page["items"], json!(listed[selected]), "{options}");
    }
    let table = broker.cli("queue history q").ok();
    assert_contains_all(&table, &["rejected", "the history is complete since"]);

    let backwards = format!("from_time={end}&to_time={start}");
    for query in ["outcome=lost", "after=7", "message_id=7", &backwards] {
        let response = client.get(&format!("/v1/queues/q/history?{query}"));
        assert!([400, 422].contains(&response.status), "{response:?}");
    }
}

#[test]
fn the_history_has_an_sqs_message_and_its_dead_letter_under_their_id() {
    let broker = Broker::start();
    let client = broker.client();
    queue(&client, "dead");
    queue_with(&client, "q", &with_dead_letters());
    let ids = ["good", "bad", "also bad"].map(|body| {
        let response = client.sqs(
            "SendMessage",
            &json!({"QueueUrl": "q", "MessageBody": body}),
        );
        row(&response.with(200).json(), "MessageId")
    });

    let received = client.sqs("ReceiveMessage", &json!({"QueueUrl": "q"}));
    let receipt = &received.with(200).json()["Messages"][0]["ReceiptHandle"];
    let deletion = json!({"QueueUrl": "q", "ReceiptHandle": receipt});
    client.sqs("DeleteMessage", &deletion).expect(200);
    handle(&client, "q", "reject", 2);
    handle(&client, "dead", "ack", 2);

    for (queue, id, expected) in [
        ("q", &ids[0], "acknowledged 1"),
        ("q", &ids[1], "dead_lettered 2"),
        ("dead", &ids[1], "acknowledged 1 q 2"),
        ("dead", &ids[2], "acknowledged 2 q 3"),
    ] {
        let command = format!("queue history {queue} --message-id {id} --output json");
        let page = broker.cli(&command).run().json();
        let fields = "outcome sequence source source_sequence message_id";
        let listed = rows(page["items"].as_array().unwrap(), fields);
        assert_eq!(listed, [format!("{expected} {id}")]);
    }
    assert!(exits(&client, "dead", &format!("message_id={}", ids[0])).is_empty());
}

#[test]
fn a_history_that_was_off_claims_nothing_about_that_time() {
    let broker = Broker::start();
    let client = broker.client();
    queue(&client, "q");
    post_all(&client, "queues/q", None, (0..3).map(numbered));
    handle(&client, "q", "ack", 1);

    // The other protocols do not know the setting, and must keep it.
    broker.cli("queue update q --history false").ok();
    let update = json!({"QueueUrl": "q", "Attributes": {"VisibilityTimeout": "40"}});
    client.sqs("SetQueueAttributes", &update).expect(200);
    cmq(
        &client,
        "Action=SetQueueAttributes&queueName=q&pollingWaitSeconds=1",
    );
    let shown = client.read("/v1/queues/q");
    assert_eq!(
        row(&shown, "history visibility_seconds wait_seconds"),
        "false 40 1"
    );

    handle(&client, "q", "ack", 1);
    assert_eq!(complete_since(&client, "q"), Value::Null);
    assert_contains(&broker.cli("queue history q").ok(), "`history: false`");

    let still_off = mark_time();
    broker.cli("queue update q --history true").ok();
    mark_time();
    handle(&client, "q", "ack", 1);

    let since = row(&client.read("/v1/queues/q/history"), "complete_since");
    assert!(since > still_off, "{since} {still_off}");
    let recorded = exits(&client, "q", &format!("from_time={since}"));
    assert_eq!(rows(&recorded, "outcome sequence"), ["acknowledged 3"]);
    assert!(exits(&client, "q", "sequence=2").is_empty());
}

#[test]
fn a_history_needs_peek_and_names_only_what_the_caller_may_read() {
    let broker = Broker::start();
    let client = broker.client();
    topic(&client, "orders");
    subscribed_queue(&client, "q", &json!({}));
    publish_orders(&client, 0..1);
    consume(&client, "q", 1);

    let consumer = user(&client, "ann", &["queue:get", "queue:receive", "queue:ack"]);
    consumer.get("/v1/queues/q/history").fails(403, "forbidden");

    let support = user(&client, "bob", &["queue:peek"]);
    let listed = exits(&support, "q", "limit=9");
    assert_eq!(
        rows(&listed, "outcome topic event_sequence"),
        ["acknowledged"]
    );
}

#[test]
fn the_history_has_what_a_redo_has_retracted_in_any_group() {
    for group in [1, 2] {
        let broker = three_groups();
        let client = broker.client();
        route(&broker, "orders/s: {to: {queue: other}}");
        move_to(&client, ("topic", "orders"), 1);
        move_to(&client, ("queue", "mail"), group);
        route(&broker, "orders/s: {to: {queue: mail}}");
        publish_orders(&client, 0..3);
        handle(&client, "mail", "ack", 1);

        broker.cli("rollback").ok();
        broker.cli("redo 2").ok();
        await_counter(&client, "other", "ready", 2, SOON);
        await_counter(&client, "mail", "ready", 0, SOON);

        let listed = exits(&client, "mail", "limit=9");
        let expected = ["acknowledged 1", "retracted 2", "retracted 3"];
        assert_eq!(rows(&listed, "outcome event_sequence"), expected, "{group}");
    }
}

#[test]
fn a_purge_during_a_move_is_in_the_history_or_restarts_it() {
    const BACKLOG: usize = 20_000;
    let broker = three_groups();
    let client = broker.client();
    queue(&client, "q");
    move_to(&client, ("queue", "q"), 1);
    for _ in 0..BACKLOG / 1_000 {
        post_all(&client, "queues/q", None, (0..1_000).map(numbered));
    }

    let before_purge = mark_time();
    let started = client.post("/v1/cluster/move", &json!({"queue": "q", "group": 2}));
    assert_eq!(started.status / 100, 2, "{started:?}");
    let purge = || client.post("/v1/queues/q/purge", &json!({})).status;
    awaited("the purge", SOON, purge, |status| *status == 200);
    move_to(&client, ("queue", "q"), 2);
    assert!(receive(&client, "q", 1).is_empty());

    let page = || client.read("/v1/queues/q/history?limit=1");
    let page = awaited("its exits", SOON, page, |page| page["purging"] != true);
    let purged = rows(&exits(&client, "q", "limit=1000"), "sequence");
    assert_eq!(BTreeSet::from_iter(&purged).len(), purged.len());
    let has_restarted = row(&page, "complete_since") > before_purge;
    assert!(has_restarted || purged.len() == BACKLOG, "{}", purged.len());
}

#[test]
fn the_history_begins_with_the_upgrade_from_format_6() {
    let mut broker = Broker::start_with_env(&[("MILLRACE_FORMAT_VERSION_MAX", "6")]);
    let client = broker.client();
    topic(&client, "orders");
    subscribed_queue(&client, "q", &json!({"rewind_seconds": 600}));
    let start = mark_time();
    publish_orders(&client, 0..2);
    handle(&client, "q", "ack", 1);

    let resend = json!({"from_time": start});
    for refusal in [
        client.get("/v1/queues/q/history"),
        client.post("/v1/queues/q/resend", &resend),
        client.post(
            "/v1/queues/q/rewind",
            &json!({"to": start, "dry_run": true}),
        ),
    ] {
        assert_eq!(refusal.code(), "upgrade_first", "{refusal:?}");
    }
    timelines::assert_unknown(&client, 1, "q", "upgrade_first");

    let before_upgrade = mark_time();
    broker.set("MILLRACE_FORMAT_VERSION_MAX", "7");
    let client = broker.kill_and_restart();
    let page = || client.get("/v1/queues/q/history");
    let page = awaited("the upgrade", SOON, page, |page| page.status == 200).json();
    assert_eq!(page["items"], json!([]));
    assert!(row(&page, "complete_since") > before_upgrade, "{page}");

    mark_time();
    assert_eq!(drain(&client, "q"), [1]);
    let listed = exits(&client, "q", "limit=9");
    assert_eq!(rows(&listed, "outcome sequence"), ["acknowledged 2"]);
    assert!(milliseconds(&complete_since(&client, "q")) <= milliseconds(&listed[0]["at"]));
    timelines::assert_unknown(&client, 1, "q", "before_history");

    // The events from before the upgrade can be resent by the time of their publish.
    broker.cli(&format!("resend q --from-time {start}")).ok();
    consume(&client, "q", 2);
    audit(&mut broker);
}
