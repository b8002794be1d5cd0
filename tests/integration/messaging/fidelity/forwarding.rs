//! An SQS consumer can send on every message that it receives.

use millrace_tests::{Broker, Client};
use serde_json::{Value, json};

use super::large_messages::receive;
use super::protocols::{TOPIC_ARN, sns, url};
use crate::scene::{post_all, queue, queue_with};

const TRACE_PARENT: &str = "00-0b83fe3cd4a1840fa18b7af478905105-5d6daac7ec69e954-01";

/// Sends the next message of `first` to `second`, where it must arrive unchanged.
#[track_caller]
fn forward(client: &Client) -> Value {
    let message = receive(client, "first");
    let input = json!({"QueueUrl": url("second"), "MessageBody": message["Body"],
        "MessageAttributes": message["MessageAttributes"]});
    client.sqs("SendMessage", &input).expect(200);

    let copy = receive(client, "second");
    assert_eq!(copy["Body"], message["Body"]);
    assert_eq!(copy["MessageAttributes"], message["MessageAttributes"]);
    copy
}

fn with_attributes(count: usize) -> Value {
    let mut input = json!({"QueueUrl": url("first"), "MessageBody": "x"});
    for number in 0..count {
        input["MessageAttributes"][format!("x{number}")] = text("v");
    }
    input
}

fn text(value: &str) -> Value {
    json!({"DataType": "String", "StringValue": value})
}

#[test]
fn native_events_can_be_forwarded() {
    let broker = Broker::start();
    let client = broker.client();
    queue(&client, "first");
    queue(&client, "second");
    let origins = [
        ("order.placed", "/shop"),
        ("millrace.message", "/shop"),
        ("millrace.message", "/queues/first"),
    ];
    let contents = [
        (10, "v", "x"),
        (62, "v", "x"),
        (1, "", "x"),
        (0, "v", ""),
        (0, "v", "\u{1b}"),
    ];

    for (kind, source) in origins {
        for (extensions, value, data) in contents {
            let mut event = json!({"specversion": "1.0", "id": "1", "type": kind, "source": source,
                "traceparent": TRACE_PARENT, "tracestate": "a=b",
                "datacontenttype": "text/plain", "data": data});
            for number in 0..extensions {
                event[format!("x{number}")] = json!(value);
            }
            post_all(&client, "queues/first", None, [event]);
            assert_eq!(forward(&client)["Body"], data);
        }
    }
}

#[test]
fn added_attributes_do_not_make_a_message_too_large() {
    let broker = Broker::start();
    let client = broker.client();
    queue(&client, "first");
    queue_with(&client, "second", &json!({"max_message_bytes": 1_024}));
    let event = json!({"specversion": "1.0", "id": "1", "type": "t", "source": "/shop",
        "datacontenttype": "text/plain", "data": "x".repeat(1_024)});

    post_all(&client, "queues/first", None, [event]);
    forward(&client);
}

#[test]
fn a_raw_notification_with_many_attributes_can_be_forwarded() {
    let broker = Broker::start();
    let client = broker.client();
    queue(&client, "first");
    queue(&client, "second");
    sns(&client, "CreateTopic", &[("Name", "t")], &[]).expect(200);
    let subscription = [
        ("TopicArn", TOPIC_ARN),
        ("Protocol", "sqs"),
        ("Endpoint", "arn:aws:sqs:us-east-1:000000000000:first"),
    ];
    let raw = [("RawMessageDelivery", "true")];
    sns(&client, "Subscribe", &subscription, &raw).expect(200);

    let mut fields = Vec::new();
    for number in 1..=12 {
        let entry = format!("MessageAttributes.entry.{number}");
        fields.push((format!("{entry}.Name"), format!("x{number}")));
        fields.push((format!("{entry}.Value.DataType"), "String".to_owned()));
        fields.push((format!("{entry}.Value.StringValue"), "v".to_owned()));
    }
    let mut input = vec![("TopicArn", TOPIC_ARN), ("Message", "x")];
    input.extend(
        fields
            .iter()
            .map(|(name, value)| (name.as_str(), value.as_str())),
    );
    sns(&client, "Publish", &input, &[]).expect(200);

    assert_eq!(forward(&client)["MessageAttributes"]["x12"], text("v"));
}

#[test]
fn other_messages_and_strict_mode_keep_the_limit_of_sqs() {
    for (flags, marked_status) in [(&[][..], 200), (&["--aws-strict"], 400)] {
        let broker = Broker::start_with_flags(flags);
        let client = broker.client();
        queue(&client, "first");
        client.sqs("SendMessage", &with_attributes(11)).expect(400);

        let mut input = with_attributes(10);
        client.sqs("SendMessage", &input).expect(200);
        let received = receive(&client, "first");
        assert_eq!(received["MessageAttributes"], input["MessageAttributes"]);

        input["MessageAttributes"]["ce_id"] = text("1");
        client.sqs("SendMessage", &input).expect(marked_status);
    }
}
