//! Errors as AWS tells them.

use std::fmt::Display;

use http::StatusCode;
use millrace_model::problem::excerpt;
use millrace_service::ServiceError;

use super::wording;
use crate::precondition::ProtocolError;

/// A kind of error: SDKs make an exception class of each.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Kind {
    /// Its name in JSON.
    pub(crate) shape: &'static str,
    /// Its name in the query protocol, which SDKs go by in JSON as well.
    pub(crate) code: &'static str,
    /// The HTTP status.
    pub(crate) status: u16,
}

/// Shorthand for the table.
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
macro_rules! older {
    ($code:literal) => {
        concat!("AWS.SimpleQueueService.", $code)
    };
    ($name:literal, $status:literal) => {
        kind(sqs!($name), older!($name), $status)
    };
}

impl Kind {
    pub(crate) const QUEUE_MISSING: Self =
        kind(sqs!("QueueDoesNotExist"), older!("NonExistentQueue"), 400);
    pub(crate) const QUEUE_EXISTS: Self = kind(sqs!("QueueNameExists"), "QueueAlreadyExists", 400);
    pub(crate) const PURGE_IN_PROGRESS: Self = older!("PurgeQueueInProgress", 403);
    pub(crate) const DELETED_RECENTLY: Self = older!("QueueDeletedRecently", 400);
    pub(crate) const ATTRIBUTE_NAME: Self = sqs!("InvalidAttributeName", 400);
    pub(crate) const ATTRIBUTE_VALUE: Self = sqs!("InvalidAttributeValue", 400);
    pub(crate) const CONTENTS: Self = sqs!("InvalidMessageContents", 400);
    pub(crate) const RECEIPT: Self = sqs!("ReceiptHandleIsInvalid", 404);
    pub(crate) const OVER_LIMIT: Self = sqs!("OverLimit", 403);
    pub(crate) const EMPTY_BATCH: Self = older!("EmptyBatchRequest", 400);
    pub(crate) const BATCH_ID: Self = older!("InvalidBatchEntryId", 400);
    pub(crate) const BATCH_IDS_REPEAT: Self = older!("BatchEntryIdsNotDistinct", 400);
    pub(crate) const BATCH_TOO_LONG: Self = older!("BatchRequestTooLong", 400);
    pub(crate) const BATCH_TOO_MANY: Self = older!("TooManyEntriesInBatchRequest", 400);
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

/// Why a request, or one entry of a batch, is refused.
#[derive(Debug)]
pub(crate) struct Fault {
    /// The kind of error.
    pub(crate) kind: &'static Kind,
    /// The message for the client.
    pub(crate) message: String,
    /// The code of the broker, for its metrics.
    pub(crate) problem: String,
}

impl Fault {
    /// A fault of this kind.
    pub(crate) fn new(kind: &'static Kind, message: impl Into<String>) -> Self {
        Self {
            kind,
            message: excerpt(message.into()),
            problem: "invalid_value".to_owned(),
        }
    }

    /// A parameter has a wrong value.
    pub(crate) fn parameter(message: impl Into<String>) -> Self {
        Self::new(&Kind::PARAMETER, message)
    }

    /// A parameter is missing.
    pub(crate) fn missing(name: &str) -> Self {
        let message = format!("The request must contain the parameter {name}.");
        Self::new(&Kind::PARAMETER_MISSING, message)
    }

    /// A parameter has a wrong value, for this reason.
    pub(crate) fn value(name: &str, value: impl Display, reason: &str) -> Self {
        let message = format!("Value {value} for parameter {name} is invalid. Reason: {reason}");
        Self::parameter(message)
    }

    /// The HTTP status.
    pub(crate) fn status(&self) -> StatusCode {
        StatusCode::from_u16(self.kind.status).expect("the table has statuses")
    }

    /// Whether the sender has to change something.
    pub(crate) fn is_senders(&self) -> bool {
        self.kind.status < 500
    }

    /// The value of the header `x-amzn-query-error`: the code, and `Sender` or `Receiver`.
    pub(crate) fn query_error(&self) -> String {
        let whose = if self.is_senders() {
            "Sender"
        } else {
            "Receiver"
        };
        format!("{};{whose}", self.kind.code)
    }
}

impl ProtocolError for Fault {
    fn problem(&self) -> &str {
        &self.problem
    }
}

impl From<ServiceError> for Fault {
    fn from(denied: ServiceError) -> Self {
        let told = denied.told();
        let kind = match told.code.as_str() {
            "queue_not_found" => {
                return Self {
                    problem: told.code,
                    ..Self::new(&Kind::QUEUE_MISSING, "The specified queue does not exist.")
                };
            }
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
        Self {
            kind,
            message: wording::message(&told),
            problem: told.code,
        }
    }
}

#[cfg(test)]
mod tests {
    use millrace_model::{Refusal, Unavailable};

    use super::*;

    #[test]
    fn codes_of_the_broker_become_those_that_sdks_know() {
        let code = |denied: ServiceError| Fault::from(denied).query_error();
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
