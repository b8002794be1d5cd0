//! Requests to the APIs of AWS and CMQ that are written without an SDK.

use std::sync::LazyLock;

use millrace_tests::{Broker, Client, assert_contains, closed_address};
use serde_json::{Value, json};

use crate::scene::{queue, topic};

/// An endpoint to which the broker posts nothing, because the address is not public.
static URL: LazyLock<String> = LazyLock::new(|| format!("http://{}/hook", closed_address()));

const FORM: [(&str, &str); 1] = [("content-type", "application/x-www-form-urlencoded")];

/// Asks CMQ for something that must succeed.
#[track_caller]
pub(crate) fn cmq(client: &Client, parameters: &str) -> Value {
    let answer = client.send("POST", "/v2/index.php", &FORM, parameters.as_bytes());
    let answer = answer.with(200).json();
    assert_eq!(answer["code"], 0, "{parameters}: {answer}");
    answer
}

#[test]
fn a_handwritten_aws_request_gets_a_json_response() {
    let broker = Broker::start();
    let client = broker.client();
    let get = |path: &str, accepted: &str| {
        let headers = [("accept", accepted)];
        client.send("GET", path, &headers, b"")
    };
    let json = "application/json, text/plain";
    let created = get("/?Action=CreateQueue&QueueName=orders", json);
    let created = created.with(200).json();
    let url = &created["CreateQueueResponse"]["CreateQueueResult"]["QueueUrl"];
    let url = url.as_str().expect("a URL");
    let path = &url[url.find("/000000000000").expect("an account")..];
    let asked = format!("{path}?Action=GetQueueAttributes&AttributeName.1=DelaySeconds");
    let shown = get(&asked, json).with(200).json();
    let shown = &shown["GetQueueAttributesResponse"]["GetQueueAttributesResult"];
    assert_eq!(
        shown["Attributes"],
        json!([{"Name": "DelaySeconds", "Value": "0"}])
    );
    let refused = get(&format!("{path}?Action=Nothing"), json)
        .with(400)
        .json();
    assert_eq!(refused["Error"]["Code"], "InvalidAction");
    let text = get(&asked, "*/*").with(200).text();
    assert!(text.contains("<Name>DelaySeconds</Name>"), "{text}");
}

#[test]
fn a_standard_queue_keeps_all_entries_with_one_deduplication_id() {
    let broker = Broker::start();
    let client = broker.client();
    queue(&client, "q");
    let entry = |id: &str| json!({"Id": id, "MessageBody": id, "MessageDeduplicationId": "same"});
    let batch = json!({"QueueUrl": "q", "Entries": [entry("a"), entry("b")]});
    client.sqs("SendMessageBatch", &batch).expect(200);
    let receive = json!({
        "QueueUrl": "q", "MaxNumberOfMessages": 10,
        "AttributeNames": ["All"], "MessageAttributeNames": ["All"],
    });
    let received = client.sqs("ReceiveMessage", &receive).with(200).json();
    for (at, body) in ["a", "b"].into_iter().enumerate() {
        let message = &received["Messages"][at];
        assert_eq!(message["Body"], body, "{received}");
        assert_eq!(message["Attributes"]["MessageDeduplicationId"], "same");
        assert_eq!(message["MessageAttributes"], Value::Null);
    }
}

#[test]
fn a_long_batch_is_refused_before_its_ids_are_compared() {
    let broker = Broker::start();
    let client = broker.client();
    queue(&client, "q");
    let entries = vec![json!({"Id": "a", "ReceiptHandle": "x"}); 11];
    let batch = json!({"QueueUrl": "q", "Entries": entries});
    let refused = client.sqs("DeleteMessageBatch", &batch).with(400).text();
    assert_contains(&refused, "TooManyEntriesInBatchRequest");
}

#[test]
fn a_subscription_of_cmq_leaves_the_endpoint_of_another_one_alone() {
    let broker = Broker::start();
    let client = broker.client();
    topic(&client, "a");
    topic(&client, "b");
    let ask = |parameters: String| cmq(&client, &parameters);
    let first = "topicName=a&subscriptionName=s";
    let second = "topicName=b&subscriptionName=x";
    ask(format!(
        "Action=Subscribe&{first}&protocol=http&endpoint={}",
        *URL
    ));
    ask(format!(
        "Action=Subscribe&{second}&protocol=queue&endpoint=a.s"
    ));
    let shown = ask(format!("Action=GetSubscriptionAttributes&{second}"));
    ask(format!("Action=Unsubscribe&{second}"));
    client.get("/v1/topics/b/subscriptions/x").expect(404);
    client.get("/v1/topics/a/subscriptions/s").expect(200);
    client.get("/v1/queues/a.s").expect(200);
    assert_eq!(shown["endpoint"], "a.s");
    ask(format!("Action=Unsubscribe&{first}"));
    client.get("/v1/queues/a.s").expect(404);
}

/// Gives the queue of an endpoint settings of its own, which must outlast `change`. Returns the
/// queue as it is shown afterwards.
#[track_caller]
fn tuned_and_changed(client: &Client, name: &str, format: &str, change: impl FnOnce()) -> Value {
    let path = format!("/v1/queues/{name}");
    let push = json!({"url": *URL, "format": format, "max_in_flight": 1, "paused": true});
    let config = json!({"retention_seconds": 600, "retry_seconds": [7], "push": push});
    client.update(&path, &config);
    change();
    let shown = client.read(&path);
    assert_eq!(shown["retention_seconds"], 600, "{shown}");
    assert_eq!(shown["push"]["max_in_flight"], 1, "{shown}");
    assert_eq!(shown["push"]["paused"], true, "{shown}");
    shown
}

#[test]
fn a_changed_subscription_of_cmq_keeps_the_other_settings_of_its_queue() {
    let broker = Broker::start();
    let client = broker.client();
    topic(&client, "a");
    let ask = |action: &str, more: &str| {
        let names = "topicName=a&subscriptionName=s";
        cmq(&client, &format!("Action={action}&{names}&{more}"));
    };
    let change = |more: &str| ask("SetSubscriptionAttributes", more);
    ask("Subscribe", &format!("protocol=http&endpoint={}", *URL));
    let simplify = || change("notifyContentFormat=SIMPLIFIED");
    let shown = tuned_and_changed(&client, "a.s", "cmq", simplify);
    assert_eq!(shown["push"]["format"], "cmq-simplified");
    assert_eq!(shown["retry_seconds"], json!([7]));
    change(&format!("endpoint={}2", *URL));
    let shown = client.read("/v1/queues/a.s");
    assert_eq!(shown["push"]["paused"], false);
}

#[test]
fn a_changed_subscription_of_sns_keeps_the_other_settings_of_its_queue() {
    let broker = Broker::start();
    let client = broker.client();
    topic(&client, "a");
    let sns = |parameters: String| {
        let body = format!("Version=2010-03-31&{parameters}");
        let answer = client.send("POST", "/", &FORM, body.as_bytes());
        answer.with(200).text()
    };
    let arn = "arn:aws:sns:us-east-1:000000000000:a";
    let told = sns(format!(
        "Action=Subscribe&TopicArn={arn}&Protocol=http&Endpoint={}&ReturnSubscriptionArn=true",
        *URL
    ));
    let (before, _) = told.split_once("</SubscriptionArn>").expect("an ARN");
    let (_, id) = before.rsplit_once(':').expect("an id");
    let policy = json!({"throttlePolicy": {"maxReceivesPerSecond": 7}});
    let shown = tuned_and_changed(&client, &format!("sns-{id}"), "sns", || {
        sns(format!(
            "Action=SetSubscriptionAttributes&SubscriptionArn={arn}:{id}&\
             AttributeName=DeliveryPolicy&AttributeValue={policy}"
        ));
    });
    assert_eq!(shown["push"]["max_per_second"], 7);
}

#[test]
fn xml_responses_have_no_control_characters() {
    let broker = Broker::start();
    let client = broker.client();
    queue(&client, "q");
    let ask = |parameters: &str| {
        let body = format!("Version=2012-11-05&QueueUrl=q&{parameters}");
        client.send("POST", "/", &FORM, body.as_bytes()).text()
    };
    cmq(&client, "Action=SendMessage&queueName=q&msgBody=a%01b");
    let received = ask("Action=ReceiveMessage");
    assert!(received.contains("<Body>a\u{fffd}b</Body>"), "{received:?}");
    // The digest is that of the body in the answer.
    let digest = "<MD5OfBody>ff6405018d5ab2642e35fdba389b7c51<";
    assert!(received.contains(digest), "{received:?}");
    let refused = ask("Action=SendMessage&MessageBody=x&MessageGroupId=a%01b");
    assert!(refused.contains("Value a\u{fffd}b for"), "{refused:?}");
}

#[test]
fn a_new_queue_of_sqs_has_neither_reserved_nor_too_many_tags() {
    let broker = Broker::start();
    let client = broker.client();
    let create = |tags: Value| {
        let request = json!({"QueueName": "q", "tags": tags});
        client.sqs("CreateQueue", &request)
    };
    let many = |count: u32| {
        (0..count)
            .map(|at| (format!("k{at}"), "v"))
            .collect::<Value>()
    };
    for tags in [json!({"aws:x": "1"}), many(51)] {
        let refused = create(tags).with(400).text();
        assert!(refused.contains("InvalidParameterValue"), "{refused}");
    }
    create(many(50)).expect(200);
}
