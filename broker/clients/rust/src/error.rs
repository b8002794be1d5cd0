//! The library's error, and how the broker's problem documents map to it.

use std::sync::Arc;
use std::time::Duration;

use serde::Deserialize;

/// The result of a call.
pub type Result<T, E = Error> = std::result::Result<T, E>;

/// The cause of an [`Error`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum ErrorKind {
    /// An option is out of range, or data does not convert to or from JSON.
    InvalidArgument,
    /// A URL is invalid, or what answers there is not a Millrace broker.
    BadAddress,
    /// A certificate cannot be read, or the client or the broker does not trust the other's.
    Certificate,
    /// The token is missing or invalid, or lacks a permission.
    Auth,
    /// No node could be reached, or none could serve the request. It had no effect.
    Unavailable,
    /// The request may have taken effect. Repeating it as a new request can make a duplicate.
    OutcomeUnknown,
    /// The topic, queue or other resource does not exist.
    NotFound,
    /// The event or request is too large.
    TooLarge,
    /// A queue stayed full until the client's timeout.
    QueueFull,
    /// A rate limit or quota lasts longer than the client's timeout.
    RateLimited,
    /// The leases of [`Error::lost_receipts`] have ended. The other messages were settled.
    LeaseLost,
    /// The broker refused the request or the event for another reason: see [`Error::code`].
    Refused,
    /// The event was not stored, since it would have overtaken a failed event with its key.
    EarlierEventFailed,
    /// Handlers that block their threads, and so cannot be dropped, occupy the whole worker.
    HandlersStuck,
    /// The client is closed.
    Closed,
}

/// Why a call has failed. It never contains a token.
#[derive(Clone, Debug, thiserror::Error)]
#[error("{code}: {detail}{}", request_suffix(.request_id.as_deref()))]
pub struct Error {
    pub(crate) kind: ErrorKind,
    pub(crate) code: Box<str>,
    pub(crate) detail: String,
    pub(crate) pointer: Option<Box<str>>,
    pub(crate) status: Option<u16>,
    pub(crate) request_id: Option<Box<str>>,
    pub(crate) retry_after: Duration,
    pub(crate) receipts: Box<[String]>,
    /// Whether another attempt may succeed.
    pub(crate) is_transient: bool,
    /// Whether this attempt may have taken effect.
    pub(crate) in_doubt: bool,
    /// Whether the node was silent for too long after it had taken the request.
    pub(crate) is_timeout: bool,
    #[source]
    pub(crate) cause: Option<Arc<Error>>,
}

fn request_suffix(id: Option<&str>) -> String {
    id.map(|id| format!(" (request {id})")).unwrap_or_default()
}

impl Error {
    /// The cause.
    pub fn kind(&self) -> ErrorKind {
        self.kind
    }

    /// The broker's error code, or one of the library's.
    pub fn code(&self) -> &str {
        &self.code
    }

    /// The field, header or parameter that the broker refused, such as `/delay_seconds`.
    pub fn pointer(&self) -> Option<&str> {
        self.pointer.as_deref()
    }

    /// The HTTP status, if there was a response.
    pub fn status(&self) -> Option<u16> {
        self.status
    }

    /// The id of the request in the broker's log, if there was a response.
    pub fn request_id(&self) -> Option<&str> {
        self.request_id.as_deref()
    }

    /// How long the broker asked to wait.
    pub fn retry_after(&self) -> Option<Duration> {
        Some(self.retry_after).filter(|it| !it.is_zero())
    }

    /// The receipts that had no lease, for [`ErrorKind::LeaseLost`].
    pub fn lost_receipts(&self) -> &[String] {
        &self.receipts
    }

    pub(crate) fn new(kind: ErrorKind, detail: impl Into<String>) -> Self {
        let code = match kind {
            ErrorKind::InvalidArgument => "invalid_argument",
            ErrorKind::BadAddress => "bad_address",
            ErrorKind::Certificate => "bad_certificate",
            ErrorKind::Auth => "bad_token",
            ErrorKind::Unavailable => "unreachable",
            ErrorKind::OutcomeUnknown => "outcome_unknown",
            ErrorKind::EarlierEventFailed => "earlier_event_failed",
            ErrorKind::HandlersStuck => "handlers_stuck",
            ErrorKind::Closed => "closed",
            _ => "refused",
        };
        Self {
            kind,
            code: code.into(),
            detail: detail.into(),
            pointer: None,
            status: None,
            request_id: None,
            retry_after: Duration::ZERO,
            receipts: Box::default(),
            is_transient: kind == ErrorKind::Unavailable,
            in_doubt: false,
            is_timeout: false,
            cause: None,
        }
    }

    pub(crate) fn invalid(detail: impl Into<String>) -> Self {
        Self::new(ErrorKind::InvalidArgument, detail)
    }

    pub(crate) fn unanswered(detail: impl Into<String>) -> Self {
        let mut error = Self::new(ErrorKind::Unavailable, detail);
        error.in_doubt = true;
        error
    }

    pub(crate) fn sender_failed() -> Self {
        let detail = "the task that was sending the event has failed";
        Self::new(ErrorKind::OutcomeUnknown, detail)
    }

    /// The final error of a request, given whether any attempt may have taken effect.
    pub(crate) fn unknown_if(self, in_doubt: bool) -> Self {
        if !in_doubt {
            return self;
        }
        let (code, detail) = (&self.code, &self.detail);
        let detail = format!("the request may have taken effect; it ended with {code}: {detail}");
        Self {
            status: self.status,
            request_id: self.request_id.clone(),
            cause: Some(Arc::new(self)),
            ..Self::new(ErrorKind::OutcomeUnknown, detail)
        }
    }

    /// Whether a working node has refused the request.
    pub(crate) fn is_refusal(&self) -> bool {
        let is_foreign = matches!(self.kind, ErrorKind::BadAddress | ErrorKind::Unavailable);
        !is_foreign && self.status.is_some_and(|status| status < 500)
    }

    /// The pause that the broker asked for. A 503 speaks for one node only, and a full queue may
    /// have room at any moment.
    pub(crate) fn pause(&self) -> Duration {
        match (self.status, self.kind) {
            (Some(503), _) | (_, ErrorKind::QueueFull) => Duration::ZERO,
            _ => self.retry_after,
        }
    }
}

/// The error of a response, or of one event in it.
#[derive(Default, Deserialize)]
pub(crate) struct Problem {
    pub(crate) code: String,
    #[serde(default)]
    pub(crate) status: u16,
    #[serde(default)]
    pub(crate) detail: String,
    pub(crate) pointer: Option<Box<str>>,
    /// All problems, of which the first is this one.
    pub(crate) errors: Option<Vec<Problem>>,
}

impl Problem {
    fn text(&self) -> String {
        let mut text = match self.pointer.as_deref() {
            None | Some("") => self.detail.clone(),
            Some(pointer) => format!("{} (at {pointer})", self.detail),
        };
        for other in self.errors.iter().flatten().skip(1) {
            text += &format!("; {}", other.text());
        }
        text
    }
}

impl From<Problem> for Error {
    fn from(problem: Problem) -> Self {
        let (status, detail) = (problem.status, problem.text());
        let kind = match (problem.code.as_str(), status) {
            ("queue_full", _) => ErrorKind::QueueFull,
            ("too_many_wrong_tokens", _) | (_, 401 | 403) => ErrorKind::Auth,
            (_, 404) => ErrorKind::NotFound,
            (_, 413) => ErrorKind::TooLarge,
            (_, 429) => ErrorKind::RateLimited,
            (_, 500..) => ErrorKind::Unavailable,
            _ => ErrorKind::Refused,
        };
        Self {
            code: problem.code.into(),
            pointer: problem.pointer.filter(|it| !it.is_empty()),
            status: Some(status),
            is_transient: kind != ErrorKind::Auth && matches!(status, 408 | 429 | 500..),
            in_doubt: status >= 500 && !matches!(status, 503 | 507),
            ..Self::new(kind, detail)
        }
    }
}
