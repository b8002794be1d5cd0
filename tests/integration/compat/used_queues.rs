//! `DeleteQueue` of SQS, for a queue that another resource refers to.

use millrace_tests::{Broker, Client, TestResponse};
use serde_json::json;

use crate::scene::{create_token, queue, queue_with, subscribe, topic};

/// A queue `dead` that takes the dead letters of `work` and the events of a topic.
fn scene() -> (Broker, Client) {
    let broker = Broker::start();
    let client = broker.client();
    queue(&client, "dead");
    let config = json!({"dead_letter": {"queue": "dead", "max_receives": 1}});
    queue_with(&client, "work", &config);
    topic(&client, "orders");
    subscribe(&client, "orders", "all", &json!({"to": {"queue": "dead"}}));
    (broker, client)
}

/// Asks to delete `dead`, as a new user who may take these actions.
fn delete(client: &Client, actions: &[&str]) -> TestResponse {
    let policy = json!({"statements": [{"actions": actions, "resources": ["*"]}]});
    client.create("/v1/policies/own", &policy);
    let user = json!({"policies": ["own"]});
    client.create("/v1/users/ann", &user);
    let ann = client.with_token(&create_token(client, "ann"));
    ann.sqs("DeleteQueue", &json!({"QueueUrl": "dead"}))
}

#[track_caller]
fn assert_unchanged(client: &Client) {
    let work = client.get("/v1/queues/work").with(200).text();
    assert!(work.contains(r#""queue":"dead""#), "{work}");
    let path = "/v1/topics/orders/subscriptions/all";
    client.get(path).expect(200);
}

#[test]
fn a_deletion_that_a_schedule_prevents_changes_nothing() {
    let (_broker, client) = scene();
    let schedule = json!({"every_seconds": 3600, "to": {"queue": "dead"}, "event": {"type": "t"}});
    client.create("/v1/schedules/hourly", &schedule);
    let told = delete(&client, &["*"]).with(400).text();
    assert!(told.contains("is used by"), "{told}");
    assert_unchanged(&client);
}

#[test]
fn a_deletion_that_lacks_a_right_changes_nothing() {
    let (_broker, client) = scene();
    let told = delete(&client, &["queue:delete", "subscription:delete"]);
    let told = told.with(403).text();
    assert!(told.contains("queue:put"), "{told}");
    assert_unchanged(&client);
}
