//! Errors as SNS tells them.

use millrace_model::problem::excerpt;

use crate::aws::batch::ID_BYTES_MAX;
use crate::aws::fault::{Fault, Kind};

const fn kind(code: &'static str, status: u16) -> Kind {
    Kind {
        shape: code,
        code,
        status,
    }
}

const PARAMETER: &Kind = &kind("InvalidParameter", 400);
const ATTRIBUTE: &Kind = &kind("ParameterValueInvalid", 400);
const VALIDATION: &Kind = &kind("ValidationError", 400);
const MISSING: &Kind = &kind("NotFound", 404);
const RESOURCE: &Kind = &kind("ResourceNotFound", 404);
const DENIED: &Kind = &kind("AuthorizationError", 403);
const THROTTLED: &Kind = &kind("Throttled", 429);
const FAILURE: &Kind = &kind("InternalError", 500);
const TAGS: &Kind = &kind("TagLimitExceeded", 400);
pub(super) const BATCH_EMPTY: &Kind = &kind("EmptyBatchRequest", 400);
const BATCH_ID: &Kind = &kind("InvalidBatchEntryId", 400);
pub(super) const BATCH_REPEATS: &Kind = &kind("BatchEntryIdsNotDistinct", 400);
pub(super) const BATCH_TOO_LONG: &Kind = &kind("BatchRequestTooLong", 400);
pub(super) const BATCH_TOO_MANY: &Kind = &kind("TooManyEntriesInBatchRequest", 400);

/// A parameter is wrong.
pub(super) fn parameter(what: impl AsRef<str>) -> Fault {
    Fault::new(PARAMETER, ["Invalid parameter: ", what.as_ref()].concat())
}

/// A parameter is wrong, and the message lacks the usual prefix `Invalid parameter:`.
pub(super) fn plain(message: impl Into<String>) -> Fault {
    Fault::new(PARAMETER, message)
}

/// A member that the API model requires is missing. `path` names it as AWS does.
pub(super) fn null(path: &str) -> Fault {
    let message = format!(
        "1 validation error detected: Value null at '{path}' failed to satisfy constraint: Member \
         must not be null"
    );
    Fault::new(VALIDATION, message)
}

/// The action that sets an attribute. The error messages of the two kinds differ.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum By {
    /// `CreateTopic` or `Subscribe`.
    Create,
    Set,
}

impl By {
    /// The value of an attribute of a topic or subscription is wrong.
    pub(super) fn invalid(self, why: &str) -> Fault {
        match self {
            Self::Create => parameter(format!("Attributes Reason: {why}")),
            Self::Set => parameter(why),
        }
    }

    /// A topic or subscription has no attribute of this name.
    pub(super) fn unknown(self, name: &str) -> Fault {
        match self {
            Self::Create => self.invalid(&format!("Unknown attribute {}", excerpt(name))),
            Self::Set => parameter("AttributeName"),
        }
    }
}

/// An attribute of a message is wrong.
pub(super) fn attribute(message: impl Into<String>) -> Fault {
    Fault::new(ATTRIBUTE, message)
}

/// The resource that a request names does not exist.
pub(super) fn missing(message: &str) -> Fault {
    Fault::new(MISSING, message)
}

/// There is no such topic.
pub(super) fn no_topic() -> Fault {
    missing("Topic does not exist")
}

/// There is no such subscription.
pub(super) fn no_subscription() -> Fault {
    missing("Subscription does not exist")
}

/// The resource of a request about tags does not exist.
pub(super) fn no_resource() -> Fault {
    Fault::new(RESOURCE, "Resource does not exist")
}

/// The caller is not authorized.
pub(super) fn denied(message: impl Into<String>) -> Fault {
    Fault::new(DENIED, message)
}

/// There would be too many tags.
pub(super) fn too_many_tags() -> Fault {
    let message = "Could not complete request: tag quota of per resource exceeded";
    Fault::new(TAGS, message)
}

/// An entry has an invalid id, which fails the whole batch.
pub(super) fn batch_has_wrong_id(id: &str) -> Fault {
    let why = match id.len() {
        0 => "is empty",
        1..=ID_BYTES_MAX => "contains an impermissible character",
        _ => "is too long",
    };
    let id = excerpt(id);
    let message = format!("The Id of a batch entry in the batch request {why}: {id}");
    Fault::new(BATCH_ID, message)
}

/// Translates a fault to the codes of SNS. Refusals of the broker arrive with the codes of SQS.
pub(super) fn told(fault: Fault) -> Fault {
    let problem = fault.problem.as_str();
    let own = match (problem, fault.kind.code) {
        ("topic_not_found", _) => no_topic(),
        ("subscription_not_found", _) => no_subscription(),
        ("message_too_large", _) => parameter("Message too long"),
        (_, "AccessDenied") => Fault::new(DENIED, fault.message),
        (_, "RequestThrottled") => Fault::new(THROTTLED, fault.message),
        (_, "InternalFailure") => Fault::new(FAILURE, fault.message),
        (
            _,
            "InvalidParameterValue"
            | "MissingParameter"
            | "MalformedInput"
            | "InvalidMessageContents"
            | "AWS.SimpleQueueService.NonExistentQueue",
        ) => parameter(fault.message),
        _ => return fault,
    };
    Fault {
        problem: fault.problem,
        ..own
    }
}

#[cfg(test)]
mod tests {
    use millrace_model::{Refusal, Unavailable};
    use millrace_service::ServiceError;

    use super::*;

    #[test]
    fn what_the_broker_says_has_the_codes_of_sns() {
        let code = |denied: ServiceError| told(denied.into()).kind.code;
        assert_eq!(
            code(Refusal::TopicNotFound("t".to_owned()).into()),
            "NotFound"
        );
        assert_eq!(code(Unavailable::Overloaded.into()), "Throttled");
        assert_eq!(
            code(ServiceError::problem("", "forbidden", "no")),
            "AuthorizationError"
        );
        assert_eq!(
            code(ServiceError::problem("/push/url", "invalid_url", "no")),
            "InvalidParameter"
        );
        assert_eq!(told(no_resource()).kind.code, "ResourceNotFound");
    }
}
