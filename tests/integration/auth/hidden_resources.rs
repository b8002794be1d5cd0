//! The compatible protocols refuse a caller without rights with the same error, whether or not the
//! resource exists.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use millrace_tests::{Broker, Client};
use serde_json::json;

use crate::scene::{create_token, queue, queue_with, subscribe, topic};

/// Actions of SQS, each of which takes what [`Stranger::sqs`] names.
const SQS: [&str; 23] = [
    "AddPermission",
    "CancelMessageMoveTask",
    "ChangeMessageVisibility",
    "ChangeMessageVisibilityBatch",
    "CreateQueue",
    "DeleteMessage",
    "DeleteMessageBatch",
    "DeleteQueue",
    "GetQueueAttributes",
    "GetQueueUrl",
    "ListDeadLetterSourceQueues",
    "ListMessageMoveTasks",
    "ListQueueTags",
    "ListQueues",
    "PurgeQueue",
    "ReceiveMessage",
    "RemovePermission",
    "SendMessage",
    "SendMessageBatch",
    "SetQueueAttributes",
    "StartMessageMoveTask",
    "TagQueue",
    "UntagQueue",
];

/// Actions of SNS, as [`Stranger::sns`] asks for them.
const SNS: [&str; 17] = [
    "AddPermission",
    "CreateTopic",
    "DeleteTopic",
    "GetSubscriptionAttributes",
    "GetTopicAttributes",
    "ListSubscriptions",
    "ListSubscriptionsByTopic",
    "ListTagsForResource",
    "ListTopics",
    "Publish",
    "RemovePermission",
    "SetSubscriptionAttributes",
    "SetTopicAttributes",
    "Subscribe",
    "TagResource",
    "Unsubscribe",
    "UntagResource",
];

/// Actions of CMQ, as [`Stranger::cmq`] asks for them.
const CMQ: [&str; 25] = [
    "BatchDeleteMessage",
    "BatchPublishMessage",
    "BatchReceiveMessage",
    "BatchSendMessage",
    "ClearSubscriptionFilterTags",
    "CreateQueue",
    "CreateTopic",
    "DeleteMessage",
    "DeleteQueue",
    "DeleteTopic",
    "GetQueueAttributes",
    "GetSubscriptionAttributes",
    "GetTopicAttributes",
    "ListQueue",
    "ListSubscriptionByTopic",
    "ListTopic",
    "PublishMessage",
    "ReceiveMessage",
    "RewindQueue",
    "SendMessage",
    "SetQueueAttributes",
    "SetSubscriptionAttributes",
    "SetTopicAttributes",
    "Subscribe",
    "Unsubscribe",
];

/// A user with few rights, or none.
struct Stranger {
    client: Client,
    authorization: String,
}

impl Stranger {
    /// A new user with these statements.
    fn new(client: &Client, name: &str, statements: &serde_json::Value) -> Self {
        let policy = json!({ "statements": statements });
        let policies = match statements.as_array().is_some_and(Vec::is_empty) {
            true => json!([]),
            false => {
                let path = format!("/v1/policies/{name}");
                client.create(&path, &policy);
                json!([name])
            }
        };
        let path = format!("/v1/users/{name}");
        let user = json!({ "policies": policies });
        client.create(&path, &user);
        Self {
            client: client.clone(),
            authorization: format!("Bearer {}", create_token(client, name)),
        }
    }

    /// What is answered, without the names of the request and its id.
    fn ask(&self, path: &str, headers: &[(&str, &str)], body: &str, name: &str) -> String {
        let own = [("authorization", self.authorization.as_str())];
        let headers = [&own[..], headers].concat();
        let answer = self.client.send("POST", path, &headers, body.as_bytes());
        let id = answer.header("x-request-id").expect("an id").to_owned();
        let text = answer.text().replace(&id, "ID").replace(name, "NAME");
        format!("{} {text}", answer.status)
    }

    fn sqs(&self, action: &str, name: &str) -> String {
        let arn = format!("arn:aws:sqs:us-east-1:000000000000:{name}");
        let handle = format!(r#"{{"taskId":"1","sourceArn":"{arn}"}}"#);
        let entry = json!({
            "Id": "1", "MessageBody": "x", "ReceiptHandle": "x", "VisibilityTimeout": 1,
        });
        let body = json!({
            "QueueName": name, "QueueUrl": name, "SourceArn": arn, "DestinationArn": arn,
            "TaskHandle": STANDARD.encode(handle), "Entries": [entry], "MessageBody": "x",
            "ReceiptHandle": "x", "VisibilityTimeout": 1, "Tags": {"a": "b"}, "TagKeys": ["a"],
            "Attributes": {"VisibilityTimeout": "5"}, "Label": "a", "AWSAccountIds": ["1"],
            "Actions": ["SendMessage"],
        });
        let target = format!("AmazonSQS.{action}");
        let headers = [
            ("x-amz-target", target.as_str()),
            ("content-type", "application/x-amz-json-1.0"),
        ];
        self.ask("/", &headers, &body.to_string(), name)
    }

    /// Subscribes the queue `to`, if that is what the action does.
    fn sns(&self, action: &str, (name, to): (&str, &str)) -> String {
        let arn = format!("arn:aws:sns:us-east-1:000000000000:{name}");
        let queue = format!("arn:aws:sqs:us-east-1:000000000000:{to}");
        let body = format!(
            "Action={action}&Version=2010-03-31&Name={name}&TopicArn={arn}&ResourceArn={arn}&\
             SubscriptionArn={arn}:all&Protocol=sqs&Endpoint={queue}&Message=x&Label=a&\
             AWSAccountId.member.1=1&ActionName.member.1=Publish&AttributeName=DisplayName&\
             AttributeValue=x&TagKeys.member.1=a&Tags.member.1.Key=a&Tags.member.1.Value=b"
        );
        let headers = [("content-type", "application/x-www-form-urlencoded")];
        let told = self.ask("/", &headers, &body, name);
        told.replace(to, "TO")
    }

    fn cmq(&self, action: &str, name: &str) -> String {
        let body = format!(
            "Action={action}&queueName={name}&topicName={name}&subscriptionName=all&\
             protocol=queue&endpoint={name}&msgBody=x&msgBody.1=x&receiptHandle=x&\
             receiptHandle.1=x&startConsumeTime=1&numOfMsg=1"
        );
        let headers = [("content-type", "application/x-www-form-urlencoded")];
        self.ask("/v2/index.php", &headers, &body, name)
    }
}

/// A broker that refuses as SQS does, with a queue `zebra` that takes dead letters, a topic `zebra`
/// with a subscription `all`, and a queue `quagga` that was deleted just now.
fn broker() -> Broker {
    let broker = Broker::start_with_flags(&["--aws-strict=true"]);
    let client = broker.client();
    ["zebra", "quagga"].iter().for_each(|it| queue(&client, it));
    let dead_letter = json!({"queue": "zebra", "max_receives": 1});
    queue_with(&client, "source", &json!({ "dead_letter": dead_letter }));
    queue_with(&client, "okapi", &json!({"kind": "fifo"}));
    topic(&client, "zebra");
    subscribe(&client, "zebra", "all", &json!({"to": {"queue": "zebra"}}));
    client.delete("/v1/queues/quagga").expect(204);
    broker
}

#[test]
fn a_hidden_resource_is_refused_like_a_missing_one() {
    let broker = broker();
    let nobody = Stranger::new(&broker.client(), "nobody", &json!([]));
    for action in SQS {
        let told = nobody.sqs(action, "zebra");
        assert!(told.starts_with('4'), "{action}: {told}");
        assert_eq!(told, nobody.sqs(action, "quagga"), "{action}");
    }
    for action in SNS {
        let told = nobody.sns(action, ("zebra", "zebra"));
        assert!(told.starts_with('4'), "{action}: {told}");
        assert_eq!(told, nobody.sns(action, ("quagga", "quagga")), "{action}");
    }
    for action in CMQ {
        let told = nobody.cmq(action, "zebra");
        assert!(!told.contains(r#""code":0,"#), "{action}: {told}");
        assert_eq!(told, nobody.cmq(action, "quagga"), "{action}");
    }
}

#[test]
fn whoever_may_subscribe_learns_nothing_of_queues_that_are_closed_to_the_topic() {
    let broker = broker();
    let statements = json!([{
        "actions": ["topic:get", "subscription:*"],
        "resources": ["topic/*", "subscription/*"],
    }]);
    let reader = Stranger::new(&broker.client(), "reader", &statements);
    let told = reader.sns("Subscribe", ("zebra", "okapi"));
    assert!(told.starts_with("403"), "{told}");
    assert_eq!(told, reader.sns("Subscribe", ("zebra", "quagga")));
}
