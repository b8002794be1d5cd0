//! Attributes of SQS queues are returned as AWS returns them, and errors name them.

use millrace_tests::{Broker, Client, TestResponse};
use serde_json::{Value, json};

use super::protocols::{sns, url};
use crate::scene::queue_with;

fn arn(queue: &str) -> String {
    format!("arn:aws:sqs:us-east-1:000000000000:{queue}")
}

fn redrive(target: &str) -> String {
    format!(r#"{{"deadLetterTargetArn":"{target}","maxReceiveCount":1}}"#)
}

fn create(client: &Client, queue: &str, attributes: &Value) -> TestResponse {
    let input = json!({"QueueName": queue, "Attributes": attributes});
    client.sqs("CreateQueue", &input)
}

fn set(client: &Client, queue: &str, attributes: &Value) -> TestResponse {
    let input = json!({"QueueUrl": url(queue), "Attributes": attributes});
    client.sqs("SetQueueAttributes", &input)
}

fn get(client: &Client, queue: &str, name: &str) -> Value {
    let input = json!({"QueueUrl": url(queue), "AttributeNames": ["All"]});
    client.sqs("GetQueueAttributes", &input).with(200).json()["Attributes"][name].take()
}

#[track_caller]
fn assert_refused(response: TestResponse, parts: &[&str]) {
    let text = response.with(400).text();
    assert!(parts.iter().all(|part| text.contains(part)), "{text}");
}

#[test]
fn redrive_policies_are_returned_compact_and_as_set() {
    let mut broker = Broker::start_with_flags(&["--format-version-max", "1"]);
    let client = broker.client();
    create(&client, "dead", &json!({})).expect(200);
    let spaced = format!(
        r#"{{ "maxReceiveCount": "1", "deadLetterTargetArn": "{}" }}"#,
        arn("dead")
    );
    create(&client, "q", &json!({ "RedrivePolicy": spaced })).expect(200);
    assert_eq!(get(&client, "q", "RedrivePolicy"), redrive(&arn("dead")));
    let other_region = redrive("arn:aws-cn:sqs:cn-north-1:000000000000:dead");
    create(&client, "q", &json!({ "RedrivePolicy": other_region })).expect(200);
    for policy in [other_region, redrive(&arn("dead"))] {
        set(&client, "q", &json!({ "RedrivePolicy": policy })).expect(200);
        assert_eq!(get(&client, "q", "RedrivePolicy"), policy);
    }
    set(&client, "q", &json!({"RedrivePolicy": ""})).expect(200);
    assert_eq!(get(&client, "q", "RedrivePolicy"), Value::Null);

    let allow_all = json!({"RedriveAllowPolicy": r#"{"redrivePermission":"allowAll"}"#});
    // A queue without the attribute allows all, so it is the same queue.
    create(&client, "dead", &allow_all).expect(200);
    for policy in [
        json!({"redrivePermission": "allowAll", "sourceQueueArns": null}),
        json!({"redrivePermission": "denyAll"}),
        json!({"redrivePermission": "byQueue", "sourceQueueArns": [arn("z"), arn("a")]}),
        json!({"redrivePermission": "allowAll"}),
    ] {
        let pretty = json!({ "RedriveAllowPolicy": format!("{policy:#}") });
        set(&client, "dead", &pretty).expect(200);
        let shown = get(&client, "dead", "RedriveAllowPolicy");
        assert_eq!(shown, policy.to_string());
    }
    let client = broker.kill_and_restart();
    let shown = || get(&client, "dead", "RedriveAllowPolicy");
    assert_eq!(shown(), allow_all["RedriveAllowPolicy"]);

    // A change through the HTTP API wins over the text that was set.
    let labels = client.read("/v1/queues/dead")["labels"].take();
    let config = json!({"dead_letter_sources": [], "labels": labels});
    client.update("/v1/queues/dead", &config);
    assert_eq!(shown(), r#"{"redrivePermission":"denyAll"}"#);
    set(&client, "dead", &json!({"RedriveAllowPolicy": ""})).expect(200);
    assert_eq!(shown(), Value::Null);
}

#[test]
fn an_allow_policy_spares_current_sources_until_they_leave() {
    let broker = Broker::start();
    let client = broker.client();
    let deny = json!({"RedriveAllowPolicy": r#"{"redrivePermission":"denyAll"}"#});
    let to_dead = json!({ "RedrivePolicy": redrive(&arn("dead")) });
    create(&client, "dead", &json!({})).expect(200);
    create(&client, "q", &to_dead).expect(200);
    set(&client, "dead", &deny).expect(200);
    set(&client, "dead", &json!({"DelaySeconds": "1"})).expect(200);
    let shown = get(&client, "dead", "RedriveAllowPolicy");
    assert_eq!(shown, deny["RedriveAllowPolicy"]);
    create(&client, "dead", &deny).expect(200);
    create(&client, "q", &to_dead).expect(200);
    set(&client, "q", &json!({"VisibilityTimeout": "5"})).expect(200);
    assert_refused(create(&client, "new", &to_dead), &["does not allow"]);

    set(&client, "q", &json!({"RedrivePolicy": ""})).expect(200);
    assert_refused(set(&client, "q", &to_dead), &["does not allow"]);
    set(&client, "dead", &json!({"RedriveAllowPolicy": ""})).expect(200);
    set(&client, "q", &to_dead).expect(200);
}

#[test]
fn a_queue_that_is_its_own_dead_letter_queue_keeps_its_messages() {
    let broker = Broker::start();
    let client = broker.client();
    create(&client, "q", &json!({})).expect(200);
    let policy = json!({ "RedrivePolicy": redrive(&arn("q")) });
    set(&client, "q", &policy).expect(200);
    create(&client, "q", &policy).expect(200);
    assert_eq!(get(&client, "q", "RedrivePolicy"), policy["RedrivePolicy"]);
    let input = json!({"QueueUrl": url("q"), "MessageBody": "x", "VisibilityTimeout": 0,
                       "WaitTimeSeconds": 20});
    let call = |action: &str| client.sqs(action, &input).with(200).json();
    let sources = call("ListDeadLetterSourceQueues");
    let source = sources["queueUrls"][0].as_str().expect("a source");
    assert!(source.ends_with("/q"), "{source}");
    call("SendMessage");
    for _ in 0..3 {
        assert_eq!(call("ReceiveMessage")["Messages"][0]["Body"], "x");
    }
    set(&client, "q", &json!({"RedrivePolicy": ""})).expect(200);
    assert_eq!(get(&client, "q", "RedrivePolicy"), Value::Null);
}

#[test]
fn the_default_key_reuse_period_is_returned_only_with_a_key() {
    let broker = Broker::start();
    let client = broker.client();
    let period = || get(&client, "q", "KmsDataKeyReusePeriodSeconds");
    let key = |key: &str, seconds: &str| json!({"KmsMasterKeyId": key, "KmsDataKeyReusePeriodSeconds": seconds});
    create(&client, "q", &json!({"KmsMasterKeyId": "k"})).expect(200);
    create(&client, "q", &key("k", "300")).expect(200);
    assert_eq!(period(), "300");
    set(&client, "q", &key("k", "600")).expect(200);
    assert_eq!(period(), "600");
    set(&client, "q", &key("", "300")).expect(200);
    assert_eq!(period(), Value::Null);

    set(&client, "q", &json!({"KmsMasterKeyId": "k"})).expect(200);
    set(&client, "q", &json!({"SqsManagedSseEnabled": "true"})).expect(200);
    assert_eq!(get(&client, "q", "KmsMasterKeyId"), Value::Null);
    set(&client, "q", &json!({"KmsMasterKeyId": ""})).expect(200);
    assert_eq!(get(&client, "q", "SqsManagedSseEnabled"), "true");
}

#[test]
fn refusals_name_the_attributes_of_aws() {
    let broker = Broker::start();
    let client = broker.client();
    let both = ["DelaySeconds", "MessageRetentionPeriod"];
    let late = json!({"DelaySeconds": "90", "MessageRetentionPeriod": "60"});
    assert_refused(create(&client, "q", &late), &both);
    let short = json!({"MessageRetentionPeriod": "60"});
    create(&client, "q", &short).expect(200);
    assert_refused(set(&client, "q", &json!({"DelaySeconds": "90"})), &both);
    let input = json!({"QueueUrl": url("q"), "MessageBody": "x", "DelaySeconds": 90});
    assert_refused(client.sqs("SendMessage", &input), &both);
    queue_with(&client, "rewound", &json!({"rewind_seconds": 600}));
    let names = ["rewind_seconds", "MessageRetentionPeriod"];
    assert_refused(set(&client, "rewound", &short), &names);

    let deny = json!({"RedriveAllowPolicy": r#"{"redrivePermission":"denyAll"}"#});
    set(&client, "q", &deny).expect(200);
    let to_q = json!({ "RedrivePolicy": redrive(&arn("q")) });
    let parts = ["parameter RedrivePolicy", "RedriveAllowPolicy"];
    assert_refused(create(&client, "other", &to_q), &parts);
    let many = json!({"redrivePermission": "byQueue", "sourceQueueArns": vec![arn("a"); 11]});
    let many = json!({ "RedriveAllowPolicy": many.to_string() });
    assert_refused(create(&client, "other", &many), &["RedriveAllowPolicy"]);

    let schema = json!({"schema": {"properties": {"count": {"type": "number"}}}});
    client.create("/v1/topics/t", &schema);
    let input = [
        ("TopicArn", "arn:aws:sns:us-east-1:000000000000:t"),
        ("Message", r#"{"count":"a"}"#),
    ];
    assert_refused(sns(&client, "Publish", &input, &[]), &["data/count"]);
}

#[test]
fn only_a_strict_broker_refuses_harmless_requests_that_sqs_refuses() {
    let per_group = json!({"FifoQueue": "true", "FifoThroughputLimit": "perMessageGroupId"});
    for (flags, status) in [(&[][..], 200), (&["--aws-strict"][..], 400)] {
        let broker = Broker::start_with_flags(flags);
        let client = broker.client();
        create(&client, "q", &json!({})).expect(200);
        for name in ["FifoQueue", "ContentBasedDeduplication"] {
            let text = create(&client, "q", &json!({ name: "false" }))
                .with(status)
                .text();
            assert_eq!(text.contains("InvalidAttributeName"), status == 400);
            let input = json!({"QueueUrl": url("q"), "AttributeNames": [name]});
            client.sqs("GetQueueAttributes", &input).expect(status);
        }
        set(&client, "q", &json!({"ContentBasedDeduplication": "false"})).expect(status);
        create(&client, "q.fifo", &per_group).expect(status);
        let input = json!({"QueueUrl": url("q"), "Tags": {"k": "v".repeat(257)}});
        client.sqs("TagQueue", &input).expect(status);
        let input = json!({"QueueUrl": url("q"), "MaxResults": 1_001});
        client
            .sqs("ListDeadLetterSourceQueues", &input)
            .expect(status);
    }
}
