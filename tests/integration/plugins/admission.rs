//! A topic's admission plugin checks the events of every protocol.

mod rollout;
mod stages;

use std::thread;
use std::time::Duration;

use millrace_tests::{Broker, Client, TestResponse, eventually};
use serde_json::{Value, json};

use crate::scene::{publish, queue, queue_with, receive, shipped, subscribe, upload};

/// Gives the topic `orders` a plugin that fills `attribute` from this field of the data.
fn admits(client: &Client, attribute: &str, field: &str) -> TestResponse {
    let config = json!({"attributes": {attribute: field}});
    let plugin = json!({"name": "filler", "version": "1.0.0", "config": config});
    client.put(
        "/v1/topics/orders",
        &json!({"admission": {"plugin": plugin}}),
    )
}

/// A topic that gives events the key that their data has, with a queue `all`.
fn scene() -> (Broker, Client) {
    let broker = Broker::start();
    let client = broker.client();
    upload(&client, "filler", &shipped("attribute-filler")).expect(201);
    admits(&client, "partitionkey", "/customer").expect(201);
    queue(&client, "all");
    subscribe(&client, "orders", "all", &json!({"to": {"queue": "all"}}));
    (broker, client)
}

fn event(data: &Value) -> Value {
    json!({"specversion": "1.0", "id": data.to_string(), "source": "/s", "type": "t", "data": data})
}

/// Publishes an event with this data; whether the topic takes it in.
fn takes(client: &Client, door: &str, data: &Value) -> bool {
    let form = [("content-type", "application/x-www-form-urlencoded")];
    let structured = [("content-type", "application/cloudevents+json")];
    let text = data.to_string();
    let text: String = text.bytes().map(|byte| format!("%{byte:02X}")).collect();
    let arn = "arn:aws:sns:us-east-1:000000000000:orders";
    let (path, headers, body) = match door {
        "sns" => {
            let action = format!("Action=Publish&Version=2010-03-31&TopicArn={arn}");
            ("/", form, format!("{action}&Message={text}"))
        }
        "cmq" => {
            let action = "Action=PublishMessage&topicName=orders";
            ("/v2/index.php", form, format!("{action}&msgBody={text}"))
        }
        "event grid" => {
            let path = "/topics/orders:publish?api-version=2024-06-01";
            (path, structured, event(data).to_string())
        }
        _ => (
            "/v1/topics/orders/messages",
            structured,
            event(data).to_string(),
        ),
    };
    let answer = client.send("POST", path, &headers, body.as_bytes());
    match door {
        "cmq" => answer.json()["code"] == 0,
        _ => answer.status == 200,
    }
}

#[test]
fn no_door_leads_past_the_plugin() {
    let (_broker, client) = scene();
    for (customer, door) in (1..).zip(["http", "sns", "cmq", "event grid"]) {
        assert!(!takes(&client, door, &json!({})), "{door}");
        assert!(
            takes(&client, door, &json!({"customer": customer})),
            "{door}"
        );
        let received = receive(&client, "all", 10);
        assert_eq!(received.len(), 1, "{door}: {received:?}");
        let key = &received[0]["event"]["partitionkey"];
        assert_eq!(key, &customer.to_string(), "{door}");
    }
    let refused = client.post("/v1/topics/orders/messages", &json!({"customer": []}));
    let problem = refused.refused(422, "refused_by_admission");
    assert_eq!(problem["pointer"], "/data/customer");
    assert_eq!(problem["errors"][0]["code"], "unfit_value", "{problem}");
}

#[test]
fn transactions_and_schedules_go_through_the_plugin_too() {
    let (_broker, client) = scene();
    queue_with(&client, "tx", &json!({"transactions": {}}));
    let commit = |data: &Value| {
        let message = json!({"to": {"topic": "orders"}, "event": event(data)});
        let prepared = client.post(
            "/v1/queues/tx/transactions",
            &json!({"messages": [message]}),
        );
        let id = prepared.with(201).json()["id"].clone();
        client.post(
            &format!("/v1/queues/tx/transactions/{id}/commit"),
            &Value::Null,
        )
    };
    commit(&json!({})).refused(422, "refused_by_admission");
    commit(&json!({"customer": 1})).expect(200);
    let received = receive(&client, "all", 10);
    assert_eq!(received.len(), 1, "{received:?}");
    assert_eq!(received[0]["event"]["partitionkey"], "1");

    let pulse = json!({"every_seconds": 1, "to": {"topic": "orders"},
        "event": {"type": "beat", "data": {"customer": 2}}});
    client.create("/v1/schedules/pulse", &pulse);
    eventually("a beat with its key", Duration::from_secs(25), || {
        let received = receive(&client, "all", 1);
        received.iter().any(|it| it["event"]["partitionkey"] == "2")
    });
}

#[test]
fn a_plugin_is_changed_at_one_event_and_no_publisher_notices() {
    let (broker, client) = scene();
    let both = json!({"a": "a", "b": "b"});
    admits(&client, "subject", "/a").expect(200);
    thread::scope(|scope| {
        for _ in 0..4 {
            scope.spawn(|| {
                let client = broker.client();
                (0..100).for_each(|_| drop(publish(&client, "orders", &both)));
            });
        }
        publish(&client, "orders", &both);
        for field in ["/b", "/a", "/b"] {
            admits(&client, "subject", field).expect(200);
            publish(&client, "orders", &both);
        }
    });
    let kept = client.read("/v1/topics/orders/events?limit=1000");
    let kept = kept["items"].as_array().expect("a list");
    assert_eq!(kept.len(), 4 * 100 + 4);
    let mut subjects: Vec<_> = kept.iter().map(|it| &it["event"]["subject"]).collect();
    subjects.dedup();
    assert_eq!(subjects, ["a", "b", "a", "b"]);
}
