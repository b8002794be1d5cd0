//! SNS `AddPermission` and `RemovePermission`, and the default policy of a topic.

use millrace_model::Name;
use millrace_model::auth::access::PolicyOwner;
use serde_json::{Value, json};

use super::fault;
use crate::aws::action::Output;
use crate::aws::call::Call;
use crate::aws::fault::Fault;
use crate::aws::permissions::{PolicyDialect, PolicyEditor, Request};

const DIALECT: &PolicyDialect = &PolicyDialect {
    prefix: "SNS",
    grantable: &[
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
    unknown_action: |_| fault::parameter("Policy statement action out of service scope!"),
    duplicate_label: |_| fault::parameter("Statement already exists"),
    unknown_label: None,
    invalid_document: |why| fault::parameter(format!("Policy Reason: {why}")),
    default_document: default,
};

/// Returns the policy that AWS gives a new topic, which allows access from the topic's own account.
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

pub(super) fn editor(call: &Call, name: Name) -> PolicyEditor<'_> {
    PolicyEditor {
        call,
        dialect: DIALECT,
        arn: call.topic_arn(name.as_str()),
        owner: PolicyOwner::Topic(name),
    }
}

fn requested_editor<'a>(call: &'a Call, request: &Request) -> Result<PolicyEditor<'a>, Fault> {
    let name = call.topic_of("TopicArn", request.topic_arn.as_deref())?;
    let name = Name::new(name).map_err(|_| fault::no_topic())?;
    Ok(editor(call, name))
}

/// `AddPermission`.
pub(super) async fn add(call: &Call) -> Result<Output, Fault> {
    let request: Request = call.input()?;
    requested_editor(call, &request)?.add(&request).await?;
    Ok(Output::empty())
}

/// `RemovePermission`.
pub(super) async fn remove(call: &Call) -> Result<Output, Fault> {
    let request: Request = call.input()?;
    requested_editor(call, &request)?.remove(&request).await?;
    Ok(Output::empty())
}
