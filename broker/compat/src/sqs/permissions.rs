//! Who else may use a queue.

use millrace_model::Name;
use millrace_model::auth::access::PolicyOwner;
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
        Fault::value("ActionName", format!("SQS:{action}"), reason)
    },
    exists: |label| Fault::value("Label", label, "Already exists."),
    missing: Some(|label| Fault::value("Label", label, "can't find label on existing policy.")),
    wrong: |why| {
        let message = format!("Invalid value for the parameter Policy. Reason: {why}");
        Fault::new(&Kind::ATTRIBUTE_VALUE, message)
    },
    empty: |_, arn| {
        let id = format!("{arn}/SQSDefaultPolicy");
        json!({ "Version": "2008-10-17", "Id": id, "Statement": [] })
    },
};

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
    let policy = call.auth().resource_policy(call.principal, &guarded.owner);
    let policy = policy.await;
    if policy.is_err_and(|it| it.code() == "policy_not_found") {
        return Err(Fault::value("Label", &request.label, "can't find label."));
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
