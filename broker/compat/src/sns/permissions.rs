//! Who else may use a topic.

use millrace_model::Name;
use millrace_model::auth::access::PolicyOwner;
use serde_json::{Value, json};

use super::fault;
use crate::aws::action::Output;
use crate::aws::call::Call;
use crate::aws::fault::Fault;
use crate::aws::permissions::{Guarded, Request, Words};

const WORDS: &Words = &Words {
    prefix: "SNS",
    shared: &[
        "AddPermission",
        "DeleteTopic",
        "GetTopicAttributes",
        "ListSubscriptionsByTopic",
        "Publish",
        "Receive",
        "RemovePermission",
        "SetTopicAttributes",
        "Subscribe",
    ],
    unknown: |_| fault::parameter("Policy statement action out of service scope!"),
    exists: |_| fault::parameter("Statement already exists"),
    missing: None,
    wrong: |why| fault::parameter(format!("Policy Reason: {why}")),
    empty: default,
};

/// The policy that AWS gives to a new topic. It says that the account may use its own topic.
pub(super) fn default(call: &Call, arn: &str) -> Value {
    let actions = [
        "SNS:GetTopicAttributes",
        "SNS:SetTopicAttributes",
        "SNS:AddPermission",
        "SNS:RemovePermission",
        "SNS:DeleteTopic",
        "SNS:Subscribe",
        "SNS:ListSubscriptionsByTopic",
        "SNS:Publish",
    ];
    let statement = json!({
        "Sid": "__default_statement_ID",
        "Effect": "Allow",
        "Principal": { "AWS": "*" },
        "Action": actions,
        "Resource": arn,
        "Condition": { "StringEquals": { "AWS:SourceOwner": call.settings.account } },
    });
    json!({ "Version": "2008-10-17", "Id": "__default_policy_ID", "Statement": [statement] })
}

/// The policy of a topic.
pub(super) fn of(call: &Call, name: Name) -> Guarded<'_> {
    Guarded {
        call,
        words: WORDS,
        arn: call.topic_arn(name.as_str()),
        owner: PolicyOwner::Topic(name),
    }
}

fn asked<'a>(call: &'a Call, request: &Request) -> Result<Guarded<'a>, Fault> {
    let name = call.topic_of("TopicArn", request.topic_arn.as_deref())?;
    Ok(of(call, Name::new(name).map_err(|_| fault::no_topic())?))
}

/// `AddPermission`.
pub(super) async fn add(call: &Call) -> Result<Output, Fault> {
    let request: Request = call.input()?;
    asked(call, &request)?.add(&request).await?;
    Ok(Output::nothing())
}

/// `RemovePermission`.
pub(super) async fn remove(call: &Call) -> Result<Output, Fault> {
    let request: Request = call.input()?;
    asked(call, &request)?.remove(&request).await?;
    Ok(Output::nothing())
}
