//! The conversion of policies of queues and topics.

#![allow(clippy::unwrap_used)]

use millrace_model::base::name::Name;
use serde_json::json;

use super::*;

const OWN: &str = "000000000000";

/// The statements for a queue called `work`, of one statement with these fields in place of
/// those that let everybody send.
fn with(fields: &Value) -> Result<Value, String> {
    let mut statement = json!({
        "Sid": "x", "Effect": "Allow", "Principal": "*", "Action": "sqs:SendMessage",
        "Resource": "arn:aws:sqs:eu-west-1:000000000000:work",
    });
    let fields = fields.as_object().unwrap().clone();
    statement.as_object_mut().unwrap().extend(fields);
    let owner = PolicyOwner::Queue(Name::new("work").unwrap());
    let document = json!({ "Version": "2012-10-17", "Statement": statement });
    resource_statements(&document, &owner, OWN).map(|it| json!(it))
}

fn principals(fields: &Value) -> Value {
    let mut statements = with(fields).unwrap();
    statements[0]["principals"].take()
}

#[test]
fn a_converted_queue_policy_keeps_its_meaning() {
    let condition = json!({ "IpAddress": { "aws:SourceIp": "10.0.0.0/8" } });
    let fields = json!({
        "Effect": "Deny",
        "Principal": { "AWS": [
            "arn:aws:iam::000000000000:user/teams/ann", "arn:aws:iam::111111111111:user/bob",
        ] },
        "Action": ["SQS:Receive*", "sqs:DeleteMessage"],
        "Condition": condition,
    });
    let expected = json!([{
        "effect": "deny",
        "principals": ["user/111111111111:bob", "user/ann"],
        "actions": ["queue:ack", "queue:peek", "queue:receive", "queue:reject"],
        "from": ["10.0.0.0/8"],
    }]);
    assert_eq!(with(&fields), Ok(expected));
    assert_eq!(
        with(&json!({ "Action": "*", "Effect": "Deny" })).unwrap()[0]["actions"],
        json!(["queue:*"])
    );
}

#[test]
fn accounts_are_left_to_their_own_policies() {
    let own = json!({ "AWS": OWN });
    assert_eq!(with(&json!({ "Principal": own })), Ok(json!([])));
    let denied = json!({ "Principal": own, "Effect": "Deny" });
    assert_eq!(principals(&denied), json!(["*"]));
    let other = json!({ "Principal": { "AWS": "arn:aws:iam::111111111111:root" } });
    assert_eq!(principals(&other), json!(["account/111111111111"]));
    let owner = json!({ "StringEquals": { "AWS:SourceOwner": OWN } });
    assert_eq!(with(&json!({ "Condition": owner })), Ok(json!([])));
}

#[test]
fn topics_are_let_in_by_their_arns() {
    let service = json!({ "Service": "sns.amazonaws.com" });
    assert_eq!(
        principals(&json!({ "Principal": service })),
        json!(["topic/*"])
    );
    let arns = [
        "arn:aws:sns:x:000000000000:news-*",
        "arn:aws:sns:x:111111111111:sales",
        "arn:aws:s3:::pictures",
    ];
    let condition = json!({ "ArnLike": { "aws:SourceArn": arns } });
    for principal in [service, json!("*")] {
        let fields = json!({ "Principal": principal, "Condition": condition });
        assert_eq!(
            principals(&fields),
            json!(["topic/111111111111:sales", "topic/news-*"])
        );
    }
    let s3 = json!({ "Service": "s3.amazonaws.com" });
    assert_eq!(with(&json!({ "Principal": s3 })), Ok(json!([])));
}

#[test]
fn the_source_account_is_the_account_of_the_topic() {
    const OTHER: &str = "111111111111";
    let let_in = |account: &str, arns: &[&str]| {
        let mut condition = json!({ "StringEquals": { "aws:SourceAccount": account } });
        if !arns.is_empty() {
            condition["ArnLike"] = json!({ "aws:SourceArn": arns });
        }
        principals(&json!({ "Condition": condition }))
    };
    let both = [
        "arn:aws:sns:x:000000000000:news",
        "arn:aws:sns:x:111111111111:sales",
    ];
    assert_eq!(let_in(OWN, &both), json!(["topic/news"]));
    let sales = json!(["topic/111111111111:sales"]);
    assert_eq!(let_in(OTHER, &both), sales);
    assert_eq!(let_in(OTHER, &["arn:aws:sns:*:*:sales"]), sales);
    assert_eq!(let_in(OWN, &[]), json!(["topic/*"]));
    assert_eq!(let_in(OTHER, &[]), json!(["topic/111111111111:*"]));
}

fn denied(condition: &Value) -> Value {
    let mut statements = with(&json!({ "Effect": "Deny", "Condition": condition })).unwrap();
    let mut statement = statements[0].take();
    if let Some(fields) = statement.as_object_mut() {
        fields.retain(|name, _| name != "effect" && name != "actions");
    }
    statement
}

#[test]
fn the_transport_condition_is_read_in_all_its_forms() {
    for (operator, value) in [
        ("Bool", json!("false")),
        ("Bool", json!(false)),
        ("Bool", json!(["False"])),
        ("BoolIfExists", json!("false")),
        ("StringEquals", json!("false")),
        ("StringNotEquals", json!("true")),
        ("ForAnyValue:Bool", json!("false")),
    ] {
        let condition = json!({ operator: { "aws:SecureTransport": value } });
        let expected = json!({ "principals": ["*"], "tls": false });
        assert_eq!(denied(&condition), expected, "{condition}");
    }
    let both = json!({ "Bool": { "aws:SecureTransport": ["true", "false"] } });
    assert_eq!(denied(&both), json!({ "principals": ["*"] }));
    let allowed = with(&json!({ "Condition": { "Bool": { "aws:SecureTransport": "true" } } }));
    assert_eq!(allowed.unwrap()[0]["tls"], true);
}

#[test]
fn negated_conditions_of_a_deny_become_exceptions() {
    let everybody_but =
        |except: &[&str]| json!({ "principals": ["*", "topic/*:*"], "except": except });
    let topic = json!({ "aws:SourceArn": "arn:aws:sns:x:000000000000:news" });
    let admins = json!({ "aws:PrincipalArn": [
        "arn:aws:iam::000000000000:user/ops-*",
        "arn:aws:iam::000000000000:user/admins/*",
        "arn:aws:iam::000000000000:role/deploy",
    ] });
    let organization = json!({ "aws:PrincipalOrgID": "o-1" });
    for (condition, expected) in [
        (
            json!({ "ArnNotLike": topic }),
            everybody_but(&["topic/news"]),
        ),
        (
            json!({ "StringNotLike": admins }),
            everybody_but(&["user/ops-*"]),
        ),
        (
            json!({ "ArnNotEquals": topic, "StringNotLike": admins }),
            everybody_but(&["topic/news", "user/ops-*"]),
        ),
        (
            json!({
                "StringNotEqualsIfExists": organization,
                "BoolIfExists": { "aws:PrincipalIsAWSService": "false" },
            }),
            json!({ "principals": ["*"], "except": ["topic/*:*", "user/*"] }),
        ),
        (
            json!({ "ArnEquals": topic }),
            json!({ "principals": ["topic/news"] }),
        ),
        (
            json!({ "NotIpAddress": { "aws:SourceIp": "10.0.0.0/8" } }),
            json!({ "principals": ["*", "topic/*:*"], "not_from": ["10.0.0.0/8"] }),
        ),
        (
            json!({ "StringNotEquals": { "aws:SourceVpce": "vpce-1" } }),
            json!({ "principals": ["*", "topic/*:*"] }),
        ),
    ] {
        assert_eq!(denied(&condition), expected, "{condition}");
    }
}

#[test]
fn a_missing_key_never_satisfies_an_allow() {
    let topic = json!({ "aws:SourceArn": "arn:aws:sns:x:000000000000:news" });
    for operator in [
        "ForAnyValue:ArnEquals",
        "ForAllValues:ArnEquals",
        "ArnLikeIfExists",
    ] {
        let fields = json!({ "Condition": { operator: topic } });
        assert_eq!(principals(&fields), json!(["topic/news"]), "{operator}");
    }
}

#[test]
fn statements_that_apply_to_no_request_are_left_out() {
    let other = "arn:aws:sqs:x:000000000000:other";
    for fields in [
        json!({ "Resource": other }),
        json!({ "Resource": other, "Effect": "Deny" }),
        json!({ "Resource": "arn:aws:s3:::pictures", "Action": "s3:GetObject" }),
        json!({ "Action": "sqs:SendMessageBatch" }),
        json!({ "Action": "sqs:TagQueue" }),
        json!({ "Principal": null }),
        json!({ "Principal": { "Federated": "x" } }),
        json!({ "Principal": { "AWS": "arn:aws:iam::000000000000:role/x" } }),
        json!({ "Condition": { "StringEquals": { "aws:PrincipalOrgID": "o-1" } } }),
        json!({ "Condition": { "StringEquals": { "aws:SourceVpce": "vpce-1" } } }),
        json!({ "Condition": { "StringLike": { "aws:PrincipalTag/team": "*" } } }),
    ] {
        assert_eq!(with(&fields), Ok(json!([])), "{fields}");
    }
    let short = json!({ "Resource": "arn:aws:sqs:*", "Effect": "Deny" });
    assert_eq!(principals(&short), json!(["*"]));
}

#[test]
fn an_unsupported_resource_policy_element_is_refused_by_name() {
    let deny_if = |condition: Value| json!({ "Effect": "Deny", "Condition": condition });
    let role = json!({ "AWS": "arn:aws:iam::000000000000:role/x" });
    for (fields, word) in [
        (json!({ "NotPrincipal": "*" }), "NotPrincipal"),
        (json!({ "Action": "sqs:Fly" }), "sqs:Fly"),
        (json!({ "Action": "sns:Publish" }), "sns:Publish"),
        (
            json!({ "Effect": "Deny", "Resource": "work" }),
            "not an ARN",
        ),
        (json!({ "Effect": "Deny", "Principal": role }), "role/x"),
        (
            json!({ "Principal": { "AWS": "arn:aws:iam::000000000000:user/*" } }),
            "user/*",
        ),
        (
            json!({ "Condition": { "DateLessThan": { "aws:CurrentTime": "2030" } } }),
            "CurrentTime",
        ),
        (
            json!({ "Condition": { "ArnNotLike": { "aws:SourceArn": "arn:aws:sns:x:1:y" } } }),
            "ArnNotLike",
        ),
        (
            deny_if(json!({ "Bool": { "aws:SecureTransport": "no" } })),
            "true or false",
        ),
        (
            deny_if(json!({ "StringEquals": { "aws:PrincipalOrgID": "o-1" } })),
            "OrgID",
        ),
        (
            deny_if(json!({ "StringEquals": { "sns:Protocol": "http" } })),
            "sns:Protocol",
        ),
        (
            deny_if(json!({ "ArnLike": { "aws:SourceArn": "arn:aws:sns:*:*:y" } })),
            "wildcard",
        ),
        (
            deny_if(json!({ "ArnLike": { "aws:SourceArn": "arn:*" } })),
            "arn:*",
        ),
    ] {
        let why = with(&fields).expect_err("no equal");
        assert!(why.contains(word), "{why}");
    }
}
