//! Bodies, receipt handles, booleans and errors of SQS, SNS and CMQ.

use std::fmt::Write as _;

use millrace_tests::{Broker, Client, TestResponse, assert_contains_all};
use serde_json::{Value, json};

use crate::scene::{STRUCTURED, counter, drain, queue, receive, send};

pub(super) const TOPIC_ARN: &str = "arn:aws:sns:us-east-1:000000000000:t";

const PADDED: [&str; 5] = [
    "{\"k\":\"v\"}",
    "{\"k\":\"v\"}\n",
    "{\"k\":\"v\"}\r\n",
    " {\"k\":\"v\"}",
    "\n\t{\n \"k\": \"v\"\n}\n ",
];

pub(super) fn sns(
    client: &Client,
    action: &str,
    input: &[(&str, &str)],
    attributes: &[(&str, &str)],
) -> TestResponse {
    let mut form = format!("Action={action}&Version=2010-03-31");
    let mut add = |name: &str, value: &str| {
        write!(form, "&{name}=").expect("a string");
        for byte in value.bytes() {
            write!(form, "%{byte:02X}").expect("a string");
        }
    };
    for (name, value) in input {
        add(name, value);
    }
    for (number, (name, value)) in (1..).zip(attributes) {
        add(&format!("Attributes.entry.{number}.key"), name);
        add(&format!("Attributes.entry.{number}.value"), value);
    }
    client.post_as("/", "application/x-www-form-urlencoded", form.as_bytes())
}

fn cmq(client: &Client, action: &str, input: &Value) -> TestResponse {
    let headers = [
        ("x-tc-action", action),
        ("x-tc-version", "2020-02-17"),
        ("content-type", "application/json"),
    ];
    client.send("POST", "/", &headers, input.to_string().as_bytes())
}

pub(super) fn url(queue: &str) -> String {
    format!("http://localhost/000000000000/{queue}")
}

/// Receives up to ten messages through SQS.
fn messages(client: &Client, queue: &str) -> Vec<Value> {
    let input = json!({"QueueUrl": url(queue), "MaxNumberOfMessages": 10});
    let response = client.sqs("ReceiveMessage", &input).with(200).json();
    response["Messages"].as_array().cloned().unwrap_or_default()
}

fn field<'m>(messages: &'m [Value], name: &str) -> Vec<&'m str> {
    let texts = messages.iter().map(|message| message[name].as_str());
    texts.collect::<Option<_>>().expect("strings")
}

fn delete(client: &Client, handle: &str) {
    let input = json!({"QueueUrl": url("q"), "ReceiptHandle": handle});
    client.sqs("DeleteMessage", &input).expect(200);
}

#[test]
fn json_with_white_space_passes_filters_and_schemas_and_arrives_as_sent() {
    let mut broker = Broker::start();
    let client = broker.client();
    let schema = json!({"schema": {"type": "object", "required": ["k"]}});
    client.create("/v1/topics/t", &schema);
    for (name, is_raw) in [("raw", "true"), ("native", "true"), ("wrapped", "false")] {
        queue(&client, name);
        let arn = format!("arn:aws:sqs:us-east-1:000000000000:{name}");
        let input = [
            ("TopicArn", TOPIC_ARN),
            ("Protocol", "sqs"),
            ("Endpoint", arn.as_str()),
        ];
        let attributes = [
            ("FilterPolicy", r#"{"k":["v"]}"#),
            ("FilterPolicyScope", "MessageBody"),
            ("RawMessageDelivery", is_raw),
        ];
        sns(&client, "Subscribe", &input, &attributes).expect(200);
    }
    for body in PADDED.into_iter().chain(["{\"k\":\"other\"}\n"]) {
        let input = [("TopicArn", TOPIC_ARN), ("Message", body)];
        sns(&client, "Publish", &input, &[]).expect(200);
    }
    let client = broker.kill_and_restart();
    assert_eq!(field(&messages(&client, "raw"), "Body"), PADDED);
    assert_eq!(drain(&client, "native"), vec![json!({"k": "v"}); 5]);
    let wrapped = messages(&client, "wrapped");
    let notifications = field(&wrapped, "Body")
        .into_iter()
        .map(serde_json::from_str);
    let notifications: Vec<Value> = notifications.collect::<Result<_, _>>().expect("JSON");
    assert_eq!(field(&notifications, "Message"), PADDED);
}

#[test]
fn bodies_and_digests_stay_as_sent_in_every_format() {
    for (format, content_type) in [("1", "text/plain"), ("2", "application/json")] {
        let broker = Broker::start_with_flags(&["--format-version-max", format]);
        let client = broker.client();
        queue(&client, "q");
        let sent = PADDED.map(|body| {
            let input = json!({"QueueUrl": url("q"), "MessageBody": body});
            client.sqs("SendMessage", &input).with(200).json()
        });
        let stored = client.read("/v1/queues/q/messages");
        assert_eq!(stored["items"][1]["event"]["datacontenttype"], content_type);
        let received = messages(&client, "q");
        assert_eq!(field(&received, "Body"), PADDED);
        assert_eq!(
            field(&received, "MD5OfBody"),
            field(&sent, "MD5OfMessageBody")
        );

        let input = json!({"QueueName": "q", "MsgContent": PADDED[4], "DelaySeconds": 0});
        cmq(&client, "SendCmqMsg", &input).expect(200);
        assert_eq!(field(&messages(&client, "q"), "Body"), [PADDED[4]]);
    }
}

#[test]
fn the_layout_of_a_structured_event_is_no_part_of_its_data() {
    let broker = Broker::start();
    let client = broker.client();
    queue(&client, "q");
    let event =
        r#"{"specversion":"1.0","id":"1","source":"/","type":"millrace.message","data": [1] }"#;
    let sent = client.post_as("/v1/queues/q/messages", STRUCTURED, event.as_bytes());
    sent.expect(200);
    assert_eq!(field(&messages(&client, "q"), "Body"), ["[1]"]);
}

#[test]
fn receipt_handles_have_only_letters_and_digits() {
    let broker = Broker::start();
    let client = broker.client();
    queue(&client, "q");
    // In base64url, sequence 62 ends with a hyphen whatever the nonce is.
    for _ in 0..7 {
        let entry = |id: u32| json!({"Id": id.to_string(), "MessageBody": "x"});
        let entries: Vec<_> = (0..10).map(entry).collect();
        let input = json!({"QueueUrl": url("q"), "Entries": entries});
        client.sqs("SendMessageBatch", &input).expect(200);
        let received = messages(&client, "q");
        assert_eq!(received.len(), 10);
        for handle in field(&received, "ReceiptHandle") {
            assert!(
                handle.bytes().all(|it| it.is_ascii_alphanumeric()),
                "{handle}"
            );
            let input =
                json!({"QueueUrl": url("q"), "ReceiptHandle": handle, "VisibilityTimeout": 60});
            client.sqs("ChangeMessageVisibility", &input).expect(200);
            delete(&client, handle);
        }
    }
    assert_eq!(counter(&client, "q", "leased"), 0);
}

#[test]
fn both_forms_of_a_receipt_work_in_both_apis() {
    let broker = Broker::start();
    let client = broker.client();
    queue(&client, "q");
    send(&client, "q", &json!(1));
    delete(&client, field(&receive(&client, "q", 1), "receipt")[0]);
    send(&client, "q", &json!(2));
    let receipts = json!({"receipts": field(&messages(&client, "q"), "ReceiptHandle")});
    client.post("/v1/queues/q/ack", &receipts).expect(200);
    assert_eq!(counter(&client, "q", "leased"), 0);
}

#[test]
fn receipt_handles_are_base64url_while_the_cluster_is_at_format_1() {
    let broker = Broker::start_with_flags(&["--format-version-max", "1"]);
    let client = broker.client();
    queue(&client, "q");
    send(&client, "q", &json!(1));
    let received = messages(&client, "q");
    let handle = field(&received, "ReceiptHandle")[0];
    assert_eq!(handle.len(), 32, "{handle}");
    delete(&client, handle);
    assert_eq!(counter(&client, "q", "leased"), 0);
}

#[test]
fn boolean_attributes_of_queues_ignore_case_and_refuse_other_words() {
    let broker = Broker::start();
    let client = broker.client();
    let names = [
        "FifoQueue",
        "ContentBasedDeduplication",
        "SqsManagedSseEnabled",
        "Millrace.RetryDeduplication",
    ];
    let all = |value: &str| {
        names
            .map(|name| (name, value))
            .into_iter()
            .collect::<Value>()
    };
    let create = |name: &str, attributes: &Value| {
        client.sqs(
            "CreateQueue",
            &json!({"QueueName": name, "Attributes": attributes}),
        )
    };
    let set = |attributes: &Value| {
        let input = json!({"QueueUrl": url("a.fifo"), "Attributes": attributes});
        client.sqs("SetQueueAttributes", &input)
    };
    let shown = || {
        let input = json!({"QueueUrl": url("a.fifo"), "AttributeNames": names});
        client.sqs("GetQueueAttributes", &input).with(200).json()["Attributes"].take()
    };
    for spelling in ["True", "true", "TRUE"] {
        create("a.fifo", &all(spelling)).expect(200);
        set(&all(spelling)).expect(200);
        assert_eq!(shown(), all("true"));
    }
    for name in names {
        let wrong = json!({ name: "maybe" });
        for refusal in [set(&wrong), create("b", &wrong)] {
            let text = refusal.with(400).text();
            assert_contains_all(&text, &["InvalidAttributeValue", name]);
        }
    }
    assert_eq!(shown(), all("true"));
    create("b", &json!({"FifoQueue": "True"})).expect(400);
    set(&json!({"ContentBasedDeduplication": "False"})).expect(200);
    assert_eq!(shown()["ContentBasedDeduplication"], "false");
}

#[test]
fn a_stored_boolean_in_another_spelling_matches_a_repeated_create() {
    let broker = Broker::start();
    let client = broker.client();
    let labels = json!({"labels": {"aws:sqs:SqsManagedSseEnabled": "True"}});
    client.create("/v1/queues/q", &labels);
    let input = json!({"QueueName": "q", "Attributes": {"SqsManagedSseEnabled": "True"}});
    client.sqs("CreateQueue", &input).expect(200);
}

#[test]
fn boolean_attributes_of_topics_refuse_other_words() {
    let broker = Broker::start();
    let client = broker.client();
    let names = [
        "FifoTopic",
        "ContentBasedDeduplication",
        "Millrace.RetryDeduplication",
    ];
    for name in names {
        let refusal = sns(&client, "CreateTopic", &[("Name", "t")], &[(name, "yes")]);
        let text = refusal.with(400).text();
        assert!(text.contains(name), "{text}");
    }
    let attributes = names.map(|name| (name, "True"));
    sns(&client, "CreateTopic", &[("Name", "t.fifo")], &attributes).expect(200);
    let topic = client.read("/v1/topics/t.fifo");
    assert_eq!(topic["content_deduplication"], true);
}

#[test]
fn errors_of_cmq_version_3_have_the_media_type_that_its_sdk_checks() {
    let broker = Broker::start();
    let input = json!({"QueueName": "missing", "MsgContent": "x", "DelaySeconds": 0});
    let response = cmq(&broker.client(), "SendCmqMsg", &input);
    assert_eq!(response.header("content-type"), Some("application/json"));
    assert_eq!(
        response.json()["Response"]["Error"]["Code"],
        "ResourceNotFound"
    );
}
