//! A response whose body has been read completely.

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

/// A buffered response, with the headers that commands use.
#[derive(Debug)]
pub struct HttpResponse {
    /// The status, which may be an error.
    pub status: StatusCode,
    /// The entity tag of the requested resource, if it has one.
    pub etag: Option<String>,
    /// The server's time from the `Date` header, in whole seconds.
    pub date: Option<Timestamp>,
    /// The complete body.
    pub body: Bytes,
}

impl HttpResponse {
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

    /// Parses the body as JSON. An empty body (204) is `null`.
    ///
    /// # Errors
    /// When the body is not JSON.
    pub fn json(&self) -> Result<Value> {
        if self.body.is_empty() {
            return Ok(Value::Null);
        }
        serde_json::from_slice(&self.body).context(NOT_JSON)
    }

    /// Parses the body as JSON, and keeps the text of event data unchanged.
    pub(crate) fn verbatim(&self) -> Result<Verbatim> {
        Verbatim::parse(&self.body).context(NOT_JSON)
    }
}
