//! The conditions in the policies that AWS recommends for queues and topics are enforced.

use millrace_tests::{Broker, TestResponse, assert_contains};
use serde_json::{Value, json};

use super::caller::{Caller, allow};
use crate::scene::SHOP;

const JSON: (&str, &str) = ("content-type", "application/json");

/// A statement that denies `action` to everybody for whom the condition holds.
fn deny_if(action: &str, condition: &Value) -> Value {
    json!({"Effect": "Deny", "Principal": "*", "Action": action, "Resource": "*", "Condition": condition})
}

fn tls_only(action: &str) -> Value {
    deny_if(action, &json!({"Bool": {"aws:SecureTransport": false}}))
}

fn document(statements: &[Value]) -> String {
    json!({"Version": "2012-10-17", "Statement": statements}).to_string()
}

fn set_queue_policy(caller: &Caller, statements: &[Value]) -> TestResponse {
    let request = json!({"QueueUrl": "q", "Attributes": {"Policy": document(statements)}});
    caller.sqs("SetQueueAttributes", &request)
}

fn set_topic_policy(caller: &Caller, arn: &str, statements: &[Value]) -> TestResponse {
    let policy = document(statements);
    let parameters = format!("TopicArn={arn}&AttributeName=Policy&AttributeValue={policy}");
    caller.sns("SetTopicAttributes", &parameters)
}

/// The statuses of a send through SQS and through the HTTP API.
fn send(caller: &Caller) -> (u16, u16) {
    let sqs = caller.sqs("SendMessage", &json!({"QueueUrl": "q", "MessageBody": "x"}));
    (
        sqs.status,
        caller.post("/v1/queues/q/messages", &json!(1)).status,
    )
}

#[test]
fn a_request_without_tls_is_denied_in_every_protocol() {
    let mut broker = Broker::start();
    let operator = Caller::operator(&broker);
    operator.create("/v1/queues/q", &json!({}));
    operator.create("/v1/topics/t", &json!({}));
    operator.create(
        "/v1/topics/t/subscriptions/s",
        &json!({"to": {"queue": "q"}}),
    );
    let ann = operator.user("ann", &[allow("*", "*")]);
    let statements = [tls_only("sqs:*")];
    set_queue_policy(&operator, &statements).expect(200);
    assert_eq!(send(&ann), (403, 403));
    let claimed = [JSON, ("x-forwarded-proto", "https")];
    let sent = ann.send("POST", "/v1/queues/q/messages", &claimed, Some(b"1"));
    sent.refused(403, "forbidden");

    // A delivery never leaves the broker.
    let arn = "arn:aws:sns:us-east-1:000000000000:t";
    let publish = || ann.sns("Publish", &format!("TopicArn={arn}&Message=x"));
    publish().expect(200);
    assert_eq!(operator.ready("q"), 1);
    set_topic_policy(&operator, arn, &[tls_only("sns:Publish")]).expect(200);
    publish().expect(403);

    broker.kill_and_restart();
    let mut again = Caller::operator(&broker);
    let asked = json!({"QueueUrl": "q", "AttributeNames": ["Policy"]});
    let shown = again.sqs("GetQueueAttributes", &asked).json();
    assert_eq!(shown["Attributes"]["Policy"], document(&statements));
    again.token.clone_from(&ann.token);
    assert_eq!(send(&again), (403, 403));
}

#[test]
fn behind_an_https_proxy_requests_count_as_tls_unless_a_header_denies_it() {
    let broker = Broker::start_with_flags(&["--public-url", "https://broker.test"]);
    let operator = Caller::operator(&broker);
    operator.create("/v1/queues/q", &json!({}));
    let ann = operator.user("ann", &[allow("*", "*")]);
    set_queue_policy(&operator, &[tls_only("sqs:*")]).expect(200);
    assert_eq!(send(&ann), (200, 200));
    for (protocol, status) in [("https", 200), ("http", 403), ("https, HTTP", 403)] {
        let headers = [JSON, ("x-forwarded-proto", protocol)];
        let sent = ann.send("POST", "/v1/queues/q/messages", &headers, Some(b"1"));
        sent.expect(status);
    }
}

#[test]
fn a_queue_that_takes_from_one_topic_refuses_users_and_other_topics() {
    let broker = Broker::start();
    let shop = Caller::operator(&broker).new_account(SHOP, &json!({}));
    shop.create("/v1/queues/q", &json!({}));
    let to_queue = json!({"to": {"queue": "q"}});
    for topic in ["good", "other"] {
        shop.create(&format!("/v1/topics/{topic}"), &json!({}));
    }
    shop.create("/v1/topics/other/subscriptions/s", &to_queue);
    let ann = shop.user("ann", &[allow("*", "*")]);
    let publish = |topic: &str| {
        let published = ann.post(&format!("/v1/topics/{topic}/messages"), &json!(1));
        published.expect(200);
        shop.ready("q")
    };
    assert_eq!(publish("other"), 1);

    let source = json!({"aws:SourceArn": format!("arn:aws:sns:us-east-1:{SHOP}:good")});
    let statements = [
        json!({"Effect": "Allow", "Principal": {"Service": "sns.amazonaws.com"},
            "Action": "sqs:SendMessage", "Condition": {"ForAllValues:ArnEquals": source}}),
        deny_if("sqs:SendMessage", &json!({ "ArnNotLike": source })),
    ];
    set_queue_policy(&shop, &statements).expect(200);
    assert_eq!(send(&ann), (403, 403));
    ann.put("/v1/topics/other/subscriptions/new", &to_queue)
        .refused(403, "forbidden");
    ann.create("/v1/topics/good/subscriptions/s", &to_queue);
    assert_eq!((publish("good"), publish("other")), (2, 2));
    let parked = shop.read("/v1/topics/other/subscriptions/s/parked");
    assert_contains(&parked.to_string(), "destination_denied");

    shop.delete("/v1/queues/q/policy").expect(204);
    assert_eq!(publish("other"), 3);

    // A topic can refuse another topic in the same way.
    shop.create(
        "/v1/topics/other/subscriptions/on",
        &json!({"to": {"topic": "good"}}),
    );
    assert_eq!(publish("other"), 5);
    let denial =
        json!({"effect": "deny", "principals": ["topic/other"], "actions": ["topic:publish"]});
    shop.create("/v1/topics/good/policy", &json!({ "statements": [denial] }));
    assert_eq!(publish("other"), 6);
}

#[test]
fn policy_conditions_allow_only_matching_requests() {
    let broker = Broker::start();
    let operator = Caller::operator(&broker);
    operator.create("/v1/queues/q", &json!({}));
    let ann = operator.user("ann", &[allow("*", "*")]);
    let guest = operator.user("guest", &[allow("topic:list", "*")]);
    let allow_if = |condition: Value| json!({"Effect": "Allow", "Principal": "*", "Action": "sqs:SendMessage", "Condition": condition});
    let deny = |condition: Value| deny_if("sqs:SendMessage", &condition);
    let user =
        |name: &str| json!({"aws:PrincipalArn": format!("arn:aws:iam::000000000000:user/{name}")});
    let elsewhere = |effect: &str| {
        json!({"Effect": effect, "Principal": "*", "Action": "sqs:*",
            "Resource": "arn:aws:sqs:us-east-1:000000000000:other"})
    };
    let topic = json!({"aws:SourceArn": "arn:aws:sns:us-east-1:000000000000:t"});
    let organization = json!({"aws:PrincipalOrgID": "o-1"});
    // The statuses for a user with all rights, and for one without.
    for (statement, expected) in [
        (elsewhere("Allow"), (200, 403)),
        (elsewhere("Deny"), (200, 403)),
        (
            allow_if(json!({ "StringEquals": organization })),
            (200, 403),
        ),
        (
            allow_if(json!({ "ForAllValues:ArnEquals": topic })),
            (200, 403),
        ),
        (
            allow_if(json!({"Bool": {"aws:SecureTransport": "true"}})),
            (200, 403),
        ),
        (allow_if(json!({"ArnLike": user("gu*")})), (200, 200)),
        (deny(json!({ "StringNotEquals": organization })), (200, 403)),
        (deny(json!({"ArnNotEquals": user("ann")})), (200, 403)),
        (deny(json!({"ArnNotEquals": user("guest")})), (403, 403)),
        (
            deny(json!({"NotIpAddress": {"aws:SourceIp": "127.0.0.0/8"}})),
            (200, 403),
        ),
        (
            deny(json!({"NotIpAddress": {"aws:SourceIp": "10.0.0.0/8"}})),
            (403, 403),
        ),
    ] {
        let statements = [statement];
        set_queue_policy(&operator, &statements).expect(200);
        assert_eq!(
            (send(&ann).0, send(&guest).0),
            expected,
            "{}",
            statements[0]
        );
    }

    // The policy that Terraform sets when it destroys the policy of a topic.
    operator.create("/v1/topics/t", &json!({}));
    let arn = "arn:aws:sns:us-east-1:000000000000:t";
    let default = json!({"Effect": "Allow", "Principal": {"AWS": "*"}, "Resource": arn,
        "Action": ["SNS:Publish", "SNS:Receive"],
        "Condition": {"StringEquals": {"AWS:SourceOwner": "000000000000"}}});
    let named =
        json!({"Effect": "Allow", "Principal": "*", "Action": ["SNS:Subscribe", "SNS:Receive"]});
    set_topic_policy(&operator, arn, &[default, named]).expect(200);
    guest
        .post("/v1/topics/t/messages", &json!(1))
        .refused(403, "forbidden");
}

#[test]
fn format_1_refuses_conditions_before_it_creates_anything() {
    let broker = Broker::start_with_flags(&["--format-version-max", "1"]);
    let operator = Caller::operator(&broker);
    let policy = document(&[tls_only("sqs:*")]);
    let request = json!({"QueueName": "q", "Attributes": {"Policy": policy}});
    let refusal = operator.sqs("CreateQueue", &request).with(400).text();
    assert!(refusal.contains("requires format 2"), "{refusal}");
    operator.get("/v1/queues/q").expect(404);
    operator.create("/v1/queues/q", &json!({}));
    for statement in [
        json!({"principals": ["*"], "actions": ["*"], "tls": true}),
        json!({"principals": ["*"], "actions": ["*"], "except": ["user/ann"]}),
        json!({"principals": ["*"], "actions": ["*"], "not_from": ["10.0.0.0/8"]}),
        json!({"principals": ["topic/t"], "actions": ["*"], "effect": "deny"}),
    ] {
        let set = operator.put("/v1/queues/q/policy", &json!({ "statements": [statement] }));
        set.refused(409, "upgrade_first");
    }
    let plain = json!({"Effect": "Allow", "Principal": "*", "Action": "sqs:SendMessage"});
    set_queue_policy(&operator, &[plain]).expect(200);
}
