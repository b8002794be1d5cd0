//! Only the state machine decides what is deleted.

use std::sync::atomic::{AtomicU64, Ordering};
use std::thread;
use std::time::Duration;

use millrace_tests::{Broker, Client, TestResponse};
use serde_json::{Value, json};

use crate::scene::{await_counter, counter, drain, queue, queue_with, send};

fn broker_at_format(format: &str) -> Broker {
    let mut broker = Broker::idle(&["--listen", "127.0.0.1:0", "--format-version-max", format]);
    broker.restart();
    broker
}

fn end(client: &Client, queue: &str, sequence: u64, how: &str) -> TestResponse {
    let path = format!("/v1/queues/{queue}/transactions/{sequence}/{how}");
    client.post(&path, &Value::Null)
}

/// Sends messages while other clients roll back the sequence that the next one will get.
fn race_rollbacks(broker: &Broker, queue: &str) {
    const MESSAGES: u64 = 100;
    let next = AtomicU64::new(1);
    thread::scope(|scope| {
        for _ in 0..2 {
            scope.spawn(|| {
                let client = broker.client();
                let sequences = (0..20_000).map(|_| next.load(Ordering::Relaxed));
                for sequence in sequences.take_while(|sequence| *sequence <= MESSAGES) {
                    end(&client, queue, sequence, "rollback").refused(404, "transaction_not_found");
                }
            });
        }
        let client = broker.client();
        for number in 0..MESSAGES {
            send(&client, queue, &json!(number));
            next.fetch_add(1, Ordering::Relaxed);
        }
    });
    assert_eq!(counter(&broker.client(), queue, "ready"), MESSAGES);
}

#[test]
fn a_rollback_never_deletes_a_message_that_arrives_meanwhile() {
    for format in ["1", "2"] {
        let broker = broker_at_format(format);
        queue(&broker.client(), "plain");
        race_rollbacks(&broker, "plain");
        queue_with(&broker.client(), "mixed", &json!({"transactions": {}}));
        race_rollbacks(&broker, "mixed");
    }
}

#[test]
fn a_queue_without_transactions_ends_none() {
    for format in ["1", "2"] {
        let broker = broker_at_format(format);
        let client = broker.client();
        queue(&client, "credits");
        queue_with(&client, "pending", &json!({"transactions": {}}));
        let event = json!({"specversion": "1.0", "id": "1", "source": "/t", "type": "t"});
        let body = json!({"messages": [{"to": {"queue": "credits"}, "event": event}]});
        client
            .post("/v1/queues/pending/transactions", &body)
            .expect(201);
        client.update("/v1/queues/pending", &json!({}));
        for how in ["rollback", "commit"] {
            end(&client, "pending", 1, how).refused(404, "transaction_not_found");
        }
        let config = json!({"transactions": {}});
        client.update("/v1/queues/pending", &config);
        end(&client, "pending", 1, "commit").expect(200);
        assert_eq!(counter(&client, "credits", "ready"), 1);
    }
}

#[test]
fn a_lowered_limit_trims_a_backlog_to_its_newest_messages_across_a_restart() {
    let mut broker = Broker::start();
    let client = broker.client();
    queue(&client, "last");
    let event = |n| json!({"specversion": "1.0", "id": "1", "source": "/", "type": "t", "data": n});
    for first in (0..20_000).step_by(1_000) {
        let batch = json!((first..first + 1_000).map(event).collect::<Vec<_>>());
        client
            .post_batch("/v1/queues/last/messages", &batch)
            .expect(200);
    }
    let config = json!({"max_entries": 3, "overflow": "drop_oldest"});
    client.update("/v1/queues/last", &config);
    assert_eq!(counter(&client, "last", "ready"), 20_000);

    // After a move, only the next event resumes the trimming, and this test sends no further one.
    broker.stop_shuffling();
    send(&client, "last", &json!(20_000));
    let client = broker.kill_and_restart();
    await_counter(&client, "last", "ready", 3, Duration::from_secs(60));
    assert_eq!(drain(&client, "last"), [19_998, 19_999, 20_000]);
}

#[test]
fn a_queue_that_is_deleted_if_empty_takes_no_accepted_message_along() {
    let mut broker = Broker::idle(&["--listen", "127.0.0.1:0", "--groups", "2"]);
    broker.restart();
    let (sender, deleter) = (broker.client(), broker.client());
    for round in 0..40 {
        let name = format!("q{round}");
        queue(&sender, &name);
        let path = format!("/v1/queues/{name}");
        let (sent, deleted) = thread::scope(|scope| {
            let deleting = scope.spawn(|| deleter.delete(&format!("{path}?if_empty=true")));
            // Each round sends at another step of the deletion.
            thread::sleep(Duration::from_micros(200 * round));
            let sent = sender.post(&format!("{path}/messages"), &json!(round));
            (sent, deleting.join().unwrap())
        });
        if sent.status == 200 {
            deleted.refused(409, "queue_not_empty");
            assert_eq!(counter(&sender, &name, "ready"), 1);
        } else {
            sent.refused(404, "queue_not_found");
            deleted.expect(204);
        }
    }
}

#[test]
fn an_empty_queue_that_is_in_use_stays_open() {
    let broker = Broker::start();
    let client = broker.client();
    queue(&client, "dead");
    let source = json!({"dead_letter": {"queue": "dead", "max_receives": 1}});
    queue_with(&client, "work", &source);
    let refused = client.delete("/v1/queues/dead?if_empty=true");
    refused.refused(409, "in_use");
    send(&client, "dead", &json!(1));
}
