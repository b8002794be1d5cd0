//! Everything that a client is told when it is told "no": `application/problem+json` (RFC 9457).

pub mod codes;

use std::any::Any;
use std::borrow::Cow;

use crate::response::{Body, Response};
use http::header::{CONTENT_TYPE, RETRY_AFTER};
use http::{HeaderName, HeaderValue, StatusCode};
use millrace_model::Problem;
use millrace_model::problem::excerpt;
use millrace_service::ServiceError;
use serde::Serialize;
use utoipa::ToSchema;
use utoipa::openapi::schema::{Object, ObjectBuilder, Type};

/// The media type of every error.
pub const PROBLEM_JSON: &str = "application/problem+json";

/// Where the documentation explains the codes. The address names a code for good, also where the
/// documentation is not served.
const PAGE: &str = "/docs/errors";

/// The code of our own bugs.
const BUG: &str = "internal";

/// Why a request is refused. Boxed: it is the rare case of many results.
#[derive(Clone, Debug)]
pub struct Failure(Box<Cause>);

#[derive(Clone, Debug)]
struct Cause {
    /// The status follows from it.
    code: Cow<'static, str>,
    detail: String,
    pointer: Option<String>,
    errors: Vec<Problem>,
    /// When the client may come back, in seconds, if that is known.
    retry_seconds: Option<u64>,
    /// Headers of the answer, beside `Retry-After`.
    headers: Vec<(HeaderName, HeaderValue)>,
}

/// An error response.
#[derive(Serialize, ToSchema)]
pub struct ProblemDocument {
    /// The page that explains the code, relative to the broker's address.
    #[serde(rename = "type")]
    kind: String,
    /// The reason phrase of the HTTP status.
    title: &'static str,
    /// The HTTP status.
    #[schema(minimum = 400, maximum = 599)]
    status: u16,
    /// A human-readable message: what is wrong and what to do.
    detail: String,
    /// Stable code in snake_case; `millrace error CODE` and the page of `type` explain it.
    #[schema(schema_with = code_schema)]
    code: String,
    /// The location: a JSON Pointer into the request body, or the name of a header or parameter.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pointer: Option<String>,
    /// The individual problems.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    #[schema(required = false)]
    errors: Vec<Problem>,
}

impl From<ServiceError> for Failure {
    fn from(denied: ServiceError) -> Self {
        if let ServiceError::Bug = denied {
            return Self::bug();
        }
        let told = denied.told();
        let mut failure = Self::new(told.code, told.detail);
        if let ServiceError::Later(_, wait) = denied {
            let started = u64::from(wait.subsec_nanos() > 0);
            failure.0.retry_seconds = Some(wait.as_secs() + started);
        }
        failure.0.pointer = told.pointer;
        failure.0.errors = told.errors;
        failure
    }
}

/// Logs which request was refused, by the id that its client was told. For a bug, an earlier log
/// line has the details.
pub(crate) fn tell(code: &str, request: &HeaderValue) {
    match code {
        BUG => tracing::error!(?request, "a request failed with an internal error"),
        _ => tracing::debug!(?request, code, "a request was refused"),
    }
}

/// When a client should come back that was turned away with this code, in seconds.
fn retry_seconds(code: &str) -> u64 {
    match code {
        // Wrong tokens are counted by the minute.
        "too_many_wrong_tokens" => 60,
        // Somebody has to make room, or to mend something.
        "account_full"
        | "admission_failed"
        | "parked_full"
        | "provider_unavailable"
        | "queue_full"
        | "secrets_missing"
        | "storage_fault"
        | "too_many_streams" => 5,
        // Over in a moment.
        _ => 1,
    }
}

/// Every code that there is.
fn code_schema() -> Object {
    ObjectBuilder::new()
        .schema_type(Type::String)
        .enum_values(Some(codes::names()))
        .build()
}

impl Failure {
    /// A failure with a stable code of [`codes::CODES`] and a sentence for people.
    pub fn new(code: impl Into<Cow<'static, str>>, detail: impl Into<String>) -> Self {
        Self(Box::new(Cause {
            code: code.into(),
            detail: excerpt(detail.into()),
            pointer: None,
            errors: Vec::new(),
            retry_seconds: None,
            headers: Vec::new(),
        }))
    }

    /// 500: a bug of ours, met where the request can still be answered.
    pub fn internal(detail: &str) -> Self {
        tracing::error!(detail, "a request failed with an internal error");
        Self::bug()
    }

    /// The last resort: a bug answers 500 and costs one request, not the connection.
    pub(crate) fn panicked(panic: &(dyn Any + Send)) -> Self {
        let text = panic.downcast_ref::<&str>().copied();
        let text = text.or_else(|| panic.downcast_ref::<String>().map(String::as_str));
        Self::internal(text.unwrap_or("a handler panicked"))
    }

    fn bug() -> Self {
        let sentence = "internal error: please report it with the x-request-id of this response";
        Self::new(BUG, sentence)
    }

    /// The same, saying where.
    pub fn at(mut self, pointer: impl Into<String>) -> Self {
        let pointer = excerpt(pointer.into());
        self.0.pointer = (!pointer.is_empty()).then_some(pointer);
        self
    }

    /// The same, with a header in the answer.
    pub fn with(mut self, name: HeaderName, value: HeaderValue) -> Self {
        self.0.headers.push((name, value));
        self
    }

    /// Converts the failure to the error type of the service.
    pub(crate) fn into_denied(self) -> ServiceError {
        let Cause { code, detail, .. } = *self.0;
        ServiceError::problem("", &code, detail)
    }

    /// The status.
    pub fn status(&self) -> StatusCode {
        codes::status(self.code())
    }

    /// The stable code.
    pub fn code(&self) -> &str {
        &self.0.code
    }

    /// The document.
    pub fn document(&self) -> ProblemDocument {
        let (cause, status) = (&*self.0, self.status());
        debug_assert!(
            // Plugins that admit events have codes of their own.
            cause.code == "refused_by_admission"
                || cause
                    .errors
                    .iter()
                    .all(|item| codes::find(&item.code).is_some()),
            "problem/codes.rs does not name all codes of {:?}",
            cause.errors,
        );
        ProblemDocument {
            kind: format!("{PAGE}#{}", cause.code),
            title: status.canonical_reason().unwrap_or("Error"),
            status: status.as_u16(),
            detail: cause.detail.clone(),
            code: cause.code.to_string(),
            pointer: cause.pointer.clone(),
            errors: cause.errors.clone(),
        }
    }

    /// The document as JSON text.
    pub fn text(&self) -> Vec<u8> {
        serde_json::to_vec(&self.document()).expect("a problem has string keys only")
    }

    /// The answer.
    pub fn response(&self) -> Response {
        self.response_with(self.text())
    }

    /// The answer with `document` for a body: the problem, and more.
    pub(crate) fn response_with(&self, document: Vec<u8>) -> Response {
        let status = self.status();
        let mut response = Response::new(Body::Whole(document.into()));
        *response.status_mut() = status;
        let headers = response.headers_mut();
        headers.insert(CONTENT_TYPE, HeaderValue::from_static(PROBLEM_JSON));
        if codes::may_succeed_later(status) {
            let seconds = self.0.retry_seconds;
            let seconds = seconds.unwrap_or_else(|| retry_seconds(self.code()));
            headers.insert(RETRY_AFTER, seconds.into());
        }
        headers.extend(self.0.headers.iter().cloned());
        response
    }
}
