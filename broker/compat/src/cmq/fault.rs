//! CMQ errors, and their mapping from the broker's error codes. The texts are Tencent's, including
//! their spelling mistakes.

use millrace_model::problem::excerpt;
use millrace_service::ServiceError;
use serde::Serialize;

use crate::precondition::ProtocolError;

/// A kind of error (<https://cloud.tencent.com/document/product/406/5903>).
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Kind {
    /// The error code that SDKs check.
    pub(super) code: u32,
    /// A more specific code, which clients parse from the start of the message.
    module: u32,
    /// The message, in which `%` stands for the parameter's name.
    text: &'static str,
    /// The error code in API version 3.
    pub(super) name: &'static str,
}

const INVALID: &str = "InvalidParameter";
const LIMIT: &str = "LimitExceeded";
const MISSING: &str = "ResourceNotFound";
const IN_USE: &str = "ResourceInUse";
const TRY_LATER: &str = "FailedOperation.TryLater";
const THROTTLED: &str = "RequestLimitExceeded";

const fn kind(code: u32, module: u32, text: &'static str, name: &'static str) -> Kind {
    Kind {
        code,
        module,
        text,
        name,
    }
}

#[rustfmt::skip]
impl Kind {
    pub(super) const REQUEST: Self = kind(4000, 10_000, "invalid request parameters", INVALID);
    pub(super) const QUEUE_NAME: Self = kind(4000, 10_020, "queue name format error", INVALID);
    pub(super) const BODY_EMPTY: Self = kind(4000, 10_120, "message body can't be empty", INVALID);
    pub(super) const KEY_FORMAT: Self =
        kind(4000, 10_310, "error: parameter % key format error", INVALID);
    pub(super) const REPEATED: Self =
        kind(4000, 10_330, "parameter % is NOT a repeatable parameter", INVALID);
    pub(super) const RANGE: Self =
        kind(4000, 10_350, "parameter % value or length is out of range", INVALID);
    pub(super) const TYPE: Self = kind(4000, 10_360, "parameter % error type", INVALID);
    pub(super) const BATCH: Self =
        kind(4000, 10_370, "% parameter batch size is out of range", INVALID);
    pub(super) const GAPS: Self = kind(4000, 10_380, "% parameter is not consequent", INVALID);
    pub(super) const REQUIRED: Self =
        kind(4000, 10_390, "lacked of required parameter %", "MissingParameter");
    pub(super) const MALFORMED: Self =
        kind(4000, 10_420, "cannot parse %, or request size is more than 1MB", INVALID);
    pub(super) const ACTION: Self =
        kind(4000, 10_430, "action name % is not existed", "InvalidAction");
    pub(super) const SECRET_ID: Self =
        kind(4000, 10_450, "secret id dosen't begin with AKID", "AuthFailure.SecretIdNotFound");
    const FORBIDDEN: Self = kind(4000, 10_461, "no cam authentication", "UnauthorizedOperation");
    pub(super) const TAGS: Self =
        kind(4000, 10_490, "number of filterTag exceed limit", INVALID);
    pub(super) const ENDPOINT: Self = kind(4000, 10_500, "endpoint format error", INVALID);
    pub(super) const PROTOCOL: Self = kind(4000, 10_510, "undefined protocol", INVALID);
    pub(super) const STRATEGY: Self =
        kind(4000, 10_520, "undefined notify retry stragety", INVALID);
    pub(super) const FORMAT: Self = kind(4000, 10_530, "undefined notify content format", INVALID);
    pub(super) const HAS_SUBSCRIPTIONS: Self = kind(
        4000, 10_540,
        "there exists subscriptions under this topic, please unsubscribe all of them before \
         DeleteTopic", IN_USE,
    );
    pub(super) const SUBSCRIPTION_NAME: Self =
        kind(4000, 10_580, "subscription name format error", INVALID);
    pub(super) const TOPIC_NAME: Self = kind(4000, 10_590, "topic name format error", INVALID);
    pub(super) const FORMAT_OF_QUEUE: Self = kind(
        4000, 10_640, "notifyContentFormat of protocol queue must be SIMPLIFIED", INVALID,
    );
    pub(super) const REWIND_TIME: Self = kind(
        4000, 10_680,
        "invalid rewind time, you can get the vaild range of that via GetQueueAttributes", INVALID,
    );
    pub(super) const KEYS: Self = kind(4000, 10_680, "too many bindingKey", INVALID);
    pub(super) const DOTS: Self = kind(4000, 10_691, "too many delimeters", INVALID);
    pub(super) const DELAY: Self = kind(4000, 10_692, "delay seconds is out of range", INVALID);
    pub(super) const ROUTING_KEY: Self =
        kind(4000, 10_700, "parameters lack of routingKey", "MissingParameter");
    pub(super) const REWIND_SECONDS: Self = kind(
        4000, 10_700, "rewindSeconds cannot be greater than msgRetentionSeconds", INVALID,
    );
    pub(super) const BINDING_KEY: Self =
        kind(4000, 10_710, "parameters lack of bindingKey", "MissingParameter");
    pub(super) const MESSAGE_TAGS: Self = kind(4000, 10_720, "too many msgTag", INVALID);
    const CREDENTIALS: Self =
        kind(4100, 10_030, "authentication failed", "AuthFailure.SignatureFailure");
    pub(super) const SIZE: Self = kind(4400, 10_230, "exceed maximum message size", LIMIT);
    const FULL: Self = kind(4410, 10_240, "reach maximum retention number of message", LIMIT);
    const RATE: Self = kind(4420, 10_250, "qps throttling", THROTTLED);
    pub(super) const HANDLE: Self = kind(4430, 10_260, "receipt handle is invalid", INVALID);
    const QUEUE_MISSING: Self = kind(4440, 10_100, "queue is not existed, or deleted", MISSING);
    const TOPIC_MISSING: Self = kind(4440, 10_600, "topic is not existed, or deleted", MISSING);
    const SUBSCRIPTION_MISSING: Self =
        kind(4440, 10_560, "subscription is not existed, or deleted", MISSING);
    const QUEUES: Self = kind(4450, 10_220, "number of queues has reached the limit", LIMIT);
    pub(super) const TOPICS: Self =
        kind(4450, 10_610, "number of topics has reached the limit", LIMIT);
    pub(super) const QUEUE_EXISTS: Self =
        kind(4460, 10_210, "queue is already existed,case insensitive", IN_USE);
    pub(super) const TOPIC_EXISTS: Self = kind(4460, 10_550, "topic is already existed", IN_USE);
    pub(super) const TOTAL: Self = kind(4470, 10_300, "total message size exceed 1MB", LIMIT);
    const BUSY: Self = kind(
        4480, 10_460, "exceed interface frequency limit, please slow down", THROTTLED,
    );
    pub(super) const SUBSCRIPTION_EXISTS: Self =
        kind(4490, 10_470, "subscribtion is already existed", IN_USE);
    pub(super) const SUBSCRIPTIONS: Self =
        kind(4500, 10_480, "number of subscription has reached the limit", LIMIT);
    pub(super) const BLANKS: Self =
        kind(4510, 10_570, "url connot contain any blank characters", INVALID);
    const INTERNAL: Self = kind(6000, 10_050, "server internal error", "InternalError");
    const UNAVAILABLE: Self = kind(6000, 10_050, "server internal error", TRY_LATER);
    const UNKNOWN: Self = kind(6000, 10_090, "send message failed", TRY_LATER);
    pub(super) const BOUND: Self = kind(6000, 10_180, "delete queue failed", IN_USE);
    pub(super) const SOME_FAILED: Self =
        kind(6010, 10_150, "delete message partially failed", "FailedOperation");
    pub(super) const ALL_FAILED: Self =
        kind(6020, 10_290, "batch delete message failed", "FailedOperation");
    pub(super) const NO_SUBSCRIPTION: Self = kind(
        6030, 10_650,
        "topic has no subscription, please create a subscription before publishing message",
        "FailedOperation",
    );
    pub(super) const NO_MATCH: Self = kind(
        6030, 10_730, "no bindingKey or filterTag matches the routingKey or msgTag",
        "FailedOperation",
    );
    const REWIND_OFF: Self = kind(6050, 10_670, "your queue cannot be rewinded", "FailedOperation");
    pub(super) const NO_MESSAGE: Self = kind(7000, 10_200, "no message", "FailedOperation");
}

/// The error of a request.
#[derive(Debug)]
pub(super) struct Fault {
    pub(super) kind: &'static Kind,
    /// The broker's own error code, for metrics.
    pub(super) problem: String,
    /// The name of the invalid parameter, or empty.
    name: String,
    /// The remedy, which is appended to CMQ's text.
    advice: String,
    /// The failed entries of a batch.
    pub(super) failed: Vec<Failed>,
}

/// A receipt of a batch that was not deleted.
#[derive(Debug, Serialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct Failed {
    pub(super) code: u32,
    pub(super) message: String,
    pub(super) receipt_handle: String,
}

impl Fault {
    pub(super) fn new(kind: &'static Kind, advice: impl Into<String>) -> Self {
        Self::parameter("", kind, advice)
    }

    /// Creates a fault that names a parameter.
    pub(super) fn parameter(name: &str, kind: &'static Kind, advice: impl Into<String>) -> Self {
        Self {
            kind,
            problem: "invalid_value".to_owned(),
            name: excerpt(name),
            advice: excerpt(advice.into()),
            failed: Vec::new(),
        }
    }

    /// Replaces the kind with a more specific one.
    pub(super) fn with_kind(self, kind: &'static Kind) -> Self {
        Self { kind, ..self }
    }

    /// Removes advice that applies only to the native API.
    pub(super) fn without_advice(self, native: &str) -> Self {
        let advice = self.advice.replace(native, "");
        Self { advice, ..self }
    }

    /// Returns CMQ's text followed by the advice.
    pub(super) fn text(&self) -> String {
        let text = self.kind.text.replace('%', &self.name);
        match self.advice.as_str() {
            "" => text,
            advice => format!("{text}: {advice}"),
        }
    }

    /// Returns the message for API version 2, which starts with the module code.
    pub(super) fn message(&self) -> String {
        format!("({}){}", self.kind.module, self.text())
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
            // An invalid name is reported as a missing resource.
            "invalid_name" => match declined.pointer.as_deref() {
                Some("topic") => &Kind::TOPIC_MISSING,
                Some("subscription") => &Kind::SUBSCRIPTION_MISSING,
                _ => &Kind::QUEUE_MISSING,
            },
            "queue_not_found" => &Kind::QUEUE_MISSING,
            "topic_not_found" => &Kind::TOPIC_MISSING,
            "subscription_not_found" => &Kind::SUBSCRIPTION_MISSING,
            "forbidden" => &Kind::FORBIDDEN,
            "unauthenticated" | "invalid_credentials" | "request_expired" | "secrets_missing" => {
                &Kind::CREDENTIALS
            }
            "receipt_invalid" | "receipt_expired" => &Kind::HANDLE,
            "message_too_large" => &Kind::SIZE,
            "body_too_large" => &Kind::TOTAL,
            "limit_reached" => &Kind::QUEUES,
            "queue_full" | "account_full" => &Kind::FULL,
            "rate_limited" | "quota_exceeded" => &Kind::RATE,
            "overloaded" => &Kind::BUSY,
            "rewind_off" => &Kind::REWIND_OFF,
            "invalid_url" => &Kind::ENDPOINT,
            "outcome_unknown" => &Kind::UNKNOWN,
            "internal" | "storage_fault" => &Kind::INTERNAL,
            "no_quorum"
            | "not_ready"
            | "queue_moving"
            | "topic_moving"
            | "storage_full"
            | "plugin_unavailable"
            | "provider_unavailable"
            | "deferred_by_plugin"
            | "admission_failed"
            | "precondition_failed" => &Kind::UNAVAILABLE,
            _ => &Kind::REQUEST,
        };

        // The broker's own advice names the setting as the native API does.
        let advice = match declined.code.as_str() {
            "rewind_off" => "set its rewindSeconds".to_owned(),
            _ => declined.detail,
        };
        Self {
            problem: declined.code,
            ..Self::new(kind, advice)
        }
    }
}

#[cfg(test)]
mod tests {
    use millrace_model::{Refusal, Unavailable};

    use super::*;

    #[test]
    fn broker_errors_map_to_cmq_codes() {
        let convert = |error: ServiceError| {
            let fault = Fault::from(error);
            (fault.kind.code, fault.message())
        };
        let missing = Refusal::QueueNotFound("q".to_owned().into());
        let expected = "(10100)queue is not existed, or deleted: there is no queue \"q\"";
        assert_eq!(convert(missing.into()), (4440, expected.to_owned()));
        let no_name = ServiceError::problem("topic", "invalid_name", "no");
        assert_eq!(convert(no_name).0, 4440);
        assert_eq!(convert(Unavailable::Overloaded.into()).0, 4480);
        assert_eq!(convert(Unavailable::NoQuorum.into()).0, 6000);
        assert_eq!(convert(Refusal::QueueFull("q".to_owned()).into()).0, 4410);
    }

    #[test]
    fn cmq_errors_name_the_parameter_and_the_remedy() {
        let fault = Fault::parameter("maxMsgSize", &Kind::RANGE, "must be 1 to 2, got 3");
        let expected = "(10350)parameter maxMsgSize value or length is out of range: must be 1 to \
                        2, got 3";
        assert_eq!(fault.message(), expected);
    }
}
