//! Error responses, in the format `application/problem+json` (RFC 9457).
//!
//! Every error is a [`Failure`] with a stable code from [`codes`], and the code alone determines
//! the HTTP status.

pub mod codes;

use std::any::Any;
use std::borrow::Cow;

use crate::response::{Body, Response};
use http::header::{CONTENT_TYPE, RETRY_AFTER};
use http::{HeaderName, HeaderValue, StatusCode};
use millrace_model::Problem;
use millrace_model::base::condition;
use millrace_model::problem::excerpt;
use millrace_service::ServiceError;
use serde::Serialize;
use utoipa::ToSchema;
use utoipa::openapi::schema::{Object, ObjectBuilder, Type};

/// The media type of every error.
pub const PROBLEM_JSON: &str = "application/problem+json";

/// The page that explains the codes. With a code as its fragment, it is the problem's stable
/// `type`, even on brokers that do not serve the documentation.
const PAGE: &str = "/docs/errors";

/// The error code for bugs in the broker.
const BUG: &str = "internal";

/// The most bytes of the texts in a [`Failure::shortened`], as JSON.
const SHORT_DETAIL_BYTES: usize = 240;
const SHORT_POINTER_BYTES: usize = 60;

/// The error of a request. It is boxed to keep `Result`s small.
#[derive(Clone, Debug)]
pub struct Failure(Box<Details>);

#[derive(Clone, Debug)]
struct Details {
    code: Cow<'static, str>,
    detail: String,
    pointer: Option<String>,
    errors: Vec<Problem>,
    /// The value of `Retry-After`, if the service knows it.
    retry_seconds: Option<u64>,
    /// Further headers of the response.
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
    /// Tells errors of one code apart: `compiling`, `earlier_versions` or `has_subscriptions`.
    #[serde(skip_serializing_if = "Option::is_none")]
    condition: Option<&'static str>,
    /// The location: a JSON Pointer into the request body, or the name of a header or parameter.
    #[serde(skip_serializing_if = "Option::is_none")]
    pointer: Option<String>,
    /// The individual problems.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    #[schema(required = false)]
    errors: Vec<Problem>,
}

impl From<ServiceError> for Failure {
    fn from(error: ServiceError) -> Self {
        if let ServiceError::Bug = error {
            return Self::bug();
        }
        let problem = error.to_declined();
        let mut failure = Self::new(problem.code, problem.detail);
        if let ServiceError::Later(_, wait) = error {
            let round_up = u64::from(wait.subsec_nanos() > 0);
            failure.0.retry_seconds = Some(wait.as_secs() + round_up);
        }
        failure.0.pointer = problem.pointer;
        failure.0.errors = problem.errors;
        failure
    }
}

/// Logs a failed request with its id. For a bug, an earlier log line has the details.
pub(crate) fn log(code: &str, request: &HeaderValue) {
    match code {
        BUG => tracing::error!(?request, "a request failed with an internal error"),
        _ => tracing::debug!(?request, code, "a request was refused"),
    }
}

/// Returns the default `Retry-After` of a code, in seconds.
fn retry_seconds(code: &str) -> u64 {
    match code {
        // Invalid tokens are counted per minute.
        "too_many_wrong_tokens" => 60,
        // These last until a consumer frees space or an operator fixes the cause.
        "account_full"
        | "admission_failed"
        | "parked_full"
        | "provider_unavailable"
        | "queue_full"
        | "secrets_missing"
        | "storage_fault"
        | "too_many_streams" => 5,
        // Transient conditions.
        _ => 1,
    }
}

/// Returns the start of a text that takes about `bytes_max` as a JSON string.
fn cut_for_json(text: &str, bytes_max: usize) -> String {
    let mut bytes = 0;
    for (at, character) in text.char_indices() {
        bytes += match character {
            '"' | '\\' => 2,
            ..' ' => 6,
            _ => character.len_utf8(),
        };
        if bytes > bytes_max {
            return format!("{}…", &text[..at]);
        }
    }
    text.to_owned()
}

/// Returns the schema of the field `code`, which lists all codes.
fn code_schema() -> Object {
    ObjectBuilder::new()
        .schema_type(Type::String)
        .enum_values(Some(codes::names()))
        .build()
}

impl Failure {
    /// Creates a failure with a code from [`codes::CODES`] and a human-readable `detail`.
    pub fn new(code: impl Into<Cow<'static, str>>, detail: impl Into<String>) -> Self {
        Self(Box::new(Details {
            code: code.into(),
            detail: excerpt(detail.into()),
            pointer: None,
            errors: Vec::new(),
            retry_seconds: None,
            headers: Vec::new(),
        }))
    }

    /// Logs a bug, and returns a 500 failure that does not reveal `detail`.
    pub fn internal(detail: &str) -> Self {
        tracing::error!(detail, "a request failed with an internal error");
        Self::bug()
    }

    /// Converts a handler's panic to a 500 failure, so that the connection survives.
    pub(crate) fn panicked(panic: &(dyn Any + Send)) -> Self {
        let text = panic.downcast_ref::<&str>().copied();
        let text = text.or_else(|| panic.downcast_ref::<String>().map(String::as_str));
        Self::internal(text.unwrap_or("a handler panicked"))
    }

    fn bug() -> Self {
        let detail = "internal error: please report it with the x-request-id of this response";
        Self::new(BUG, detail)
    }

    /// Sets the location: a JSON Pointer, or the name of a header or parameter.
    pub fn at(mut self, pointer: impl Into<String>) -> Self {
        let pointer = excerpt(pointer.into());
        self.0.pointer = (!pointer.is_empty()).then_some(pointer);
        self
    }

    /// Adds a header to the response.
    pub fn with(mut self, name: HeaderName, value: HeaderValue) -> Self {
        self.0.headers.push((name, value));
        self
    }

    /// Cuts the failure down to a document of at most about 500 bytes.
    pub(crate) fn shortened(mut self) -> Self {
        self.0.detail = cut_for_json(&self.0.detail, SHORT_DETAIL_BYTES);
        self.0.pointer = self
            .0
            .pointer
            .map(|pointer| cut_for_json(&pointer, SHORT_POINTER_BYTES));
        self.0.errors.clear();
        self
    }

    /// Converts the failure to the error type of the service.
    pub(crate) fn into_service_error(self) -> ServiceError {
        let Details { code, detail, .. } = *self.0;
        ServiceError::problem("", &code, detail)
    }

    /// The HTTP status of the failure's code.
    pub fn status(&self) -> StatusCode {
        codes::status(self.code())
    }

    /// The stable code.
    pub fn code(&self) -> &str {
        &self.0.code
    }

    /// Builds the problem document.
    pub fn document(&self) -> ProblemDocument {
        let details = &*self.0;
        let status = self.status();
        let is_listed = |problem: &Problem| codes::find(&problem.code).is_some();
        debug_assert!(
            // Admission plugins define their own codes.
            details.code == "refused_by_admission" || details.errors.iter().all(is_listed),
            "problem/codes.rs does not name all codes of {:?}",
            details.errors,
        );

        ProblemDocument {
            kind: format!("{PAGE}#{}", details.code),
            title: status.canonical_reason().unwrap_or("Error"),
            status: status.as_u16(),
            detail: details.detail.clone(),
            code: details.code.to_string(),
            condition: condition::of(&details.code, &details.detail),
            pointer: details.pointer.clone(),
            errors: details.errors.clone(),
        }
    }

    /// Serializes the problem document.
    pub fn text(&self) -> Vec<u8> {
        serde_json::to_vec(&self.document()).expect("a problem has string keys only")
    }

    /// Builds the error response.
    pub fn response(&self) -> Response {
        self.response_with(self.text())
    }

    /// Builds the error response with a custom body, which extends the problem document.
    pub(crate) fn response_with(&self, document: Vec<u8>) -> Response {
        let status = self.status();
        let mut response = Response::new(Body::Whole(document.into()));
        *response.status_mut() = status;
        let headers = response.headers_mut();
        headers.insert(CONTENT_TYPE, HeaderValue::from_static(PROBLEM_JSON));
        if codes::is_retryable(status) {
            let seconds = self.0.retry_seconds;
            let seconds = seconds.unwrap_or_else(|| retry_seconds(self.code()));
            headers.insert(RETRY_AFTER, seconds.into());
        }
        headers.extend(self.0.headers.iter().cloned());
        response
    }
}
