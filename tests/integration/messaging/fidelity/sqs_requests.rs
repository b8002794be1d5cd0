//! Forms of SQS requests, and the responses that AWS gives to them.

use std::time::Duration;

use millrace_tests::{Broker, Client};
use serde_json::{Value, json};

use super::protocols::url;
use crate::scene::{await_counter, counter, queue, queue_with};

const FORM: (&str, &str) = ("content-type", "application/x-www-form-urlencoded");

/// Calls an action for `queue` that must succeed.
#[track_caller]
fn call(client: &Client, action: &str, queue: &str, mut input: Value) -> Value {
    input["QueueUrl"] = url(queue).into();
    client.sqs(action, &input).with(200).json()
}

fn receive(client: &Client, queue: &str, visibility_seconds: u32) -> Value {
    let input = json!({
        "VisibilityTimeout": visibility_seconds, "WaitTimeSeconds": 20,
        "AttributeNames": ["All"], "MessageAttributeNames": ["All"],
    });
    call(client, "ReceiveMessage", queue, input)["Messages"][0].take()
}

#[test]
fn the_query_protocol_accepts_the_urls_that_json_accepts() {
    let broker = Broker::start();
    let client = broker.client();
    queue(&client, "q");
    let send = "Action=SendMessage&Version=2012-11-05&MessageBody=x";
    for path in ["/queue/q", "/000000000000/q/", "/sqs/000000000000/q"] {
        let response = client.send("POST", path, &[FORM], send.as_bytes());
        assert!(response.with(200).text().contains("<MessageId>"), "{path}");
    }
    let signed = (
        "authorization",
        "AWS4-HMAC-SHA256 Credential=any/20260101/us-east-1/sqs/aws4_request, \
         SignedHeaders=host, Signature=00",
    );
    let named = format!("{send}&QueueUrl={}", url("q"));
    let post =
        |path: &str, headers: &[(&str, &str)]| client.send("POST", path, headers, named.as_bytes());
    post("/sqs/", &[FORM]).expect(200);
    post("/sqs", &[FORM, signed]).expect(200);
    client.get(&format!("/sqs?{named}")).expect(200);
    assert_eq!(counter(&client, "q", "ready"), 6);

    let missing = client.send("POST", "/queue/missing", &[FORM], send.as_bytes());
    assert!(missing.with(400).text().contains("NonExistentQueue</Code>"));
    let bare = client.get("/000000000000/q").with(404).text();
    assert_eq!(bare.trim(), "<UnknownOperationException/>");
    for mistyped in ["/v1/queus/", "/queues/q/messages"] {
        post(mistyped, &[FORM]).refused(404, "not_found");
    }
}

#[test]
fn lists_may_be_null_or_have_one_item_without_a_number() {
    let broker = Broker::start();
    let client = broker.client();
    let input = json!({"QueueName": "q", "Attributes": null, "tags": []});
    client.sqs("CreateQueue", &input).expect(200);
    let get = |query: &str| {
        let (path, accept) = (format!("/000000000000/q?{query}"), "application/json");
        let response = client.send("GET", &path, &[("accept", accept)], b"");
        response.with(200).json()
    };
    get("Action=SetQueueAttributes&Attribute.Name=VisibilityTimeout&Attribute.Value=35");
    get("Action=TagQueue&Tag.Key=team&Tag.Value=a");
    let tags = call(&client, "ListQueueTags", "q", json!({}));
    assert_eq!(tags["Tags"], json!({"team": "a"}));
    let shown = get("Action=GetQueueAttributes&AttributeName=VisibilityTimeout");
    assert_eq!(
        shown["GetQueueAttributesResponse"]["GetQueueAttributesResult"]["Attributes"],
        json!([{"Name": "VisibilityTimeout", "Value": "35"}])
    );

    let input = json!({"MessageBody": "x", "MessageAttributes": null});
    call(&client, "SendMessage", "q", input);
    let received = get("Action=ReceiveMessage&AttributeName=ApproximateReceiveCount");
    let result = &received["ReceiveMessageResponse"]["ReceiveMessageResult"];
    assert_eq!(result["Messages"][0]["Body"], "x");
    assert_eq!(result["messages"][0]["Body"], "x");
    assert_eq!(
        result["messages"][0]["Attributes"],
        json!([{"Name": "ApproximateReceiveCount", "Value": "1"}])
    );
}

#[test]
fn a_dead_letter_keeps_the_time_of_its_first_receive() {
    let broker = Broker::start();
    let client = broker.client();
    for kind in ["standard", "fifo"] {
        let dead = format!("{kind}-dead");
        queue_with(&client, &dead, &json!({ "kind": kind }));
        let config = json!({"kind": kind, "dead_letter": {"queue": dead, "max_receives": 1}});
        queue_with(&client, kind, &config);
        let mut input = json!({"MessageBody": "x", "MessageGroupId": "g"});
        if kind == "fifo" {
            input["MessageDeduplicationId"] = "d".into();
        }
        call(&client, "SendMessage", kind, input);
        let first = receive(&client, kind, 1);
        let letter = receive(&client, &dead, 60);
        let name = "ApproximateFirstReceiveTimestamp";
        assert!(first["Attributes"][name].is_string(), "{first}");
        assert_eq!(letter["Attributes"][name], first["Attributes"][name]);
        if kind == "fifo" {
            let id = &letter["Attributes"]["MessageDeduplicationId"];
            assert_eq!(id, &first["MessageId"]);
        }
    }
}

#[test]
fn visibility_can_be_changed_after_the_timeout_until_the_message_is_deleted() {
    let broker = Broker::start();
    let client = broker.client();
    queue(&client, "q");
    call(&client, "SendMessage", "q", json!({"MessageBody": "x"}));
    let handle = receive(&client, "q", 1)["ReceiptHandle"].take();
    await_counter(&client, "q", "ready", 1, Duration::from_secs(60));
    let input = json!({"QueueUrl": url("q"), "ReceiptHandle": handle, "VisibilityTimeout": 600});
    client.sqs("ChangeMessageVisibility", &input).expect(200);
    assert_eq!(counter(&client, "q", "leased"), 1);
    client.sqs("DeleteMessage", &input).expect(200);
    let refusal = client.sqs("ChangeMessageVisibility", &input);
    assert!(refusal.with(400).text().contains("Message does not exist"));
}

#[test]
fn names_of_message_attributes_may_have_any_letters() {
    let broker = Broker::start();
    let client = broker.client();
    queue(&client, "q");
    let input = |name: &str| {
        let attributes = json!({ name: {"DataType": "String", "StringValue": "ü\n"} });
        json!({"QueueUrl": url("q"), "MessageBody": "x", "MessageAttributes": attributes})
    };
    client.sqs("SendMessage", &input("a§b")).expect(400);
    client.sqs("SendMessage", &input("größe")).expect(200);
    let received = receive(&client, "q", 60);
    assert_eq!(
        received["MessageAttributes"],
        input("größe")["MessageAttributes"]
    );
}

#[test]
fn errors_about_handles_and_permissions_have_the_texts_of_sqs() {
    let broker = Broker::start();
    let client = broker.client();
    queue(&client, "q");
    let error = |action: &str, mut input: Value| {
        input["QueueUrl"] = url("q").into();
        let response = client.sqs(action, &input).json();
        response["message"].as_str().expect("an error").to_owned()
    };
    assert_eq!(
        error("DeleteMessage", json!({"ReceiptHandle": "garbage"})),
        "The input receipt handle \"garbage\" is not a valid receipt handle."
    );
    assert_eq!(
        error("DeleteMessage", json!({"ReceiptHandle": "no base64"})),
        "The input receipt handle is invalid."
    );
    let grant = |action: &str| json!({"Label": "a", "AWSAccountIds": ["111111111111"], "Actions": [action]});
    assert!(error("AddPermission", grant("Fly")).ends_with("list of valid actions."));
    assert!(error("AddPermission", grant("DeleteQueue")).contains("Only the queue owner"));
    let remove = || error("RemovePermission", json!({"Label": "b"}));
    assert!(remove().ends_with("can't find label."));
    call(&client, "AddPermission", "q", grant("SendMessage"));
    assert!(remove().ends_with("can't find label on existing policy."));
    let input = json!({"AttributeNames": ["Policy"]});
    let shown = call(&client, "GetQueueAttributes", "q", input);
    let policy = shown["Attributes"]["Policy"].as_str().expect("a policy");
    assert!(policy.contains(r#""Version":"2008-10-17""#), "{policy}");
}
