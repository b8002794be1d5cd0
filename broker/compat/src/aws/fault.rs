//! AWS errors, and their mapping from the broker's error codes.

use std::fmt::Display;

use http::StatusCode;
use millrace_model::problem::excerpt;
use millrace_service::ServiceError;

use super::wording;
use crate::precondition::ProtocolError;

/// A kind of error. SDKs have an exception class for each.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Kind {
    /// The `__type` in the JSON protocol.
    pub(crate) shape: &'static str,
    /// The code in the query protocol. SDKs also use it with JSON, from `x-amzn-query-error`.
    pub(crate) code: &'static str,
    pub(crate) status: u16,
}

const fn kind(shape: &'static str, code: &'static str, status: u16) -> Kind {
    Kind {
        shape,
        code,
        status,
    }
}

macro_rules! sqs {
    ($shape:literal) => {
        concat!("com.amazonaws.sqs#", $shape)
    };
    // A kind with the same name in both protocols.
    ($name:literal, $status:literal) => {
        kind(sqs!($name), $name, $status)
    };
}
macro_rules! coral {
    ($shape:literal) => {
        concat!("com.amazon.coral.service#", $shape)
    };
}
macro_rules! legacy {
    ($code:literal) => {
        concat!("AWS.SimpleQueueService.", $code)
    };
    ($name:literal, $status:literal) => {
        kind(sqs!($name), legacy!($name), $status)
    };
}

impl Kind {
    pub(crate) const QUEUE_MISSING: Self =
        kind(sqs!("QueueDoesNotExist"), legacy!("NonExistentQueue"), 400);
    pub(crate) const QUEUE_EXISTS: Self = kind(sqs!("QueueNameExists"), "QueueAlreadyExists", 400);
    pub(crate) const PURGE_IN_PROGRESS: Self = legacy!("PurgeQueueInProgress", 403);
    pub(crate) const DELETED_RECENTLY: Self = legacy!("QueueDeletedRecently", 400);
    pub(crate) const ATTRIBUTE_NAME: Self = sqs!("InvalidAttributeName", 400);
    pub(crate) const ATTRIBUTE_VALUE: Self = sqs!("InvalidAttributeValue", 400);
    pub(crate) const CONTENTS: Self = sqs!("InvalidMessageContents", 400);
    pub(crate) const RECEIPT: Self = sqs!("ReceiptHandleIsInvalid", 404);
    pub(crate) const OVER_LIMIT: Self = sqs!("OverLimit", 403);
    pub(crate) const EMPTY_BATCH: Self = legacy!("EmptyBatchRequest", 400);
    pub(crate) const BATCH_ID: Self = legacy!("InvalidBatchEntryId", 400);
    pub(crate) const BATCH_IDS_REPEAT: Self = legacy!("BatchEntryIdsNotDistinct", 400);
    pub(crate) const BATCH_TOO_LONG: Self = legacy!("BatchRequestTooLong", 400);
    pub(crate) const BATCH_TOO_MANY: Self = legacy!("TooManyEntriesInBatchRequest", 400);
    pub(crate) const NOT_FOUND: Self = sqs!("ResourceNotFoundException", 404);
    pub(crate) const PARAMETER: Self = kind(
        coral!("InvalidParameterValueException"),
        "InvalidParameterValue",
        400,
    );
    pub(crate) const PARAMETER_MISSING: Self = kind(
        coral!("MissingRequiredParameterException"),
        "MissingParameter",
        400,
    );
    pub(crate) const ACTION: Self = kind(coral!("UnknownOperationException"), "InvalidAction", 400);
    pub(crate) const MALFORMED: Self =
        kind(coral!("SerializationException"), "MalformedInput", 400);
    const DENIED: Self = kind(coral!("AccessDeniedException"), "AccessDenied", 403);
    const CLIENT: Self = kind(
        coral!("UnrecognizedClientException"),
        "InvalidClientTokenId",
        403,
    );
    const EXPIRED: Self = kind(coral!("RequestExpired"), "RequestExpired", 400);
    const THROTTLED: Self = sqs!("RequestThrottled", 403);
    const UNAVAILABLE: Self = kind(
        coral!("ServiceUnavailableException"),
        "ServiceUnavailable",
        503,
    );
    const FAILURE: Self = kind(coral!("InternalFailure"), "InternalFailure", 500);
}

/// The error of a request, or of one batch entry.
#[derive(Debug)]
pub(crate) struct Fault {
    pub(crate) kind: &'static Kind,
    pub(crate) message: String,
    /// The broker's own error code, for metrics.
    pub(crate) problem: String,
}

impl Fault {
    pub(crate) fn new(kind: &'static Kind, message: impl Into<String>) -> Self {
        Self {
            kind,
            message: excerpt(message.into()),
            problem: "invalid_value".to_owned(),
        }
    }

    /// Creates an `InvalidParameterValue` error.
    pub(crate) fn parameter(message: impl Into<String>) -> Self {
        Self::new(&Kind::PARAMETER, message)
    }

    /// Creates a `MissingParameter` error.
    pub(crate) fn missing(name: &str) -> Self {
        let message = format!("The request must contain the parameter {name}.");
        Self::new(&Kind::PARAMETER_MISSING, message)
    }

    /// Creates an `InvalidParameterValue` error that quotes the value.
    pub(crate) fn value(name: &str, value: impl Display, reason: &str) -> Self {
        let message = format!("Value {value} for parameter {name} is invalid. Reason: {reason}");
        Self::parameter(message)
    }

    pub(crate) fn status(&self) -> StatusCode {
        StatusCode::from_u16(self.kind.status).expect("every kind has a valid status")
    }

    /// Returns whether the client caused the error.
    pub(crate) fn is_sender_fault(&self) -> bool {
        self.kind.status < 500
    }

    /// Returns the error's `Type` in the query protocol.
    pub(crate) fn party(&self) -> &'static str {
        if self.is_sender_fault() {
            "Sender"
        } else {
            "Receiver"
        }
    }

    /// Returns the value of the header `x-amzn-query-error`.
    pub(crate) fn query_error(&self) -> String {
        format!("{};{}", self.kind.code, self.party())
    }

    /// Returns the message for the query protocol, which words one error differently.
    pub(crate) fn query_message(&self) -> &str {
        if self.kind == &Kind::QUEUE_MISSING {
            "The specified queue does not exist for this wsdl version."
        } else {
            &self.message
        }
    }
}

impl ProtocolError for Fault {
    fn problem(&self) -> &str {
        &self.problem
    }
}

impl From<ServiceError> for Fault {
    fn from(error: ServiceError) -> Self {
        let declined = error.to_declined();
        let kind = match declined.code.as_str() {
            "queue_not_found" => &Kind::QUEUE_MISSING,
            "receipt_invalid" => &Kind::RECEIPT,
            "forbidden" => &Kind::DENIED,
            "unauthenticated" | "invalid_credentials" => &Kind::CLIENT,
            "request_expired" => &Kind::EXPIRED,
            "overloaded" | "queue_full" | "account_full" | "rate_limited" | "quota_exceeded" => {
                &Kind::THROTTLED
            }
            "schema_violation" | "rejected_by_plugin" | "refused_by_admission" | "invalid_data" => {
                &Kind::CONTENTS
            }
            "outcome_unknown" | "internal" => &Kind::FAILURE,
            "no_quorum"
            | "not_ready"
            | "queue_moving"
            | "topic_moving"
            | "storage_full"
            | "storage_fault"
            | "plugin_unavailable"
            | "deferred_by_plugin"
            | "admission_failed"
            | "secrets_missing"
            | "provider_unavailable" => &Kind::UNAVAILABLE,
            _ => &Kind::PARAMETER,
        };

        let message = if kind == &Kind::QUEUE_MISSING {
            "The specified queue does not exist.".to_owned()
        } else {
            wording::message(&declined)
        };
        Self {
            kind,
            message,
            problem: declined.code,
        }
    }
}

#[cfg(test)]
mod tests {
    use millrace_model::{Refusal, Unavailable};

    use super::*;

    #[test]
    fn broker_errors_map_to_aws_codes() {
        let code = |error: ServiceError| Fault::from(error).query_error();
        let missing = Refusal::QueueNotFound("q".to_owned().into());
        assert_eq!(
            code(missing.into()),
            "AWS.SimpleQueueService.NonExistentQueue;Sender"
        );
        assert_eq!(
            code(Unavailable::NoQuorum.into()),
            "ServiceUnavailable;Receiver"
        );
        assert_eq!(
            code(Unavailable::Overloaded.into()),
            "RequestThrottled;Sender"
        );
        assert_eq!(
            code(ServiceError::problem("", "forbidden", "no")),
            "AccessDenied;Sender"
        );
    }
}
