//! Messages within the limits of SQS and SNS arrive as sent, however much JSON escapes them.

use millrace_tests::{Broker, Client};
use serde_json::{Value, json};

use super::protocols::{TOPIC_ARN, sns, url};
use crate::scene::queue;

const MIB: usize = 1 << 20;

pub(super) fn receive(client: &Client, queue: &str) -> Value {
    let input = json!({
        "QueueUrl": url(queue), "MessageAttributeNames": ["All"],
        "WaitTimeSeconds": 20, "VisibilityTimeout": 3_600,
    });
    client.sqs("ReceiveMessage", &input).with(200).json()["Messages"][0].take()
}

fn with_attribute(body: &str, value: &str) -> Value {
    let attribute = json!({"DataType": "String", "StringValue": value});
    json!({"QueueUrl": url("q"), "MessageBody": body, "MessageAttributes": {"Note": attribute}})
}

/// Uses `assert!`, because a failed `assert_eq!` would print megabytes.
#[track_caller]
fn round_trip(client: &Client, input: &Value) {
    let sent = client.sqs("SendMessage", input).with(200).json();
    let received = receive(client, "q");
    assert!(received["Body"] == input["MessageBody"]);
    assert!(received["MessageAttributes"] == input["MessageAttributes"]);
    assert_eq!(received["MD5OfBody"], sent["MD5OfMessageBody"]);
}

#[test]
fn large_bodies_and_attributes_of_sqs_arrive_as_sent() {
    let broker = Broker::start();
    let client = broker.client();
    queue(&client, "q");
    let body = "\n".repeat(MIB);
    round_trip(&client, &json!({"QueueUrl": url("q"), "MessageBody": body}));
    round_trip(&client, &with_attribute("x", &"\"".repeat(MIB - 20)));
    // Together these exceed the stored limit, so the body is stored in base64.
    let (body, value) = ("\\".repeat(950_000), "\"".repeat(90_000));
    round_trip(&client, &with_attribute(&body, &value));
}

#[test]
fn format_1_stores_large_attributes_only_in_the_form_that_all_nodes_read() {
    let broker = Broker::start_with_flags(&["--format-version-max", "1"]);
    let client = broker.client();
    queue(&client, "q");
    let input = with_attribute("x", &"\"".repeat(600_000));
    let refusal = client.sqs("SendMessage", &input).with(400).text();
    assert!(refusal.contains("InvalidParameterValue"), "{refusal}");
    round_trip(&client, &with_attribute("x", &"я".repeat(300_000)));
}

#[test]
fn large_messages_of_sns_arrive_as_sent() {
    let broker = Broker::start();
    let client = broker.client();
    let size = [("MaximumMessageSize", "1048576")];
    sns(&client, "CreateTopic", &[("Name", "t")], &size).expect(200);
    let subscribe = |name: &str, is_raw: &str| {
        queue(&client, name);
        let arn = format!("arn:aws:sqs:us-east-1:000000000000:{name}");
        let input = [
            ("TopicArn", TOPIC_ARN),
            ("Protocol", "sqs"),
            ("Endpoint", arn.as_str()),
        ];
        let attributes = [("RawMessageDelivery", is_raw)];
        sns(&client, "Subscribe", &input, &attributes).expect(200);
    };
    let publish = |message: &str| {
        let input = [("TopicArn", TOPIC_ARN), ("Message", message)];
        sns(&client, "Publish", &input, &[]).expect(200);
    };
    subscribe("raw", "true");
    let controls = "\u{1}".repeat(400_000);
    publish(&controls);
    assert!(receive(&client, "raw")["Body"] == controls);

    subscribe("wrapped", "false");
    let quotes = "\"".repeat(MIB);
    publish(&quotes);
    let wrapped = receive(&client, "wrapped");
    let body = wrapped["Body"].as_str().expect("a body");
    let notification: Value = serde_json::from_str(body).expect("JSON");
    assert!(notification["Message"] == quotes);
}

#[test]
fn only_data_that_was_published_as_bytes_arrives_in_base64() {
    let broker = Broker::start();
    let client = broker.client();
    queue(&client, "q");
    let post = |content_type: &str, body: &str| {
        let sent = client.post_as("/v1/queues/q/messages", content_type, body.as_bytes());
        sent.expect(200);
        receive(&client, "q")
    };
    let text = "\u{1}".repeat(400_000);
    let received = post("text/plain", &text);
    assert!(received["Body"] == text);
    assert!(received["MessageAttributes"]["ce_dataencoding"].is_null());

    let event = json!({
        "specversion": "1.0", "id": "1", "source": "/", "type": "t",
        "datacontenttype": "text/plain", "data_base64": "aGk=",
    });
    let received = post("application/cloudevents+json", &event.to_string());
    assert_eq!(received["Body"], "aGk=");
    let encoding = &received["MessageAttributes"]["ce_dataencoding"];
    assert_eq!(encoding["StringValue"], "base64");
}
