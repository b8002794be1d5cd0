//! An id names one message: in any broker, after a restore, a move and an upgrade.

use std::collections::BTreeSet;

use millrace_tests::{Cli, Client, Endpoint, eventually};
use serde_json::{Value, json};
use tempfile::TempDir;

use super::{
    TIMEOUT, broker_at, event, event_ids, events, idle_broker, put_hook, refusing_bad, send_all,
    stored, text,
};
use crate::scene::{await_move, publish, queue, queue_with, subscribe, topic};

#[track_caller]
fn sqs(client: &Client, action: &str, input: &Value) -> Value {
    client.sqs(action, input).with(200).json()
}

fn sqs_send(client: &Client, queue: &str) -> String {
    let input = json!({"QueueUrl": queue, "MessageBody": "order"});
    text(&sqs(client, "SendMessage", &input)["MessageId"])
}

/// Receives messages without hiding them, and returns their ids.
fn sqs_ids(client: &Client, queue: &str) -> Vec<String> {
    let input = json!({"QueueUrl": queue, "MaxNumberOfMessages": 10, "VisibilityTimeout": 0});
    let received = sqs(client, "ReceiveMessage", &input);
    let messages = received["Messages"].as_array().expect("messages").iter();
    messages.map(|it| text(&it["MessageId"])).collect()
}

/// Runs `action`, and returns the id of the request that follows.
fn next_webhook_id(endpoint: &Endpoint, action: impl FnOnce()) -> String {
    let before = endpoint.posted().len();
    action();
    eventually("a request arrives", TIMEOUT, || {
        endpoint.posted().len() > before
    });
    endpoint.posted()[before].headers["webhook-id"].clone()
}

#[test]
fn new_messages_get_new_ids_after_a_restore_and_in_another_broker() {
    let endpoint = Endpoint::answering(200);
    let set_up = |client: &Client| {
        topic(client, "news");
        queue(client, "orders");
        put_hook(client, "hook", &endpoint, json!({}));
        for name in ["orders", "hook"] {
            subscribe(client, "news", name, &json!({"to": {"queue": name}}));
        }
        sqs_send(client, "orders")
    };
    // The id of the first message, and those of four new ones, sent and published.
    let add_messages = |client: &Client| {
        let sent = sqs_send(client, "orders");
        let same_event = [event("same", "k")];
        let mut ids = vec![
            next_webhook_id(&endpoint, || send_all(client, "hook", &same_event)),
            next_webhook_id(&endpoint, || drop(publish(client, "news", &json!(1)))),
        ];
        eventually("all have arrived", TIMEOUT, || {
            stored(client, "orders") == 3
        });
        let received = sqs_ids(client, "orders");
        assert_eq!(received[1], sent);
        ids.extend_from_slice(&received[1..]);
        (received[0].clone(), ids)
    };
    let folder = TempDir::new().expect("a temporary folder");
    let [backup, data] = ["backup", "data"].map(|it| format!("{}/{it}", folder.path().display()));
    let original = broker_at(2);
    let saved = set_up(&original.client());
    Cli::new(&["backup", "--server", original.url(), "--to", &backup]).ok();
    Cli::new(&["restore", &backup, "--data", &data]).ok();
    let mut restored = idle_broker();
    restored.keep_data_in(data.into());
    restored.restart();
    let other = broker_at(2);
    assert_ne!(set_up(&other.client()), saved);
    let results = [&original, &restored, &other].map(|it| add_messages(&it.client()));
    assert_eq!([&results[0].0, &results[1].0], [&saved; 2]);
    let ids: BTreeSet<_> = results.iter().flat_map(|(_, ids)| ids).collect();
    assert_eq!(ids.len(), 12, "{results:?}");
}

#[test]
fn ids_survive_moves_restarts_duplicates_and_dead_letters() {
    let endpoint = Endpoint::answering(400);
    let mut broker = idle_broker();
    broker.set("MILLRACE_GROUPS", "2");
    broker.restart();
    let client = broker.client();
    queue(&client, "dead");
    let dead_letter = json!({"queue": "dead", "max_receives": 1});
    let config = json!({"content_deduplication": true, "dead_letter": dead_letter});
    queue_with(&client, "orders", &config);
    let sent = sqs_send(&client, "orders");
    put_hook(&client, "hook", &endpoint, json!({"retry_seconds": [1]}));
    let pushed = next_webhook_id(&endpoint, || send_all(&client, "hook", &events("e", 1)));
    for name in ["orders", "hook"] {
        let shown = client.read(&format!("/v1/queues/{name}"));
        let group = if shown["group"] == 1 { 2 } else { 1 };
        let request = json!({"queue": name, "group": group});
        await_move(&client, &request, TIMEOUT);
    }
    assert!(broker.stop().success());
    assert_eq!(next_webhook_id(&endpoint, || broker.restart()), pushed);
    let client = broker.client();
    assert_eq!(sqs_send(&client, "orders"), sent, "a duplicate");
    assert_eq!(sqs_ids(&client, "orders"), [&*sent]);
    assert_eq!(sqs_ids(&client, "dead"), [&*sent]);
}

#[test]
fn messages_from_before_the_upgrade_keep_their_ids() {
    let (mut broker, endpoint) = (broker_at(1), Endpoint::answering(400));
    let client = broker.client();
    queue(&client, "dead");
    let config = json!({"dead_letter": {"queue": "dead", "max_receives": 1}});
    queue_with(&client, "orders", &config);
    put_hook(&client, "hook", &endpoint, json!({"retry_seconds": [1]}));
    let old = "00000002-0000-8000-8000-000000000001";
    assert_eq!(sqs_send(&client, "orders"), old);
    let pushed = next_webhook_id(&endpoint, || send_all(&client, "hook", &events("e", 1)));
    assert_eq!(pushed, "msg_3_1");
    assert!(broker.stop().success());
    broker.set("MILLRACE_FORMAT_VERSION_MAX", "2");
    assert_eq!(next_webhook_id(&endpoint, || broker.restart()), pushed);
    let client = broker.client();
    assert_eq!(sqs_ids(&client, "orders"), [old]);
    assert_eq!(sqs_ids(&client, "dead"), [old]);
    assert_ne!(
        sqs_send(&client, "orders"),
        "00000002-0000-8000-8000-000000000002"
    );
}

#[test]
fn the_id_of_a_batch_names_its_content() {
    for format in [1, 2] {
        let (broker, endpoint) = (broker_at(format), refusing_bad(400));
        let client = broker.client();
        queue(&client, "dead");
        let config = json!({"retry_seconds": [0], "push": {"format": "batch"},
            "dead_letter": {"queue": "dead", "max_receives": 2}});
        put_hook(&client, "hook", &endpoint, config);
        send_all(
            &client,
            "hook",
            &[events("bad", 1), events("good", 9)].concat(),
        );
        eventually("all are settled", TIMEOUT, || stored(&client, "hook") == 0);
        let posted = endpoint.posted();
        let pair = |it: &millrace_tests::Posted| (it.headers["webhook-id"].clone(), event_ids(it));
        let pairs: BTreeSet<_> = posted.iter().map(pair).collect();
        let ids: BTreeSet<_> = pairs.iter().map(|(id, _)| id).collect();
        // The batch, each event alone, and the bad one a second time.
        assert_eq!((posted.len(), pairs.len(), ids.len()), (12, 11, 11));
    }
}
