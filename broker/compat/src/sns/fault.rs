//! SNS errors, and their translation from SQS error codes.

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

/// Creates an `InvalidParameter` error.
pub(super) fn parameter(reason: impl AsRef<str>) -> Fault {
    Fault::new(PARAMETER, ["Invalid parameter: ", reason.as_ref()].concat())
}

/// Creates an `InvalidParameter` error without the usual message prefix.
pub(super) fn plain(message: impl Into<String>) -> Fault {
    Fault::new(PARAMETER, message)
}

/// Creates the error for a missing required member. `path` names it as AWS does.
pub(super) fn null(path: &str) -> Fault {
    let message = format!(
        "1 validation error detected: Value null at '{path}' failed to satisfy constraint: Member \
         must not be null"
    );
    Fault::new(VALIDATION, message)
}

/// The kind of action that sets an attribute, which decides the wording of errors.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum SetBy {
    /// `CreateTopic` or `Subscribe`.
    Create,
    /// `SetTopicAttributes` or `SetSubscriptionAttributes`.
    Update,
}

impl SetBy {
    /// Creates the error for an invalid attribute value.
    pub(super) fn invalid_value(self, why: &str) -> Fault {
        match self {
            Self::Create => parameter(format!("Attributes Reason: {why}")),
            Self::Update => parameter(why),
        }
    }

    /// Creates the error for an unknown attribute name.
    pub(super) fn unknown_name(self, name: &str) -> Fault {
        match self {
            Self::Create => self.invalid_value(&format!("Unknown attribute {}", excerpt(name))),
            Self::Update => parameter("AttributeName"),
        }
    }
}

/// Creates the error for an invalid message attribute.
pub(super) fn attribute(message: impl Into<String>) -> Fault {
    Fault::new(ATTRIBUTE, message)
}

pub(super) fn missing(message: &str) -> Fault {
    Fault::new(MISSING, message)
}

pub(super) fn no_topic() -> Fault {
    missing("Topic does not exist")
}

pub(super) fn no_subscription() -> Fault {
    missing("Subscription does not exist")
}

/// Creates the error with which the tagging actions report a missing topic.
pub(super) fn no_resource() -> Fault {
    Fault::new(RESOURCE, "Resource does not exist")
}

pub(super) fn unauthorized(message: impl Into<String>) -> Fault {
    Fault::new(DENIED, message)
}

pub(super) fn too_many_tags() -> Fault {
    let message = "Could not complete request: tag quota of per resource exceeded";
    Fault::new(TAGS, message)
}

/// Creates the error for an invalid entry id, which fails the whole batch.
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

/// Translates a fault to SNS's codes. The broker's errors are converted to SQS's codes first.
pub(super) fn translate(fault: Fault) -> Fault {
    let problem = fault.problem.as_str();
    let translated = match (problem, fault.kind.code) {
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
        ..translated
    }
}

#[cfg(test)]
mod tests {
    use millrace_model::{Refusal, Unavailable};
    use millrace_service::ServiceError;

    use super::*;

    #[test]
    fn broker_errors_map_to_sns_codes() {
        let code = |error: ServiceError| translate(error.into()).kind.code;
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
        assert_eq!(translate(no_resource()).kind.code, "ResourceNotFound");
    }
}
