//! The response to a request.

use anyhow::{Context, Result};
use bytes::Bytes;
use hyper::StatusCode;
use hyper::header::{DATE, ETAG, HeaderName};
use hyper::http::response::Parts;
use jiff::Timestamp;
use jiff::fmt::rfc2822;
use serde_json::Value;

use crate::output::Verbatim;

const NOT_JSON: &str = "the response is not JSON; is the server a Millrace broker?";

/// An answer: its status, its version tag and its whole body.
#[derive(Debug)]
pub struct Answer {
    /// The status, of whatever kind.
    pub status: StatusCode,
    /// The `etag` of the thing that was asked for, when it has one.
    pub etag: Option<String>,
    /// The time of the server, in whole seconds, if it tells.
    pub date: Option<Timestamp>,
    /// The body, to its end.
    pub body: Bytes,
}

impl Answer {
    pub(super) fn new(head: &Parts, body: Bytes) -> Self {
        let header = |name: HeaderName| head.headers.get(name)?.to_str().ok();
        let date = header(DATE).and_then(|date| rfc2822::parse(date).ok());
        Self {
            status: head.status,
            etag: header(ETAG).map(str::to_owned),
            date: date.map(|date| date.timestamp()),
            body,
        }
    }

    /// The body as JSON; an empty one (204) is `null`.
    ///
    /// # Errors
    /// When it is neither.
    pub fn json(&self) -> Result<Value> {
        if self.body.is_empty() {
            return Ok(Value::Null);
        }
        serde_json::from_slice(&self.body).context(NOT_JSON)
    }

    /// The body as JSON in which event data keeps its text.
    pub(crate) fn verbatim(&self) -> Result<Verbatim> {
        Verbatim::parse(&self.body).context(NOT_JSON)
    }
}
