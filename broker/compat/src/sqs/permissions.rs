//! Who else may use a queue.

use millrace_model::Name;
use millrace_model::access::PolicyOwner;
use serde_json::json;

use crate::aws::action::Output;
use crate::aws::call::{Call, missing_queue};
use crate::aws::fault::{Fault, Kind};
use crate::aws::permissions::{Guarded, Request, Words};

/// Most actions of a statement.
const ACTIONS_MAX: usize = 7;

/// Actions that exist, and that `AddPermission` cannot grant.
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

const WORDS: &Words = &Words {
    prefix: "SQS",
    shared: &[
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
    unknown: |action| {
        let reason = if OWNER_ACTIONS.contains(&action) {
            "Only the queue owner is allowed to invoke this action."
        } else {
            "Please refer to the appropriate WSDL for a list of valid actions."
        };
        Fault::parameter(format!(
            "Value SQS:{action} for parameter ActionName is invalid. Reason: {reason}"
        ))
    },
    exists: |label| wrong_label(label, "Already exists."),
    missing: Some(|label| wrong_label(label, "can't find label on existing policy.")),
    wrong: |why| {
        let message = format!("Invalid value for the parameter Policy. Reason: {why}");
        Fault::new(&Kind::ATTRIBUTE_VALUE, message)
    },
    empty: |_, arn| {
        let id = format!("{arn}/SQSDefaultPolicy");
        json!({ "Version": "2008-10-17", "Id": id, "Statement": [] })
    },
};

fn wrong_label(label: &str, reason: &str) -> Fault {
    let message = format!("Value {label} for parameter Label is invalid. Reason: {reason}");
    Fault::parameter(message)
}

/// The policy of a queue.
pub(super) fn of(call: &Call, name: Name) -> Guarded<'_> {
    Guarded {
        call,
        words: WORDS,
        arn: call.queue_arn(name.as_str()),
        owner: PolicyOwner::Queue(name),
    }
}

fn asked<'a>(call: &'a Call, request: &Request) -> Result<Guarded<'a>, Fault> {
    let name = call.queue_name(request.queue_url.as_deref())?;
    Ok(of(call, Name::new(name).map_err(|_| missing_queue())?))
}

/// `AddPermission`.
pub(super) async fn add(call: &Call) -> Result<Output, Fault> {
    let request: Request = call.input()?;
    let guarded = asked(call, &request)?;
    check(&request)?;
    guarded.add(&request).await?;
    Ok(Output::nothing())
}

/// `RemovePermission`.
pub(super) async fn remove(call: &Call) -> Result<Output, Fault> {
    let request: Request = call.input()?;
    let guarded = asked(call, &request)?;
    let (service, principal) = (call.service(), call.principal);
    if let Err(denied) = service
        .auth()
        .resource_policy(principal, &guarded.owner)
        .await
        && denied.code() == "policy_not_found"
    {
        return Err(wrong_label(&request.label, "can't find label."));
    }
    guarded.remove(&request).await?;
    Ok(Output::nothing())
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
