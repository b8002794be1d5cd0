//! Attributes, endpoints and errors of SNS.

use std::fmt::Write as _;
use std::time::Duration;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use millrace_tests::{Broker, Client, Endpoint, Posted, TestResponse, eventually};
use serde_json::{Value, json};

use crate::scene::{counter, queue, queue_with};

const QUEUES: &str = "arn:aws:sqs:us-east-1:000000000000";

/// A broker, and a client of its SNS API.
struct Sns {
    broker: Broker,
}

impl Sns {
    fn start(flags: &[&str]) -> Self {
        let broker =
            Broker::start_with_flags(&[&["--push-allow", "127.0.0.0/8"][..], flags].concat());
        Self { broker }
    }

    fn client(&self) -> Client {
        self.broker.client()
    }

    fn call(&self, action: &str, parameters: &[(&str, &str)]) -> TestResponse {
        let mut form = format!("Action={action}&Version=2010-03-31");
        for (name, value) in parameters {
            write!(form, "&{name}=").unwrap();
            for byte in value.bytes() {
                write!(form, "%{byte:02X}").unwrap();
            }
        }
        self.client()
            .post_as("/", "application/x-www-form-urlencoded", form.as_bytes())
    }

    /// The code and the message of a request that must be refused.
    #[track_caller]
    fn refusal(&self, action: &str, parameters: &[(&str, &str)]) -> String {
        let text = self.call(action, parameters).with(400).text();
        let member = |name| between(&text, &format!("<{name}>"), "<").unwrap();
        format!("{}: {}", member("Code"), member("Message"))
    }

    fn topic(&self, name: &str) -> String {
        let is_fifo = name.contains('.').to_string();
        let [key, value] = attribute("FifoTopic", &is_fifo);
        let created = self.call("CreateTopic", &[("Name", name), key, value]);
        between(&created.with(200).text(), "<TopicArn>", "<").unwrap()
    }

    fn try_subscribe(&self, topic: &str, endpoint: &str, more: &[(&str, &str)]) -> TestResponse {
        let protocol = if endpoint.starts_with("arn") {
            "sqs"
        } else {
            "http"
        };
        let own = [
            ("TopicArn", topic),
            ("Protocol", protocol),
            ("Endpoint", endpoint),
            ("ReturnSubscriptionArn", "true"),
        ];
        self.call("Subscribe", &[&own[..], more].concat())
    }

    #[track_caller]
    fn subscribe(&self, topic: &str, endpoint: &str, more: &[(&str, &str)]) -> String {
        let text = self.try_subscribe(topic, endpoint, more).with(200).text();
        between(&text, "<SubscriptionArn>", "<").unwrap()
    }

    /// Sets an attribute of a topic or subscription.
    fn set(&self, arn: &str, name: &str, value: &str) -> TestResponse {
        let kind = kind(arn);
        let own = format!("{kind}Arn");
        let parameters = [
            (own.as_str(), arn),
            ("AttributeName", name),
            ("AttributeValue", value),
        ];
        self.call(&format!("Set{kind}Attributes"), &parameters)
    }

    fn get(&self, arn: &str, name: &str) -> Option<String> {
        let kind = kind(arn);
        let own = format!("{kind}Arn");
        let shown = self.call(&format!("Get{kind}Attributes"), &[(own.as_str(), arn)]);
        between(
            &shown.with(200).text(),
            &format!("<key>{name}</key><value>"),
            "<",
        )
    }

    fn get_json(&self, arn: &str, name: &str) -> Value {
        serde_json::from_str(&self.get(arn, name).unwrap()).unwrap()
    }

    fn publish(&self, topic: &str, more: &[(&str, &str)]) -> TestResponse {
        let own = [("TopicArn", topic), ("Message", "x")];
        self.call("Publish", &[&own[..], more].concat())
    }

    /// Confirms the subscription that the first request to `endpoint` asks for.
    fn confirm(&self, topic: &str, endpoint: &Endpoint) {
        let request = posted(endpoint, 1).json();
        let token = request["Token"].as_str().unwrap();
        self.call(
            "ConfirmSubscription",
            &[("TopicArn", topic), ("Token", token)],
        )
        .expect(200);
    }
}

fn kind(arn: &str) -> &'static str {
    if arn.split(':').count() == 6 {
        "Topic"
    } else {
        "Subscription"
    }
}

fn between(xml: &str, start: &str, end: &str) -> Option<String> {
    let (text, _) = xml.split_once(start)?.1.split_once(end)?;
    Some(text.replace("&quot;", "\"").replace("&apos;", "'"))
}

fn attribute<'a>(name: &'a str, value: &'a str) -> [(&'a str, &'a str); 2] {
    [
        ("Attributes.entry.1.key", name),
        ("Attributes.entry.1.value", value),
    ]
}

fn message_attribute<'a>(data_type: &'a str, value: &'a str) -> [(&'a str, &'a str); 3] {
    [
        ("MessageAttributes.entry.1.Name", "tier"),
        ("MessageAttributes.entry.1.Value.StringValue", value),
        ("MessageAttributes.entry.1.Value.DataType", data_type),
    ]
}

fn posted(endpoint: &Endpoint, count: usize) -> Posted {
    eventually("a request", Duration::from_secs(60), || {
        endpoint.posted().len() >= count
    });
    endpoint.posted().swap_remove(count - 1)
}

fn with_password(endpoint: &Endpoint, password: &str) -> String {
    endpoint
        .url()
        .replace("://", &format!("://shop:{password}@"))
}

#[test]
fn attributes_are_shown_as_they_were_set_and_can_be_removed() {
    let sns = Sns::start(&[]);
    let topic = sns.topic("t");
    queue(&sns.client(), "q");
    let to_queue = format!("{QUEUES}:q");
    let own = sns.subscribe(&topic, &to_queue, &[]);

    let retries = json!({"minDelayTarget": 5, "maxDelayTarget": 20, "numRetries": 5});
    let policy = json!({"healthyRetryPolicy": retries, "guaranteed": true});
    sns.set(&own, "DeliveryPolicy", &policy.to_string())
        .expect(200);
    let expected = json!({
        "healthyRetryPolicy": {"minDelayTarget": 5, "maxDelayTarget": 20, "numRetries": 5,
            "numMaxDelayRetries": null, "numNoDelayRetries": null, "numMinDelayRetries": null,
            "backoffFunction": null},
        "sicklyRetryPolicy": null, "throttlePolicy": null, "requestPolicy": null, "guaranteed": true,
    });
    assert_eq!(sns.get_json(&own, "DeliveryPolicy"), expected);
    sns.set(&own, "DeliveryPolicy", &expected.to_string())
        .expect(200);
    let retries = &expected["healthyRetryPolicy"];
    let of_topic = json!({"http": {"defaultHealthyRetryPolicy": retries, "disableSubscriptionOverrides": false}});
    sns.set(&topic, "DeliveryPolicy", &of_topic.to_string())
        .expect(200);
    assert_eq!(sns.get_json(&topic, "DeliveryPolicy"), of_topic);
    let effective = sns.get_json(&topic, "EffectiveDeliveryPolicy");
    assert_eq!(
        effective["http"]["defaultHealthyRetryPolicy"]["backoffFunction"],
        "linear"
    );

    // Null is a value, and does not stand for a missing attribute.
    sns.set(&own, "FilterPolicy", r#"{"tier":["gold",null]}"#)
        .expect(200);
    let ready_after = |attributes: &[(&str, &str)]| {
        sns.publish(&topic, attributes).expect(200);
        counter(&sns.client(), "q", "ready")
    };
    assert_eq!(ready_after(&[]), 0);
    assert_eq!(ready_after(&message_attribute("String", "gold")), 1);
    assert_eq!(ready_after(&message_attribute("String.Array", "[null]")), 2);
    let spaced = attribute("FilterPolicy", r#"{"tier": ["gold", null]}"#);
    assert_eq!(sns.subscribe(&topic, &to_queue, &spaced), own);
    sns.try_subscribe(
        &topic,
        &to_queue,
        &attribute("FilterPolicy", r#"{"a":[1]}"#),
    )
    .expect(400);

    for (arn, name, value) in [
        (&own, "FilterPolicy", "{}"),
        (&own, "DeliveryPolicy", ""),
        (&topic, "DeliveryPolicy", ""),
    ] {
        sns.set(arn, name, value).expect(200);
        assert_eq!(sns.get(arn, name), None, "{name}");
    }
    assert_eq!(sns.get(&own, "FilterPolicyScope"), None);
    assert_eq!(ready_after(&[]), 3);
}

#[test]
fn an_endpoint_follows_the_signature_version_and_delivery_policy_of_its_topic() {
    let sns = Sns::start(&[]);
    let (topic, endpoint) = (sns.topic("t"), Endpoint::answering(204));
    sns.set(&topic, "SignatureVersion", "1").expect(200);
    let own = sns.subscribe(&topic, endpoint.url(), &[]);
    let confirmation = posted(&endpoint, 1).json();
    assert_eq!(confirmation["SignatureVersion"], "1");
    assert_ne!(confirmation["Signature"], "");
    sns.confirm(&topic, &endpoint);

    sns.set(&topic, "SignatureVersion", "").expect(200);
    let request = json!({"headerContentType": "application/json"});
    let policy = json!({"http": {"defaultRequestPolicy": request}});
    sns.set(&topic, "DeliveryPolicy", &policy.to_string())
        .expect(200);
    assert_eq!(
        sns.get_json(&own, "EffectiveDeliveryPolicy")["requestPolicy"],
        request
    );
    sns.publish(&topic, &[]).expect(200);
    let notification = notification(&endpoint);
    assert_eq!(notification.headers["content-type"], "application/json");
    assert_eq!(notification.json()["SignatureVersion"], "2");

    let stalled = json!({"http": {"defaultThrottlePolicy": {"maxReceivesPerSecond": 0}}});
    sns.set(&topic, "DeliveryPolicy", &stalled.to_string())
        .expect(400);
}

/// The first request that is a notification. A confirmation request may come more than once.
fn notification(endpoint: &Endpoint) -> Posted {
    let is_one = |it: &Posted| it.headers["x-amz-sns-message-type"] == "Notification";
    let find = || endpoint.posted().into_iter().find(is_one);
    eventually("a notification", Duration::from_secs(60), || {
        find().is_some()
    });
    find().unwrap()
}

#[test]
fn the_password_of_an_endpoint_is_sent_and_never_shown() {
    let mut sns = Sns::start(&[]);
    let (topic, endpoint) = (sns.topic("t"), Endpoint::answering(204));
    let basic = |pair: &str| format!("Basic {}", STANDARD.encode(pair));
    let masked = with_password(&endpoint, "****");
    sns.try_subscribe(&topic, &masked, &[]).expect(400);
    let own = sns.subscribe(&topic, &with_password(&endpoint, "open%20sesame"), &[]);
    assert_eq!(
        posted(&endpoint, 1).headers["authorization"],
        basic("shop:open sesame")
    );
    sns.confirm(&topic, &endpoint);
    assert_eq!(sns.get(&own, "Endpoint").as_ref(), Some(&masked));

    // A new password replaces the old one, and nothing else loses it.
    assert_eq!(
        sns.subscribe(&topic, &with_password(&endpoint, "sesame2"), &[]),
        own
    );
    assert_eq!(sns.subscribe(&topic, &masked, &[]), own);
    let policy = json!({"throttlePolicy": {"maxReceivesPerSecond": 100}});
    sns.set(&own, "DeliveryPolicy", &policy.to_string())
        .expect(200);
    let paths = ["/v1/queues", "/v1/topics/t/subscriptions", "/v1/audit"];
    let mut shown = paths
        .map(|path| sns.client().get(path).with(200).text())
        .concat();
    shown += &sns.call("ListSubscriptions", &[]).with(200).text();
    shown += &sns.broker.log();
    for secret in ["sesame", &basic("shop:sesame2")] {
        assert!(!shown.contains(secret), "{shown}");
    }
    sns.broker.stop();
    sns.broker.restart();
    sns.publish(&topic, &[]).expect(200);
    assert_eq!(
        notification(&endpoint).headers["authorization"],
        basic("shop:sesame2")
    );

    sns.call("Unsubscribe", &[("SubscriptionArn", &own)])
        .expect(200);
    assert_eq!(sns.client().get("/v1/queues").json()["items"], json!([]));
}

#[test]
fn errors_have_the_codes_and_texts_of_aws() {
    let sns = Sns::start(&[]);
    let (topic, fifo) = (sns.topic("t"), sns.topic("t.fifo"));
    let entry = |id| {
        [
            ("PublishBatchRequestEntries.member.1.Id", id),
            ("PublishBatchRequestEntries.member.1.Message", "{}"),
        ]
    };
    let structure = [(
        "PublishBatchRequestEntries.member.1.MessageStructure",
        "json",
    )];
    let (at_topic, at_fifo) = (
        [("TopicArn", topic.as_str())],
        [("TopicArn", fifo.as_str())],
    );
    let permission = [
        ("Label", "a"),
        ("AWSAccountId.member.1", "111111111111"),
        ("ActionName.member.1", "Fly"),
    ];
    let untyped = message_attribute("", "x");
    for (action, parameters, expected) in [
        (
            "CreateTopic",
            vec![("Name", "a.fifo")],
            "InvalidParameter: Invalid parameter: Topic Name",
        ),
        (
            "CreateTopic",
            [&[("Name", "a")][..], &attribute("Colour", "red")].concat(),
            "Attributes Reason: Unknown attribute Colour",
        ),
        (
            "Publish",
            [&at_topic[..], &[("Message", "x")], &untyped[..2]].concat(),
            "ValidationError: 1 validation error detected: Value null at 'messageAttributes.tier.member.dataType'",
        ),
        (
            "PublishBatch",
            [&at_topic[..], &entry("a b")].concat(),
            "contains an impermissible character: a b",
        ),
        (
            "PublishBatch",
            [&at_fifo[..], &entry("a"), &structure].concat(),
            "No default entry",
        ),
        (
            "AddPermission",
            [&at_topic[..], &permission].concat(),
            "Invalid parameter: Policy statement action out of",
        ),
        ("ConfirmSubscription", at_topic.to_vec(), "ValidationError"),
    ] {
        let refusal = sns.refusal(action, &parameters);
        assert!(refusal.contains(expected), "{refusal}");
    }
}

#[test]
fn only_a_fifo_queue_needs_a_fifo_dead_letter_queue() {
    let sns = Sns::start(&[]);
    let fifo = sns.topic("t.fifo");
    queue(&sns.client(), "plain");
    queue(&sns.client(), "dead");
    queue_with(&sns.client(), "q.fifo", &json!({"kind": "fifo"}));
    let policy = json!({"deadLetterTargetArn": format!("{QUEUES}:dead")}).to_string();
    let redrive = attribute("RedrivePolicy", &policy);
    let own = sns.subscribe(&fifo, &format!("{QUEUES}:plain"), &redrive);
    sns.set(&own, "RedrivePolicy", &policy).expect(200);
    sns.try_subscribe(&fifo, &format!("{QUEUES}:q.fifo"), &redrive)
        .expect(400);
    sns.client().delete("/v1/queues/plain").expect(204);
    let ids = [("MessageGroupId", "g"), ("MessageDeduplicationId", "1")];
    sns.publish(&fifo, &ids).expect(200);
    assert_eq!(counter(&sns.client(), "dead", "ready"), 1);
}

#[test]
fn only_a_strict_broker_refuses_harmless_mistakes() {
    let held = ["--format-version-max", "1"];
    for (flags, status) in [(&held[..], 200), (&["--aws-strict"][..], 400)] {
        let sns = Sns::start(flags);
        let topic = sns.topic("t");
        sns.publish(&topic, &message_attribute("String.", "x"))
            .expect(status);
        sns.set(&topic, "SignatureVersion", "3").expect(status);
        sns.set(&topic, "ContentBasedDeduplication", "false")
            .expect(status);
        let long = "k".repeat(129);
        let tag = [
            ("ResourceArn", topic.as_str()),
            ("Tags.member.1.Key", long.as_str()),
            ("Tags.member.1.Value", "v"),
        ];
        sns.call("TagResource", &tag).expect(status);
        sns.set(&topic, "SignatureVersion", "2").expect(200);
    }
}

#[test]
fn format_1_refuses_a_password_and_stores_nothing() {
    let sns = Sns::start(&["--format-version-max", "1"]);
    let (topic, endpoint) = (sns.topic("t"), Endpoint::answering(204));
    let refusal = sns.try_subscribe(&topic, &with_password(&endpoint, "sesame"), &[]);
    let refusal = refusal.with(400).text();
    assert!(
        refusal.contains("format 2") && !refusal.contains("sesame"),
        "{refusal}"
    );
    for path in ["/v1/queues", "/v1/topics/t/subscriptions"] {
        assert_eq!(sns.client().get(path).json()["items"], json!([]));
    }
}
