//! SQS `AddPermission` and `RemovePermission`.

use millrace_model::Name;
use millrace_model::auth::access::PolicyOwner;
use serde_json::json;

use crate::aws::action::Output;
use crate::aws::call::{Call, missing_queue};
use crate::aws::fault::{Fault, Kind};
use crate::aws::permissions::{PolicyDialect, PolicyEditor, Request};

/// The maximum number of actions of a statement.
const ACTIONS_MAX: usize = 7;

/// Valid SQS actions that `AddPermission` cannot grant.
const OWNER_ACTIONS: [&str; 12] = [
    "AddPermission",
    "CancelMessageMoveTask",
    "CreateQueue",
    "DeleteQueue",
    "ListMessageMoveTasks",
    "ListQueueTags",
    "ListQueues",
    "RemovePermission",
    "SetQueueAttributes",
    "StartMessageMoveTask",
    "TagQueue",
    "UntagQueue",
];

const DIALECT: &PolicyDialect = &PolicyDialect {
    prefix: "SQS",
    grantable: &[
        "*",
        "ChangeMessageVisibility",
        "DeleteMessage",
        "GetQueueAttributes",
        "GetQueueUrl",
        "ListDeadLetterSourceQueues",
        "PurgeQueue",
        "ReceiveMessage",
        "SendMessage",
    ],
    unknown_action: |action| {
        let reason = if OWNER_ACTIONS.contains(&action) {
            "Only the queue owner is allowed to invoke this action."
        } else {
            "Please refer to the appropriate WSDL for a list of valid actions."
        };
        Fault::value("ActionName", format!("SQS:{action}"), reason)
    },
    duplicate_label: |label| Fault::value("Label", label, "Already exists."),
    unknown_label: Some(|label| {
        Fault::value("Label", label, "can't find label on existing policy.")
    }),
    invalid_document: |why| {
        let message = format!("Invalid value for the parameter Policy. Reason: {why}");
        Fault::new(&Kind::ATTRIBUTE_VALUE, message)
    },
    default_document: |_, arn| {
        let id = format!("{arn}/SQSDefaultPolicy");
        json!({ "Version": "2008-10-17", "Id": id, "Statement": [] })
    },
};

pub(super) fn editor(call: &Call, name: Name) -> PolicyEditor<'_> {
    PolicyEditor {
        call,
        dialect: DIALECT,
        arn: call.queue_arn(name.as_str()),
        owner: PolicyOwner::Queue(name),
    }
}

fn requested_editor<'a>(call: &'a Call, request: &Request) -> Result<PolicyEditor<'a>, Fault> {
    let name = call.queue_name(request.queue_url.as_deref())?;
    Ok(editor(call, Name::new(name).map_err(|_| missing_queue())?))
}

/// `AddPermission`.
pub(super) async fn add(call: &Call) -> Result<Output, Fault> {
    let request: Request = call.input()?;
    let editor = requested_editor(call, &request)?;
    check(&request)?;
    editor.add(&request).await?;
    Ok(Output::empty())
}

/// `RemovePermission`.
pub(super) async fn remove(call: &Call) -> Result<Output, Fault> {
    let request: Request = call.input()?;
    let editor = requested_editor(call, &request)?;
    let policy = call.auth().resource_policy(call.principal, &editor.owner);
    let policy = policy.await;
    if policy.is_err_and(|error| error.code() == "policy_not_found") {
        return Err(Fault::value("Label", &request.label, "can't find label."));
    }
    editor.remove(&request).await?;
    Ok(Output::empty())
}

fn check(request: &Request) -> Result<(), Fault> {
    let count = request.actions.len();
    if count == 0 {
        return Err(Fault::missing("Actions"));
    }
    if request.accounts.is_empty() {
        let message = "Value [] for parameter PrincipalId is invalid. Reason: Unable to verify.";
        return Err(Fault::parameter(message));
    }
    if count > ACTIONS_MAX {
        let message = format!("{count} Actions were found, maximum allowed is {ACTIONS_MAX}.");
        return Err(Fault::new(&Kind::OVER_LIMIT, message));
    }
    Ok(())
}
